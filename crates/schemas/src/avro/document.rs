//! JSON as Avro's Java library reads and writes it. Unlike `serde_json::Value`, it allows comments
//! and keeps the order of keys and the digits of numbers.

use anyhow::{anyhow, bail, ensure};
use indexmap::IndexMap;
use serde::de::IgnoredAny;
use std::fmt::{self, Display, Formatter, LowerExp, Write as _};
use std::str::FromStr;

const MAX_DEPTH: usize = 256;
const MAX_NUMBER_BYTES: usize = 1000;

pub(super) type Object = IndexMap<String, Json>;

#[derive(Clone)]
pub(super) enum Json {
    Null,
    Boolean(bool),
    Number(String),
    String(String),
    Array(Vec<Json>),
    Object(Box<Object>),
}

impl Json {
    pub(super) fn parse(text: &str) -> anyhow::Result<Self> {
        let mut scanner = Scanner(text);
        scanner.document().map_err(|error| {
            let before = &text[..text.len() - scanner.0.len()];
            let line = before.split('\n').count();
            let column = before.chars().rev().take_while(|&c| c != '\n').count() + 1;
            anyhow!("invalid JSON at line {line}, column {column}: {error}")
        })
    }

    /// Formats a number like Java's `Double.toString`. NaN and the infinities become strings.
    pub(super) fn float(value: impl Display + LowerExp) -> Self {
        let point = |digits: &str| if digits.contains('.') { "" } else { ".0" };
        let plain = value.to_string();
        match format!("{value:e}").split_once('e') {
            None => Self::String(plain.replace("inf", "Infinity")),
            Some((_, exponent)) if matches!(exponent.parse(), Ok(-3..7)) => {
                Self::Number(format!("{plain}{}", point(&plain)))
            }
            Some((digits, exponent)) => {
                Self::Number(format!("{digits}{}E{exponent}", point(digits)))
            }
        }
    }

    pub(super) fn as_str(&self) -> Option<&str> {
        if let Self::String(text) = self { Some(text) } else { None }
    }

    pub(super) fn number<T: FromStr>(&self) -> Option<T> {
        if let Self::Number(digits) = self { digits.parse().ok() } else { None }
    }

    pub(super) fn memory(&self) -> usize {
        match self {
            Self::Null | Self::Boolean(_) => 0,
            Self::Number(text) | Self::String(text) => text.len() + 16,
            Self::Array(items) => {
                items.capacity() * size_of::<Self>() + items.iter().map(Self::memory).sum::<usize>()
            }
            Self::Object(object) => size_of::<Object>() + object_memory(object),
        }
    }
}

pub(super) fn object_memory(object: &Object) -> usize {
    const ENTRY_BYTES: usize = 96;
    let contents = object.iter().map(|(key, value)| key.len() + value.memory());
    object.capacity() * ENTRY_BYTES + contents.sum::<usize>()
}

impl From<&str> for Json {
    fn from(text: &str) -> Self {
        Self::String(text.to_owned())
    }
}

/// Ignores the order of keys and the notation of numbers.
impl PartialEq for Json {
    fn eq(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Array(left), Self::Array(right)) => left == right,
            (Self::Object(left), Self::Object(right)) => left == right,
            _ => self.to_string() == other.to_string(),
        }
    }
}

impl Display for Json {
    fn fmt(&self, out: &mut Formatter<'_>) -> fmt::Result {
        let comma = |index| if index == 0 { "" } else { "," };
        match self {
            Self::Null => out.write_str("null"),
            Self::Boolean(value) => write!(out, "{value}"),
            Self::Number(digits) if digits.contains(['.', 'e', 'E']) => {
                match Self::float(self.number().unwrap_or(f64::NAN)) {
                    Self::Number(digits) => out.write_str(&digits),
                    _ => out.write_str(digits),
                }
            }
            Self::Number(digits) => out.write_str(if digits == "-0" { "0" } else { digits }),
            Self::String(text) => quote(text, out),
            Self::Array(items) => {
                out.write_char('[')?;
                for (index, item) in items.iter().enumerate() {
                    write!(out, "{}{item}", comma(index))?;
                }
                out.write_char(']')
            }
            Self::Object(object) => {
                out.write_char('{')?;
                for (index, (key, value)) in object.iter().enumerate() {
                    out.write_str(comma(index))?;
                    quote(key, out)?;
                    write!(out, ":{value}")?;
                }
                out.write_char('}')
            }
        }
    }
}

