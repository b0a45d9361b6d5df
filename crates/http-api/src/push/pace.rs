//! How many requests a receiver gets, and for which jobs. Pure.
//!
//! A response does not say whether the receiver or the job is at fault. So first attempts and retries
//! have separate backoffs, and after several failures in a row, random jobs probe the receiver.

use std::time::Duration;
use tokio::time::Instant;

/// Failures in a row that suggest an outage.
const OUTAGE_FAILURES: u32 = 4;

/// The backoff between probes with a job, which each use up a delivery.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(5);

/// The backoff while no connection succeeds.
const FIRST_CONNECT_BACKOFF: Duration = Duration::from_secs(1);
const MAX_CONNECT_BACKOFF: Duration = Duration::from_secs(60);

const MAX_RETRY_AFTER: Duration = Duration::from_secs(3_600);

/// An older request may hang because of its job, and counts only against the maximum concurrency.
const SLOW_REQUEST: Duration = Duration::from_millis(500);

/// No more jobs are taken while the bodies in flight have this size.
const IN_FLIGHT_BYTES: usize = 16 * 1024 * 1024;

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

/// A request in flight.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Attempt {
    pub(super) started: Instant,
    pub(super) is_retry: bool,
    pub(super) bytes: usize,
}

/// The requests that may start.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) struct Allowance {
    pub(super) jobs: usize,
    /// How many of them may be retries.
    pub(super) retries: usize,
    /// The jobs that are first in line may be the cause of the failures.
    pub(super) is_probe: bool,
}

#[derive(Clone, Copy)]
struct Backoff {
    failures: u32,
    resume_at: Instant,
}

pub(super) struct Pace {
    max_concurrency: usize,
    /// Grows with each success, and halves with each failed first attempt.
    concurrency: usize,
    in_flight: Vec<Attempt>,
    /// For the receiver as a whole.
    receiver: Backoff,
    first_attempts: Backoff,
    retries: Backoff,
}

impl Pace {
    pub(super) fn new(max_concurrency: usize, now: Instant) -> Self {
        let none = Backoff { failures: 0, resume_at: now };
        Self {
            max_concurrency,
            concurrency: 1,
            in_flight: Vec::new(),
            receiver: none,
            first_attempts: none,
            retries: none,
        }
    }

    pub(super) fn allowance(&self, now: Instant) -> Allowance {
        let free = |counts: &dyn Fn(&&Attempt) -> bool, requests: usize, bytes: usize| {
            let attempts = || self.in_flight.iter().filter(counts);
            let has_memory = attempts().map(|it| it.bytes).sum::<usize>() < bytes;
            if has_memory { requests.saturating_sub(attempts().count()) } else { 0 }
        };
        let limit = |backoff: Backoff, requests: usize| match backoff.failures {
            _ if now < backoff.resume_at => 0,
            OUTAGE_FAILURES.. => 1,
            _ => requests,
        };
        let concurrency = limit(self.receiver, self.concurrency)
            .min(limit(self.first_attempts, self.concurrency));
        let jobs = free(&|_| true, self.max_concurrency, IN_FLIGHT_BYTES).min(free(
            &|it| now < it.started + SLOW_REQUEST,
            concurrency,
            usize::MAX,
        ));
        // Retries that hang leave half of everything to other jobs.
        let retries = free(
            &|it| it.is_retry,
            limit(self.retries, self.max_concurrency.div_ceil(2)),
            IN_FLIGHT_BYTES / 2,
        );
        let is_probe = self.first_attempts.failures >= OUTAGE_FAILURES
            || retries > 0 && self.retries.failures >= OUTAGE_FAILURES;
        Allowance { jobs, retries: retries.min(jobs), is_probe }
    }

    /// When the allowance may grow, even if no request completes.
    pub(super) fn next_change(&self, now: Instant) -> Option<Instant> {
        let backoffs = [self.receiver, self.first_attempts, self.retries].map(|it| it.resume_at);
        self.in_flight
            .iter()
            .map(|it| it.started + SLOW_REQUEST)
            .chain(backoffs)
            .filter(|at| *at > now)
            .min()
    }

    /// How long a take without retries may wait: about as long as a retry in flight still takes.
    pub(super) fn restricted_wait(&self, now: Instant) -> Duration {
        let ages = self.in_flight.iter().filter(|it| it.is_retry).map(|it| now - it.started);
        ages.min().unwrap_or(SLOW_REQUEST).clamp(Duration::from_millis(5), SLOW_REQUEST)
    }

    pub(super) fn start(&mut self, attempt: Attempt) {
        self.in_flight.push(attempt);
    }

