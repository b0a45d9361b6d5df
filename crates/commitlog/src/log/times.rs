//! Timestamps of a segment: the first, the largest, and where to search for one. They come
//! from the time index, after its entry was compared with the batch.
//!
//! Not its job: single records. A batch is as old as its largest timestamp.

use super::index::{self, TimeEntry};
use super::segment::Segment;
use super::walk::{LOOKUP_CHUNK_BYTES, Walker};
use crate::vfs::Vfs;
use crate::{Log, LogError};
use ottla_proto::Offset;

impl Log {
    /// The largest timestamp in the last non-empty segment, if it is available without I/O.
    #[must_use]
    pub fn tail_timestamp(&self) -> Option<i64> {
        let state = self.state.read();
        let slot = state.slots.iter().rfind(|slot| slot.size > 0)?;
        // An index rebuild holds this lock while it reads the segment.
        let largest = slot.segment.index.try_lock()?.largest();
        largest.flatten().map(|entry| entry.timestamp)
    }
}

impl Segment {
    /// Largest timestamp of the first batch; `None` for an empty segment.
    pub(super) fn first_timestamp(&self, size: u64) -> Result<Option<i64>, LogError> {
        if size == 0 {
            return Ok(None);
        }
        let known = self.index.lock().first_timestamp();
        if known.is_some() {
            return Ok(known);
        }
        let first = self.walk(0, size, LOOKUP_CHUNK_BYTES).peek()?;
        if let Some(header) = &first {
            self.index.lock().set_first_timestamp(header.max_timestamp);
        }
        Ok(first.map(|header| header.max_timestamp))
    }

    /// Largest timestamp of the segment's batches, ms; `None` if none has one. Read once from
    /// the end of the time index, then kept in memory.
    pub(super) fn largest_timestamp(
        &self,
        vfs: &dyn Vfs,
        size: u64,
        interval: u32,
    ) -> Result<Option<i64>, LogError> {
        if let Some(known) = self.index.lock().largest() {
            return Ok(known.map(|entry| entry.timestamp));
        }
        let last = index::floor_time(&self.index, vfs, i64::MAX);
        if let Some(last) = last.or_else(|error| self.check_rebuildable(error).map(|_| None))?
            && self.confirms(vfs, last, size, interval)?
            && !self.ends_later(vfs, last.timestamp, size, interval)?
        {
            self.index.lock().believe_largest(last);
            return Ok(Some(last.timestamp));
        }
        let mut index = self.index.lock();
        if index.largest().is_none() {
            self.rebuild(vfs, &mut index, size, interval)?;
        }
        Ok(index.largest().flatten().map(|entry| entry.timestamp))
    }

    /// Whether one of the last batches, from the last entry of the offset index on, has a
    /// larger timestamp: then the time index has lost its end. If timestamps ascend, this
    /// finds every such loss.
    fn ends_later(
        &self,
        vfs: &dyn Vfs,
        timestamp: i64,
        size: u64,
        interval: u32,
    ) -> Result<bool, LogError> {
        let look = || {
            let mut walker = self.walk_near(vfs, Offset::MAX, size, interval)?;
            while let Some((header, _)) = walker.next_header()? {
                if header.max_timestamp > timestamp {
                    return Ok(true);
                }
            }
            Ok(false)
        };
        match look() {
            // Damage is reported to a reader of the batch.
            Err(LogError::Corrupt { .. }) => Ok(false),
            found => found,
        }
    }

    /// A walk that begins after everything older than `timestamp`, and not before the batch
    /// that holds `start`.
    pub(super) fn walk_near_timestamp(
        &self,
        vfs: &dyn Vfs,
        timestamp: i64,
        start: Offset,
        size: u64,
        interval: u32,
    ) -> Result<Walker<'_>, LogError> {
        let search = || index::floor_time(&self.index, vfs, timestamp.saturating_sub(1));
        let entry = match search() {
            Ok(None) => None,
            Ok(Some(entry)) if self.confirms(vfs, entry, size, interval)? => Some(entry),
            invalid => {
                invalid.err().map(|error| self.check_rebuildable(error)).transpose()?;
                self.rebuild(vfs, &mut self.index.lock(), size, interval)?;
                search().ok().flatten()
            }
        };
        let behind = entry.map_or(self.base, |entry| self.base + u64::from(entry.relative) + 1);
        self.walk_near(vfs, behind.max(start), size, interval)
    }

    /// As [`agrees`](Self::agrees), but fails if the batch is what is wrong. An index that is rebuilt
    /// from a damaged timestamp could make the segment expire early.
    fn confirms(
        &self,
        vfs: &dyn Vfs,
        entry: TimeEntry,
        size: u64,
        interval: u32,
    ) -> Result<bool, LogError> {
        let agrees = self.agrees(vfs, entry, size, interval)?;
        let last = self.base + u64::from(entry.relative);
        if !agrees && let Some((_, position)) = self.locate(vfs, last, size, interval)? {
            self.verify_batch(position, size)?;
        }
        Ok(agrees)
    }

    /// Whether the batch that a time index entry points to agrees with it.
    pub(super) fn agrees(
        &self,
        vfs: &dyn Vfs,
        entry: TimeEntry,
        size: u64,
        interval: u32,
    ) -> Result<bool, LogError> {
        let last = self.base + u64::from(entry.relative);
        let found = self.locate(vfs, last, size, interval)?;
        Ok(found.is_some_and(|(header, _)| {
            header.last_offset() == last && header.max_timestamp == entry.timestamp
        }))
    }
}
