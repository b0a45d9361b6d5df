//! Validates and appends client writes.

use super::{Discarded, check_not_internal, payload};
use crate::clients::Client;
use crate::operation::{Call, Operation};
use crate::quotas::{Quota, Throttle};
use crate::transaction::TransactionRef;
use crate::{Broker, Topic};
use futures::FutureExt as _;
use ottla_commitlog::format::{Conditions, FormatError, STANDARD_INFLATED_BYTES, ValidBatch};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{AUDIT_TOPIC, ApiError, Leader, TopicId};
use ottla_replication::{Acks, ProduceOptions, ProduceTicket};
use ottla_trace::{Side, Span};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use tokio::time::{Instant, timeout_at};

/// Puts a batch into its partition's queue. Batches are appended in the order in which these calls
/// complete.
pub struct Produce {
    pub request: v1::ProduceRequest,
    /// Whether the write adds its partition to the transaction (KIP-890).
    pub adds_partition: bool,
    /// See [`ValidBatch::pipelined`].
    pub is_pipelined: bool,
    /// Set if the port did not buffer the payload. The write then fails.
    pub discarded: Option<Discarded>,
}

impl From<v1::ProduceRequest> for Produce {
    fn from(request: v1::ProduceRequest) -> Self {
        Self { request, adds_partition: true, is_pipelined: false, discarded: None }
    }
}

/// A batch in its partition's queue.
pub struct PendingAppend {
    broker: Arc<Broker>,
    ticket: ProduceTicket,
    client: Option<Arc<Client>>,
    span: Span,
    throttle: Throttle,
    /// Set if the batch violates a schema, and can only succeed as a retry.
    violation: Option<Box<ApiError>>,
    /// With acks=0, the response to send without waiting.
    pub immediate: Option<v1::ProduceResponse>,
}

impl Operation for Produce {
    type Response = PendingAppend;

    async fn execute(self, call: Call<'_>) -> Result<PendingAppend, ApiError> {
        call.context.quota.admit(Quota::ProducerBytes)?;
        self.enqueue(call, None).await
    }
}

