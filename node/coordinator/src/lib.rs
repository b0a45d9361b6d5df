//! Coordinators: state that clients share, stored in internal topics. Each key (a group or a
//! transactional id) maps to a partition, and that partition's leader is its coordinator.
//!
//! | Module | Topic | State |
//! |---|---|---|
//! | [`group`] | `__consumer_offsets` | members, assignments and committed offsets |
//! | [`transaction`] | `__transaction_state` | producers and their transactions |
//! | [`share`] | `__share_group_state` | leases on the records of work queues |
//!
//! Each is a state machine (a shard) around a pure core. All run on one runtime, which loads a
//! partition when this node becomes its leader, batches writes, and responds after the commit.
//!
//! Not its job: gRPC, forwarding requests, and creating the topics.

mod fence;
pub mod group;
mod records;
mod request;
mod runtime;
pub mod share;
pub mod transaction;

pub use fence::{Guard, is_stale_connection};
pub use records::{EncodedRecord, UnreadableRecord};
pub use request::{Coordinator, Request};
