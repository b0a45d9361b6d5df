//! Lists the producers of a partition.

use super::{Replicas, offline};
use ottla_commitlog::{ActiveProducer, Log, ProducerRefusal};
use ottla_proto::{ApiError, PartitionId};
use tokio::time::Instant;

impl Replicas {
    /// The producers of a led partition whose transaction has been open since before a loss.
    /// The lost offsets may have had their marker, or some of their records.
    #[must_use]
    pub fn interrupted_transactions(&self, id: PartitionId) -> Vec<ActiveProducer> {
        let lost_from = self.context.image().losses.last_start(id);
        let log = lost_from
            .and_then(|at| self.led_log(id).filter(|(_, log)| log.last_stable_offset(at) < at));
        let mut producers = log.map(|(_, log)| log.active_producers()).unwrap_or_default();
        producers.retain(|it| it.open_since.is_some() && it.open_since < lost_from);
        producers
    }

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
        self.check_producers(target.id, log)?;
        let producers = log.active_producers();
        // A deposed leader would miss the newest transactions.
        self.still_leads(target.id, status.leader_epoch).await?;
        Ok((target.id, producers))
    }

    /// Fails while the log may be unaware of open transactions.
    pub(super) fn check_producers(&self, id: PartitionId, log: &Log) -> Result<(), ApiError> {
        match log.has_lost_producers() {
            true => {
                Err(offline(&self.context.name(id), &ProducerRefusal::StateUnavailable.to_string()))
            }
            false => Ok(()),
        }
    }
}
