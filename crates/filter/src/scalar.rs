//! The values that rules compare, read from headers and JSON.

use crate::json::{Text, for_each, for_each_element};
use serde_json::Value;
use std::borrow::Cow;
use std::cmp::Ordering;

/// The value of a field.
pub(crate) enum Scalar<'a> {
    /// A header has no type: it can match a string, a number or a boolean.
    Untyped(&'a [u8]),
    String(Cow<'a, str>),
    Number(Number),
    Bool(bool),
    Null,
}

impl<'a> Scalar<'a> {
    /// Parses valid JSON. Returns `None` for an object or an array.
    fn of_json(text: &'a str) -> Option<Self> {
        Some(match text.as_bytes().first()? {
            b'"' => Self::String(serde_json::from_str::<Text<'a>>(text).ok()?.0),
            b't' | b'f' => Self::Bool(text == "true"),
            b'n' => Self::Null,
            _ => Self::Number(Number::parse(text)?),
        })
    }

    pub(crate) fn bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Untyped(bytes) => Some(bytes),
            Self::String(text) => Some(text.as_bytes()),
            _ => None,
        }
    }

    pub(crate) fn number(&self) -> Option<Number> {
        match self {
            Self::Untyped(bytes) => Number::parse(str::from_utf8(bytes).ok()?),
            Self::Number(number) => Some(*number),
            _ => None,
        }
    }
}

/// Integers compare exactly, because 64-bit ids do not fit a float.
#[derive(Clone, Copy, Debug, PartialEq)]
pub(crate) struct Number {
    integer: Option<i128>,
    pub(crate) float: f64,
}

impl Number {
    fn parse(text: &str) -> Option<Self> {
        let float = text.parse().ok().filter(|float: &f64| float.is_finite())?;
        Some(Self { integer: text.parse().ok(), float })
    }

    pub(crate) fn of(value: &Value) -> Option<Self> {
        Self::parse(&value.as_number()?.to_string())
    }

    pub(crate) fn compare(self, other: Self) -> Ordering {
        match self.integer.zip(other.integer) {
            Some((one, other)) => one.cmp(&other),
            None => self.float.partial_cmp(&other.float).unwrap_or(Ordering::Equal),
        }
    }
}

/// Visits a JSON scalar, or each scalar in an array.
pub(crate) fn for_each_in_json(text: &str, mut visit: impl FnMut(&Scalar<'_>)) {
    for_each_element(text, &mut |element| Scalar::of_json(element).iter().for_each(&mut visit));
}

/// Visits the value of a header or, if it is a `String.Array` of SNS, each element.
pub(crate) fn for_each_in_header(value: Option<&[u8]>, mut visit: impl FnMut(&Scalar<'_>)) {
    match value.and_then(as_scalar_array) {
        Some(array) => for_each_in_json(array, visit),
        None => visit(&value.map_or(Scalar::Null, Scalar::Untyped)),
    }
}

fn as_scalar_array(value: &[u8]) -> Option<&str> {
    let value = value.trim_ascii_start();
    let text = value.starts_with(b"[").then(|| str::from_utf8(value))?.ok()?;
    let mut is_flat = true;
    for_each(text, |_, element| is_flat &= !element.starts_with(['[', '{']))?;
    is_flat.then_some(text)
}
