//! Mirrors: copies of another cluster's topics, with the same offsets.
//!
//! The leader of each partition reads the source as a `read_committed` Kafka consumer, and appends
//! what it gets at the same offsets ([`copy`]). Producer ids, leader epochs and transaction markers
//! mean nothing here, so they are dropped, and placeholders fill the gaps. The log's end is the
//! progress: a new leader repeats and skips nothing.
//!
//! The node with the active controller follows the source's topics, options, group offsets and ACLs,
//! and runs planned promotions ([`sync`]). All decisions are in [`core`], which is pure.
//!
//! Not its job: authorization, and reaching coordinators and other nodes ([`Cluster`]).

mod check;
mod copy;
mod core;
mod failback;
mod import;
mod link;
mod mirrors;
mod reader;
mod rollback;
mod settings;
mod source;
mod status;
mod sync;
mod verify;

pub use crate::core::batches::{committed_batches, committed_only};
pub use crate::core::queues::{QUEUE_CONFIG, encode_queue};
pub use failback::UNREPLICATED_PREFIX;
pub use import::import;
pub use link::Cluster;
pub use mirrors::Mirrors;
pub use status::lag_records;

type Result<T> = std::result::Result<T, ottla_proto::ApiError>;
