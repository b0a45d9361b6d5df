//! Wall-clock time that does not jump.

use ottla_host::ClusterClock;
use std::time::Duration;
use tokio::time::Instant;

/// Drift beyond which the wall clock counts as having been set.
const SET_MS: u64 = 1_000;

/// How far this node's time may be ahead of the confirmed one, which lags by message delays.
const MAX_LEAD_MS: i64 = 10_000;

/// The Unix time at the start, plus the monotonic time since.
#[derive(Debug)]
pub(crate) struct Clock {
    started: Instant,
    at: u64,
    cluster: ClusterClock,
}

impl Clock {
    pub(crate) fn start(cluster: &ClusterClock) -> Self {
        Self { started: Instant::now(), at: wall_ms(cluster), cluster: cluster.clone() }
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
        wall_ms(&self.cluster).abs_diff(self.now()) > SET_MS
    }
}

/// Jobs expire by this time, so it is never far ahead of what a majority of nodes confirms or,
/// until then, of any known clock.
fn wall_ms(cluster: &ClusterClock) -> u64 {
    let earliest = || {
        cluster.readings().into_iter().map(|(_, ms)| ms).chain([ottla_host::wall_clock_ms()]).min()
    };
    let limit = cluster
        .confirmed_ms()
        .or_else(earliest)
        .map_or(i64::MAX, |ms| ms.saturating_add(MAX_LEAD_MS));
    cluster.now_ms().min(limit).unsigned_abs()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_clock_that_is_ahead_of_the_only_known_peer_expires_no_jobs() {
        let (cluster, peer_ms) =
            (ClusterClock::default(), ottla_host::wall_clock_ms() - 86_400_000);
        let before = Clock::start(&cluster);
        cluster.observe(&[2, 3, 4, 5].into(), [(2, peer_ms)]);
        assert!(before.was_set());
        assert!(Clock::start(&cluster).now().abs_diff(peer_ms.unsigned_abs()) < 60_000);
    }
}
