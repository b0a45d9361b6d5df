//! When producers' transactions ended, as far as a commit of their offsets may still be on its way.
//!
//! Before offsets are committed in a transaction, its coordinator is asked whether it is open. If
//! it ends meanwhile, they come too late: nothing would end them any more.

use std::collections::BTreeMap;
use std::time::Duration;
use tokio::time::Instant;

/// How long an end is remembered: far longer than a commit is on its way on one node.
const REMEMBERED: Duration = Duration::from_secs(60);

/// Ends that are remembered before the old ones among them are looked for.
const FEW: usize = 1024;

pub(crate) struct Ended {
    /// What was asked before this moment counts as too late.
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

    /// Whether no transaction of the producer has ended since its coordinator was asked.
    pub(crate) fn none_since(&self, producer_id: i64, asked_at: Instant) -> bool {
        let ended = self.producers.get(&producer_id).copied();
        asked_at > self.since && ended.is_none_or(|at| at < asked_at)
    }
}
