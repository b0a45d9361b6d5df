//! Reads of many partitions at once.
//!
//! Everything that is there is read at once, within the client's limits. If it is less than the
//! client waits for, all partitions are watched, and read again when one of them has more.
//! Fetch sessions (KIP-227) are never begun: every request names its partitions, and every
//! answer has all of them.

use super::committed::place;
use super::errors::code;
use super::records::without_placeholders;
use super::{Call, Kafka, check_epoch, isolation, offset_number};
use crate::limits::Held;
use crate::payload::Format;
use crate::services::Wanted;
use futures::FutureExt as _;
use futures::future::select_all;
use ottla_access::{Operation, Resource};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::records::Quota;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::v1::fetch_response::Payload;
use ottla_proto::{ApiError, MAX_BATCH_BYTES, v1};
use ottla_replication::LocalPartition;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Most bytes in one answer. A single batch may exceed it.
const MAX_FETCH_BYTES: usize = MAX_BATCH_BYTES;

/// Longest wait for records, whatever the client says.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Shortest delay of a response without records to a client over its quota, so that it cannot spin.
const MIN_THROTTLE: Duration = Duration::from_millis(100);

/// A look at one partition.
#[derive(Default)]
struct Look {
    partition: FetchedPartition,
    bytes: usize,
    throttle_ms: u32,
    /// Where the client will go on.
    next: u64,
    _held: Option<Held>,
}

impl Kafka {
    pub(super) async fn fetch(&self, call: &Call, request: FetchRequest) -> FetchResponse {
        // A client may end one that it had from another broker.
        if request.session_id != 0 && request.session_epoch != -1 {
            let error_code = ErrorCode::FetchSessionIdNotFound;
            return FetchResponse { error_code, ..FetchResponse::default() };
        }
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let until = Instant::now() + wait.min(MAX_WAIT);
        // Over its quota a client gets no records, and the time to wait (KIP-219).
        let quota = &call.caller.quota;
        if timeout_at(until.max(Instant::now() + MIN_THROTTLE), quota.may_read()).await.is_err() {
            let owed_ms = quota.took(Quota::ConsumerBytes, 0).ms().max(1);
            let throttle_time_ms = i32::try_from(owed_ms).unwrap_or(i32::MAX);
            return FetchResponse { throttle_time_ms, ..FetchResponse::default() };
        }
        quota.took(Quota::Requests, 1);
        let least = usize::try_from(request.min_bytes).unwrap_or(0).min(MAX_FETCH_BYTES);
        loop {
            let looks = self.look_at_all(call, &request).await;
            let found: usize = looks.iter().flatten().map(|look| look.bytes).sum();
            let failed = |look: &Look| look.partition.error_code != ErrorCode::None;
            let is_enough = found >= least || looks.iter().flatten().any(failed);
            if is_enough || !self.wait_for_more(call, &request, &looks, until).await {
                return answer(request, looks);
            }
        }
    }

    async fn look_at_all(&self, call: &Call, request: &FetchRequest) -> Vec<Vec<Look>> {
        let limit = usize::try_from(request.max_bytes).unwrap_or(0).min(MAX_FETCH_BYTES);
        // One batch is always returned, as large as it is.
        let mut left = call.caller.quota.at_once(limit).max(1);
        let mut looks = Vec::new();
        for topic in &request.topics {
            let mut of_topic = Vec::new();
            for partition in &topic.partitions {
                let look = self.look(call, request, &topic.name, partition, left).await;
                left = left.saturating_sub(look.bytes);
                of_topic.push(look);
            }
            looks.push(of_topic);
        }
        looks
    }

    /// What is there now. With no room `left` nothing is read, but the client is still told where
    /// the partition begins and ends.
    async fn look(
        &self,
        call: &Call,
        request: &FetchRequest,
        topic: &str,
        asked: &FetchPartition,
        left: usize,
    ) -> Look {
        let most = usize::try_from(asked.max_bytes).unwrap_or(0).min(left);
        let look = match left {
            0 => self.ends(call, topic, asked),
            _ => {
                let wanted = wanted(call, request, topic, asked, most.max(1));
                self.read(wanted, asked).await
            }
        };
        let mut look = look.unwrap_or_else(|error| Look {
            partition: FetchedPartition { error_code: code(&error), ..FetchedPartition::default() },
            ..Look::default()
        });
        look.partition.index = asked.index;
        if request.isolation_level == 1 {
            look.partition.aborted_transactions.get_or_insert_default();
        }
        look
    }

