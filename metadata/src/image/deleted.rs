//! What an image knows about deleted topics.

use super::Image;
use crate::records::{
    DeletedPartition, DeletedTopic, DeletedTopicChanged, DeletionState, MarkersChanged,
};
use bytes::Bytes;
use ottla_proto::{MetadataOffset, NodeId, PartitionId, TopicId};
use std::sync::Arc;

fn remove_range<K: Ord + Copy, V: Clone>(
    map: &mut imbl::OrdMap<K, V>,
    keys: std::ops::RangeInclusive<K>,
) {
    for key in Vec::from_iter(map.range(keys).map(|(key, _)| *key)) {
        map.remove(&key);
    }
}

fn marker_keys(
    topic: TopicId,
    first: u32,
    last: u32,
) -> std::ops::RangeInclusive<(PartitionId, MetadataOffset)> {
    (PartitionId { topic, index: first }, MetadataOffset(0))
        ..=(PartitionId { topic, index: last }, MetadataOffset(u64::MAX))
}

impl Image {
    /// The stored markers of a partition, in order, without those in [`DeletedTopic::markers`].
    pub fn markers_of(&self, id: PartitionId) -> impl DoubleEndedIterator<Item = &Bytes> {
        self.markers.range(marker_keys(id.topic, id.index, id.index)).map(|(_, marker)| marker)
    }

    pub(crate) fn has_markers(&self, topic: TopicId) -> bool {
        self.markers.range(marker_keys(topic, 0, u32::MAX)).next().is_some()
    }

    /// Whether a partition is deleted, or has stored markers that must precede any other.
    #[must_use]
    pub fn awaits_markers(&self, id: PartitionId) -> bool {
        self.deleted.get(&id.topic).is_some_and(|it| {
            it.state != DeletionState::Restored
                || !it.markers.is_empty()
                || self.markers_of(id).next().is_some()
        })
    }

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
        if record.deleted.as_ref().is_none_or(|it| it.state == DeletionState::Purged) {
            remove_range(&mut self.markers, marker_keys(record.id, 0, u32::MAX));
        }
        if !self.retains(record.id) {
            self.placement.topics.remove(&record.id);
            let id = |index| PartitionId { topic: record.id, index };
            remove_range(&mut self.losses.0, id(0)..=id(u32::MAX));
        }
    }

    pub(super) fn replay_markers(&mut self, record: &MarkersChanged) {
        match record {
            MarkersChanged::Stored { partition, at, marker } => {
                _ = self.markers.insert((*partition, *at), marker.clone())
            }
            MarkersChanged::Written(id) => {
                remove_range(&mut self.markers, marker_keys(id.topic, id.index, id.index))
            }
        }
    }
}
