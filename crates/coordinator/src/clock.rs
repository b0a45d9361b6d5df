//! Wall-clock time that does not jump.

use crate::log::wall_ms;
use std::time::Duration;
use tokio::time::Instant;

/// So much may the wall clock differ before it counts as set.
const SET_MS: u64 = 1_000;

/// The time since the Unix epoch as of the start, and what has passed since.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    begun: Instant,
    at: u64,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { begun: Instant::now(), at: wall_ms() }
    }

    pub(crate) fn now(&self) -> u64 {
        let passed = u64::try_from(self.begun.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.at.saturating_add(passed)
    }

    /// When it is this time, or an hour from now if that is earlier.
    pub(crate) fn instant(&self, at: u64) -> Instant {
        let ahead = Duration::from_millis(at.saturating_sub(self.now()));
        Instant::now() + ahead.min(Duration::from_secs(3_600))
    }

    /// Whether somebody has set the wall clock since the start.
    pub(crate) fn was_set(&self) -> bool {
        wall_ms().abs_diff(self.now()) > SET_MS
    }
}
