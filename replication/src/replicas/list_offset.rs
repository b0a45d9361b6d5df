//! Looks up offsets by position or timestamp, and the timestamp at an offset.

use super::Replicas;
use crate::api::{Isolation, ListedOffset, OffsetPosition};
use crate::core::ReplicaStatus;
use ottla_commitlog::{EpochEnd, Log, LogError};
use ottla_proto::{ApiError, LeaderEpoch, Offset};
use tokio::time::Instant;

impl Replicas {
    /// Looks up an offset, as far as a reader of this isolation may read.
    ///
    /// # Errors
    /// As [`produce`](Self::produce) for finding the partition. Except for `Earliest`:
    /// `OFFSET_NOT_AVAILABLE` if a new leader does not know the current high watermark by the
    /// deadline, and `LEADER_NOT_AVAILABLE` if the quorum cannot confirm that this node still
    /// leads.
    pub async fn list_offset(
        &self,
        topic: &str,
        partition: u32,
        position: OffsetPosition,
        isolation: Isolation,
        deadline: Instant,
    ) -> Result<ListedOffset, ApiError> {
        let (target, mut status) = self.leading(topic, partition, deadline).await?;
        let log = target.log().ok_or_else(|| self.context.not_leader(target.id))?;
        let listed = |offset, timestamp_ms, high_watermark, status: &ReplicaStatus| ListedOffset {
            offset,
            timestamp_ms,
            high_watermark,
            leader_epoch: status.leader_epoch,
            log_bytes: log.size_bytes(),
            local_start: status.local_start.max(status.log_start),
            remote_end: target.remote().and_then(|remote| remote.manifest.map(|_| remote.end)),
        };
        if position == OffsetPosition::Earliest {
            return Ok(listed(status.log_start, None, None, &status));
        }
        if !status.watermark_is_current {
            status = self.current_watermark(&target, &status, deadline).await?;
        }
        if isolation == Isolation::ReadCommitted {
            self.check_producers(target.id, log)?;
        }
        let up_to = isolation.end(log, status.high_watermark);
        let look = move |log: &Log| match position {
            OffsetPosition::Earliest | OffsetPosition::Latest => Ok(None),
            OffsetPosition::Timestamp(timestamp) => log.offset_for_timestamp(timestamp, up_to),
            OffsetPosition::MaxTimestamp => youngest(log, up_to),
            OffsetPosition::Offset(from) => timestamp_from(log, from, up_to),
        };
        let found = match position {
            OffsetPosition::Latest => None,
            _ => {
                let local = self.read(&target, look).await?;
                let local = local.ok_or_else(|| self.context.not_leader(target.id))?;
                Box::pin(self.find_remote(&target, position, local)).await?
            }
        };
        // The result is only valid if this node still led at that time. A newer leader may
        // have more records.
        self.still_leads(target.id, status.leader_epoch).await?;
        let (offset, timestamp_ms) = found.unzip();
        Ok(listed(offset.unwrap_or(up_to), timestamp_ms, Some(status.high_watermark), &status))
    }

    /// Where the records of a leader epoch end, or of the last one below it that has any
    /// (KIP-320), with the epoch in which this node leads.
    ///
    /// # Errors
    /// As [`produce`](Self::produce) for finding the partition, and `LEADER_NOT_AVAILABLE` if the
    /// quorum cannot confirm that this node still leads.
    pub async fn end_of_epoch(
        &self,
        topic: &str,
        partition: u32,
        epoch: LeaderEpoch,
        deadline: Instant,
    ) -> Result<(EpochEnd, LeaderEpoch), ApiError> {
        let (target, status) = self.leading(topic, partition, deadline).await?;
        let look = move |log: &Log| {
            // One that is older than all that is left ends where these begin.
            let older = EpochEnd { epoch, end_offset: log.bounds().start };
            Ok(log.end_of_epoch(epoch).unwrap_or(older))
        };
        let found = self.read(&target, look).await?;
        let found = found.ok_or_else(|| self.context.not_leader(target.id))?;
        self.still_leads(target.id, status.leader_epoch).await?;
        Ok((found, status.leader_epoch))
    }
}

/// The first record with the largest timestamp. The log finds the first one that is not older than
/// some time: each look halves the times that are left.
fn youngest(log: &Log, up_to: Offset) -> Result<Option<(Offset, i64)>, LogError> {
    let (mut found, mut least, mut most) = (None, 0_i64, i64::MAX - 1);
    while least <= most {
        let middle = least + (most - least) / 2;
        match log.offset_for_timestamp(middle, up_to)? {
            Some((offset, timestamp)) => {
                found = Some((offset, timestamp));
                least = timestamp.saturating_add(1);
            }
            None => most = middle - 1,
        }
    }
    Ok(found)
}

/// If records at `from` were deleted, takes the first one that is left.
fn timestamp_from(
    log: &Log,
    from: Offset,
    up_to: Offset,
) -> Result<Option<(Offset, i64)>, LogError> {
    loop {
        let from = from.max(log.bounds().start);
        if from >= up_to {
            return Ok(None);
        }
        match log.timestamp_from(from, up_to) {
            // Records were deleted after the start was read: try again from the new start.
            Err(LogError::OutOfRange { start, .. }) if start > from => {}
            found => return found,
        }
    }
}
