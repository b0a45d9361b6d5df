//! `Work`: a stream of jobs, never more than the worker's credit, and of what became of them.
//!
//! Jobs are taken and settled by tasks of their own: a future that is not polled while a slow
//! worker is waited for could hold what the rest of the node needs.

use super::{MAX_TOPICS, ShareGroups, partition_of};
use crate::access::Caller;
use crate::shares::Worker;
use futures::FutureExt as _;
use ottla_access::{Operation, Resource};
use ottla_coordinator::shares::{Handed, Leased};
use ottla_coordinator::{Settlement, ShareCoordinator, Taken, read_verdict};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, MAX_BATCH_BYTES};
use prost::Message as _;
use std::collections::BTreeSet;
use std::pin::pin;
use std::sync::Arc;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

/// Messages that may wait for the worker to read them.
const ANSWER_QUEUE: usize = 16;

/// Bytes of jobs in one message, except for a single larger one.
const MESSAGE_BYTES: usize = MAX_BATCH_BYTES / 8;

/// Most jobs that a worker may have credit for.
const MAX_CREDIT: usize = 10_000;

/// Settlements that may wait for their answers. Further messages are not read until some have one.
const MAX_SETTLING: usize = 1_000;

type Sender = mpsc::Sender<Result<v1::WorkResponse, Status>>;

pub(super) fn serve(
    groups: ShareGroups,
    caller: Caller,
    (client_id, host): (String, String),
    mut requests: Streaming<v1::WorkRequest>,
) -> ReceiverStream<Result<v1::WorkResponse, Status>> {
    let (answers, receiver) = mpsc::channel(ANSWER_QUEUE);
    tokio::spawn(async move {
        let begun = async {
            let Some(first) = requests.message().await? else { return Ok(None) };
            let (group, topics) = start(&groups, &caller, first.start.as_ref())?;
            let worker =
                Worker::new(groups.shares.clone(), caller, &group, topics, client_id, host);
            Ok::<_, Status>(Some((first, group, Arc::new(worker))))
        };
        let (first, group, worker) = match begun.await {
            Ok(Some(begun)) => begun,
            Ok(None) => return,
            // If this fails, the client is gone.
            Err(status) => return drop(answers.send(Err(status)).await),
        };
        let stop = groups.context.stop.clone();
        let stream = Stream { groups: &groups, group: &group, worker: &worker, answers: &answers };
        let ended = tokio::select! {
            ended = stream.run(first, requests) => ended,
            () = stop.cancelled() => {
                Err(ApiError::new(R::ShuttingDown, "the node is shutting down").into())
            }
            () = answers.closed() => Ok(()),
        };
        let expired = worker.caller.check_login().err().filter(ApiError::is_token_expired);
        let ended = match &expired {
            // Without details, because workers of earlier releases reconnect after this status,
            // but not after AUTHENTICATION_FAILED.
            Some(error) => ended.map_err(|_| Status::unavailable(&error.message)),
            None => ended,
        };
        let report = async move {
            if let Err(status) = ended {
                let _gone = answers.send(Err(status)).await;
            }
        };
        // If this node stops or the token expired, the worker keeps its jobs for its next stream.
        let leave = async {
            if !stop.is_cancelled() {
                worker.return_undelivered(0).await;
                worker.leave(expired.is_some()).await;
            }
        };
        // A client that does not read must not delay the release of its jobs.
        tokio::join!(report, leave);
    });
    ReceiverStream::new(receiver)
}

/// The group and the topics of a worker that may have them.
fn start(
    groups: &ShareGroups,
    caller: &Caller,
    start: Option<&v1::WorkStart>,
) -> Result<(String, BTreeSet<String>), ApiError> {
    let invalid = |message: String| ApiError::new(R::InvalidRequest, message);
    let missing = || invalid("the first message must carry `start`".to_owned());
    let v1::WorkStart { group, topics } = start.ok_or_else(missing)?;
    groups.check(caller, Operation::Read, group)?;
    if !(1..=MAX_TOPICS).contains(&topics.len()) {
        return Err(invalid(format!("{} topics, expected 1 to {MAX_TOPICS}", topics.len())));
    }
    topics.iter().try_for_each(|topic| caller.may(Operation::Read, Resource::topic(topic)))?;
    Ok((group.clone(), topics.iter().cloned().collect()))
}

