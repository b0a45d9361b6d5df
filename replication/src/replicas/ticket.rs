//! The result of a produce request.

use super::Replicas;
use crate::Produced;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use std::fmt;
use tokio::sync::oneshot;

/// A produce request that has its place in the partition's order and awaits its result.
pub struct ProduceTicket {
    pub(super) answer: oneshot::Receiver<Result<Produced, ApiError>>,
    pub(super) replicas: Replicas,
    pub(super) partition: PartitionId,
    /// The epoch in which this node led when the request was queued.
    pub(super) leader_epoch: LeaderEpoch,
}

impl ProduceTicket {
    /// Waits until the request's acks are satisfied or its deadline has passed. Dropping the
    /// ticket does not cancel the write.
    ///
    /// # Errors
    /// Nothing was written: `NOT_LEADER`, `LEADER_NOT_AVAILABLE`, `NOT_ENOUGH_REPLICAS`,
    /// `DISK_FULL`, `PARTITION_OFFLINE`. The outcome is unknown, and the batch may still become
    /// committed: `NOT_ENOUGH_REPLICAS_AFTER_APPEND`, `REQUEST_TIMED_OUT`, `LEADERSHIP_LOST`.
    pub async fn wait(self) -> Result<Produced, ApiError> {
        let result = self.answer.await.unwrap_or_else(|_| {
            let message = "the partition was stopped on this node before it responded";
            Err(ApiError::new(R::LeadershipLost, message))
        });
        // A deposed leader lacks the newest batches and markers, so it may reject a valid batch,
        // and producers take these errors as final. Fencing needs no confirmation: epochs only rise.
        if let Err(error) = &result
            && matches!(error.reason, R::OutOfOrderSequence | R::InvalidTransactionState)
        {
            // Boxed, so that successful writes do not carry its size.
            Box::pin(self.replicas.still_leads(self.partition, self.leader_epoch)).await?;
        }
        result
    }
}

impl fmt::Debug for ProduceTicket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("ProduceTicket").field("partition", &self.partition).finish_non_exhaustive()
    }
}
