//! The commands of tiered storage and restores.

use crate::image::Topic;
use crate::records::{BucketClaim, MetadataRecord, RemoteLog, TopicRestore};
use ottla_proto::{LeaderEpoch, NodeId, Offset, PartitionId, TopicId};
use serde::{Deserialize, Serialize};

/// Repeating one changes nothing more, so none has a request id.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum RemoteCommand {
    /// Precedes writing the claim to a bucket.
    Claim(BucketClaim),
    /// From a leader that has stored the objects of `log` in the bucket with this claim.
    Commit {
        id: PartitionId,
        epoch: LeaderEpoch,
        claim: BucketClaim,
        log: RemoteLog,
    },
    /// From a leader, before it deletes local records. It needs no access to the bucket.
    RaiseStart {
        id: PartitionId,
        epoch: LeaderEpoch,
        start: Offset,
    },
    RestoreTopic(Box<RestoredTopic>),
    /// Users, ACLs, options and producer ids of a lost cluster. Existing entries are kept.
    RestoreRecords(Vec<MetadataRecord>),
    /// The active controller chooses nodes with enough space, and submits a `RestoreTopic` for each topic.
    BeginRestore {
        topics: Vec<RestoredTopic>,
        validate_only: bool,
    },
    /// The time is since the Unix epoch.
    FinishRestore {
        topics: Vec<TopicId>,
        now_ms: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct RestoredTopic {
    /// With its old id, under which its objects are stored.
    pub topic: Topic,
    /// Lowered to the number of nodes.
    pub replication_factor: u32,
    /// The first leader epoch and the remote log of each partition.
    pub partitions: Vec<(LeaderEpoch, Option<RemoteLog>)>,
    /// From feature level 7 on.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub restore: Option<TopicRestore>,
    /// The planner's replicas for each partition, or nothing.
    #[serde(skip)]
    pub replicas: Vec<Vec<NodeId>>,
}
