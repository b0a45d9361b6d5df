//! ListOffsets, OffsetForLeaderEpoch and DeleteRecords.

use super::errors::code;
use super::{
    DEFAULT_TIMEOUT, Handler, concurrently, deadline, epoch_number, expected_epoch, isolation,
    offset_number, partition_index,
};
use ottla_broker::clients::Reason;
use ottla_broker::log::{self, EndOfEpoch, Isolation, ListOffset, OffsetPosition};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, v1};
use tokio::sync::Mutex;
use tokio::time::Instant;

/// Kafka's special timestamps.
const LATEST: i64 = -1;
const EARLIEST: i64 = -2;
const MAX_TIMESTAMP: i64 = -3;
const EARLIEST_LOCAL: i64 = -4;
const LATEST_TIERED: i64 = -5;
const EARLIEST_PENDING_UPLOAD: i64 = -6;

/// In DeleteRecords, the end of the log.
const ALL_RECORDS: i64 = -1;

/// The default for a request without a timeout.
const DELETE_TIMEOUT_MS: i32 = 30_000;

/// Looks partitions up concurrently, so that they share a confirmation of their leadership. Each would
/// otherwise cost a round trip to the metadata quorum.
async fn per_partition<'a, P, F: Future>(
    topics: &'a [(String, Vec<P>)],
    look_up: impl Fn(&'a str, &'a P) -> F,
) -> Vec<(String, Vec<F::Output>)> {
    let mut items = Vec::new();
    for (topic, partitions) in topics {
        items.extend(partitions.iter().map(|it| (topic, it)));
    }
    let mut results = concurrently(items, |(topic, it)| look_up(topic, it)).await.into_iter();
    topics
        .iter()
        .map(|(topic, partitions)| {
            (topic.clone(), results.by_ref().take(partitions.len()).collect())
        })
        .collect()
}

impl Handler {
    pub(super) async fn list_offsets(&self, request: ListOffsetsRequest) -> ListOffsetsResponse {
        // Clients send their whole timeout, and need time to retry at another leader.
        let deadline = deadline(request.timeout_ms).min(Instant::now() + DEFAULT_TIMEOUT);
        let (isolation, searching) = (isolation(request.isolation_level), &Mutex::new(()));
        let topics = Vec::from_iter(request.topics.into_iter().map(|it| (it.name, it.partitions)));
        let listed = per_partition(&topics, |topic, requested| async move {
            // A search by time reads batches, so only one runs at a time.
            let _turn = match requested.timestamp {
                LATEST | EARLIEST => None,
                _ => Some(searching.lock().await),
            };
            let listed = self.list_offset(topic, requested, isolation, deadline).await;
            listed.unwrap_or_else(|error| ListedOffset {
                index: requested.index,
                error_code: code(&error),
                ..ListedOffset::default()
            })
        })
        .await;
        let topics = listed
            .into_iter()
            .map(|(name, partitions)| ListedOffsetsTopic { name, partitions })
            .collect();
        ListOffsetsResponse { throttle_time_ms: 0, topics }
    }

    async fn list_offset(
        &self,
        topic: &str,
        requested: &ListOffsetsPartition,
        isolation: Isolation,
        deadline: Instant,
    ) -> Result<ListedOffset, ApiError> {
        let position = match requested.timestamp {
            LATEST => OffsetPosition::Latest,
            EARLIEST => OffsetPosition::Earliest,
            MAX_TIMESTAMP => OffsetPosition::MaxTimestamp,
            EARLIEST_LOCAL if self.version >= 8 => OffsetPosition::Earliest,
            LATEST_TIERED if self.version >= 9 => OffsetPosition::Earliest,
            EARLIEST_PENDING_UPLOAD if self.version >= 11 => OffsetPosition::Earliest,
            0.. => OffsetPosition::Timestamp(requested.timestamp),
            other => {
                let message = format!("offset lookup by timestamp {other} is not supported");
                self.context.record_rejection(Reason::UNSUPPORTED_REQUEST, &message);
                return Err(ApiError::new(R::FeatureLevelTooLow, message));
            }
        };
        let (partition, leader_epoch) =
            (partition_index(requested.index), expected_epoch(requested.current_leader_epoch));
        let list = ListOffset {
            topic: topic.to_owned(),
            topic_id: None,
            partition,
            position,
            isolation,
            leader_epoch,
        };
        let log::ListedOffset {
            offset, timestamp_ms, leader_epoch, local_start, remote_end, ..
        } = self.call_until(list, deadline).await?;
        let listed = ListedOffset { index: requested.index, ..ListedOffset::default() };
        if self.version == 0 {
            // Kafka returns the starts of segments, as an approximation of this offset.
            let old_style_offsets =
                Vec::from_iter((requested.max_num_offsets > 0).then(|| offset_number(offset)));
            return Ok(ListedOffset { old_style_offsets, ..listed });
        }
        let leader_epoch = epoch_number(leader_epoch.0);
        let offset = match (requested.timestamp, remote_end) {
            (EARLIEST_LOCAL, _) => local_start,
            (LATEST_TIERED, Some(end)) => end - 1,
            (EARLIEST_PENDING_UPLOAD, Some(end)) => end,
            (LATEST_TIERED | EARLIEST_PENDING_UPLOAD, None) => return Ok(listed),
            _ => offset,
        };
        Ok(match (position, timestamp_ms) {
            (OffsetPosition::Latest | OffsetPosition::Earliest, _) => {
                ListedOffset { offset: offset_number(offset), leader_epoch, ..listed }
            }
            // No record has this timestamp or a later one.
            (_, None) => listed,
            (_, Some(timestamp)) => {
                ListedOffset { offset: offset_number(offset), timestamp, leader_epoch, ..listed }
            }
        })
    }

