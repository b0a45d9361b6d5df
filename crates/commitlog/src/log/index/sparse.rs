//! The sparse indexes of one segment: Kafka's `.index` and `.timeindex`.
//!
//! The offset index gets an entry for one batch in every interval of bytes. The time index gets an
//! entry with each of those if the largest timestamp has grown, and a last one when the segment is
//! sealed.

use super::IndexFiles;
use super::checksums::{self, Extent, INDEX_CHECKSUMS};
use super::entries::{OffsetEntry, TimeEntry};
use super::table::{Entry, Search, Summary, Table};
use crate::error::is_transient;
use crate::format::BatchHeader;
use crate::vfs::VfsFile;
use ottla_proto::Offset;
use std::io;
use std::sync::Arc;

/// Entries of the active segment that are gathered for one write: a page.
const FLUSH_ENTRIES: usize = 512;

/// What an index may be used for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::log) enum Trust {
    /// Its files have not been read.
    Unloaded,
    /// Nothing: it has no files.
    Missing,
    /// Only its offset entries, each of which is compared with its batch.
    Unverified,
    /// The same, and a rebuild cannot verify it, because the batch at this position is damaged.
    Damaged(u32),
    /// Everything.
    Verified,
}

pub(in crate::log) struct Index {
    offsets: Table<OffsetEntry>,
    times: Table<TimeEntry>,
    /// The batches that were noted.
    pub(in crate::log) extent: Extent,
    /// `None` if no batch has a timestamp.
    largest: Option<TimeEntry>,
    /// Largest timestamp of the segment's first batch, once known.
    pub(in crate::log) first_timestamp: Option<i64>,
    pub(in crate::log) trust: Trust,
    /// Incremented when entries are replaced, which fails concurrent searches and rebuilds.
    pub(in crate::log) version: u32,
    /// Whether the file of checksums is current.
    has_stored_checksums: bool,
    /// The file names belong to another segment's indexes now.
    is_detached: bool,
}

impl Index {
    /// For an empty segment. Existing files are replaced.
    pub(in crate::log) fn empty() -> Self {
        Self {
            offsets: Table::empty(),
            times: Table::empty(),
            extent: Extent::default(),
            largest: None,
            first_timestamp: None,
            trust: Trust::Verified,
            version: 0,
            has_stored_checksums: false,
            is_detached: false,
        }
    }

    pub(in crate::log) fn unloaded() -> Self {
        Self { trust: Trust::Unloaded, ..Self::empty() }
    }

    /// Takes the entries of `other`.
    pub(in crate::log) fn replace(&mut self, other: Self) {
        *self =
            Self { version: self.version.wrapping_add(1), is_detached: self.is_detached, ..other };
    }

    /// Loads the index of a segment with `size` bytes, unless it is loaded. After an error that is not
    /// transient, it is missing.
    pub(in crate::log) fn load(
        &mut self,
        files: IndexFiles<'_>,
        segment: &dyn VfsFile,
        size: u64,
    ) -> io::Result<()> {
        if self.trust != Trust::Unloaded {
            return Ok(());
        }
        if size == 0 {
            self.trust = Trust::Verified;
            return Ok(());
        }
        let verified = checksums::read(files, INDEX_CHECKSUMS, segment, size)
            .and_then(|contents| self.restore(files, &contents, None));
        self.has_stored_checksums = verified.is_ok();
        match verified {
            Err(error) if !is_transient(&error) => self.load_unverified(files, size),
            verified => verified,
        }
    }

    fn load_unverified(&mut self, files: IndexFiles<'_>, size: u64) -> io::Result<()> {
        let tables = Table::unverified(files).and_then(|it| Ok((it, Table::unverified(files)?)));
        if !tables.as_ref().is_err_and(is_transient) {
            (self.trust, self.extent) = (Trust::Missing, Extent::unknown(size));
        }
        (self.offsets, self.times) = tables?;
        (self.trust, self.largest) = (Trust::Unverified, self.times.last());
        Ok(())
    }

    /// Continues from [`checksums`](Self::checksums). With `grown`, the segment and the files may have
    /// grown since.
    pub(in crate::log) fn restore(
        &mut self,
        files: IndexFiles<'_>,
        mut checksums: &[u8],
        grown: Option<&dyn VfsFile>,
    ) -> io::Result<()> {
        let bytes = &mut checksums;
        let extent = Extent::decode(bytes)?;
        grown.map_or(Ok(()), |segment| extent.check(segment))?;
        let offsets = Table::restore(files, Summary::decode(bytes)?, grown.is_some())?;
        let times = Table::restore(files, Summary::decode(bytes)?, grown.is_some())?;
        self.largest = (bytes.len() == TimeEntry::LEN).then(|| TimeEntry::get(bytes));
        (self.offsets, self.times, self.extent, self.trust) =
            (offsets, times, extent, Trust::Verified);
        Ok(())
    }

