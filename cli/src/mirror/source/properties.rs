//! Parses Java properties files, and the similar files of librdkafka's tools.

/// Credentials that only librdkafka reads. Its files have no escapes or continuation lines.
const LITERAL: [&str; 3] = ["sasl.username", "sasl.password", "sasl.oauthbearer.client.secret"];

/// Does not implement `Debug`, because the value may be a secret.
pub(super) struct Property {
    line: usize,
    /// In lower case.
    pub(super) name: String,
    pub(super) value: String,
}

impl Property {
    /// Describes a problem without quoting the value: a stray backslash can append the next line,
    /// and so a password, to any property.
    pub(super) fn error(&self, problem: &str) -> String {
        format!("line {}: {} {problem}", self.line, self.name)
    }
}

pub(super) struct Properties(Vec<Property>);

impl Properties {
    pub(super) fn parse(bytes: &[u8]) -> Result<Self, String> {
        // Java reads and writes these files as Latin-1.
        let latin1 = |_| bytes.iter().map(|byte| char::from(*byte)).collect();
        let text: String = ottla_input::decode(bytes.to_vec()).unwrap_or_else(latin1);
        if text.contains('\0') {
            return Err("this is not a text file; expected Kafka client properties".to_owned());
        }
        let text = text.replace("\r\n", "\n");
        // Concatenated files have byte-order marks in the middle.
        let is_blank = |c: char| c.is_whitespace() || c == '\u{feff}';
        let mut lines = text.split(['\n', '\r']).map(|it| it.trim_matches(is_blank)).zip(1..);
        let mut properties = Vec::new();
        while let Some((first, line)) = lines.next() {
            if first.is_empty() || first.starts_with(['#', '!']) {
                continue;
            }
            let is_literal = LITERAL.contains(&split(first).0.as_str());
            let mut joined = first.to_owned();
            while !is_literal && is_continued(&joined) {
                joined.pop();
                joined.push_str(lines.next().map_or("", |(next, _)| next));
            }
            let (name, raw) = split(&joined);
            let value = if is_literal { raw.to_owned() } else { unescape(unquote(raw)) };
            properties.push(Property { line, name, value });
        }
        Ok(Self(properties))
    }

    /// Returns the last property that has one of the names, even if its value is empty.
    pub(super) fn last(&self, names: &[&str]) -> Option<&Property> {
        self.0.iter().rfind(|property| names.contains(&property.name.as_str()))
    }

    /// Like [`last`](Self::last), but skips an empty value and rejects an ambiguous one.
    pub(super) fn get(&self, names: &[&str]) -> Result<Option<&Property>, String> {
        let Some(found) = self.last(names).filter(|it| !it.value.is_empty()) else {
            return Ok(None);
        };
        if found.value.contains("${") && self.last(&["config.providers"]).is_some() {
            return Err(found.error("uses a config provider: write the value itself"));
        }
        if unquote(&found.value) != found.value {
            return Err(found.error(
                "is in quotes: remove them, or use sasl.jaas.config if they are part of the value",
            ));
        }
        Ok(Some(found))
    }

    pub(super) fn names(&self) -> impl Iterator<Item = &str> {
        self.0.iter().map(|property| property.name.as_str())
    }
}

fn is_continued(line: &str) -> bool {
    line.chars().rev().take_while(|c| *c == '\\').count() % 2 == 1
}

/// Splits a line at the first `=`, `:` or white space.
fn split(line: &str) -> (String, &str) {
    let end = line.find(|c: char| c == '=' || c == ':' || c.is_whitespace());
    let (name, rest) = line.split_at(end.unwrap_or(line.len()));
    let rest = rest.trim_start();
    (name.to_ascii_lowercase(), rest.strip_prefix(['=', ':']).unwrap_or(rest).trim())
}

fn unquote(value: &str) -> &str {
    let inside = |quote: char| value.strip_prefix(quote)?.strip_suffix(quote);
    inside('"').or_else(|| inside('\'')).unwrap_or(value)
}

fn unescape(raw: &str) -> String {
    // UTF-16, because two `\u` escapes can form one character.
    let (mut units, mut chars) = (Vec::new(), raw.chars());
    while let Some(mut char) = chars.next() {
        if char == '\\' {
            let rest = chars.as_str();
            let digits = rest.strip_prefix('u').and_then(|rest| rest.get(..4));
            if let Some(unit) = digits.and_then(|digits| u16::from_str_radix(digits, 16).ok()) {
                units.push(unit);
                chars = rest[5..].chars();
                continue;
            }
            char = match chars.next() {
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('f') => '\x0c',
                other => other.unwrap_or('\\'),
            };
        }
        units.extend_from_slice(char.encode_utf16(&mut [0; 2]));
    }
    String::from_utf16_lossy(&units)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn value(bytes: &[u8], name: &str) -> Option<String> {
        let properties = Properties::parse(bytes).expect("text");
        properties.get(&[name]).expect("unambiguous").map(|found| found.value.clone())
    }

    #[test]
    fn every_syntax_gives_the_same_value() {
        for text in [
            "a.b=x y",
            "  a.b = x y  \n",
            "a.b:x y",
            "a.b\tx y",
            "a.b\u{a0}= x y",
            "A.B=\"x y\"",
            "# c \\\r\na.b=x \\\r\n    y\r\n",
            "! c\ra.b=x \\  \r\ty\r",
            "a.b=old\n\u{feff}a.b=\\u0078\\ y\\",
            "dir=C:\\users\\\\\na.b=x y",
        ] {
            assert_eq!(value(text.as_bytes(), "a.b").as_deref(), Some("x y"), "{text:?}");
        }
        assert_eq!(value(b"a=1\na=", "a"), None);
        assert_eq!(value(b"a==b#c\\:\\n\\ud83c\\udfd4", "a").as_deref(), Some("=b#c:\n🏔"));
    }

    #[test]
    fn every_encoding_gives_the_same_value() {
        let marked = "\u{feff}a=Zürich\r\n";
        let utf16 =
            |order: fn(u16) -> [u8; 2]| marked.encode_utf16().flat_map(order).collect::<Vec<_>>();
        let (utf8, latin1) = (marked.as_bytes().to_vec(), b"a=Z\xfcrich".to_vec());
        for bytes in [utf8, latin1, utf16(u16::to_le_bytes), utf16(u16::to_be_bytes)] {
            assert_eq!(value(&bytes, "a").as_deref(), Some("Zürich"));
        }
        assert!(Properties::parse(b"\xfe\xed\xfe\xed\0\0\0\x02").is_err());
    }

    #[test]
    fn librdkafka_passwords_have_no_escapes() {
        let text = b"sasl.password=a\\tb\\\nnext=1";
        assert_eq!(value(text, "sasl.password").as_deref(), Some("a\\tb\\"));
        assert_eq!(value(text, "next").as_deref(), Some("1"));
    }
}
