//! Records that a partition has lost, with the consent of an operator or of its topic's options.

use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use serde::{Deserialize, Serialize};

/// The most holes of a partition that are reported or stored.
pub const MAX_HOLES: usize = 64;

/// Replaces the list of a partition's losses, which is in the order of their acceptance.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct LossesChanged {
    pub partition: PartitionId,
    pub losses: Vec<AcceptedLoss>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct AcceptedLoss {
    pub kind: LossKind,
    /// The first leader epoch without the records.
    pub epoch: LeaderEpoch,
    pub start: Offset,
    /// The records from `start` up to this offset are known to have existed.
    pub end: Offset,
    /// Milliseconds since the Unix epoch.
    pub at_ms: i64,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub enum LossKind {
    /// An operator has accepted whatever the replicas lack. The next election turns this into a tail.
    #[default]
    Unmeasured,
    /// The log continued at `start`, so new records have reused the offsets.
    Tail,
    /// A placeholder has replaced damaged batches.
    Hole,
}
