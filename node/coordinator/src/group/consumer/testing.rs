//! Topics for tests of groups, here and in the client.

use super::Topics;
use ottla_proto::{PartitionId, TopicId};
use std::collections::BTreeMap;

/// Made-up topics: by name their id and number of partitions. No node is in any rack.
#[derive(Clone, Debug, Default)]
pub struct FakeTopics(pub BTreeMap<String, (TopicId, u32)>);

impl Topics for FakeTopics {
    fn by_name(&self, name: &str) -> Option<TopicId> {
        self.0.get(name).map(|(id, _)| *id)
    }

    fn public(&self) -> Vec<(&str, TopicId)> {
        self.0.iter().map(|(name, (id, _))| (name.as_str(), *id)).collect()
    }

    /// A user sees the topics whose names start with its own.
    fn is_visible(&self, topic: &str, user: &str, _: &str) -> bool {
        topic.starts_with(user)
    }

    fn partitions(&self, id: TopicId) -> u32 {
        self.0.values().find(|(known, _)| *known == id).map_or(0, |(_, count)| *count)
    }

    fn is_in_rack(&self, _: PartitionId, _: &str) -> bool {
        false
    }
}
