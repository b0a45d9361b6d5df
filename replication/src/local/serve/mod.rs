//! The leader's end of replication: one session for each connection of a follower.

pub(crate) mod hashes;
mod outgoing;
mod push;
mod read;
mod service;

pub use service::ReplicationRpc;
