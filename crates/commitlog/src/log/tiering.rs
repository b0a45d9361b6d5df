//! What a log needs when its old records live in an object store: sizes and epochs for uploads, and
//! the producers' state for a replica that starts after the evicted records.

use super::{Log, snapshots};
use crate::LogError;
use ottla_proto::{LeaderEpoch, Offset};

impl Log {
    /// The size of the batches from the one that holds `offset` on.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn bytes_from(&self, offset: Offset) -> Result<u64, LogError> {
        let (first, later, offset) = {
            let state = self.state.read();
            if offset >= state.end {
                return Ok(0);
            }
            let offset = offset.max(state.start);
            let (first, later) = state.slots[state.slot_of(offset)..].split_at(1);
            (first[0].clone(), later.iter().map(|slot| slot.size).sum::<u64>(), offset)
        };
        let interval = self.config().index_interval_bytes;
        let found = first.segment.locate(self.vfs(), offset, first.size, interval)?;
        Ok(later + found.map_or(0, |(_, position)| first.size - position))
    }

    /// The leader epoch of the record at `offset`, unless that is below the log start.
    #[must_use]
    pub fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        self.state.read().epochs.epoch_of(offset)
    }

    /// Whether the log knows any idempotent producer or transaction.
    #[must_use]
    pub fn has_producers(&self) -> bool {
        !self.state.read().producers.is_untouched()
    }

    /// The log start offset and the producers' state there, for [`Log::reset_with`]. May read the
    /// batch headers of the first segment.
    ///
    /// # Errors
    /// `Io`.
    pub fn producers_at_start(&self) -> Result<(Offset, Vec<u8>), LogError> {
        loop {
            let (first, start) = {
                let state = self.state.read();
                (state.slots[0].clone(), state.start)
            };
            let interval = self.config().index_interval_bytes;
            let restored = snapshots::state_at(self.vfs(), &self.dir, &[first], start, interval);
            // Otherwise the segment's snapshot may have been deleted before it was read.
            if self.bounds().start == start {
                return Ok((start, restored?.producers.encode(start)));
            }
        }
    }
}
