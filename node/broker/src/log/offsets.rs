//! Finds offsets in a log, and moves its start.

use super::{Isolation, ListedOffset, OffsetPosition, check_epoch, check_not_internal};
use crate::operation::{Call, Operation};
use ottla_proto::{ApiError, LeaderEpoch, Offset, TopicId, v1};

pub struct ListOffset {
    pub topic: String,
    /// Fails the lookup if the topic was re-created.
    pub topic_id: Option<TopicId>,
    pub partition: u32,
    pub position: OffsetPosition,
    pub isolation: Isolation,
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Operation for ListOffset {
    type Response = ListedOffset;

    async fn execute(self, call: Call<'_>) -> Result<ListedOffset, ApiError> {
        let Self { topic, topic_id, partition, position, isolation, leader_epoch } = self;
        let found =
            call.broker.replicas.list_offset(&topic, partition, position, isolation, call.deadline);
        let found = call.broker.partitions.in_topic(&topic, topic_id, found).await?;
        check_epoch(leader_epoch, found.leader_epoch)?;
        Ok(found)
    }
}

/// Finds where an epoch ends, so that a consumer can detect truncation.
pub struct EndOfEpoch {
    pub topic: String,
    pub partition: u32,
    pub epoch: LeaderEpoch,
    pub leader_epoch: Option<LeaderEpoch>,
}

impl Operation for EndOfEpoch {
    /// The latest epoch up to the requested one, and its end. `None` for a future epoch.
    type Response = Option<(LeaderEpoch, Offset)>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { topic, partition, epoch, leader_epoch } = self;
        let found = call.broker.replicas.end_of_epoch(&topic, partition, epoch, call.deadline);
        let (end, current) = call.broker.partitions.in_topic(&topic, None, found).await?;
        check_epoch(leader_epoch, current)?;
        Ok((epoch <= current).then_some((end.epoch, end.end_offset)))
    }
}

impl Operation for v1::DeleteRecordsRequest {
    type Response = v1::DeleteRecordsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { topic, partition, before_offset, .. } = self;
        if ottla_metadata::fencing_token().is_some() {
            call.check_fence(vec![topic.clone()]).await?;
        }
        let id = call.broker.catalog().partition_id(&topic, partition);
        if let Some((tier, id)) = call.broker.tier.as_ref().zip(id)
            && let Some(low_watermark) = Box::pin(tier.delete_unrestored(id, before_offset)).await?
        {
            return Ok(v1::DeleteRecordsResponse { header: call.broker.header(), low_watermark });
        }
        check_not_internal(&topic)?;
        call.broker.metadata.image().check_writable(&topic)?;
        let low_watermark = call
            .broker
            .replicas
            .delete_records(&topic, partition, before_offset, call.deadline)
            .await?;
        Ok(v1::DeleteRecordsResponse { header: call.broker.header(), low_watermark })
    }
}
