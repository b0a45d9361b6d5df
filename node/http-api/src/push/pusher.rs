//! The worker that pushes one queue's jobs.

use super::Egress;
use super::message::Message;
use super::pace::{Allowance, Attempt, Outcome, Pace};
use super::sender::Sender;
use ottla_broker::share::{PushTarget, QueueOptions, Selection, Worker};
use ottla_proto::v1::{self, Verdict};
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until};
use tokio_util::sync::CancellationToken;

/// For calls to the coordinator.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Backoff after the worker failed, such as for lack of a permission.
const RESTART_BACKOFF: Duration = Duration::from_secs(2);

/// How long the queue's backoff options are cached.
const OPTIONS_LIFETIME: Duration = Duration::from_secs(1);

pub(super) async fn run(egress: Arc<Egress>, target: PushTarget, stop: CancellationToken) {
    while !stop.is_cancelled() {
        let Err(problem) = Box::pin(work(&egress, &target, &stop)).await else { return };
        if !stop.is_cancelled() {
            target.report(Some(format!("cannot push: {problem}")));
        }
        stop.run_until_cancelled(sleep(RESTART_BACKOFF)).await;
    }
}

async fn work(
    egress: &Arc<Egress>,
    target: &PushTarget,
    stop: &CancellationToken,
) -> Result<(), String> {
    let settings = target.settings();
    let sender = Arc::new(Sender::new(Arc::clone(egress), &settings).await?);
    let worker =
        Arc::new(target.worker(Instant::now() + TIMEOUT).await.map_err(|error| error.message)?);
    let concurrency =
        settings.max_concurrency.unwrap_or(ottla_proto::DEFAULT_PUSH_CONCURRENCY) as usize;
    let mut pusher = Pusher {
        target,
        sender,
        worker,
        pace: Pace::new(concurrency, Instant::now()),
        sending: JoinSet::new(),
        aborts: Vec::new(),

        settling: JoinSet::new(),
        options: None,
        problem: None,
    };
    let result = pusher.run(egress, stop).await;
    while let Some(Ok(sent)) = pusher.sending.join_next().await {
        pusher.complete(sent).await;
    }
    pusher.settling.join_all().await;
    pusher.worker.leave(false).await;
    result.map_err(|error| error.message)
}

/// A job's lease, its request, and the result.
type Sent = (v1::Settlement, Attempt, Outcome);

struct Pusher<'a> {
    target: &'a PushTarget,
    sender: Arc<Sender>,
    worker: Arc<Worker>,
    pace: Pace,
    sending: JoinSet<Sent>,
    /// For each request in flight. It is cancelled when the request ends.
    aborts: Vec<(Attempt, CancellationToken)>,

    settling: JoinSet<()>,
    options: Option<(Instant, QueueOptions)>,
    /// As last reported.
    problem: Option<String>,
}

