//! The aborted transactions of one segment: Kafka's `.txnindex`. An entry is in the segment that
//! holds the marker.
//!
//! A wrong entry would show aborted records to consumers, and let compaction delete committed ones.
//! So entries that cannot be verified are forgotten, and the index then covers only later markers.
//! That is enough for a consumer that has caught up.

use super::checksums::{self, Extent, TXN_CHECKSUMS};
use super::table::{Summary, Table};
use super::{IndexFiles, mismatch};
use crate::error::is_transient;
use crate::producers::AbortedTxn;
use crate::vfs::VfsFile;
use bytes::{Buf as _, BufMut as _};
use ottla_proto::Offset;
use std::io;
use std::sync::Arc;

/// Entries that recovery gathers for one write: 34 KiB.
const BULK_ENTRIES: usize = 1024;

pub(in crate::log) struct TxnIndex {
    table: Table<AbortedTxn>,
    /// The index has all markers from this offset on.
    covers_from: Offset,
    is_loaded: bool,
    /// The size of the segment for which the files were last sealed or loaded.
    sealed_size: Option<u64>,
    /// The file names belong to another segment's index now.
    is_detached: bool,
}

impl TxnIndex {
    /// For a segment without markers. An existing file is replaced.
    pub(in crate::log) fn empty() -> Self {
        Self {
            table: Table::empty(),
            covers_from: 0,
            is_loaded: true,
            sealed_size: None,
            is_detached: false,
        }
    }

    pub(in crate::log) fn unloaded() -> Self {
        Self { covers_from: Offset::MAX, is_loaded: false, ..Self::empty() }
    }

    /// Takes the entries of `other`.
    pub(in crate::log) fn replace(&mut self, other: Self) {
        *self = Self { is_detached: self.is_detached, ..other };
    }

    /// Forgets all entries, so that the index covers nothing.
    pub(in crate::log) fn forget(&mut self) {
        self.replace(Self { covers_from: Offset::MAX, ..Self::empty() });
    }

    /// Whether the index has all markers at or after `offset`.
    pub(in crate::log) fn covers(&self, offset: Offset) -> bool {
        self.covers_from <= offset
    }

    /// Loads the index of a segment with `size` bytes, unless it is loaded. Without matching checksums
    /// it covers nothing. Only a transient error is returned.
    pub(in crate::log) fn load(
        &mut self,
        files: IndexFiles<'_>,
        segment: &dyn VfsFile,
        size: u64,
    ) -> io::Result<()> {
        if self.is_loaded {
            return Ok(());
        }
        let restored = checksums::read(files, TXN_CHECKSUMS, segment, size).and_then(|contents| {
            let bytes = &mut &contents[..];
            Extent::decode(bytes).and_then(|_| self.restore(files, bytes, false))
        });
        match restored {
            Ok(()) => self.sealed_size = Some(size),
            Err(error) if is_transient(&error) => return Err(error),
            Err(_) => self.forget(),
        }
        Ok(())
    }

    /// Continues from [`checksums`](Self::checksums). With `trims`, the file may have grown since.
    pub(in crate::log) fn restore(
        &mut self,
        files: IndexFiles<'_>,
        mut checksums: &[u8],
        trims: bool,
    ) -> io::Result<()> {
        let table = Table::restore(files, Summary::decode(&mut checksums)?, trims)?;
        self.replace(Self { table, covers_from: checksums.try_get_u64()?, ..Self::empty() });
        Ok(())
    }

    /// `None` unless all entries are written.
    pub(in crate::log) fn checksums(&self) -> Option<Vec<u8>> {
        let mut bytes = Vec::new();
        self.table.encode_summary(&mut bytes)?;
        bytes.put_u64(self.covers_from);
        Some(bytes)
    }

    /// Notes a transaction whose marker is in the segment.
    pub(in crate::log) fn note(&mut self, aborted: AbortedTxn) {
        self.table.push(aborted);
    }

