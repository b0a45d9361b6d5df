//! The group coordinator: members and committed offsets, stored in `__consumer_offsets`.
//!
//! [`consumer`] and [`classic`] are the pure cores of the two group protocols. `mixed` serves
//! groups that migrate from one to the other.

pub mod classic;
pub mod consumer;
mod coordinator;
mod ended;
mod error;
mod mixed;
mod node_members;
mod shard;
mod subjects;

pub use coordinator::{CommittedBy, GroupCoordinator, OffsetCommit, TransactionalCommit};
pub use error::CoordinatorError;
