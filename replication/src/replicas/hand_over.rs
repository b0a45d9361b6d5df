//! The end of a planned leadership: no new writes are accepted, accepted ones are answered,
//! and later ones are redirected to the new leader. So a planned stop or move leaves no write
//! with an unknown outcome.

use super::Replicas;
use crate::local::quiesce;
use crate::local::state::partition::{Entry, Partition};
use futures::future::{join_all, try_join};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout, timeout_at};

/// How long a late write waits to learn the new leader. A transfer takes milliseconds; a
/// partition without another eligible replica gets no new leader.
const TURN_AWAY_WAIT: Duration = Duration::from_secs(1);

impl Replicas {
    /// Accepts no further writes, for good, and waits until accepted ones are answered.
    /// Returns false if some were not in time; their outcome is unknown to the producers.
    pub async fn drain_writes(&self, within: Duration) -> bool {
        self.leaving.send_replace(true);
        // `leaving` cannot stop a write that checked it earlier. Such a write gets no memory.
        let drained = try_join(self.produce_memory.drain(), self.spare_memory.drain());
        matches!(timeout(within, drained).await, Ok(Ok(_)))
    }

    /// Waits until every in-sync replica has the whole log of each partition led here.
    /// Otherwise records that only the leader has acknowledged would be lost. Returns false if
    /// some were not in time. Call it after [`drain_writes`](Self::drain_writes).
    pub async fn followers_caught_up(&self, within: Duration) -> bool {
        let led = self.context.all_partitions().into_iter().filter_map(|partition| {
            let epoch = partition.leading()?.leader_epoch;
            Some(async move { quiesce::settled(&partition, epoch).await })
        });
        timeout(within, join_all(led)).await.is_ok()
    }

    /// The partition, if this node leads it, and an entry that counts this write as in
    /// progress. Waits while the partition is quiesced.
    pub(super) async fn enter(
        &self,
        topic: &str,
        index: u32,
        bytes: usize,
        deadline: Instant,
    ) -> Result<(Arc<Partition>, LeaderEpoch, Entry), ApiError> {
        loop {
            let (target, status) = self.leading(topic, index, deadline).await?;
            if let Some(entry) = target.writes.enter(bytes) {
                return Ok((target, status.leader_epoch, entry));
            }
            if Box::pin(timeout_at(deadline, target.writes.opened())).await.is_err() {
                let name = self.context.name(target.id);
                let message = format!("the leadership of {name} is being handed over");
                return Err(ApiError::new(R::LeaderNotAvailable, message));
            }
        }
    }

    /// Resolves once [`drain_writes`](Self::drain_writes) was called.
    pub(super) async fn is_leaving(&self) {
        if self.leaving.subscribe().wait_for(|leaving| *leaving).await.is_err() {
            // Does not happen: the sender lives as long as this handle.
            std::future::pending::<()>().await;
        }
    }

    /// The error for a write that came too late. Nothing was written. It names the new leader
    /// if that is known in time.
    pub(super) async fn turned_away(&self, topic: &str, index: u32, deadline: Instant) -> ApiError {
        let me = Some(self.context.node_id);
        let elsewhere = |image: &Image| -> Option<PartitionId> {
            let topic = image.topic_by_name(topic)?.id;
            let partition = image.partition(topic, index)?;
            (partition.leader.is_some() && partition.leader != me)
                .then_some(PartitionId { topic, index })
        };
        let mut images = self.context.images.subscribe();
        let moved = images.wait_for(|image| elsewhere(image).is_some());
        let until = deadline.min(Instant::now() + TURN_AWAY_WAIT);
        let id = match timeout_at(until, moved).await {
            Ok(Ok(image)) => elsewhere(&image),
            Ok(Err(_)) | Err(_) => None,
        };
        match id {
            Some(id) => self.context.not_leader(id),
            None => {
                let message = format!("node {} is shutting down", self.context.node_id);
                ApiError::new(R::ShuttingDown, message)
            }
        }
    }
}
