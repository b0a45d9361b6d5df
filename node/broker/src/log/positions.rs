//! Finds the distance from an offset to the end of its partition, locally or from the leader.

use super::Partitions;
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId};
use ottla_replication::{Isolation, OffsetPosition, leader_in};
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a follower waits for its high watermark. A consumer that keeps up may commit an offset
/// before the watermark arrives.
const WATERMARK_TIMEOUT: Duration = Duration::from_millis(20);

enum Lookup {
    Offset(Offset),
    Timestamp(i64),
}

pub(crate) struct Position {
    pub(crate) high_watermark: Offset,
    /// The first record at or above the requested offset, or else the high watermark.
    pub(crate) next: Offset,
    /// The timestamp of that record.
    pub(crate) timestamp_ms: Option<i64>,
}

impl Position {
    /// The number of offsets from the next record to the end.
    pub(crate) fn remaining(&self) -> u64 {
        self.high_watermark.saturating_sub(self.next)
    }
}

impl Partitions {
    /// Whether the local replica proves that everything below `offset` is committed. A follower's
    /// high watermark is never ahead of the leader's.
    pub(crate) async fn is_committed(&self, id: PartitionId, offset: Offset) -> bool {
        let Some(mut state) = self.replicas.watch(id) else { return false };
        let decided = state.wait_for(|now| {
            now.status()
                .is_none_or(|status| status.high_watermark >= offset || status.log_end < offset)
        });
        match timeout(WATERMARK_TIMEOUT, decided).await {
            Ok(Ok(now)) => now.status().is_some_and(|status| status.high_watermark >= offset),
            Ok(Err(_)) | Err(_) => false,
        }
    }

    /// Queries the leader in `image`. An earlier leader may have a stale high watermark.
    pub(crate) async fn position(
        &self,
        image: &Image,
        id: PartitionId,
        offset: Offset,
        deadline: Instant,
    ) -> Result<Position, ApiError> {
        self.locate(image, id, Lookup::Offset(offset), deadline).await
    }

    /// Returns the first record that is at most `age_ms` old, or else the high watermark.
    pub(crate) async fn first_within(
        &self,
        id: PartitionId,
        age_ms: u64,
        deadline: Instant,
    ) -> Result<Offset, ApiError> {
        let since_ms = self.metadata.clock().now_ms().saturating_sub_unsigned(age_ms).max(0);
        Ok(self
            .locate(&self.metadata.image(), id, Lookup::Timestamp(since_ms), deadline)
            .await?
            .next)
    }

    async fn locate(
        &self,
        image: &Image,
        id: PartitionId,
        lookup: Lookup,
        deadline: Instant,
    ) -> Result<Position, ApiError> {
        let (position, wire_position, offset, timestamp_ms) = match lookup {
            Lookup::Offset(offset) => {
                (OffsetPosition::Offset(offset), v1::OffsetPosition::Offset, offset, 0)
            }
            Lookup::Timestamp(ms) => {
                (OffsetPosition::Timestamp(ms), v1::OffsetPosition::Timestamp, 0, ms)
            }
        };
        let unknown = || ApiError::new(R::UnknownTopic, "the topic was deleted");
        let topic = &image.topics.get(&id.topic).ok_or_else(unknown)?.name;
        let (high_watermark, next, timestamp_ms) = match leader_in(image, id) {
            Some(leader) if leader.node_id != self.node_id => {
                let request = v1::ListOffsetsRequest {
                    topic: topic.clone(),
                    topic_id: id.topic.to_wire().into(),
                    partition: id.index,
                    position: wire_position.into(),
                    timestamp_ms,
                    offset,
                    isolation: v1::IsolationLevel::ReadUncommitted.into(),
                };
                let response = self.peers.list_offsets(&leader, request, deadline - Instant::now());
                let response = self.while_leading((topic, id.index), &leader, response);
                let late = |_| {
                    let message = format!("node {} did not respond in time", leader.node_id);
                    ApiError::new(R::RequestTimedOut, message)
                };
                let found = timeout_at(deadline, response).await.map_err(late)??;
                (found.high_watermark, found.offset, found.timestamp_ms)
            }
            _ => {
                let isolation = Isolation::ReadUncommitted;
                let found =
                    self.replicas.list_offset(topic, id.index, position, isolation, deadline);
                let found = self.in_topic(topic, Some(id.topic), found).await?;
                (found.high_watermark, found.offset, found.timestamp_ms)
            }
        };
        let missing = || ApiError::new(R::Internal, "the leader returned no high watermark");
        let high_watermark = high_watermark.ok_or_else(missing)?;
        let next = if timestamp_ms.is_some() { next } else { high_watermark };
        Ok(Position { high_watermark, next, timestamp_ms })
    }
}
