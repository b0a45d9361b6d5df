//! Why a node's metadata cannot be opened, joined, or continued.

use crate::quorum::storage::log_files::LogStoreError;
use ottla_proto::{DirectoryId, NodeId};
use std::io;

/// Why the metadata of a node cannot be opened or joined.
#[derive(Debug, thiserror::Error)]
pub enum MetadataError {
    /// The Raft log cannot be used.
    #[error(transparent)]
    Log(#[from] LogStoreError),
    /// A file other than the Raft log cannot be used.
    #[error("metadata storage: {0}")]
    Io(#[from] io::Error),
    /// The timings or limits contradict each other.
    #[error("metadata configuration: {0}")]
    Config(#[from] openraft::ConfigError),
    /// This node is not a configured voter, and no other node is configured that could admit
    /// it.
    #[error(
        "node {node_id} is not a configured voter, and no voters are configured for it to join"
    )]
    NobodyToJoin {
        /// The node that cannot join.
        node_id: NodeId,
    },
    /// This node's data belongs to another cluster than the voters at the configured addresses.
    #[error(
        "WRONG_CLUSTER: node {node_id} belongs to another cluster ({detail}). It keeps its data \
         and stops. Check `[voters]`; if the other nodes were formatted again, see docs/recovery.md"
    )]
    WrongCluster {
        /// The node that stops.
        node_id: NodeId,
        /// The identities that differ.
        detail: String,
    },
    /// The quorum's leader lacks an entry that this node knows to be committed.
    #[error(
        "METADATA_DIVERGED: node {node_id} has committed metadata that the quorum's leader lacks \
         ({detail}). The other voters have lost data, or belong to another cluster. This node \
         keeps its data and stops; see docs/recovery.md"
    )]
    Diverged {
        /// The node that stops.
        node_id: NodeId,
        /// The conflicting entries.
        detail: String,
    },
    /// The quorum has another data directory on record for this voter.
    #[error(
        "BLANK_DISK_OF_KNOWN_VOTER: the metadata log of node {node_id} in directory {directory} \
         is empty, but the quorum knows this voter by another directory ({detail}). Its votes and \
         its copy of committed metadata were lost with the disk, so letting it vote could undo \
         acknowledged changes. Start it on its old directory; if that is lost, run `ottla cluster \
         replace-disk {node_id}` and start it again"
    )]
    BlankDiskOfKnownVoter {
        /// The refused node.
        node_id: NodeId,
        /// Its current data directory.
        directory: DirectoryId,
        /// The controller's explanation.
        detail: String,
    },
    /// This node, or its data directory, is no longer part of the cluster.
    #[error(
        "NODE_REMOVED: node {node_id} was removed from this cluster, or its disk was replaced \
         ({detail}). To add it again, empty its data directories, format them with `ottla node \
         format`, and start it"
    )]
    Removed {
        /// The removed node.
        node_id: NodeId,
        /// The controller's explanation.
        detail: String,
    },
    /// The committed metadata needs another release than this one.
    #[error(
        "INCOMPATIBLE_RELEASE: node {node_id} cannot continue with this release ({detail}). \
         Its records and metadata are intact: start it with a compatible release, such as the one the \
         other nodes run"
    )]
    Incompatible {
        /// The node that cannot continue.
        node_id: NodeId,
        /// What this release cannot handle.
        detail: String,
    },
    /// Raft has stopped on this node.
    #[error(
        "METADATA_FAILED: node {node_id} can no longer take part in the metadata quorum \
         ({detail}). Check the disk of its first data directory, then restart it"
    )]
    Failed {
        /// The node whose Raft stopped.
        node_id: NodeId,
        /// The error that stopped it.
        detail: String,
    },
    /// Raft could not start.
    #[error("metadata quorum: {0}")]
    Raft(String),
    /// `join` was called before, or the node is shutting down.
    #[error("this node has already joined, or is shutting down")]
    Closed,
}
