//! The time of the pure cores.

use crate::core::Millis;
use crate::flow::Micros;
use std::time::Duration;
use tokio::time::Instant;

/// A clock that counts from the start of this node's replication.
#[derive(Clone, Copy)]
pub(crate) struct Clock(Instant);

impl Clock {
    pub(crate) fn start() -> Self {
        Self(Instant::now())
    }

    pub(crate) fn now(self) -> Millis {
        self.at(Instant::now())
    }

    pub(crate) fn at(self, instant: Instant) -> Millis {
        let elapsed = instant.saturating_duration_since(self.0);
        Millis::try_from(elapsed.as_millis()).unwrap_or(Millis::MAX)
    }

    pub(crate) fn micros(self) -> Micros {
        Micros::try_from(self.0.elapsed().as_micros()).unwrap_or(Micros::MAX)
    }

    /// The first instant at which [`now`](Self::now) is at least `millis`.
    pub(crate) fn instant(self, millis: Millis) -> Instant {
        // Limited to what a timer can hold; nothing waits longer.
        self.0 + Duration::from_millis(millis.min(self.now() + u64::from(u32::MAX)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn a_deadline_is_in_the_future_after_a_year_of_uptime() {
        let clock = Clock::start();
        tokio::time::advance(Duration::from_hours(365 * 24)).await;
        assert_eq!(clock.instant(clock.now() + 50), Instant::now() + Duration::from_millis(50));
    }
}
