//! Requests that are due at even times, whether earlier ones are answered or not.

use anyhow::Context as _;
use std::fmt::Display;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout};

/// Longest wait for one answer.
const PATIENCE: Duration = Duration::from_secs(30);

/// The measured time.
#[derive(Clone, Copy)]
pub(super) struct Window {
    pub(super) from: Instant,
    pub(super) until: Instant,
}

/// What was measured.
#[derive(Default)]
pub(super) struct Outcome {
    /// From when a request was due to its answer.
    pub(super) latencies: Vec<Duration>,
    /// How late the last request began. It grows if the cluster does not keep up.
    pub(super) latest_start: Duration,
    pub(super) failures: Vec<String>,
}

/// The requests of one task.
pub(super) struct Rounds {
    window: Window,
    interval: Duration,
    due: Instant,
    pub(super) outcome: Outcome,
}

impl Window {
    /// Requests that are due from `first` on until the end.
    pub(super) fn every(self, interval: Duration, first: Instant) -> Rounds {
        Rounds { window: self, interval, due: first, outcome: Outcome::default() }
    }
}

impl Rounds {
    /// Waits until a request is due. False: there is none any more.
    pub(super) async fn wait(&self) -> bool {
        sleep_until(self.due.min(self.window.until)).await;
        self.due < self.window.until
    }

    /// Carries out the request that is due.
    pub(super) async fn ask<E: Display>(&mut self, request: impl Future<Output = Result<(), E>>) {
        let started = Instant::now();
        let answer = timeout(PATIENCE, request).await;
        if self.due >= self.window.from {
            self.outcome.latest_start = started - self.due;
            match answer {
                Ok(Ok(())) => self.outcome.latencies.push(self.due.elapsed()),
                Ok(Err(error)) => self.outcome.failures.push(error.to_string()),
                Err(_) => self.outcome.failures.push(format!("no response within {PATIENCE:?}")),
            }
        }
        self.due += self.interval;
    }
}

impl Outcome {
    /// That of all tasks together.
    pub(super) async fn of_all(mut tasks: JoinSet<Self>) -> anyhow::Result<Self> {
        let mut all = Self::default();
        while let Some(one) = tasks.join_next().await {
            let one = one.context("a task failed")?;
            all.latencies.extend(one.latencies);
            all.latest_start = all.latest_start.max(one.latest_start);
            all.failures.extend(one.failures);
        }
        Ok(all)
    }
}
