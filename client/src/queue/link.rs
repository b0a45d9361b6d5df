//! A worker's stream of jobs: to the group's coordinator, and to its successor when it fails.
//! Leases hold across streams, so what a worker does meanwhile is not lost.

use super::Job;
use super::is_lost;
use super::settlement::{Ask, Asks, Key};
use crate::backoff::Backoff;
use crate::channel::Connection;
use crate::client::QUESTION_TIMEOUT;
use crate::error::lost;
use crate::{Client, ClientError, HostPort, Record, RecordHeader};
use ottla_proto::{ApiError, v1};
use std::collections::{HashMap, HashSet};
use std::time::Duration;
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::{Instant, Interval, MissedTickBehavior, interval, sleep, timeout};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;
use v1::Verdict;

/// Requests that may wait to be sent, beyond one for each job.
const MORE_REQUESTS: usize = 64;

/// How long a worker that takes no more jobs tries to say what became of its last ones: then their
/// leases are over.
const LAST_WORDS: Duration = Duration::from_secs(30);

/// Correlation id of a lease that is to go on: nobody waits for the answer.
const EXTENSION: u64 = u64::MAX;

/// Something that was said of a job.
struct Unanswered {
    settlement: v1::Settlement,
    reply: oneshot::Sender<Result<(), ClientError>>,
    /// A stream broke before it was answered: it may have been heard.
    in_doubt: bool,
}

pub(super) struct Link {
    client: Client,
    start: v1::WorkStart,
    pub(super) has_connected: watch::Sender<bool>,
    at_once: usize,
    /// The node that decides, as another one has said.
    coordinator: Option<HostPort>,
    lease: Duration,
    asks: mpsc::UnboundedReceiver<Ask>,
    /// For the jobs.
    asker: Asks,
    /// Jobs that the worker has.
    held: HashSet<Key>,
    unanswered: HashMap<u64, Unanswered>,
    next_id: u64,
}

/// Why a stream is over.
enum Ended {
    /// Nobody wants jobs, and all is said.
    ForGood,
    Broken(ClientError),
}

type Sender = mpsc::Sender<Result<Job, ClientError>>;

/// A stream that a node has accepted.
struct Open {
    requests: mpsc::Sender<v1::WorkRequest>,
    answers: Streaming<v1::WorkResponse>,
    endpoint: HostPort,
}

impl Open {
    /// Ends the stream, so that the jobs that are on their way lose no delivery.
    async fn close(self) {
        self.send(v1::WorkRequest { close: true, ..Default::default() });
        let Self { requests, mut answers, .. } = self;
        drop(requests);
        let _ =
            timeout(QUESTION_TIMEOUT, async { while let Ok(Some(_)) = answers.message().await {} })
                .await;
    }

    /// False: the node does not read what it is sent.
    fn send(&self, request: v1::WorkRequest) -> bool {
        self.requests.try_send(request).is_ok()
    }
}

impl Link {
    pub(super) fn new(client: Client, start: v1::WorkStart, at_once: usize) -> Self {
        let (asker, asks) = mpsc::unbounded_channel();
        Self {
            client,
            start,
            has_connected: watch::Sender::new(false),
            at_once,
            coordinator: None,
            lease: LAST_WORDS,
            asks,
            asker,
            held: HashSet::new(),
            unanswered: HashMap::new(),
            next_id: 0,
        }
    }

    pub(super) async fn run(mut self, jobs: Sender) {
        let mut backoff = Backoff::default();
        let mut closed_at = None;
        loop {
            let error = match self.open().await {
                Ok(stream) => {
                    let begun = Instant::now();
                    match self.serve(stream, &jobs).await {
                        Ended::ForGood => return,
                        Ended::Broken(error) => {
                            if begun.elapsed() > QUESTION_TIMEOUT {
                                backoff = Backoff::default();
                            }
                            error
                        }
                    }
                }
                Err(error) => error,
            };
            if !error.is_retriable() && !error.is_indefinite() {
                // Fails when nobody wants jobs any more.
                let _ = jobs.send(Err(error)).await;
                return;
            }
            if error.is(v1::ErrorReason::AuthenticationFailed) {
                tracing::warn!(group = self.start.group, %error, "waiting for a new token");
            } else {
                tracing::debug!(group = self.start.group, %error, "reopening the job stream");
            }
            if jobs.is_closed() && closed_at.get_or_insert_with(Instant::now).elapsed() > LAST_WORDS
            {
                return;
            }
            sleep(backoff.next()).await;
        }
    }

