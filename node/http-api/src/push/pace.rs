//! How many requests a receiver gets, and for which jobs. Pure.
//!
//! A response does not say whether the receiver or the job is at fault. So first attempts and retries
//! have separate backoffs, and after several failures in a row, the newest job and a random one take
//! turns to probe the receiver. If requests hang in all slots, one of them is aborted for such a probe.

use std::time::Duration;
use tokio::time::Instant;

/// Failures in a row that suggest an outage.
const OUTAGE_FAILURES: u32 = 4;

/// The backoff between probes with a job, which each use up a delivery.
const FIRST_BACKOFF: Duration = Duration::from_millis(100);
const MAX_BACKOFF: Duration = Duration::from_secs(2);

/// How long the newest jobs go first after a successful probe.
const NEWEST_FIRST: Duration = Duration::from_secs(2);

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
    /// The request was aborted to free its slot.
    Preempted,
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
    /// First attempts that have failed in a row, with any status.
    failures: u32,
    newest_until: Instant,
    /// The slowest of the recent successes.
    latency: Duration,
    pub(super) lease: Duration,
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
            failures: 0,
            newest_until: now,
            latency: Duration::ZERO,
            lease: Duration::MAX,
        }
    }

    /// From when a request counts as hanging.
    fn overdue_at(&self, attempt: &Attempt) -> Option<Instant> {
        attempt.started.checked_add((self.lease / 8).max(2 * self.latency).max(SLOW_REQUEST))
    }

    fn is_overdue(&self, attempt: &Attempt, now: Instant) -> bool {
        self.overdue_at(attempt).is_some_and(|at| at <= now)
    }

    /// Whether the next job should be the newest, because those that are first in line fail or hang.
    pub(super) fn prefers_newest(&self, now: Instant) -> bool {
        let hanging = self.in_flight.iter().filter(|it| !it.is_retry && self.is_overdue(it, now));
        hanging.count() >= self.max_concurrency.div_ceil(4)
            || match self.failures {
                OUTAGE_FAILURES.. => self.failures.is_multiple_of(2),
                _ => now < self.newest_until,
            }
    }

    /// The request to abort if a new job waits. Retries always get their full time.
    pub(super) fn preemptible(&self, now: Instant) -> Option<Attempt> {
        let youngest = self.in_flight.iter().rfind(|it| !it.is_retry)?;
        let is_full = self.in_flight.len() >= self.max_concurrency.max(2);
        (is_full && self.is_overdue(youngest, now)).then_some(*youngest)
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
            .chain(self.in_flight.iter().filter_map(|it| self.overdue_at(it)))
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
            self.in_flight.remove(index);
        }
        if *outcome == Outcome::Preempted {
            return;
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
            self.latency = (now - attempt.started).max(self.latency.mul_f64(0.99));
            if !attempt.is_retry && std::mem::take(&mut self.failures) >= OUTAGE_FAILURES {
                self.newest_until = now + NEWEST_FIRST;
            }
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
            self.failures = self.failures.wrapping_add(1);
        } else if self.max_concurrency == 1 {
            // A single request cannot be halved, so its time is.
            self.retries.resume_at = now + (now - attempt.started);
        }
        if let Outcome::Unavailable(_, retry_after) = outcome {
            // The limit may be that of one tenant, so new jobs still probe the receiver.
            if attempt.is_retry {
                self.retries.resume_at = self.retries.resume_at.max(now + *retry_after);
            } else if !retry_after.is_zero() {
                self.first_attempts.failures =
                    self.first_attempts.failures.max(OUTAGE_FAILURES - 1);
                self.failures = self.failures.max(OUTAGE_FAILURES);
            }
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
            (BAD_GATEWAY, [100, 200, 400, 800, 1_600, 2_000, 2_000]),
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
                true,
                &Outcome::of_status(http::StatusCode::TOO_MANY_REQUESTS, Duration::MAX),
                now,
            );
            assert_eq!(pace.allowance(now + MAX_RETRY_AFTER - SLOW_REQUEST).retries, 0);
            assert_eq!(pace.allowance(now + MAX_RETRY_AFTER).retries, 1);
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
    fn a_receiver_that_is_known_to_be_slow_is_not_preempted() {
        let (now, seconds) = (Instant::now(), Duration::from_secs);
        let mut pace = Pace { lease: seconds(32), ..warm(now) };
        let attempt = Attempt { started: now, is_retry: false, bytes: 1 };
        (0..8).for_each(|_| pace.start(attempt));
        assert_eq!([3, 4].map(|it| pace.preemptible(now + seconds(it))), [None, Some(attempt)]);
        pace.complete(attempt, &Outcome::Accepted, 1.0, now + seconds(10));
        pace.start(attempt);
        assert_eq!(pace.preemptible(now + seconds(19)), None);
    }

    #[test]
    fn a_request_that_hangs_does_not_stop_a_new_push() {
        let now = Instant::now();
        let mut pace = Pace::new(8, now);
        pace.start(Attempt { started: now, is_retry: false, bytes: 1 });
        assert_eq!([now, now + SLOW_REQUEST].map(|at| pace.allowance(at).jobs), [0, 1]);
    }
}
