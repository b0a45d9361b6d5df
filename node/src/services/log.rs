//! `LogService`: produce and fetch.

mod consume;
mod produce_stream;
mod search;

use super::Context;
use super::group_wire::topic_id;
use super::transactions::check_write;
use crate::access::Caller;
use crate::deadline;
use crate::limits::{Connection, Held, connection_of, held_until_encoded};
use crate::metrics::{Kind, Requests};
use crate::partitions::Partitions;
use crate::payload::{self, Format};
use crate::quotas::Throttle;
use crate::transactions::{Membership, Transactions};
use crate::wall_clock::now_ms;

use ottla_access::{Operation, Resource};
use ottla_commitlog::AbortedTxn;
use ottla_commitlog::format::ValidBatch;
use ottla_grpc::{Answers, Messages, answer};
use ottla_metadata::records::Quota;
use ottla_proto::v1::log_service_server::LogService;
use ottla_proto::v1::{self, ErrorReason, fetch_response};
use ottla_proto::{AUDIT_TOPIC, ApiError, MAX_GRPC_MESSAGE_BYTES, TopicId, is_internal_topic};
use ottla_replication::{
    Acks, FetchOptions, Fetched, Isolation, ProduceOptions, ProduceTicket, Replicas,
};
use ottla_trace::{Side, Span, Tracer};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming};

/// Bytes of a fetch without a limit of its own.
const DEFAULT_FETCH_BYTES: usize = 1024 * 1024;

/// Most bytes in one fetch, to bound the memory for a response. A single batch may exceed it.
const MAX_FETCH_BYTES: usize = ottla_proto::MAX_BATCH_BYTES;

/// How long a client is told to wait if it does not read its responses.
const FULL_RETRY: Duration = Duration::from_millis(100);

#[derive(Clone)]
pub(crate) struct Log {
    pub(crate) context: Context,
    pub(crate) replicas: Replicas,
    pub(crate) requests: Arc<Requests>,
    pub(crate) tracer: Tracer,
    pub(crate) partitions: Partitions,
    pub(crate) transactions: Transactions,
}

fn told(aborted: &AbortedTxn) -> v1::AbortedTransaction {
    let AbortedTxn { producer_id, first_offset, last_offset, .. } = *aborted;
    v1::AbortedTransaction { producer_id, first_offset, last_offset }
}

/// What a reader wishes to see of transactions.
pub(crate) fn isolation(level: i32) -> Result<Isolation, ApiError> {
    match v1::IsolationLevel::try_from(level) {
        Ok(v1::IsolationLevel::Unspecified | v1::IsolationLevel::ReadUncommitted) => {
            Ok(Isolation::ReadUncommitted)
        }
        Ok(v1::IsolationLevel::ReadCommitted) => Ok(Isolation::ReadCommitted),
        Err(_) => {
            let message = format!("isolation level {level} is unknown");
            Err(ApiError::new(ErrorReason::InvalidRequest, message))
        }
    }
}

/// Refuses changes of what internal topics have.
fn check_public(topic: &str) -> Result<(), ApiError> {
    if is_internal_topic(topic) {
        let message = format!("`{topic}` is internal: only nodes change what is in it");
        return Err(ApiError::new(ErrorReason::InvalidTopicName, message));
    }
    Ok(())
}

/// A validated request, not yet in its partition's queue.
pub(crate) struct Checked {
    topic: String,
    partition: u32,
    batch: ValidBatch,
    acks: Acks,
    /// The caller waits for nothing (acks=0).
    unawaited: bool,
    pub(crate) transaction: Option<Membership>,
    pub(crate) deadline: Instant,
    span: Span,
    throttle: Throttle,
}

impl Checked {
    /// See [`ValidBatch::waiting_for`].
    pub(crate) fn waiting_for(self, sequence: Option<i32>) -> Self {
        Self { batch: self.batch.waiting_for(sequence), ..self }
    }
}

/// A request in its partition's queue.
pub(crate) struct Enqueued {
    ticket: ProduceTicket,
    span: Span,
    /// With acks=0: the response, which is sent before the outcome is known.
    pub(crate) early: Option<v1::ProduceResponse>,
    throttle: Throttle,
}

