//! Sends the batches of one partition to its leader until each is written, refused for good,
//! or out of time.
//!
//! Not its job: order, sequences and repetitions, which [`pipeline`] decides. Here are
//! connections, waits, errors and time.

mod parts;

use super::identities::Identities;
use super::link::{Link, Links};
use super::parcel::Parcel;
use super::pipeline::{self, Answer, BatchId, Fate, Pipeline, Rules};
use super::queue::{Batch, PartitionQueue};
use super::throttle::throttled;
use super::transaction::Transactions;
use super::{Acks, ProducerOptions, ProducerStats};
use crate::backoff::Deadline;
use crate::channel::ANSWER_GRACE;
use crate::leader::LeaderSearch;
use crate::metadata::{FoundLeader, LeaderLookup};
use crate::{Client, ClientError};
use futures::FutureExt;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt};
use ottla_proto::v1;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use v1::produce_request::Payload;

/// Shared by the workers of one producer.
pub(super) struct Context {
    pub(super) client: Client,
    pub(super) options: ProducerOptions,
    pub(super) links: Links,
    pub(super) identities: Identities,
    pub(super) stats: Mutex<ProducerStats>,
    /// Of a producer with a transactional id.
    pub(super) transactions: Option<Transactions>,
}

impl Context {
    fn rules(&self) -> Rules {
        let acks = self.options.acks;
        Rules {
            idempotent: self.options.idempotent && acks != Acks::None,
            retry_in_doubt: self.options.retry_indefinite,
            lossy: acks == Acks::Leader,
        }
    }

    /// Why the open transaction cannot be committed any more.
    fn doomed(&self) -> Option<ClientError> {
        self.transactions.as_ref()?.doomed()
    }
}

/// Runs until the queue is closed and empty.
pub(super) async fn run(context: Arc<Context>, topic: Arc<str>, queue: Arc<PartitionQueue>) {
    let mut worker = Worker {
        context: &context,
        topic: &topic,
        queue: &queue,
        pipeline: Pipeline::new(context.rules()),
        parcels: BTreeMap::new(),
        transaction: None,
        trouble: None,
        written: false,
    };
    while let Some(batch) = queue.next().await {
        worker.admit(batch);
        Box::pin(worker.deliver()).await;
    }
}

struct Worker<'a> {
    context: &'a Context,
    topic: &'a str,
    queue: &'a PartitionQueue,
    pipeline: Pipeline,
    /// The batches in the pipeline, the oldest first.
    parcels: BTreeMap<BatchId, Parcel>,
    /// The number of the transaction that they belong to.
    transaction: Option<u64>,
    /// The last error, until a batch is written.
    trouble: Option<ClientError>,
    /// Whether a batch was written since the last failure was handled.
    written: bool,
}

type Outcome = Result<v1::ProduceResponse, ClientError>;
type Answers<'a> = FuturesUnordered<BoxFuture<'a, (BatchId, Outcome)>>;

/// Why a leg ended. Nothing is unanswered then.
enum Ended {
    /// The leader or the stream has changed, or there is nothing to do.
    Outdated,
    /// The node asked for a pause.
    Throttled(Duration),
    /// An error: the first one, or the first that names the leader.
    Failed(ClientError),
}

impl<'a> Worker<'a> {
    fn admit(&mut self, batch: Batch) {
        // All batches of the transaction before have an outcome, or it would not have ended.
        if let Some(open) = self.context.transactions.as_ref().and_then(Transactions::open)
            && self.transaction.replace(open.number) != Some(open.number)
        {
            self.pipeline = Pipeline::of_transaction(self.context.rules(), open.producer);
        }
        let deadline = Deadline::at(batch.opened, self.context.options.delivery_timeout);
        // The format allows far fewer.
        let records = u32::try_from(batch.records.len()).unwrap_or(u32::MAX);
        let id = self.pipeline.admit(records);
        self.parcels.insert(id, Parcel::new(batch, deadline));
    }

