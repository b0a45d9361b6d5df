//! Writes.

use super::errors::code;
use super::transactions::PRODUCE_ADDS;
use super::{Call, Kafka, deadline, offset_number};
use crate::quotas::Throttle;
use crate::services::Enqueued;
use crate::wall_clock::now_ms;
use futures::future::join_all;
use ottla_commitlog::format::{BatchHeader, dated};
use ottla_kafka::messages::*;
use ottla_metadata::records::Quota;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R, produce_request::Payload};
use ottla_replication::INVALID_RECORDS;
use std::collections::HashMap;
use tokio::time::Instant;

/// Refused batches that a connection remembers. Beyond this it forgets all of them.
const MAX_REFUSED: usize = 10_000;

/// The first batch of each producer and partition that was refused on this connection, by epoch
/// and sequence. Clients have several batches under way, and a partition that does not know the
/// producer takes any sequence: after a refused batch it must not take the next. One that knows the
/// producer may have taken the batch meanwhile, from another leader.
#[derive(Default)]
pub(super) struct Refused(HashMap<(i64, String, i32), (i16, i32)>);

/// The place of a batch among those of its producer: id, epoch and first sequence.
type Place = (i64, i16, i32);

impl Refused {
    /// The sequence of the batch that this one may have to wait for.
    fn before(&self, topic: &str, partition: i32, (producer, epoch, _): Place) -> Option<i32> {
        if self.0.is_empty() {
            return None;
        }
        let first = self.0.get(&(producer, topic.to_owned(), partition));
        first.filter(|(of, _)| *of == epoch).map(|(_, sequence)| *sequence)
    }

    fn note<T>(
        &mut self,
        topic: &str,
        partition: i32,
        place: Place,
        outcome: &Result<T, ApiError>,
    ) {
        let (producer, epoch, sequence) = place;
        let key = (producer, topic.to_owned(), partition);
        match outcome.as_ref().map_err(|error| error.reason) {
            // A batch that its transaction rejects is never resent, so none may wait for it.
            Ok(_) | Err(R::InvalidTransactionState) => {
                if !self.0.is_empty() {
                    self.0.remove(&key);
                }
                return;
            }
            // Said by a partition that judges the next batch itself, or waits for the first.
            Err(R::OutOfOrderSequence | R::InvalidProducerEpoch) => return,
            Err(_) => {}
        }
        if self.0.len() >= MAX_REFUSED {
            self.0.clear();
        }
        let first = self.0.entry(key).or_insert((epoch, sequence));
        if first.0 != epoch {
            *first = (epoch, sequence);
        }
    }
}

/// A batch on its way: what it was, and its place in the partition's queue.
struct Under {
    topic: usize,
    partition: i32,
    place: Option<Place>,
    queued: Result<Enqueued, ApiError>,
}

impl Kafka {
    pub(super) async fn produce(
        &self,
        call: &Call,
        request: ProduceRequest,
        refused: &mut Refused,
        throttle: &mut Throttle,
    ) -> ProduceResponse {
        let mut caller = call.caller.clone();
        caller.quota = caller.quota.admit_write_after(*throttle).await;
        let begun = Instant::now();
        let deadline = deadline(request.timeout_ms);
        let acks = match request.acks {
            -1 => Ok(v1::Acks::All),
            0 => Ok(v1::Acks::None),
            1 => Ok(v1::Acks::Leader),
            acks => Err(ApiError::new(R::InvalidAcks, format!("acks are -1, 0 or 1, not {acks}"))),
        };
        let transactional_id = request.transactional_id.unwrap_or_default();
        let mut under = Vec::new();
        let mut topics = Vec::new();
        for (topic, ProduceTopic { name, partitions }) in request.topics.into_iter().enumerate() {
            for ProducePartition { index, records } in partitions {
                // Also of a batch that is damaged: those after it must not be taken.
                let header = records.as_ref().and_then(|batch| BatchHeader::of_client(batch).ok());
                let place = header.and_then(|header| header.producer());
                let place = place.map(|of| (of.id, of.epoch, of.base_sequence));
                // Records without a time have that of their arrival.
                let records = records.map(|batch| match dated(&batch, now_ms()) {
                    Some(dated) => dated.freeze(),
                    None => batch,
                });
                let write = v1::ProduceRequest {
                    topic: name.clone(),
                    partition: u32::try_from(index).unwrap_or(u32::MAX),
                    acks: acks.clone().map_or(0, Into::into),
                    payload: records.map(Payload::RecordBatch),
                    transactional_id: transactional_id.clone(),
                    ..Default::default()
                };
                let queued = async {
                    acks.clone()?;
                    let mut checked = self.log.check(write, deadline, &caller)?;
                    if let Some(of) = &mut checked.transaction {
                        of.adds = call.version >= PRODUCE_ADDS;
                    }
                    let first = place.and_then(|place| refused.before(&name, index, place));
                    self.log.enqueue(checked.waiting_for(first)).await
                };
                let queued = queued.await;
                under.push(Under { topic, partition: index, place, queued });
            }
            topics.push(ProducedTopic { name, partitions: Vec::new() });
        }
        let finished =
            under.into_iter().map(|Under { topic, partition, place, queued }| async move {
                let outcome = match queued {
                    Ok(mut queued) => match queued.early.take() {
                        Some(early) => Ok(early),
                        None => self.log.finish(queued).await,
                    },
                    Err(error) => Err(error),
                };
                (topic, partition, place, outcome)
            });
        for (topic, index, place, outcome) in join_all(finished).await {
            self.log.requests.produced(begun.elapsed(), &outcome);
            let ProducedTopic { name, partitions } = &mut topics[topic];
            if let Some(place) = place {
                refused.note(name, index, place, &outcome);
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
        *throttle = caller.quota.took(Quota::ProducerBytes, 0);
        let throttle_time_ms = i32::try_from(throttle.ms()).unwrap_or(i32::MAX);
        ProduceResponse { topics, throttle_time_ms }
    }
}

/// The records that are at fault: clients tell their programs so of these, and of the others that
/// they failed with them (KIP-467).
fn invalid_records(error: &ApiError) -> Vec<RecordError> {
    let places = error.metadata.get(INVALID_RECORDS).map_or("", |places| places).split(',');
    let fault = |batch_index| RecordError { batch_index, message: Some(error.message.clone()) };
    places.filter_map(|place| place.parse().ok()).map(fault).collect()
}
