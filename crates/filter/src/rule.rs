//! The rules of a filter policy: the values and operators that one field can match.

use crate::query::{TermRange, number_term, text_term};
use crate::scalar::{Number, Scalar};
use crate::wildcard::Wildcard;
use core::net::IpAddr;
use ipnet::IpNet;
use serde_json::Value;
use std::cmp::Ordering;

/// A position in a policy, and what is wrong there.
pub(crate) type Invalid = (String, String);

pub(crate) fn invalid<T>(path: &str, reason: &str) -> Result<T, Invalid> {
    Err((path.to_owned(), reason.to_owned()))
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Rule {
    String(String),
    Bool(bool),
    Null,
    Prefix(String),
    Suffix(String),
    Wildcard(Wildcard),
    Cidr(IpNet),
    /// In lowercase.
    IgnoringCase(String),
    /// Bounds, each with the orderings that satisfy it.
    Numeric(Vec<(&'static [Ordering], Number)>),
    AnythingBut(Vec<Self>),
    Exists(bool),
}

impl Rule {
    pub(crate) fn parse(rule: &Value, path: &str) -> Result<Self, Invalid> {
        let object = match rule {
            Value::String(text) => return Ok(Self::String(text.clone())),
            Value::Bool(value) => return Ok(Self::Bool(*value)),
            Value::Null => return Ok(Self::Null),
            Value::Number(_) => return Self::numeric(&["=".into(), rule.clone()], path),
            Value::Array(_) => return invalid(path, "expected a value or an operator, not a list"),
            Value::Object(object) => object,
        };
        let Some((operator, operand)) = object.iter().next().filter(|_| object.len() == 1) else {
            return invalid(path, "expected exactly one operator");
        };
        let path = &format!("{path}.{operator}");
        match (&**operator, operand) {
            ("prefix", Value::String(text)) => Ok(Self::Prefix(text.clone())),
            ("suffix", Value::String(text)) => Ok(Self::Suffix(text.clone())),
            ("equals-ignore-case", Value::String(text)) => {
                Ok(Self::IgnoringCase(text.to_lowercase()))
            }
            ("wildcard", Value::String(text)) => {
                Wildcard::parse(text).map(Self::Wildcard).or_else(|reason| invalid(path, reason))
            }
            ("cidr", Value::String(text)) => match text.parse() {
                Ok(network) => Ok(Self::Cidr(network)),
                Err(_) => invalid(path, "expected an address range, as in 10.0.0.0/24"),
            },
            ("prefix" | "suffix" | "equals-ignore-case" | "wildcard" | "cidr", _) => {
                invalid(path, "expected a string")
            }
            ("exists", Value::Bool(exists)) => Ok(Self::Exists(*exists)),
            ("exists", _) => invalid(path, "expected true or false"),
            ("numeric", _) => Self::numeric(operand.as_array().map_or(&[], Vec::as_slice), path),
            ("anything-but", _) => Self::anything_but(operand, path),
            _ => invalid(
                path,
                "unknown operator; expected prefix, suffix, equals-ignore-case, anything-but, \
                 wildcard, cidr, numeric or exists",
            ),
        }
    }

    fn numeric(operands: &[Value], path: &str) -> Result<Self, Invalid> {
        use Ordering::{Equal, Greater, Less};
        if ![2, 4].contains(&operands.len()) {
            return invalid(path, r#"expected one or two comparisons, as in [">", 0, "<=", 5]"#);
        }
        let mut bounds = Vec::new();
        for index in (0..operands.len()).step_by(2) {
            let orderings: &'static [Ordering] = match operands[index].as_str() {
                Some("=") => &[Equal],
                Some("<") => &[Less],
                Some("<=") => &[Less, Equal],
                Some(">") => &[Greater],
                Some(">=") => &[Greater, Equal],
                _ => return invalid(&format!("{path}[{index}]"), "expected =, <, <=, > or >="),
            };
            let Some(bound) = Number::of(&operands[index + 1]) else {
                return invalid(&format!("{path}[{}]", index + 1), "expected a number");
            };
            bounds.push((orderings, bound));
        }
        if let [(lower, from), (upper, to)] = bounds[..]
            && (lower[0] != Greater || upper[0] != Less || from.compare(to) != Less)
        {
            return invalid(path, "a range needs a lower bound, and then a greater upper bound");
        }
        Ok(Self::Numeric(bounds))
    }

    fn anything_but(operand: &Value, path: &str) -> Result<Self, Invalid> {
        let excluded = operand.as_array().map_or(std::slice::from_ref(operand), Vec::as_slice);
        let is_supported = |value: &Value| match value.as_object() {
            Some(_) => ["prefix", "suffix", "equals-ignore-case", "wildcard"]
                .iter()
                .any(|it| value.get(it).is_some()),
            None => !value.is_array(),
        };
        if excluded.is_empty() || !excluded.iter().all(is_supported) {
            return invalid(
                path,
                "expected values, prefix, suffix, equals-ignore-case or wildcard",
            );
        }
        let rules = excluded.iter().map(|value| Self::parse(value, path));
        rules.collect::<Result<_, _>>().map(Self::AnythingBut)
    }

    pub(crate) fn needs_level_6(&self) -> bool {
        match self {
            Self::AnythingBut(excluded) => excluded.iter().any(Self::needs_level_6),
            _ => matches!(self, Self::Wildcard(_) | Self::Cidr(_)),
        }
    }

    /// A range that contains every matching value, or `None` if the rule cannot use an index.
    pub(crate) fn term_range(&self) -> Option<TermRange> {
        match self {
            Self::String(text) => Some(TermRange::Equal(text_term(text))),
            Self::Prefix(text) => Some(TermRange::Between(text_term(text), text_term(text))),
            Self::Numeric(bounds) => {
                // Strict bounds are included, because different integers can round to one float.
                let limit = |excluded, default| {
                    let bound = bounds.iter().find(|(orderings, _)| !orderings.contains(&excluded));
                    number_term(bound.map_or(default, |(_, bound)| bound.float))
                };
                let low = limit(Ordering::Less, f64::MIN);
                Some(TermRange::Between(low, limit(Ordering::Greater, f64::MAX)))
            }
            _ => None,
        }
    }

    /// Matches a field that exists.
    pub(crate) fn matches(&self, value: &Scalar<'_>) -> bool {
        match self {
            Self::String(text) => value.bytes() == Some(text.as_bytes()),
            Self::Prefix(text) => value.bytes().is_some_and(|it| it.starts_with(text.as_bytes())),
            Self::Suffix(text) => value.bytes().is_some_and(|it| it.ends_with(text.as_bytes())),
            Self::Wildcard(wildcard) => value.bytes().is_some_and(|it| wildcard.matches(it)),
            Self::Cidr(network) => {
                let address = value.bytes().and_then(|it| str::from_utf8(it).ok()?.parse().ok());
                address.is_some_and(|address: IpAddr| network.contains(&address))
            }
            Self::IgnoringCase(text) => {
                // Lowercasing shrinks UTF-8 to a third at most, so a long value need not be copied.
                let bytes = value.bytes().filter(|bytes| bytes.len() <= 3 * text.len());
                bytes
                    .and_then(|it| str::from_utf8(it).ok())
                    .is_some_and(|it| it.to_lowercase() == *text)
            }
            Self::Bool(expected) => match value {
                Scalar::Untyped(bytes) => *bytes == if *expected { &b"true"[..] } else { b"false" },
                Scalar::Bool(value) => value == expected,
                _ => false,
            },
            Self::Null => matches!(value, Scalar::Null),
            Self::Numeric(bounds) => value.number().is_some_and(|number| {
                bounds.iter().all(|(orderings, bound)| orderings.contains(&number.compare(*bound)))
            }),
            Self::AnythingBut(excluded) => !excluded.iter().any(|rule| rule.matches(value)),
            Self::Exists(exists) => *exists,
        }
    }
}
