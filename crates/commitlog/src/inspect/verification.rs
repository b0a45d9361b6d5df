//! The result of verifying a log.

use super::{Problem, Severity};
use ottla_proto::Offset;
use std::path::PathBuf;

/// Whether and how a process uses the log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Owner {
    /// A process has it open: its end may be half written, and files may appear and disappear.
    Running,
    /// It was closed after everything in it was synced.
    Clean,
    /// No process has it open, and it may not have been closed cleanly.
    Unknown,
}

/// An incomplete batch at the end of a log that is in use.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BeingWritten {
    pub path: PathBuf,
    /// Where the batch starts.
    pub position: u64,
    /// Bytes of it that are written.
    pub bytes: u64,
}

/// The contents of a log, and its problems.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Verification {
    pub segments: u32,
    /// Number of valid batches.
    pub batches: u64,
    /// Records in the valid batches.
    pub records: u64,
    /// Bytes in the segments.
    pub bytes: u64,
    /// Log start offset.
    pub start: Offset,
    /// Offset after the last valid batch.
    pub end: Offset,
    /// An incomplete batch: no problem, and not checked.
    pub being_written: Option<BeingWritten>,
    /// The first [`super::MAX_PROBLEMS`] problems, in order.
    pub problems: Vec<Problem>,
}

impl Verification {
    /// The problems that concern records; the others are repaired automatically.
    pub fn damage(&self) -> impl Iterator<Item = &Problem> {
        self.problems.iter().filter(|problem| problem.severity <= Severity::Torn)
    }
}
