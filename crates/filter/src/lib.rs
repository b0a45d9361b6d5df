//! The matcher behind queue bindings and consumer filters. Pure.
//!
//! A [`Filter`] is a compiled [`v1::RecordFilter`]. Matching never backtracks, and takes time
//! linear in the size of the record.

mod bindings;
mod column;
mod index;
mod json;
mod pattern;
mod policy;
mod query;
mod rule;
mod scalar;
#[cfg(test)]
mod tests;
mod wildcard;

pub use bindings::Bindings;
pub use index::RecordIndex;

use ottla_commitlog::format::Record;
use ottla_proto::headers::ROUTING_KEY;
use ottla_proto::{ApiError, v1};
use pattern::Pattern;
use policy::Policy;
use query::{Query, Source};

/// The longest routing key or pattern in a filter, as in AMQP.
const MAX_KEY_BYTES: usize = 255;

const MAX_POLICY_BYTES: usize = 16 * 1024;

/// The parts of a record that filters read.
pub trait Message {
    fn key(&self) -> Option<&[u8]>;
    fn value(&self) -> Option<&[u8]>;
    /// The last header with this name. The inner `None` is a null value.
    fn header(&self, name: &str) -> Option<Option<&[u8]>>;
}

macro_rules! message {
    ($($record:ty),*) => {
        $(impl Message for $record {
            fn key(&self) -> Option<&[u8]> {
                self.key.as_deref()
            }

            fn value(&self) -> Option<&[u8]> {
                self.value.as_deref()
            }

            fn header(&self, name: &str) -> Option<Option<&[u8]>> {
                let found = self.headers.iter().rfind(|header| header.name == name.as_bytes())?;
                Some(found.value.as_deref())
            }
        })*
    };
}

message!(v1::ConsumedRecord, Record);

fn routing_key(record: &impl Message) -> &[u8] {
    record.header(ROUTING_KEY).flatten().or(record.key()).unwrap_or(&[])
}

/// The result of matching a record. Of several filters, the greatest result counts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Match {
    No,
    /// The filter has a policy on the value, which is not a JSON object.
    Unparsable,
    Yes,
}

/// Why a filter is invalid.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("invalid {part} at {position}: {reason}")]
pub struct FilterError {
    part: &'static str,
    /// A JSON path, a line and column, or a byte.
    position: String,
    reason: String,
}

impl From<FilterError> for ApiError {
    fn from(error: FilterError) -> Self {
        Self::invalid(error.to_string())
    }
}

fn check_length(part: &'static str, text: &str, limit: usize) -> Result<(), FilterError> {
    if text.len() <= limit {
        return Ok(());
    }
    let reason = format!("it has {} bytes, and the limit is {limit}", text.len());
    Err(FilterError { part, position: format!("byte {limit}"), reason })
}

#[derive(Clone, Debug, Default, PartialEq)]
pub struct Filter {
    key: Option<String>,
    pattern: Option<Pattern>,
    headers: Option<Policy>,
    value: Option<Policy>,
}

impl Filter {
    /// Compiles a filter. Filters that differ only in JSON formatting compare equal.
    ///
    /// # Errors
    /// A part is malformed or too large.
    pub fn parse(filter: &v1::RecordFilter) -> Result<Self, FilterError> {
        let policy = |part, text: &str, allows_nesting| {
            check_length(part, text, MAX_POLICY_BYTES)?;
            let parsed = (!text.is_empty()).then(|| Policy::parse(text, allows_nesting));
            parsed.transpose().map_err(|(position, reason)| FilterError { part, position, reason })
        };
        check_length("routing key", filter.key(), MAX_KEY_BYTES)?;
        check_length("pattern", filter.pattern(), MAX_KEY_BYTES)?;
        Ok(Self {
            key: filter.key.clone(),
            pattern: filter.pattern.as_deref().map(Pattern::parse).transpose()?,
            headers: policy("header policy", &filter.headers, false)?,
            value: policy("value policy", &filter.value, true)?,
        })
    }

    /// Whether matching parses values, which may be large.
    #[must_use]
    pub fn reads_values(&self) -> bool {
        self.value.is_some()
    }

    /// Whether the filter uses `cidr` or `wildcard`, which nodes below feature level 6 reject.
    #[must_use]
    pub fn needs_level_6(&self) -> bool {
        self.headers.iter().chain(&self.value).any(Policy::needs_level_6)
    }

    fn query(&self) -> Query {
        let parts = [
            self.key.as_ref().map(|key| Query::equal(Source::RoutingKey, key)),
            self.pattern.as_ref().map(Pattern::query),
            self.headers.as_ref().map(|policy| policy.query(Source::Header)),
            self.value.as_ref().map(|policy| policy.query(Source::Value)),
        ];
        Query::all(parts.into_iter().flatten())
    }

    #[must_use]
    pub fn matches(&self, record: &impl Message) -> Match {
        let is_routed = self.key.as_ref().is_none_or(|key| key.as_bytes() == routing_key(record))
            && self.pattern.as_ref().is_none_or(|pattern| pattern.matches(routing_key(record)))
            && self.headers.as_ref().is_none_or(|policy| policy.matches_headers(record));
        if !is_routed {
            return Match::No;
        }
        let value = record.value().unwrap_or_default();
        match self.value.as_ref().map_or(Some(true), |policy| policy.matches_json(value)) {
            Some(true) => Match::Yes,
            Some(false) => Match::No,
            None => Match::Unparsable,
        }
    }
}