    /// Opens a stream to the coordinator if it is known, or else to any node.
    async fn open(&mut self) -> Result<Open, ClientError> {
        if let Some(coordinator) = self.coordinator.take()
            && let Ok((stream, _)) = self.open_at(&coordinator).await
        {
            return Ok(stream);
        }
        let mut last = None;
        let mut endpoints = self.client.endpoints();
        endpoints.sort_by_key(|endpoint| self.client.metadata().is_fenced(endpoint));
        for endpoint in endpoints {
            match self.open_at(&endpoint).await {
                Ok((stream, elsewhere)) => {
                    if let Some(coordinator) = elsewhere.filter(|other| {
                        *other != endpoint && !self.client.metadata().is_fenced(other)
                    }) && let Ok((better, _)) = self.open_at(&coordinator).await
                    {
                        return Ok(better);
                    }
                    return Ok(stream);
                }
                Err(error) if error.is_retriable() || error.is_indefinite() => last = Some(error),
                Err(error) => return Err(error),
            }
        }
        Err(last
            .unwrap_or_else(|| ClientError::InvalidArgument("no nodes are available".to_owned())))
    }

    /// Also returns where the coordinator is.
    async fn open_at(
        &mut self,
        endpoint: &HostPort,
    ) -> Result<(Open, Option<HostPort>), ClientError> {
        let connection = self.client.pool().get(endpoint).await?;
        let opened = timeout(QUESTION_TIMEOUT, self.begin(&connection)).await;
        let waited = QUESTION_TIMEOUT;
        let late = || Err(ClientError::NoAnswer { endpoint: endpoint.clone(), waited });
        let opened = opened.unwrap_or_else(|_| late());
        if let Err(error) = &opened
            && error.is_transport()
        {
            self.client.pool().discard(&connection).await;
        }
        opened
    }

    async fn begin(
        &mut self,
        connection: &Connection,
    ) -> Result<(Open, Option<HostPort>), ClientError> {
        let endpoint = connection.endpoint().clone();
        let failed = |status: tonic::Status| ClientError::from_status(&status, &endpoint);
        let (requests, outgoing) = mpsc::channel(2 * self.at_once + MORE_REQUESTS);
        let first = v1::WorkRequest { start: Some(self.start.clone()), ..Default::default() };
        // There is room.
        let _ = requests.try_send(first);
        let answers = connection.shares().work(ReceiverStream::new(outgoing)).await;
        let mut answers = answers.map_err(failed)?.into_inner();
        let hello = answers.message().await.map_err(failed)?;
        let hello = hello.ok_or_else(|| lost(&endpoint, "closed by the node"))?;
        self.lease = Duration::from_millis(hello.lease_ms.max(1).into());
        // Any watched topic makes the client learn of fenced nodes.
        hello.topics.iter().take(1).for_each(|topic| self.client.follow(topic));
        self.has_connected.send_replace(true);
        let coordinator = hello.coordinator.as_ref().and_then(HostPort::from_wire);
        Ok((Open { requests, answers, endpoint }, coordinator))
    }

