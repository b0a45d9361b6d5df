//! Share groups: workers that take records of topics one by one, as jobs (KIP-932).
//!
//! A [`Queue`] says of one partition and one group which records are ready, who has leased which,
//! what is to be tried again and when, and what is done. A [`Group`] has the queues of all its
//! partitions, and gives its workers their share. Both are functions of state and event: time is
//! an argument, and records enter as somebody reads them from the log.
//!
//! ```text
//!             take                 accept
//!   ready ───────────▶ leased ───────────────▶ done
//!     ▲                 │  │ reject, or released for the last time
//!     │ due    release, │  └──────────▶ dead ──▶ done, once its dead letter is written
//!     └──── later ◀─────┘ lease over,    ▲
//!                         worker gone    └── expired, over the length limit, invalid header
//! ```
//!
//! - A lease is no lock: it ends with its time, and the job goes to somebody else, even if the
//!   first worker still works on it. What it says afterwards is refused: offset, number of
//!   deliveries and [`LeaseId`] name a lease.
//! - Only open jobs take memory, so one that is slow, or due next year, holds nothing else up.
//! - Jobs with the same key are out one at a time, in their order, if the group wants that. One
//!   that is tried again later has those behind it wait.
//!
//! [`Record`]s are what the next coordinator has to know. They are written before a worker hears of
//! its lease. So a change of coordinator ends no lease, and no job is delivered too often.
//!
//! Not its job: reading jobs, and writing state and dead letters.

pub(super) mod bindings;
mod death;
mod dense;
mod group;
mod job;
mod kept;
mod listing;
mod options;
mod order;
mod queue;
pub(super) mod records;
mod repeats;
mod subscription;
#[cfg(test)]
mod tests;
mod timing;

pub use bindings::{MAX_BINDINGS_BYTES, MAX_FILTERS};
pub use death::Death;
pub use group::{AcquiredRecord, Group, Member};
pub use job::read_job;
pub use kept::{Change, Head, Kept, KeptState, LetterRef, Letters, Remembered, Totals};
pub use options::{DeadLetters, GroupOptions, LEASES_MS, LengthLimit, QueueOptions};
pub use queue::{
    Job, Lease, Leased, Letter, LetterBatch, NotLeased, Queue, RedriveError, Selection, Verdict,
};
pub use records::{Record, ShareRecord};
pub use subscription::Subscription;
pub use timing::Timing;

/// Milliseconds since the Unix epoch, by a clock that only the caller knows.
pub type Millis = u64;

/// Number of a worker, unique as long as its coordinator. 0: one of an earlier coordinator.
pub type Worker = u32;

/// Distinguishes leases with the same offset and delivery count, which recur after a job is
/// returned and in a re-created group or topic. 0: unknown.
pub type LeaseId = u32;

/// Hash of a record's key.
pub type KeyHash = std::num::NonZeroU64;
