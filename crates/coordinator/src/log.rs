//! Reads and writes the facts in a partition of a coordinator's topic.

use crate::records::{FactRecord, UnreadableFact};
use bytes::Bytes;
use ottla_commitlog::format::{self, BatchOptions, FormatError, NewRecord, ValidBatch};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, MAX_BATCH_BYTES, Offset, PartitionId};
use ottla_replication::{
    Acks, FetchOptions, Isolation, LocalPartition, ProduceOptions, ProduceTicket, ReplicaStatus,
    Replicas,
};
use std::time::{Duration, SystemTime, UNIX_EPOCH};
use tokio::sync::watch;
use tokio::time::Instant;

/// Bytes read at once: some ten thousand facts.
const READ_BYTES: usize = 1024 * 1024;

/// How long a write may take to be committed. Members wait longer (a session), and the next
/// coordinator reads from the log what became of it.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(5);

/// A partition that this node leads.
#[derive(Clone)]
pub(crate) struct Led {
    pub(crate) replicas: Replicas,
    pub(crate) topic: &'static str,
    pub(crate) id: PartitionId,
    pub(crate) epoch: LeaderEpoch,
}

impl Led {
    /// Reads everything in the log up to its end at the start of the epoch. Waits until all of
    /// that is committed: a record that is not may still become so, and must not be missed.
    ///
    /// # Errors
    /// The leadership is over, the log cannot be read, or a record is from a newer release.
    pub(crate) async fn read(
        &self,
        state: &mut watch::Receiver<LocalPartition>,
        mut replay: impl FnMut(&[u8], Option<&[u8]>) -> Result<(), UnreadableFact>,
    ) -> Result<(), ApiError> {
        let ended = || ApiError::new(R::NotLeader, "the leadership ended while it was loaded");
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
            let options = FetchOptions {
                topic: self.topic,
                partition: self.id.index,
                offset: next,
                max_bytes: READ_BYTES,
                wait: Duration::ZERO,
                allow_follower: false,
                isolation: Isolation::ReadUncommitted,
            };
            let fetched = self.replicas.fetch(options, std::future::ready(Ok(()))).await?;
            next = self.replay(&fetched.batches, next, &mut replay)?;
        }
        Ok(())
    }

    /// The replica's status, if it still leads in this epoch.
    pub(crate) fn status(&self, state: &watch::Receiver<LocalPartition>) -> Option<ReplicaStatus> {
        state.borrow().leading().filter(|status| status.leader_epoch == self.epoch).copied()
    }

    /// Returns the offset to continue from.
    fn replay(
        &self,
        batches: &Bytes,
        from: Offset,
        replay: &mut impl FnMut(&[u8], Option<&[u8]>) -> Result<(), UnreadableFact>,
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
            return Err(unreadable(format!("nothing at offset {from}, which is committed")));
        }
        Ok(next)
    }

    /// Writes facts in one batch, all or none, and waits until they are committed.
    ///
    /// # Errors
    /// They are not committed, or their fate is unknown. Everything decided since must be
    /// forgotten.
    pub(crate) async fn write(&self, facts: Vec<FactRecord>) -> Result<(), ApiError> {
        self.append(facts).await?.wait().await.map(drop)
    }

    /// The same, without waiting until they are committed.
    ///
    /// # Errors
    /// They are not in the log.
    pub(crate) async fn append(&self, facts: Vec<FactRecord>) -> Result<ProduceTicket, ApiError> {
        let batch = encode(facts).map_err(|error| {
            let message = format!("{}: the facts cannot be written: {error}", self.topic);
            ApiError::new(R::Internal, message)
        })?;
        let options = ProduceOptions {
            leader_epoch: Some(self.epoch),
            ..ProduceOptions::new(Acks::All, Instant::now() + COMMIT_TIMEOUT)
        };
        self.replicas.produce(self.topic, self.id.index, batch, options).await
    }
}

fn encode(facts: Vec<FactRecord>) -> Result<ValidBatch, FormatError> {
    let timestamp_ms = i64::try_from(wall_ms()).unwrap_or(i64::MAX);
    let record = |(key, value): FactRecord| {
        let (key, value) = (Some(Bytes::from(key)), value.map(Bytes::from));
        NewRecord { key, value, headers: Vec::new(), timestamp_ms }
    };
    let records: Vec<NewRecord> = facts.into_iter().map(record).collect();
    let batch = format::encode_batch(&records, &BatchOptions::default())?;
    ValidBatch::new(batch, MAX_BATCH_BYTES)
}

/// Milliseconds since the Unix epoch, by this node's clock.
pub(crate) fn wall_ms() -> u64 {
    let since = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
    u64::try_from(since.as_millis()).unwrap_or(u64::MAX)
}
