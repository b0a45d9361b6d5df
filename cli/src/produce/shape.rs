//! Turns a line of input into a record. The line is a value, a key and a value with a
//! separator, or an object in the format of `ottla consume --format json`.

use super::json;
use anyhow::{bail, ensure};
use bytes::Bytes;
use ottla_client::{ProducerRecord, RecordHeader};

/// How lines become records.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub(super) enum Input {
    /// Each line is a value, or a key and a value with --key-separator.
    #[default]
    Lines,
    /// Each line is a JSON object, as printed by `ottla consume --format json`. The key, value,
    /// headers and timestamp fields are used; topic, partition and offset are ignored.
    Json,
}

/// How lines are parsed, and what every record gets.
#[derive(Clone, Debug, Default)]
pub(super) struct Shape {
    pub(super) input: Input,
    /// Whether keys or values are JSON that a schema encodes.
    pub(super) is_encoded: bool,
    pub(super) key_separator: Option<Vec<u8>>,
    /// The key of every record.
    pub(super) key: Option<String>,
    /// A value equal to this text becomes null: a tombstone.
    pub(super) null: Option<String>,
    /// Headers of every record.
    pub(super) headers: Vec<(String, String)>,
    pub(super) partition: Option<u32>,
}

impl Shape {
    /// Parses a line; `None` if it is blank and the input format skips blank lines.
    pub(super) fn record(
        &self,
        line: Bytes,
        is_first: bool,
    ) -> anyhow::Result<Option<ProducerRecord>> {
        let line = if self.reads_text() { self.text(line, is_first)? } else { line };
        let mut record = match self.input {
            _ if (self.is_encoded || self.input == Input::Json) && line.trim_ascii().is_empty() => {
                return Ok(None);
            }
            Input::Json => json::record(&line)?,
            Input::Lines if self.is_blank(&line) => return Ok(None),
            Input::Lines => self.split(line)?,
        };
        if let Some(key) = &self.key {
            record.key = Some(Bytes::from(key.clone()));
        }
        record.headers.extend(self.headers.iter().map(|(name, value)| RecordHeader {
            name: Bytes::from(name.clone()),
            value: Some(Bytes::from(value.clone())),
        }));
        Ok(Some(ProducerRecord { partition: self.partition, ..record }))
    }

    /// Whether the line is blank although it should have a key.
    fn is_blank(&self, line: &[u8]) -> bool {
        let has_key = |separator: &Vec<u8>| find(line, separator).is_some();
        let keyed = self.key_separator.as_ref();
        line.trim_ascii().is_empty() && keyed.is_some_and(|separator| !has_key(separator))
    }

    /// Whether lines are parsed as text. Then a byte-order mark and `\r\n` carry no meaning.
    /// Otherwise every byte belongs to the value.
    fn reads_text(&self) -> bool {
        self.input == Input::Json
            || self.key_separator.is_some()
            || self.null.is_some()
            || self.is_encoded
    }

    /// Strips what Windows and its editors add: a byte-order mark at the start, and `\r` at
    /// the end of a line.
    fn text(&self, line: Bytes, is_first: bool) -> anyhow::Result<Bytes> {
        let mut text = &line[..];
        if is_first {
            let has_zeros = self.key_separator.as_ref().is_some_and(|bytes| bytes.contains(&0));
            ensure!(
                has_zeros || !ottla_input::is_utf16(text),
                "the input is UTF-16: save it as UTF-8, or send it through `iconv -f UTF-16 -t \
                 UTF-8` first"
            );
            text = ottla_input::without_mark(text);
        }
        Ok(line.slice_ref(text.strip_suffix(b"\r").unwrap_or(text)))
    }

    /// A warning about a line that is written as it is, but was perhaps meant otherwise.
    pub(super) fn doubt(&self, line: &[u8], is_first: bool) -> Option<&'static str> {
        if self.input == Input::Json {
            return None;
        }
        if self.reads_text() {
            let text = line.strip_suffix(b"\r").unwrap_or(line);
            return if std::str::from_utf8(text).is_err() {
                Some("it is not UTF-8, and is written as it is")
            } else if text.contains(&b'\r') {
                Some("it contains a carriage return: only \\n and \\r\\n end a line")
            } else {
                None
            };
        }
        // Values may be any bytes. But these signs suggest a text file that was saved by
        // accident in another encoding, or with other line ends.
        if !is_first {
            None
        } else if ottla_input::is_utf16(line) {
            Some("it is UTF-16, and is written as it is: all values will contain zero bytes")
        } else if ottla_input::without_mark(line).len() < line.len() {
            Some("it begins with a byte-order mark, which is part of the value")
        } else if line.ends_with(b"\r") {
            Some("it ends in a carriage return, which is part of the value")
        } else {
            None
        }
    }

    fn split(&self, line: Bytes) -> anyhow::Result<ProducerRecord> {
        let (key, value) = match &self.key_separator {
            None => (None, line),
            Some(separator) => {
                let Some(at) = find(&line, separator) else {
                    let separator = String::from_utf8_lossy(separator);
                    bail!(
                        "the key separator {separator:?} is missing; without \
                         --key-separator the whole line is the value"
                    );
                };
                (Some(line.slice(..at)), line.slice(at + separator.len()..))
            }
        };
        let is_null = self.null.as_ref().is_some_and(|null| value == null.as_bytes());
        Ok(ProducerRecord { key, value: (!is_null).then_some(value), ..ProducerRecord::default() })
    }
}

