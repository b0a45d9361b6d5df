//! Detects partitions that keep failing although their node leads them.

use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::Duration;
use tokio::time::Instant;

/// Failures in a row after which a partition counts as stuck.
const STUCK_AFTER: u32 = 3;

/// A series of failures ends after this long without one. It exceeds a slow reload.
const SERIES_GAP: Duration = Duration::from_secs(15);

struct Series {
    count: u32,
    last: Instant,
    message: String,
}

/// By partition index.
#[derive(Default)]
pub(super) struct Failures(Mutex<BTreeMap<u32, Series>>);

impl Failures {
    /// Records a failed load or write. Missing replicas and leader changes show in health anyway.
    pub(super) fn record(&self, index: u32, error: &ApiError) {
        if error.is_retriable()
            && !matches!(error.reason, ErrorReason::DiskFull | ErrorReason::PartitionOffline)
        {
            return;
        }
        let mut all = self.current();
        let count = all.get(&index).map_or(1, |series| series.count.saturating_add(1));
        all.insert(index, Series { count, last: Instant::now(), message: error.message.clone() });
    }

    pub(super) fn stuck(&self, topic: &str) -> Vec<String> {
        let all = self.current();
        let stuck = all.iter().filter(|(_, series)| series.count >= STUCK_AFTER);
        stuck
            .map(|(index, series)| {
                format!("the coordinator of {topic}-{index} is stuck: {}", series.message)
            })
            .collect()
    }

    fn current(&self) -> MutexGuard<'_, BTreeMap<u32, Series>> {
        // No panic leaves the map half changed.
        let mut all = self.0.lock().unwrap_or_else(PoisonError::into_inner);
        all.retain(|_, series| series.last.elapsed() < SERIES_GAP);
        all
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn only_a_series_of_unexpected_failures_counts() {
        let failures = Failures::default();
        for _ in 0..STUCK_AFTER {
            assert!(failures.stuck("t").is_empty());
            failures.record(1, &ApiError::new(ErrorReason::NotEnoughReplicas, "too few"));
            failures.record(2, &ApiError::new(ErrorReason::Internal, "too large"));
        }
        assert_eq!(failures.stuck("t"), ["the coordinator of t-2 is stuck: too large"]);
        tokio::time::advance(SERIES_GAP).await;
        assert!(failures.stuck("t").is_empty());
    }
}