impl Log {
    pub(crate) fn check(
        &self,
        request: v1::ProduceRequest,
        deadline: Instant,
        caller: &Caller,
    ) -> Result<Checked, ApiError> {
        caller.may(Operation::Write, Resource::topic(&request.topic))?;
        caller.quota.asks(Quota::ProducerBytes)?;
        let (acks, unawaited) = match v1::Acks::try_from(request.acks) {
            Ok(v1::Acks::Unspecified | v1::Acks::All) => (Acks::All, false),
            Ok(v1::Acks::Leader) => (Acks::Leader, false),
            Ok(v1::Acks::None) => (Acks::Leader, true),
            Err(_) => {
                return Err(ApiError::new(
                    ErrorReason::InvalidAcks,
                    format!("acks {} is unknown: none, leader or all", request.acks),
                ));
            }
        };
        // Nodes write the audit log wherever its leader is.
        if !(request.topic == AUDIT_TOPIC && caller.is_node()) {
            check_public(&request.topic)?;
        }
        let id = request.transactional_id;
        if !id.is_empty() {
            check_write(caller, &id)?;
        }
        let batch = payload::batch(request.payload, request.producer, !id.is_empty(), now_ms())?;
        let transaction = (!id.is_empty()).then(|| Membership { id: id.into(), adds: true });
        let throttle = caller.quota.took(Quota::ProducerBytes, batch.len());
        let span = self.span(&request.trace_parent, &request.topic, request.partition, &batch);
        let (topic, partition) = (request.topic, request.partition);
        Ok(Checked {
            topic,
            partition,
            batch,
            acks,
            unawaited,
            transaction,
            deadline,
            span,
            throttle,
        })
    }

    /// The span of a write until it is answered. Most writes have none.
    fn span(&self, trace_parent: &str, topic: &str, partition: u32, batch: &ValidBatch) -> Span {
        if trace_parent.is_empty() {
            return Span::default();
        }
        let mut span = self.tracer.below(trace_parent, "produce", Side::Server);
        if span.is_recorded() {
            span.set("messaging.system", "ottla");
            span.set("messaging.destination.name", topic.to_owned());
            span.set("messaging.destination.partition.id", partition.to_string());
            span.set("messaging.batch.message_count", i64::from(batch.header().record_count));
        }
        span
    }

    /// Puts the request into its partition's queue, in order.
    pub(crate) async fn enqueue(&self, request: Checked) -> Result<Enqueued, ApiError> {
        let Checked { topic, partition, batch, acks, unawaited, transaction, .. } = request;
        let (deadline, mut span, throttle) = (request.deadline, request.span, request.throttle);
        let (trace_parent, record_count) = (span.traceparent(), batch.header().record_count);
        let options = ProduceOptions { acks, deadline, leader_epoch: None, trace_parent };
        let queued = async {
            let mut batch = self.as_topic_compresses(&topic, batch).await?;
            if let Some(of) = &transaction {
                let to = (&*topic, partition);
                // Apart, so that other writes do not carry its size.
                batch = Box::pin(self.transactions.admit(to, batch, of, deadline)).await?;
            }
            self.replicas.produce(&topic, partition, batch, options).await
        };
        match queued.await {
            Ok(ticket) => {
                let (header, throttle_ms) = (self.context.header(), throttle.ms());
                let response =
                    v1::ProduceResponse { header, record_count, throttle_ms, ..Default::default() };
                Ok(Enqueued { ticket, span, early: unawaited.then_some(response), throttle })
            }
            Err(error) => {
                span.fail(&error);
                Err(error)
            }
        }
    }

    /// The batch with the compression of its topic.
    async fn as_topic_compresses(
        &self,
        topic: &str,
        batch: ValidBatch,
    ) -> Result<ValidBatch, ApiError> {
        let image = self.context.metadata.image();
        let wanted = image.topic_by_name(topic);
        let wanted = wanted.and_then(|topic| payload::codec(topic.config.compression_type));
        match wanted {
            Some(codec) if batch.header().compression() != Ok(codec) => {
                let recompressed =
                    self.partitions.unpacking.run(move || batch.recompressed(codec)).await?;
                recompressed.map_err(payload::refused)
            }
            _ => Ok(batch),
        }
    }

