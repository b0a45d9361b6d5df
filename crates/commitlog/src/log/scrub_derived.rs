//! Checks the files of a running log that are derived from its batches or its state, and replaces the
//! damaged ones. Most are read only by the next start, when the state that they hold is gone.

use super::epochs::Epochs;
use super::opening::read_start;
use super::{EPOCHS_FILE, Log, RECOVERY_POINT_FILE, SIZES_FILE, Slot, snapshots};
use crate::LogError;
use crate::checkpoint::{self, CheckpointError};
use crate::vfs::VfsFile as _;

impl Log {
    /// Checks the indexes and the snapshot of a segment.
    pub(super) fn scrub_derived(&self, slot: &Slot) {
        // A repair replaces them with their segment.
        if self.offline_reason().is_some() || self.damage.lock().contains_key(&slot.segment.base) {
            return;
        }
        // The scrubber finds a damaged batch itself, and the next pass repeats a failed check.
        if let Err(error) = self.verify_derived(slot) {
            tracing::debug!(path = %slot.segment.path.display(), %error, "failed to verify the indexes");
        }
    }

    fn verify_derived(&self, slot: &Slot) -> Result<(), LogError> {
        let (segment, interval) = (&slot.segment, self.config().index_interval_bytes);
        let was_verified = segment.stored_largest_timestamp(self.vfs(), slot.size)?.is_some();
        segment.scrub_index(self.vfs(), slot.size, interval)?;
        self.scrub_snapshot(slot)?;
        let has_aborted = self.has_seen_transactions() && !self.has_lost_producers();
        if has_aborted {
            self.scrub_aborted(slot)?;
        }
        if !was_verified {
            segment.file.evict(0..slot.size);
        }
        // A compaction publishes its segment before that owns the file names.
        let _shape = self.shape.lock();
        self.state.read().check_online()?;
        let Some(slot) = self.state.read().current(slot) else { return Ok(()) };
        let files = segment.index_files(self.vfs());
        if self.config().writes_checksums {
            segment.report_index_write(segment.index.lock().flush(files));
            self.store_checksums(segment);
            segment.report_index_write(self.write_aborted(&slot));
        }
        Ok(())
    }

    /// Replaces a lost snapshot while the earlier segments, from which it is derived, still exist.
    fn scrub_snapshot(&self, slot: &Slot) -> Result<(), LogError> {
        let generation = self.state.read().generation;
        let Some(snapshot) = self.derive_first_snapshot(slot.segment.base) else { return Ok(()) };
        let _shape = self.shape.lock();
        let is_current = {
            let state = self.state.read();
            state.check_online().is_ok()
                && state.generation == generation
                && state.current(slot).is_some()
        };
        self.write_first_snapshot(is_current.then_some(snapshot)).map(drop)
    }

    /// Checks the checkpoints of the whole log against its state.
    pub(super) fn scrub_checkpoints(&self) {
        if let Err(error) = self.verify_checkpoints() {
            tracing::debug!(dir = %self.dir.display(), %error, "failed to verify the checkpoints");
        }
    }

    fn verify_epochs(&self) -> Result<(), LogError> {
        let read = || match checkpoint::read_plain(self.vfs(), &self.dir.join(EPOCHS_FILE)) {
            Err(CheckpointError::Io { path, source }) => Err(LogError::io("read", &path, source)),
            stored => Ok(stored.ok().flatten().unwrap_or_default()),
        };
        let expected = |epochs: &Epochs| epochs.encode_for(&self.config());
        // Appends wait only if the file seems to differ.
        let epochs = self.state.read().epochs.clone();
        if read()? == expected(&epochs) {
            return Ok(());
        }
        let mut writer = self.writer.lock();
        self.state.read().check_online()?;
        let (stored, epochs) = (read()?, self.state.read().epochs.clone());
        // A new epoch is written only before its first record.
        let is_valid = match writer.epochs_stale || writer.epoch_begun {
            true => Epochs::decode(&stored).is_some(),
            false => stored == expected(&epochs),
        };
        if is_valid { Ok(()) } else { self.write_epochs(&mut writer, &epochs) }
    }

    fn verify_checkpoints(&self) -> Result<(), LogError> {
        let (vfs, dir) = (self.vfs(), &self.dir);
        // A repair restores a directory that was removed.
        if !self.damage().is_empty() {
            return Ok(());
        }
        let is_corrupt = |name: &str| {
            matches!(checkpoint::read(vfs, &dir.join(name)), Err(CheckpointError::Garbage { .. }))
        };
        self.verify_epochs()?;
        let _shape = self.shape.lock();
        self.state.read().check_online()?;
        let (start, snapshot) = (self.bounds().start, self.state.read().stray_snapshot());
        if read_start(vfs, dir)?.unwrap_or(0) != start {
            self.write_start(start)?;
        }
        self.restore_compaction_checkpoints()?;
        if is_corrupt(SIZES_FILE) {
            self.record_sizes();
        }
        if is_corrupt(RECOVERY_POINT_FILE) {
            self.forget_recovery_point(0, 0)?;
        }
        // The next shutdown writes another one.
        if let Some(at) = snapshot.filter(|at| snapshots::read(vfs, dir, *at).is_err()) {
            self.state.write().snapshot.take_if(|it| *it == at);
            snapshots::remove(vfs, dir, at)?;
        }
        Ok(())
    }
}
