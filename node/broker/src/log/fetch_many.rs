//! A read of many partitions under one byte limit and one wait.
//!
//! It reads the session's pending partitions. If they have less than `min_bytes`, it waits, and
//! reads those that change.
//!
//! A client in a rack is [redirected](Redirects) to an in-sync follower there, which serves it.

use super::fetch::{ClientRead, aborted_transactions, read};
use super::fetch_session::{FetchPartition, FetchSession, ReplicaState, Slot};
use super::placeholders::without_placeholders;
use super::{FetchParams, ReadFrom, Redirects, check_epoch};
use crate::Broker;
use crate::auth::Permission;
use crate::connection::{Charge, Reservation};
use crate::metrics::RequestKind;
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use bytes::Bytes;
use futures::future::OptionFuture;
use ottla_access::Operation::Read;
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, LeaderEpoch, MAX_FETCH_BYTES, NodeId, Offset, TopicId};
use ottla_replication::{Isolation, ReplicaStatus};
use std::collections::BTreeMap;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, sleep, sleep_until, timeout_at};

/// Shortest delay of an empty response to a client over its quota, so that it cannot spin.
const MIN_THROTTLE: Duration = Duration::from_millis(100);

/// Longest wait for the connection's memory budget.
const BUDGET_TIMEOUT: Duration = Duration::from_secs(60);

/// How often a response that waits for `min_bytes` checks whether others need its memory.
const MEMORY_CHECK: Duration = Duration::from_millis(500);

/// A response with records reads no further partitions after this time. On a busy disk, reading all
/// of them can take longer than the client's request timeout, and so would each retry.
const MAX_READ_TIME: Duration = Duration::from_secs(1);

/// Waits for records until the deadline of the call.
pub struct FetchMany<'a> {
    pub session: &'a mut FetchSession,
    pub min_bytes: usize,
    pub max_bytes: usize,
    /// The client's rack.
    pub rack: Option<&'a str>,
    pub redirects: &'a mut Redirects,
}

pub struct FetchManyResponse {
    /// The partitions that are new in the session, have changed, or have records or an error.
    /// `None` if the client is still over its quota.
    pub partitions: Option<Vec<PartitionResult>>,
    pub throttle_ms: u32,
}

pub struct PartitionResult {
    pub topic: String,
    pub topic_id: Option<TopicId>,
    pub partition: u32,
    pub result: Result<FetchedPartition, ApiError>,
}

#[derive(Default)]
pub struct FetchedPartition {
    /// Without the empty batches that compaction leaves, at which some clients stop.
    pub batches: Bytes,
    pub aborted: Vec<v1::AbortedTransaction>,
    pub log_start: Offset,
    pub high_watermark: Offset,
    pub last_stable_offset: Offset,
    /// The follower that the client should read from instead. Nothing was read then.
    pub preferred_replica: Option<NodeId>,
    /// Where the client will continue.
    next: Offset,
    leader_epoch: LeaderEpoch,
    /// Whether it was not read, because of a redirect, a download or the byte limit.
    is_skipped: bool,
    /// Whether its records are still on their way from the bucket.
    is_downloading: bool,
    _memory: Option<(Reservation, Charge)>,
}

impl FetchedPartition {
    fn skipped(status: ReplicaStatus, offset: Offset) -> Self {
        Self {
            log_start: status.log_start,
            high_watermark: status.high_watermark,
            last_stable_offset: status.high_watermark,
            next: offset,
            leader_epoch: status.leader_epoch,
            is_skipped: true,
            ..Self::default()
        }
    }

    /// Whether the client has to wait for further records from this node.
    fn is_at_end(&self) -> bool {
        self.next >= self.last_stable_offset && self.preferred_replica.is_none()
    }

    fn state(&self) -> ReplicaState {
        let Self { leader_epoch: epoch, log_start, high_watermark, .. } = *self;
        ReplicaState { epoch, log_start, high_watermark }
    }
}

