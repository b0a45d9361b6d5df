//! Periodic work that only the active controller's node does.

use crate::{Result, Tier};
use ottla_metadata::records::BucketClaim;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How soon a new controller notices its role, and first retries a failure.
const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) struct Schedule<'a> {
    tier: &'a Tier,
    work: &'static str,
    interval: Duration,
    backoff: Duration,
    next: Instant,
}

impl<'a> Schedule<'a> {
    pub(crate) fn new(tier: &'a Tier, work: &'static str, interval: Duration) -> Self {
        Self { tier, work, interval, backoff: POLL_INTERVAL, next: Instant::now() }
    }

    /// Waits until the work is due and this node may do it.
    pub(crate) async fn due(&mut self) -> BucketClaim {
        loop {
            sleep(POLL_INTERVAL.min(self.interval / 4)).await;
            match self.tier.verified_claim() {
                Ok(claim) if self.tier.is_controller() => {
                    if Instant::now() >= self.next {
                        return claim;
                    }
                }
                _ => self.tier.report(self.work, Ok(())),
            }
        }
    }

    pub(crate) fn done(&mut self, result: Result<()>) {
        let wait = if result.is_ok() { self.interval } else { self.backoff.min(self.interval) };
        self.backoff = if result.is_ok() { POLL_INTERVAL } else { 2 * wait };
        self.next = Instant::now() + wait;
        self.tier.report(self.work, result);
    }
}
