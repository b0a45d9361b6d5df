//! The input and output of the planner.

use super::usage::Usage;
use crate::image::Image;
use crate::records::{AutopilotMode, MoveReason};
use ottla_proto::{NodeId, PartitionEpoch, PartitionId};

#[derive(Clone, Copy)]
pub struct Inputs<'a> {
    pub image: &'a Image,
    pub usage: &'a Usage,
    /// Advice is the plan for `On`, whatever mode the image has.
    pub mode: AutopilotMode,
    /// Since the Unix epoch.
    pub now_ms: i64,
    /// Of this process. After a restart of the cluster, the other nodes need time to start too.
    pub uptime_ms: u64,
    /// Whether the same nodes have been running for `balance_after_ms`.
    pub is_settled: bool,
}

impl Inputs<'_> {
    pub(super) fn is_rebalancing(&self) -> bool {
        self.image.placement.cluster.rebalance.is_some()
    }
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Plan {
    /// The most urgent first.
    pub moves: Vec<Move>,
    /// The reassignments in progress.
    pub running: Vec<Move>,
    pub blocked: Vec<BlockedMove>,
    /// Why the plan does not balance the cluster.
    pub balance_obstacle: Option<Obstacle>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Move {
    pub partition: PartitionId,
    /// The state that was planned on. The controller skips the move if it has changed.
    pub epoch: PartitionEpoch,
    pub to: Vec<NodeId>,
    /// `None` for an operator's reassignment.
    pub reason: Option<MoveReason>,
    /// The bytes that remain to be copied.
    pub bytes: u64,
}

/// A necessary move that cannot start or finish.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct BlockedMove {
    pub partition: PartitionId,
    pub reason: Option<MoveReason>,
    pub obstacle: Obstacle,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, thiserror::Error)]
pub enum Obstacle {
    #[error("no other node can take a replica")]
    NoNode,
    #[error("no other node has enough free space")]
    NoSpace,
    #[error("more than a third of the nodes failed together")]
    MassFailure,
    #[error("node {0} has too little free space")]
    DiskFull(NodeId),
    #[error("there is no leader to copy from")]
    NoLeader,
    #[error("node {0} is unavailable")]
    NodeDown(NodeId),
    #[error("node {0} is in maintenance")]
    Maintenance(NodeId),
    #[error("node {0} has another {1} s to recover")]
    GracePeriod(NodeId, u64),
    #[error("node {0} has not reported its disk usage")]
    NoReport(NodeId),
    #[error("a node or the controller has recently started or stopped")]
    Unsettled,
}

impl Obstacle {
    /// Whether it lasts until an operator adds or repairs hardware.
    #[must_use]
    pub fn needs_operator(self) -> bool {
        matches!(self, Self::NoNode | Self::NoSpace | Self::MassFailure | Self::DiskFull(_))
    }
}
