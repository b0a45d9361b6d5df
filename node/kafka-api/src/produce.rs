//! Produce.

use super::errors::of_topic;
use super::sequences::{BatchId, Unacknowledged};
use super::transactions::PRODUCE_ADDS_PARTITION_VERSION;
use super::{DEFAULT_TIMEOUT, Handler, deadline, int32, offset_number, partition_index};
use futures::future::{OptionFuture, join_all};
use ottla_broker::log::{Discarded, INVALID_RECORDS, PendingAppend, Produce};
use ottla_broker::quotas::{Quota, Throttle};
use ottla_commitlog::format::{BatchHeader, dated};
use ottla_kafka::Request as _;
use ottla_kafka::messages::*;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R, produce_request::Payload};
use parking_lot::Mutex;
use std::sync::Arc;
use tokio::time::Instant;

/// The state that the Produce requests of a connection share.
#[derive(Default)]
pub(super) struct ProduceState {
    unacknowledged: Arc<Mutex<Unacknowledged>>,
    /// Announced in the response to the last request. The next one waits for it (KIP-219).
    throttle: Throttle,
}

/// A batch in flight.
struct PendingBatch {
    topic: usize,
    partition: i32,
    id: Option<BatchId>,
    log_start: Option<u64>,
    queued: Result<PendingAppend, ApiError>,
}

impl Handler {
    /// Queues the request's batches at their partitions. The returned future waits for their
    /// acknowledgements. If the batches were `discarded`, the request has only their headers.
    pub(super) async fn produce(
        &self,
        request: ProduceRequest,
        discarded: Option<Discarded>,
        state: &mut ProduceState,
    ) -> impl Future<Output = ProduceResponse> + use<> {
        let context = self.context.admit_write_after(state.throttle).await;
        let (started, now_ms) = (Instant::now(), self.broker.now_ms());
        // In Kafka, the timeout limits only the wait for followers.
        let deadline = match request.acks {
            -1 => deadline(request.timeout_ms),
            _ => deadline(request.timeout_ms).max(started + DEFAULT_TIMEOUT),
        };
        let is_by_id = self.version > ProduceRequest::API.newest_by_name();
        let acks = match request.acks {
            -1 => Ok(v1::Acks::All),
            0 => Ok(v1::Acks::None),
            1 => Ok(v1::Acks::Leader),
            acks => {
                Err(ApiError::new(R::InvalidAcks, format!("acks must be -1, 0 or 1, got {acks}")))
            }
        };
        let transactional_id = request.transactional_id.unwrap_or_default();
        let mut pending = Vec::new();
        let mut topics = Vec::new();
        for (topic, ProduceTopic { name, topic_id, partitions }) in
            request.topics.into_iter().enumerate()
        {
            let resolved = self.requested_name::<ProduceRequest>(&name, topic_id);
            let topic_name = resolved.as_deref().unwrap_or_default();
            // A batch also waits for one that was rejected before this node knew the id.
            let stream = self
                .requested_id::<ProduceRequest>(topic_id)
                .map_or_else(|| name.clone(), |id| id.to_string());
            for ProducePartition { index, records } in partitions {
                // Read even from a corrupt batch, because its successors must not be accepted.
                let header = records.as_ref().and_then(|batch| BatchHeader::of_client(batch).ok());
                let id = header.and_then(|header| header.producer()).map(|producer| BatchId {
                    stream: (producer.id, stream.clone(), index),
                    epoch: producer.epoch,
                    sequence: producer.base_sequence,
                });
                // Records without a timestamp get their arrival time.
                let records = records.map(|batch| match dated(&batch, now_ms) {
                    Some(dated) => dated.freeze(),
                    None => batch,
                });
                let write = v1::ProduceRequest {
                    topic: topic_name.to_owned(),
                    partition: partition_index(index),
                    acks: acks.clone().map_or(0, Into::into),
                    payload: records.map(Payload::RecordBatch),
                    // Kafka ignores it for other batches.
                    transactional_id: match header.is_none_or(|it| it.is_transactional()) {
                        true => transactional_id.clone(),
                        false => String::new(),
                    },
                    ..Default::default()
                };
                let is_pipelined =
                    id.as_ref().is_some_and(|id| state.unacknowledged.lock().start(id));
                let queued = async {
                    acks.clone().map_err(|error| self.rejected(error))?;
                    let write = Produce {
                        request: write,
                        adds_partition: self.version >= PRODUCE_ADDS_PARTITION_VERSION,
                        is_pipelined,
                        discarded,
                    };
                    resolved.as_ref().map_err(|error| self.rejected(error.clone()))?;
                    self.broker.call(&context, write, deadline).await
                };
                let queued = queued.await;
                let log_start = queued
                    .as_ref()
                    .ok()
                    .and_then(|_| self.broker.log_start(topic_name, partition_index(index)));
                pending.push(PendingBatch { topic, partition: index, id, log_start, queued });
            }
            topics.push(ProducedTopic { name, topic_id, partitions: Vec::new() });
        }
        state.throttle = context.throttle(Quota::ProducerBytes);
        let throttle_time_ms = int32(state.throttle.ms());
        let (broker, unacknowledged) =
            (Arc::clone(&self.broker), Arc::clone(&state.unacknowledged));
        async move {
            let mut finished = pending.into_iter().map(|batch| async move {
                let PendingBatch { topic, partition, id, log_start, queued } = batch;
                (topic, partition, id, log_start, async { queued?.response().await }.await)
            });
            // The others usually complete before the last, and then never wake this task.
            let last = OptionFuture::from(finished.next_back()).await;
            for (topic, index, id, log_start, outcome) in
                join_all(finished).await.into_iter().chain(last)
            {
                broker.metrics().produced(started.elapsed(), &outcome);
                if let Some(id) = id {
                    unacknowledged
                        .lock()
                        .finish(&id, outcome.as_ref().err().map(|error| error.reason));
                }
                let log_start_offset = log_start.map_or(-1, offset_number);
                topics[topic].partitions.push(ProducedPartition {
                    index,
                    log_start_offset,
                    ..produced(outcome, is_by_id)
                });
            }
            ProduceResponse { topics, throttle_time_ms }
        }
    }
}

fn produced(outcome: Result<v1::ProduceResponse, ApiError>, is_by_id: bool) -> ProducedPartition {
    match outcome {
        Ok(written) => ProducedPartition {
            base_offset: written.base_offset.map_or(-1, offset_number),
            log_append_time_ms: written.log_append_time_ms.unwrap_or(-1),
            ..ProducedPartition::default()
        },
        Err(error) => ProducedPartition {
            error_code: of_topic(&error, is_by_id),
            record_errors: invalid_records(&error),
            // A client that knows only a topic's id must not learn its name from a denial.
            error_message: (!is_by_id
                || !matches!(error.reason, R::AccessDenied | R::UnknownTopic))
            .then_some(error.message),
            ..ProducedPartition::default()
        },
    }
}

/// Lists the invalid records, so that clients can distinguish them from the rest of the failed
/// batch (KIP-467).
fn invalid_records(error: &ApiError) -> Vec<RecordError> {
    let indexes = error.metadata.get(INVALID_RECORDS).map_or("", |indexes| indexes).split(',');
    let fault = |batch_index| RecordError { batch_index, message: Some(error.message.clone()) };
    indexes.filter_map(|index| index.parse().ok()).map(fault).collect()
}
