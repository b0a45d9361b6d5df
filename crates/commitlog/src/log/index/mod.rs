//! The sparse indexes of one segment: Kafka's `.index` and `.timeindex`.
//!
//! Offset index, 8 bytes an entry, big-endian: the last offset of a batch less the segment's
//! base (u32), and the position where that batch starts (u32). Time index, 12 bytes: the
//! largest timestamp of the segment so far (i64), and the last offset of the first batch that
//! has it, less the base (u32). The time index gets an entry with each offset entry if the
//! largest timestamp has grown, and a last one when the segment is finished.
//!
//! Indexes are derived data. An entry is used only if the batch that it points to agrees, and
//! a missing or doubtful file is rebuilt from the segment. The indexes of a finished segment
//! are written whole and synced before the next segment has a name; if that fails they are
//! removed. So they are whole or missing, and their last time entry is the segment's largest
//! timestamp.
//!
//! A start reads headers only from the last offset entry on, and relies on the time index for
//! the batches before it. So it uses only entries that were synced: those below the recovery
//! point, or all after a clean shutdown.

mod table;

use table::Entry;

use crate::format::BatchHeader;
use crate::vfs::{Vfs, VfsFile};
use ottla_proto::Offset;
use parking_lot::Mutex;
use std::io;
use std::path::Path;
use std::sync::Arc;
use table::Table;

/// Entries of the active segment that are gathered for one write: a page. If they are lost, a
/// clean start reads the headers of the data that they cover, at most 2 MiB with one entry per
/// 4 KiB.
const FLUSH_ENTRIES: usize = 512;

/// An entry of the offset index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct OffsetEntry {
    /// Last offset of the batch, less the segment's base.
    pub(super) relative: u32,
    /// Where the batch starts; never 0.
    pub(super) position: u32,
}

/// An entry of the time index.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct TimeEntry {
    /// Largest timestamp of the segment when the entry was made, ms.
    pub(super) timestamp: i64,
    /// Last offset of the first batch that has it, less the segment's base.
    pub(super) relative: u32,
}

impl Entry for OffsetEntry {
    const LEN: usize = 8;

    fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.relative.to_be_bytes());
        into.extend_from_slice(&self.position.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        Self { relative: u32_at(bytes, 0), position: u32_at(bytes, 4) }
    }

    fn precedes(&self, next: &Self) -> bool {
        self.relative < next.relative && self.position < next.position
    }
}

impl Entry for TimeEntry {
    const LEN: usize = 12;

    fn encode(self, into: &mut Vec<u8>) {
        into.extend_from_slice(&self.timestamp.to_be_bytes());
        into.extend_from_slice(&self.relative.to_be_bytes());
    }

    fn decode(bytes: &[u8]) -> Self {
        let timestamp = i64::from(u32_at(bytes, 0)) << 32 | i64::from(u32_at(bytes, 4));
        Self { timestamp, relative: u32_at(bytes, 8) }
    }

    fn precedes(&self, next: &Self) -> bool {
        self.timestamp < next.timestamp && self.relative < next.relative
    }
}

fn u32_at(bytes: &[u8], at: usize) -> u32 {
    let mut out = [0; 4];
    out.copy_from_slice(&bytes[at..at + 4]);
    u32::from_be_bytes(out)
}

pub(super) struct Index {
    offsets: Table<OffsetEntry>,
    times: Table<TimeEntry>,
    /// Bytes appended to the segment since the last offset entry.
    bytes_since: u64,
    /// The end of the last batch; 0 if the files were not loaded.
    pub(super) size: u64,
    largest: Largest,
    /// Largest timestamp of the segment's first batch, once known.
    first_timestamp: Option<i64>,
    /// The file names belong to another segment's indexes now.
    pub(super) detached: bool,
    /// Unwritten entries were added for old batches, which the recovery point may cover.
    pub(super) is_backfilled: bool,
}

/// The largest timestamp in a segment.
#[derive(Clone, Copy)]
enum Largest {
    /// Not determined yet.
    Unknown,
    /// `None`: no batch has a timestamp.
    Known(Option<TimeEntry>),
}

/// The last entry whose batch ends at or before `relative`. A walk to that offset may start there.
pub(super) fn floor(
    index: &Mutex<Index>,
    vfs: &dyn Vfs,
    relative: u32,
) -> io::Result<Option<OffsetEntry>> {
    let low = |entry: &OffsetEntry| entry.relative <= relative;
    let search = index.lock().offsets.search(vfs, low)?;
    search.finish(low)
}

/// The last entry whose timestamp is at most `timestamp`.
pub(super) fn floor_time(
    index: &Mutex<Index>,
    vfs: &dyn Vfs,
    timestamp: i64,
) -> io::Result<Option<TimeEntry>> {
    let low = |entry: &TimeEntry| entry.timestamp <= timestamp;
    let search = index.lock().times.search(vfs, low)?;
    search.finish(low)
}

impl Index {
    /// For an empty segment. Existing files are replaced.
    pub(super) fn empty(log: &Path) -> Self {
        Self {
            offsets: Table::empty(log.with_extension("index")),
            times: Table::empty(log.with_extension("timeindex")),
            bytes_since: 0,
            size: 0,
            largest: Largest::Known(None),
            first_timestamp: None,
            detached: false,
            is_backfilled: false,
        }
    }

    /// For a finished segment, whose files are not read yet.
    pub(super) fn on_disk(log: &Path) -> Self {
        Self {
            offsets: Table::sealed(log.with_extension("index")),
            times: Table::sealed(log.with_extension("timeindex")),
            bytes_since: 0,
            size: 0,
            largest: Largest::Unknown,
            first_timestamp: None,
            detached: false,
            is_backfilled: false,
        }
    }