    async fn serve(&mut self, mut stream: Open, jobs: &Sender) -> Ended {
        // What the last stream did not answer, it may not have heard.
        let again = self.unanswered.values_mut().map(|one| {
            one.in_doubt = true;
            one.settlement.clone()
        });
        let settlements = again.collect();
        let add_credit = self.credit(self.at_once.saturating_sub(self.held.len()), jobs);
        let first = v1::WorkRequest { add_credit, settlements, ..Default::default() };
        let full = |stream: &Open| Ended::Broken(lost(&stream.endpoint, "it reads nothing"));
        if !stream.send(first) {
            return full(&stream);
        }
        let mut extending = self.extensions();
        let mut asked = Vec::new();
        let (client, endpoint) = (self.client.clone(), stream.endpoint.clone());
        let mut fenced = std::pin::pin!(client.metadata().until_fenced(&endpoint));
        loop {
            if jobs.is_closed() && self.held.is_empty() && self.unanswered.is_empty() {
                stream.close().await;
                return Ended::ForGood;
            }
            tokio::select! {
                answer = stream.answers.message() => match answer {
                    Ok(Some(answer)) => {
                        if answer.lease_ms > 0 {
                            self.lease = Duration::from_millis(answer.lease_ms.into());
                            extending = self.extensions();
                        }
                        self.hear(&stream.endpoint, answer, jobs);
                    }
                    Ok(None) => return Ended::Broken(lost(&stream.endpoint, "closed by the node")),
                    Err(status) => {
                        return Ended::Broken(ClientError::from_status(&status, &stream.endpoint));
                    }
                },
                count = self.asks.recv_many(&mut asked, self.at_once) => {
                    let settlements = asked.drain(..).map(|ask| self.settle(ask)).collect();
                    let add_credit = self.credit(count, jobs);
                    if !stream.send(v1::WorkRequest { add_credit, settlements, ..Default::default() }) {
                        return full(&stream);
                    }
                }
                _ = extending.tick(), if !self.held.is_empty() => {
                    let extend = |key: &Key| key.settlement(EXTENSION, Verdict::Extend);
                    let settlements = self.held.iter().map(extend).collect();
                    if !stream.send(v1::WorkRequest { settlements, ..Default::default() }) {
                        return full(&stream);
                    }
                }
                // A frozen node is fenced sooner than its connection times out.
                () = &mut fenced => return Ended::Broken(lost(&endpoint, "it is unresponsive")),
                () = jobs.closed(), if !jobs.is_closed() => {}
            }
        }
    }

    /// When leases are extended. Those that the worker has already are so at once: they may be
    /// nearly over, and are to end with this stream.
    fn extensions(&self) -> Interval {
        let mut times = interval((self.lease / 3).max(Duration::from_millis(1)));
        // A worker that was idle for a day has nothing to make up for.
        times.set_missed_tick_behavior(MissedTickBehavior::Delay);
        if self.held.is_empty() {
            times.reset();
        }
        times
    }

    /// So many more jobs, if anybody wants them.
    fn credit(&self, jobs: usize, to: &Sender) -> u32 {
        if to.is_closed() { 0 } else { u32::try_from(jobs).unwrap_or(u32::MAX) }
    }

    fn settle(&mut self, ask: Ask) -> v1::Settlement {
        self.held.remove(&ask.key);
        let mut settlement = ask.key.settlement(self.next_id, ask.verdict);
        (settlement.pause_ms, settlement.cause) = (ask.pause_ms, ask.cause);
        let unanswered =
            Unanswered { settlement: settlement.clone(), reply: ask.reply, in_doubt: false };
        self.unanswered.insert(self.next_id, unanswered);
        self.next_id += 1;
        settlement
    }

    fn hear(&mut self, endpoint: &HostPort, answer: v1::WorkResponse, jobs: &Sender) {
        for settled in answer.settled {
            let Some(said) = self.unanswered.remove(&settled.correlation_id) else { continue };
            let error = settled.error.map(|error| ClientError::from(ApiError::from(error)));
            let error = error.map(|error| match said.in_doubt && is_lost(&error) {
                true => lost(
                    endpoint,
                    "the previous node did not respond: the job may already be settled",
                ),
                false => error,
            });
            // Fails when nobody waits for it.
            let _ = said.reply.send(error.map_or(Ok(()), Err));
        }
        for job in answer.jobs {
            let v1::SharedJob { topic, partition, deliveries, record, lease_id } = job;
            let record = record.unwrap_or_default();
            let key =
                Key { topic: topic.into(), partition, offset: record.offset, deliveries, lease_id };
            self.held.insert(key.clone());
            // There is room: no more come than there is credit for. Without a reader the job is
            // dropped, and so released.
            let _ = jobs.try_send(Ok(Job::new(key, read(record), self.asker.clone())));
        }
    }
}

fn read(record: v1::ConsumedRecord) -> Record {
    let v1::ConsumedRecord { offset, timestamp_ms, key, value, headers, .. } = record;
    let header = |v1::Header { name, value }| RecordHeader { name, value };
    Record { offset, timestamp_ms, key, value, headers: headers.into_iter().map(header).collect() }
}
