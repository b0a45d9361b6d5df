//! `Work`: streams jobs within the worker's credit, and the outcomes of its settlements.
//!
//! Takes and settlements run in their own tasks: a future left unpolled while the stream waits for
//! a slow worker could hold resources that the rest of the node needs.

use crate::deadline::DEFAULT_TIMEOUT;
use crate::service::{Api, ResponseSender, ResponseStream, shutting_down};
use futures::FutureExt as _;

use futures::future::OptionFuture;
use ottla_broker::share::{Settled, Worker};
use ottla_broker::{Broker, RequestContext};
use ottla_proto::{ApiError, v1};
use prost::Message as _;
use std::collections::VecDeque;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Instant, timeout};
use tonic::{Status, Streaming};

/// Messages that may wait for the worker to read them.
const RESPONSE_QUEUE: usize = 16;

/// Maximum bytes of jobs per message, unless a single job is larger.
const MESSAGE_BYTES: usize = 1024 * 1024;

/// How long jobs wait for a worker that does not read, before they go to other workers.
const SEND_TIMEOUT: Duration = Duration::from_secs(5);

/// How long a node that stops tries to return the jobs that it has not sent.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);

/// Maximum credit of a worker, in jobs.
const MAX_CREDIT: usize = 10_000;

/// Maximum settlement requests in flight. At this limit the stream stops reading.
const MAX_SETTLING: usize = 1_000;

pub(crate) fn serve(
    Api { broker, stop }: Api,
    context: RequestContext,
    mut requests: Streaming<v1::WorkRequest>,
) -> ResponseStream<v1::WorkResponse> {
    let (responses, receiver) = mpsc::channel(RESPONSE_QUEUE);
    tokio::spawn(async move {
        let started = async {
            let Some(mut first) = requests.message().await? else { return Ok(None) };
            let missing = || ApiError::invalid("the first message must carry `start`");
            let start = first.start.take().ok_or_else(missing)?;
            let worker = broker.call(&context, start, Instant::now() + DEFAULT_TIMEOUT).await?;
            Ok::<_, Status>(Some((first, Arc::new(worker))))
        };
        let (first, worker) = match started.await {
            Ok(Some(started)) => started,
            Ok(None) => return,
            // Fails if the client is gone.
            Err(status) => return drop(responses.send(Err(status)).await),
        };
        let stream =
            Stream { broker: &broker, context: &context, worker: &worker, responses: &responses };
        let ended = tokio::select! {
            ended = stream.run(first, requests) => ended,
            error = worker.keep_alive() => Err(context.redirect(error).into()),
            () = stop.cancelled() => Err(shutting_down()),
            () = responses.closed() => Ok(()),
        };
        let expired = context.check_login().err().filter(ApiError::is_token_expired);
        let ended = match &expired {
            // Without details, because workers of earlier releases reconnect after this status,
            // but not after AUTHENTICATION_FAILED.
            Some(error) => ended.map_err(|_| Status::unavailable(&error.message)),
            None => ended,
        };
        let report = async move {
            if let Err(status) = ended {
                let _gone = responses.send(Err(status)).await;
            }
        };
        // If this node ended the stream, the worker may still run its jobs, and keeps their leases.
        let leave = async {
            match stop.is_cancelled() {
                true => _ = timeout(LEAVE_TIMEOUT, Box::pin(worker.leave(true))).await,
                false => worker.leave(expired.is_some() || context.was_disconnected()).await,
            }
        };
        // A client that does not read must not delay the release of its jobs.
        tokio::join!(report, leave);
    });
    receiver.into()
}

struct Stream<'a> {
    broker: &'a Broker,
    context: &'a RequestContext,
    worker: &'a Arc<Worker>,
    responses: &'a ResponseSender<v1::WorkResponse>,
}