    /// Where a partition that this node leads begins and ends. What is committed stays so, so
    /// nobody has to confirm it.
    fn ends(&self, call: &Call, topic: &str, asked: &FetchPartition) -> Result<Look, ApiError> {
        call.caller.may(Operation::Read, Resource::topic(topic))?;
        let replica = place(&self.image(), topic, asked.index);
        let replica = replica.and_then(|id| self.log.replicas.status(id));
        let Some(status) = replica.as_ref().and_then(LocalPartition::leading) else {
            return Err(ApiError::new(R::NotLeader, "another node leads this partition"));
        };
        let (start, end) = (offset_number(status.log_start), offset_number(status.high_watermark));
        let next = u64::try_from(asked.fetch_offset).unwrap_or_default();
        Ok(Look { partition: extent(start, end), next, ..Look::default() })
    }

    async fn read(&self, mut wanted: Wanted, asked: &FetchPartition) -> Result<Look, ApiError> {
        loop {
            let read = self.log.read(&wanted).await?;
            let response = read.response;
            check_epoch(asked.current_leader_epoch, response.leader_epoch)?;
            let Some(Payload::RecordBatches(batches)) = response.payload else {
                unreachable!("batches were asked for")
            };
            let found = without_placeholders(batches);
            let stable = response.last_stable_offset.unwrap_or(response.high_watermark);
            let at_end = response.next_offset >= stable;
            let mut records = found.records;
            if records.is_empty() && response.next_offset > wanted.offset {
                if !at_end {
                    wanted.offset = response.next_offset;
                    continue;
                }
                // Programs wait until their position is the log's end, and only this says so.
                records = found.empty_end.unwrap_or_default();
            }
            let next = if records.is_empty() { wanted.offset } else { response.next_offset };
            let (start, end) = (response.log_start_offset, response.high_watermark);
            let mut partition = extent(offset_number(start), offset_number(end));
            partition.last_stable_offset = offset_number(stable);
            partition.aborted_transactions =
                response.last_stable_offset.map(|_| response.aborted.iter().map(aborted).collect());
            return Ok(Look {
                bytes: records.len(),
                throttle_ms: response.throttle_ms,
                next,
                partition: FetchedPartition { records, ..partition },
                _held: read.held,
            });
        }
    }

    /// Waits until a partition has more than was found. False: none has in time.
    async fn wait_for_more(
        &self,
        call: &Call,
        request: &FetchRequest,
        looks: &[Vec<Look>],
        until: Instant,
    ) -> bool {
        let mut waits = Vec::new();
        for (topic, looks) in request.topics.iter().zip(looks) {
            for (asked, look) in topic.partitions.iter().zip(looks) {
                let wait = until.saturating_duration_since(Instant::now());
                let wanted = wanted(call, request, &topic.name, asked, 1);
                let wanted = Wanted { offset: look.next, wait, connection: None, ..wanted };
                waits.push(async move { self.log.await_records(&wanted).await }.boxed());
            }
        }
        if waits.is_empty() {
            tokio::time::sleep_until(until).await;
            return false;
        }
        // An error is something to tell as well.
        let first = timeout_at(until, select_all(waits)).await;
        first.is_ok_and(|(found, ..)| !matches!(found, Ok(false)))
    }
}

fn aborted(one: &v1::AbortedTransaction) -> AbortedTransaction {
    let first_offset = offset_number(one.first_offset);
    AbortedTransaction { producer_id: one.producer_id, first_offset }
}

fn wanted(
    call: &Call,
    request: &FetchRequest,
    topic: &str,
    asked: &FetchPartition,
    max_bytes: usize,
) -> Wanted {
    Wanted {
        caller: call.caller.clone(),
        connection: Some(call.connection.clone()),
        until: Some(Instant::now() + MAX_WAIT),
        topic: topic.to_owned(),
        topic_id: None,
        partition: u32::try_from(asked.index).unwrap_or(u32::MAX),
        // No log has what a negative offset asks for.
        offset: u64::try_from(asked.fetch_offset).unwrap_or(u64::MAX),
        max_bytes,
        max_records: u64::MAX,
        wait: Duration::ZERO,
        format: Format::Batches,
        allow_follower: false,
        isolation: isolation(request.isolation_level),
    }
}

/// A partition without records, between its ends.
fn extent(log_start_offset: i64, high_watermark: i64) -> FetchedPartition {
    let last_stable_offset = high_watermark;
    let partition = FetchedPartition::default();
    FetchedPartition { log_start_offset, high_watermark, last_stable_offset, ..partition }
}

fn answer(request: FetchRequest, looks: Vec<Vec<Look>>) -> FetchResponse {
    let throttle = looks.iter().flatten().map(|look| look.throttle_ms).max().unwrap_or(0);
    let topics = request.topics.into_iter().zip(looks).map(|(topic, looks)| FetchedTopic {
        name: topic.name,
        partitions: looks.into_iter().map(|look| look.partition).collect(),
    });
    FetchResponse {
        throttle_time_ms: i32::try_from(throttle).unwrap_or(i32::MAX),
        topics: topics.collect(),
        ..FetchResponse::default()
    }
}
