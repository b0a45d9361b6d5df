//! One replica of one partition as a pure state machine: events and the time go in, effects
//! come out. Scripts, property tests, a model checker and production run the same code.
//!
//! Not its job: disks, sockets, clocks and threads. It handles offsets and epochs only, never
//! records.
//!
//! The rules are Kafka's (KIP-101, KIP-279, KIP-320, KIP-497, KIP-841, KIP-903, KIP-966), with
//! two differences, because the leader pushes records and acknowledgements are durable:
//!
//! - A follower counts with what it has *acknowledged*: synced, unless `durability=memory`.
//! - A follower stays caught up as long as nothing is appended, since it sends no fetches for
//!   an idle partition.
//!
//! Why no acknowledged record is lost, and which script tests each rule:
//! `docs/internals/replication-protocol.md`.

pub(crate) mod comparison;
mod deletions;
mod events;
mod follower;
mod leader;
mod local;
mod parked;
mod progress;
pub(crate) mod rebuild;
pub(crate) mod repair;
mod replica;
mod standing;
mod types;
mod waits;

pub use events::{Effect, Event};
pub use local::ReplicaConfig;
pub use replica::Replica;
pub use types::*;
