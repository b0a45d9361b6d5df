//! Estimates a mirror's rate and remaining time from its counters.

use std::collections::VecDeque;

const WINDOW_MS: u64 = 10_000;

/// Totals since the node started.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct Counters {
    pub(crate) bytes: u64,
    pub(crate) copied_offsets: u64,
    /// Offsets that the source gained.
    pub(crate) arrived_offsets: u64,
}

#[derive(Default)]
pub(crate) struct Rate(VecDeque<(u64, Counters)>);

impl Rate {
    pub(crate) fn sample(&mut self, now_ms: u64, counters: Counters) {
        self.0.retain(|(at, _)| at + WINDOW_MS >= now_ms);
        self.0.push_back((now_ms, counters));
    }

    pub(crate) fn bytes_per_second(&self) -> u64 {
        self.growth(|counters| counters.bytes).map_or(0, |(bytes, ms)| bytes * 1000 / ms)
    }

    /// `None` if the lag does not shrink.
    pub(crate) fn remaining_ms(&self, lag: u64) -> Option<u64> {
        if lag == 0 {
            return Some(0);
        }
        let (copied, ms) = self.growth(|counters| counters.copied_offsets)?;
        let (arrived, _) = self.growth(|counters| counters.arrived_offsets)?;
        lag.saturating_mul(ms).checked_div(copied.saturating_sub(arrived))
    }

    fn growth(&self, counter: fn(&Counters) -> u64) -> Option<(u64, u64)> {
        let ((from, first), (to, last)) = (self.0.front()?, self.0.back()?);
        (to > from).then(|| (counter(last) - counter(first), to - from))
    }
}