    /// `None` unless the index is verified and written.
    pub(in crate::log) fn checksums(&self) -> Option<Vec<u8>> {
        if self.trust != Trust::Verified || self.is_detached || self.extent.size == 0 {
            return None;
        }
        let mut bytes = Vec::new();
        self.extent.encode(&mut bytes);
        self.offsets.encode_summary(&mut bytes)?;
        self.times.encode_summary(&mut bytes)?;
        self.largest.into_iter().for_each(|largest| largest.put(&mut bytes));
        Some(bytes)
    }

    /// Notes the next batch of the segment with base offset `base`.
    pub(in crate::log) fn note(
        &mut self,
        base: Offset,
        header: &BatchHeader,
        position: u64,
        interval: u32,
    ) {
        self.cover(header, position);
        let relative = u32::try_from(header.last_offset().saturating_sub(base));
        let (Ok(relative), Ok(position)) = (relative, u32::try_from(position)) else {
            return; // no segment grows that far
        };
        if position == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        self.note_timestamp(TimeEntry { timestamp: header.max_timestamp, relative });
        let last = self.offsets.last();
        // An entry that is out of order has a corrupt offset.
        if position.saturating_sub(last.map_or(0, |last| last.position)) > interval
            && last.is_none_or(|last| last.relative < relative)
        {
            self.offsets.push(OffsetEntry { relative, position });
            self.push_largest();
        }
    }

    /// Notes a batch whose offset is false, and should be `relative`. Retention still needs its timestamp.
    pub(in crate::log) fn note_misplaced(
        &mut self,
        relative: u64,
        header: &BatchHeader,
        position: u64,
    ) {
        self.cover(header, position);
        let relative =
            u32::try_from(relative + u64::from(header.last_offset_delta)).unwrap_or(u32::MAX);
        self.note_timestamp(TimeEntry { timestamp: header.max_timestamp, relative });
    }

    fn cover(&mut self, header: &BatchHeader, position: u64) {
        (self.extent, self.has_stored_checksums) = (Extent::ending_with(header, position), false);
    }

    fn note_timestamp(&mut self, entry: TimeEntry) {
        if entry.timestamp > self.largest.map_or(-1, |largest| largest.timestamp) {
            self.largest = Some(entry);
        }
    }

    fn push_largest(&mut self) {
        let follows = |entry: &TimeEntry| {
            let last = self.times.last();
            last.is_none_or(|it| it.timestamp < entry.timestamp && it.relative < entry.relative)
        };
        if let Some(largest) = self.largest.filter(follows) {
            self.times.push(largest);
            self.has_stored_checksums = false;
        }
    }

    /// Number of entries, of the index that has more.
    pub(in crate::log) fn len(&self) -> usize {
        self.offsets.len().max(self.times.len())
    }

    pub(in crate::log) fn last_offset_entry(&self) -> Option<OffsetEntry> {
        self.offsets.last()
    }

    /// The largest timestamp if it is verified; `Some(None)` for a segment without timestamps.
    pub(in crate::log) fn largest_timestamp(&self) -> Option<Option<i64>> {
        (self.trust == Trust::Verified).then(|| self.largest.map(|largest| largest.timestamp))
    }

    pub(in crate::log) fn search_offsets(
        &self,
        files: IndexFiles<'_>,
        low: impl Fn(&OffsetEntry) -> bool,
    ) -> io::Result<Search<OffsetEntry>> {
        match self.trust {
            Trust::Missing => Err(io::ErrorKind::NotFound.into()),
            _ => self.offsets.search(files, low),
        }
    }

    /// Finds nothing in an index that is not verified.
    pub(in crate::log) fn search_times(
        &self,
        files: IndexFiles<'_>,
        low: impl Fn(&TimeEntry) -> bool,
    ) -> io::Result<Search<TimeEntry>> {
        match self.trust {
            Trust::Verified => self.times.search(files, low),
            _ => Ok(Search::Done(None)),
        }
    }

    /// What the files must contain.
    pub(in crate::log) fn summaries(&self) -> (Summary<OffsetEntry>, Summary<TimeEntry>) {
        (self.offsets.summary().clone(), self.times.summary().clone())
    }

    pub(in crate::log) fn check_lengths(&self, files: IndexFiles<'_>) -> io::Result<()> {
        self.offsets.check_len(files).and_then(|()| self.times.check_len(files))
    }

    /// Whether enough entries are in memory for a write.
    pub(in crate::log) fn is_flush_due(&self) -> bool {
        self.offsets.unwritten() >= FLUSH_ENTRIES
    }

