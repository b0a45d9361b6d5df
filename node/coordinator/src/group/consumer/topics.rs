//! What groups need to know of topics.

use ottla_access::{Operation, Resource};
use ottla_metadata::image::Image;
use ottla_proto::{PartitionId, TopicId, is_internal_topic};

/// Topics at one moment.
pub trait Topics {
    /// The topic of this name.
    fn by_name(&self, name: &str) -> Option<TopicId>;

    /// All topics that a pattern may match: those that are not internal.
    fn public(&self) -> Vec<(&str, TopicId)>;

    /// Whether the ACLs let a user on a host describe a topic.
    fn is_visible(&self, topic: &str, user: &str, host: &str) -> bool;

    /// Its number of partitions; 0 if there is no such topic.
    fn partitions(&self, id: TopicId) -> u32;

    /// Whether the topic exists or can be restored.
    fn retains(&self, id: TopicId) -> bool {
        self.partitions(id) > 0
    }

    /// Whether the partition has a replica on a node in this rack.
    fn is_in_rack(&self, id: PartitionId, rack: &str) -> bool;
}

impl Topics for Image {
    fn retains(&self, id: TopicId) -> bool {
        Image::retains(self, id)
    }

    fn by_name(&self, name: &str) -> Option<TopicId> {
        self.topic_ids.get(name).copied()
    }

    fn public(&self) -> Vec<(&str, TopicId)> {
        let public = |(name, _): &(&String, &TopicId)| !is_internal_topic(name);
        self.topic_ids.iter().filter(public).map(|(name, id)| (name.as_str(), *id)).collect()
    }

    fn is_visible(&self, topic: &str, user: &str, host: &str) -> bool {
        self.access.rights(user, host, Resource::topic(topic)).has(Operation::Describe)
    }

    fn partitions(&self, id: TopicId) -> u32 {
        self.topics.get(&id).map_or(0, |topic| topic.partitions)
    }

    fn is_in_rack(&self, id: PartitionId, rack: &str) -> bool {
        let Some(partition) = self.partitions.get(&id) else { return false };
        let rack_of = |node| self.brokers.get(node).and_then(|broker| broker.rack.as_deref());
        partition.replicas.iter().any(|node| rack_of(node) == Some(rack))
    }
}