impl Produce {
    /// The caller has admitted the request under its quota.
    pub(super) async fn enqueue(
        self,
        Call { broker, context, deadline }: Call<'_>,
        conditions: Option<Conditions>,
    ) -> Result<PendingAppend, ApiError> {
        let v1::ProduceRequest {
            topic,
            topic_id,
            partition,
            acks,
            payload,
            producer,
            transactional_id,
            trace_parent,
            ..
        } = self.request;
        let (acks, is_awaited) =
            match v1::Acks::try_from(acks).inspect(|it| context.record_acks(*it)) {
                Ok(v1::Acks::Unspecified | v1::Acks::All) => (Acks::All, true),
                Ok(v1::Acks::Leader) => (Acks::Leader, true),
                Ok(v1::Acks::None) => (Acks::Leader, false),
                Err(_) => {
                    let message = format!("unknown acks {acks}; expected none, leader or all");
                    return Err(ApiError::new(ErrorReason::InvalidAcks, message));
                }
            };
        // Nodes write the audit log wherever its leader is.
        if !(topic == AUDIT_TOPIC && context.principal.is_node()) {
            check_not_internal(&topic)?;
        }
        if let Some(discarded) = self.discarded {
            if let Discarded::Oversized(bytes) = discarded {
                context.quota.charge(Quota::ProducerBytes, bytes);
            }
            return Err(discarded.error(&broker.catalog(), &topic));
        }
        let expected_id = TopicId::from_wire(&topic_id);
        if expected_id.is_none() && !topic_id.is_empty() {
            return Err(ApiError::invalid("a topic ID has 16 bytes"));
        }
        let is_transactional = !transactional_id.is_empty();
        let batch = payload::batch(payload, producer, is_transactional, broker.now_ms())?;
        let throttle = context.quota.charge(Quota::ProducerBytes, batch.len());
        let (bytes, record_count) = (batch.len() as u64, batch.header().record_count);
        let mut span = span(broker, &trace_parent, &topic, partition, record_count);
        let options = ProduceOptions {
            topic_id: expected_id,
            acks,
            deadline,
            leader_epoch: None,
            trace_parent: span.traceparent(),
        };
        let mut violation = None;
        let queued = async {
            broker.check_not_stale()?;
            if expected_id.is_some() {
                // The replicas may still accept writes to the deleted topic.
                super::partitions::check_topic_id(&broker.metadata.image(), &topic, expected_id)?;
            }
            check_size(broker, &topic, &batch)?;
            if broker.shares.full.has_any() {
                Box::pin(broker.shares.full.check(broker, context, &topic, &batch)).await?;
            }
            if broker.replicas.images().borrow().check_writable(&topic).is_err() {
                Box::pin(await_promotion(broker, &topic, deadline)).await?;
            }
            let mut batch = batch.pipelined(self.is_pipelined);
            if let Some(conditions) = conditions {
                batch.set_conditions(conditions);
            }
            let config = topic_of(broker, &topic, deadline).await?;
            if let Some(config) = config.as_ref().filter(|it| it.config.validates_schemas()) {
                (batch, violation) =
                    Box::pin(broker.validate(context, (config, partition), batch, deadline))
                        .await?;
            }
            batch = recompress(broker, config.as_deref(), batch).await?;
            if is_transactional {
                check_markers_written(broker, &topic, partition)?;
                let transaction = TransactionRef {
                    id: transactional_id.into(),
                    adds_partition: self.adds_partition,
                };
                // Boxed, so that other writes do not carry the size of this future.
                let admitted =
                    broker.transactions.admit((&topic, partition), batch, &transaction, deadline);
                batch = Box::pin(admitted).await?;
            }
            broker.replicas.produce(&topic, partition, batch, options).await
        };
        let ticket = queued.await.inspect_err(|error| span.fail(error))?;
        broker.metrics.produced_bytes.fetch_add(bytes, Relaxed);
        let immediate = (!is_awaited).then(|| v1::ProduceResponse {
            header: broker.header(),
            record_count,
            throttle_ms: throttle.ms(),
            ..Default::default()
        });
        Ok(PendingAppend {
            broker: Arc::clone(broker),
            ticket,
            client: context.client.clone(),
            span,
            throttle,
            violation,
            immediate,
        })
    }
}

/// Writes to a partition whichever node leads it, and waits for what `acks` promises.
pub struct ProduceAnywhere(pub v1::ProduceRequest);

impl Operation for ProduceAnywhere {
    type Response = v1::ProduceResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (Self(request), Call { broker, deadline, .. }) = (self, call);
        let local = || {
            async { Produce::from(request.clone()).execute(call).await?.response().await }.boxed()
        };
        let remote =
            |leader: &Leader, timeout| broker.peers.produce(leader, request.clone(), timeout);
        broker
            .partitions
            .on_leader((&request.topic, request.partition), deadline, local, remote)
            .await
    }
}

impl PendingAppend {
    /// Returns the immediate response if there is one, and otherwise waits for what `acks` promises.
    pub async fn response(self) -> Result<v1::ProduceResponse, ApiError> {
        let Self { broker, ticket, client, mut span, throttle, violation, immediate } = self;
        if let Some(response) = immediate {
            return Ok(response);
        }
        let produced = tokio::select! {
            biased;
            produced = ticket.wait() => produced,
            error = broker.abandon_if_stale() => {
                Err(ApiError::new(ErrorReason::LeadershipLost, error.message))
            }
        };
        let produced = produced.map_err(|error| {
            violation.filter(|_| error.conflict().is_some()).map_or(error, |it| *it)
        });
        let record_error = |error: &ApiError| client.iter().for_each(|it| it.record_error(error));
        let produced = produced.inspect_err(record_error).inspect_err(|error| span.fail(error))?;
        Ok(v1::ProduceResponse {
            header: broker.header(),
            base_offset: Some(produced.base_offset),
            record_count: produced.record_count,
            log_end_offset: Some(produced.end_offset),
            leader_epoch: produced.leader_epoch.0,
            throttle_ms: throttle.ms(),
            log_append_time_ms: produced.append_time,
        })
    }
}

