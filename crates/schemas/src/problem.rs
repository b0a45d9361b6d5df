//! Why a schema or a record is rejected.

/// A reason why a reader's schema cannot read a writer's records.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Incompatibility {
    /// Confluent's `errorType`.
    pub(crate) kind: &'static str,
    pub(crate) path: String,
    pub(crate) reason: String,
    pub(crate) remedy: String,
}

/// A reason why a payload does not conform to its schema. It never quotes a value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Violation {
    /// Empty for the root.
    pub(crate) path: String,
    pub(crate) reason: String,
}

/// Limits a message, because a parser may quote a whole schema.
pub(crate) fn shorten(mut message: String, max_bytes: usize) -> String {
    if message.len() > max_bytes {
        message.truncate(message.floor_char_boundary(max_bytes));
        message.push('…');
    }
    message
}
