//! When a segment is finished, and how the next one begins.
//!
//! A segment is finished when the next append would exceed `segment.bytes` or reach an offset
//! 2^31 or more above its base; when an index has `max_index_entries`; or when the append's
//! largest timestamp is more than `segment.ms` above that of the segment's first batch (with
//! compaction: the smaller of `segment.ms` and `max.compaction.lag.ms`). Retention and
//! compaction finish one when everything in it is due.
//!
//! Not its job: what is written into it.

use super::segment::Segment;
use super::{Log, MAX_SEGMENT_BYTES, Slot, State};
use crate::format::BatchHeader;
use crate::{LogConfig, LogError};
use std::sync::Arc;

impl Slot {
    /// Whether `size` bytes with `headers` need a new segment.
    pub(super) fn is_full(
        &self,
        config: &LogConfig,
        (index_entries, first_timestamp): (usize, Option<i64>),
        size: usize,
        headers: &[BatchHeader],
    ) -> bool {
        let last = headers.last().map_or(self.segment.base, BatchHeader::last_offset);
        let newest = headers.iter().map(|header| header.max_timestamp).max();
        let age =
            newest.zip(first_timestamp).map_or(0, |(newest, first)| newest.saturating_sub(first));
        self.size + size as u64 > config.segment_bytes.min(MAX_SEGMENT_BYTES)
            || last - self.segment.base > i32::MAX as u64
            || index_entries >= config.max_index_entries as usize
            || u64::try_from(age).unwrap_or(0) > config.longest_segment_ms()
    }
}

impl Log {
    /// The segment for the next `size` bytes, which hold `headers`. Age is measured by record
    /// timestamps, not by the file's age, so followers finish segments where leaders did.
    pub(super) fn roll_if_full(
        &self,
        config: &LogConfig,
        size: usize,
        headers: &[BatchHeader],
    ) -> Result<Slot, LogError> {
        let active = self.state.read().active().clone();
        if active.size == 0 {
            return Ok(active);
        }
        let entries = active.segment.index.lock().len();
        let first = match active.segment.first_timestamp(active.size) {
            // Writes continue in a new segment while this one is repaired.
            Err(error) if self.note_corruption(&error) => return self.roll(),
            first => first?,
        };
        if active.is_full(config, (entries, first), size, headers) {
            self.roll()
        } else {
            Ok(active)
        }
    }

    /// Completes and syncs the index files of a segment that will not grow.
    pub(super) fn seal_indexes(&self, slot: &Slot) -> Result<(), LogError> {
        let (segment, writes_checksums) = (&slot.segment, self.config().writes_checksums);
        let sealed = segment.index.lock().seal(segment.index_files(self.vfs()), writes_checksums);
        segment.report_index_write(sealed);
        self.seal_aborted(slot)
    }

    /// The size of the segment that is being written.
    #[must_use]
    pub fn active_segment_bytes(&self) -> u64 {
        self.state.read().active().size
    }

    /// Finishes the active segment and begins the next, unless it is empty: retention and
    /// compaction handle only finished ones. Returns whether it did.
    ///
    /// # Errors
    /// `DiskFull` (nothing has changed), `Io` (offline now), `Offline`.
    pub fn finish_segment(&self) -> Result<bool, LogError> {
        let _writer = self.writer.lock();
        let empty = self.state.read().active().size == 0;
        if !empty {
            self.roll()?;
        }
        Ok(!empty)
    }

    /// Finishes the active segment, which must not be empty, and begins the next. The caller
    /// holds `writer`. The finished segment is synced first, since recovery relies on only the
    /// last one being unsynced.
    pub(super) fn roll(&self) -> Result<Slot, LogError> {
        let _gate = self.gate.lock();
        let (active, end) = {
            let state = self.state.read();
            state.check_online()?; // a sync may have failed while we waited
            // Otherwise the new file would replace the active one.
            state.ensure(
                state.active().segment.base < state.end,
                "a finished segment has records",
            )?;
            (state.active().clone(), state.end)
        };
        // The sync reports a failed write.
        let _ = active.segment.file.release_space(self.config().journaled);
        self.sync_active(&active.segment)?;
        self.seal_indexes(&active)?;
        // A sealed segment may be compacted, or rewritten after a truncation.
        self.forget_recovery_point(0, 0)?;
        let segment = Segment::create(self.vfs(), &self.dir, end)
            .map_err(|error| self.offline_unless_full(error))?;
        self.take_snapshot(end);
        self.sync_dir()?;
        let slot = Slot { segment: Arc::new(segment), size: 0 };
        self.state.write().publish_slot(slot.clone())?;
        active.segment.unpin(&self.shared.files);
        Ok(slot)
    }
}

impl State {
    fn publish_slot(&mut self, slot: Slot) -> Result<(), LogError> {
        self.ensure(slot.segment.base == self.end, "a segment starts at the log end")?;
        self.ensure(self.synced == self.end, "a finished segment is synced")?;
        self.slots_mut().push(slot);
        self.check_invariants()
    }
}
