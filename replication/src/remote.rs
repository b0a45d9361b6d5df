//! What replication needs of tiered storage.

use bytes::Bytes;
use futures::future::BoxFuture;
use ottla_commitlog::format::ValidBatch;
use ottla_commitlog::{AbortedTxn, Log};
use ottla_metadata::records::RemoteLog;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId};
use std::ops::Range;
use tokio::sync::watch;
use tokio::time::Instant;

/// The bucket. Downloads continue when a future is dropped, and a later call finds their result.
///
/// A missing object fails with `REMOTE_OBJECT_CORRUPT`, never with `OFFSET_OUT_OF_RANGE`: queues and
/// consumers take that for a deletion, and skip the records.
pub trait RemoteStorage: Send + Sync + 'static {
    /// Reads about `max_bytes` of the batches that hold `offsets`, and at least one.
    fn read<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
        offsets: Range<Offset>,
        max_bytes: usize,
    ) -> BoxFuture<'a, Result<RemoteBatches, ApiError>>;

    /// Finds the first record in `offsets` that is not older than a time, and its timestamp.
    fn find_time<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
        offsets: Range<Offset>,
        timestamp_ms: i64,
    ) -> BoxFuture<'a, Result<Option<(Offset, i64)>, ApiError>>;

    /// The largest timestamp of the records that are not deleted.
    fn max_time<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
    ) -> BoxFuture<'a, Result<i64, ApiError>>;

    /// The timestamp of a record at most one block before `offset`. It downloads no records.
    fn time_near<'a>(
        &'a self,
        id: PartitionId,
        log: &'a RemoteLog,
        offset: Offset,
    ) -> BoxFuture<'a, Result<i64, ApiError>>;

    /// Commits a new log start. Returns once this node's metadata has it.
    fn raise_start(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        start: Offset,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<(), ApiError>>;

    /// Changes whenever a read that was pending may be able to proceed.
    fn downloads(&self) -> watch::Receiver<()>;
}

/// Whether a local log reaches the end of the remote one, and agrees with it.
#[must_use]
pub fn continues(log: &Log, remote: &RemoteLog) -> bool {
    let last = remote.end.checked_sub(1).and_then(|offset| log.epoch_of(offset));
    log.bounds().end >= remote.end && last.zip(remote.last_epoch).is_none_or(|(it, own)| it == own)
}

/// Whole batches, and the aborted transactions among them.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct RemoteBatches {
    pub batches: Bytes,
    pub aborted: Vec<AbortedTxn>,
}

impl RemoteBatches {
    /// A placeholder for the first of some offsets that retention deleted before they were uploaded.
    #[must_use]
    pub fn gap(offsets: Range<Offset>) -> Self {
        let end = offsets.end.min(offsets.start + (1 << 30));
        let placeholder = ValidBatch::mirrored_gap(offsets.start..end, -1);
        Self { batches: Bytes::copy_from_slice(placeholder.as_bytes()), aborted: Vec::new() }
    }
}