struct Stream<'a> {
    groups: &'a ShareGroups,
    group: &'a str,
    worker: &'a Arc<Worker>,
    answers: &'a Sender,
}

impl Stream<'_> {
    async fn run(
        &self,
        first: v1::WorkRequest,
        mut requests: Streaming<v1::WorkRequest>,
    ) -> Result<(), Status> {
        let mut images = self.groups.context.metadata.images();
        images.mark_unchanged();
        self.worker.join().await?;
        let mut lease_ms = self.worker.lease_ms();
        let header = self.groups.context.header();
        let coordinator = self.coordinator();
        let hello = v1::WorkResponse { header, lease_ms, coordinator, ..Default::default() };
        if !self.tell(hello).await {
            return Ok(());
        }
        let mut credit = 0;
        // One at a time, or a settlement does it.
        let mut taking = JoinSet::new();
        let mut settling = JoinSet::new();
        let mut settling_takes = false;
        let mut next = Some(first);
        // A worker that has closed its side still hears what became of its last jobs.
        let mut open = true;
        let mut revoked = pin!(self.worker.caller.revoked(|| self.worker.authorize()));
        loop {
            if let Some(request) = next.take() {
                credit = MAX_CREDIT.min(credit + request.add_credit as usize);
                if !request.settlements.is_empty() {
                    let image = self.groups.context.metadata.image();
                    let may_take =
                        taking.is_empty() && !settling_takes && !self.worker.is_throttled();
                    let take = if may_take { credit } else { 0 };
                    settling_takes |= take > 0;
                    let settle = settle(Arc::clone(self.worker), image, request.settlements, take);
                    // Boxed: the runtime moves a future of kilobytes several times.
                    settling.spawn(settle.boxed());
                }
            }
            if !open && settling.is_empty() {
                return Ok(());
            }
            if taking.is_empty() && !settling_takes && credit > 0 && open {
                let worker = Arc::clone(self.worker);
                taking.spawn(async move { worker.take(credit).await }.boxed());
            }
            let (mut answer, mut outcomes) = (v1::WorkResponse::default(), Vec::new());
            tokio::select! {
                error = &mut revoked => return self.reject(error, taking, settling, outcomes).await,
                Some(taken) = taking.join_next() => answer.jobs = ended(taken)?,
                Some(settled) = settling.join_next() => outcomes.push(ended(settled)),
                request = requests.message(), if open && settling.len() < MAX_SETTLING => {
                    next = request?;
                    open = next.is_some();
                }
                Ok(()) = images.changed() => {
                    let image = Arc::clone(&images.borrow_and_update());
                    if self.worker.is_behind(&image) {
                        self.worker.join().await?;
                    }
                }
            }
            // Jobs or a request may be ready in the same instant as the revocation.
            if let Err(error) = self.worker.authorize() {
                return self.reject(error, taking, settling, outcomes).await;
            }
            outcomes.extend(std::iter::from_fn(|| settling.try_join_next()).map(ended));
            for Outcome { settled, taken } in outcomes {
                answer.settled.extend(settled);
                let Some(taken) = taken else { continue };
                settling_takes = false;
                let worker = Arc::clone(self.worker);
                let mut reading = async move { worker.with_records(taken).await }.boxed();
                // Mostly the records are in memory, and go with what became of the last jobs.
                match reading.as_mut().now_or_never() {
                    Some(jobs) => answer.jobs.extend(jobs?),
                    None => _ = taking.spawn(reading),
                }
            }
            if !answer.jobs.is_empty() {
                self.worker.mark_delivered(&answer.jobs);
            }
            credit = credit.saturating_sub(answer.jobs.len());
            if lease_ms != self.worker.lease_ms() {
                lease_ms = self.worker.lease_ms();
                answer.lease_ms = lease_ms;
            }
            if !self.send(answer).await {
                return Ok(());
            }
        }
    }

    /// Ends the stream with `error`, after the responses to the settlements in flight.
    async fn reject(
        &self,
        error: ApiError,
        mut taking: JoinSet<Result<Vec<v1::SharedJob>, ApiError>>,
        settling: JoinSet<Outcome>,
        mut outcomes: Vec<Outcome>,
    ) -> Result<(), Status> {
        taking.shutdown().await;
        outcomes.extend(settling.join_all().await);
        let settled = outcomes.into_iter().flat_map(|outcome| outcome.settled).collect();
        self.send(v1::WorkResponse { settled, ..Default::default() }).await;
        Err(error.into())
    }

    /// False: the worker is gone.
    async fn tell(&self, response: v1::WorkResponse) -> bool {
        self.answers.send(Ok(response)).await.is_ok()
    }

    /// Sends an answer, in several messages if its jobs are large. False: the worker is gone.
    async fn send(&self, mut answer: v1::WorkResponse) -> bool {
        let (all, mut bytes) = (std::mem::take(&mut answer.jobs), 0);
        for job in all {
            let size = job.encoded_len();
            if bytes + size > MESSAGE_BYTES && !answer.jobs.is_empty() {
                bytes = 0;
                if !self.tell(std::mem::take(&mut answer)).await {
                    return false;
                }
            }
            bytes += size;
            answer.jobs.push(job);
        }
        answer == v1::WorkResponse::default() || self.tell(answer).await
    }

    /// The node that decides, for clients that save a step.
    fn coordinator(&self) -> Option<v1::Endpoint> {
        let image = self.groups.context.metadata.image();
        let place = ShareCoordinator::partition_of(&image, self.group)?;
        let broker = image.brokers.get(&image.partitions.get(&place)?.leader?)?;
        Some(v1::Endpoint { host: broker.host.clone(), port: broker.port.into() })
    }
}

