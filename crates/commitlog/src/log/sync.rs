//! Syncs: group commit, and those of `flush.ms` and `flush.messages`.
//!
//! **Callers share syncs.** All that arrive while an fdatasync runs are served by the next
//! one. No lock that appends need is held meanwhile.
//!
//! Small appends are synced through the data directory's journal instead (`journal`).
//!
//! Rejected: a few writer threads that each own a share of the partitions. A disk that hangs,
//! or one long sync, would stop every partition of its thread, also those on other disks. It
//! would save some thread hand-overs, but many partitions are no slower than few.
//!
//! **A failed fdatasync is never repeated**: Linux drops the pages that it could not write,
//! and the next fdatasync returns success. The log goes offline instead.

use super::segment::Segment;
use super::{Log, Unsynced};
use crate::LogError;
use crate::vfs::VfsFile as _;
use ottla_proto::Offset;
use std::time::Instant;

impl Log {
    /// Makes everything durable that was appended before the call. Returns the offset below
    /// which the log is durable. Appends go on meanwhile, and concurrent callers share an
    /// fdatasync.
    ///
    /// # Errors
    /// `Io` if the fdatasync fails: what was not synced before may be lost, and the log is
    /// offline from then on. `Offline` afterwards.
    pub fn sync(&self) -> Result<Offset, LogError> {
        let (wanted, generation) = {
            let state = self.state.read();
            state.check_online()?;
            if state.synced == state.end {
                return Ok(state.synced);
            }
            (state.end, state.generation)
        };
        let called = Instant::now();
        let synced = self.sync_to(wanted, generation);
        self.shared.figures().sync_wait_micros.add_duration(called.elapsed());
        synced
    }

    fn sync_to(&self, wanted: Offset, generation: u64) -> Result<Offset, LogError> {
        let _gate = self.gate.lock();
        {
            let state = self.state.read();
            state.check_online()?;
            // Another caller's sync covered this one, unless a truncation has changed what the
            // offsets mean.
            let served = state.generation == generation && state.synced >= wanted;
            if served || state.synced == state.end {
                return Ok(state.synced);
            }
        }
        self.sync_with_gate()
    }

    /// Syncs the active segment unconditionally. Earlier ones were synced when they were finished.
    fn sync_with_gate(&self) -> Result<Offset, LogError> {
        let segment = {
            let state = self.state.read();
            state.check_online()?;
            state.active().segment.clone()
        };
        self.sync_active(&segment)
    }

    /// Syncs the active segment, and returns the offset below which the log is durable. The
    /// caller holds the gate, so that the segment stays the active one.
    pub(super) fn sync_active(&self, segment: &Segment) -> Result<Offset, LogError> {
        // Data that is appended from here on may be covered or not.
        let (covered, end, depended) = {
            let mut state = self.state.write();
            let depended = std::mem::take(&mut state.depends_on_journal);
            state.dirty_bytes = 0;
            (std::mem::take(&mut state.unsynced), state.end, depended)
        };
        // After a failure the journal has the only durable copy, and must keep it.
        self.sync_file(segment)
            .inspect_err(|_| self.state.write().depends_on_journal |= depended)?;
        let mut state = self.state.write();
        let is_active = state.active().segment.base == segment.base;
        state.ensure(is_active && end <= state.end, "no roll or truncation overlaps a sync")?;
        // The journal may have covered more meanwhile.
        let records = end.saturating_sub(state.synced);
        state.synced += records;
        state.check_invariants()?;
        drop(state);
        let figures = self.shared.figures();
        figures.sync_appends.add(covered.appends);
        figures.sync_records.add(records);
        figures.sync_bytes.add(covered.bytes);
        Ok(end)
    }

    /// Syncs the active segment in the background. Unlike [`Log::sync`], it leaves the unsynced
    /// appends to the journal, so that no write waits for it. The caller holds the gate.
    pub(super) fn sync_beside_journal(&self) -> Result<(), LogError> {
        let depended = {
            let mut state = self.state.write();
            state.check_online()?;
            state.dirty_bytes = 0;
            std::mem::take(&mut state.depends_on_journal)
        };
        self.sync_file(&self.active_segment())
            .inspect_err(|_| self.state.write().depends_on_journal |= depended)
    }

    /// Syncs a file. The caller holds the gate. Any failure takes the log offline.
    pub(super) fn sync_file(&self, segment: &Segment) -> Result<(), LogError> {
        let begun = Instant::now();
        let result = segment.file.sync_data();
        self.shared.figures().sync_micros.add_duration(begun.elapsed());
        result.map_err(|source| {
            let (operation, path) = ("fdatasync", segment.path.clone());
            self.offline(LogError::Io { operation, path, source })
        })
    }

    /// Whether `flush.messages` or `flush.ms` requires a [`Log::sync`] now. Periodic
    /// maintenance should call this. `now_ms`: milliseconds since the Unix epoch. Followers
    /// append without a time; for them `flush.ms` counts from the first call that finds
    /// unsynced data.
    pub fn flush_due(&self, now_ms: i64) -> bool {
        let config = self.config();
        if config.flush_ms.is_none() && config.flush_messages.is_none() {
            return false;
        }
        let mut state = self.state.write();
        let records = state.end.saturating_sub(state.synced);
        if records == 0 || state.offline.get().is_some() {
            return false;
        }
        let Unsynced { since_ms, .. } = &mut state.unsynced;
        let since = *since_ms.get_or_insert(now_ms);
        let age = u64::try_from(now_ms.saturating_sub(since)).unwrap_or(0);
        config.flush_messages.is_some_and(|most| records >= most)
            || config.flush_ms.is_some_and(|longest| age >= longest)
    }
}
