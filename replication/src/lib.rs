//! Replication of partitions: leaders, followers, and what is committed.
//!
//! # The log of a partition
//!
//! A partition has replicas on several nodes. One of them leads: it takes all writes, gives
//! each record its offset, and the others copy its log. The metadata (`ottla_metadata`) says
//! which one leads, in which *leader epoch*, and which replicas are in sync (ISR). This crate
//! makes that so on one node.
//!
//! # Election
//!
//! Nobody votes here. The controller elects, from the ISR, and writes down the new leader with
//! the next epoch. A replica that learns that it leads notes where its epoch begins in the log,
//! and serves. One that led before stops as soon as it knows; until then followers and the
//! controller refuse what it sends, because its epoch is old.
//!
//! # Following
//!
//! A follower keeps one stream to each node that leads a partition for it, shared by all of
//! these partitions on one disk.
//! It says where its log ends, and in which epoch. If the leader's log
//! differs there, the answer names the end of the newest epoch that both have; the follower
//! truncates to it and asks again. Then batches come as they are written, and it acknowledges
//! what it has appended and what it has synced.
//!
//! # Commitment
//!
//! The *high watermark* is the offset that every replica has reached that may be in the ISR:
//! its members, and those that the leader has proposed and not yet seen refused. With
//! `durability=disk` "reached" means synced. Below `min.insync.replicas` it stands still.
//! `acks=all` is answered, and consumers read, below it.
//!
//! # The ISR
//!
//! The leader proposes, the controller decides. A follower joins once it has everything up to
//! the high watermark and the start of the epoch; it is proposed for removal when it has not
//! caught up for `replica_lag_max_ms`. A proposal whose answer was lost stays pending, and both
//! outcomes are taken to be possible.
//!
//! # Reads
//!
//! A leader that was cut off or frozen may not know that it was replaced. What it has below its
//! watermark is committed all the same, so it may answer with that. Before it says where the
//! log ends, that an offset does not exist, or that a producer's batch is out of order, it asks
//! the metadata quorum whether it still leads (`replicas::confirm`).
//!
//! # Caveats
//!
//! - Epochs and logs decide, never time: a lease of leadership does not exist.
//! - A replica that panics is offline until the node restarts; the others go on.
//! - An unclean election loses what the new leader lacks, and is off by default.
//!
//! Why no acknowledged record is lost, rule by rule: `docs/internals/replication-protocol.md`.
//!
//! # The code
//!
//! [`core`] decides, as a function of state and event; `flow` which partition is sent next;
//! `room` what a disk still takes; `pacing` how its time is shared.
//! `local` carries out what they say, with an actor for each
//! partition. [`Replicas`] is the handle for the rest of the node.
//!
//! Not its job: leaders and ISRs (the controller in `ottla_metadata`), and files
//! (`ottla_commitlog`).

mod api;
mod budget;
mod cluster;
pub mod core;
mod flow;
mod local;
mod log_config;
mod options;
mod pacing;
mod remote;
mod replicas;
mod room;

#[cfg(test)]
mod model_tests;
#[cfg(test)]
mod script_tests;
#[cfg(test)]
mod shell_tests;

pub use crate::core::{Acks, ReplicaStatus, RoleKind};
pub use api::{
    FetchOptions, Fetched, INVALID_RECORDS, Isolation, LedPartition, ListedOffset, OffsetPosition,
    ProduceOptions, Produced, ReplicaCounts, ReplicationFigures, SentBytes,
};
pub use cluster::Cluster;
pub use flow::{Bucket, Micros};
pub use local::disks::{DiskStatus, LocalLog};
pub use local::leader_in;
pub use local::reserve::release_reserve_if_full;
pub use local::serve::ReplicationRpc;
pub use local::state::health::Integrity;
pub use local::state::holds::{HoldReport, Needs};
pub use local::state::opening::OpeningProgress;
pub use local::state::pacer::{DiskActivity, Pacer};
pub use local::state::partition::LocalPartition;
pub use options::{Limits, ReplicasError, ReplicasOptions};
pub use remote::{RemoteBatches, RemoteStorage, continues};
pub use replicas::{Follower, KeyPage, KeyQuery, ProduceTicket, Replicas};
pub use room::{Levels, Room};
