//! Batches in flight. A batch may depend on earlier ones, so they complete in order.

use super::batch::{Response, WriteBatch};
use super::failures::Failures;
use super::leader_log::LeaderLog;
use super::shard::{Reload, Shard};
use super::stopped;
use super::writer::Confirmation;
use futures::FutureExt as _;
use futures::future::{pending, ready};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use std::collections::VecDeque;
use std::sync::Arc;
use tokio_util::task::AbortOnDropHandle;

/// Behind a batch with this many responses, the next one waits and grows: under load, fewer writes
/// are worth more than earlier ones.
const MANY_RESPONSES: usize = 16;

type Outcome = Result<(), ApiError>;

struct InFlight {
    outcome: Confirmation,
    responses: Vec<Response>,
    has_records: bool,
    changes_state: bool,
}

pub(super) struct Pipeline {
    log: LeaderLog,
    depth: usize,
    batches: VecDeque<InFlight>,
    /// A change may not have been written, so whatever was decided after it is invalid.
    is_lost: bool,
    failures: Arc<Failures>,
}

impl Pipeline {
    pub(super) fn new(log: LeaderLog, depth: usize, failures: Arc<Failures>) -> Self {
        Self { log, depth, batches: VecDeque::new(), is_lost: false, failures }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.batches.is_empty()
    }

    pub(super) fn is_full(&self) -> bool {
        let is_large = |batch: &InFlight| batch.responses.len() >= MANY_RESPONSES;
        self.batches.len() >= self.depth || self.batches.back().is_some_and(is_large)
    }

    /// Appends a batch to the log or, if it has no records, starts confirming leadership.
    pub(super) async fn submit(
        &mut self,
        shard: &mut impl Shard,
        batch: WriteBatch,
    ) -> Result<(), Reload> {
        let has_records = batch.has_records();
        let WriteBatch { mut log_batches, responses, changes_state, .. } = batch;
        let outcome = if let Some(last) = log_batches.pop() {
            let log = &self.log;
            let append = async {
                // Each is committed before the next is appended, so a failure leaves a prefix.
                for records in log_batches {
                    log.write(records).await?;
                }
                log.append(last).await
            };
            match append.await {
                Ok(commit) => self.drive(commit),
                Err(error) => {
                    shard.completed(false);
                    return self.respond(responses, changes_state, Err(error));
                }
            }
        } else if responses.is_empty() {
            return Ok(());
        } else if batch.confirm_leadership {
            self.drive(self.log.writer.confirm_leadership(self.log.epoch))
        } else {
            ready(Ok(())).boxed()
        };
        self.batches.push_back(InFlight { outcome, responses, has_records, changes_state });
        Ok(())
    }

    /// With pipelining, runs the future as a task. If it were polled only between batches, it
    /// could hold a lock that the next batch waits for.
    fn drive(&self, outcome: Confirmation) -> Confirmation {
        if self.depth == 1 {
            return outcome;
        }
        let task = AbortOnDropHandle::new(tokio::spawn(outcome));
        task.map(|joined| joined.unwrap_or_else(|_| Err(stopped()))).boxed()
    }

    /// Waits for the outcome of the oldest batch, which must then be passed to [`Self::complete`].
    /// Cancel safe.
    pub(super) async fn oldest(&mut self) -> Outcome {
        match self.batches.front_mut() {
            Some(batch) => (&mut batch.outcome).await,
            None => pending().await,
        }
    }

    /// Sends the responses of the oldest batch.
    pub(super) async fn complete(
        &mut self,
        shard: &mut impl Shard,
        mut outcome: Outcome,
    ) -> Result<(), Reload> {
        let Some(batch) = self.batches.pop_front() else { return Ok(()) };
        // Without a metadata quorum, the partition's own replicas can still confirm leadership.
        if !batch.has_records
            && outcome.as_ref().is_err_and(|error| error.reason != R::NotLeader)
            && let Some(probe) = shard.leadership_probe()
        {
            outcome = self.log.write(vec![probe]).await;
        }
        shard.completed(outcome.is_ok());
        self.respond(batch.responses, batch.changes_state, outcome)
    }

    /// Completes all batches after their shard is gone, and returns whether every change was
    /// written. A committed batch is valid regardless: all batches before it are committed too.
    pub(super) async fn drain(mut self) -> bool {
        while let Some(batch) = self.batches.pop_front() {
            let mut outcome = batch.outcome.await;
            if self.is_lost && !batch.has_records {
                outcome = Err(ApiError::new(R::NotLeader, "an earlier write failed"));
            }
            let _ = self.respond(batch.responses, batch.changes_state, outcome);
        }
        !self.is_lost
    }

    fn respond(
        &mut self,
        responses: Vec<Response>,
        changes_state: bool,
        outcome: Outcome,
    ) -> Result<(), Reload> {
        let LeaderLog { writer, topic, id, .. } = &self.log;
        let outcome = outcome.map_err(|error| {
            tracing::warn!(topic, partition = %id, %error, "a coordinator's batch failed");
            self.failures.record(id.index, &error);
            if error.reason == R::NotLeader { writer.not_coordinator() } else { error }
        });
        responses.into_iter().for_each(|respond| respond(&outcome));
        self.is_lost |= changes_state && outcome.is_err();
        if self.is_lost { Err(Reload) } else { Ok(()) }
    }
}
