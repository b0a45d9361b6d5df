//! Writes whose records a port did not buffer. Each fails alone, and its connection continues.

use crate::Catalog;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use std::time::Duration;

const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Why the records of a write were discarded.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Discarded {
    /// They have this many bytes, more than the topic allows.
    Oversized(usize),
    /// The connection has too many large requests in flight.
    Overloaded,
}

impl Discarded {
    /// Returns the error of a write to `topic`.
    pub(super) fn error(self, catalog: &Catalog, topic: &str) -> ApiError {
        let message = match (self, catalog.max_message_bytes(topic)) {
            (_, None) => {
                return ApiError::new(R::UnknownTopic, format!("topic {topic:?} does not exist"));
            }
            (Self::Oversized(size), Some(limit)) if size > limit => {
                let message =
                    format!("the records have {size} bytes, but the limit of {topic} is {limit}");
                return ApiError::new(R::RecordTooLarge, message)
                    .with("size", size)
                    .with("max_message_bytes", limit);
            }
            (Self::Oversized(_), _) => "the topic's limit changed while the request was received",
            (Self::Overloaded, _) => "this connection has too many large requests in flight",
        };
        ApiError::new(R::Overloaded, message).with_retry_after(RETRY_BACKOFF)
    }
}
