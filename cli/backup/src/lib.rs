//! Copies topics, their options, group offsets, queues and optionally users and ACLs to files, and
//! restores them into another cluster, over the public protocol alone.
//!
//! **Create.** The files hold record batches as the leader has them on disk, compressed and
//! with the producer's CRC. So damage anywhere between that disk and the next one is found,
//! and the files are segments that `ottla log dump` and Kafka's tools can read. Most records are
//! copied first. Then a cut is taken while no transaction commits (`cut`, `barrier`), and each
//! partition is copied up to it (`copied`). The manifest is written last.
//!
//! **Restore.** Every byte is verified before anything is created (`plan`). The topics are closed
//! to clients until their records (`import`), queues and group offsets are complete. Every step can
//! be repeated, so an interrupted restore needs no state of its own. Records keep their offsets,
//! and topics the options that they had in effect (`options`).
//!
//! Not kept: leader epochs, topic ids, producer state and group members.

mod barrier;
mod batches;
mod check;
mod copied;
mod create;
mod cut;
mod error;
mod import;
mod manifest;
mod options;
mod plan;
mod progress;
mod queues;
mod records;
mod restore;
mod schemas;
mod selection;
mod source;
mod target;
mod uncommitted;
mod visibility;

pub use check::verify;
pub use create::{CreateOptions, create};
pub use error::Damage;
pub use manifest::{Manifest, TopicEntry};
pub use plan::{Group, MappedOffset, RestoreOptions, RestorePlan};
pub use progress::{Progress, Silent};
pub use restore::{UNFINISHED, restore};
pub use selection::{Selection, pattern};
