//! The last hour of lag samples of this node's groups, for the console.

use super::lag::{Lag, LagMeter};
use ottla_coordinator::group::consumer::GroupId;
use ottla_proto::v1::LagSample;
use parking_lot::Mutex;
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{MissedTickBehavior, interval};

const SAMPLE_INTERVAL: Duration = Duration::from_secs(60);

/// One hour per partition.
const MAX_SAMPLES: usize = 60;

/// Group, topic and partition.
type Key = (GroupId, String, u32);

/// Bounded by the meter's partition limit, at about 1.5 KB per partition.
#[derive(Default)]
pub(crate) struct LagHistory(Mutex<BTreeMap<Key, VecDeque<LagSample>>>);

fn key(lag: &Lag) -> Key {
    (GroupId::clone(&lag.group), lag.topic.clone(), lag.partition)
}

impl LagHistory {
    /// Samples forever.
    pub(crate) async fn follow(&self, meter: &LagMeter) {
        let mut ticks = interval(SAMPLE_INTERVAL);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let latest = meter.watch();
        loop {
            ticks.tick().await;
            meter.measure().await;
            let lags = Arc::clone(&latest.borrow());
            self.record(&lags.known, crate::now_ms());
        }
    }

    fn record(&self, lags: &[Lag], at_ms: i64) {
        let mut all = self.0.lock();
        // Drops groups that were deleted or moved to another coordinator.
        let mut before = std::mem::take(&mut *all);
        for lag in lags {
            let mut samples = before.remove(&key(lag)).unwrap_or_default();
            if samples.len() == MAX_SAMPLES {
                samples.pop_front();
            }
            samples.push_back(LagSample { at_ms, records: lag.records, seconds: lag.seconds });
            all.insert(key(lag), samples);
        }
    }

    /// The samples of a partition, oldest first.
    pub(crate) fn of(&self, lag: &Lag) -> Vec<LagSample> {
        self.0.lock().get(&key(lag)).into_iter().flatten().copied().collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keeps_an_hour_for_current_groups() {
        let history = LagHistory::default();
        let lag = |group: &str| Lag {
            group: group.into(),
            topic: "t".to_owned(),
            partition: 0,
            records: 7,
            seconds: 0.5,
        };
        for minute in 0..MAX_SAMPLES as i64 + 5 {
            history.record(&[lag("stays"), lag("goes")], minute);
        }
        history.record(&[lag("stays")], 99);
        let times: Vec<i64> = history.of(&lag("stays")).iter().map(|one| one.at_ms).collect();
        assert_eq!((times.len(), times[0], times[MAX_SAMPLES - 1]), (MAX_SAMPLES, 6, 99));
        assert!(history.of(&lag("goes")).is_empty());
    }
}
