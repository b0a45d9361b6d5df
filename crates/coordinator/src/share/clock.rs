//! Wall-clock time that does not jump.

use crate::runtime::wall_ms;
use std::time::Duration;
use tokio::time::Instant;

/// Drift beyond which the wall clock counts as having been set.
const SET_MS: u64 = 1_000;

/// The Unix time at the start, plus the monotonic time since.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Clock {
    started: Instant,
    at: u64,
}

impl Clock {
    pub(crate) fn start() -> Self {
        Self { started: Instant::now(), at: wall_ms() }
    }

    pub(crate) fn now(&self) -> u64 {
        let passed = u64::try_from(self.started.elapsed().as_millis()).unwrap_or(u64::MAX);
        self.at.saturating_add(passed)
    }

    /// Converts a time to an instant, at most an hour ahead.
    pub(crate) fn instant(&self, at: u64) -> Instant {
        let ahead = Duration::from_millis(at.saturating_sub(self.now()));
        Instant::now() + ahead.min(Duration::from_secs(3_600))
    }

    /// Returns whether the wall clock was set since the start.
    pub(crate) fn was_set(&self) -> bool {
        wall_ms().abs_diff(self.now()) > SET_MS
    }
}
