//! The image: the state of the cluster that all records of the metadata log produce. It is
//! immutable, every node has one, and cloning it is cheap.
//!
//! Not its job: decisions. An image changes only by [`Image::replay`].

mod deleted;
mod delta;
mod history;
mod losses;
mod mirrors;
mod offline;
mod placement;
mod remote;
mod replay;
mod restores;
mod settings;
mod snapshot;
#[cfg(test)]
mod tests;

pub use delta::{Change, Delta};
pub use history::History;
pub(crate) use history::{Position, RecentHistory};
pub use losses::Losses;
pub use mirrors::Mirrors;
pub use placement::Placement;
pub use remote::Remote;
pub use replay::ReplayError;
pub use settings::Settings;
pub(crate) use snapshot::partition_creation;

use crate::records::{
    BrokerRegistered, ConfigResource, DeletedTopic, FeatureLevel, GroupConfig, Reassignment,
    TopicCreated,
};
use imbl::{OrdMap, OrdSet};
use ottla_access::Access;
use ottla_proto::{
    ClusterIdentity, DirectoryId, LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch, PartitionId,
    RequestId, TopicId,
};
use std::sync::Arc;

/// The cluster as of one offset of the metadata log.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Image {
    /// Number of records replayed.
    pub offset: MetadataOffset,
    /// Every broker that registered and was not removed.
    pub brokers: OrdMap<NodeId, Arc<Broker>>,
    pub topics: OrdMap<TopicId, Arc<Topic>>,
    /// Ids of the topics by name.
    pub topic_ids: OrdMap<String, TopicId>,
    /// Partitions of all topics; those of one topic are adjacent.
    pub partitions: OrdMap<PartitionId, Arc<Partition>>,
    /// Replicas whose disk failed, by broker; no empty sets. Cleared by the broker's next
    /// registration.
    pub offline_replicas: OrdMap<NodeId, Arc<OrdSet<PartitionId>>>,
    /// Data directories of the quorum's members.
    pub voter_directories: OrdMap<NodeId, DirectoryId>,
    /// Directories that were given up, with the node that had them. Each removed node and each
    /// replaced disk adds one, of 24 bytes.
    pub retired_directories: OrdMap<DirectoryId, NodeId>,
    /// Options that are set for the cluster and for single nodes; no empty ones.
    pub settings: OrdMap<ConfigResource, Arc<Settings>>,
    /// Options that are set for consumer groups, by name; no empty ones.
    pub group_configs: OrdMap<String, GroupConfig>,
    /// Operators' requests that were executed recently.
    pub requests: OrdMap<RequestId, Arc<CarriedOut>>,
    /// The first producer id that was not allocated.
    pub next_producer_id: i64,
    /// The cluster's feature level, which limits its records.
    pub feature_level: FeatureLevel,
    /// Drawn when the cluster reaches [`FeatureLevel::SAFE_RECOVERY`].
    pub identity: Option<ClusterIdentity>,
    /// Brokers that are being drained: they get no new replicas.
    pub draining: OrdSet<NodeId>,
    /// Users and ACLs.
    pub access: Access,
    pub mirrors: Mirrors,
    pub remote: Remote,
    /// Topics that were deleted within the grace period.
    pub deleted: OrdMap<TopicId, Arc<DeletedTopic>>,
    /// The markers that their partitions need after a restore, in order.
    pub markers: OrdMap<(PartitionId, MetadataOffset), bytes::Bytes>,
    pub losses: Losses,
    pub history: History,
    pub placement: Placement,
}

/// A registered broker: its registration record, updated by the later records about it.
pub type Broker = BrokerRegistered;

impl Broker {
    /// Whether it can get leaderships and join ISRs.
    #[must_use]
    pub fn is_active(&self) -> bool {
        !self.fenced && !self.shutting_down
    }
}

/// A topic: its creation record, updated by the later records about it. Its `config` includes
/// the cluster's defaults.
pub type Topic = TopicCreated;