fn ended<T>(task: Result<T, JoinError>) -> T {
    task.expect("taking and settling do not panic")
}

/// What became of jobs.
struct Outcome {
    settled: Vec<v1::Settled>,
    /// The worker's next ones, if it was to take any.
    taken: Option<Vec<Taken>>,
}

async fn settle(
    worker: Arc<Worker>,
    image: Arc<Image>,
    asked: Vec<v1::Settlement>,
    take: usize,
) -> Outcome {
    let (mut ids, mut all, mut settled) = (Vec::new(), Vec::new(), Vec::new());
    for one in asked {
        let correlation_id = one.correlation_id;
        match read(&worker, &image, one) {
            Ok(one) => {
                ids.push(correlation_id);
                all.push(one);
            }
            Err(error) => {
                settled.push(v1::Settled { correlation_id, error: Some(error.into()) });
            }
        }
    }
    let (outcomes, taken) = worker.settle(all, take).await;
    settled.extend(ids.into_iter().zip(outcomes).map(|(correlation_id, outcome)| v1::Settled {
        correlation_id,
        error: outcome.err().map(Into::into),
    }));
    Outcome { settled, taken: (take > 0).then_some(taken) }
}

fn read(worker: &Worker, image: &Image, one: v1::Settlement) -> Result<Settlement, ApiError> {
    // The stream checks its own topics, but a settlement can name any topic of the group.
    if !worker.topics.contains(&one.topic) {
        worker.caller.may(Operation::Read, Resource::topic(&one.topic))?;
    }
    let partition = partition_of(image, &one.topic, one.partition)?;
    let deliveries = u16::try_from(one.deliveries).unwrap_or(u16::MAX);
    let lease = Leased { offset: one.offset, deliveries, id: one.lease_id };
    let verdict = read_verdict(one.verdict, one.pause_ms)?;
    let settlement = Settlement { of: Handed { partition, lease }, verdict, cause: one.cause };
    Ok(worker.resolve(one.topic, settlement))
}
