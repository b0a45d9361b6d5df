//! The details of `CONDITION_FAILED`.

use crate::v1::ErrorReason;
use crate::{ApiError, Offset};

/// See [`Conflict::Key`].
pub const CONDITION: &str = "condition";
/// See [`Conflict::Key`].
pub const CURRENT_VERSION: &str = "current_version";
/// See [`Conflict::End`].
pub const CURRENT_END: &str = "current_end";

/// The first condition of an append that did not hold.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Conflict {
    /// The partition ends at this offset.
    End(Offset),
    /// A key has another version.
    Key {
        /// The index of the key among the append's conditions.
        condition: usize,
        /// The key's current version, or `None` if it has no record.
        version: Option<Offset>,
    },
}

impl ApiError {
    /// Returns the details of a `CONDITION_FAILED` error.
    #[must_use]
    pub fn conflict(&self) -> Option<Conflict> {
        let number = |name| self.metadata.get(name)?.parse::<u64>().ok();
        let key = || {
            Some(Conflict::Key {
                condition: number(CONDITION)?.try_into().ok()?,
                version: number(CURRENT_VERSION),
            })
        };
        number(CURRENT_END)
            .map(Conflict::End)
            .or_else(key)
            .filter(|_| self.reason == ErrorReason::ConditionFailed)
    }
}