/// A partition's assignment and leadership.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Partition {
    /// Assignment, the preferred leader first. No node twice. During a reassignment the new
    /// replicas, followed by those that leave.
    pub replicas: Vec<NodeId>,
    /// The reassignment that is under way, if any.
    pub reassignment: Option<Reassignment>,
    /// In-sync replicas, in assignment order. Empty while none of them can serve.
    pub isr: Vec<NodeId>,
    /// Eligible leader replicas (KIP-966), in assignment order: they left the ISR while it
    /// could no longer commit, so they have every committed record. Empty unless the ISR is
    /// below its minimum.
    pub elr: Vec<NodeId>,
    /// Replicas that were in the ISR or ELR and may have lost records since.
    pub last_known_elr: Vec<NodeId>,
    /// The last leader, while the ISR is empty.
    pub last_leader: Option<NodeId>,
    /// The leader was elected without proof that it has all committed records, and has not
    /// reported yet that it has recovered. Until then it is alone in the ISR.
    pub recovering: bool,
    /// The leader epoch that the last unclean election started.
    /// Followers may truncate only records that were committed before it.
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The leader, if there is one; a member of the ISR.
    pub leader: Option<NodeId>,
    /// Epoch of the current leadership.
    pub leader_epoch: LeaderEpoch,
    /// Version of this state; each change adds 1.
    pub partition_epoch: PartitionEpoch,
}

/// An operator's request that was executed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CarriedOut {
    /// The text that identifies the request, such as `create topic orders`.
    pub what: String,
    /// The topic of the request, if any. It may have been deleted since.
    pub topic: Option<TopicId>,
    /// Number of partitions that it added to an existing topic.
    pub added: u32,
    /// Time of execution, in milliseconds since the Unix epoch.
    pub at_ms: u64,
}

impl Partition {
    /// Its number of replicas; during a reassignment the number before. So the minimum ISR
    /// size, and what counts as under-replicated, do not change while copies are made.
    #[must_use]
    pub fn replication_factor(&self) -> usize {
        self.reassignment.as_ref().map_or(self.replicas.len(), |moving| moving.from.len())
    }

    /// The current assignment, or the one after the reassignment.
    #[must_use]
    pub fn target(&self) -> &[NodeId] {
        self.reassignment.as_ref().map_or(&self.replicas, |moving| &moving.to)
    }

    /// Replicas that the reassignment adds.
    #[must_use]
    pub fn adding(&self) -> Vec<NodeId> {
        self.reassignment.iter().flat_map(Reassignment::adding).collect()
    }

    /// Replicas that the reassignment removes.
    #[must_use]
    pub fn removing(&self) -> Vec<NodeId> {
        self.reassignment.iter().flat_map(Reassignment::removing).collect()
    }

    /// The current assignment, or the one before the reassignment.
    #[must_use]
    pub fn origin(&self) -> &[NodeId] {
        self.reassignment.as_ref().map_or(&self.replicas, |moving| &moving.from)
    }
}

impl Image {
    /// The topic with this name.
    #[must_use]
    pub fn topic_by_name(&self, name: &str) -> Option<&Arc<Topic>> {
        self.topics.get(self.topic_ids.get(name)?)
    }

    /// The partition with this index.
    #[must_use]
    pub fn partition(&self, topic: TopicId, index: u32) -> Option<&Arc<Partition>> {
        self.partitions.get(&PartitionId { topic, index })
    }

    /// All partitions of a topic, by index.
    pub fn partitions_of(
        &self,
        topic: TopicId,
    ) -> impl Iterator<Item = (PartitionId, &Arc<Partition>)> {
        let first = PartitionId { topic, index: 0 };
        let last = PartitionId { topic, index: u32::MAX };
        self.partitions.range(first..=last).map(|(id, partition)| (*id, partition))
    }

    /// Whether a broker is registered and can lead and join ISRs.
    #[must_use]
    pub fn is_active(&self, node: NodeId) -> bool {
        self.brokers.get(&node).is_some_and(|broker| broker.is_active())
    }

    /// Whether a broker can lead this partition and join its ISR: it is active, and its
    /// replica is not offline.
    #[must_use]
    pub fn can_serve(&self, node: NodeId, id: PartitionId) -> bool {
        self.is_active(node) && !self.is_offline(node, id)
    }

    /// Whether a broker reported a failed disk under its replica.
    #[must_use]
    pub fn is_offline(&self, node: NodeId, id: PartitionId) -> bool {
        self.offline_replicas.get(&node).is_some_and(|offline| offline.contains(&id))
    }

    /// Number of in-sync replicas that an acks=all write to this partition needs; `None` if
    /// there is no such partition.
    #[must_use]
    pub fn effective_min_isr(&self, id: PartitionId) -> Option<usize> {
        let partition = self.partitions.get(&id)?;
        let topic = self.topics.get(&id.topic)?;
        Some(topic.config.effective_min_isr(partition.replication_factor()))
    }

    /// How many damaged nodes a topic survives, judged by its first partition.
    #[must_use]
    pub fn fault_tolerance(&self, topic: &Topic) -> usize {
        let replicas = self.partition(topic.id, 0).map_or(1, |it| it.target().len());
        replicas.div_ceil(2).min(topic.config.effective_min_isr(replicas)).saturating_sub(1)
    }
}
