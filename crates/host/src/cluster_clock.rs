//! The time of day, checked against the clocks of the other nodes.
//!
//! A clock that is ahead would expire data early. One that is behind would date data so that other
//! nodes expire it early. Readings of other clocks advance with the monotonic clock, so they stay
//! valid when this machine's clock jumps or their node is unreachable.

use crate::wall_clock_ms;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

/// Smaller differences may be delays of messages.
const TOLERANCE_MS: u64 = 10_000;

/// The time in which the readings of all running nodes are renewed, even with a new controller.
const RENEWAL_MS: i64 = 10_000;

/// Three clocks outvote two wrong ones, however large the cluster is.
const MAX_QUORUM: usize = 3;

/// One node's view of the cluster's time, in milliseconds since the Unix epoch. Cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct ClusterClock(Arc<RwLock<Option<Observation>>>);

#[derive(Debug)]
struct Observation {
    at: Instant,
    by_node: BTreeMap<u64, i64>,
    peers: PeerTimes,
    own: OwnClock,
}

/// Detects jumps of this machine's clock against the monotonic one.
#[derive(Clone, Copy, Debug)]
struct OwnClock {
    /// The difference between the two.
    offset_ms: i64,
    /// By the monotonic clock.
    jumped_ms: Option<i64>,
}

impl OwnClock {
    fn read(self, wall_ms: i64, monotonic_ms: i64) -> Self {
        let offset_ms = wall_ms.saturating_sub(monotonic_ms);
        let jump = (offset_ms.abs_diff(self.offset_ms) > TOLERANCE_MS).then_some(monotonic_ms);
        Self {
            offset_ms,
            jumped_ms: jump.or(self.jumped_ms).filter(|at| monotonic_ms - at < RENEWAL_MS),
        }
    }
}

impl Observation {
    fn age_ms(&self) -> i64 {
        i64::try_from(self.at.elapsed().as_millis()).unwrap_or(i64::MAX)
    }
}

/// The other nodes' clocks at one moment.
#[derive(Debug)]
struct PeerTimes {
    sorted: Vec<i64>,
    quorum: usize,
}

impl PeerTimes {
    fn new(peers: usize, mut sorted: Vec<i64>) -> Self {
        sorted.sort_unstable();
        Self { sorted, quorum: (peers.div_ceil(2) + 1).min(MAX_QUORUM) }
    }

    /// The latest time that `count` peers have reached.
    fn reached_by(&self, count: usize) -> Option<i64> {
        self.sorted.get(self.sorted.len().checked_sub(count)?).copied()
    }

    /// `own`, unless `count` peers are all far ahead of it or all far behind it.
    fn outvote(&self, own: i64, count: usize) -> i64 {
        let ahead = self.reached_by(count).filter(|time| *time > own);
        let behind = self.sorted.get(count - 1).copied().filter(|time| *time < own);
        ahead
            .into_iter()
            .chain(behind)
            .find(|time| time.abs_diff(own) > TOLERANCE_MS)
            .unwrap_or(own)
    }

    /// Without a majority for any time, the latest one counts, so that nothing expires early.
    fn timestamp(&self, own: i64) -> i64 {
        let time = self.outvote(own, self.quorum);
        let not_later =
            self.sorted.iter().filter(|it| **it <= own.saturating_add_unsigned(TOLERANCE_MS));
        if time != own || not_later.count() + 1 >= self.quorum {
            return time;
        }
        self.reached_by(1)
            .filter(|latest| latest.abs_diff(own) > TOLERANCE_MS)
            .map_or(own, |latest| latest.max(own))
    }

    fn confirmed(&self, own: i64) -> Option<i64> {
        match self.quorum - 1 {
            0 => Some(own),
            others => Some(self.outvote(own, self.quorum).min(self.reached_by(others)?)),
        }
    }
}

impl ClusterClock {
    /// Records the current time of some of `peers`, which are all other nodes of the cluster.
    pub fn observe(&self, peers: &BTreeSet<u64>, readings: impl IntoIterator<Item = (u64, i64)>) {
        let mut state = self.0.write();
        let (at, age_ms, own, mut by_node) = match state.take() {
            Some(old) => (old.at, old.age_ms(), old.own, old.by_node),
            None => (
                Instant::now(),
                0,
                OwnClock { offset_ms: wall_clock_ms(), jumped_ms: None },
                BTreeMap::new(),
            ),
        };
        by_node.extend(readings.into_iter().map(|(node, ms)| (node, ms.saturating_sub(age_ms))));
        by_node.retain(|node, _| peers.contains(node));
        let peers = PeerTimes::new(peers.len(), by_node.values().copied().collect());
        *state = Some(Observation { at, by_node, peers, own: own.read(wall_clock_ms(), age_ms) });
    }

