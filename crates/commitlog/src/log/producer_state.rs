//! The producers' state of an open log: checked before an append, updated after it, and
//! rebuilt after a truncation.

use super::index::TxnIndex;
use super::segment::Segment;
use super::snapshots;
use super::{Log, State};
use crate::LogError;
use crate::format::{FormatError, Premise, ValidBatch};
use crate::producers::{ActiveProducer, Judge, ProducerRefusal, Producers, Step, Verdict};
use bytes::Bytes;
use ottla_proto::{LeaderEpoch, Offset};
use std::io;

/// Where a batch of an append was placed.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Placement {
    /// Appended, at this base offset.
    At(Offset),
    /// Not appended: a duplicate of the batch at this base offset.
    Duplicate(Offset),
    /// Not appended, and not in the log.
    Refused(ProducerRefusal),
}

impl Placement {
    /// The base offset, if the batch is in the log.
    #[must_use]
    pub fn offset(self) -> Option<Offset> {
        match self {
            Self::At(offset) | Self::Duplicate(offset) => Some(offset),
            Self::Refused(_) => None,
        }
    }
}

impl From<Verdict> for Placement {
    /// The caller knows the offset of an appended batch.
    fn from(verdict: Verdict) -> Self {
        match verdict {
            Verdict::Append(offset) => Self::At(offset),
            Verdict::Duplicate(offset) => Self::Duplicate(offset),
            Verdict::Refused(refusal) => Self::Refused(refusal),
        }
    }
}

/// Checks the batches of one append as they get their offsets.
pub(super) struct Admission<'a> {
    judge: Judge<'a>,
    has_lost_producers: bool,
    pub(super) steps: Vec<Step>,
}

impl<'a> Admission<'a> {
    pub(super) fn new(
        state: &'a State,
        renamed_at: Option<LeaderEpoch>,
        has_lost_producers: bool,
    ) -> Self {
        let mut judge = Judge::new(&state.producers);
        if let Some(renamed_at) = renamed_at {
            let first = state.epochs.iter().find(|(epoch, _)| *epoch >= renamed_at);
            judge.restarts_below = first.map_or(state.end, |(_, start)| start);
        }
        Self { judge, has_lost_producers, steps: Vec::new() }
    }

    /// Returns the placement of a batch that must not be appended at `next` because of its writer. This
    /// keeps a mirrored log identical to its source, and mirrored batches out of other logs.
    pub(super) fn check_origin(
        &self,
        batch: &ValidBatch,
        next: Offset,
        config: &crate::LogConfig,
    ) -> Option<Placement> {
        let header = batch.header();
        let refusal = match (config.mirrored, batch.is_mirrored()) {
            // Partial state would admit duplicates and fenced producers, and reject valid batches.
            _ if self.has_lost_producers && header.producer_id >= 0 => {
                ProducerRefusal::StateUnavailable
            }
            (false, false) => return None,
            (is_mirror, true) if header.base_offset == next && is_mirror != batch.is_imported() => {
                return None;
            }
            (_, true) => ProducerRefusal::Misplaced { offset: header.base_offset },
            // A transaction that was open when the log became a mirror must still end. One that a
            // rewind has reopened ends at its original offset.
            (true, false)
                if header.is_control()
                    && config.rewind.is_none()
                    && self.judge.is_open(header.producer_id) =>
            {
                return None;
            }
            // Any other marker succeeds once the log is committed: it may repeat one that is not.
            (true, false) if header.is_control() && next > 0 => {
                return Some(Placement::Duplicate(next - 1));
            }
            (true, false) => ProducerRefusal::ReadOnly,
        };
        Some(Placement::Refused(refusal))
    }

    /// Whether to append the batch, which is stamped with the offset that it would get.
    pub(super) fn admit(
        &mut self,
        batch: &ValidBatch,
        conflict: Option<ProducerRefusal>,
    ) -> Result<Placement, FormatError> {
        let copy = || Bytes::copy_from_slice(batch.as_bytes());
        let Some(step) = snapshots::step_of(batch.header(), copy)? else {
            return Ok(
                conflict.map_or(Placement::At(batch.header().base_offset), Placement::Refused)
            );
        };
        let verdict = self.judge.judge(&step, batch.premise(), batch.is_pipelined(), conflict);
        if matches!(verdict, Verdict::Append(_)) {
            self.steps.push(step);
        }
        Ok(verdict.into())
    }
}

