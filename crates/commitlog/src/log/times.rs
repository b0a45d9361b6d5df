//! Timestamps of a segment: the first, the largest, and whether all have expired.
//!
//! Not its job: single records. A batch is as old as its largest timestamp.

use super::Slot;
use super::segment::Segment;
use super::walk::LOOKUP_CHUNK_BYTES;
use crate::{Log, LogError};

impl Log {
    /// The largest timestamp in the last non-empty segment, if it is available without I/O.
    #[must_use]
    pub fn tail_timestamp(&self) -> Option<i64> {
        let state = self.state.read();
        let slot = state.slots.iter().rfind(|slot| slot.size > 0)?;
        // Others hold this lock during I/O.
        slot.segment.index.try_lock()?.largest_timestamp().flatten()
    }

    /// Largest timestamp of a segment's batches, ms; `None` if none has one. Reads the whole segment
    /// once if its time index is not verified.
    pub(super) fn largest_timestamp(&self, slot: &Slot) -> Result<Option<i64>, LogError> {
        let (vfs, Slot { segment, size }) = (self.vfs(), slot);
        if let Some(largest) = segment.stored_largest_timestamp(vfs, *size)? {
            return Ok(largest);
        }
        let largest =
            segment.verified_largest_timestamp(vfs, *size, self.config().index_interval_bytes)?;
        self.store_checksums(segment);
        Ok(largest)
    }

    /// Whether all batches of a segment are more than `keep_ms` old. A segment without timestamps has
    /// no records to read.
    pub(super) fn has_expired(
        &self,
        slot: &Slot,
        now_ms: i64,
        keep_ms: u64,
    ) -> Result<bool, LogError> {
        let (vfs, Slot { segment, size }) = (self.vfs(), slot);
        let is_old = |timestamp: i64| {
            u64::try_from(now_ms.saturating_sub(timestamp)).is_ok_and(|age| age > keep_ms)
        };
        // One recent batch keeps the segment. So after an upgrade, retention does not read a segment
        // of every partition at once.
        if segment.stored_largest_timestamp(vfs, *size)?.is_none()
            && let Some((last, _)) =
                segment.last_batch(vfs, *size, self.config().index_interval_bytes)?
            && last.max_timestamp >= 0
            && !is_old(last.max_timestamp)
        {
            return Ok(false);
        }
        Ok(self.largest_timestamp(slot)?.is_none_or(is_old))
    }

    /// Saves the next start from verifying a segment's sparse indexes again.
    pub(super) fn store_checksums(&self, segment: &Segment) {
        if self.config().writes_checksums {
            let files = segment.index_files(self.vfs());
            segment.report_index_write(segment.index.lock().store_checksums(files));
        }
    }
}

impl Segment {
    /// Largest timestamp of the first batch; `None` for an empty segment.
    pub(super) fn first_timestamp(&self, size: u64) -> Result<Option<i64>, LogError> {
        if size == 0 {
            return Ok(None);
        }
        let known = self.index.lock().first_timestamp;
        if known.is_some() {
            return Ok(known);
        }
        let first = self.walk(0, size, LOOKUP_CHUNK_BYTES).peek()?.map(|it| it.max_timestamp);
        self.index.lock().first_timestamp = first;
        Ok(first)
    }
}
