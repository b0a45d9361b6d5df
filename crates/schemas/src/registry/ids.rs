//! Allocates schema ids.
//!
//! Producers cache ids, and records keep them, so an id must not be reused even if a restore or a
//! promotion has lost it. After such an event, ids continue far from all known ones. The place is
//! random, because a fixed distance would repeat when one backup is restored twice. A new registry
//! starts at such a place too, so that records from another cluster are not decoded with its schemas.

use super::record::IdCursor;
use super::state::State;
use std::ops::Range;

/// How many ids may have been allocated after a known one, and lost.
const GAP: u32 = 1_000_000;

/// The source of an import may continue to allocate ids.
const IMPORT_GAP: u32 = 100_000;

/// Above the ids of a registry that started at 1, and far below Java's largest integer.
const JUMP_TARGETS: Range<u32> = 100_000_000..2_000_000_000;

pub(super) const MAX_ID: u32 = i32::MAX.unsigned_abs();

/// The history of the log that a request is decided in.
#[derive(Clone, Debug, Default)]
pub struct Origin {
    /// Changes whenever the log may have lost records.
    pub lineage: String,
    pub random: u32,
}

impl Origin {
    /// Returns the next unused id, and whether it follows a gap.
    pub(super) fn next_id(&self, state: &State) -> (u32, bool) {
        let next = state.cursor.as_ref().filter(|it| it.lineage == self.lineage).map(|it| it.next);
        match next.filter(|id| *id <= MAX_ID && !state.schemas.contains_key(id)) {
            Some(id) => (id, false),
            None => (self.jump(state), !state.schemas.is_empty()),
        }
    }

    fn jump(&self, state: &State) -> u32 {
        let span = JUMP_TARGETS.end - JUMP_TARGETS.start;
        let mut gap = GAP;
        loop {
            let offsets = (0..span).step_by(gap as usize + 1);
            let mut ids = offsets.map(|it| JUMP_TARGETS.start + (self.random % span + it) % span);
            // The state's size limit ensures success before the gap is zero.
            match ids.find(|id| state.schemas.range(id - gap..=id + gap).next().is_none()) {
                Some(id) => return id,
                None => gap /= 2,
            }
        }
    }

    pub(super) fn cursor(&self, next: u32) -> IdCursor {
        IdCursor { next, lineage: self.lineage.clone() }
    }

    pub(super) fn cursor_after_import(&self, state: &State, id: u32) -> IdCursor {
        self.cursor(self.next_id(state).0.max(id + IMPORT_GAP))
    }
}
