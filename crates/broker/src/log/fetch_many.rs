//! A read of many partitions under one byte limit and one wait.
//!
//! It reads what is available. If that is less than `min_bytes`, it watches all partitions and
//! reads again when one of them grows.

use super::fetch::{ClientRead, aborted_transactions, read};
use super::placeholders::without_placeholders;
use super::{FetchParams, check_epoch};
use crate::auth::Permission;
use crate::connection::Reservation;
use crate::metrics::RequestKind;
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::select_all;
use ottla_access::Operation::Read;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, LeaderEpoch, MAX_BATCH_BYTES, Offset};
use ottla_replication::{Isolation, LocalPartition};
use std::time::Duration;
use tokio::time::{Instant, sleep_until, timeout_at};

/// Shortest delay of an empty response to a client over its quota, so that it cannot spin.
const MIN_THROTTLE: Duration = Duration::from_millis(100);

/// Longest wait for the connection's memory budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(60);

/// Waits for records until the deadline of the call.
pub struct FetchMany {
    pub partitions: Vec<FetchPartition>,
    pub min_bytes: usize,
    pub max_bytes: usize,
}

pub struct FetchPartition {
    pub params: FetchParams,
    pub leader_epoch: Option<LeaderEpoch>,
}

pub struct FetchManyResponse {
    /// In request order. `None` if the client is still over its quota.
    pub partitions: Option<Vec<Result<FetchedPartition, ApiError>>>,
    pub throttle_ms: u32,
}

#[derive(Default)]
pub struct FetchedPartition {
    /// Without the empty batches that compaction leaves, at which some clients stop.
    pub batches: Bytes,
    pub aborted: Vec<v1::AbortedTransaction>,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// Where the client will continue.
    next: Offset,
    _reservation: Option<Reservation>,
}

impl Operation for FetchMany {
    type Response = FetchManyResponse;

    async fn execute(self, call: Call<'_>) -> Result<FetchManyResponse, ApiError> {
        let quota = &call.context.quota;
        let throttle_ms = || quota.charge(Quota::ConsumerBytes, 0).ms();
        let until = call.deadline.max(Instant::now() + MIN_THROTTLE);
        if timeout_at(until, quota.wait_to_read()).await.is_err() {
            return Ok(FetchManyResponse { partitions: None, throttle_ms: throttle_ms().max(1) });
        }
        quota.charge(Quota::Requests, 1);
        let Self { partitions, min_bytes, max_bytes } = self;
        loop {
            // One batch is always returned, whatever its size.
            let mut left = quota.limit_read(max_bytes.min(MAX_BATCH_BYTES)).max(1);
            let (mut results, mut bytes) = (Vec::with_capacity(partitions.len()), 0);
            for partition in &partitions {
                let result = read_partition(call, partition, left).await;
                match &result {
                    Ok(FetchedPartition { batches, .. }) => {
                        bytes += batches.len();
                        left = left.saturating_sub(batches.len());
                    }
                    Err(error) => call.broker.metrics.failed(RequestKind::Fetch, error),
                }
                results.push(result);
            }
            // If a limit cut the read short, waiting would only read the same records again.
            let is_at_end = |one: &FetchedPartition| one.next >= one.last_stable_offset;
            let is_complete = bytes >= min_bytes.min(MAX_BATCH_BYTES)
                || !results.iter().all(|result| result.as_ref().is_ok_and(is_at_end));
            if is_complete || !wait_for_more(call, &partitions, &results).await {
                return Ok(FetchManyResponse {
                    partitions: Some(results),
                    throttle_ms: throttle_ms(),
                });
            }
        }
    }
}

async fn read_partition(
    Call { broker, context, .. }: Call<'_>,
    partition: &FetchPartition,
    left: usize,
) -> Result<FetchedPartition, ApiError> {
    let requested = &partition.params;
    context.authorize(&Permission::topic(Read, &requested.topic))?;
    if left == 0 {
        // Committed offsets stay committed, so the leadership needs no confirmation.
        let id = broker.catalog().partition_id(&requested.topic, requested.partition);
        let replica = id.and_then(|id| broker.replicas.status(id));
        let Some(status) = replica.as_ref().and_then(LocalPartition::leading) else {
            return Err(ApiError::new(ErrorReason::NotLeader, "another node leads this partition"));
        };
        return Ok(FetchedPartition {
            log_start: status.log_start,
            high_watermark: status.high_watermark,
            last_stable_offset: status.high_watermark,
            next: requested.offset,
            ..FetchedPartition::default()
        });
    }
    let mut params =
        FetchParams { max_bytes: requested.max_bytes.clamp(1, left), ..requested.clone() };
    loop {
        let ClientRead { fetched, next, reservation } =
            read(broker, context, &params, Instant::now() + BUDGET_TIMEOUT).await?;
        check_epoch(partition.leader_epoch, fetched.leader_epoch)?;
        let last_stable_offset = match params.isolation {
            Isolation::ReadCommitted => fetched.last_stable_offset,
            Isolation::ReadUncommitted => fetched.high_watermark,
        };
        let found = without_placeholders(fetched.batches);
        let mut batches = found.records;
        if batches.is_empty() && next > params.offset {
            if next < last_stable_offset {
                params.offset = next;
                continue;
            }
            // Applications wait for their position to reach the end, which only this batch shows.
            batches = found.empty_end.unwrap_or_default();
        }
        return Ok(FetchedPartition {
            next: if batches.is_empty() { params.offset } else { next },
            batches,
            aborted: aborted_transactions(&fetched.aborted),
            log_start: fetched.log_start,
            high_watermark: fetched.high_watermark,
            last_stable_offset,
            _reservation: reservation,
        });
    }
}

/// Returns whether a partition grew or failed before the deadline.
async fn wait_for_more(
    Call { broker, deadline, .. }: Call<'_>,
    partitions: &[FetchPartition],
    results: &[Result<FetchedPartition, ApiError>],
) -> bool {
    let (wait, mut waits) = (deadline - Instant::now(), Vec::new());
    for (partition, fetched) in partitions.iter().zip(results.iter().flatten()) {
        let params =
            FetchParams { offset: fetched.next, max_bytes: 1, wait, ..partition.params.clone() };
        waits.push(async move { broker.partitions.fetch(&params, async { Ok(()) }).await }.boxed());
    }
    if waits.is_empty() {
        sleep_until(deadline).await;
        return false;
    }
    let first = timeout_at(deadline, select_all(waits)).await;
    first.is_ok_and(|(result, ..)| !result.is_ok_and(|fetched| fetched.batches.is_empty()))
}