impl Log {
    /// What the next batch of a producer's transaction may take for granted, as far as this log
    /// tells. [`Premise::Allowed`]: once its coordinator allows it, too.
    #[must_use]
    pub fn premise_of(&self, producer_id: i64, epoch: i16) -> Premise {
        let state = self.state.read();
        match state.producers.is_open(producer_id, epoch) {
            true => Premise::Open,
            false => Premise::Allowed(state.producers.last_marker(producer_id)),
        }
    }

    /// Returns the producers that this log remembers, as of its end.
    #[must_use]
    pub fn active_producers(&self) -> Vec<ActiveProducer> {
        self.state.read().producers.active()
    }

    /// Forgets producers without an open transaction that have been silent for
    /// [`crate::PRODUCER_EXPIRATION_MS`]. Returns how many. `now_ms`: milliseconds since the
    /// Unix epoch.
    pub fn expire_producers(&self, now_ms: i64) -> usize {
        if !self.state.read().producers.any_to_look_at(now_ms) {
            return 0;
        }
        self.state.write().producers.expire(now_ms)
    }

    /// Remembers the batches that were rejected as too early. Call it only for the final result of an
    /// append, or the node's own second attempt would count as the client's retry.
    pub(super) fn note_early_batches(&self, placed: &[Placement]) {
        for place in placed {
            if let Placement::Refused(ProducerRefusal::TooEarly { producer_id, epoch, sequence }) =
                *place
            {
                self.state.write().producers.note_early(producer_id, epoch, sequence);
            }
        }
    }

    /// Updates the state by batches that were written to `segment`, while `advance` makes them
    /// visible. A reader must find an aborted transaction in the index before the last stable
    /// offset passes it (KAFKA-7866).
    pub(super) fn note_producers(
        &self,
        segment: &Segment,
        steps: &[Step],
        advance: impl FnOnce(&mut State),
    ) -> Result<(), LogError> {
        if !steps.iter().any(Step::is_marker) {
            let mut state = self.state.write();
            advance(&mut state);
            for step in steps {
                state.producers.apply(step);
            }
            return Ok(());
        }
        let mut index = segment.aborted.lock();
        {
            let mut state = self.state.write();
            advance(&mut state);
            for aborted in steps.iter().filter_map(|step| state.producers.apply(step)) {
                index.note(aborted);
            }
        }
        let flushed = index.flush(segment.index_files(self.vfs()));
        match flushed.map_err(|error| self.txn_error(segment, error)) {
            // The entry waits in memory. The next marker is refused until it is written.
            Err(LogError::DiskFull { path }) => {
                tracing::warn!(
                    path = %path.display(),
                    "no disk space to index an aborted transaction"
                );
                Ok(())
            }
            done => done,
        }
    }

    /// Writes the snapshot for the segment that begins at `end`, the log end offset. The
    /// caller syncs the directory.
    pub(super) fn take_snapshot(&self, end: Offset) {
        let (bytes, old) = {
            let state = self.state.read();
            (self.encode_snapshot(&state.producers, &state.epochs, end), state.stray_snapshot())
        };
        let written = snapshots::write_durably(self.vfs(), &self.dir, end, &bytes);
        self.replace_snapshot(old, end, written);
    }

    /// The offset and bytes of the snapshot that will be the first once the log starts at `start`,
    /// if it is lost. Only the segments that are about to be deleted can replace it.
    pub(super) fn derive_first_snapshot(&self, start: Offset) -> Option<(Offset, Vec<u8>)> {
        let (slots, first, old_start) = {
            let state = self.state.read();
            (state.slots.clone(), state.slot_of(start), state.start)
        };
        let (at, interval) = (slots[first].segment.base, self.config().index_interval_bytes);
        // A repair derives the state of a damaged log.
        let is_damaged = self.has_lost_producers() || !self.damage.lock().is_empty();
        if first == 0 || is_damaged || self.read_snapshot(at).is_some() {
            return None;
        }
        let restored = snapshots::state_at(self.vfs(), &self.dir, &slots, old_start, at, interval);
        let producers = restored.ok().filter(|it| !it.is_partial)?.producers;
        let epochs = self.state.read().epochs.clone();
        Some((at, self.encode_snapshot(&producers, &epochs, at)))
    }

    /// Returns the snapshot if it could not be written, which must not stop a deletion.
    pub(super) fn write_first_snapshot(
        &self,
        snapshot: Option<(Offset, Vec<u8>)>,
    ) -> Result<Option<(Offset, Vec<u8>)>, LogError> {
        let Some((at, bytes)) = &snapshot else { return Ok(None) };
        if let Err(error) = snapshots::write_durably(self.vfs(), &self.dir, *at, bytes) {
            tracing::warn!(dir = %self.dir.display(), %error, "failed to write the producer state");
            return Ok(snapshot);
        }
        self.sync_dir().map(|()| None)
    }

