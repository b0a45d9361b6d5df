//! Errors of a log, by what the caller can do about them.

use crate::format::FormatError;
use ottla_proto::{LeaderEpoch, Offset};
use std::io;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// Whether a write failed for lack of space: the disk is full, or a quota is used up.
#[must_use]
pub fn lacks_room(error: &io::Error) -> bool {
    matches!(error.kind(), io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded)
}

/// Whether an error says nothing about the stored data: descriptors ran out, or a reader was overtaken
/// by the deletion or compaction of its segment.
pub(crate) fn is_transient(error: &io::Error) -> bool {
    matches!(error.raw_os_error(), Some(libc::EMFILE | libc::ENFILE))
        || error.get_ref().is_some_and(|it| it.is::<Retired>())
}

#[derive(Debug, Error)]
#[error("the file was deleted or replaced during the read")]
pub(crate) struct Retired;

/// An error of a [`crate::Log`].
#[derive(Debug, Error)]
pub enum LogError {
    /// The disk failed. After a failed *write* or sync the log is offline; a failed read
    /// changes nothing.
    #[error("{path}: {operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        source: io::Error,
    },
    /// No space left, or a quota is used up. Nothing was changed. Reads work, and appends will
    /// once there is space again.
    #[error("{path}: the disk is full")]
    DiskFull {
        /// The file being written.
        path: PathBuf,
    },
    /// A bug has made the state of the log or its journal inconsistent, so it is offline now.
    #[error(
        "{path}: internal error: expected that {invariant} ({state}); restart the node and report this bug"
    )]
    Invariant {
        /// The active segment, or the active file of the journal.
        path: PathBuf,
        /// The condition that does not hold.
        invariant: &'static str,
        /// The offsets and sizes at that moment.
        state: String,
    },
    /// An earlier error took the log offline: only reads work until it is reopened.
    #[error("log is offline: {reason}")]
    Offline {
        /// The first error.
        reason: String,
    },
    /// Stored bytes differ from what was written.
    #[error("{path} is corrupt at byte {position}: {reason}")]
    Corrupt {
        path: PathBuf,
        /// Position within the file.
        position: u64,
        reason: String,
    },
    /// An offset outside the log.
    #[error("offset {requested} is outside of {start}..{end}")]
    OutOfRange {
        requested: Offset,
        /// Log start offset.
        start: Offset,
        /// Log end offset.
        end: Offset,
    },
    /// Bytes to be appended are not valid batches.
    #[error("bad batch: {0}")]
    Invalid(#[from] FormatError),
    /// A follower's batches must continue its log.
    #[error("batch at offset {got} cannot follow a log that ends at {expected}")]
    NotContiguous {
        /// Log end offset, or the end of the batch before.
        expected: Offset,
        /// Base offset of the batch.
        got: Offset,
    },
    /// Leader epochs never go back within a log.
    #[error("leader epoch {got} is older than {last}, the log's last")]
    EpochWentBack {
        /// The log's last epoch.
        last: LeaderEpoch,
        /// The refused epoch.
        got: LeaderEpoch,
    },
}

impl LogError {
    /// Whether a retry may succeed, so that neither the disk nor the data is suspect.
    #[must_use]
    pub fn is_transient(&self) -> bool {
        matches!(self, Self::Io { source, .. } if is_transient(source))
    }

    /// The error for a failed system call.
    pub(crate) fn io(operation: &'static str, path: &Path, source: io::Error) -> Self {
        let path = path.to_owned();
        if lacks_room(&source) {
            Self::DiskFull { path }
        } else {
            Self::Io { operation, path, source }
        }
    }

    pub(crate) fn corrupt(path: &Path, position: u64, reason: impl ToString) -> Self {
        Self::Corrupt { path: path.to_owned(), position, reason: reason.to_string() }
    }
}
