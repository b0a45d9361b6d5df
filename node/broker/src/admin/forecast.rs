//! Predicts when a disk fills, from the growth of its logs and of other files.

use ottla_proto::{PartitionId, TopicId};
use std::collections::BTreeMap;

/// The time constant of the average, which spans the daily cycle of traffic.
const AVERAGE_HOURS: f64 = 24.0;
/// A forecast reaches at most this many times as far as the observation, so that a burst is no trend.
const EXTRAPOLATION: f64 = 48.0;
const HORIZON_HOURS: u32 = 14 * 24;
/// The most space that a log reserves beyond its size, which looks like the growth of other files.
const RESERVED_BYTES: f64 = 1024.0 * 1024.0;

/// `None` stands for everything on the disk that is neither a log nor the journal.
pub(super) type Sizes = BTreeMap<Option<PartitionId>, u64>;

#[derive(Default)]
pub(super) struct Growth {
    sizes: Sizes,
    /// Decaying sums of the added bytes, and of the hours in which they were added.
    added: BTreeMap<Option<TopicId>, f64>,
    hours: f64,
}

impl Growth {
    /// A replica counts only if it is in two consecutive samples, so moves are not growth.
    pub(super) fn sample(&mut self, sizes: Sizes, elapsed_hours: f64) {
        let (before, decay) =
            (std::mem::take(&mut self.added), (-elapsed_hours / AVERAGE_HOURS).exp());
        for (id, bytes) in &sizes {
            let topic = id.map(|it| it.topic);
            let added = self
                .added
                .entry(topic)
                .or_insert_with(|| before.get(&topic).unwrap_or(&0.0) * decay);
            *added += *bytes as f64 - *self.sizes.get(id).unwrap_or(bytes) as f64;
        }
        if !self.sizes.is_empty() {
            self.hours = self.hours * decay + elapsed_hours;
        }
        self.sizes = sizes;
    }

    /// Bytes per hour, the fastest first.
    pub(super) fn rates(&self) -> Vec<(Option<TopicId>, f64)> {
        let reserved = self.sizes.keys().flatten().count() as f64 * RESERVED_BYTES;
        let mut rates = Vec::from_iter(self.added.iter().map(|(topic, added)| {
            (*topic, if topic.is_some() { *added } else { added - reserved } / self.hours)
        }));
        rates.sort_by(|a, b| b.1.total_cmp(&a.1));
        rates
    }

    /// A topic stops growing after its `retention_hours`. Shrinking is no trend, because it ends.
    pub(super) fn hours_until_full(
        &self,
        free_bytes: u64,
        retention_hours: impl Fn(TopicId) -> Option<f64>,
    ) -> Option<u32> {
        let rates = Vec::from_iter(self.rates().into_iter().map(|(topic, rate)| {
            (rate.max(0.0), topic.and_then(&retention_hours).unwrap_or(f64::MAX))
        }));
        let growth = |hours: u32| {
            rates.iter().map(|(rate, limit)| rate * limit.min(hours.into())).sum::<f64>()
        };
        (1..=HORIZON_HOURS.min((self.hours * EXTRAPOLATION) as u32))
            .find(|it| growth(*it) > free_bytes as f64)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// One topic for each size, sampled hourly.
    fn observe(hours: u64, sizes: impl Fn(u64) -> Vec<u64>) -> Growth {
        let id =
            |number| TopicId::from_wire(&[number; 16]).map(|topic| PartitionId { topic, index: 0 });
        let mut growth = Growth::default();
        (0..=hours).for_each(|hour| growth.sample((1..).map(id).zip(sizes(hour)).collect(), 1.0));
        growth
    }

    #[test]
    fn steady_growth_is_extrapolated_until_retention_ends_it() {
        let growth = observe(12, |hour| vec![hour, 9 * hour]);
        assert_eq!(growth.hours_until_full(995, |_| None), Some(100));
        assert_eq!(growth.rates()[0].0, TopicId::from_wire(&[2; 16]));
        assert_eq!(growth.hours_until_full(995, |_| Some(99.0)), None);
        assert_eq!(growth.hours_until_full(4000, |_| None), None);
    }

    #[test]
    fn other_files_count_beyond_what_logs_reserve() {
        for (mebibytes, expected) in [(10, None), (20, Some(10))] {
            let mut growth = observe(0, |_| vec![0; 10]);
            growth.sizes.insert(None, 0);
            let mut sizes = growth.sizes.clone();
            sizes.insert(None, mebibytes << 20);
            growth.sample(sizes, 1.0);
            assert_eq!(growth.hours_until_full(99 << 20, |_| None), expected);
        }
    }

    #[test]
    fn bursts_moves_and_segment_deletions_are_not_trends() {
        let burst = observe(1, |hour| vec![10 * hour]);
        let moves = observe(12, |hour| vec![500; hour as usize + 1]);
        let sawtooth = observe(100, |hour| vec![hour % 6 * 10]);
        for growth in [burst, moves, sawtooth] {
            assert_eq!(growth.hours_until_full(995, |_| None), None);
        }
    }
}
