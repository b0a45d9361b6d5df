//! Repairs a replica's producer state, after a snapshot was lost with some of the batches before it.
//!
//! Until then the log cannot detect duplicates or tell which transactions were aborted, so idempotent
//! writes, `read_committed` reads, compaction and uploads fail.

use super::evidence::{self, PRODUCERS_LOST_FILE};
use super::index::TxnIndex;
use super::{Log, snapshots};
use crate::LogError;
use crate::producers::Producers;
use ottla_proto::Offset;
use std::sync::atomic::Ordering::Relaxed;

impl Log {
    /// Whether the log waits for [`repair_producers`](Self::repair_producers).
    #[must_use]
    pub fn has_lost_producers(&self) -> bool {
        self.has_lost_producers.load(Relaxed)
    }

    pub(super) fn lose_producers(&self) {
        if self.is_replica && !self.has_lost_producers.swap(true, Relaxed) {
            let error = evidence::create(self.vfs(), &self.dir, PRODUCERS_LOST_FILE).err();
            tracing::warn!(dir = %self.dir.display(), ?error, "the producer state needs repair");
        }
    }

    pub(super) fn check_producers(&self) -> Result<(), LogError> {
        match self.has_lost_producers() {
            true => Err(LogError::corrupt(&self.dir, 0, "the producer state is being repaired")),
            false => Ok(()),
        }
    }

    /// Derives all snapshots and transaction indexes again. `state` is the result of another
    /// replica's [`producers_at`](Self::producers_at) for `start`, the start of this log. If it is
    /// empty, the local files are used. Returns false if the log was shortened meanwhile.
    ///
    /// # Errors
    /// `Corrupt` if a segment must be repaired first; `DiskFull`, `Io`, `Offline`.
    pub fn repair_producers(
        &self,
        start: Offset,
        state: &[u8],
        is_cancelled: &dyn Fn() -> bool,
    ) -> Result<bool, LogError> {
        let _cleaning = self.cleaning.lock();
        let (vfs, interval) = (self.vfs(), self.config().index_interval_bytes);
        let (first, generation) = {
            let state = self.state.read();
            (state.slots[0].clone(), state.generation)
        };
        let mut producers = match Producers::decode(state, start) {
            Ok(producers) => producers,
            Err(_) => {
                snapshots::state_at(vfs, &self.dir, &[first], start, start, interval)?.producers
            }
        };
        // Appends wait while the active segment is read.
        self.finish_segment()?;
        let mut next = start;
        while !is_cancelled() {
            let writer = self.writer.lock();
            let (slot, end) = {
                let state = self.state.read();
                let at = state.slot_of(next.max(state.start));
                (state.slots[at].clone(), state.slots.get(at + 1).map(|it| it.segment.base))
            };
            let _writer = end.is_none().then_some(writer);
            let segment = &slot.segment;
            let snapshot = self.encode_snapshot(&producers, &self.state.read().epochs, next);
            let mut index = TxnIndex::empty();
            let mut note = |aborted| index.note(aborted);
            let reached = snapshots::replay(
                vfs,
                &slot,
                start,
                next..Offset::MAX,
                interval,
                &mut producers,
                &mut note,
            );

            let _shape = self.shape.lock();
            if self.bounds().start > next || self.state.read().generation != generation {
                break;
            }
            reached?;
            if let Some(end) = end {
                self.check_complete(&slot, end)?;
            }
            let failed = |error| LogError::io("write", &self.dir, error);
            snapshots::write_durably(vfs, &self.dir, next, &snapshot).map_err(failed)?;
            let mut aborted = segment.aborted.lock();
            aborted.replace(index);
            let files =
                aborted.seal(segment.index_files(vfs), self.extent_of(&slot)).map_err(failed)?;
            drop(aborted);
            files.iter().try_for_each(|file| file.sync_data()).map_err(failed)?;
            let Some(end) = end else {
                self.state.write().producers = producers;
                self.forget_recovery_point(0, 0)?;
                self.sync_dir()?;
                self.remove_durably(PRODUCERS_LOST_FILE)?;
                self.has_lost_producers.store(false, Relaxed);
                self.state.write().uncleanable = false;
                return Ok(true);
            };
            next = end;
        }
        Ok(false)
    }
}