fn find(bytes: &[u8], separator: &[u8]) -> Option<usize> {
    bytes.windows(separator.len()).position(|window| window == separator)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn lines(null: Option<&str>, key_separator: Option<&str>) -> Shape {
        let key_separator = key_separator.map(|text| text.as_bytes().to_vec());
        Shape { null: null.map(str::to_owned), key_separator, ..Shape::default() }
    }

    fn read(shape: &Shape, line: &'static str) -> (Option<Bytes>, Option<Bytes>) {
        let record = shape.record(Bytes::from(line), true).expect(line).expect("a record");
        (record.key, record.value)
    }

    #[test]
    fn the_first_separator_splits() {
        assert_eq!(find(b"a::b::c", b"::"), Some(1));
        assert_eq!(find(b"::c", b"::"), Some(0));
        assert_eq!(find(b"a:b", b"::"), None);
        assert_eq!(find(b"", b":"), None);
    }

    /// Null differs from empty.
    #[test]
    fn tombstones_are_said_by_a_text() {
        let shape = lines(Some("NULL"), Some(":"));
        assert_eq!(read(&shape, "a:NULL"), (Some("a".into()), None));
        assert_eq!(read(&shape, "a:"), (Some("a".into()), Some("".into())));
        assert_eq!(read(&shape, "NULL:NULL"), (Some("NULL".into()), None), "keys are as they are");
        assert_eq!(read(&lines(Some(""), None), ""), (None, None));
        assert_eq!(read(&lines(None, None), ""), (None, Some("".into())));
        assert!(shape.record("no separator".into(), false).is_err());
    }

    /// A list of keys to delete, saved by Notepad.
    #[test]
    fn how_a_text_was_saved_means_nothing() {
        let shape = lines(Some("NULL"), Some(":"));
        assert_eq!(read(&shape, "\u{feff}alice:NULL\r"), (Some("alice".into()), None));
        assert_eq!(read(&lines(Some("NULL"), None), "NULL\r"), (None, None));
        let json = Shape { input: Input::Json, ..Shape::default() };
        let written = read(&json, "\u{feff}{\"key\":\"k\",\"value\":\"v\\r\"}\r");
        assert_eq!(written, (Some("k".into()), Some("v\r".into())));
        for (shape, blank) in [(&shape, ""), (&shape, " \r"), (&json, ""), (&json, " \r")] {
            assert!(shape.record(blank.into(), false).expect("nothing").is_none(), "{blank:?}");
        }
        let utf16 = Bytes::from_static(b"\xff\xfea\0:\0b\0");
        for shape in [&shape, &json] {
            let error = shape.record(utf16.clone(), true).expect_err("UTF-16");
            assert!(error.to_string().contains("UTF-16"), "{error}");
        }
    }

    /// Without keys or tombstones, a line is raw bytes.
    #[test]
    fn plain_lines_stay_as_they_are_and_doubts_are_told() {
        let plain = lines(None, None);
        for (line, told) in [
            ("a", None),
            ("a\r", Some("carriage return")),
            ("\u{feff}a", Some("byte-order mark")),
            ("a\0b\0\0", Some("UTF-16")),
        ] {
            assert_eq!(read(&plain, line), (None, Some(line.into())));
            let doubt = plain.doubt(line.as_bytes(), true);
            assert!(doubt.map_or(told.is_none(), |doubt| told.is_some_and(|t| doubt.contains(t))));
        }
        assert_eq!(plain.doubt(b"a\r", false), None, "once is enough");
        let keyed = lines(None, Some(":"));
        assert_eq!(keyed.doubt(b"a:b\r", true), None);
        assert!(keyed.doubt(b"a:Z\xfcrich", false).is_some_and(|told| told.contains("UTF-8")));
        assert!(
            keyed
                .doubt(b"a:1\rb:2", true)
                .is_some_and(|told| told.contains("contains a carriage return"))
        );
    }

    #[test]
    fn every_record_gets_the_headers_and_the_key_of_the_command() {
        let headers = vec![("source".to_owned(), "test".to_owned())];
        let shape = Shape { key: Some("all".to_owned()), headers, ..Shape::default() };
        let record = shape.record("v".into(), true).expect("a value").expect("a record");
        assert_eq!(record.key, Some("all".into()));
        assert_eq!(record.headers.len(), 1);
    }
}