/// The span of a write. Most writes have none.
fn span(broker: &Broker, trace_parent: &str, topic: &str, partition: u32, records: u32) -> Span {
    if trace_parent.is_empty() {
        return Span::default();
    }
    let mut span = broker.tracer.below(trace_parent, "produce", Side::Server);
    if span.is_recorded() {
        span.set("messaging.system", "ottla");
        span.set("messaging.destination.name", topic.to_owned());
        span.set("messaging.destination.partition.id", partition.to_string());
        span.set("messaging.batch.message_count", i64::from(records));
    }
    span
}

/// A producer's next transaction must not merge with one that lacks its marker.
fn check_markers_written(broker: &Broker, topic: &str, index: u32) -> Result<(), ApiError> {
    let image = broker.metadata.image();
    // Before the partition joins the transaction, whose marker would take an offset.
    image.check_restored(topic)?;
    let Some(&topic) = image.topic_ids.get(topic) else { return Ok(()) };
    let id = ottla_proto::PartitionId { topic, index };
    if image.awaits_markers(id) || !broker.replicas.interrupted_transactions(id).is_empty() {
        let message = "the partition is ending its earlier transactions after a restore or a loss";
        return Err(ApiError::new(ErrorReason::LeaderNotAvailable, message));
    }
    image.mirrors.check_markers_written(topic)
}

/// Fails unless the topic was promoted. Clients do not retry that error, so it must not result from
/// stale metadata.
async fn await_promotion(broker: &Broker, topic: &str, deadline: Instant) -> Result<(), ApiError> {
    let current = broker.metadata.current_image(deadline).await?;
    current.check_writable(topic)?;
    let mut images = broker.replicas.images();
    match timeout_at(deadline, images.wait_for(|image| image.offset >= current.offset)).await {
        Ok(Ok(_)) => Ok(()),
        _ => Err(ApiError::new(ErrorReason::LeaderNotAvailable, "the topic is being promoted")),
    }
}

/// Checks the size of a batch as the client sent it. The partition checks it as it is stored.
fn check_size(broker: &Broker, topic: &str, batch: &ValidBatch) -> Result<(), ApiError> {
    let catalog = broker.catalog();
    if catalog.is_oversized(topic, batch.len()) {
        return Err(Discarded::Oversized(batch.len()).error(&catalog, topic));
    }
    let limit = STANDARD_INFLATED_BYTES;
    if catalog.0.feature_level < FeatureLevel::LARGE_BATCHES && batch.inflated_len() > limit {
        return Err(payload::format_error(FormatError::Inflates { limit }));
    }
    Ok(())
}

/// A write waits for a topic that this node does not know yet, and must not bypass its options.
async fn topic_of(
    broker: &Broker,
    name: &str,
    deadline: Instant,
) -> Result<Option<Arc<Topic>>, ApiError> {
    let known = broker.metadata.image().topic_by_name(name).cloned();
    match known {
        None => Ok(Box::pin(broker.metadata.current_image(deadline))
            .await?
            .topic_by_name(name)
            .cloned()),
        known => Ok(known),
    }
}

/// Applies the topic's `compression.type`.
async fn recompress(
    broker: &Broker,
    topic: Option<&Topic>,
    batch: ValidBatch,
) -> Result<ValidBatch, ApiError> {
    match topic.and_then(|topic| payload::codec(topic.config.compression_type)) {
        Some(codec) if batch.header().compression() != Ok(codec) => {
            let recompressed =
                broker.partitions.decompression.run(move || batch.recompressed(codec));
            recompressed.await?.map_err(payload::format_error)
        }
        _ => Ok(batch),
    }
}