    /// Lets a consumer detect log truncation.
    pub(super) async fn end_of_epochs(
        &self,
        request: OffsetForLeaderEpochRequest,
    ) -> OffsetForLeaderEpochResponse {
        let deadline = Instant::now() + DEFAULT_TIMEOUT;
        let topics = Vec::from_iter(request.topics.into_iter().map(|it| (it.name, it.partitions)));
        let ends = per_partition(&topics, |topic, requested| async move {
            let end = self.end_of_epoch(topic, requested, deadline).await;
            end.unwrap_or_else(|error| EpochEnd {
                error_code: code(&error),
                index: requested.index,
                ..EpochEnd::default()
            })
        })
        .await;
        let topics =
            ends.into_iter().map(|(name, partitions)| EpochEndTopic { name, partitions }).collect();
        OffsetForLeaderEpochResponse { throttle_time_ms: 0, topics }
    }

    async fn end_of_epoch(
        &self,
        topic: &str,
        requested: &EpochPartition,
        deadline: Instant,
    ) -> Result<EpochEnd, ApiError> {
        let none = EpochEnd { index: requested.index, ..EpochEnd::default() };
        let request = EndOfEpoch {
            topic: topic.to_owned(),
            partition: partition_index(requested.index),
            epoch: LeaderEpoch(u32::try_from(requested.leader_epoch).unwrap_or(u32::MAX)),
            leader_epoch: expected_epoch(requested.current_leader_epoch),
        };
        Ok(match self.call_until(request, deadline).await? {
            Some((epoch, end)) => EpochEnd {
                leader_epoch: epoch_number(epoch.0),
                end_offset: offset_number(end),
                ..none
            },
            None => none,
        })
    }

    pub(super) async fn delete_records(
        &self,
        request: DeleteRecordsRequest,
    ) -> DeleteRecordsResponse {
        let timeout_ms =
            if request.timeout_ms > 0 { request.timeout_ms } else { DELETE_TIMEOUT_MS };
        let mut topics = Vec::new();
        for topic in request.topics {
            let mut partitions = Vec::new();
            for DeleteRecordsPartition { index, offset } in topic.partitions {
                if offset < ALL_RECORDS {
                    let error_code = ErrorCode::OffsetOutOfRange;
                    partitions.push(DeletedRecords { index, error_code, ..Default::default() });
                    continue;
                }
                let delete = v1::DeleteRecordsRequest {
                    topic: topic.name.clone(),
                    partition: partition_index(index),
                    // `None` deletes all records.
                    before_offset: u64::try_from(offset).ok(),
                    ..Default::default()
                };
                partitions.push(match self.call_until(delete, deadline(timeout_ms)).await {
                    Ok(deleted) => DeletedRecords {
                        index,
                        low_watermark: offset_number(deleted.low_watermark),
                        error_code: ErrorCode::None,
                    },
                    Err(error) => {
                        DeletedRecords { index, error_code: code(&error), ..Default::default() }
                    }
                });
            }
            topics.push(DeletedRecordsTopic { name: topic.name, partitions });
        }
        DeleteRecordsResponse { throttle_time_ms: 0, topics }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;

    #[tokio::test]
    async fn lookups_overlap_across_topics_and_keep_their_order() {
        let topics = Vec::from_iter((0..20).map(|size| (format!("t{size}"), (0..size).collect())));
        let (running, peak) = (&Cell::new(0), &Cell::new(0));
        let found = per_partition(&topics, |_, index: &u32| async move {
            running.set(running.get() + 1);
            peak.set(peak.get().max(running.get()));
            for _ in 0..100 - index {
                tokio::task::yield_now().await;
            }
            running.set(running.get() - 1);
            *index
        });
        assert_eq!((found.await, peak.get()), (topics.clone(), crate::CONCURRENT_ITEMS));
    }
}
