//! The indexes of a segment: Kafka's `.index`, `.timeindex` and `.txnindex`.
//!
//! **An index decides nothing unless it is verified.** Its checksums are computed in memory while it
//! is built from intact batches, never from its file. They are stored with the [`Extent`] of the
//! segment that they cover, and every read of the file is checked against them. An index without
//! matching checksums is rebuilt when it is needed, so that a start reads no segment for it.
//!
//! An unverified offset index can still start a search, because the batch that an entry points to
//! verifies that entry, and a missing entry only makes the search longer.

mod aborted;
mod checksums;
mod entries;
mod sparse;
mod table;

pub(super) use aborted::TxnIndex;
pub(super) use checksums::Extent;
pub(crate) use checksums::{INDEX_CHECKSUMS, TXN_CHECKSUMS, covered_size, verify_checksums};
pub(super) use entries::{OffsetEntry, TimeEntry};
pub(super) use sparse::{Index, Trust};

use crate::vfs::Vfs;
use std::io;
use std::path::{Path, PathBuf};

/// The index files of one segment. Indexes keep no paths, because a node can have many segments.
#[derive(Clone, Copy)]
pub(crate) struct IndexFiles<'a> {
    pub(crate) vfs: &'a dyn Vfs,
    /// The path of the segment.
    pub(crate) log: &'a Path,
}

impl IndexFiles<'_> {
    fn path(self, extension: &str) -> PathBuf {
        self.log.with_extension(extension)
    }

    fn remove(self, extension: &str) -> io::Result<()> {
        match self.vfs.remove_file(&self.path(extension)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => Ok(()),
        }
    }
}

pub(super) fn mismatch(reason: &'static str) -> io::Error {
    io::Error::new(io::ErrorKind::InvalidData, reason)
}
