//! Reads and writes a partition of a coordinator's topic during one leader epoch.

use super::writer::{Confirmation, PartitionWriter};
use crate::fence::Fence;
use crate::records::{EncodedRecord, UnreadableRecord};
use bytes::Bytes;
use ottla_commitlog::format::{self, BatchOptions, FormatError, NewRecord, ValidBatch};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId, RequestId, STANDARD_BATCH_BYTES};
use ottla_replication::{LocalPartition, ReplicaStatus};
use std::sync::Arc;
use tokio::sync::watch;
use tokio::time::Instant;

/// A partition that this node leads.
pub(crate) struct LeaderLog {
    pub(super) writer: Arc<dyn PartitionWriter>,
    pub(crate) topic: &'static str,
    pub(crate) id: PartitionId,
    pub(crate) epoch: LeaderEpoch,
    /// When loading started, unless this is the partition's first coordinator.
    pub(super) took_over_at: Option<Instant>,
}

impl LeaderLog {
    /// Returns a fence against the requests that were sent before this coordinator took over.
    pub(crate) fn fence(&self) -> Fence {
        Fence::new(self.took_over_at, RequestId::random().0.as_u64_pair().1)
    }

    /// Replays the log up to its current end. Waits until all of it is committed: an uncommitted
    /// record may still commit, and must not be missed.
    ///
    /// # Errors
    /// The leadership is over, the log cannot be read, or a record is from a newer release.
    pub(super) async fn read(
        &self,
        state: &mut watch::Receiver<LocalPartition>,
        mut replay: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), UnreadableRecord>,
    ) -> Result<(), ApiError> {
        let ended = || ApiError::new(R::NotLeader, "leadership was lost while loading");
        let end = self.status(state).ok_or_else(ended)?.log_end;
        let committed = |now: &LocalPartition| {
            now.leading().is_none_or(|now| {
                now.leader_epoch != self.epoch
                    || (now.watermark_is_current && now.high_watermark >= end)
            })
        };
        state.wait_for(committed).await.map_err(|_| ended())?;
        let mut next = self.status(state).ok_or_else(ended)?.log_start;
        while next < end {
            next = self.replay(&self.writer.read(next).await?, next, &mut replay)?;
        }
        Ok(())
    }

    /// Returns the replica's status, if it still leads in this epoch.
    pub(super) fn status(&self, state: &watch::Receiver<LocalPartition>) -> Option<ReplicaStatus> {
        state.borrow().leading().filter(|status| status.leader_epoch == self.epoch).copied()
    }

    /// Returns the offset to continue from.
    fn replay(
        &self,
        batches: &Bytes,
        from: Offset,
        replay: &mut impl FnMut(&[u8], Option<&[u8]>) -> Result<(), UnreadableRecord>,
    ) -> Result<Offset, ApiError> {
        let unreadable =
            |what: String| ApiError::new(R::Internal, format!("{}: {what}", self.topic));
        let mut next = from;
        for found in format::batch_headers(batches) {
            let (header, range) = found.map_err(|error| unreadable(error.to_string()))?;
            next = next.max(header.next_offset());
            if header.is_control() {
                continue;
            }
            for record in format::decode_records(&batches.slice(range)) {
                let record = record.map_err(|error| unreadable(error.to_string()))?;
                if record.offset < from {
                    continue;
                }
                replay(&record.key.unwrap_or_default(), record.value.as_deref())
                    .map_err(|error| unreadable(format!("offset {}: {error}", record.offset)))?;
            }
        }
        if next == from {
            return Err(unreadable(format!("no record at committed offset {from}")));
        }
        Ok(next)
    }

    /// Writes records atomically, and waits until they are committed.
    ///
    /// # Errors
    /// The write failed, or its outcome is unknown.
    pub(super) async fn write(&self, records: Vec<EncodedRecord>) -> Result<(), ApiError> {
        self.append(records).await?.await
    }

    /// Appends records atomically, without waiting for the commit.
    ///
    /// # Errors
    /// They are not in the log.
    pub(super) async fn append(
        &self,
        records: Vec<EncodedRecord>,
    ) -> Result<Confirmation, ApiError> {
        let batch = encode(records, self.writer.now_ms()).map_err(|error| {
            let message = format!("{}: the records cannot be written: {error}", self.topic);
            ApiError::new(R::Internal, message)
        })?;
        self.writer.append(self.epoch, batch).await
    }
}

fn encode(records: Vec<EncodedRecord>, timestamp_ms: i64) -> Result<ValidBatch, FormatError> {
    let record = |(key, value): EncodedRecord| {
        let (key, value) = (Some(Bytes::from(key)), value.map(Bytes::from));
        NewRecord { key, value, headers: Vec::new(), timestamp_ms }
    };
    let records: Vec<NewRecord> = records.into_iter().map(record).collect();
    let batch = format::encode_batch(&records, &BatchOptions::default())?;
    ValidBatch::new(batch, STANDARD_BATCH_BYTES)
}
