//! What the metadata keeps of a deleted topic.

use super::{CleanupPolicy, RemoteLog, TopicCreated};
use bytes::Bytes;
use ottla_proto::{LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch, PartitionId, TopicId};
use serde::{Deserialize, Serialize};

/// The whole new state of one entry. `None` removes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopicChanged {
    pub id: TopicId,
    pub deleted: Option<Box<DeletedTopic>>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedTopic {
    /// Without the cluster's defaults.
    pub topic: TopicCreated,
    /// The policy in force at the deletion. It decides how the bucket's objects are read.
    pub cleanup_policy: CleanupPolicy,
    pub state: DeletionState,
    /// Identifies the deletion, and orders deletions without a clock.
    pub offset: MetadataOffset,
    /// Milliseconds since the Unix epoch.
    pub deleted_at_ms: i64,
    /// By index. Empty unless it is restorable.
    pub partitions: Vec<DeletedPartition>,
    /// An encoded `WriteMarkerRequest` for each transaction that ended while it was deleted, below feature
    /// level 7.
    pub markers: Vec<Bytes>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub enum DeletionState {
    /// The entry is the evidence on which nodes delete its logs immediately.
    Purged,
    Restorable,
    /// The topic exists again, and the entry stays until its markers are written.
    Restored,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DeletedPartition {
    pub replicas: Vec<NodeId>,
    /// The former ISR and ELR, without the nodes that have reported the loss of their log.
    pub complete: Vec<NodeId>,
    pub leader_epoch: LeaderEpoch,
    pub partition_epoch: PartitionEpoch,
    pub unclean_epoch: Option<LeaderEpoch>,
    pub remote: Option<RemoteLog>,
}

/// Changes the markers that a partition of a deleted topic needs if the topic is restored.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum MarkersChanged {
    /// `marker` is an encoded `WriteMarkerRequest` without partitions. `at` orders the markers.
    Stored {
        partition: PartitionId,
        at: MetadataOffset,
        marker: Bytes,
    },
    Written(PartitionId),
}

impl DeletedTopic {
    #[must_use]
    pub fn has_remote_records(&self) -> bool {
        self.partitions.iter().flat_map(|it| &it.remote).any(|log| log.manifest.is_some())
    }

    #[must_use]
    pub fn expires_at_ms(&self, grace_ms: u64) -> i64 {
        self.deleted_at_ms.saturating_add_unsigned(grace_ms)
    }
}

impl From<DeletedTopic> for DeletedTopicChanged {
    fn from(deleted: DeletedTopic) -> Self {
        Self { id: deleted.topic.id, deleted: Some(Box::new(deleted)) }
    }
}
