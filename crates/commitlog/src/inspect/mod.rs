//! Inspection of logs and data directories from outside, for `ottla log`.
//!
//! Only reads, takes no lasting lock, holds the journal, one read and one batch in memory, and works
//! beside a running node.
//!
//! Not its job: repairs, and the format of the output.

mod aborted;
mod checkpoints;
mod data_dir;
mod dump;
mod entries;
mod files;
mod indexes;
mod item;
mod journaled;
mod look;
mod origin;
mod problem;
mod scan;
mod target;
mod verification;
mod verify;

pub use crate::producers::ProducerEntry;
pub use data_dir::verify_data_dir;
pub use dump::{Shown, dump_file, dump_log};
pub use files::FileKind;
pub use item::{AbortedEntry, Item};
pub use journaled::JournaledVfs;
pub use problem::{MAX_PROBLEMS, Problem, Severity};
pub use target::{Target, TargetError, logs};
pub use verification::{BeingWritten, Owner, Verification};
pub use verify::{verify, verify_file, verify_segment};

#[cfg(test)]
mod tests;
