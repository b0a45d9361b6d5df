//! A group's subscription to a topic, which covers partitions that do not exist yet.

use ottla_proto::{PartitionId, TopicId};

/// A topic at the time when the group subscribed to it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Subscription {
    /// Its id then.
    pub topic: TopicId,
    /// Its partition count then.
    pub partitions: u32,
}

impl Subscription {
    /// Whether a partition of the topic with this name was created later. Then all its records
    /// are jobs, also for a group that begins at the end.
    #[must_use]
    pub fn predates(&self, partition: PartitionId) -> bool {
        partition.topic != self.topic || partition.index >= self.partitions
    }
}
