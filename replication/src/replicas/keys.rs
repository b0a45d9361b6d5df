//! The leader's part of reads by key and of conditional appends.

mod lookup;
mod page;

use super::{Replicas, places};
use crate::INVALID_RECORDS;
use bytes::Bytes;
use futures::future::try_join;
use lookup::Lookup;
use ottla_commitlog::format::{Conditions, ValidBatch};
use ottla_commitlog::{Direction, KeyIndexStatus, KeySpace};
use ottla_proto::conflict::Conflict;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// After this long, the log may have forgotten which keys were written since the first lookup.
const SLOW_LOOKUPS: Duration = Duration::from_millis(100);

/// Selects some records of a key.
pub struct KeyQuery {
    pub key: Bytes,
    pub direction: Direction,
    /// Inclusive.
    pub from: Option<Offset>,
    pub max_records: usize,
    /// The first record is returned even if it is larger.
    pub max_bytes: usize,
}

pub struct KeyPage {
    pub version: Option<Offset>,
    pub records: Vec<v1::ConsumedRecord>,
    /// Where the next page starts, if there may be one.
    pub next: Option<Offset>,
    /// Records below it may have been deleted.
    pub cleaned_to: Offset,
}

impl Replicas {
    /// Reads a key's records. The result includes every write that was acknowledged before the call.
    /// It waits for the caller's `memory` only once the index is ready.
    ///
    /// # Errors
    /// As [`list_offset`](Self::list_offset), and `KEY_INDEX_UNAVAILABLE`.
    pub async fn read_key(
        &self,
        (topic, partition): (&str, u32),
        query: &KeyQuery,
        memory: impl Future<Output = Result<(), ApiError>>,
        deadline: Instant,
    ) -> Result<KeyPage, ApiError> {
        let (target, mut status) = self.leading(topic, partition, deadline).await?;
        if !status.watermark_is_current {
            status = self.current_watermark(&target, &status, deadline).await?;
        }
        let lookup = Lookup::new(self, &target, status.leader_epoch, deadline)?;
        // It suffices that this node leads at some time during the call, so both can overlap.
        let confirmed = self.still_leads(target.id, status.leader_epoch);
        let read = async {
            lookup.catch_up(status.high_watermark).await?;
            memory.await?;
            lookup.page(query).await
        };
        Ok(try_join(confirmed, lookup.in_time(read)).await?.1)
    }

    /// Looks up the keys of a conditional append. The log compares their versions when it appends.
    ///
    /// # Errors
    /// As [`produce`](Self::produce) for finding the partition, and `KEY_INDEX_UNAVAILABLE`.
    pub async fn prepare_conditions(
        &self,
        request: &v1::AppendRequest,
        partition: u32,
        deadline: Instant,
    ) -> Result<Conditions, ApiError> {
        let (target, status) = self.leading(&request.topic, partition, deadline).await?;
        let lookup = Lookup::new(self, &target, status.leader_epoch, deadline)?;
        let (mut keys, started) = (Vec::with_capacity(request.conditions.len()), Instant::now());
        for condition in &request.conditions {
            keys.push(lookup.in_time(lookup.prepare(condition)).await?);
        }
        if started.elapsed() > SLOW_LOOKUPS {
            for (requested, condition) in request.conditions.iter().zip(&mut keys) {
                Box::pin(lookup.in_time(lookup.refresh(&requested.key, condition))).await?;
            }
        }
        Ok(Conditions {
            topic: target.id.topic,
            epoch: status.leader_epoch,
            end: request.expected_end,
            keys,
        })
    }

    /// Waits until a conflict that was found in `epoch` is final: the record that caused it may still
    /// be lost, and a deposed leader may lack the version that the caller expects.
    ///
    /// # Errors
    /// As [`still_leads`](Self::still_leads), and `OFFSET_NOT_AVAILABLE` at the deadline.
    pub async fn confirm_conflict(
        &self,
        id: PartitionId,
        epoch: LeaderEpoch,
        conflict: Conflict,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let end = match conflict {
            Conflict::End(end) => end,
            Conflict::Key { version, .. } => version.map_or(0, |it| it + 1),
        };
        let committed = async {
            let target = self.context.partition(id).ok_or_else(|| self.context.not_leader(id))?;
            let status = target
                .published
                .leader_until(|now| now.leader_epoch != epoch || now.high_watermark >= end);
            let late = |_| {
                ApiError::new(R::OffsetNotAvailable, "a conflicting record is not committed yet")
            };
            let status = timeout_at(deadline, status).await.map_err(late)?;
            status.filter(|it| it.leader_epoch == epoch).ok_or_else(|| self.context.not_leader(id))
        };
        try_join(self.still_leads(id, epoch), committed).await.map(drop)
    }

    /// Describes a partition's index once it covers everything that is in the log now.
    ///
    /// # Errors
    /// As [`prepare_conditions`](Self::prepare_conditions).
    pub async fn describe_key_index(
        &self,
        topic: &str,
        partition: u32,
        deadline: Instant,
    ) -> Result<KeyIndexStatus, ApiError> {
        let (target, status) = self.leading(topic, partition, deadline).await?;
        let lookup = Lookup::new(self, &target, status.leader_epoch, deadline)?;
        let mut index = lookup.catch_up(status.log_end).await?;
        index.misplaced.take_if(|it| *it < target.log_start());
        Ok(index)
    }

    /// The names of the partitions that this node leads without a usable key index.
    #[must_use]
    pub fn unindexed_partitions(&self) -> Vec<String> {
        let led = self
            .context
            .all_partitions()
            .into_iter()
            .filter(|it| it.is_index_late() && it.leading().is_some());
        led.map(|it| self.context.name(it.id)).collect()
    }

    /// Rejects a batch that would break the history of a key.
    pub(super) fn check_keys(
        &self,
        topic: &str,
        space: KeySpace,
        batch: &mut ValidBatch,
    ) -> Result<(), ApiError> {
        if batch.header().is_transactional() {
            let message = format!(
                "{topic} has a key index, and accepts no transactions: use a conditional append or another topic"
            );
            return Err(ApiError::new(R::InvalidRecord, message));
        }
        if self.context.shared.check_keys(batch, space) {
            return Ok(());
        }
        let message = format!(
            "{topic} has a key index, and a key does not belong in partition {}: its key.partitioner is \
             {} (in librdkafka, partitioner={})",
            space.partition,
            space.partitioner,
            space.partitioner.librdkafka_name()
        );
        let misplaced =
            places(batch, |record| record.key.as_ref().is_some_and(|key| !space.contains(key)));
        Err(ApiError::new(R::InvalidRecord, message).with(INVALID_RECORDS, misplaced))
    }
}