impl Stream<'_> {
    async fn run(
        &self,
        first: v1::WorkRequest,
        mut requests: Streaming<v1::WorkRequest>,
    ) -> Result<(), Status> {
        let mut catalogs = self.broker.watch_catalog();
        let failed = |error| Status::from(self.context.redirect(error));
        self.worker.join().await.map_err(failed)?;
        let mut lease_ms = self.worker.lease_ms();
        let header = self.broker.header();
        let coordinator = self.worker.coordinator();
        let topics = self.worker.topics();
        let hello =
            v1::WorkResponse { header, lease_ms, coordinator, topics, ..Default::default() };
        if !self.send(hello).await {
            return Ok(());
        }
        let mut credit = 0;
        // At most one take is in flight, either here or as part of a settlement.
        let mut taking = JoinSet::new();
        let mut settling = JoinSet::new();
        let mut settling_takes = false;
        let mut next = Some(first);
        // A worker that has closed its side still receives its last outcomes.
        let mut open = true;
        let mut is_closing = false;
        // Jobs enter only an empty response queue, because they cannot be taken back from it. Until
        // then they wait in the outbox, and no more are taken.
        let (mut outbox, mut is_blocked, mut patience) = (VecDeque::new(), false, None);
        let mut revoked = pin!(self.worker.revoked());
        loop {
            if let Some(request) = next.take() {
                credit = MAX_CREDIT.min(credit + request.add_credit as usize);
                if request.close {
                    (open, is_closing, credit) = (false, true, 0);
                }
                if !request.settlements.is_empty() {
                    let may_take = taking.is_empty()
                        && !settling_takes
                        && !is_blocked
                        && self.worker.can_take_now();
                    let take = if may_take { credit } else { 0 };
                    settling_takes |= take > 0;
                    let worker = Arc::clone(self.worker);
                    let settle = async move { worker.settle(request.settlements, take).await };
                    // Boxed: the runtime moves a future of kilobytes several times.
                    settling.spawn(settle.boxed());
                }
            }
            if !open && settling.is_empty() {
                if is_closing {
                    taking.shutdown().await;
                    self.worker.recall();
                }
                return Ok(());
            }
            if taking.is_empty() && !settling_takes && !is_blocked && credit > 0 && open {
                let worker = Arc::clone(self.worker);
                taking.spawn(async move { worker.take(credit).await }.boxed());
            }
            let (mut response, mut outcomes) = (v1::WorkResponse::default(), Vec::new());
            tokio::select! {
                error = &mut revoked => return self.reject(error, taking, settling, outcomes).await,
                Some(taken) = taking.join_next() => outbox.extend(ended(taken).map_err(failed)?),
                drained = self.responses.reserve_many(RESPONSE_QUEUE), if is_blocked => match drained {
                    Ok(_) => is_blocked = false,
                    Err(_) => return Ok(()),
                },
                Some(_) = OptionFuture::from(patience.as_mut()) => {
                    outbox.clear();
                    Box::pin(self.worker.return_undelivered(0)).await;
                }
                Some(settled) = settling.join_next() => outcomes.push(ended(settled)),
                request = requests.message(), if open && settling.len() < MAX_SETTLING => {
                    next = request?;
                    open = next.is_some();
                }
                Some(catalog) = catalogs.changed() => {
                    if self.worker.must_rejoin(&catalog) {
                        self.worker.join().await.map_err(failed)?;
                    }
                }
            }
            // Jobs or a request may be ready in the same instant as the revocation.
            if let Err(error) = self.worker.reauthorize() {
                return self.reject(error, taking, settling, outcomes).await;
            }
            outcomes.extend(std::iter::from_fn(|| settling.try_join_next()).map(ended));
            for Settled { outcomes: settled, next: taken } in outcomes {
                response.settled.extend(settled);
                let Some(taken) = taken else { continue };
                settling_takes = false;
                let worker = Arc::clone(self.worker);
                let mut reading = async move { worker.read_jobs(taken).await }.boxed();
                // The records are usually cached, and can then be sent with the outcomes.
                match reading.as_mut().now_or_never() {
                    Some(jobs) => outbox.extend(jobs.map_err(failed)?),
                    None => _ = taking.spawn(reading),
                }
            }

            if lease_ms != self.worker.lease_ms() {
                lease_ms = self.worker.lease_ms();
                response.lease_ms = lease_ms;
            }
            if self.responses.capacity() == RESPONSE_QUEUE {
                response.jobs = next_message(&mut outbox);
                self.worker.mark_delivered(&response.jobs);
                credit = credit.saturating_sub(response.jobs.len());
            }
            is_blocked |= !outbox.is_empty();
            let renewals = || Box::pin(timeout(SEND_TIMEOUT, self.worker.renew_undelivered()));
            patience = (!outbox.is_empty()).then(|| patience.unwrap_or_else(renewals));
            if !self.send(response).await {
                return Ok(());
            }
        }
    }

    /// Ends the stream with `error`, after the responses to the settlements in flight.
    async fn reject(
        &self,
        error: ApiError,
        mut taking: JoinSet<Result<Vec<v1::SharedJob>, ApiError>>,
        settling: JoinSet<Settled>,
        mut outcomes: Vec<Settled>,
    ) -> Result<(), Status> {
        taking.shutdown().await;
        outcomes.extend(settling.join_all().await);
        let settled = outcomes.into_iter().flat_map(|one| one.outcomes).collect();
        self.send(v1::WorkResponse { settled, ..Default::default() }).await;
        Err(error.into())
    }

    /// Returns false if the worker has disconnected.
    async fn send(&self, response: v1::WorkResponse) -> bool {
        response == v1::WorkResponse::default() || self.responses.send(Ok(response)).await.is_ok()
    }
}

fn next_message(outbox: &mut VecDeque<v1::SharedJob>) -> Vec<v1::SharedJob> {
    let (mut jobs, mut bytes) = (Vec::new(), 0);
    while let Some(job) = outbox.pop_front_if(|job| {
        bytes += job.encoded_len();
        bytes <= MESSAGE_BYTES || jobs.is_empty()
    }) {
        jobs.push(job);
    }
    jobs
}

fn ended<T>(task: Result<T, JoinError>) -> T {
    task.expect("taking and settling do not panic")
}