    fn owns_files(&self) -> bool {
        !self.is_detached && self.trust != Trust::Unloaded
    }

    /// Writes the entries that are only in memory, if there are any.
    pub(in crate::log) fn flush(&mut self, files: IndexFiles<'_>) -> io::Result<()> {
        let needs_write = self.offsets.needs_write() || self.times.needs_write();
        if needs_write { self.write(files).map(drop) } else { Ok(()) }
    }

    /// Writes and returns the files.
    pub(in crate::log) fn write(
        &mut self,
        files: IndexFiles<'_>,
    ) -> io::Result<Vec<Arc<dyn VfsFile>>> {
        if !self.owns_files() {
            return Ok(Vec::new());
        }
        Ok([self.times.write(files)?, self.offsets.write(files)?].into_iter().flatten().collect())
    }

    /// Makes the files durable, if they have changed.
    pub(in crate::log) fn sync(&mut self, files: IndexFiles<'_>) -> io::Result<()> {
        let has_changed = self.offsets.has_changed || self.times.has_changed;
        match has_changed || self.offsets.unwritten() > 0 {
            true => self.write_durably(files, false),
            false => Ok(()),
        }
    }

    /// Completes and syncs the files of a sealed segment.
    pub(in crate::log) fn seal(
        &mut self,
        files: IndexFiles<'_>,
        writes_checksums: bool,
    ) -> io::Result<()> {
        self.push_largest();
        self.write_durably(files, writes_checksums)?;
        if self.owns_files() && self.offsets.len() == 0 && !self.has_stored_checksums {
            // Otherwise only the checksums say that no file is missing.
            files.vfs.create(&files.path(OffsetEntry::EXTENSION))?;
        }
        Ok(())
    }

    /// Removes the files if it fails, because they may be readable only until a power loss.
    fn write_durably(&mut self, files: IndexFiles<'_>, writes_checksums: bool) -> io::Result<()> {
        let written = self.write(files).and_then(|mut written| {
            if writes_checksums {
                written.extend(self.store_checksums(files)?);
            }
            written.iter().for_each(|file| file.start_writeback());
            written.iter().try_for_each(|file| file.sync_data())
        });
        if written.is_err() {
            let _ = (files.remove(TimeEntry::EXTENSION), files.remove(OffsetEntry::EXTENSION));
        }
        written
    }

    /// Writes the file of checksums unless it is current, and returns it.
    pub(in crate::log) fn store_checksums(
        &mut self,
        files: IndexFiles<'_>,
    ) -> io::Result<Option<Arc<dyn VfsFile>>> {
        let contents = (!self.has_stored_checksums).then(|| self.checksums()).flatten();
        let file = contents.map(|it| checksums::write(files, INDEX_CHECKSUMS, &it)).transpose()?;
        self.has_stored_checksums |= file.is_some();
        Ok(file)
    }

    /// Notices if the file of checksums has changed since it was written or read.
    pub(in crate::log) fn verify_stored_checksums(
        &mut self,
        files: IndexFiles<'_>,
        segment: &dyn VfsFile,
    ) {
        let stored = checksums::read(files, INDEX_CHECKSUMS, segment, self.extent.size);
        self.has_stored_checksums = stored.is_ok() && stored.ok() == self.checksums();
    }

    /// Stops using the files, because they are about to be removed or replaced. Searches then find
    /// nothing.
    pub(in crate::log) fn detach(&mut self) {
        (self.offsets, self.times, self.is_detached) = (Table::empty(), Table::empty(), true);
    }

    /// Removes the entries of batches at or after `position`, which end at or after `relative`. The
    /// batches from the last remaining offset entry on must be noted again. After an error, the index
    /// must be replaced.
    pub(in crate::log) fn truncate(
        &mut self,
        files: IndexFiles<'_>,
        position: u64,
        relative: u64,
    ) -> io::Result<()> {
        self.version = self.version.wrapping_add(1);
        if let Trust::Damaged(_) = self.trust {
            self.trust = Trust::Unverified;
        }
        self.times.truncate(files, |entry| u64::from(entry.relative) < relative)?;
        self.offsets.truncate(files, |entry| u64::from(entry.position) < position)?;
        self.rewind();
        Ok(())
    }

    /// Forgets the batches from the last offset entry on.
    pub(in crate::log) fn rewind(&mut self) {
        let position = self.offsets.last().map_or(0, |entry| entry.position.into());
        (self.extent, self.largest) = (Extent::unknown(position), self.times.last());
    }

    pub(in crate::log) fn is_detached(&self) -> bool {
        self.is_detached
    }
}
