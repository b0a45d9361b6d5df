//! The invariants of a journal, checked like [those of a log](crate::log::invariants).
//!
//! A violation stops the journal as a failed write does: it keeps its files for the next start, and the
//! logs that commit through it go offline. A violation in one of its logs does not affect it.

use super::State;
use crate::LogError;

impl State {
    /// Fails if the journal has failed, or stops it if its state is inconsistent.
    pub(super) fn check_online(&mut self) -> Result<(), LogError> {
        if let Some(reason) = self.failure.clone() {
            return Err(LogError::Offline { reason });
        }
        let (active, previous) = (self.active.first_sequence(), self.previous.first_sequence());
        self.ensure(self.active.len() <= self.active.allocated, "the frames are within the file")?;
        self.ensure(active.max(previous) < Some(self.sequence), "no sequence is reused")?;
        self.ensure(active.is_none() || previous < active, "the active file has the newest frames")
    }

    /// Stops the journal unless `invariant` holds.
    pub(super) fn ensure(&mut self, holds: bool, invariant: &'static str) -> Result<(), LogError> {
        if holds {
            return Ok(());
        }
        let (path, Self { active, previous, sequence, .. }) = (self.active.path.clone(), &*self);
        let state = format!(
            "next sequence {sequence}, files from {:?} and {:?}, {} of {} bytes",
            previous.first_sequence(),
            active.first_sequence(),
            active.len(),
            active.allocated,
        );
        self.note_failure(Err(LogError::Invariant { path, invariant, state }))
    }
}
