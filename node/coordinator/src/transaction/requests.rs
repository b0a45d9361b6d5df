//! The requests about a transactional id.

use super::core::{End, Init, Producer};
use ottla_proto::{LeaderEpoch, PartitionId};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Starts a producer, and fences the previous one.
#[derive(Clone, Copy, Debug)]
pub struct InitRequest {
    pub init: Init,
    /// When this node accepted the connection, if the request has no epoch and was not forwarded.
    pub connected_at: Option<Instant>,
}

/// Adds partitions to the producer's transaction. The first ones start it.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub producer: Producer,
    pub partitions: BTreeSet<PartitionId>,
    /// Only checks that they were added before.
    pub verify_only: bool,
    /// When this node accepted the connection, if the producer keeps its epoch.
    pub connected_at: Option<Instant>,
}

/// Commits or aborts the producer's transaction.
#[derive(Clone, Copy, Debug)]
pub struct EndRequest {
    pub end: End,
    /// When this node accepted the connection, if the producer keeps its epoch.
    pub connected_at: Option<Instant>,
}

/// The partitions belong to the open transaction.
#[derive(Clone, Copy, Debug)]
pub struct Added {
    /// Whether the request had to wait for the previous transaction to complete.
    pub waited: bool,
    pub coordinator_epoch: LeaderEpoch,
}

/// Aborts the open transaction on behalf of an operator.
#[derive(Clone, Copy, Debug)]
pub struct Abort;

/// Returns the current or last transaction.
#[derive(Clone, Copy, Debug)]
pub struct Describe;
