//! The conditions that a record index can evaluate. Each is necessary for a match, not sufficient.

/// Longer text is truncated, which can only add candidates.
const MAX_TEXT_BYTES: usize = 255;

#[derive(Debug)]
pub(crate) enum Query {
    Unrestricted,
    All(Vec<Self>),
    Any(Vec<Self>),
    /// The records that have a term in any of the ranges.
    Lookup(Source, Vec<TermRange>),
}

impl Query {
    pub(crate) fn all(parts: impl Iterator<Item = Self>) -> Self {
        let mut parts: Vec<_> = parts.filter(|part| !matches!(part, Self::Unrestricted)).collect();
        if parts.len() > 1 { Self::All(parts) } else { parts.pop().unwrap_or(Self::Unrestricted) }
    }

    pub(crate) fn any(parts: impl Iterator<Item = Self>) -> Self {
        let parts = parts.map(|part| (!matches!(part, Self::Unrestricted)).then_some(part));
        parts.collect::<Option<_>>().map_or(Self::Unrestricted, Self::Any)
    }

    pub(crate) fn equal(source: Source, text: &str) -> Self {
        Self::Lookup(source, vec![TermRange::Equal(text_term(text))])
    }
}

/// The part of a record that a column indexes.
#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Source {
    RoutingKey,
    RoutingWords,
    Header(String),
    /// A dotted path in the value. Every lookup also returns the unparsable records.
    Value(String),
    /// Has no terms. Every lookup returns the redriven jobs.
    Replayed,
}

impl Source {
    pub(crate) fn heap_bytes(&self) -> usize {
        match self {
            Self::Header(name) | Self::Value(name) => name.len(),
            _ => 0,
        }
    }
}

/// A type tag and a value, encoded so that terms sort like their values.
pub(crate) type Term = Vec<u8>;

#[derive(Debug)]
pub(crate) enum TermRange {
    Equal(Term),
    /// Includes both bounds, and the terms that start with the upper bound.
    Between(Term, Term),
}

pub(crate) fn text_term(text: impl AsRef<[u8]>) -> Term {
    let text = text.as_ref();
    [b"t", text.get(..MAX_TEXT_BYTES).unwrap_or(text)].concat()
}

pub(crate) fn number_term(number: f64) -> Term {
    // `-0.0` is not less than zero, so both zeros have the same term.
    let bits = if number < 0.0 { !number.to_bits() } else { number.to_bits() | 1 << 63 };
    [&b"n"[..], &bits.to_be_bytes()].concat()
}
