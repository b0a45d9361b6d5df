//! What a log needs when its old records live in an object store: sizes and epochs for uploads, and
//! the producers' state for a replica that starts after the evicted records.

use super::{Log, snapshots};
use crate::LogError;
use crate::producers::Producers;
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
        !self.state.read().producers.is_untouched() || self.has_lost_producers()
    }

    /// The producer state at `offset` or at the log start, whichever is higher, and that offset. For
    /// [`Log::reset_with`] and [`Log::repair_producers`]. May read one segment.
    ///
    /// # Errors
    /// `OutOfRange` above the log end; `Corrupt` until a lost state is repaired; `Io`.
    pub fn producers_at(&self, offset: Offset) -> Result<(Offset, Vec<u8>), LogError> {
        self.replay_producers(offset).map(|(at, producers)| (at, producers.encode(at)))
    }

    /// If the offset is within a batch, the state includes that batch.
    pub(super) fn replay_producers(&self, offset: Offset) -> Result<(Offset, Producers), LogError> {
        loop {
            let (slots, start, generation) = {
                let state = self.state.read();
                if offset > state.end {
                    return Err(LogError::OutOfRange {
                        requested: offset,
                        start: state.start,
                        end: state.end,
                    });
                }
                (
                    state.slots[..=state.slot_of(offset.max(state.start))].to_vec(),
                    state.start,
                    state.generation,
                )
            };
            let (at, interval) = (offset.max(start), self.config().index_interval_bytes);
            let restored = snapshots::state_at(self.vfs(), &self.dir, &slots, start, at, interval);
            // Otherwise the segment's snapshot may have been deleted before it was read.
            if self.bounds().start == start && self.state.read().generation == generation {
                let restored = restored?;
                if restored.is_partial {
                    self.lose_producers();
                }
                return self.check_producers().map(|()| (at, restored.producers));
            }
        }
    }
}
