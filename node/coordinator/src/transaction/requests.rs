//! The requests about a transactional id.

use super::core::{End, Init, Producer};
use crate::fence::Guard;
use ottla_proto::{LeaderEpoch, PartitionId};
use std::collections::BTreeSet;
use tokio::time::Instant;

/// Starts a producer, and fences the previous one.
#[derive(Clone, Copy, Debug)]
pub struct InitRequest {
    pub init: Init,
    pub guard: Guard,
}

/// Adds partitions to the producer's transaction. The first ones start it.
#[derive(Clone, Debug)]
pub struct AddPartitions {
    pub producer: Producer,
    pub partitions: BTreeSet<PartitionId>,
    /// Only checks that they were added before.
    pub verify_only: bool,
    /// When this node accepted the connection, if a Kafka client sent the request.
    pub connected_at: Option<Instant>,
}

/// Commits or aborts the producer's transaction.
#[derive(Clone, Copy, Debug)]
pub struct EndRequest {
    pub end: End,
    /// When this node accepted the connection, if a Kafka client sent the request.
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
pub struct Abort {
    pub guard: Guard,
}

/// Returns the current or last transaction.
#[derive(Clone, Copy, Debug)]
pub struct Describe;

/// A request's part in the [fence](crate::fence) of its transactional id.
pub(super) trait Guarded {
    /// Returns `None` if the request bypasses the fence: it only reads, or its epoch belongs to one
    /// transaction.
    fn guard(&self) -> Option<Guard>;
}

impl Guarded for InitRequest {
    fn guard(&self) -> Option<Guard> {
        Some(self.guard)
    }
}

impl Guarded for AddPartitions {
    fn guard(&self) -> Option<Guard> {
        self.connected_at.map(Guard::Connection)
    }
}

impl Guarded for EndRequest {
    fn guard(&self) -> Option<Guard> {
        self.connected_at.map(Guard::Connection)
    }
}

impl Guarded for Abort {
    fn guard(&self) -> Option<Guard> {
        Some(self.guard)
    }
}

impl Guarded for Describe {
    fn guard(&self) -> Option<Guard> {
        None
    }
}
