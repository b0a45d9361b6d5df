//! The commands that set the planner's targets and start its moves.

use crate::planner::Move;
use crate::records::{AutopilotMode, DiskPressure};
use ottla_proto::{BrokerEpoch, NodeId};
use std::collections::BTreeSet;

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum PlacementCommand {
    Configure(AlterAutopilot),
    SetReplicationFactor {
        topic: String,
        factor: u32,
    },
    StartRebalance {
        without: BTreeSet<NodeId>,
    },
    ReportPressure {
        node_id: NodeId,
        broker_epoch: BrokerEpoch,
        pressure: DiskPressure,
    },
    /// Records outages and finished changes. The time is since the Unix epoch.
    Observe {
        now_ms: i64,
    },
    StartMoves(Vec<Move>),
}

/// `None` leaves a setting as it is.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct AlterAutopilot {
    pub mode: Option<AutopilotMode>,
    pub heal_after_ms: Option<u64>,
    pub balance_after_ms: Option<u64>,
    /// A node, and when its maintenance ends.
    pub maintenance: Option<(NodeId, Option<i64>)>,
    pub unpin_topic: Option<String>,
    pub ends_rebalance: bool,
}
