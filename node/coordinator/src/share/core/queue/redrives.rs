//! Redriven jobs. A job is reopened at its offset, and its record is read from its dead letter.

use super::{Job, Open, Queue, State};
use crate::share::core::order::Order;
use crate::share::core::timing::Time;
use crate::share::core::{LetterRef, Millis};
use ottla_proto::redrive::{SPARE_OFFSETS, spare_offset};
use ottla_proto::{Offset, PartitionId};

/// Why a job cannot be redriven yet.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum RedriveError {
    #[error("the queue is full")]
    Full,
    #[error("the job's dead letter is still being written")]
    Unfinished,
}

impl Queue {
    /// The sequence number for the next redrive from a dead-letter partition.
    #[must_use]
    pub fn next_redrive(&self, from: PartitionId) -> u64 {
        self.redrives.get(&from).copied().unwrap_or(0)
    }

    pub fn retain_redrive_sequences(&mut self, exists: impl Fn(&PartitionId) -> bool) {
        self.redrives.retain(|partition, _| exists(partition));
    }

    /// Reopens a job, unless `sequence` has been used.
    ///
    /// # Errors
    /// Nothing has changed, and the caller can retry.
    pub fn redrive(
        &mut self,
        job: Job,
        letter: LetterRef,
        sequence: u64,
        now: Millis,
    ) -> Result<(), RedriveError> {
        if sequence < self.next_redrive(letter.partition) {
            return Ok(());
        }
        if self.open.len() >= self.options.max_open {
            return Err(RedriveError::Full);
        }
        if self.letters.pending.contains(&job.offset) && self.dead.get(job.offset).is_some() {
            return Err(RedriveError::Unfinished);
        }
        self.redrives.insert(letter.partition, sequence.saturating_add(1));
        let Job { offset, key, due, timing, .. } = job;
        let state =
            due.filter(|due| *due > now).map_or(State::Ready, |due| State::Later(Time::new(due)));
        self.reopen(offset, Open { deliveries: 0, is_suspect: false, key, timing, state }, letter);
        Ok(())
    }

    fn reopen(&mut self, offset: Offset, job: Open, letter: LetterRef) {
        if let Some(offset) = self.claim_offset(offset, letter) {
            self.insert(offset, job);
        }
    }

    /// Assigns an offset to the job of a letter. Returns `None` if that job is already open.
    pub(super) fn claim_offset(&mut self, preferred: Offset, letter: LetterRef) -> Option<Offset> {
        let offset = std::iter::once(preferred)
            .chain(spare_offset(letter.offset)..)
            .take_while(|it| self.letter_of(*it) != Some(letter))
            .find(|it| !self.is_unread(*it) && self.open.get(*it).is_none())?;
        self.redriven.insert(offset, letter);
        Some(offset)
    }

    /// Moves the redriven jobs from `from` on to spare offsets.
    pub(super) fn relocate_redriven(&mut self, from: Offset) {
        let moved = self.redriven.range(from.min(SPARE_OFFSETS)..SPARE_OFFSETS);
        for (offset, letter) in Vec::from_iter(moved.map(|(offset, letter)| (*offset, *letter))) {
            let Some(job) = self.open.get(offset) else { continue };
            self.done(offset);
            let state = if job.state.is_leased() { State::Ready } else { job.state };
            self.reopen(spare_offset(letter.offset), Open { state, ..job }, letter);
        }
    }

    /// A redriven job can precede the other jobs of its key, but must not run beside a leased one.
    pub(super) fn make_way(&mut self, offset: Offset, job: &Open) {
        let Some(key) = self.ordering(job.key).filter(|_| !job.state.is_dead()) else { return };
        let Some(first) = self.order.first(key) else { return };
        let state = self.open.get(first).map(|it| it.state);
        if state.is_some_and(State::is_leased) {
            return self.order.pin(key, first);
        }
        if job.state.is_leased() {
            self.order.pin(key, offset);
        }
        if self.order.enter(Some(key), offset) && state == Some(State::Ready) {
            self.becomes(first, State::Behind);
        }
    }

    /// The order without the jobs at ordinary offsets, which can then enter in ascending order.
    pub(super) fn order_of_spares(&self) -> Order {
        let mut order =
            if self.options.is_ordered { self.order.only_pins() } else { Order::default() };
        for (offset, job) in self.open.range(SPARE_OFFSETS..Offset::MAX) {
            order.enter(self.ordering(job.key).filter(|_| !job.state.is_dead()), offset);
        }
        order
    }

    /// The dead letter of a job, if it was redriven.
    #[must_use]
    pub fn letter_of(&self, offset: Offset) -> Option<LetterRef> {
        self.redriven.get(&offset).copied()
    }

    /// The dead letters that retention must keep.
    pub fn needed_letters(&self) -> impl Iterator<Item = &LetterRef> {
        self.redriven.values()
    }
}
