//! Confluent's wire format: the schema id is a prefix of the data, or in a header.

use std::fmt;
use uuid::Uuid;

/// The header that identifies a key's schema.
pub const KEY_HEADER: &str = "__key_schema_id";
/// The header that identifies a value's schema.
pub const VALUE_HEADER: &str = "__value_schema_id";

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum SchemaId {
    Number(u32),
    Guid(Uuid),
}

impl fmt::Display for SchemaId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Number(id) => id.fmt(f),
            Self::Guid(id) => id.fmt(f),
        }
    }
}

pub(crate) struct Frame<'a> {
    pub(crate) id: SchemaId,
    /// What follows the id.
    pub(crate) rest: &'a [u8],
    /// Set if the id is in a header. Otherwise `rest` includes it.
    pub(crate) payload: Option<&'a [u8]>,
}

impl<'a> Frame<'a> {
    pub(crate) fn parse(data: &'a [u8], header: Option<&'a [u8]>) -> Option<Self> {
        let (id, rest) = split_id(header.unwrap_or(data))?;
        Some(Self { id, rest, payload: header.map(|_| data) })
    }
}

/// Splits the id from the start of a header or of the data.
fn split_id(bytes: &[u8]) -> Option<(SchemaId, &[u8])> {
    match bytes.split_first()? {
        (0, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            // Ids start at 1. Other binary data, such as a small 64-bit key, often starts with zeros.
            let id = Some(u32::from_be_bytes(*id)).filter(|id| *id != 0)?;
            Some((SchemaId::Number(id), rest))
        }
        (1, rest) => {
            let (id, rest) = rest.split_first_chunk()?;
            Some((SchemaId::Guid(Uuid::from_bytes(*id)), rest))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_framed_data_has_an_id() {
        assert_eq!(split_id(b"\0\0\0\x01\x02x"), Some((SchemaId::Number(258), &b"x"[..])));
        assert!(matches!(split_id(&[1; 17]), Some((SchemaId::Guid(_), []))));
        for plain in [&b""[..], b"text", b"\0\0\0\x01", &7_u64.to_be_bytes(), &[1; 16]] {
            assert_eq!(split_id(plain), None);
        }
    }
}
