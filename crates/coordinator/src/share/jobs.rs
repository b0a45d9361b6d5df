//! Access to the records of jobs, whichever nodes lead their partitions.

use super::core::{DeadLetters, Leased};
use crate::group::consumer::GroupId;
use futures::future::BoxFuture;
use ottla_proto::{ApiError, Offset, PartitionId, v1};
use std::collections::BTreeMap;

/// Where to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ReadFrom {
    /// At the log start offset.
    Start,
    /// After the last committed record.
    End,
    /// At this offset.
    At(Offset),
}

/// Records that were read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Read {
    /// The offset at which the read started.
    pub from: Offset,
    /// Committed records, except those of aborted transactions. Empty if the wait timed out.
    pub records: Vec<v1::ConsumedRecord>,
    /// The offset of the next read.
    pub next: Offset,
    /// The log start offset.
    pub log_start: Offset,
}

/// The last host of each user. `None` stands for workers to which no ACLs apply.
pub type WorkerUsers = BTreeMap<Option<String>, String>;

/// A job that was rejected or ran out of deliveries.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Its share group.
    pub group: GroupId,
    /// Its partition.
    pub partition: PartitionId,
    /// Its offset and delivery count.
    pub lease: Leased,
    /// The error that the last worker reported.
    pub cause: String,
    /// The destination.
    pub to: DeadLetters,
    /// The users that have worked for the group.
    pub workers: WorkerUsers,
}

/// Reads jobs and writes dead letters.
pub trait JobLog: Send + Sync {
    /// Reads part of a partition, waiting a while for the first record. Errors are returned after
    /// a backoff, so the caller may retry immediately.
    fn read(
        &self,
        partition: PartitionId,
        from: ReadFrom,
    ) -> BoxFuture<'static, Result<Read, ApiError>>;

    /// Writes a dead letter. Returns true if it is committed or its job is gone, and false after a
    /// backoff otherwise. Nothing is written before the future is polled.
    fn dead_letter(&self, letter: DeadLetter) -> BoxFuture<'static, bool>;
}
