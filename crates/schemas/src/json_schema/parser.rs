//! Parses JSON (RFC 8259) into tokens.

use super::document::{Document, Kind, Token, Tokens};
use anyhow::{bail, ensure};

pub(super) fn parse<'a>(
    text: &'a str,
    max_depth: usize,
    tokens: &'a mut Tokens,
) -> anyhow::Result<Document<'a>> {
    ensure!(u32::try_from(text.len()).is_ok(), "the JSON exceeds 4 GiB");
    tokens.list.clear();
    tokens.unescaped.clear();
    let mut parser = Parser { text, at: 0, depth: 0, max_depth, tokens };
    if parser.value().is_some() && parser.peek_token().is_none() {
        return Ok(Document { text, tokens });
    }
    ensure!(parser.depth <= max_depth, "the nesting depth exceeds {max_depth}");
    ensure!(parser.at < text.len(), "invalid JSON: the text ends unexpectedly");
    let before = &text[..text.floor_char_boundary(parser.at)];
    let column = 1 + before.chars().rev().take_while(|c| *c != '\n').count();
    bail!("invalid JSON at line {}, column {column}", before.split('\n').count())
}

/// A method that returns `None` leaves `at` on the error.
struct Parser<'a> {
    text: &'a str,
    at: usize,
    depth: usize,
    max_depth: usize,
    tokens: &'a mut Tokens,
}

impl Parser<'_> {
    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn peek_token(&mut self) -> Option<u8> {
        while matches!(self.peek()?, b' ' | b'\n' | b'\r' | b'\t') {
            self.at += 1;
        }
        self.peek()
    }

    fn accept(&mut self, byte: u8) -> bool {
        let found = self.peek() == Some(byte);
        self.at += usize::from(found);
        found
    }

    fn punctuation(&mut self, byte: u8) -> Option<()> {
        (self.peek_token()? == byte).then(|| self.at += 1)
    }

    fn push(&mut self, kind: Kind, escaped: bool, start: usize, end: usize) {
        let next = self.tokens.list.len() as u32 + 1;
        self.tokens.list.push(Token { kind, escaped, start: start as u32, end: end as u32, next });
    }

    fn value(&mut self) -> Option<()> {
        match self.peek_token()? {
            b'"' => self.string(),
            b'{' => self.container(Kind::Object, b'}'),
            b'[' => self.container(Kind::Array, b']'),
            b't' => self.literal(Kind::Boolean, "true"),
            b'f' => self.literal(Kind::Boolean, "false"),
            b'n' => self.literal(Kind::Null, "null"),
            _ => self.number(),
        }
    }

    fn container(&mut self, kind: Kind, close: u8) -> Option<()> {
        self.depth += 1;
        if self.depth > self.max_depth {
            return None;
        }
        let position = self.tokens.list.len();
        self.push(kind, false, self.at, self.at);
        self.at += 1;
        let mut more = self.peek_token()? != close;
        while more {
            if kind == Kind::Object {
                self.string()?;
                self.punctuation(b':')?;
            }
            self.value()?;
            more = self.punctuation(b',').is_some();
        }
        self.punctuation(close)?;
        self.depth -= 1;
        self.tokens.list[position].end = self.at as u32;
        self.tokens.list[position].next = self.tokens.list.len() as u32;
        Some(())
    }

    fn literal(&mut self, kind: Kind, word: &str) -> Option<()> {
        self.text[self.at..].starts_with(word).then(|| {
            self.push(kind, false, self.at, self.at + word.len());
            self.at += word.len();
        })
    }

    fn number(&mut self) -> Option<()> {
        let start = self.at;
        self.accept(b'-');
        if !self.accept(b'0') {
            self.digits()?;
        }
        if self.accept(b'.') {
            self.digits()?;
        }
        if self.accept(b'e') || self.accept(b'E') {
            self.at += usize::from(matches!(self.peek()?, b'+' | b'-'));
            self.digits()?;
        }
        self.push(Kind::Number, false, start, self.at);
        Some(())
    }

    fn digits(&mut self) -> Option<()> {
        let rest = &self.text.as_bytes()[self.at..];
        let count = rest.iter().take_while(|byte| byte.is_ascii_digit()).count();
        (count > 0).then(|| self.at += count)
    }

    fn string(&mut self) -> Option<()> {
        self.punctuation(b'"')?;
        let end = self.at + plain_length(&self.text.as_bytes()[self.at..]);
        if self.text.as_bytes().get(end) != Some(&b'"') {
            return self.escaped_string();
        }
        self.push(Kind::String, false, self.at, end);
        self.at = end + 1;
        Some(())
    }

    fn escaped_string(&mut self) -> Option<()> {
        let start = self.tokens.unescaped.len();
        loop {
            let end = self.at + plain_length(&self.text.as_bytes()[self.at..]);
            self.tokens.unescaped.push_str(&self.text[self.at..end]);
            self.at = end;
            if !self.accept(b'\\') {
                let end = self.tokens.unescaped.len();
                return self.accept(b'"').then(|| self.push(Kind::String, true, start, end));
            }
            let character = match self.peek()? {
                byte @ (b'"' | b'\\' | b'/') => char::from(byte),
                b'b' => '\x08',
                b'f' => '\x0c',
                b'n' => '\n',
                b'r' => '\r',
                b't' => '\t',
                _ => self.unicode_escape()?,
            };
            self.at += 1;
            self.tokens.unescaped.push(character);
        }
    }

    /// Stops on the last digit. Accepts unpaired surrogates, as Java, JavaScript and Python do.
    fn unicode_escape(&mut self) -> Option<char> {
        let unit = |at: usize| {
            let digits = self.text.get(at..at + 6)?.strip_prefix("\\u")?;
            digits.chars().try_fold(0, |unit, digit| Some(unit * 16 + digit.to_digit(16)? as u16))
        };
        let units = [unit(self.at - 1)?, unit(self.at + 5).unwrap_or(0)];
        let character = char::decode_utf16(units).next()?.unwrap_or(char::REPLACEMENT_CHARACTER);
        self.at += 6 * character.len_utf16() - 2;
        Some(character)
    }
}

/// Counts the bytes before the first quote, backslash or control character, eight at a time.
fn plain_length(bytes: &[u8]) -> usize {
    const ONES: u64 = u64::MAX / 255;
    let below = |word: u64, limit: u64| word.wrapping_sub(ONES * limit) & !word & (ONES * 0x80);
    let (words, tail) = bytes.as_chunks::<8>();
    for (index, word) in words.iter().enumerate() {
        let word = u64::from_le_bytes(*word);
        let equal = |byte: u8| below(word ^ (ONES * u64::from(byte)), 1);
        let found = below(word, 0x20) | equal(b'"') | equal(b'\\');
        if found != 0 {
            return 8 * index + found.trailing_zeros() as usize / 8;
        }
    }
    8 * words.len() + tail.iter().take_while(|byte| !matches!(byte, ..0x20 | b'"' | b'\\')).count()
}
