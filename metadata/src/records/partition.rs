//! Records about partitions.

use super::MoveReason;
use ottla_proto::{LeaderEpoch, NodeId, PartitionEpoch, PartitionId};
use serde::{Deserialize, Serialize};

/// A partition was created, with its whole state. In a snapshot: its state at that offset.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionCreated {
    pub partition: PartitionId,
    /// Assignment, the preferred leader first.
    pub replicas: Vec<NodeId>,
    /// In-sync replicas, in assignment order.
    pub isr: Vec<NodeId>,
    /// The leader, if there is one.
    pub leader: Option<NodeId>,
    /// Epoch of this leadership.
    pub leader_epoch: LeaderEpoch,
    /// Version of this state.
    pub partition_epoch: PartitionEpoch,
    /// Eligible leader replicas (KIP-966), in assignment order.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub elr: Vec<NodeId>,
    /// Replicas that were in the ISR or ELR and may have lost records since.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub last_known_elr: Vec<NodeId>,
    /// The last leader, while the ISR is empty.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_leader: Option<NodeId>,
    /// The leader was elected without proof that it has all committed records, and has not
    /// reported yet that it has recovered.
    #[serde(default, skip_serializing_if = "is_false")]
    pub recovering: bool,
    /// The leader epoch that the last unclean election started.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The reassignment that is under way, if any.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reassignment: Option<Reassignment>,
}

/// A reassignment. While it is under way, the replicas are the new ones in their order,
/// followed by those that leave.
#[derive(Clone, Debug, PartialEq, Eq, Hash, Serialize, Deserialize)]
pub struct Reassignment {
    /// The previous assignment, which returns if the reassignment is cancelled.
    pub from: Vec<NodeId>,
    /// The new assignment.
    pub to: Vec<NodeId>,
    /// `None` if an operator chose the replicas, and below feature level 7.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reason: Option<MoveReason>,
}

impl Reassignment {
    /// Replicas that it adds.
    pub fn adding(&self) -> impl Iterator<Item = NodeId> {
        self.to.iter().copied().filter(|node| !self.from.contains(node))
    }

    /// Replicas that it removes.
    pub fn removing(&self) -> impl Iterator<Item = NodeId> {
        self.from.iter().copied().filter(|node| !self.to.contains(node))
    }

    /// All replicas while it is under way.
    #[must_use]
    pub fn replicas(&self) -> Vec<NodeId> {
        self.to.iter().copied().chain(self.removing()).collect()
    }
}

#[expect(clippy::trivially_copy_pass_by_ref, reason = "for serde")]
fn is_false(flag: &bool) -> bool {
    !flag
}

/// A partition changed. The record contains the resulting epochs, and replay checks them (the
/// partition epoch +1 on every change, the leader epoch +1 whenever the leader is set). So it
/// notices a record that was decided on another state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct PartitionChanged {
    pub partition: PartitionId,
    /// The new ISR, in assignment order; absent if unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub isr: Option<Vec<NodeId>>,
    /// The new leader; absent if the leadership continues.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub leader: Option<Leadership>,
    /// Leader epoch after this change.
    pub leader_epoch: LeaderEpoch,
    /// Partition epoch after this change.
    pub partition_epoch: PartitionEpoch,
    /// The new ELR; absent if unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub elr: Option<Vec<NodeId>>,
    /// The new last known ELR; absent if unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_known_elr: Option<Vec<NodeId>>,
    /// The new last leader; absent if unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub last_leader: Option<Leadership>,
    /// Whether the leader is recovering; absent if unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub recovering: Option<bool>,
    /// The new leader epoch, if this change is an unclean election.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub unclean_epoch: Option<LeaderEpoch>,
    /// The new assignment; absent if unchanged. When a node leaves it, the leader is set too,
    /// if necessary to the same node: messages to and from the removed node then belong to an
    /// old epoch.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub replicas: Option<Vec<NodeId>>,
    /// The start or the end of a reassignment; absent if unchanged.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub reassignment: Option<ReassignmentChange>,
}

/// A reassignment begins, is replaced by another, or ends.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ReassignmentChange {
    /// No reassignment is under way any more.
    Ended,
    /// This reassignment is under way.
    UnderWay(Reassignment),
}

impl From<Option<Reassignment>> for ReassignmentChange {
    fn from(reassignment: Option<Reassignment>) -> Self {
        reassignment.map_or(Self::Ended, Self::UnderWay)
    }
}

impl From<ReassignmentChange> for Option<Reassignment> {
    fn from(change: ReassignmentChange) -> Self {
        match change {
            ReassignmentChange::Ended => None,
            ReassignmentChange::UnderWay(reassignment) => Some(reassignment),
        }
    }
}

impl PartitionCreated {
    /// Whether a release without reassignments would compute another image.
    pub(super) fn needs_reassignment(&self) -> bool {
        self.reassignment.is_some()
    }

    /// Whether a release without ELR would compute another image.
    pub(super) fn needs_elr(&self) -> bool {
        self.isr.is_empty()
            || !self.elr.is_empty()
            || !self.last_known_elr.is_empty()
            || self.last_leader.is_some()
            || self.recovering
    }
}

impl PartitionChanged {
    /// Whether a release without reassignments would compute another image.
    pub(super) fn needs_reassignment(&self) -> bool {
        self.replicas.is_some() || self.reassignment.is_some()
    }

    /// As [`PartitionCreated::needs_elr`].
    pub(super) fn needs_elr(&self) -> bool {
        self.isr.as_ref().is_some_and(Vec::is_empty)
            || self.elr.is_some()
            || self.last_known_elr.is_some()
            || self.last_leader.is_some()
            || self.recovering.is_some()
    }
}

/// The leader after a change.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Leadership {
    /// There is no leader.
    Nobody,
    /// The node that leads.
    Node(NodeId),
}

impl From<Option<NodeId>> for Leadership {
    fn from(leader: Option<NodeId>) -> Self {
        leader.map_or(Self::Nobody, Self::Node)
    }
}

impl From<Leadership> for Option<NodeId> {
    fn from(leadership: Leadership) -> Self {
        match leadership {
            Leadership::Nobody => None,
            Leadership::Node(node) => Some(node),
        }
    }
}