    /// Whether this machine's clock has jumped so recently that the readings of the others may predate it.
    #[must_use]
    pub fn has_just_jumped(&self) -> bool {
        self.0
            .read()
            .as_ref()
            .is_some_and(|it| it.own.read(wall_clock_ms(), it.age_ms()).jumped_ms.is_some())
    }

    /// The current time of each other node that has reported one.
    #[must_use]
    pub fn readings(&self) -> Vec<(u64, i64)> {
        let Some(seen) = &*self.0.read() else { return Vec::new() };
        seen.by_node.iter().map(|(node, ms)| (*node, ms.saturating_add(seen.age_ms()))).collect()
    }

    /// The time for timestamps: this machine's, unless other nodes contradict it.
    #[must_use]
    pub fn now_ms(&self) -> i64 {
        let own = wall_clock_ms();
        self.decide(own, |peers, own| Some(peers.timestamp(own))).unwrap_or(own)
    }

    /// The time for deletions: a majority of clocks has reached it. `None` until enough are known.
    #[must_use]
    pub fn confirmed_ms(&self) -> Option<i64> {
        self.decide(wall_clock_ms(), PeerTimes::confirmed)
    }

    /// How far this machine's clock is ahead of the others, or 0 within the tolerance. If only two
    /// clocks are known and they differ, both nodes report it.
    #[must_use]
    pub fn skew_ms(&self) -> i64 {
        let own = wall_clock_ms();
        let theirs = self.decide(own, |peers, own| {
            Some(peers.outvote(own, peers.sorted.len().clamp(1, peers.quorum)))
        });
        theirs.map_or(0, |theirs| own.saturating_sub(theirs))
    }

    fn decide(&self, own: i64, rule: impl FnOnce(&PeerTimes, i64) -> Option<i64>) -> Option<i64> {
        let state = self.0.read();
        let seen = state.as_ref()?;
        let age_ms = seen.age_ms();
        Some(rule(&seen.peers, own.saturating_sub(age_ms))?.saturating_add(age_ms).max(0))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_jump_is_remembered_until_the_readings_are_renewed() {
        let steady = OwnClock { offset_ms: 0, jumped_ms: None }.read(60_000, 59_000);
        assert_eq!(steady.jumped_ms, None);
        let jumped = steady.read(3_600_000, 60_000);
        let after = |ms| jumped.read(3_600_000 + ms, 60_000 + ms).jumped_ms;
        assert_eq!((after(RENEWAL_MS - 1), after(RENEWAL_MS)), (Some(60_000), None));
    }

    const NOW: i64 = 1_800_000_000_000;
    const WEEK: i64 = 7 * 86_400_000;

    #[test]
    fn a_minority_of_wrong_clocks_changes_no_time() {
        let minorities = [&[WEEK][..], &[-WEEK], &[WEEK, WEEK], &[WEEK, -WEEK], &[-WEEK, -WEEK]];
        for errors in minorities {
            let mut clocks = vec![NOW; errors.len() + 1];
            clocks.extend(errors.iter().map(|error| NOW + error));
            for node in 0..clocks.len() {
                let mut others = clocks.clone();
                let own = others.remove(node);
                let peers = PeerTimes::new(others.len(), others);
                assert_eq!(peers.timestamp(own), NOW, "{clocks:?}");
                assert_eq!(peers.confirmed(own), Some(NOW), "{clocks:?}");
            }
        }
    }

    #[test]
    fn a_clock_that_is_behind_dates_nothing_while_a_node_is_away() {
        assert_eq!(PeerTimes::new(2, vec![NOW]).timestamp(NOW - WEEK), NOW);
        assert_eq!(PeerTimes::new(2, vec![NOW - WEEK]).timestamp(NOW), NOW);
        assert_eq!(PeerTimes::new(4, vec![NOW - WEEK, NOW]).timestamp(NOW - WEEK), NOW);
        assert_eq!(PeerTimes::new(4, vec![NOW + 5]).timestamp(NOW), NOW);
    }

    #[test]
    fn deletion_needs_a_majority_of_clocks() {
        assert_eq!(ClusterClock::default().confirmed_ms(), None);
        assert_eq!(PeerTimes::new(0, vec![]).confirmed(NOW), Some(NOW));
        assert_eq!(PeerTimes::new(2, vec![]).confirmed(NOW), None);
        assert_eq!(PeerTimes::new(4, vec![NOW]).confirmed(NOW), None);
        for peers in [1, 2] {
            assert_eq!(PeerTimes::new(peers, vec![NOW]).confirmed(NOW + WEEK), Some(NOW));
            assert_eq!(PeerTimes::new(peers, vec![NOW + WEEK]).confirmed(NOW), Some(NOW));
        }
    }
}