    /// Whether enough entries are in memory for a write during recovery.
    pub(in crate::log) fn is_flush_due(&self) -> bool {
        self.table.unwritten() >= BULK_ENTRIES
    }

    /// Writes the entries that are only in memory. After an error they stay there, and readers see them.
    pub(in crate::log) fn flush(&mut self, files: IndexFiles<'_>) -> io::Result<()> {
        if self.table.unwritten() > 0 { self.write(files).map(drop) } else { Ok(()) }
    }

    /// The same, and returns the file if it has entries.
    pub(in crate::log) fn write(
        &mut self,
        files: IndexFiles<'_>,
    ) -> io::Result<Option<Arc<dyn VfsFile>>> {
        if self.is_detached || !self.is_loaded { Ok(None) } else { self.table.write(files) }
    }

    pub(in crate::log) fn is_sealed_at(&self, size: u64) -> bool {
        self.sealed_size == Some(size)
    }

    /// Writes all entries, and their checksums for `extent`. Without that, it removes the checksums.
    /// Returns the files that the caller may sync.
    pub(in crate::log) fn seal(
        &mut self,
        files: IndexFiles<'_>,
        extent: Option<Extent>,
    ) -> io::Result<Vec<Arc<dyn VfsFile>>> {
        if self.is_detached || !self.is_loaded {
            return Ok(Vec::new());
        }
        let mut written = Vec::from_iter(self.write(files)?);
        match extent.zip(self.checksums()) {
            Some((extent, checksums)) => {
                let mut contents = Vec::new();
                extent.encode(&mut contents);
                contents.extend(checksums);
                written.push(checksums::write(files, TXN_CHECKSUMS, &contents)?);
            }
            None => files.remove(TXN_CHECKSUMS)?,
        }
        self.sealed_size = extent.map(|extent| extent.size);
        Ok(written)
    }

    /// Checks all entries, and notices if the file of checksums has changed.
    pub(in crate::log) fn verify(
        &mut self,
        files: IndexFiles<'_>,
        segment: &dyn VfsFile,
    ) -> io::Result<()> {
        let checksums = self.checksums().unwrap_or_default();
        self.sealed_size.take_if(|size| {
            let stored = checksums::read(files, TXN_CHECKSUMS, segment, *size);
            !stored.is_ok_and(|stored| stored.ends_with(&checksums))
        });
        self.table.check_len(files)?;
        self.table.summary().verify(files)
    }

    /// Stops using the files, because they are about to be removed or replaced.
    pub(in crate::log) fn detach(&mut self) {
        self.forget();
        self.is_detached = true;
    }

    /// Adds the transactions with records in `from..upper` to `into`. Returns whether no later segment
    /// can hold another. `base` is the segment's base offset.
    pub(in crate::log) fn find(
        &self,
        files: IndexFiles<'_>,
        base: Offset,
        (from, upper): (Offset, Offset),
        into: &mut Vec<AbortedTxn>,
    ) -> io::Result<bool> {
        if !self.covers(from.max(base)) {
            return Err(mismatch("it has no checksums for these offsets"));
        }
        let mut found = Vec::new();
        let take = |entry: AbortedTxn| {
            found.extend(Some(entry).filter(|entry| entry.touches(from, upper)));
            // All later transactions began at or after this offset.
            entry.last_stable_offset >= upper
        };
        let is_complete = self.table.any_after(files, |entry| entry.last_offset < from, take)?;
        into.append(&mut found);
        Ok(is_complete)
    }

    /// Prepares a loaded index for the markers from `end` on, which is the log end offset.
    pub(in crate::log) fn cover_from(&mut self, end: Offset) {
        self.covers_from = self.covers_from.min(end);
    }

    /// The same, after the log was truncated.
    pub(in crate::log) fn truncate(&mut self, files: IndexFiles<'_>, end: Offset) {
        if !self.is_loaded || self.table.truncate(files, |entry| entry.last_offset < end).is_err() {
            self.forget();
        }
        self.sealed_size = None;
        self.cover_from(end);
    }
}