type Results = BTreeMap<Slot, Result<FetchedPartition, ApiError>>;

impl Operation for FetchMany<'_> {
    type Response = FetchManyResponse;

    async fn execute(self, call: Call<'_>) -> Result<FetchManyResponse, ApiError> {
        let quota = &call.context.quota;
        let throttle_ms = || quota.charge(Quota::ConsumerBytes, 0).ms();
        let until = call.deadline.max(Instant::now() + MIN_THROTTLE);
        if timeout_at(until, quota.wait_to_read()).await.is_err() {
            return Ok(FetchManyResponse { partitions: None, throttle_ms: throttle_ms().max(1) });
        }
        quota.charge(Quota::Requests, 1);
        let Self { session, min_bytes, max_bytes, rack, redirects } = self;
        // One batch is always returned, whatever its size.
        let limit = quota.limit_read(max_bytes.min(MAX_FETCH_BYTES)).max(1);
        let (mut results, mut bytes) = (Results::new(), 0);
        let mut downloads = call.broker.replicas.downloads();
        loop {
            let (pending, mut is_complete) = (session.take_pending(), false);
            let started = Instant::now();
            for &slot in &pending {
                if let Some(Ok(earlier)) = results.remove(&slot) {
                    bytes -= earlier.batches.len();
                }
                let partition = &mut session.entry(slot).partition;
                // A response that holds memory must not wait for more.
                let is_full = bytes > 0
                    && (call.context.lacks_memory() || started.elapsed() >= MAX_READ_TIME);
                let left = if is_full { 0 } else { limit.saturating_sub(bytes) };
                is_complete |= is_full;
                let result = read_partition(call, partition, left, rack, redirects).await;
                match &result {
                    Ok(fetched) => bytes += fetched.batches.len(),
                    Err(error) => {
                        call.broker.metrics.failed(RequestKind::Fetch, error);
                        call.context.record_error(error);
                    }
                }
                // If a limit cut the read short, waiting would only read the same records again.
                is_complete |= match &result {
                    Ok(fetched) => !fetched.is_at_end() && !fetched.is_downloading,
                    // Clients retry without a backoff, and a restore can take hours.
                    Err(error) => !error.metadata.contains_key("restoring"),
                };
                results.insert(slot, result);
            }
            if is_complete
                || bytes >= min_bytes.min(MAX_FETCH_BYTES)
                || Instant::now() >= call.deadline
            {
                break;
            }
            let mut is_downloading = false;
            for slot in pending {
                match results.get(&slot) {
                    Some(Ok(fetched)) if fetched.is_downloading => {
                        is_downloading = true;
                        session.read_again(slot, false);
                    }
                    Some(Ok(fetched)) => session.watch(call.broker, slot, fetched.state()),
                    Some(Err(_)) | None => {}
                }
            }
            let downloaded = OptionFuture::from(downloads.as_mut().map(watch::Receiver::changed));
            tokio::select! {
                biased;
                () = session.changed() => {}
                _ = downloaded, if is_downloading => {}
                () = sleep_until(call.deadline) => break,
                () = sleep(MEMORY_CHECK), if bytes > 0 => if call.context.lacks_memory() { break },
            }
        }
        let partitions = Some(report(call.broker, session, results));
        Ok(FetchManyResponse { partitions, throttle_ms: throttle_ms() })
    }
}

/// Selects what the client does not know yet, and prepares the session for its next fetch.
fn report(broker: &Broker, session: &mut FetchSession, results: Results) -> Vec<PartitionResult> {
    let mut partitions = Vec::new();
    for (slot, result) in results {
        let entry = session.entry(slot);
        let read = result.as_ref().ok().filter(|fetched| !fetched.is_skipped);
        let has_records = read.is_some_and(|fetched| !fetched.batches.is_empty());
        let state = read.map(FetchedPartition::state);
        let idle = state.filter(|_| !has_records && read.is_some_and(FetchedPartition::is_at_end));
        let has_changed = state.is_some() && state != entry.reported;
        let is_served = result.as_ref().is_ok_and(|fetched| fetched.preferred_replica.is_none());
        if has_records || has_changed || !is_served || entry.reported.is_none() {
            entry.reported = state;
            let FetchParams { topic, topic_id, partition, .. } = &entry.partition.params;
            partitions.push(PartitionResult {
                topic: topic.clone(),
                topic_id: *topic_id,
                partition: *partition,
                result,
            });
        }
        match idle {
            _ if !session.is_cached() => {}
            Some(state) => session.watch(broker, slot, state),
            None => session.read_again(slot, has_records),
        }
    }
    partitions
}

