//! What an image knows about deleted topics.

use super::Image;
use crate::records::{DeletedPartition, DeletedTopic, DeletedTopicChanged, DeletionState};
use ottla_proto::{NodeId, TopicId};
use std::sync::Arc;

impl Image {
    #[must_use]
    pub fn deletion_state(&self, id: TopicId) -> Option<DeletionState> {
        self.deleted.get(&id).map(|deleted| deleted.state)
    }

    #[must_use]
    pub fn is_restorable(&self, id: TopicId) -> bool {
        self.deletion_state(id) == Some(DeletionState::Restorable)
    }

    /// Whether a topic exists or can be restored, so that its data must be kept.
    #[must_use]
    pub fn retains(&self, id: TopicId) -> bool {
        self.topics.contains_key(&id) || self.is_restorable(id)
    }

    /// The topics that can be restored, in the order of their deletion.
    #[must_use]
    pub fn restorable(&self) -> Vec<&DeletedTopic> {
        let all = self.deleted.values().map(Arc::as_ref);
        let mut found: Vec<_> = all.filter(|it| it.state == DeletionState::Restorable).collect();
        found.sort_by_key(|deleted| deleted.offset);
        found
    }

    /// The partitions of a deleted topic of which no node of the cluster has a complete log.
    #[must_use]
    pub fn lost_partitions(&self, deleted: &DeletedTopic) -> Vec<u32> {
        let lost =
            (0..).zip(&deleted.partitions).filter(|(_, it)| self.complete_replicas(it).is_empty());
        lost.map(|(index, _)| index).collect()
    }

    /// The nodes that have a complete log, without those that were removed or lost their disk.
    pub(crate) fn complete_replicas(&self, partition: &DeletedPartition) -> Vec<NodeId> {
        let exists = |node: &NodeId| {
            self.brokers
                .get(node)
                .is_some_and(|it| !self.retired_directories.contains_key(&it.directory))
        };
        partition.complete.iter().copied().filter(exists).collect()
    }

    pub(super) fn replay_deleted(&mut self, record: &DeletedTopicChanged) {
        match &record.deleted {
            Some(deleted) => self.deleted.insert(record.id, Arc::from(deleted.clone())),
            None => self.deleted.remove(&record.id),
        };
    }
}
