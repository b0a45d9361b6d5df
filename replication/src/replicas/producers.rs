//! Lists the producers of a partition.

use super::Replicas;
use ottla_commitlog::ActiveProducer;
use ottla_proto::{ApiError, PartitionId};
use tokio::time::Instant;

impl Replicas {
    /// Returns the producers of a partition that this node leads.
    ///
    /// # Errors
    /// As [`produce`](Self::produce) for finding the partition, and `LEADER_NOT_AVAILABLE` if the
    /// quorum cannot confirm that this node still leads.
    pub async fn producers(
        &self,
        topic: &str,
        partition: u32,
        deadline: Instant,
    ) -> Result<(PartitionId, Vec<ActiveProducer>), ApiError> {
        let (target, status) = self.leading(topic, partition, deadline).await?;
        let log = target.log().ok_or_else(|| self.context.not_leader(target.id))?;
        let producers = log.active_producers();
        // A deposed leader would miss the newest transactions.
        self.still_leads(target.id, status.leader_epoch).await?;
        Ok((target.id, producers))
    }
}
