//! The producers' state while a log is opened: restored from a snapshot, updated by the scan,
//! and made to match the log's end.

use super::index::TxnIndex;
use super::segment::Segment;
use super::{Slot, evidence, snapshots};
use crate::LogError;
use crate::format::BatchHeader;
use crate::log::opening::Opening;
use crate::producers::Producers;
use bytes::Bytes;
use ottla_proto::Offset;

impl Opening<'_> {
    /// Restores the state at the start of the segment where a scan begins.
    pub(super) fn begin_producers(&mut self, at: Offset) -> Result<(), LogError> {
        let interval = self.config.index_interval_bytes;
        let restored =
            snapshots::state_at(self.vfs, self.dir, &self.slots, self.start, at, interval)?;
        self.note_partial(restored.is_partial)?;
        if restored.rebuilt {
            self.recovery.producers_rebuilt = true;
            self.keep_rebuilt(at, &restored.producers);
        }
        self.producers = Some(restored.producers);
        Ok(())
    }

    /// Records a loss of producer state before a new snapshot hides it.
    fn note_partial(&self, is_partial: bool) -> Result<(), LogError> {
        if is_partial && self.set_aside.is_some() {
            evidence::write_marker(self.vfs, self.dir, "its producer state is incomplete")?;
            evidence::create(self.vfs, self.dir, evidence::PRODUCERS_LOST_FILE)?;
        }
        Ok(())
    }

    /// Saves the rebuilt state, so that the next start need not rebuild it.
    fn keep_rebuilt(&self, at: Offset, producers: &Producers) {
        let bytes = producers.encode(at);
        let written = snapshots::write_durably(self.vfs, self.dir, at, &bytes);
        if let Err(error) = written.and_then(|()| self.vfs.sync_dir(self.dir)) {
            tracing::warn!(dir = %self.dir.display(), %error, "failed to write the producer state");
        }
    }

    /// Updates the state by a scanned batch.
    pub(super) fn note_producer(&mut self, segment: &Segment, header: &BatchHeader, bytes: &[u8]) {
        let step = snapshots::step_of(header, || Bytes::copy_from_slice(bytes));
        let producers = self.producers.get_or_insert_default();
        let step = step.unwrap_or_else(|error| {
            tracing::warn!(path = %segment.path.display(), %error, "no marker in a control batch");
            None
        });
        if let Some(aborted) = step.and_then(|step| producers.apply(&step)) {
            let mut index = segment.aborted.lock();
            index.note(aborted);
            if index.is_flush_due() {
                segment.report_index_write(index.flush(segment.index_files(self.vfs)));
            }
        }
    }

    /// The state at the log's end, and the nearest snapshot. Removes snapshots that later
    /// appends would make false.
    pub(super) fn settle_producers(
        &mut self,
        end: Offset,
    ) -> Result<(Producers, Option<Offset>), LogError> {
        let scanned = self.producers.take();
        let of_segment =
            |at: &Offset| self.slots.binary_search_by_key(at, |slot| slot.segment.base).is_ok();
        let (kept, gone): (Vec<Offset>, Vec<Offset>) =
            super::segment::bases(self.vfs, self.dir, snapshots::EXTENSION)?.into_iter().partition(
                |at| {
                    // After a crash, a snapshot that belongs to no segment's start cannot be
                    // trusted.
                    *at <= end && (of_segment(at) || (*at == end && scanned.is_none()))
                },
            );
        for at in &gone {
            snapshots::remove(self.vfs, self.dir, *at)?;
        }
        if !gone.is_empty() {
            self.sync_dir()?;
        }
        if let Some(producers) = scanned {
            return Ok((producers, kept.last().copied()));
        }
        let interval = self.config.index_interval_bytes;
        let restored =
            snapshots::state_at(self.vfs, self.dir, &self.slots, self.start, end, interval)?;
        let mut snapshot = restored.snapshot;
        self.note_partial(restored.is_partial)?;
        if restored.rebuilt {
            self.recovery.producers_rebuilt = true;
            self.keep_rebuilt(end, &restored.producers);
            snapshot = Some(end);
        }
        self.load_aborted(&restored.producers, end)?;
        Ok((restored.producers, snapshot))
    }

    /// Loads the active segment's index, since new entries follow those in it.
    fn load_aborted(&self, producers: &Producers, end: Offset) -> Result<(), LogError> {
        let Some(Slot { segment, size }) = self.slots.last() else { return Ok(()) };
        let (mut index, files) = (segment.aborted.lock(), segment.index_files(self.vfs));
        if !producers.has_seen_transactions() {
            index.replace(TxnIndex::empty());
            return Ok(());
        }
        let loaded = index.load(files, &segment.file, *size);
        loaded.map_err(|error| LogError::io("open an index", &segment.path, error))?;
        index.cover_from(end);
        Ok(())
    }
}