    /// Before the log is closed: writes the state, so that a clean start need not rebuild it.
    /// `active` is the active segment.
    pub(super) fn close_producers(&self, active: &Segment) {
        let (bytes, end, old) = {
            let state = self.state.read();
            let empty = state.slots.len() == 1 && state.active().size == 0;
            if empty && state.producers.is_untouched() || state.snapshot == Some(state.end) {
                return;
            }
            let bytes = self.encode_snapshot(&state.producers, &state.epochs, state.end);
            (bytes, state.end, state.stray_snapshot())
        };
        let written = if end != active.base {
            snapshots::write(self.vfs(), &self.dir, end, &bytes)
        } else if self.read_snapshot(end).is_none() {
            snapshots::write_durably(self.vfs(), &self.dir, end, &bytes)
        } else {
            // A power loss could tear the segment's own snapshot if it were written again.
            Ok(())
        };
        self.replace_snapshot(old, end, written);
    }

    /// Replaces `old`, a snapshot that belonged to no segment's start, by the one at `end`.
    fn replace_snapshot(&self, old: Option<Offset>, end: Offset, written: io::Result<()>) {
        if let Err(error) = &written {
            // After an unclean stop, the next start reads the headers of one more segment.
            tracing::warn!(dir = %self.dir.display(), %error, "failed to write the producer state");
        }
        if let Some(old) = old.filter(|old| *old != end)
            && let Err(error) = snapshots::remove(self.vfs(), &self.dir, old)
        {
            tracing::warn!(dir = %self.dir.display(), %error, "failed to remove an old snapshot");
        }
        self.state.write().snapshot = written.is_ok().then_some(end);
    }

    /// Rebuilds the state after the log was cut in `segment`, which is the last one now.
    pub(super) fn cut_producers(&self, segment: &Segment) -> Result<(), LogError> {
        let (slots, start, end, gone) = {
            let mut state = self.state.write();
            let end = state.end;
            let gone = state.snapshot.take_if(|at| *at > end);
            (state.slots.clone(), state.start, end, gone)
        };
        let (untouched, seen) = {
            let producers = &self.state.read().producers;
            (producers.is_untouched(), producers.has_seen_transactions())
        };
        // A snapshot above the new end would be false for what is written there next.
        if let Some(gone) = gone {
            self.remove_snapshots(&[gone])?;
        }
        match seen {
            true => segment.aborted.lock().truncate(segment.index_files(self.vfs()), end),
            false => segment.aborted.lock().replace(TxnIndex::empty()),
        }
        if untouched {
            return Ok(());
        }
        let interval = self.config().index_interval_bytes;
        let restored = snapshots::state_at(self.vfs(), &self.dir, &slots, start, end, interval)
            .map_err(|error| self.offline(error))?;
        if restored.is_partial {
            self.lose_producers();
        }
        self.state.write().producers = restored.producers;
        Ok(())
    }

    /// Before a reset: removes snapshots that belong to no segment's start or are at one of
    /// `places`. They would be false for the new contents.
    pub(super) fn drop_snapshots(&self, places: [Offset; 2]) -> Result<(), LogError> {
        let stray = {
            let mut state = self.state.write();
            let stray = state.stray_snapshot();
            state.snapshot.take_if(|at| Some(*at) == stray || places.contains(at));
            stray
        };
        let mut gone = places.to_vec();
        gone.extend(stray);
        self.remove_snapshots(&gone)
    }

    fn remove_snapshots(&self, offsets: &[Offset]) -> Result<(), LogError> {
        let mut removed = false;
        for at in offsets {
            removed |= snapshots::remove(self.vfs(), &self.dir, *at)
                .map_err(|error| self.offline(error))?;
        }
        if removed { self.sync_dir() } else { Ok(()) }
    }

    /// After the log was cut to the start of `segment`, which is empty now.
    pub(super) fn clear_producers(&self, segment: &Segment) {
        self.state.write().producers = Producers::default();
        let mut index = segment.aborted.lock();
        index.replace(TxnIndex::empty());
        segment.report_index_write(index.seal(segment.index_files(self.vfs()), None));
    }
}

impl State {
    /// The snapshot that belongs to no segment's start.
    pub(super) fn stray_snapshot(&self) -> Option<Offset> {
        self.snapshot.filter(|at| self.active().segment.base != *at)
    }
}
