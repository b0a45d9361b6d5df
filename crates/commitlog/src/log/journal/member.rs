//! A log's side of the journal: the bytes that wait for it, and what it covers.

use crate::LogError;
use crate::log::{Log, State, Unsynced, Writer};
use crate::vfs::VfsFile as _;
use bytes::Bytes;
use ottla_proto::Offset;
use std::time::Duration;

/// A log with more unsynced bytes syncs its segment, which costs less than writing them twice.
const MAX_JOURNALED_BYTES: u64 = 128 * 1024;

/// The unsynced end of the active segment.
pub(in crate::log) struct UnsyncedTail {
    pub(super) segment: Offset,
    pub(super) position: u64,
    pub(super) chunks: Vec<Bytes>,
    start: Offset,
    end: Offset,
}

impl State {
    /// Keeps an append for the journal, unless too much is unsynced. Call before the state counts
    /// the append, which ends at `end`.
    pub(in crate::log) fn keep_for_journal(
        &mut self,
        chunks: Option<Vec<Bytes>>,
        size: u64,
        end: Offset,
    ) {
        let (segment, position) = (self.active().segment.base, self.active().size);
        let Unsynced { appends, bytes, tail, .. } = &mut self.unsynced;
        match (chunks.filter(|_| *bytes + size <= MAX_JOURNALED_BYTES), &mut *tail) {
            (Some(chunks), Some(tail)) => {
                tail.chunks.extend(chunks);
                tail.end = end;
            }
            (Some(chunks), None) if *appends == 0 => {
                *tail = Some(UnsyncedTail { segment, position, chunks, start: self.end, end });
            }
            _ => *tail = None,
        }
    }

    /// Whether replay would write the bytes that wait for the journal to their place in the segment.
    pub(in crate::log) fn is_tail_at_end(&self) -> bool {
        let active = self.active();
        self.unsynced.tail.as_ref().is_none_or(|tail| {
            (tail.segment, tail.end) == (active.segment.base, self.end)
                && tail.position + self.unsynced.bytes == active.size
        })
    }

    /// False while an earlier sync is in flight: the tail then does not start at `synced`.
    fn fits_journal(&self) -> bool {
        let tail = self.unsynced.tail.as_ref();
        tail.is_some_and(|tail| tail.start == self.synced) && self.check_online().is_ok()
    }
}

impl Log {
    /// Whether [`Journal::commit`](crate::Journal::commit) would take the unsynced appends now.
    #[must_use]
    pub fn fits_journal(&self) -> bool {
        self.state.read().fits_journal()
    }

    /// The size of the appends that are neither synced nor journaled.
    #[must_use]
    pub fn unsynced_bytes(&self) -> u64 {
        self.state.read().unsynced.bytes
    }

    /// Whether [`Log::write_back`] has something to write.
    #[must_use]
    pub fn has_cached_writes(&self) -> bool {
        self.state.read().active().segment.file.cached_from().is_some()
    }

    /// Writes the cached appends to their segment, without a sync. Appends continue meanwhile.
    ///
    /// # Errors
    /// `Io` (offline now). An offline log tries too, because only its journal may have failed.
    pub fn write_back(&self) -> Result<(), LogError> {
        let segment = self.active_segment();
        segment.flush_index_if_due(self.vfs());
        let written = segment.file.write_back(self.config().segment_bytes);
        written.map_err(|error| self.offline(LogError::io("write", &segment.path, error)))
    }

    /// The same, and has the system start to write them to the disk.
    ///
    /// # Errors
    /// As [`Log::write_back`].
    pub fn start_writeback(&self) -> Result<(), LogError> {
        self.state.write().dirty_bytes = 0;
        self.write_back().map(|()| self.active_segment().file.start_writeback())
    }

    /// The journaled bytes whose writeback has not started.
    #[must_use]
    pub fn dirty_bytes(&self) -> u64 {
        self.state.read().dirty_bytes
    }

    pub(super) fn take_tail(&self, max_bytes: u64) -> Option<UnsyncedTail> {
        let mut state = self.state.write();
        if !state.fits_journal() || state.unsynced.bytes > max_bytes {
            return None;
        }
        state.depends_on_journal = true;
        let Unsynced { appends, bytes, tail, .. } = std::mem::take(&mut state.unsynced);
        state.dirty_bytes += bytes;
        drop(state);
        self.shared.figures().sync_appends.add(appends);
        self.shared.figures().sync_bytes.add(bytes);
        tail
    }

    /// Records that `tail` is durable. The caller holds the journal's lock, which keeps
    /// truncations out.
    pub(super) fn mark_journaled(
        &self,
        tail: &UnsyncedTail,
        waited: Duration,
    ) -> Result<Offset, LogError> {
        self.shared.figures().sync_records.add(tail.end - tail.start);
        self.shared.figures().sync_wait_micros.add_duration(waited);
        let mut state = self.state.write();
        state.check_online()?;
        state.ensure(tail.end <= state.end, "no truncation overlaps a commit")?;
        state.synced = state.synced.max(tail.end);
        Ok(state.synced)
    }

    pub(super) fn fail_with_journal(&self, error: &LogError) -> LogError {
        self.offline(LogError::Offline { reason: error.to_string() })
    }

    /// Syncs the active segment if some of its bytes are durable only in the journal.
    pub(in crate::log) fn sync_journaled(&self) -> Result<(), LogError> {
        let _gate = self.gate.lock();
        if !self.state.read().depends_on_journal {
            return Ok(());
        }
        self.sync_beside_journal()
    }

    /// Syncs everything that is durable only in the journal.
    pub(in crate::log) fn sync_dependents(&self) -> Result<(), LogError> {
        let synced = self.journal.iter().try_for_each(|member| member.epochs.sync(self.vfs()));
        synced.map_err(|error| self.offline(error)).and_then(|()| self.sync_journaled())
    }

    /// Makes the log independent of the journal before bytes are cut from it. The caller holds
    /// `writer` but not `gate`.
    pub(in crate::log) fn leave_journal(&self, writer: &mut Writer) -> Result<(), LogError> {
        let Some(member) = &self.journal else { return Ok(()) };
        self.state.read().check_online()?;
        // Without its tail, no commit can add a record after the one that forgets.
        self.state.write().unsynced.tail = None;
        self.sync_dependents()?;
        member.journal.forget(&member.name).map_err(|error| self.offline(error))?;
        writer.has_journaled_epochs = false;
        Ok(())
    }
}