async fn read_partition(
    call: Call<'_>,
    partition: &mut FetchPartition,
    left: usize,
    rack: Option<&str>,
    redirects: &mut Redirects,
) -> Result<FetchedPartition, ApiError> {
    if let Some(id) = partition.params.topic_id {
        partition.params.topic = call.broker.catalog().topic_name(id)?;
    }
    let (Call { broker, context, .. }, requested) = (call, &partition.params);
    context.authorize(&Permission::topic(Read, &requested.topic))?;
    broker.metadata.image().check_restored(&requested.topic)?;
    if let Some((follower, status)) = rack.and_then(|rack| redirects.select(call, rack, partition))
    {
        let skipped = FetchedPartition::skipped(status, requested.offset);
        return Ok(FetchedPartition { preferred_replica: Some(follower), ..skipped });
    }
    let is_nearby = rack.is_some_and(|rack| {
        broker.catalog().node(broker.node_id).is_some_and(|node| node.rack.as_deref() == Some(rack))
    });
    let from = if is_nearby { ReadFrom::Replica } else { requested.from };
    // librdkafka before 2.1 returns to the leader after this error, but not after `NOT_LEADER`.
    if is_nearby
        && let Some(follower) = broker.replicas.follower(&requested.topic, requested.partition)
        && requested.offset < follower.status().log_start
    {
        return Err(ApiError::new(ErrorReason::OffsetOutOfRange, "the records were deleted"));
    }
    if left == 0 {
        let not_leader =
            || ApiError::new(ErrorReason::NotLeader, "another node leads this partition");
        let status = local_status(broker, requested, from).ok_or_else(not_leader)?;
        // Otherwise the read below fails without reading, as it does in Kafka.
        if requested.offset >= status.log_start {
            return Ok(FetchedPartition::skipped(status, requested.offset));
        }
    }
    let mut params =
        FetchParams { max_bytes: requested.max_bytes.min(left).max(1), from, ..requested.clone() };
    loop {
        // A slow bucket must not delay the other partitions of the request.
        if let Some(status) = awaits_download(broker, &params) {
            let skipped = FetchedPartition::skipped(status, requested.offset);
            return Ok(FetchedPartition { is_downloading: true, ..skipped });
        }
        let ClientRead { fetched, next, memory } =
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
            leader_epoch: fetched.leader_epoch,
            preferred_replica: None,
            is_skipped: false,
            is_downloading: false,
            _memory: memory,
        });
    }
}

fn awaits_download(broker: &Broker, params: &FetchParams) -> Option<ReplicaStatus> {
    broker.tier.as_ref()?;
    let id = broker.catalog().partition_id(&params.topic, params.partition)?;
    broker.replicas.awaits_download(id, params.offset, params.max_bytes)
}

/// Returns the status of this node's replica, if it may serve the read. Committed offsets stay
/// committed, so the leadership needs no confirmation.
fn local_status(broker: &Broker, params: &FetchParams, from: ReadFrom) -> Option<ReplicaStatus> {
    let (topic, partition) = (&params.topic, params.partition);
    if from != ReadFrom::Leader
        && let Some(follower) = broker.replicas.follower(topic, partition)
    {
        return Some(follower.status());
    }
    let id = broker.catalog().partition_id(topic, partition)?;
    broker.replicas.status(id)?.leading().copied()
}
