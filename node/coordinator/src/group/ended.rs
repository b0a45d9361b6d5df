//! Recent ends of transactions, for rejecting offset commits that are still in flight.
//!
//! Before offsets are committed in a transaction, its coordinator confirms that it is open. If it
//! ends after that check, the offsets arrive too late: no marker would ever complete them.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long an end is remembered: far longer than a commit is in flight within a node.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Minimum number of entries before old ones are evicted.
const FEW: usize = 1024;

pub(crate) struct Ended {
    /// Checks made before this time count as stale.
    since: Instant,
    producers: BTreeMap<i64, Instant>,
    clean_at: usize,
}

impl Ended {
    pub(crate) fn since(now: Instant) -> Self {
        Self { since: now, producers: BTreeMap::new(), clean_at: FEW }
    }

    pub(crate) fn note(&mut self, producer_id: i64, now: Instant) {
        if self.producers.len() >= self.clean_at
            && let Some(oldest) = now.checked_sub(REMEMBERED)
        {
            self.producers.retain(|_, at| *at > oldest);
            self.since = self.since.max(oldest);
            self.clean_at = FEW.max(2 * self.producers.len());
        }
        self.producers.insert(producer_id, now);
    }

    /// Returns whether no transaction of the producer has ended since the check at `asked_at`.
    pub(crate) fn none_since(&self, producer_id: i64, asked_at: Instant) -> bool {
        let ended = self.producers.get(&producer_id).copied();
        asked_at > self.since && ended.is_none_or(|at| at < asked_at)
    }
}
