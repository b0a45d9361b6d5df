//! Records with the targets and constraints that the planner follows.

use ottla_proto::{NodeId, PartitionId, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

/// Replaces one entry. The default value deletes it.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum PlacementChanged {
    Cluster(ClusterPlacement),
    Node(NodeId, NodePlacement),
    Topic(TopicId, TopicPlacement),
}

/// Whether the cluster heals and balances itself. Operators' requests run in every mode.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum AutopilotMode {
    Off,
    /// Plans moves without starting them.
    Advise,
    On,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct ClusterPlacement {
    pub mode: AutopilotMode,
    /// How long a replica must be unavailable before it is rebuilt elsewhere.
    pub heal_after_ms: u64,
    /// How long the set of running nodes must be stable before balancing starts.
    pub balance_after_ms: u64,
    /// An unfinished rebalance that an operator requested, with the nodes that it empties.
    pub rebalance: Option<BTreeSet<NodeId>>,
}

impl Default for ClusterPlacement {
    fn default() -> Self {
        Self {
            mode: AutopilotMode::Advise,
            heal_after_ms: 900_000,
            balance_after_ms: 300_000,
            rebalance: None,
        }
    }
}

/// Times are milliseconds since the Unix epoch. The entry survives restarts of its node.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct NodePlacement {
    pub pressure: DiskPressure,
    pub outage: Outage,
    pub maintenance_until_ms: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DiskPressure {
    /// New partitions avoid the node.
    pub is_crowded: bool,
    /// All of its disks reject writes.
    pub is_full: bool,
    /// If only some disks do: their replicas.
    pub full_replicas: BTreeSet<PartitionId>,
    /// The replicas that are being restored onto a disk without headroom.
    #[serde(default)]
    pub paused_restores: BTreeSet<PartitionId>,
}

impl DiskPressure {
    #[must_use]
    pub fn has_full_disk(&self) -> bool {
        self.is_full || !self.full_replicas.is_empty()
    }
}

/// Stored so that a new controller does not restart the grace period.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Outage {
    pub fenced_since_ms: Option<i64>,
    /// Since when a disk has been full or offline.
    pub degraded_since_ms: Option<i64>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicPlacement {
    /// The target of an unfinished change.
    pub replication_factor: Option<u32>,
    /// The partitions whose replicas an operator chose. The autopilot does not balance them.
    pub pinned: BTreeSet<u32>,
    #[serde(default)]
    pub restore: Option<TopicRestore>,
}

/// An unfinished restore from a backup or a bucket. It closes its topic to clients.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct TopicRestore {
    /// The same in every attempt.
    pub id: String,
    /// A description for operators.
    pub source: String,
    /// The space that the planner reserves for each replica, by partition.
    pub partition_bytes: Vec<u64>,
}

/// Why the planner moves a partition. Earlier is more urgent.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
pub enum MoveReason {
    Heal,
    Drain,
    ReplicationFactor,
    Space,
    Rack,
    Balance,
    Leader,
}

impl MoveReason {
    /// Whether the move only improves a valid placement.
    #[must_use]
    pub fn is_optional(self) -> bool {
        self >= Self::Space
    }
}
