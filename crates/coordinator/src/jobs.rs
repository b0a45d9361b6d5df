//! The way of a coordinator to records, wherever their partitions have their leaders.

use crate::groups::GroupId;
use crate::shares::{DeadLetters, Leased};
use futures::future::BoxFuture;
use ottla_proto::{ApiError, Offset, PartitionId, v1};

/// Where to read.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum From {
    /// Where the log begins.
    Start,
    /// Behind all that is committed.
    End,
    /// At this offset.
    At(Offset),
}

/// Records that were read.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Read {
    /// Where reading began.
    pub from: Offset,
    /// Committed records, but for those of aborted transactions. None if none came for a while.
    pub records: Vec<v1::ConsumedRecord>,
    /// Where to go on.
    pub next: Offset,
    /// Where the log begins.
    pub log_start: Offset,
}

/// A job that nobody could do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeadLetter {
    /// Whose it was.
    pub group: GroupId,
    /// Where it is from.
    pub partition: PartitionId,
    /// Where it is there, and how often it was tried.
    pub lease: Leased,
    /// What the last worker said.
    pub cause: String,
    /// Where it goes.
    pub to: DeadLetters,
}

/// Reads jobs and writes dead letters.
pub trait JobLog: Send + Sync {
    /// Reads a part of a partition. Waits a while for the first record. An error comes after a
    /// pause, so that the caller may ask again at once.
    fn read(
        &self,
        partition: PartitionId,
        from: From,
    ) -> BoxFuture<'static, Result<Read, ApiError>>;

    /// Writes a dead letter. True: it is committed, or its job is gone. False comes after a pause,
    /// as an error of `read` does. Nothing is written before the future is polled.
    fn bury(&self, letter: DeadLetter) -> BoxFuture<'static, bool>;
}
