//! Finds the partition of a request, and waits until this node can serve it.

use super::{Replicas, offline};
use crate::core::{ReplicaStatus, RoleKind};
use crate::local::state::partition::{LocalPartition, Message, Partition};
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, MetadataOffset, NodeId, Offset, PartitionId};
use std::sync::Arc;
use tokio::sync::oneshot;
use tokio::time::{Instant, timeout_at};

impl Replicas {
    /// The leader's own status, and the log end offset of each follower, which is `None`
    /// before the follower's first acknowledgement. `None` if this node does not lead the
    /// partition.
    pub async fn followers(
        &self,
        id: PartitionId,
    ) -> Option<(ReplicaStatus, Vec<(NodeId, Option<Offset>)>)> {
        let partition = self.context.partition(id)?;
        let status = partition.leading()?;
        let (reply, answer) = oneshot::channel();
        partition.send(Message::Followers(reply));
        Some((status, answer.await.ok()?))
    }

    /// The leader of a partition as far as this node knows, if it is another node.
    #[must_use]
    pub fn leader_elsewhere(&self, id: PartitionId) -> Option<ottla_proto::Leader> {
        self.context.leader_hint(id).filter(|leader| leader.node_id != self.context.node_id)
    }

    /// The partition, if this node leads it. Waits until `deadline` for a leader to be
    /// elected, and for this node to take over if it is elected.
    pub(super) async fn leading(
        &self,
        topic: &str,
        index: u32,
        deadline: Instant,
    ) -> Result<(Arc<Partition>, ReplicaStatus), ApiError> {
        if !self.context.stop.is_cancelled()
            && let Ok((id, Some(epoch))) = self.look_up(&self.context.image(), topic, index)
            && let Some(partition) = self.context.partition(id)
            && let Some(status) = partition.status().filter(|status| leads(status, epoch))
        {
            return Ok((partition, status));
        }
        // Boxed, so that other requests do not carry the size of this future.
        Box::pin(self.await_leading(topic, index, deadline)).await
    }

    async fn await_leading(
        &self,
        topic: &str,
        index: u32,
        deadline: Instant,
    ) -> Result<(Arc<Partition>, ReplicaStatus), ApiError> {
        let mut images = self.context.images.subscribe();
        loop {
            if self.context.stop.is_cancelled() {
                let message = format!("node {} is shutting down", self.context.node_id);
                return Err(ApiError::new(R::ShuttingDown, message));
            }
            let image = Arc::clone(&images.borrow_and_update());
            let mut state = None;
            match self.look_up(&image, topic, index) {
                // A refusal needs current metadata. There is none before the first image, nor
                // while a newer one is being handed to the partitions.
                Err(_) if self.is_behind(&image) => {}
                Err(refusal) => return Err(refusal),
                Ok((_, None)) => {}
                Ok((id, Some(epoch))) => {
                    if let Some(partition) = self.context.partition(id) {
                        let watched = state.insert(partition.state());
                        match &*watched.borrow_and_update() {
                            LocalPartition::Running { status, .. } if leads(status, epoch) => {
                                return Ok((Arc::clone(&partition), *status));
                            }
                            LocalPartition::Offline { reason } => {
                                return Err(offline(&self.context.name(id), reason));
                            }
                            LocalPartition::Running { .. } | LocalPartition::Opening => {}
                        }
                    }
                }
            }
            let local_change = async {
                match &mut state {
                    Some(state) => drop(state.changed().await),
                    None => std::future::pending().await,
                }
            };
            tokio::select! {
                () = local_change => {}
                _ = images.changed() => {}
                () = self.context.stop.cancelled() => {}
                () = tokio::time::sleep_until(deadline) => {
                    let message = format!("partition {index} of {topic} has no leader");
                    return Err(ApiError::new(R::LeaderNotAvailable, message));
                }
            }
        }
    }

    /// The id of the partition, and the epoch if this node is its leader.
    fn look_up(
        &self,
        image: &Image,
        name: &str,
        index: u32,
    ) -> Result<(PartitionId, Option<LeaderEpoch>), ApiError> {
        let topic = image.topic_by_name(name).ok_or_else(|| {
            ApiError::new(R::UnknownTopic, format!("topic {name:?} does not exist"))
        })?;
        let id = PartitionId { topic: topic.id, index };
        let Some(partition) = image.partitions.get(&id) else {
            let count = topic.partitions;
            let message = format!("topic {name} has partitions 0 to {}, not {index}", count - 1);
            return Err(ApiError::new(R::UnknownPartition, message).with("partitions", count));
        };
        match partition.leader {
            Some(leader) if leader != self.context.node_id => Err(self.context.not_leader(id)),
            Some(_) => Ok((id, Some(partition.leader_epoch))),
            None => Ok((id, None)),
        }
    }

    fn is_behind(&self, image: &Image) -> bool {
        image.offset == MetadataOffset(0)
            || self.context.cluster.images().borrow().offset > image.offset
    }

    pub(super) async fn current_watermark(
        &self,
        target: &Partition,
        status: &ReplicaStatus,
        deadline: Instant,
    ) -> Result<ReplicaStatus, ApiError> {
        let epoch = status.leader_epoch;
        let mut state = target.state();
        let settled = |now: &LocalPartition| {
            now.leading().is_none_or(|now| now.leader_epoch != epoch || now.watermark_is_current)
        };
        let settled = timeout_at(deadline, state.wait_for(settled)).await;
        let Ok(changed) = settled else {
            let message = "the leader has not established its high watermark yet";
            return Err(ApiError::new(R::OffsetNotAvailable, message));
        };
        let leading = changed.ok().and_then(|now| now.leading().copied());
        leading
            .filter(|now| now.watermark_is_current)
            .ok_or_else(|| self.context.not_leader(target.id))
    }
}

fn leads(status: &ReplicaStatus, epoch: LeaderEpoch) -> bool {
    status.role == RoleKind::Leader && status.leader_epoch >= epoch
}
