//! The invariants of a log, which release builds check too. Every check takes constant time.
//!
//! A violation is a bug, so the state in memory cannot be trusted. The log goes offline before it writes
//! or acknowledges anything more, as after a disk error, and the next start recovers it from its files.
//! The node and its other logs continue.
//!
//! [`State::check_invariants`] checks what holds whenever the state's lock is free. Every change runs it
//! before it starts, as part of [`State::check_online`], and again when it has updated the state.
//! [`State::ensure`] adds the conditions of one change.

use super::State;
use crate::LogError;

impl State {
    /// Fails if the log is offline, or takes it offline if its state is inconsistent.
    pub(super) fn check_online(&self) -> Result<(), LogError> {
        match self.offline.get() {
            Some(reason) => Err(LogError::Offline { reason: reason.clone() }),
            None => self.check_invariants(),
        }
    }

    pub(super) fn check_invariants(&self) -> Result<(), LogError> {
        let (first, active) = (&self.slots[0].segment, self.active());
        let previous = self.slots.iter().nth_back(1);
        self.ensure(self.start <= self.synced, "the log start is synced")?;
        self.ensure(self.synced <= self.end, "the synced offset is within the log")?;
        self.ensure(first.base <= self.start, "a segment contains the log start")?;
        self.ensure(active.segment.base <= self.end, "the active segment contains the log end")?;
        self.ensure(
            previous.is_none_or(|it| it.segment.base < active.segment.base),
            "the active segment follows the previous one",
        )?;
        self.ensure(self.is_tail_at_end(), "the bytes for the journal end the active segment")
    }

    /// Takes the log offline unless `invariant` holds.
    #[inline]
    pub(super) fn ensure(&self, holds: bool, invariant: &'static str) -> Result<(), LogError> {
        if holds { Ok(()) } else { Err(self.violation(invariant)) }
    }

    /// Takes the log offline because `invariant` does not hold.
    #[cold]
    pub(super) fn violation(&self, invariant: &'static str) -> LogError {
        let (Self { start, synced, end, .. }, active) = (self, self.active());
        let error = LogError::Invariant {
            path: active.segment.path.clone(),
            invariant,
            state: format!("start {start}, synced {synced}, end {end}, {} bytes", active.size),
        };
        if self.offline.set(error.to_string()).is_ok() {
            tracing::error!(%error, "taking the log offline");
        }
        error
    }
}