    /// Waits for what `acks` promises.
    pub(crate) async fn finish(
        &self,
        Enqueued { ticket, mut span, throttle, .. }: Enqueued,
    ) -> Result<v1::ProduceResponse, ApiError> {
        let produced = ticket.wait().await.inspect_err(|error| span.fail(error))?;
        Ok(v1::ProduceResponse {
            header: self.context.header(),
            base_offset: Some(produced.base_offset),
            record_count: produced.record_count,
            log_end_offset: Some(produced.end_offset),
            leader_epoch: produced.leader_epoch.0,
            throttle_ms: throttle.ms(),
            log_append_time_ms: produced.append_time,
        })
    }

    /// Checks that the name still belongs to the topic that the reader means.
    fn check_same(&self, wanted: &Wanted) -> Result<(), ApiError> {
        let Some(meant) = wanted.topic_id else { return Ok(()) };
        let images = self.replicas.images();
        let image = images.borrow();
        // An unknown topic is reported by the partition lookup.
        match image.topic_by_name(&wanted.topic) {
            Some(found) if found.id != meant => {
                let topic = &wanted.topic;
                let message =
                    format!("topic {topic:?} was deleted, and is another one now than was read");
                Err(ApiError::new(ErrorReason::UnknownTopic, message)
                    .with("topic_id_now", found.id))
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Reads batches and converts them to the requested format, at most `limit` records where
    /// they are decoded. Returns the payload, its size, and the offset to continue at.
    pub(crate) async fn read(&self, wanted: &Wanted) -> Result<Read, ApiError> {
        let read = self.read_uncounted(wanted).await;
        match &read {
            Ok(read) => self.requests.fetched(read.bytes, read.records),
            Err(error) => self.requests.failed(Kind::Fetch, error),
        }
        read
    }

    /// Waits until there are records. False: there were none in time.
    pub(crate) async fn await_records(&self, wanted: &Wanted) -> Result<bool, ApiError> {
        let found = self.replicas.fetch(wanted.options(), async { Ok(()) }).await?;
        Ok(!found.batches.is_empty())
    }

    async fn read_uncounted(&self, wanted: &Wanted) -> Result<Read, ApiError> {
        wanted.caller.may(Operation::Read, Resource::topic(&wanted.topic))?;
        self.check_same(wanted)?;
        let found = self.find(wanted).await;
        wanted.caller.still_may(Operation::Read, Resource::topic(&wanted.topic))?;
        // Topic ids are never reused: if the id matched before and after, it matched in between.
        // An error, too, may be about another topic, whose log ends before this offset.
        self.check_same(wanted)?;
        let (found, held) = found?;
        let is_committed = wanted.isolation == Isolation::ReadCommitted;
        let last_stable_offset = is_committed.then_some(found.last_stable_offset);
        let mut aborted = Vec::new();
        let (payload, bytes, count, next) = match wanted.format {
            Format::Batches => {
                let (count, next) = payload::extent(&found.batches, wanted.offset)?;
                let bytes = found.batches.len();
                aborted = found.aborted.iter().map(told).collect();
                aborted.sort_unstable_by_key(|one: &v1::AbortedTransaction| one.first_offset);
                (fetch_response::Payload::RecordBatches(found.batches), bytes, count, next)
            }
            Format::Records => {
                let (found, limit) = ((found.batches, found.aborted), wanted.max_records);
                let unpacking = &self.partitions.unpacking;
                let (records, next) = unpacking.records(found, wanted.offset, limit).await?;
                let count = records.len() as u64;
                let set = v1::ConsumedRecordSet { records };
                let bytes = prost::Message::encoded_len(&set);
                (fetch_response::Payload::Records(set), bytes, count, next)
            }
        };
        let response = v1::FetchResponse {
            header: self.context.header(),
            high_watermark: found.high_watermark,
            log_start_offset: found.log_start,
            leader_epoch: found.leader_epoch.0,
            next_offset: next,
            payload: Some(payload),
            throttle_ms: wanted.caller.quota.took(Quota::ConsumerBytes, bytes).ms(),
            last_stable_offset,
            aborted,
        };
        Ok(Read { response, bytes, records: count, held })
    }

    /// The batches, with room for them on their connection.
    async fn find(&self, wanted: &Wanted) -> Result<(Fetched, Option<Held>), ApiError> {
        let (mut held, mut begun) = (None, None);
        let room = async {
            held = room_for(wanted).await?;
            begun = Some(Instant::now());
            Ok::<(), ApiError>(())
        };
        let found = self.replicas.fetch(wanted.options(), room).await?;
        if let Some(begun) = begun {
            self.requests.answered(Kind::Fetch, begun.elapsed());
        }
        let spare = wanted.max_bytes.saturating_sub(found.batches.len());
        Ok((found, held.map(|held| held.but_for(spare))))
    }
}

/// Room for as much as may be read.
async fn room_for(wanted: &Wanted) -> Result<Option<Held>, ApiError> {
    let Some(connection) = &wanted.connection else { return Ok(None) };
    let (answers, bytes) = (connection.answers(), wanted.max_bytes);
    if let Some(held) = answers.try_hold(bytes) {
        return Ok(Some(held));
    }
    let Some(until) = wanted.until else { return Ok(Some(answers.hold(bytes).await)) };
    let held = answers.hold_until(bytes, until).await;
    held.map(Some).ok_or_else(|| {
        let message = "this connection has not taken the answers that wait for it";
        ApiError::new(ErrorReason::Overloaded, message).with_retry_after(FULL_RETRY)
    })
}

/// The parameters of one read.
pub(crate) struct Wanted {
    pub(crate) caller: Caller,
    /// The connection that the response goes to, if it is counted.
    pub(crate) connection: Option<Arc<Connection>>,
    /// Deadline for room on the connection; without one the read waits for it.
    pub(crate) until: Option<Instant>,
    pub(crate) topic: String,
    /// The topic that is meant, in case another one has its name now.
    pub(crate) topic_id: Option<TopicId>,
    pub(crate) partition: u32,
    pub(crate) offset: u64,
    pub(crate) max_bytes: usize,
    pub(crate) max_records: u64,
    pub(crate) wait: Duration,
    pub(crate) format: Format,
    pub(crate) allow_follower: bool,
    pub(crate) isolation: Isolation,
}

impl Wanted {
    fn options(&self) -> FetchOptions<'_> {
        FetchOptions {
            topic: &self.topic,
            partition: self.partition,
            offset: self.offset,
            max_bytes: self.max_bytes,
            wait: self.wait,
            allow_follower: self.allow_follower,
            isolation: self.isolation,
        }
    }
}

/// The result of one read.
pub(crate) struct Read {
    pub(crate) response: v1::FetchResponse,
    pub(crate) bytes: usize,
    pub(crate) records: u64,
    /// Room on the connection until the response is encoded.
    pub(crate) held: Option<Held>,
}

#[tonic::async_trait]
impl LogService for Log {
    async fn produce(
        &self,
        request: Request<v1::ProduceRequest>,
    ) -> Result<Response<v1::ProduceResponse>, Status> {
        let started = Instant::now();
        let deadline = deadline::of(request.metadata(), request.get_ref().timeout_ms);
        let caller = self.context.caller(&request);
        let outcome = async {
            let request = self.check(request.into_inner(), deadline, &caller)?;
            let mut request = self.enqueue(request).await?;
            match request.early.take() {
                // The call is over, so the outcome could not be reported.
                Some(response) => Ok(response),
                None => self.finish(request).await,
            }
        };
        let outcome = outcome.await;
        self.requests.produced(started.elapsed(), &outcome);
        Ok(Response::new(outcome?))
    }

    type ProduceStreamStream = Answers<v1::ProduceStreamResponse>;

    async fn produce_stream(
        &self,
        request: Request<Streaming<v1::ProduceStreamRequest>>,
    ) -> Result<Response<Self::ProduceStreamStream>, Status> {
        let caller = self.context.caller(&request);
        let requests = Messages::of_request(request, MAX_GRPC_MESSAGE_BYTES);
        let answers = produce_stream::serve(self.clone(), caller, requests);
        Ok(answer(answers, MAX_GRPC_MESSAGE_BYTES))
    }

    async fn fetch(
        &self,
        request: Request<v1::FetchRequest>,
    ) -> Result<Response<v1::FetchResponse>, Status> {
        let latest = deadline::of(request.metadata(), 0);
        let connection = connection_of(&request);
        let caller = self.context.caller(&request);
        caller
            .quota
            .asks(Quota::ConsumerBytes)
            .inspect_err(|error| self.requests.failed(Kind::Fetch, error))?;
        let request = request.into_inner();
        let wanted = Wanted {
            connection,
            until: Some(latest),
            topic_id: topic_id(&request.topic_id)?,
            topic: request.topic,
            partition: request.partition,
            offset: request.offset,
            max_bytes: caller.quota.at_once(match request.max_bytes {
                0 => DEFAULT_FETCH_BYTES,
                n => (n as usize).min(MAX_FETCH_BYTES),
            }),
            caller,
            max_records: u64::MAX,
            wait: Duration::from_millis(request.max_wait_ms.into())
                .min(latest.saturating_duration_since(Instant::now())),
            format: Format::of(request.format)?,
            allow_follower: request.allow_follower,
            isolation: isolation(request.isolation)?,
        };
        let Read { response, held, .. } = self.read(&wanted).await?;
        Ok(held_until_encoded(response, held))
    }

    type ConsumeStream = Answers<v1::ConsumeResponse>;

    async fn consume(
        &self,
        request: Request<Streaming<v1::ConsumeRequest>>,
    ) -> Result<Response<Self::ConsumeStream>, Status> {
        let (connection, caller) = (connection_of(&request), self.context.caller(&request));
        let answers = consume::serve(self.clone(), connection, caller, request.into_inner());
        Ok(answer(answers, MAX_GRPC_MESSAGE_BYTES))
    }

    async fn delete_records(
        &self,
        request: Request<v1::DeleteRecordsRequest>,
    ) -> Result<Response<v1::DeleteRecordsResponse>, Status> {
        let deadline = deadline::of(request.metadata(), request.get_ref().timeout_ms);
        let caller = self.context.caller(&request);
        let v1::DeleteRecordsRequest { topic, partition, before_offset, .. } = request.into_inner();
        caller.may(Operation::Delete, Resource::topic(&topic))?;
        check_public(&topic)?;
        let low_watermark =
            self.replicas.delete_records(&topic, partition, before_offset, deadline).await?;
        let header = self.context.header();
        Ok(Response::new(v1::DeleteRecordsResponse { header, low_watermark }))
    }

    type SearchStream = ReceiverStream<Result<v1::SearchResponse, Status>>;

    async fn search(
        &self,
        request: Request<v1::SearchRequest>,
    ) -> Result<Response<Self::SearchStream>, Status> {
        let caller = self.context.caller(&request);
        let request = request.into_inner();
        caller.may(Operation::Read, Resource::topic(&request.topic))?;
        Ok(Response::new(search::serve(self.clone(), caller, request)))
    }

    async fn list_offsets(
        &self,
        request: Request<v1::ListOffsetsRequest>,
    ) -> Result<Response<v1::ListOffsetsResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let caller = self.context.caller(&request);
        let request = request.into_inner();
        caller.may(Operation::Describe, Resource::topic(&request.topic))?;
        let isolation = isolation(request.isolation)?;
        let position = v1::OffsetPosition::try_from(request.position)
            .ok()
            .and_then(|position| match position {
                v1::OffsetPosition::Unspecified => None,
                v1::OffsetPosition::Earliest => Some(ottla_replication::OffsetPosition::Earliest),
                v1::OffsetPosition::Latest => Some(ottla_replication::OffsetPosition::Latest),
                v1::OffsetPosition::Timestamp => {
                    Some(ottla_replication::OffsetPosition::Timestamp(request.timestamp_ms))
                }
                v1::OffsetPosition::Offset => {
                    Some(ottla_replication::OffsetPosition::Offset(request.offset))
                }
            })
            .ok_or_else(|| {
                ApiError::new(
                    ErrorReason::InvalidRequest,
                    format!(
                        "position {} is unknown: earliest, latest, timestamp or offset",
                        request.position
                    ),
                )
            })?;
        let found = self
            .replicas
            .list_offset(&request.topic, request.partition, position, isolation, deadline)
            .await?;
        Ok(Response::new(v1::ListOffsetsResponse {
            header: self.context.header(),
            offset: found.offset,
            leader_epoch: found.leader_epoch.0,
            timestamp_ms: found.timestamp_ms,
            high_watermark: found.high_watermark,
            log_bytes: found.log_bytes,
        }))
    }
}