    fn search(&self) -> Option<LeaderSearch<'a>> {
        let deadline = self.parcels.first_key_value()?.1.deadline;
        let (client, partition) = (&self.context.client, self.queue.partition());
        Some(LeaderSearch::new(client, self.topic, partition, deadline))
    }

    /// Runs until every admitted batch has an outcome.
    async fn deliver(&mut self) {
        let mut search = None;
        loop {
            self.give_up_late();
            if let Some(doom) = self.context.doomed() {
                self.give_up_all(&doom);
            }
            // A search that continues keeps its backoff.
            let Some(fresh) = self.search() else { return };
            let trying = match search.take().filter(|_| self.trouble.is_some()) {
                Some(trying) => fresh.instead_of(trying),
                None => fresh,
            };
            let trying = search.insert(trying);
            let ended = self.leg(trying).await;
            if std::mem::take(&mut self.written) {
                trying.succeeded();
            }
            for (id, fate) in self.pipeline.end_leg() {
                self.fail(id, fate);
            }
            let error = match ended {
                Ok(Ended::Outdated) => continue,
                Ok(Ended::Throttled(wait)) => {
                    trying.deadline().sleep(wait).await;
                    continue;
                }
                Ok(Ended::Failed(error)) => {
                    self.give_up_late();
                    let (topic, partition) = (self.topic, self.queue.partition());
                    tracing::debug!(topic, partition, %error, "trying again");
                    trying.failed(&error).await.err()
                }
                Err(error) => Some(error),
            };
            if let Some(error) = error {
                self.give_up(&error);
                search = None;
            }
        }
    }

    /// Sends to one leader until something fails.
    ///
    /// # Errors
    /// Nothing was sent, and longer waiting does not help.
    async fn leg(&mut self, search: &mut LeaderSearch<'a>) -> Result<Ended, ClientError> {
        let leader = search.find().await?;
        if let Some(former) = self.pipeline.needs_identity() {
            let id = self.context.identities.get(former, search.deadline()).await?;
            self.pipeline.identify(id);
        }
        let link = match self.context.links.get(&leader.endpoint).await {
            Ok(link) => link,
            Err(error) => {
                self.hindered(&error);
                return Ok(Ended::Failed(error));
            }
        };
        let mut answers = Answers::new();
        let mut failure = None;
        let mut closed = false;
        // If a new stream ends at once, its requests fail, which causes a pause.
        let mut begun = false;
        loop {
            let idle = answers.is_empty() && !self.pipeline.has_failed();
            if std::mem::replace(&mut begun, true) && idle && !self.leads(&leader, &link) {
                return Ok(Ended::Outdated);
            }
            let throttle = link.throttle.left();
            if throttle.is_none() {
                self.send(&leader, &link, &mut answers, &mut failure).await;
            }
            if self.pipeline.unanswered() == 0 {
                if !self.parcels.is_empty() && self.context.doomed().is_some() {
                    return Ok(Ended::Outdated);
                }
                match failure {
                    Some(error) => return Ok(Ended::Failed(error)),
                    None if self.pipeline.needs_identity().is_some() => return Ok(Ended::Outdated),
                    None if closed && self.parcels.is_empty() => return Ok(Ended::Outdated),
                    None => {}
                }
                if let Some(wait) = throttle.filter(|_| !self.parcels.is_empty()) {
                    self.hindered(&throttled(wait));
                    return Ok(Ended::Throttled(wait));
                }
            }
            tokio::select! {
                biased;
                Some((id, outcome)) = answers.next() => {
                    link.throttle.asked(outcome.as_ref().map_or(0, |response| response.throttle_ms));
                    let broken = outcome.as_ref().err().filter(|error| error.is_transport()).cloned();
                    self.answered(id, outcome, &mut failure);
                    if let Some(broken) = broken {
                        self.leave(&link, &broken, &mut answers, &mut failure).await;
                    }
                }
                batch = self.queue.next(), if self.pipeline.wants() && !closed => match batch {
                    Some(batch) => self.admit(batch),
                    None => closed = true,
                }
            }
        }
    }

    /// Whether an idle leg may go on with this leader and stream.
    fn leads(&self, leader: &FoundLeader, link: &Link) -> bool {
        let known = self.context.client.metadata().leader(self.topic, self.queue.partition());
        link.is_open() && matches!(known, LeaderLookup::Known(known) if known == *leader)
    }

    /// Sends every batch that may be sent now.
    async fn send(
        &mut self,
        leader: &FoundLeader,
        link: &Link,
        answers: &mut Answers<'a>,
        failure: &mut Option<ClientError>,
    ) {
        while self.context.doomed().is_none()
            && let Some(send) = self.pipeline.next()
        {
            let request = match self.request(send) {
                Ok(request) => request,
                Err(error) => {
                    self.answered(send.id, Err(error), failure);
                    continue;
                }
            };
            let patience = self.parcels[&send.id].deadline.remaining() + ANSWER_GRACE;
            match link.submit(request).await {
                Ok(pending) => {
                    let (client, topic) = (&self.context.client, self.topic);
                    let (leader, partition, id) = (leader.clone(), self.queue.partition(), send.id);
                    let answer = async move {
                        let answer = pending.within(patience);
                        (id, client.while_leading(topic, partition, &leader, answer).await)
                    };
                    answers.push(answer.boxed());
                }
                Err(error) => self.answered(send.id, Err(error), failure),
            }
        }
    }

    fn request(&mut self, send: pipeline::NextRequest) -> Result<v1::ProduceRequest, ClientError> {
        let options = &self.context.options;
        let parcel = self.parcels.get_mut(&send.id).expect("what is sent was admitted");
        let transactions = self.context.transactions.as_ref();
        transactions.inspect(|transactions| transactions.uses());
        let batch = parcel.encode(options.compression, send.sequence, transactions.is_some())?;
        if parcel.attempts > 0 {
            self.context.stats.lock().retries += 1;
        }
        if send.in_doubt && !std::mem::replace(&mut parcel.doubted, true) {
            self.context.stats.lock().in_doubt += parcel.records().len() as u64;
        }
        if send.maybe_again && !std::mem::replace(&mut parcel.counted, true) {
            self.context.stats.lock().possible_duplicates += parcel.records().len() as u64;
        }
        let partition = self.queue.partition();
        let trace_parent = parcel.trace_parent(&options.tracer, self.topic, partition);
        parcel.attempts += 1;
        let remaining = parcel.deadline.remaining().as_millis();
        Ok(v1::ProduceRequest {
            topic: self.topic.to_owned(),
            partition,
            acks: options.acks.to_wire().into(),
            // 0 would mean the node's default.
            timeout_ms: u32::try_from(remaining).unwrap_or(u32::MAX).max(1),
            payload: Some(Payload::RecordBatch(batch)),
            trace_parent,
            transactional_id: transactions.map(|of| of.id.clone()).unwrap_or_default(),
            ..Default::default()
        })
    }

    fn answered(&mut self, id: BatchId, outcome: Outcome, failure: &mut Option<ClientError>) {
        let Some(outcome) = self.part_answered(id, outcome) else { return };
        let error = match outcome {
            Ok(response) => {
                self.trouble = None;
                self.written = true;
                if self.pipeline.answered(id, Answer::Written).is_some()
                    && let Some(parcel) = self.parcels.remove(&id)
                {
                    self.context.stats.lock().acknowledged(parcel.records());
                    parcel.complete(Ok(response.base_offset));
                }
                return;
            }
            Err(error) => error,
        };
        if let Some(parcel) = self.parcels.get_mut(&id) {
            parcel.hindered_by(error.clone());
        }
        let answer = self.answer(id, &error);
        if let Some(fate) = self.pipeline.answered(id, answer) {
            self.fail(id, fate);
        }
        self.trouble = Some(error.clone());
        let leads_on = |error: &ClientError| error.api().is_some_and(|api| api.leader.is_some());
        if failure.as_ref().is_none_or(|first| !leads_on(first) && leads_on(&error)) {
            *failure = Some(error);
        }
    }

    /// Gives up a stream that broke or hangs, after taking the answers that it has delivered.
    async fn leave(
        &mut self,
        link: &Link,
        broken: &ClientError,
        answers: &mut Answers<'a>,
        failure: &mut Option<ClientError>,
    ) {
        while let Some(Some((id, outcome))) = answers.next().now_or_never() {
            self.answered(id, outcome, failure);
        }
        answers.clear();
        self.hindered(broken);
        for (id, fate) in self.pipeline.lost() {
            self.fail(id, fate);
        }
        self.context.links.discard(link).await;
    }

    /// Keeps an error as the cause for all batches.
    fn hindered(&mut self, error: &ClientError) {
        for parcel in self.parcels.values_mut() {
            parcel.hindered_by(error.clone());
        }
        self.trouble = Some(error.clone());
    }

    /// Fails batches that have no time for another attempt.
    fn give_up_late(&mut self) {
        let late = self.parcels.iter().filter(|(_, parcel)| parcel.is_late());
        for id in late.map(|(id, _)| *id).collect::<Vec<_>>() {
            let Some(fate) = self.pipeline.give_up(id) else { continue };
            let Some(mut parcel) = self.parcels.remove(&id) else { continue };
            if let Some(trouble) = &self.trouble {
                parcel.hindered_if_never(trouble);
            }
            let what = format!("delivery to {}-{}", self.topic, self.queue.partition());
            let error = parcel.late(what, fate);
            self.complete_failed(parcel, error);
        }
    }

    /// No leader was found: fails batches that are out of time, or all if waiting does not
    /// help.
    fn give_up(&mut self, error: &ClientError) {
        self.hindered(error);
        self.give_up_late();
        let timed_out = matches!(error, ClientError::DeadlineExceeded { .. });
        if timed_out || (error.is_retriable() && !error.is_unknown()) {
            return;
        }
        self.give_up_all(error);
    }

    fn give_up_all(&mut self, error: &ClientError) {
        self.hindered(error);
        for id in self.parcels.keys().copied().collect::<Vec<_>>() {
            if let Some(fate) = self.pipeline.give_up(id) {
                self.fail(id, fate);
            }
        }
        self.trouble = None;
    }

    fn fail(&mut self, id: BatchId, fate: Fate) {
        let Some(parcel) = self.parcels.remove(&id) else { return };
        let error = parcel.failure(fate);
        self.complete_failed(parcel, error);
    }

    fn complete_failed(&self, parcel: Parcel, error: ClientError) {
        let (topic, partition) = (self.topic, self.queue.partition());
        let records = parcel.left();
        tracing::debug!(topic, partition, records, %error, "batch failed");
        self.context.stats.lock().failed += records as u64;
        self.context.transactions.as_ref().inspect(|transactions| transactions.doom(&error));
        parcel.complete(Err(error));
    }
}
