//! Records about topics.

use super::TopicConfig;
use ottla_proto::{LeaderEpoch, MetadataOffset, TopicId};
use serde::{Deserialize, Serialize};

/// A topic was created. One `PartitionCreated` for each partition follows in the same batch.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicCreated {
    /// Its id, which is never used again.
    pub id: TopicId,
    /// Its name, until it is deleted.
    pub name: String,
    pub partitions: u32,
    /// The options that are set on it.
    pub config: TopicConfig,
    /// In a snapshot: the offset at which `durability` changed from `memory` to `disk`, if it
    /// did. A release that does not know this field judges restarts by the current durability.
    /// Records that a broker acknowledged may not be on its disk if it registered before this
    /// offset.
    #[serde(default, skip_serializing_if = "is_never")]
    pub memory_until: MetadataOffset,
    /// If it was restored under another name: the leader epoch and the number of its partitions then.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub renamed: Option<(LeaderEpoch, u32)>,
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "for serde")]
fn is_never(offset: &MetadataOffset) -> bool {
    offset.0 == 0
}

/// The options of a topic changed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicConfigChanged {
    pub id: TopicId,
    /// All options that are set on it now.
    pub config: TopicConfig,
}

/// Partitions were added to a topic. One `PartitionCreated` for each new one follows in the
/// same batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicGrown {
    pub id: TopicId,
    /// The new number of partitions.
    pub partitions: u32,
}

/// A topic and all its partitions were deleted. Its name can be used again.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicDeleted {
    pub id: TopicId,
}