    /// Notes a batch that was appended to the segment with base offset `base`. One batch every
    /// `interval` bytes gets an entry.
    pub(super) fn note(
        &mut self,
        base: Offset,
        header: &BatchHeader,
        position: u64,
        interval: u32,
    ) {
        let relative = u32::try_from(header.last_offset().saturating_sub(base));
        let (Ok(relative), Ok(position)) = (relative, u32::try_from(position)) else {
            return; // no segment grows that far
        };
        if position == 0 {
            self.first_timestamp = Some(header.max_timestamp);
        }
        self.note_timestamp(TimeEntry { timestamp: header.max_timestamp, relative });
        if self.bytes_since > u64::from(interval) {
            self.offsets.push(OffsetEntry { relative, position });
            self.push_largest();
            self.bytes_since = 0;
        }
        self.bytes_since += header.total_len() as u64;
        self.size = u64::from(position) + header.total_len() as u64;
    }

    /// Raises the segment's largest timestamp.
    pub(super) fn note_timestamp(&mut self, entry: TimeEntry) {
        if let Largest::Known(largest) = &mut self.largest
            && entry.timestamp > largest.map_or(-1, |largest| largest.timestamp)
        {
            *largest = Some(entry);
        }
    }

    fn push_largest(&mut self) {
        if let Largest::Known(Some(largest)) = self.largest {
            self.times.push(largest);
        }
    }

    /// Number of entries, of the index that has more.
    pub(super) fn len(&self) -> usize {
        self.offsets.len().max(self.times.len())
    }

    pub(super) fn last(&self) -> (Option<OffsetEntry>, Option<TimeEntry>) {
        (self.offsets.last(), self.times.last())
    }

    /// The largest timestamp with its batch, if it has been determined; `Some(None)` for a
    /// segment without timestamps.
    pub(super) fn largest(&self) -> Option<Option<TimeEntry>> {
        match self.largest {
            Largest::Unknown => None,
            Largest::Known(largest) => Some(largest),
        }
    }

    /// Keeps the last entry of the time index, unless another reader has determined it meanwhile.
    pub(super) fn believe_largest(&mut self, entry: TimeEntry) {
        if matches!(self.largest, Largest::Unknown) {
            self.largest = Largest::Known(Some(entry));
        }
    }

    /// Largest timestamp of the first batch, if it has been read.
    pub(super) fn first_timestamp(&self) -> Option<i64> {
        self.first_timestamp
    }

    pub(super) fn set_first_timestamp(&mut self, timestamp: i64) {
        self.first_timestamp = Some(timestamp);
    }

    /// Whether enough entries are in memory for a write.
    pub(super) fn is_flush_due(&self) -> bool {
        self.offsets.unwritten() >= FLUSH_ENTRIES
    }

    /// Writes the entries that are only in memory, if there are any.
    pub(super) fn flush(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        if self.offsets.unwritten() == 0 || self.detached {
            Ok(())
        } else {
            self.write(vfs).map(drop)
        }
    }

    /// Writes and returns both files, the times first: they must not end before the offsets.
    pub(super) fn write(&mut self, vfs: &dyn Vfs) -> io::Result<[Arc<dyn VfsFile>; 2]> {
        let times = self.times.write(vfs)?;
        if self.is_backfilled {
            times.sync_data()?;
            self.is_backfilled = false;
        }
        Ok([times, self.offsets.write(vfs)?])
    }

    /// Makes the active segment's files durable, if they have changed.
    pub(super) fn sync(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        let is_dirty = !self.detached && (self.offsets.is_dirty(vfs) || self.times.is_dirty(vfs));
        if is_dirty { self.write_durably(vfs) } else { Ok(()) }
    }

    /// Completes and syncs the files.
    pub(super) fn write_whole(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        self.push_largest();
        self.write_durably(vfs)
    }

    /// Removes the files if it fails: a missing index is rebuilt, but one that ends early would
    /// hide the largest timestamp.
    fn write_durably(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        let written = self.write(vfs).and_then(|files| {
            files.iter().for_each(|file| file.start_writeback());
            files.iter().try_for_each(|file| file.sync_data())
        });
        if written.is_err() {
            let _ = (self.times.remove_file(vfs), self.offsets.remove_file(vfs));
        }
        written
    }

    /// Stops using the files, because they are about to be removed or replaced.
    pub(super) fn detach(&mut self) {
        self.times.detach();
        self.offsets.detach();
        self.detached = true;
    }

    /// Prepares to continue the files of a segment of `size` bytes. The caller verifies the last entries.
    pub(super) fn load(&mut self, vfs: &dyn Vfs, size: u64) -> io::Result<()> {
        self.offsets.load(vfs)?;
        self.times.load(vfs)?;
        self.resume(size);
        Ok(())
    }

    /// The same, after removing the entries of batches at or after `position`, which end at or after
    /// `relative`.
    pub(super) fn truncate(
        &mut self,
        vfs: &dyn Vfs,
        position: u64,
        relative: u64,
    ) -> io::Result<()> {
        let is_valid = self.times.truncate(vfs, |entry| u64::from(entry.relative) < relative)?;
        // Later batches are read again, because an invalid entry may have had their timestamp.
        let timed = if is_valid { u32::MAX } else { self.times.last().map_or(0, |it| it.relative) };
        self.offsets
            .truncate(vfs, |it| u64::from(it.position) < position && it.relative <= timed)?;
        self.resume(position);
        Ok(())
    }

    fn resume(&mut self, size: u64) {
        (self.size, self.bytes_since, self.largest) = (size, 0, Largest::Known(self.times.last()));
    }
}
