//! Coordinators: state that clients share, kept in internal topics. The leader of the
//! partition that a piece of state belongs to decides about it.
//!
//! [`groups`], [`classic`] and [`transactions`] decide, as pure functions. [`Coordinator`] follows
//! which partitions of `__consumer_offsets` this node leads, reads the groups from them, writes the
//! decisions, and answers once those are committed. [`TransactionCoordinator`] does the same for
//! `__transaction_state`, and tells the partitions of a transaction how it ended.
//!
//! [`ShareCoordinator`] does the same for `__share_group_state`, with [`shares`]: who works on which
//! record of a share group. It reads the records through a [`JobLog`].
//!
//! Not its job: gRPC, and creating the topics.

pub mod classic;
mod clock;
mod coordinator;
mod ended;
pub mod groups;
mod jobs;
mod log;
mod markers;
mod node_members;
mod open;
mod records;
mod refusal;
mod shard;
mod shards;
mod share_coordinator;
mod share_request;
mod share_shard;
mod share_state;
mod share_wire;
mod share_writes;
pub mod shares;
mod transaction_coordinator;
mod transaction_shard;
mod transaction_wire;
pub mod transactions;

pub use coordinator::Coordinator;
pub use jobs::{DeadLetter, From, JobLog, Read};
pub use markers::{Marker, MarkerWriter};
pub use records::{FactRecord, UnreadableFact};
pub use refusal::Refusal;
pub use shard::{Answer, CommittedBy, Request, TransactionalCommit};
pub use share_coordinator::ShareCoordinator;
pub use share_request::{Settlement, ShareAnswer, ShareRequest, Taken};
pub use share_wire::{member_id, partition, read_partition, read_verdict};
pub use transaction_coordinator::TransactionCoordinator;
pub use transaction_shard::{TransactionAnswer, TransactionRefusal, TransactionRequest};
pub use transaction_wire::{decode_partitions, encode_partitions};
