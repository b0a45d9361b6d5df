//! Removes records: from the end, from the start, or all.

use super::epochs::Epochs;
use super::segment::{Segment, remove_files};
use super::{Log, MAX_OFFSET, Slot, Unsynced, Writer, snapshots};
use crate::LogError;
use crate::producers::Producers;
use crate::vfs::VfsFile as _;
use ottla_proto::Offset;
use parking_lot::MutexGuard;
use std::sync::Arc;

impl Log {
    /// Removes every record from `end` on, durably. A batch that holds `end` is removed as a
    /// whole, so the log may end earlier. Epochs that would start at or after `end` are
    /// forgotten, even if no record is removed (KAFKA-10706). Everything that remains is
    /// synced.
    ///
    /// # Errors
    /// `OutOfRange` below the log start offset; `Io` (offline now), `Offline`; `DiskFull` if
    /// only the epochs could not be written: the records are gone, and another call writes the
    /// epochs.
    pub fn truncate_to(&self, end: Offset) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        if end < self.bounds().end {
            self.leave_journal(&mut writer)?;
        }
        let locks = (self.gate.lock(), self.shape.lock());
        let (target, start) = {
            let state = self.state.read();
            state.check_online()?;
            if end < state.start {
                let (start, end_offset) = (state.start, state.end);
                return Err(LogError::OutOfRange { requested: end, start, end: end_offset });
            }
            ((end < state.end).then(|| state.slots[state.slot_of(end)].clone()), state.start)
        };
        if let Some(slot) = &target {
            self.cut(slot, end, start)?;
            self.cut_producers(&slot.segment)?;
        }
        let epochs = {
            let mut state = self.state.write();
            let kept = if target.is_some() { state.end } else { end };
            let known = state.epochs.len();
            state.epochs.truncate_from(kept);
            // An epoch without records starts at the log end, so it is forgotten, and it is
            // not in the checkpoint.
            let begun = usize::from(std::mem::take(&mut writer.epoch_begun));
            let changed = known - state.epochs.len() > begun;
            (changed || writer.epochs_stale).then(|| state.epochs.clone())
        };
        drop(locks);
        match epochs {
            Some(epochs) => self.write_epochs(&mut writer, &epochs),
            None => Ok(()),
        }
    }

    /// Truncates `slot`, which contains `target`, and removes the segments after it.
    fn cut(&self, slot: &Slot, target: Offset, start: Offset) -> Result<(), LogError> {
        let segment = &slot.segment;
        let interval = self.config().index_interval_bytes;
        let locate = |offset| {
            let found = segment.locate_exactly(self.vfs(), offset, start, slot.size, interval)?;
            let (header, position) = found.ok_or_else(|| {
                LogError::corrupt(&segment.path, slot.size, "ends before its successor")
            })?;
            // With a damaged header, an earlier batch could seem to reach the target.
            if header.base_offset < target {
                segment.verify_batch(position, slot.size)?;
            }
            Ok((header, position))
        };
        let (position, end) = match locate(target) {
            Ok((header, position)) => (position, header.base_offset),
            // No other replica can repair a diverged batch, so it is located by its predecessor.
            Err(LogError::Corrupt { .. }) if target <= segment.base.max(start) => (0, target),
            Err(LogError::Corrupt { .. }) => {
                let (before, position) = locate(target - 1).inspect_err(|error| {
                    if self.note_corruption(error)
                        && let Some(damage) = self.damage.lock().get_mut(&segment.base)
                    {
                        damage.diverges_at = Some(target);
                    }
                })?;
                (position + before.total_len() as u64, before.next_offset())
            }
            Err(error) => return Err(error),
        };
        // The batch may have begun below the log start; it is removed all the same.
        self.cut_at(segment, position, end.max(start))
    }

    /// Cuts `segment` at `position` and removes the segments after it. Durable.
    fn cut_at(&self, segment: &Segment, position: u64, new_end: Offset) -> Result<(), LogError> {
        segment.pin()?;
        self.forget_recovery_point(segment.base, position)?;
        self.forget_clean_beyond(new_end)?;
        let removed = {
            let mut state = self.state.write();
            let keep = state.slot_of(segment.base) + 1;
            let shrinks = position <= state.slots[keep - 1].size && new_end <= state.end;
            state.ensure(shrinks, "a truncation shortens the log")?;
            let removed = state.slots_mut().split_off(keep);
            state.slots_mut()[keep - 1].size = position;
            state.generation += 1;
            state.end = new_end;
            state.synced = state.synced.min(new_end);
            state.check_invariants()?;
            removed
        };
        self.tail.truncate(new_end);
        // From the last one back, each durably, so that a crash leaves no gap.
        for gone in removed.iter().rev() {
            self.remove_segment(&gone.segment)?;
            self.sync_dir()?;
        }
        segment
            .file
            .set_len(position)
            .map_err(|error| self.offline(LogError::io("truncate", &segment.path, error)))?;
        self.sync_file(segment)?;
        let interval = self.config().index_interval_bytes;
        // The records are gone, so the truncation must complete. A repair rebuilds the index.
        if let Err(error) = segment.truncate_index(self.vfs(), position, new_end, interval)
            && !self.note_corruption(&error)
        {
            return Err(error);
        }
        let mut state = self.state.write();
        (state.synced, state.unsynced) = (new_end, Unsynced::default());
        state.check_invariants()
    }

    /// Removes a segment's files. Missing files are no error.
    fn remove_segment(&self, segment: &Segment) -> Result<(), LogError> {
        segment.retire();
        remove_files(self.vfs(), &self.dir, segment.base).map_err(|error| self.offline(error))
    }

    /// Removes everything and continues at `start`, without known epochs. Durable. A crash
    /// meanwhile leaves the old log, a prefix of it, or an empty log.
    ///
    /// # Errors
    /// `OutOfRange` above [`MAX_OFFSET`]; `DiskFull` (the log is as it was, or empty at its
    /// old start), `Io` (offline now), `Offline`.
    pub fn reset_to(&self, start: Offset) -> Result<(), LogError> {
        self.reset_with(start, &[])
    }

    /// The same, with the producers of another replica's [`Log::producers_at`]. They are
    /// ignored if they do not fit `start`, as when that is within a batch.
    ///
    /// # Errors
    /// As [`reset_to`](Self::reset_to).
    pub fn reset_with(&self, start: Offset, producers: &[u8]) -> Result<(), LogError> {
        let mut writer = self.writer.lock();
        self.leave_journal(&mut writer)?;
        let _gate = self.gate.lock();
        let _shape = self.shape.lock();
        let (first, backward, old_start) = {
            let state = self.state.read();
            state.check_online()?;
            if start > MAX_OFFSET {
                let end = MAX_OFFSET;
                return Err(LogError::OutOfRange { requested: start, start: 0, end });
            }
            (Arc::clone(&state.slots[0].segment), start < state.end, state.start)
        };
        // A new segment may get the base offset of an old one.
        self.forget_recovery_point(0, 0)?;
        // Epochs first: a start rebuilds missing epochs from the records, but would believe
        // epochs without records.
        self.write_epochs(&mut writer, &Epochs::default())?;
        writer.epochs_stale = true;
        self.drop_snapshots([first.base, start])?;
        if backward {
            // An earlier start would make the old records readable again.
            self.cut_at(&first, 0, old_start)?;
            self.clear_producers(&first);
            self.state.write().epochs = Epochs::default();
        }
        // A replica would take a missing snapshot for a lost one.
        let empty = (self.is_replica && start > 0).then(Producers::default);
        let moved = self.move_to(start, Producers::decode(producers, start).ok().or(empty));
        if matches!(moved, Err(LogError::DiskFull { .. })) {
            // Best effort: otherwise the next change or the next start does it.
            let epochs = self.state.read().epochs.clone();
            let _ = self.write_epochs(&mut writer, &epochs);
        }
        writer.epochs_stale &= moved.is_err();
        moved
    }

    /// Continues at `start`, which is at or beyond the log end, or the log is empty. Once
    /// `start` is recorded, the old contents are obsolete.
    fn move_to(&self, start: Offset, producers: Option<Producers>) -> Result<(), LogError> {
        let reused = {
            let state = self.state.read();
            let active = state.active();
            (active.segment.base == start && active.size == 0).then(|| active.clone())
        };
        // Until then recovery removes the new segment, which continues nothing.
        let created = reused.is_none();
        let slot = match reused {
            Some(slot) => slot,
            None => {
                // As when a segment is finished: a crash may damage only the last segment, and
                // in any other a torn end would count as damage.
                let active = self.state.read().active().segment.clone();
                self.sync_active(&active)?;
                let segment = Segment::create(self.vfs(), &self.dir, start)
                    .map_err(|error| self.offline_unless_full(error))?;
                self.sync_dir()?;
                Slot { segment: Arc::new(segment), size: 0 }
            }
        };
        let stored = producers.as_ref().map_or(Ok(()), |it| self.store_producers(start, it));
        if let Err(error) = stored.and_then(|()| self.write_start(start)) {
            // After any other error the new start may be recorded, so recovery decides.
            if created && matches!(error, LogError::DiskFull { .. }) {
                self.remove_segment(&slot.segment)?;
                self.sync_dir()?;
            }
            return Err(error);
        }
        let old = {
            let mut state = self.state.write();
            let kept = std::mem::replace(&mut state.slots, Arc::new(vec![slot]));
            (state.start, state.end, state.synced) = (start, start, start);
            state.unsynced = Unsynced::default();
            state.epochs = Epochs::default();
            state.snapshot = producers.as_ref().map(|_| start).or(state.snapshot);
            state.producers = producers.unwrap_or_default();
            state.generation += 1;
            state.check_invariants()?;
            kept
        };
        self.tail.truncate(0);
        for gone in old.iter().filter(|gone| gone.segment.base != start) {
            self.remove_segment(&gone.segment)?;
        }
        self.sync_dir()
    }

    /// Unlike other snapshots, this one cannot be rebuilt from the log, so a failure is an error.
    fn store_producers(&self, start: Offset, producers: &Producers) -> Result<(), LogError> {
        snapshots::write_durably(self.vfs(), &self.dir, start, &producers.encode(start)).map_err(
            |error| {
                let path = snapshots::snapshot_path(&self.dir, start);
                self.offline_unless_full(LogError::io("write", &path, error))
            },
        )?;
        self.sync_dir()
    }

    /// Raises the log start offset to `start`, durably, and deletes the segments below it.
    /// Does nothing if `start` is not above the log start offset. Where nothing is left, the
    /// active segment goes as well: whoever deletes everything needs the room.
    ///
    /// # Errors
    /// `OutOfRange` above the log end offset; `DiskFull` (the next call or start does what is
    /// left), `Io` (offline now), `Offline`.
    pub fn delete_before(&self, start: Offset) -> Result<(), LogError> {
        let synced = self.bounds().synced;
        if start > synced {
            // The recorded start must never be beyond the end that a crash leaves.
            self.sync()?;
        }
        let writer = self.writer.lock();
        let empties = {
            let state = self.state.read();
            state.check_online()?;
            if start <= state.start {
                return Ok(());
            }
            if start > state.synced {
                let (requested, end) = (start, state.end);
                return Err(LogError::OutOfRange { requested, start: state.start, end });
            }
            start == state.end && state.active().size > 0
        };
        if empties {
            match self.roll() {
                // There is no room for the next segment either; the records go all the same.
                Ok(_) | Err(LogError::DiskFull { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        self.raise_start(writer, start)
    }

    /// [`Log::delete_before`] after its checks: `start` is above the log start, and everything
    /// below it is synced. Appends continue while files are removed.
    pub(super) fn raise_start(
        &self,
        writer: MutexGuard<'_, Writer>,
        start: Offset,
    ) -> Result<(), LogError> {
        let shape = self.shape.lock();
        drop(writer);
        if start < self.bounds().start {
            // A concurrent call has deleted more.
            return Ok(());
        }
        {
            let state = self.state.read();
            state.ensure(start <= state.synced, "only synced records are deleted")?;
        }
        let unwritten = self.write_first_snapshot(self.derive_first_snapshot(start))?;
        self.write_start(start)?;
        let (removed, changes_epochs) = {
            let mut state = self.state.write();
            state.start = start;
            let first = state.slot_of(start);
            let removed: Vec<Slot> = state.slots_mut().drain(..first).collect();
            state.check_invariants()?;
            (removed, state.epochs.raise_start(start))
        };
        for gone in &removed {
            self.remove_segment(&gone.segment)?;
        }
        if !removed.is_empty() {
            self.sync_dir()?;
        }
        drop(removed);
        // The deletion may have freed the space for it.
        self.write_first_snapshot(unwritten)?;
        drop(shape);
        if !changes_epochs {
            return Ok(());
        }
        let mut writer = self.writer.lock();
        let epochs = {
            let state = self.state.read();
            state.check_online()?;
            state.epochs.clone()
        };
        self.journal_epochs(&mut writer, &epochs)
    }
}
