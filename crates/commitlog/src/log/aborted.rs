//! Aborted transactions of an open log: how far readers of committed transactions may read,
//! and what they skip.
//!
//! Not its job: the index files (`txn_index.rs`), and the state of transactions
//! (`producers/`).

use super::segment::Segment;
use super::snapshots::{self, Restored};
use super::txn_index::TxnIndex;
use super::{Log, Slot};
use crate::LogError;
use crate::producers::{AbortedTxn, Step};
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::io;
use std::path::Path;

impl Log {
    /// The last stable offset for a high watermark: the first record of a transaction that is
    /// open, or whose marker is not committed. Not below the log start.
    ///
    /// Read the high watermark once and use that value for all of a read (KAFKA-9807).
    #[must_use]
    pub fn last_stable_offset(&self, high_watermark: Offset) -> Offset {
        let state = self.state.read();
        let unstable = state.producers.first_unstable(high_watermark);
        unstable.map_or(high_watermark, |first| high_watermark.min(first.max(state.start)))
    }

    /// Whether the log may have seen a transaction; if not, none was aborted.
    #[must_use]
    pub fn has_seen_transactions(&self) -> bool {
        self.state.read().producers.has_seen_transactions() || self.has_lost_producers()
    }

    /// The aborted transactions with records in `from..upper`, in the order of their markers.
    /// `upper` is at most the last stable offset.
    ///
    /// # Errors
    /// `OutOfRange`, as [`Log::read`]; `Io`; `Corrupt` while damage may hide an abort.
    pub fn aborted_transactions(
        &self,
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        self.check_producers()?;
        loop {
            let (slots, first, generation) = {
                let state = self.state.read();
                if from < state.start || from > state.end {
                    let (start, end) = (state.start, state.end);
                    return Err(LogError::OutOfRange { requested: from, start, end });
                }
                if !state.producers.has_seen_transactions() {
                    return Ok(Vec::new());
                }
                (state.slots.clone(), state.slot_of(from), state.generation)
            };
            let found = self.find_aborted(&slots, first, from, upper);
            if !self.was_overtaken(generation, &slots, &found) {
                return found;
            }
        }
    }

    pub(super) fn find_aborted(
        &self,
        slots: &[Slot],
        first: usize,
        from: Offset,
        upper: Offset,
    ) -> Result<Vec<AbortedTxn>, LogError> {
        let (vfs, interval) = (self.vfs(), self.config().index_interval_bytes);
        let start = self.bounds().start;
        let mut found = Vec::new();
        for at in first..slots.len() {
            let segment = &slots[at].segment;
            if segment.base >= upper && self.stable_before(segment) >= upper {
                break;
            }
            // A lost record may have been an abort.
            if let Some(next) = slots.get(at + 1) {
                self.check_complete(&slots[at], next.segment.base)?;
            }
            let mut index = segment.aborted.lock();
            let before = found.len();
            let searched = index
                .load(vfs, &segment.file)
                .and_then(|()| index.find(vfs, from, upper, &mut found));
            let complete = match searched {
                Ok(complete) => complete,
                // A segment from before the log's first transaction has no index, and needs no scan.
                Err(error)
                    if error.kind() == io::ErrorKind::NotFound
                        && !index.detached
                        && slots
                            .get(at + 1)
                            .is_some_and(|next| self.has_no_transactions_before(&next.segment)) =>
                {
                    *index = TxnIndex::empty(&segment.path);
                    false
                }
                Err(error) => {
                    let error = segment.check_rebuildable(error)?;
                    found.truncate(before);
                    if rebuild(vfs, &self.dir, &slots[..=at], start, interval, &mut index, &error)?
                    {
                        self.lose_producers();
                    }
                    index
                        .find(vfs, from, upper, &mut found)
                        .map_err(|error| LogError::io("read", &segment.path, error))?
                }
            };
            if complete {
                break;
            }
        }
        self.check_producers().map(|()| found)
    }

    fn has_no_transactions_before(&self, segment: &Segment) -> bool {
        self.read_snapshot(segment.base).is_some_and(|it| !it.has_seen_transactions())
    }

    /// Every transaction that started below this offset ended before the segment.
    fn stable_before(&self, segment: &Segment) -> Offset {
        *segment.stable_before.get_or_init(|| {
            let producers = self.read_snapshot(segment.base);
            producers.map_or(0, |it| it.first_unstable(segment.base).unwrap_or(segment.base))
        })
    }

    /// Ensures that markers in the next append can be noted: entries that an earlier full disk
    /// kept in memory must be written first.
    pub(super) fn make_room_for(&self, slot: &Slot, steps: &[Step]) -> Result<(), LogError> {
        if !steps.iter().any(Step::is_marker) {
            return Ok(());
        }
        let segment = &slot.segment;
        segment.aborted.lock().flush(self.vfs()).map_err(|error| self.txn_error(segment, error))
    }

    pub(super) fn txn_error(&self, segment: &Segment, error: io::Error) -> LogError {
        let path = segment.path.with_extension("txnindex");
        self.offline_unless_full(LogError::io("write", &path, error))
    }

    /// Makes the index of aborted transactions durable before the next segment begins.
    pub(super) fn seal_aborted(&self, finished: &Segment) -> Result<(), LogError> {
        if !self.state.read().producers.has_seen_transactions() {
            return Ok(());
        }
        let sealed = finished.aborted.lock().seal(self.vfs(), &finished.file);
        sealed.map_err(|error| self.txn_error(finished, error))
    }
}

/// Rebuilds the index of aborted transactions of the last of `slots`. Returns true if the producer
/// state before it is partial, so that the index may be wrong.
pub(super) fn rebuild(
    vfs: &dyn Vfs,
    dir: &Path,
    slots: &[Slot],
    log_start: Offset,
    interval: u32,
    index: &mut TxnIndex,
    why: &io::Error,
) -> Result<bool, LogError> {
    let Some(slot) = slots.last() else { return Ok(false) };
    let segment = &slot.segment;
    tracing::info!(path = %segment.path.display(), %why, "rebuilding the aborted transactions");
    let Restored { mut producers, is_partial, .. } =
        snapshots::state_at(vfs, dir, slots, log_start, segment.base, interval)?;
    let mut rebuilt = TxnIndex::empty(&segment.path);
    let mut note = |entry| rebuilt.note(entry);
    let offsets = segment.base..Offset::MAX;
    snapshots::replay(vfs, slot, log_start, offsets, interval, &mut producers, &mut note)?;
    rebuilt.detached = index.detached;
    *index = rebuilt;
    // It is derived data: if the write fails, it stays in memory.
    if !index.detached
        && let Err(error) = index.seal(vfs, &segment.file)
    {
        tracing::warn!(
            path = %segment.path.display(),
            %error,
            "failed to write the aborted transaction index"
        );
    }
    Ok(is_partial)
}
