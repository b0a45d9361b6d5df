//! Reads from a follower (KIP-392), for consumers nearer to it than to the leader. They get
//! records up to the high watermark that the follower knows. It is never above the leader's,
//! so they see the same records a moment later.
//!
//! Only a follower that is in the ISR and connected to its leader answers. Any other could
//! fall behind without limit, and its readers with it. For what it cannot answer it returns
//! NOT_LEADER, and the leader decides.

use super::isolation::Found;
use super::{Replicas, fetched};
use crate::api::{FetchOptions, Fetched, Isolation};
use crate::core::{ReplicaStatus, RoleKind};
use crate::local::state::partition::{LocalPartition, Partition};
use crate::pacing::Priority;
use ottla_commitlog::{ActiveProducer, Log};
use ottla_proto::{ApiError, NodeId, Offset, PartitionId};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, timeout_at};

/// How long a reader ahead of this follower's high watermark waits for it: many round trips to
/// the leader. After that the offset may not exist at all.
const AHEAD_PATIENCE: Duration = Duration::from_secs(1);

/// A local follower that may serve reads.
pub struct Follower {
    node_id: NodeId,
    partition: Arc<Partition>,
    leader: NodeId,
    status: ReplicaStatus,
    connected: watch::Receiver<bool>,
}

impl Replicas {
    /// Reads up to the high watermark that the follower knows.
    pub(super) async fn fetch_from_follower(
        &self,
        mut follower: Follower,
        options: FetchOptions<'_>,
        room: impl Future<Output = Result<(), ApiError>>,
    ) -> Result<Fetched, ApiError> {
        let FetchOptions { offset, max_bytes, wait, isolation, .. } = options;
        let id = follower.partition.id;
        self.context.has_follower_reads.store(true, Ordering::Relaxed);
        let Some(log) = follower.partition.log().map(Arc::clone) else {
            return Err(self.context.not_leader(id));
        };
        let now = Instant::now();
        let ahead = offset > follower.status.high_watermark;
        let deadline = now + if ahead { wait.min(AHEAD_PATIENCE) } else { wait };
        let mut end = isolation.end(&log, follower.status.high_watermark);
        // The reader waits elsewhere. An in-sync follower has every committed record, even before
        // its high watermark shows that, so a valid offset is within its log.
        if offset >= end && wait.is_zero() {
            return match offset <= follower.status.log_end {
                true => Ok(fetched(Found::default(), end, &follower.status)),
                false => Err(self.context.not_leader(id)),
            };
        }
        if offset >= end {
            let waited = timeout_at(deadline, follower.readable_beyond(offset, isolation, &log));
            match waited.await {
                Ok(Some(status)) => follower.status = status,
                Err(_) if !ahead => return Ok(fetched(Found::default(), end, &follower.status)),
                Ok(None) | Err(_) => return Err(self.context.not_leader(id)),
            }
            end = isolation.end(&log, follower.status.high_watermark);
        }
        room.await?;
        if let Some(found) = isolation.read_hot(&log, offset, end, max_bytes) {
            return Ok(fetched(found, end, &follower.status));
        }
        let pacer = self.context.pacer(&follower.partition);
        let max_bytes = pacer.limit_read(Priority::Backlog, max_bytes);
        // Records below the high watermark are never truncated. Those deleted since, or
        // unreadable here, the leader may still have.
        match pacer
            .run(Priority::Backlog, move || isolation.read(&log, offset, end, max_bytes))
            .await
        {
            Ok(Ok(found)) => Ok(fetched(found, end, &follower.status)),
            Ok(Err(_)) | Err(_) => Err(self.context.not_leader(id)),
        }
    }

    /// This node's replica, if it is a follower that may serve reads.
    #[must_use]
    pub fn follower(&self, topic: &str, index: u32) -> Option<Follower> {
        let image = self.context.image();
        let topic = image.topic_by_name(topic)?.id;
        let metadata = image.partition(topic, index)?;
        let leader = metadata.leader.filter(|leader| *leader != self.context.node_id)?;
        if !metadata.isr.contains(&self.context.node_id) {
            return None;
        }
        let id = PartitionId { topic, index };
        let partition = self.context.partition(id)?;
        let status = follows(&partition.state().borrow(), leader)?;
        let route = (leader, partition.directory()?);
        let connected = self.context.outboxes.connected(route).filter(|now| *now.borrow())?;
        Some(Follower { node_id: self.context.node_id, partition, leader, status, connected })
    }
}

impl Follower {
    /// Returns its status at the time when it was found.
    #[must_use]
    pub fn status(&self) -> ReplicaStatus {
        self.status
    }

    /// Returns the producers in its log.
    #[must_use]
    pub fn producers(&self) -> Option<Vec<ActiveProducer>> {
        self.partition.log().map(|log| log.active_producers())
    }

    /// Waits until its status meets a condition, or it may no longer serve reads.
    pub async fn wait_for(self, condition: impl Fn(&ReplicaStatus) -> bool) {
        let Self { node_id, partition, leader, mut connected, .. } = self;
        let mut state = partition.state();
        // The wait can be long, and must not keep the log of a removed replica open.
        drop(partition);
        let is_met = |now: &LocalPartition| {
            !matches!(now, LocalPartition::Running { isr, .. } if isr.contains(&node_id))
                || follows(now, leader).is_none_or(|status| condition(&status))
        };
        tokio::select! {
            _ = state.wait_for(is_met) => {}
            _ = connected.wait_for(|connected| !connected) => {}
        }
    }

    /// Waits until a reader may read beyond `offset`. `None`: this replica no longer follows that
    /// leader, or is disconnected from it.
    async fn readable_beyond(
        &mut self,
        offset: Offset,
        isolation: Isolation,
        log: &Log,
    ) -> Option<ReplicaStatus> {
        let mut state = self.partition.state();
        let leader = self.leader;
        let moved = state.wait_for(|now| {
            let end = |status: ReplicaStatus| isolation.end(log, status.high_watermark);
            follows(now, leader).is_none_or(|status| end(status) > offset)
        });
        tokio::select! {
            now = moved => follows(&*now.ok()?, leader),
            _ = self.connected.wait_for(|connected| !connected) => None,
        }
    }
}

fn follows(now: &LocalPartition, leader: NodeId) -> Option<ReplicaStatus> {
    let follower = |status: &&ReplicaStatus| {
        status.role == RoleKind::Follower && status.leader == Some(leader)
    };
    now.status().filter(follower).copied()
}