    /// `jitter` is a random factor near 1.
    pub(super) fn complete(
        &mut self,
        attempt: Attempt,
        outcome: &Outcome,
        jitter: f64,
        now: Instant,
    ) {
        if let Some(index) = self.in_flight.iter().position(|it| *it == attempt) {
            self.in_flight.swap_remove(index);
        }
        let after = |first: Duration, doublings: u32, max| {
            now + (first * (1 << doublings.min(16))).min(max).mul_f64(jitter)
        };
        if matches!(outcome, Outcome::Unreachable(_) | Outcome::Gone) {
            self.concurrency = 1;
            // Requests that were in flight together count as one failure.
            if now >= self.receiver.resume_at {
                self.receiver.resume_at =
                    after(FIRST_CONNECT_BACKOFF, self.receiver.failures, MAX_CONNECT_BACKOFF);
                self.receiver.failures += 1;
            }
            return;
        }
        self.receiver.failures = 0;
        if *outcome == Outcome::Accepted {
            self.concurrency = self.max_concurrency.min(self.concurrency + 1);
            (self.first_attempts, self.retries.failures) =
                (Backoff { failures: 0, resume_at: now }, 0);
            if self.max_concurrency > 1 {
                self.retries.resume_at = now;
            }
            return;
        }
        if !attempt.is_retry {
            self.concurrency = self.concurrency.div_ceil(2);
        } else if self.max_concurrency == 1 {
            // A single request cannot be halved, so its time is.
            self.retries.resume_at = now + (now - attempt.started);
        }
        if let Outcome::Unavailable(_, retry_after) = outcome {
            let paused = if attempt.is_retry { &mut self.retries } else { &mut self.receiver };
            paused.resume_at = paused.resume_at.max(now + *retry_after);
            let backoff =
                if attempt.is_retry { &mut self.retries } else { &mut self.first_attempts };
            backoff.failures += u32::from(
                backoff.failures < OUTAGE_FAILURES || attempt.started >= backoff.resume_at,
            );
            if let Some(doublings) = backoff.failures.checked_sub(OUTAGE_FAILURES) {
                backoff.resume_at =
                    backoff.resume_at.max(after(FIRST_BACKOFF, doublings, MAX_BACKOFF));
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const BAD_GATEWAY: Outcome = Outcome::Unavailable(String::new(), Duration::ZERO);

    fn send(pace: &mut Pace, is_retry: bool, outcome: &Outcome, now: Instant) {
        let attempt = Attempt { started: now, is_retry, bytes: 1 };
        pace.start(attempt);
        pace.complete(attempt, outcome, 1.0, now);
    }

    fn warm(now: Instant) -> Pace {
        let mut pace = Pace::new(8, now);
        (0..20).for_each(|_| send(&mut pace, false, &Outcome::Accepted, now));
        pace
    }

    #[test]
    fn an_outage_is_probed_with_one_request_and_a_growing_backoff() {
        for (outcome, backoffs) in [
            (
                Outcome::Unreachable(String::new()),
                [1_000, 2_000, 4_000, 8_000, 16_000, 32_000, 60_000],
            ),
            (BAD_GATEWAY, [100, 200, 400, 800, 1_600, 3_200, 5_000]),
        ] {
            let mut now = Instant::now();
            let mut pace = warm(now);
            for ms in backoffs {
                (0..5).for_each(|_| send(&mut pace, false, &outcome, now));
                assert_eq!(pace.allowance(now).jobs, 0);
                assert_eq!(pace.next_change(now), Some(now + Duration::from_millis(ms)));
                now += Duration::from_millis(ms);
                assert_eq!(
                    pace.allowance(now),
                    Allowance { jobs: 1, retries: 1, is_probe: outcome == BAD_GATEWAY }
                );
            }
            send(
                &mut pace,
                false,
                &Outcome::of_status(http::StatusCode::TOO_MANY_REQUESTS, Duration::MAX),
                now,
            );
            assert_eq!(pace.allowance(now + MAX_RETRY_AFTER - SLOW_REQUEST).jobs, 0);
            assert_eq!(pace.allowance(now + MAX_RETRY_AFTER).jobs, 1);
        }
    }

    #[test]
    fn retries_that_fail_or_hang_leave_room_for_other_jobs() {
        let now = Instant::now();
        let (mut failing, mut hanging) = (warm(now), warm(now));
        (0..100).for_each(|_| send(&mut failing, true, &BAD_GATEWAY, now));
        send(&mut failing, true, &Outcome::Unavailable(String::new(), MAX_RETRY_AFTER), now);
        assert_eq!(failing.allowance(now), Allowance { jobs: 8, retries: 0, is_probe: false });
        (0..4).for_each(|_| hanging.start(Attempt { started: now, is_retry: true, bytes: 1 }));
        assert_eq!(hanging.allowance(now), Allowance { jobs: 4, retries: 0, is_probe: false });
    }

    #[test]
    fn a_request_that_hangs_does_not_stop_a_new_push() {
        let now = Instant::now();
        let mut pace = Pace::new(8, now);
        pace.start(Attempt { started: now, is_retry: false, bytes: 1 });
        assert_eq!([now, now + SLOW_REQUEST].map(|at| pace.allowance(at).jobs), [0, 1]);
    }
}
