//! Access to the records of jobs, whichever nodes lead their partitions.

use super::core::{DeadLetters, LetterBatch};
use crate::group::consumer::GroupId;
use futures::future::BoxFuture;
use ottla_filter::Bindings;
use ottla_proto::{ApiError, Offset, PartitionId, v1};
use std::collections::BTreeMap;
use std::sync::Arc;
use tokio_util::sync::CancellationToken;

/// Where to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// At the log start offset.
    Start,
    /// After the last committed record.
    End,
    /// At the first record that is at most this many milliseconds old.
    Within(u64),
    /// At this offset.
    At(Offset),
    /// At the first offset. Records from the second one on are not needed.
    Gap(Offset, Offset),
    /// At this offset, only to count jobs. It does not wait for records.
    Count(Offset),
}

/// Records that were read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Read {
    /// The offset at which the read started.
    pub from: Offset,
    /// Committed records that match the bindings, except those of aborted transactions. Empty if
    /// the wait timed out.
    pub records: Vec<v1::ConsumedRecord>,
    /// The offset of the next read.
    pub next: Offset,
    /// The log start offset.
    pub log_start: Offset,
    /// No records follow, not even behind an open transaction.
    pub is_at_end: bool,
    /// Records that matched no binding.
    pub skipped: u64,
    /// Those of them whose value could not be parsed.
    pub unparsable: u64,
}

/// The last host of each user. `None` stands for workers to which no ACLs apply.
pub type WorkerUsers = BTreeMap<Option<String>, String>;

/// The dead letters of a group in one partition.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetterWrite {
    pub group: GroupId,
    pub partition: PartitionId,
    pub batch: LetterBatch,
    /// The destination.
    pub to: DeadLetters,
    /// How long the queue keeps unfinished jobs.
    pub keep_ms: u64,
    /// The users that have worked for the group, or set its length limit or TTL.
    pub workers: WorkerUsers,
}

/// The result of a [`DeadLetterWrite`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DeadLetterOutcome {
    /// The letters of these jobs are committed. The others need a new write.
    Written(Vec<Offset>),
    /// Nothing was written, because the records of these jobs are no longer in the log.
    Lost(Vec<Offset>),
    /// Nothing was written, because the topic rejects this job's letter.
    Rejected(Offset, String),
    /// The same write must be repeated.
    Failed(String),
}

/// Reads jobs and writes dead letters.
pub trait JobLog: Send + Sync {
    /// Reads part of a partition, waiting a while for the first record. Errors are returned after
    /// a backoff, so the caller may retry immediately.
    ///
    /// With bindings it waits for a record that matches, unless `hurry` is cancelled.
    fn read(
        &self,
        partition: PartitionId,
        from: ReadFrom,
        bindings: Option<Arc<Bindings>>,
        hurry: CancellationToken,
    ) -> BoxFuture<'static, Result<Read, ApiError>>;

    /// Writes dead letters. A failure is returned after a backoff. Nothing is written before the
    /// future is polled.
    fn dead_letters(&self, write: DeadLetterWrite) -> BoxFuture<'static, DeadLetterOutcome>;
}