impl Pusher<'_> {
    async fn run(
        &mut self,
        egress: &Egress,
        stop: &CancellationToken,
    ) -> Result<(), ottla_proto::ApiError> {
        let mut catalogs = egress.broker.watch_catalog();
        self.worker.join().await?;
        self.target.report(None);
        let mut taking = JoinSet::new();
        let result = loop {
            let now = Instant::now();
            let (Allowance { jobs, retries, is_probe }, next_change) =
                (self.pace.allowance(now), self.pace.next_change(now));
            let jobs = jobs.max(self.pace.preemptible(now).is_some().into());
            if taking.is_empty() && jobs > 0 {
                let newest = self.pace.prefers_newest(now);
                let skip = if is_probe { rand::random::<u32>() as usize } else { 0 };
                let (worker, selection) = (
                    Arc::clone(&self.worker),
                    Selection { max_retries: Some(retries), skip, newest },
                );
                let deadline =
                    now + if retries == 0 { self.pace.restricted_wait(now) } else { TIMEOUT };
                taking.spawn(Box::pin(async move { worker.poll(jobs, selection, deadline).await }));
            }
            let step = tokio::select! {
                biased;
                () = stop.cancelled() => break Ok(()),
                Some(Ok(sent)) = self.sending.join_next() => {
                    self.complete(sent).await;
                    Ok(())
                }
                Some(Ok(taken)) = taking.join_next() => match taken {
                    Ok(jobs) => self.start(jobs).await,
                    Err(error) => Err(error),
                },
                Some(_) = self.settling.join_next() => Ok(()),
                Some(catalog) = catalogs.changed() => match self.worker.must_rejoin(&catalog) {
                    true => self.worker.join().await,
                    false => self.reauthorize(),
                },
                () = sleep_until(next_change.unwrap_or(now)), if next_change.is_some() => Ok(()),
            };
            if step.is_err() {
                break step;
            }
        };
        taking.shutdown().await;
        result
    }

    fn reauthorize(&self) -> Result<(), ottla_proto::ApiError> {
        self.worker.check_login().and_then(|()| self.worker.reauthorize())
    }

    /// Sends as many jobs as the pace allows by now, and returns the others.
    async fn start(&mut self, jobs: Vec<v1::SharedJob>) -> Result<(), ottla_proto::ApiError> {
        self.reauthorize()?;
        self.worker.mark_delivered(&jobs);
        // The rest of the lease is for the settlement.
        self.pace.lease = Duration::from_millis(self.worker.lease_ms().into());
        let deadline = Instant::now() + self.pace.lease * 2 / 3;
        self.aborts.retain(|(_, abort)| !abort.is_cancelled());
        if let Some(hanging) = self.pace.preemptible(Instant::now()).filter(|_| !jobs.is_empty()) {
            self.aborts.iter().find(|(it, _)| *it == hanging).inspect(|(_, abort)| abort.cancel());
            if let Some(Ok(sent)) = self.sending.join_next().await {
                self.complete(sent).await;
            }
        }
        let mut jobs = jobs.into_iter();
        for job in jobs.by_ref().take(self.pace.allowance(Instant::now()).jobs) {
            let (message, lease) =
                (Message::new(&self.target.group, &job), job.settlement(Verdict::Return));
            let sender = Arc::clone(&self.sender);
            let attempt = Attempt {
                started: Instant::now(),
                is_retry: job.deliveries > 1,
                bytes: message.body.len(),
            };
            self.pace.start(attempt);
            let abort = CancellationToken::new();
            self.aborts.push((attempt, abort.clone()));
            self.sending.spawn(Box::pin(async move {
                let outcome = abort.run_until_cancelled(sender.send(&message, deadline)).await;
                abort.cancel();
                (lease, attempt, outcome.unwrap_or(Outcome::Preempted))
            }));
        }
        self.settle(jobs.map(|job| job.settlement(Verdict::Return)).collect());
        Ok(())
    }

    async fn complete(&mut self, (mut settlement, attempt, outcome): Sent) {
        let jitter = rand::random_range(0.8..1.2);
        self.pace.complete(attempt, &outcome, jitter, Instant::now());
        let (problem, retry_after) = match outcome.clone() {
            Outcome::Accepted => (None, None),
            Outcome::Failed(cause) => (Some(cause), Some(Duration::ZERO)),
            Outcome::Unavailable(cause, retry_after) => (Some(cause), Some(retry_after)),
            Outcome::Preempted => {
                // A job must not die of an attempt that had less than its full time.
                let may_fail = self.options().await.is_some_and(|it| it.max_deliveries > 1);
                settlement.pause_ms = Some(self.worker.lease_ms().into());
                let cause = "the receiver did not respond while other jobs were waiting";
                (Some(cause.to_owned()), may_fail.then_some(Duration::ZERO))
            }
            Outcome::Unreachable(cause) => (Some(cause), None),
            Outcome::Gone => {
                (Some("paused, because the receiver responded with 410 Gone".to_owned()), None)
            }
        };
        if outcome == Outcome::Accepted {
            settlement.set_verdict(Verdict::Accept);
        } else if let Some(retry_after) = retry_after {
            let backoff =
                self.backoff(settlement.deliveries).await.map(|backoff| backoff.mul_f64(jitter));
            settlement.pause_ms =
                backoff.map(|backoff| (backoff.max(retry_after).as_millis() as u64).max(1));
            settlement.set_verdict(Verdict::Release);
            settlement.cause = problem.clone().unwrap_or_default();
        }
        self.settle(vec![settlement]);
        if problem != self.problem {
            self.target.report(problem.as_ref().map(|problem| format!("push: {problem}")));
            self.problem = problem;
        }
        // If this fails, the next job gets the same response.
        if outcome == Outcome::Gone && self.target.pause(Instant::now() + TIMEOUT).await.is_ok() {
            tracing::warn!(queue = %self.target.group, "paused a push after the response 410");
        }
    }

    /// The queue's backoff after this many deliveries. `None` leaves it to the coordinator.
    async fn backoff(&mut self, deliveries: u32) -> Option<Duration> {
        Some(Duration::from_millis(self.options().await?.pause_ms(deliveries.try_into().ok()?)))
    }

    async fn options(&mut self) -> Option<QueueOptions> {
        if self.options.is_none_or(|(at, _)| at.elapsed() > OPTIONS_LIFETIME) {
            let options = self.target.options(Instant::now() + OPTIONS_LIFETIME).await.ok()?;
            self.options = Some((Instant::now(), options));
        }
        Some(self.options?.1)
    }

    /// If this fails, the leases expire and the jobs are sent again.
    fn settle(&mut self, settlements: Vec<v1::Settlement>) {
        if !settlements.is_empty() {
            let worker = Arc::clone(&self.worker);
            self.settling.spawn(Box::pin(async move { drop(worker.settle(settlements, 0).await) }));
        }
    }
}
