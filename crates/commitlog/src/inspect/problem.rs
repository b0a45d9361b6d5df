//! Problems that an inspection finds.

use std::fmt;
use std::path::{Path, PathBuf};

/// Problems that are listed one by one. The inspection continues after them, so that the
/// totals are right.
pub const MAX_PROBLEMS: usize = 100;

/// What a problem puts at risk.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Severity {
    /// Records cannot be read, or cannot be trusted.
    Damage,
    /// The end of the log is as an unclean stop leaves it. No synced data is missing.
    Torn,
    /// Derived data, which is rebuilt from the batches.
    Derived,
    /// A file without a use.
    Leftover,
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Self::Damage => "damage",
            Self::Torn => "torn",
            Self::Derived => "derived",
            Self::Leftover => "leftover",
        })
    }
}

/// A problem with a file.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Problem {
    pub path: PathBuf,
    /// Byte within it.
    pub position: u64,
    /// What it puts at risk.
    pub severity: Severity,
    pub reason: String,
    /// What the next start, or the next use of the file, does about it.
    pub outcome: &'static str,
}

/// The first [`MAX_PROBLEMS`] problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Problems(pub(super) Vec<Problem>);

impl Problems {
    pub(super) fn add(
        &mut self,
        path: &Path,
        position: u64,
        severity: Severity,
        reason: impl ToString,
        outcome: &'static str,
    ) {
        if self.0.len() < MAX_PROBLEMS {
            let (path, reason) = (path.to_owned(), reason.to_string());
            self.0.push(Problem { path, position, severity, reason, outcome });
        }
    }
}
