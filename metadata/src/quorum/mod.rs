//! The metadata quorum: Raft, over openraft.
//!
//! # Purpose
//!
//! All nodes must agree on which brokers are alive, which topics exist, and which replica
//! leads each partition in which epoch. These facts are records in one replicated log. A
//! record counts once a majority of the voters has it on disk (it is *committed*). Every node
//! then replays it on its image of the cluster ([`storage::state_machine`]). The records of
//! topics are not stored here; they have their own protocol (`ottla_replication`).
//!
//! # Election
//!
//! A voter that hears nothing from a leader for an election timeout (150 to 300 ms, drawn anew
//! each time) first asks whether it could win (pre-vote), so that a node that was cut off does
//! not disturb a working leader. Then it requests votes in the next *term*. A voter gives one
//! vote in a term, only to a candidate whose log is at least as up to date as its own, and has
//! the vote on disk before it answers. So a term has at most one leader, and that leader has
//! every committed record. The leader of the quorum runs the active controller
//! (`active_controller`). If the leader's process is known to be dead, its followers do not
//! wait for the timeout (`broker::early_election`).
//!
//! # Replication
//!
//! The leader appends what the controller decided, and sends it to every voter and learner.
//! Each has it on disk before it acknowledges. The leader's own disk counts towards the
//! majority but is not required, so a leader with a slow disk keeps leading. If a follower's
//! log differs from the leader's, it is truncated to where both agree, and the follower gets
//! the rest. Entries covered by a snapshot are purged from the log; a follower that needs them
//! gets the snapshot.
//!
//! # Proposals
//!
//! The controller decides on an image, and its records are valid only for that image. So a
//! proposal names the offset on which it was decided, and nodes replay it only if the image is
//! still at that offset. Otherwise it changes nothing on any node, and is decided again.
//!
//! # Reads
//!
//! Every node answers from its own image, which may be slightly stale. For a linearizable
//! read, a node asks the leader for its commit index, which the leader confirms with a
//! majority, and waits until that is applied here (`Metadata::current_image`). The leader's
//! lease is not used for reads.
//!
//! # Caveats
//!
//! - A voter that lost its disk has forgotten its votes, and must not return under its old id:
//!   `membership::introduction`.
//! - A node filled from an empty log passes through old memberships, and must not stand for
//!   election in them: [`storage::witness`].
//! - A voter whose files were damaged must catch up before it votes: [`storage::salvage`] and
//!   [`election_rules`].
//! - openraft stops for good when a write fails. On a full disk, writes therefore wait for
//!   space: [`storage::disk_room`].
//! - Without a majority nothing is decided. Partitions remain readable and writable as long as
//!   their leaders and in-sync replicas live.

pub(crate) mod config;
pub(crate) mod election_rules;
pub(crate) mod identity;
pub(crate) mod incompatible;
pub(crate) mod network;
pub(crate) mod proposal;
pub(crate) mod runtime;
pub(crate) mod storage;
pub(crate) mod types;

/// openraft with the types and the storage of this crate.
pub(crate) type MetadataRaft =
    openraft::Raft<types::TypeConfig, storage::state_machine::StateMachine>;
