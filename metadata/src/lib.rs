//! Ottla's metadata: the records that describe a cluster, the image that results from
//! replaying them, and the controller that decides on new records.
//!
//! `records`, `image`, `planner`, `controller` and `health` are pure: events bring time, ids and seeds, and
//! decisions come out. The other modules run them. Each line may use only those above it:
//!
//! ```text
//! records ─► image                 records, and the resulting state
//! planner                          which nodes have and lead each partition
//! controller                       the rules that decide new records
//! health                           how far failure detection backs off when a node lacks CPU
//! quorum                           Raft over openraft: log, snapshots, applied image, network
//! recovery                         offline recovery from a lost quorum or lost metadata
//! context                          state shared by the tasks and services of a node
//! membership                       members of the quorum: joining, votes, removal
//! active_controller                the controller on the quorum's leader, and its client
//! broker                           this node's registration and heartbeats
//! scrub                            verification and repair of the files of a running node
//! metadata                         the handle for the rest of the node
//! ```
//!
//! Not its job: acting on the image, for example opening logs.

mod active_controller;
mod broker;
mod context;
pub mod controller;
mod error;
mod health;
pub mod image;
mod membership;
mod metadata;
mod options;
pub mod planner;
mod quorum;
pub mod records;
pub mod recovery;
mod scrub;
mod startup;
mod status;

#[cfg(test)]
mod tests;

pub use active_controller::access_wire;
pub use active_controller::administration::{AdminCall, Call};
pub use active_controller::fencing::{fencing_token, with_fencing_token};
pub use active_controller::service::ControllerRpc;
pub use active_controller::wire::{listener_to_wire, topic_metadata};
pub use error::MetadataError;
pub use health::sidelining::DiskState;
pub use health::standing::Standing;
pub use membership::raft_service::RaftRpc;
pub use metadata::Metadata;
pub use options::MetadataOptions;
pub use quorum::config::{KEPT_ENTRIES, LogLimits, SNAPSHOT_EVERY_ENTRIES, Timings};
pub use quorum::storage::database::{
    Change, Database, DatabaseError, Databases, Entry, MemoryDatabases, SledDatabases,
};
pub use quorum::storage::files::MetadataDir;
pub use quorum::storage::log_files::LogStoreError;
pub use scrub::ScrubReport;
pub use status::{Abstention, BrokerStatus, QuorumStatus};
