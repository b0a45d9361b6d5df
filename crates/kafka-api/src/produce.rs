//! Produce.

use super::errors::code;
use super::transactions::PRODUCE_ADDS_PARTITION_VERSION;
use super::{Handler, deadline, int32, offset_number, partition_index};
use futures::future::join_all;
use ottla_broker::log::{INVALID_RECORDS, PendingAppend, Produce};
use ottla_broker::now_ms;
use ottla_broker::quotas::{Quota, Throttle};
use ottla_commitlog::format::{BatchHeader, dated};
use ottla_kafka::messages::*;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R, produce_request::Payload};
use std::collections::HashMap;
use tokio::time::Instant;

/// The rejected batches of a connection are cleared at this size.
const MAX_REJECTED: usize = 10_000;

/// The epoch and sequence of the first rejected batch of each producer and partition.
///
/// Clients pipeline batches, and a partition accepts any sequence from an unknown producer, so it
/// must not accept the batch after a rejected one. A partition that knows the producer may have
/// received the rejected batch from another leader since.
#[derive(Default)]
pub(super) struct RejectedBatches(HashMap<(i64, String, i32), (i16, i32)>);

/// Producer id, epoch and base sequence.
type BatchSequence = (i64, i16, i32);

impl RejectedBatches {
    /// The sequence of the batch that this one may have to wait for.
    fn before(
        &self,
        topic: &str,
        partition: i32,
        (producer, epoch, _): BatchSequence,
    ) -> Option<i32> {
        if self.0.is_empty() {
            return None;
        }
        let first = self.0.get(&(producer, topic.to_owned(), partition));
        first.filter(|(first_epoch, _)| *first_epoch == epoch).map(|(_, sequence)| *sequence)
    }

    fn record<T>(
        &mut self,
        topic: &str,
        partition: i32,
        batch_sequence: BatchSequence,
        outcome: &Result<T, ApiError>,
    ) {
        let (producer, epoch, sequence) = batch_sequence;
        let key = (producer, topic.to_owned(), partition);
        match outcome.as_ref().map_err(|error| error.reason) {
            // A batch that its transaction rejects is never resent, so none may wait for it.
            Ok(_) | Err(R::InvalidTransactionState) => {
                if !self.0.is_empty() {
                    self.0.remove(&key);
                }
                return;
            }
            // The partition validates the next batch itself, or is waiting for the first.
            Err(R::OutOfOrderSequence | R::InvalidProducerEpoch) => return,
            Err(_) => {}
        }
        if self.0.len() >= MAX_REJECTED {
            self.0.clear();
        }
        let first = self.0.entry(key).or_insert((epoch, sequence));
        if first.0 != epoch {
            *first = (epoch, sequence);
        }
    }
}

/// A batch in flight.
struct PendingBatch {
    topic: usize,
    partition: i32,
    batch_sequence: Option<BatchSequence>,
    queued: Result<PendingAppend, ApiError>,
}

impl Handler {
    pub(super) async fn produce(
        &self,
        request: ProduceRequest,
        rejected: &mut RejectedBatches,
        throttle: &mut Throttle,
    ) -> ProduceResponse {
        let context = self.context.admit_write_after(*throttle).await;
        let started = Instant::now();
        let deadline = deadline(request.timeout_ms);
        let acks = match request.acks {
            -1 => Ok(v1::Acks::All),
            0 => Ok(v1::Acks::None),
            1 => Ok(v1::Acks::Leader),
            acks => Err(ApiError::new(R::InvalidAcks, format!("acks are -1, 0 or 1, not {acks}"))),
        };
        let transactional_id = request.transactional_id.unwrap_or_default();
        let mut pending = Vec::new();
        let mut topics = Vec::new();
        for (topic, ProduceTopic { name, partitions }) in request.topics.into_iter().enumerate() {
            for ProducePartition { index, records } in partitions {
                // Read even from a corrupt batch, because its successors must not be accepted.
                let header = records.as_ref().and_then(|batch| BatchHeader::of_client(batch).ok());
                let batch_sequence = header.and_then(|header| header.producer());
                let batch_sequence = batch_sequence
                    .map(|producer| (producer.id, producer.epoch, producer.base_sequence));
                // Records without a timestamp get their arrival time.
                let records = records.map(|batch| match dated(&batch, now_ms()) {
                    Some(dated) => dated.freeze(),
                    None => batch,
                });
                let write = v1::ProduceRequest {
                    topic: name.clone(),
                    partition: partition_index(index),
                    acks: acks.clone().map_or(0, Into::into),
                    payload: records.map(Payload::RecordBatch),
                    transactional_id: transactional_id.clone(),
                    ..Default::default()
                };
                let queued = async {
                    acks.clone()?;
                    let write = Produce {
                        request: write,
                        adds_partition: self.version >= PRODUCE_ADDS_PARTITION_VERSION,
                        rejected_sequence: batch_sequence.and_then(|batch_sequence| {
                            rejected.before(&name, index, batch_sequence)
                        }),
                    };
                    self.broker.call(&context, write, deadline).await
                };
                let queued = queued.await;
                pending.push(PendingBatch { topic, partition: index, batch_sequence, queued });
            }
            topics.push(ProducedTopic { name, partitions: Vec::new() });
        }
        let finished = pending.into_iter().map(
            |PendingBatch { topic, partition, batch_sequence, queued }| async move {
                let outcome = match queued {
                    Ok(append) => append.response().await,
                    Err(error) => Err(error),
                };
                (topic, partition, batch_sequence, outcome)
            },
        );
        for (topic, index, batch_sequence, outcome) in join_all(finished).await {
            self.broker.metrics().produced(started.elapsed(), &outcome);
            let ProducedTopic { name, partitions } = &mut topics[topic];
            if let Some(batch_sequence) = batch_sequence {
                rejected.record(name, index, batch_sequence, &outcome);
            }
            partitions.push(match outcome {
                Ok(written) => {
                    let base_offset = written.base_offset.map_or(-1, offset_number);
                    let log_append_time_ms = written.log_append_time_ms.unwrap_or(-1);
                    let partition = ProducedPartition::default();
                    ProducedPartition { index, base_offset, log_append_time_ms, ..partition }
                }
                Err(error) => ProducedPartition {
                    index,
                    error_code: code(&error),
                    record_errors: invalid_records(&error),
                    error_message: Some(error.message),
                    ..ProducedPartition::default()
                },
            });
        }
        *throttle = context.throttle(Quota::ProducerBytes);
        let throttle_time_ms = int32(throttle.ms());
        ProduceResponse { topics, throttle_time_ms }
    }
}

/// Lists the invalid records, so that clients can distinguish them from the rest of the failed
/// batch (KIP-467).
fn invalid_records(error: &ApiError) -> Vec<RecordError> {
    let indexes = error.metadata.get(INVALID_RECORDS).map_or("", |indexes| indexes).split(',');
    let fault = |batch_index| RecordError { batch_index, message: Some(error.message.clone()) };
    indexes.filter_map(|index| index.parse().ok()).map(fault).collect()
}
