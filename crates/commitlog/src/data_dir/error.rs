//! Why a data directory cannot be used.

use super::{DirectoryIdentity, META, Owner};
use crate::checkpoint::CheckpointError;
use std::io;
use std::path::{Path, PathBuf};
use thiserror::Error;

/// Why a data directory cannot be used.
#[derive(Debug, Error)]
pub enum DataDirError {
    /// The directory is not formatted.
    #[error("{path} is not formatted: it has no {META}; `ottla node format` prepares it")]
    NotFormatted { path: PathBuf },
    /// The directory is already formatted.
    #[error("{path} is formatted already, for node {} of cluster {}", .identity.node_id, .identity.cluster_id)]
    AlreadyFormatted {
        path: PathBuf,
        /// Its owner.
        identity: Box<DirectoryIdentity>,
    },
    /// The directory belongs to another node or cluster.
    #[error(
        "data directory {path} belongs to node {} of cluster `{}`, but the configuration says \
         node {} of cluster `{}`",
        .found.node_id, .found.cluster_id, .expected.node_id, .expected.cluster_id
    )]
    Foreign {
        path: PathBuf,
        /// Its recorded owner.
        found: Owner,
        /// The owner by the configuration.
        expected: Owner,
    },
    /// One directory is configured twice, or was copied.
    #[error("data directories {first} and {second} are the same: {why}")]
    Same {
        /// Configured earlier.
        first: PathBuf,
        /// Configured later.
        second: PathBuf,
        why: String,
    },
    /// Another process uses the directory.
    #[error("{path} is in use by another process")]
    Locked { path: PathBuf },
    /// A file in the directory has invalid contents.
    #[error("{path} is corrupt: {reason}")]
    Garbage { path: PathBuf, reason: String },
    #[error("{path}: {operation}: {source}")]
    Io {
        /// The operation that failed.
        operation: &'static str,
        /// The file or directory.
        path: PathBuf,
        source: io::Error,
    },
}

/// Why a partition has no location on this node.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocateError {
    /// A retry succeeds once the disk has free space.
    DiskFull,
    /// The partition is offline on this node, for this reason.
    Offline(String),
}

impl From<CheckpointError> for DataDirError {
    fn from(error: CheckpointError) -> Self {
        match error {
            CheckpointError::Io { path, source } => Self::Io { operation: "read", path, source },
            CheckpointError::Garbage { path, reason } => {
                Self::Garbage { path, reason: reason.to_owned() }
            }
        }
    }
}

pub(super) fn io(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> DataDirError {
    move |source| DataDirError::Io { operation, path: path.to_owned(), source }
}
