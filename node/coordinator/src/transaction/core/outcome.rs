//! The outcome of a transaction.

use std::fmt;

/// How a transaction ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outcome {
    /// Its records count.
    Commit,
    /// They do not: its producer wished it, or another has taken over.
    Abort,
    /// They do not: it took too long.
    Timeout,
}

impl Outcome {
    /// Whether its records count.
    #[must_use]
    pub fn is_commit(self) -> bool {
        self == Self::Commit
    }
}

impl fmt::Display for Outcome {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str(if self.is_commit() { "commit" } else { "abort" })
    }
}