/// Java writes hexadecimal escapes in uppercase, and `serde_json` in lowercase.
fn quote(text: &str, out: &mut Formatter<'_>) -> fmt::Result {
    out.write_char('"')?;
    for c in text.chars() {
        match c {
            '"' | '\\' | '\n' | '\r' | '\t' => write!(out, "{}", c.escape_default()),
            '\x08' => out.write_str("\\b"),
            '\x0c' => out.write_str("\\f"),
            ..' ' => write!(out, "\\u{:04X}", u32::from(c)),
            _ => out.write_char(c),
        }?;
    }
    out.write_char('"')
}

/// The unread text.
struct Scanner<'a>(&'a str);

impl Scanner<'_> {
    fn document(&mut self) -> anyhow::Result<Json> {
        let value = self.value(0)?;
        self.skip_space();
        ensure!(self.0.is_empty(), "text follows the value");
        Ok(value)
    }

    fn value(&mut self, depth: usize) -> anyhow::Result<Json> {
        ensure!(depth <= MAX_DEPTH, "the nesting depth exceeds {MAX_DEPTH}");
        if self.accept('[') {
            let mut items = Vec::new();
            while !self.accept(']') {
                ensure!(items.is_empty() || self.accept(','), "expected `,` or `]`");
                items.push(self.value(depth + 1)?);
            }
            return Ok(Json::Array(items));
        }
        if self.accept('{') {
            let mut object = Object::new();
            while !self.accept('}') {
                ensure!(object.is_empty() || self.accept(','), "expected `,` or `}}`");
                let key = self.string()?;
                ensure!(self.accept(':'), "expected `:`");
                object.insert(key, self.value(depth + 1)?);
            }
            return Ok(Json::Object(object.into()));
        }
        if self.0.starts_with('"') {
            return self.string().map(Json::String);
        }
        let rest = self.0.trim_start_matches(|c: char| c.is_alphanumeric() || "+-.".contains(c));
        let value = match &self.0[..self.0.len() - rest.len()] {
            "null" => Json::Null,
            "true" => Json::Boolean(true),
            "false" => Json::Boolean(false),
            word if word.len() > MAX_NUMBER_BYTES => bail!("a number has too many digits"),
            word if serde_json::from_str::<IgnoredAny>(word).is_ok() => Json::Number(word.into()),
            _ => bail!("expected a value"),
        };
        self.0 = rest;
        Ok(value)
    }

    fn string(&mut self) -> anyhow::Result<String> {
        self.skip_space();
        let mut strings = serde_json::Deserializer::from_str(self.0).into_iter();
        let Some(Ok(text)) = strings.next() else { bail!("expected a valid string") };
        self.0 = &self.0[strings.byte_offset()..];
        Ok(text)
    }

    fn accept(&mut self, token: char) -> bool {
        self.skip_space();
        self.0.strip_prefix(token).map(|rest| self.0 = rest).is_some()
    }

    fn skip_space(&mut self) {
        loop {
            self.0 = self.0.trim_ascii_start();
            if self.0.starts_with("//") {
                self.0 = self.0.trim_start_matches(|c| c != '\n' && c != '\r');
            } else if let Some((_, rest)) =
                self.0.strip_prefix("/*").and_then(|it| it.split_once("*/"))
            {
                self.0 = rest;
            } else {
                return;
            }
        }
    }
}
