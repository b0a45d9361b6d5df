//! Fetch. Fetch sessions (KIP-227) are never created, so every request names all its partitions.

use super::errors::code;
use super::{
    Handler, expected_epoch, fetch_deadline, int32, isolation, offset_number, partition_index,
};
use ottla_broker::log::{self, FetchMany, FetchParams, Isolation, ReadFrom};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::{ApiError, v1};
use std::time::Duration;

impl Handler {
    pub(super) async fn fetch(&self, request: FetchRequest) -> FetchResponse {
        // A client may close a session that another broker gave it.
        if request.session_id != 0 && request.session_epoch != -1 {
            return FetchResponse {
                error_code: ErrorCode::FetchSessionIdNotFound,
                ..Default::default()
            };
        }
        let isolation = isolation(request.isolation_level);
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|one| requested(&topic.name, one, isolation))
        });
        let fetch = FetchMany {
            partitions: partitions.collect(),
            min_bytes: size(request.min_bytes),
            max_bytes: size(request.max_bytes),
        };
        let response = match self.call_until(fetch, fetch_deadline(request.max_wait_ms)).await {
            Ok(response) => response,
            Err(error) => return FetchResponse { error_code: code(&error), ..Default::default() },
        };
        let throttle_time_ms = int32(response.throttle_ms);
        // Over its quota a client gets no records, only the time to wait (KIP-219).
        let Some(mut results) = response.partitions.map(Vec::into_iter) else {
            return FetchResponse { throttle_time_ms, ..Default::default() };
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().zip(&mut results);
            let partitions = partitions.map(|(one, result)| fetched(one.index, result, isolation));
            FetchedTopic { partitions: partitions.collect(), name: topic.name }
        });
        FetchResponse { throttle_time_ms, topics: topics.collect(), ..Default::default() }
    }
}

fn size(bytes: i32) -> usize {
    usize::try_from(bytes).unwrap_or(0)
}

fn requested(topic: &str, partition: &FetchPartition, isolation: Isolation) -> log::FetchPartition {
    let params = FetchParams {
        topic: topic.to_owned(),
        topic_id: None,
        partition: partition_index(partition.index),
        // A negative offset is out of range in every log.
        offset: u64::try_from(partition.fetch_offset).unwrap_or(u64::MAX),
        max_bytes: size(partition.max_bytes),
        wait: Duration::ZERO,
        from: ReadFrom::Leader,
        isolation,
    };
    log::FetchPartition { params, leader_epoch: expected_epoch(partition.current_leader_epoch) }
}

fn fetched(
    index: i32,
    result: Result<log::FetchedPartition, ApiError>,
    isolation: Isolation,
) -> FetchedPartition {
    let aborted = |one: &v1::AbortedTransaction| AbortedTransaction {
        producer_id: one.producer_id,
        first_offset: offset_number(one.first_offset),
    };
    let all_aborted = result.iter().flat_map(|found| &found.aborted).map(aborted);
    let aborted_transactions =
        (isolation == Isolation::ReadCommitted).then(|| all_aborted.collect());
    let empty = FetchedPartition { index, aborted_transactions, ..Default::default() };
    match result {
        Ok(found) => FetchedPartition {
            log_start_offset: offset_number(found.log_start),
            high_watermark: offset_number(found.high_watermark),
            last_stable_offset: offset_number(found.last_stable_offset),
            records: found.batches,
            ..empty
        },
        Err(error) => FetchedPartition { error_code: code(&error), ..empty },
    }
}
