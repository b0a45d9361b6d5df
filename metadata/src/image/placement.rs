//! The planner's part of an image, and what a full disk means for a replica.

use super::{Image, Partition};
use crate::records::{
    ClusterPlacement, DiskPressure, NodePlacement, PlacementChanged, TopicPlacement,
};
use imbl::OrdMap;
use ottla_proto::{NodeId, PartitionId, TopicId};
use std::sync::Arc;

/// The maps have no default values.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Placement {
    pub cluster: ClusterPlacement,
    pub nodes: OrdMap<NodeId, Arc<NodePlacement>>,
    /// Includes deleted topics that can be restored.
    pub topics: OrdMap<TopicId, Arc<TopicPlacement>>,
}

impl Placement {
    #[must_use]
    pub fn pressure(&self, node: NodeId) -> Option<&DiskPressure> {
        self.nodes.get(&node).map(|it| &it.pressure)
    }

    #[must_use]
    pub fn target_factor(&self, topic: TopicId) -> Option<usize> {
        Some(self.topics.get(&topic)?.replication_factor? as usize)
    }

    pub(crate) fn edit_cluster(
        &self,
        edit: impl FnOnce(&mut ClusterPlacement),
    ) -> Option<PlacementChanged> {
        edited(Some(&self.cluster), edit).map(PlacementChanged::Cluster)
    }

    pub(crate) fn edit_node(
        &self,
        id: NodeId,
        edit: impl FnOnce(&mut NodePlacement),
    ) -> Option<PlacementChanged> {
        edited(self.nodes.get(&id).map(Arc::as_ref), edit).map(|it| PlacementChanged::Node(id, it))
    }

    pub(crate) fn edit_topic(
        &self,
        id: TopicId,
        edit: impl FnOnce(&mut TopicPlacement),
    ) -> Option<PlacementChanged> {
        edited(self.topics.get(&id).map(Arc::as_ref), edit)
            .map(|it| PlacementChanged::Topic(id, it))
    }

    pub(super) fn replay(&mut self, record: &PlacementChanged) {
        match record {
            PlacementChanged::Cluster(value) => self.cluster = value.clone(),
            PlacementChanged::Node(id, value) => store(&mut self.nodes, *id, value),
            PlacementChanged::Topic(id, value) => store(&mut self.topics, *id, value),
        }
    }

    pub(super) fn to_records(&self) -> impl Iterator<Item = PlacementChanged> {
        let cluster = Self::default().edit_cluster(|it| *it = self.cluster.clone());
        let nodes = self.nodes.iter().map(|(id, it)| PlacementChanged::Node(*id, (**it).clone()));
        let topics =
            self.topics.iter().map(|(id, it)| PlacementChanged::Topic(*id, (**it).clone()));
        cluster.into_iter().chain(nodes).chain(topics)
    }
}

/// `None` if the edit changes nothing.
fn edited<T: Clone + Default + PartialEq>(
    before: Option<&T>,
    edit: impl FnOnce(&mut T),
) -> Option<T> {
    let mut after = before.cloned().unwrap_or_default();
    edit(&mut after);
    (after != *before.unwrap_or(&T::default())).then_some(after)
}

fn store<K: Ord + Clone, V: Clone + Default + PartialEq>(
    map: &mut OrdMap<K, Arc<V>>,
    key: K,
    value: &V,
) {
    match *value == V::default() {
        true => map.remove(&key),
        false => map.insert(key, Arc::new(value.clone())),
    };
}

impl Image {
    /// Whether the disk of a replica rejects writes.
    #[must_use]
    pub fn lacks_space(&self, node: NodeId, id: PartitionId) -> bool {
        self.placement.pressure(node).is_some_and(|it| it.is_full || it.full_replicas.contains(&id))
    }

    /// Whether a replica stays outside an ISR, because its disk is full and the others can commit.
    /// If they cannot, it remains, so that reads and deletions work when all disks are full.
    #[must_use]
    pub fn yields_isr_place(&self, node: NodeId, id: PartitionId, partition: &Partition) -> bool {
        let with_space = partition.isr.iter().filter(|it| !self.lacks_space(**it, id));
        self.lacks_space(node, id)
            && self.topics.get(&id.topic).is_some_and(|it| {
                with_space.count() >= it.config.effective_min_isr(partition.replication_factor())
            })
    }
}
