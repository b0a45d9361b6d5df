//! Aborted transactions of an open log: how far readers of committed transactions may read,
//! and what they skip.
//!
//! Not its job: the index files (`index/aborted.rs`), and the state of transactions
//! (`producers/`).

use super::index::{Extent, TxnIndex};
use super::segment::Segment;
use super::snapshots::{self, Restored};
use super::{Log, Slot};
use crate::LogError;
use crate::error::Retired;
use crate::producers::{AbortedTxn, Step};
use crate::vfs::VfsFile;
use ottla_proto::Offset;
use std::io;
use std::sync::Arc;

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
            let files = segment.index_files(self.vfs());
            let search =
                |index: &mut TxnIndex| index.find(files, segment.base, (from, upper), &mut found);
            if self.with_aborted(&slots[at], search)? {
                break;
            }
        }
        self.check_producers().map(|()| found)
    }

    /// Checks every entry of a segment's index, and rebuilds it unless it is complete.
    pub(super) fn scrub_aborted(&self, slot: &Slot) -> Result<(), LogError> {
        let segment = &slot.segment;
        self.with_aborted(slot, |index| match index.covers(segment.base) {
            true => index.verify(segment.index_files(self.vfs()), &segment.file),
            false => Err(io::Error::other("it has no checksums")),
        })
    }

    /// Runs `read`, and again after a rebuild if it fails.
    fn with_aborted<T>(
        &self,
        Slot { segment, size }: &Slot,
        mut read: impl FnMut(&mut TxnIndex) -> io::Result<T>,
    ) -> Result<T, LogError> {
        let files = segment.index_files(self.vfs());
        let mut index = segment.aborted.lock();
        let reason = match index.load(files, &segment.file, *size).and_then(|()| read(&mut index)) {
            Ok(found) => return Ok(found),
            Err(error) => segment.check_rebuildable(error)?,
        };
        // An incomplete index still serves the readers of later offsets during the rebuild.
        if index.covers(segment.base) {
            index.forget();
        }
        drop(index);
        self.rebuild_aborted(segment, &reason)?;
        read(&mut segment.aborted.lock())
            .map_err(|error| LogError::io("read", &segment.path, error))
    }

    /// Completes a segment's index. Markers can be appended while most of the segment is read.
    fn rebuild_aborted(&self, segment: &Arc<Segment>, reason: &io::Error) -> Result<(), LogError> {
        let _rebuilding = segment.rebuilding_aborted.lock();
        if segment.aborted.lock().covers(segment.base) {
            return Ok(());
        }
        let (vfs, interval) = (self.vfs(), self.config().index_interval_bytes);
        let (start, generation) = (self.bounds().start, self.state.read().generation);
        let current = || {
            let state = self.state.read();
            let at = state.slot_of(segment.base);
            match state.generation == generation && Arc::ptr_eq(&state.slots[at].segment, segment) {
                true => Ok((state.slots.clone(), at)),
                false => Err(LogError::io("read", &segment.path, io::Error::other(Retired))),
            }
        };
        let (slots, at) = current()?;
        if slots.get(at + 1).is_some_and(|next| self.has_no_transactions_before(&next.segment)) {
            segment.aborted.lock().replace(TxnIndex::empty());
            return Ok(());
        }
        tracing::info!(path = %segment.path.display(), %reason, "rebuilding the aborted transactions");
        let Restored { mut producers, is_partial, .. } =
            snapshots::state_at(vfs, &self.dir, &slots[..=at], start, segment.base, interval)?;
        let mut rebuilt = TxnIndex::empty();
        let mut replay = |slot: &Slot, from| {
            let note = &mut |entry| rebuilt.note(entry);
            snapshots::replay(vfs, slot, start, from..Offset::MAX, interval, &mut producers, note)
                .inspect_err(|error| _ = current().is_ok() && self.note_corruption(error))
        };
        let next = replay(&slots[at], segment.base)?;
        let mut index = segment.aborted.lock();
        let slot = current().map(|(slots, at)| slots[at].clone())?;
        if slot.size > slots[at].size {
            replay(&slot, next)?;
        }
        // A repair of the producer state may have replaced the index meanwhile.
        if !index.covers(segment.base) {
            if is_partial {
                self.lose_producers();
            }
            index.replace(rebuilt);
            drop(index);
            segment.report_index_write(self.write_aborted(&slot));
        }
        Ok(())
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
        let flushed = segment.aborted.lock().flush(segment.index_files(self.vfs()));
        flushed.map_err(|error| self.txn_error(segment, error))
    }

    pub(super) fn txn_error(&self, segment: &Segment, error: io::Error) -> LogError {
        let path = segment.path.with_extension("txnindex");
        self.offline_unless_full(LogError::io("write", &path, error))
    }

    /// Makes the index of aborted transactions durable before the next segment begins.
    pub(super) fn seal_aborted(&self, finished: &Slot) -> Result<(), LogError> {
        let written = self.write_aborted(finished);
        let synced = written.and_then(|files| files.iter().try_for_each(|file| file.sync_data()));
        synced.map_err(|error| self.txn_error(&finished.segment, error))
    }

    /// Writes a segment's index with its checksums, if the log needs one. Returns the changed files.
    pub(super) fn write_aborted(&self, slot: &Slot) -> io::Result<Vec<Arc<dyn VfsFile>>> {
        let mut index = slot.segment.aborted.lock();
        if !self.state.read().producers.has_seen_transactions() || index.is_sealed_at(slot.size) {
            return Ok(Vec::new());
        }
        // Entries that were derived from a partial state may be wrong.
        let extent = self.extent_of(slot).filter(|_| !self.has_lost_producers());
        index.seal(slot.segment.index_files(self.vfs()), extent)
    }

    /// What the checksums of a segment's index cover, if they may be stored.
    pub(super) fn extent_of(&self, Slot { segment, size }: &Slot) -> Option<Extent> {
        let config = Some(self.config()).filter(|config| config.writes_checksums)?;
        let (last, position) =
            segment.last_batch(self.vfs(), *size, config.index_interval_bytes).ok()??;
        Some(Extent::ending_with(&last, position))
    }
}
