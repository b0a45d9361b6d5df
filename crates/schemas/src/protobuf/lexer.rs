//! Splits a schema's text into tokens.

use super::syntax::MAX_NAME_BYTES;
use anyhow::{Context as _, anyhow, bail, ensure};

pub(super) struct Lexer<'a> {
    /// Starts at the next token.
    rest: &'a str,
    /// A word, which may contain dots, or one other character. Empty at the end.
    token: &'a str,
}

impl<'a> Lexer<'a> {
    pub(super) fn new(mut rest: &'a str) -> Self {
        loop {
            rest = rest.trim_start();
            if rest.starts_with("//") || rest.starts_with('#') {
                rest = rest.split_once('\n').map_or("", |(_, after)| after);
            } else if let Some((_, after)) =
                rest.strip_prefix("/*").and_then(|it| it.split_once("*/"))
            {
                rest = after;
            } else {
                break;
            }
        }
        let word = rest.bytes().take_while(|byte| is_word_byte(*byte)).count();
        let length = word.max(rest.chars().next().map_or(0, char::len_utf8));
        Self { rest, token: &rest[..length] }
    }

    pub(super) fn remaining_bytes(&self) -> usize {
        self.rest.len()
    }

    pub(super) fn peek(&self) -> &'a str {
        self.token
    }

    /// Consumes the next token if it matches.
    pub(super) fn accept(&mut self, token: &str) -> bool {
        let matches = self.token == token;
        if matches {
            *self = Self::new(&self.rest[token.len()..]);
        }
        matches
    }

    pub(super) fn require(&mut self, token: &str) -> anyhow::Result<()> {
        if self.accept(token) { Ok(()) } else { Err(self.unexpected(&format!("'{token}'"))) }
    }

    pub(super) fn unexpected(&self, expected: &str) -> anyhow::Error {
        match self.token {
            "" => anyhow!("expected {expected}, but the schema ends"),
            token => anyhow!("expected {expected}, but found '{token:.40}'"),
        }
    }

    pub(super) fn is_at_word(&self) -> bool {
        self.token.bytes().next().is_some_and(is_word_byte)
    }

    /// Reads a name or a number.
    pub(super) fn word(&mut self) -> anyhow::Result<String> {
        let mut word = String::new();
        // Space may follow a sign and surround a dot.
        while matches!(&*word, "" | "-")
            || word.ends_with('.') && !is_number(&word)
            || self.token.starts_with('.')
        {
            ensure!(self.is_at_word(), self.unexpected("a name or a number"));
            word += self.token;
            ensure!(word.len() <= MAX_NAME_BYTES, "a name exceeds {MAX_NAME_BYTES} bytes");
            self.accept(self.token);
        }
        ensure!(!word.contains(".."), "the name '{word}' has consecutive dots");
        Ok(word)
    }

    pub(super) fn number(&mut self) -> anyhow::Result<i32> {
        let word = self.word()?;
        let number = integer(&word).and_then(|it| it.try_into().ok());
        number.with_context(|| format!("expected a 32-bit integer, but found '{word}'"))
    }

    pub(super) fn is_at_string(&self) -> bool {
        matches!(self.token, "\"" | "'")
    }

    /// Reads adjacent string literals.
    pub(super) fn bytes(&mut self) -> anyhow::Result<Vec<u8>> {
        ensure!(self.is_at_string(), self.unexpected("a string"));
        let mut bytes = Vec::new();
        while self.is_at_string() {
            let body = &self.rest[1..];
            let mut is_escaped = false;
            let length = body.bytes().position(|byte| {
                let is_end = !is_escaped && self.token.as_bytes() == [byte];
                is_escaped = !is_escaped && byte == b'\\';
                is_end
            });
            let length = length.context("a string is not terminated")?;
            bytes.extend(unescape(&body[..length])?);
            *self = Self::new(&body[length + 1..]);
        }
        Ok(bytes)
    }

    pub(super) fn string(&mut self) -> anyhow::Result<String> {
        Ok(String::from_utf8(self.bytes()?)?)
    }
}

fn is_word_byte(byte: u8) -> bool {
    byte.is_ascii_alphanumeric() || matches!(byte, b'_' | b'.' | b'-' | b'+')
}

pub(super) fn is_number(word: &str) -> bool {
    word.trim_start_matches(['-', '.']).starts_with(|it: char| it.is_ascii_digit())
}

/// Parses a decimal, hexadecimal or octal literal.
pub(super) fn integer(word: &str) -> Option<i128> {
    let (sign, digits) = word.strip_prefix('-').map_or((1, word), |digits| (-1, digits));
    let magnitude = match digits.as_bytes() {
        [b'0', b'x' | b'X', ..] => u64::from_str_radix(&digits[2..], 16),
        [b'0', ..] => u64::from_str_radix(digits, 8).or_else(|_| digits.parse()),
        _ => digits.parse(),
    };
    Some(sign * i128::from(magnitude.ok()?))
}

/// The letters of escape sequences, and the characters that they stand for.
pub(super) const ESCAPES: [(char, char); 10] = [
    ('a', '\x07'),
    ('b', '\x08'),
    ('f', '\x0c'),
    ('n', '\n'),
    ('r', '\r'),
    ('t', '\t'),
    ('v', '\x0b'),
    ('\\', '\\'),
    ('\'', '\''),
    ('"', '"'),
];

pub(super) fn unescape(mut text: &str) -> anyhow::Result<Vec<u8>> {
    const INVALID: &str = "a string has an invalid escape sequence";
    let mut bytes = Vec::new();
    while let Some((plain, escape)) = text.split_once('\\') {
        bytes.extend(plain.as_bytes());
        let Some(letter) = escape.chars().next() else { bail!(INVALID) };
        text = if letter.is_digit(8) { escape } else { &escape[letter.len_utf8()..] };
        let mut code = |radix, limit| {
            let count = text.chars().take(limit).take_while(|it| it.is_digit(radix)).count();
            let digits;
            (digits, text) = text.split_at(count);
            u32::from_str_radix(digits, radix).context(INVALID)
        };
        match letter {
            '0'..='7' => bytes.push(code(8, 3)?.try_into().context(INVALID)?),
            'x' | 'X' => bytes.push(code(16, 2)?.try_into()?),
            'u' | 'U' => {
                let character = char::from_u32(code(16, if letter == 'u' { 4 } else { 8 })?);
                bytes.extend(character.context(INVALID)?.encode_utf8(&mut [0; 4]).bytes());
            }
            _ => {
                let character = ESCAPES.iter().find(|it| it.0 == letter).map_or(letter, |it| it.1);
                bytes.extend(character.encode_utf8(&mut [0; 4]).bytes());
            }
        }
    }
    bytes.extend(text.as_bytes());
    Ok(bytes)
}
