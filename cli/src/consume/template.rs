//! Templates for `--output`: text with placeholders such as `%v` for the value.

use crate::escapes::escape;
use bytes::Bytes;
use ottla_cli::output::time;
use ottla_client::{Record, RecordHeader};
use std::io::{self, Write};

/// A literal text or a placeholder.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Piece {
    Text(Vec<u8>),
    Topic,
    Partition,
    Offset,
    Key,
    KeyBytes,
    Value,
    ValueBytes,
    Headers,
    Millis,
    Time,
}

/// A parsed `--output`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Template(Vec<Piece>);

impl Template {
    /// Parses placeholders and escapes. All other text is literal.
    pub(crate) fn parse(text: &str) -> Result<Self, String> {
        let mut pieces = Vec::new();
        let mut chars = text.chars();
        while let Some(char) = chars.next() {
            match char {
                '%' => match placeholder(chars.next())? {
                    Some(piece) => pieces.push(piece),
                    None => push(&mut pieces, b"%"),
                },
                '\\' => {
                    let byte = escape(&mut chars)?;
                    push(&mut pieces, &[byte]);
                }
                other => push(&mut pieces, other.encode_utf8(&mut [0; 4]).as_bytes()),
            }
        }
        Ok(Self(pieces))
    }

    /// Writes one record, without a newline of its own. Its bytes come from `shown`.
    pub(super) fn write(
        &self,
        out: &mut impl Write,
        topic: &str,
        partition: u32,
        (record, shown): (&Record, &Record),
        null: &str,
    ) -> io::Result<()> {
        let bytes = |out: &mut dyn Write, bytes: Option<&Bytes>| match bytes {
            Some(bytes) => out.write_all(bytes),
            None => out.write_all(null.as_bytes()),
        };
        for piece in &self.0 {
            match piece {
                Piece::Text(text) => out.write_all(text)?,
                Piece::Topic => out.write_all(topic.as_bytes())?,
                Piece::Partition => write!(out, "{partition}")?,
                Piece::Offset => write!(out, "{}", record.offset)?,
                Piece::Key => bytes(out, shown.key.as_ref())?,
                Piece::KeyBytes => write!(out, "{}", length(record.key.as_ref()))?,
                Piece::Value => bytes(out, shown.value.as_ref())?,
                Piece::ValueBytes => write!(out, "{}", length(record.value.as_ref()))?,
                Piece::Headers => headers(out, &shown.headers, null)?,
                Piece::Millis => write!(out, "{}", record.timestamp_ms)?,
                Piece::Time => out.write_all(time(record.timestamp_ms).as_bytes())?,
            }
        }
        Ok(())
    }
}

fn push(pieces: &mut Vec<Piece>, bytes: &[u8]) {
    match pieces.last_mut() {
        Some(Piece::Text(text)) => text.extend_from_slice(bytes),
        _ => pieces.push(Piece::Text(bytes.to_vec())),
    }
}

/// `None` for `%%`.
fn placeholder(letter: Option<char>) -> Result<Option<Piece>, String> {
    Ok(Some(match letter {
        Some('t') => Piece::Topic,
        Some('p') => Piece::Partition,
        Some('o') => Piece::Offset,
        Some('k') => Piece::Key,
        Some('K') => Piece::KeyBytes,
        Some('v') => Piece::Value,
        Some('V') => Piece::ValueBytes,
        Some('h') => Piece::Headers,
        Some('m') => Piece::Millis,
        Some('d') => Piece::Time,
        Some('%') => return Ok(None),
        Some(other) => {
            return Err(format!(
                "%{other} is not a valid placeholder: %t %p %o %k %K %v %V %h %m %d %%"
            ));
        }
        None => return Err("ends with a lone %; write %% for a percent sign".to_owned()),
    }))
}

/// Length in bytes; -1 for null.
fn length(bytes: Option<&Bytes>) -> i64 {
    bytes.map_or(-1, |bytes| i64::try_from(bytes.len()).unwrap_or(i64::MAX))
}

/// `name=value,name=value`.
fn headers(out: &mut impl Write, headers: &[RecordHeader], null: &str) -> io::Result<()> {
    for (index, header) in headers.iter().enumerate() {
        if index > 0 {
            out.write_all(b",")?;
        }
        out.write_all(&header.name)?;
        out.write_all(b"=")?;
        out.write_all(header.value.as_deref().unwrap_or(null.as_bytes()))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn record() -> Record {
        let header = |name: &'static str, value: Option<&'static str>| RecordHeader {
            name: name.into(),
            value: value.map(Bytes::from),
        };
        Record {
            offset: 7,
            timestamp_ms: 1500,
            key: Some("k".into()),
            value: None,
            headers: vec![header("a", Some("1")), header("a", None)],
        }
    }

    fn shown(template: &str) -> String {
        let mut out = Vec::new();
        let template = Template::parse(template).expect("a template");
        template
            .write(&mut out, "orders", 3, (&record(), &record()), "NULL")
            .expect("a vector takes it");
        String::from_utf8(out).expect("text")
    }

    #[test]
    fn placeholders_and_escapes() {
        assert_eq!(shown(r"%t-%p@%o: %k=%v\n"), "orders-3@7: k=NULL\n");
        assert_eq!(shown(r"%K %V %h"), "1 -1 a=1,a=NULL");
        assert_eq!(shown(r"%m %d"), "1500 1970-01-01T00:00:01.500Z");
        assert_eq!(shown(r"100%% ü \\ \t\x41\0"), "100% ü \\ \tA\0");
        assert_eq!(shown(""), "");
    }

    #[test]
    fn a_time_beyond_the_calendar_is_a_number() {
        assert_eq!(time(i64::MAX), i64::MAX.to_string());
        assert_eq!(time(-5), "-5");
        assert_eq!(time(253_402_300_799_999), "9999-12-31T23:59:59.999Z");
    }

    #[test]
    fn nonsense_is_refused_with_what_there_is() {
        for (text, told) in [
            ("%z", "%z is not a valid placeholder: %t"),
            ("%", "%%"),
            (r"\q", r"\q is not a valid escape"),
            ("\\", r"\\"),
            (r"\x4", r"\x4 is not a valid byte"),
            (r"\xzz", r"\xzz is not a valid byte"),
        ] {
            let error = Template::parse(text).expect_err(text);
            assert!(error.contains(told), "{text}: {error}");
        }
    }
}
