//! The commands about deleted topics.

use bytes::Bytes;
use ottla_proto::{MetadataOffset, NodeId, TopicId};
use serde::{Deserialize, Serialize};

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PurgeTopic {
    pub name: String,
    /// `None`: the existing topic, or else all deleted ones with this name.
    pub id: Option<TopicId>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoreTopic {
    pub name: String,
    /// `None`: the last deleted topic with this name.
    pub id: Option<TopicId>,
    pub new_name: String,
    pub accept_loss: bool,
}

/// Sent by nodes, and idempotent. It fails if the topic was restored or deleted again meanwhile.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct UpdateDeletedTopic {
    pub id: TopicId,
    /// The offset of the deletion.
    pub offset: MetadataOffset,
    pub event: DeletionEvent,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum DeletionEvent {
    /// The grace period is over, by the confirmed cluster clock.
    Expired,
    LogsLost {
        node: NodeId,
        partitions: Vec<u32>,
    },
    /// The marker must be written if the topic is restored. It is an encoded `WriteMarkerRequest`.
    TransactionEnded(Bytes),
    /// Concerns the markers that were stored below feature level 7.
    MarkersWritten,
    /// These partitions have all of their markers.
    PartitionsCompleted(Vec<u32>),
}
