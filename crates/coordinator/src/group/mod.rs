//! The group coordinator: members and committed offsets, stored in `__consumer_offsets`.
//!
//! [`consumer`] and [`classic`] are the pure cores of the two group protocols.

pub mod classic;
pub mod consumer;
mod coordinator;
mod ended;
mod error;
mod node_members;
mod shard;

pub use coordinator::{CommittedBy, GroupCoordinator, TransactionalCommit};
pub use error::CoordinatorError;
