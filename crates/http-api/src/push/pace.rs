//! How many requests a receiver gets. Concurrency grows with each success and halves with each
//! failure. During an outage one request probes at a time, with a growing backoff. Pure.

use std::time::Duration;
use tokio::time::Instant;

const FIRST_BACKOFF: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(60);
pub(super) const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);

/// The result of a request.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) enum Outcome {
    Accepted,
    /// The receiver failed on this job.
    Failed(String),
    /// The receiver is overloaded or down, and may have named a backoff.
    Unavailable(String, Duration),
    /// Nothing was sent.
    Unreachable(String),
    /// The receiver wants no more requests.
    Gone,
}

impl Outcome {
    pub(super) fn of_status(status: http::StatusCode, retry_after: Duration) -> Self {
        let cause = format!("the receiver responded with {status}");
        match status.as_u16() {
            200..300 => Self::Accepted,
            410 => Self::Gone,
            429 | 502..=504 => Self::Unavailable(cause, retry_after.min(MAX_RETRY_AFTER)),
            _ => Self::Failed(cause),
        }
    }
}

pub(super) struct Pace {
    max_concurrency: usize,
    concurrency: usize,
    backoff: Duration,
    pub(super) resume_at: Instant,
}

impl Pace {
    pub(super) fn new(max_concurrency: usize, now: Instant) -> Self {
        Self { max_concurrency, concurrency: 1, backoff: Duration::ZERO, resume_at: now }
    }

    /// How many more requests may start.
    pub(super) fn available(&self, in_flight: usize, now: Instant) -> usize {
        if now < self.resume_at { 0 } else { self.concurrency.saturating_sub(in_flight) }
    }

    /// `jitter` is a random factor near 1.
    pub(super) fn record(&mut self, outcome: &Outcome, jitter: f64, now: Instant) {
        let retry_after = match outcome {
            Outcome::Accepted => {
                (self.concurrency, self.backoff) =
                    (self.max_concurrency.min(self.concurrency + 1), Duration::ZERO);
                return;
            }
            Outcome::Failed(_) => return self.concurrency = (self.concurrency / 2).max(1),
            Outcome::Unavailable(_, retry_after) => *retry_after,
            Outcome::Unreachable(_) | Outcome::Gone => Duration::ZERO,
        };
        self.concurrency = 1;
        // Requests that were in flight together count as one failure.
        if now >= self.resume_at {
            self.backoff = (self.backoff * 2).clamp(FIRST_BACKOFF, MAX_BACKOFF);
            self.resume_at = now + self.backoff.mul_f64(jitter);
        }
        self.resume_at = self.resume_at.max(now + retry_after);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_is_probed_with_one_request_and_a_growing_backoff() {
        let mut now = Instant::now();
        let (mut pace, down) = (Pace::new(8, now), Outcome::Unreachable(String::new()));
        (0..20).for_each(|_| pace.record(&Outcome::Accepted, 1.0, now));
        assert_eq!(pace.available(3, now), 5);
        pace.record(&Outcome::Failed(String::new()), 1.0, now);
        assert_eq!(pace.available(0, now), 4);
        for seconds in [1, 2, 4, 8, 16, 32, 60, 60] {
            (0..3).for_each(|_| pace.record(&down, 1.0, now));
            assert_eq!((pace.available(0, now), (pace.resume_at - now).as_secs()), (0, seconds));
            now = pace.resume_at;
            assert_eq!(pace.available(0, now), 1);
        }
        pace.record(&Outcome::Accepted, 1.0, now);
        pace.record(
            &Outcome::of_status(http::StatusCode::TOO_MANY_REQUESTS, Duration::MAX),
            1.0,
            now,
        );
        assert_eq!(pace.resume_at - now, MAX_RETRY_AFTER);
    }
}
