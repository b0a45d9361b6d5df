//! The share coordinator: leases on the records of work queues, stored in `__share_group_state`.
//!
//! [`Group`] and [`Queue`] are the pure core. [`Join`], [`Take`], [`Acknowledge`], [`Leave`] and
//! the administrative [requests](crate::Request) operate on them. Jobs are read through a
//! [`JobLog`].

mod claims;
mod clock;
mod coordinator;
mod core;
mod jobs;
mod notices;
mod requests;
mod shard;
mod state;
mod wire;

pub use self::core::records::partition;
pub use self::core::*;
pub use coordinator::ShareCoordinator;
pub use jobs::{DeadLetterOutcome, DeadLetterWrite, JobLog, Read, ReadFrom, WorkerUsers};
pub use notices::{BlockedTopics, Notice, Notices};
pub use requests::*;
pub use shard::DELETED;
pub use wire::read_verdict;
