//! Fetch, with incremental fetch sessions (KIP-227) and reads from followers (KIP-392).
//!
//! A session belongs to its connection, which has at most one. Clients start a new session when
//! they reconnect or get an error, and keep sending full requests if they are given none.

use super::errors::{code, of_topic};
use super::fetch_window::FetchWindow;
use super::{
    Handler, expected_epoch, fetch_deadline, int32, isolation, node_number, offset_number,
};
use ottla_broker::log::{
    self, FetchMany, FetchParams, FetchSession, Isolation, PartitionResult, ReadFrom, Redirects,
};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, Request as _};
use ottla_proto::{TopicId, v1};
use std::time::Duration;
use tokio::time::Instant;

const NO_SESSION: i32 = 0;

/// The epoch of a full request that asks for a session.
const INITIAL_EPOCH: i32 = 0;

/// The epoch of a full request that closes its session, or has none.
const FINAL_EPOCH: i32 = -1;

/// What a connection keeps between its fetches.
#[derive(Default)]
pub(super) struct FetchState {
    cached: Option<CachedSession>,
    redirects: Redirects,
    window: FetchWindow,
    /// The size and time of the last response.
    last: Option<(usize, Instant)>,
}

/// The session of a connection.
struct CachedSession {
    id: i32,
    /// Expected in the next request.
    epoch: i32,
    is_by_id: bool,
    session: FetchSession,
}

impl Handler {
    pub(super) async fn fetch(
        &self,
        request: FetchRequest,
        FetchState { cached, redirects, window, last }: &mut FetchState,
    ) -> FetchResponse {
        let failed = |error_code| FetchResponse { error_code, ..Default::default() };
        let epoch = request.session_epoch;
        let is_by_id = self.version > FetchRequest::API.newest_by_name();
        let is_full = matches!(epoch, INITIAL_EPOCH | FINAL_EPOCH);
        let named =
            cached.take_if(|known| known.id == request.session_id || epoch == INITIAL_EPOCH);
        let (id, mut session) = match named.filter(|_| !is_full) {
            None if is_full => (rand::random_range(1..=i32::MAX), FetchSession::default()),
            None => return failed(ErrorCode::FetchSessionIdNotFound),
            Some(known) if known.is_by_id != is_by_id => {
                return failed(ErrorCode::FetchSessionTopicIdError);
            }
            Some(known) if known.epoch == epoch => (known.id, known.session),
            Some(known) => {
                *cached = Some(known);
                return failed(ErrorCode::InvalidFetchSessionEpoch);
            }
        };
        let isolation = isolation(request.isolation_level);
        for FetchTopic { name, topic_id, partitions } in &request.topics {
            let id = self.requested_id::<FetchRequest>(*topic_id);
            partitions.iter().for_each(|one| session.update(requested(name, id, one, isolation)));
        }
        for ForgottenTopic { name, topic_id, partitions } in
            request.forgotten_topics.iter().filter(|_| !is_full)
        {
            let id = self.requested_id::<FetchRequest>(*topic_id);
            partitions.iter().for_each(|index| session.remove(id, name, index.cast_unsigned()));
        }
        let is_cached = epoch != FINAL_EPOCH && session.cache(&self.broker);
        if let Some((bytes, sent_at)) = last.take() {
            window.observe(bytes, sent_at.elapsed());
        }
        let min_bytes = size(request.min_bytes);
        let max_bytes = size(request.max_bytes).min(window.limit().max(min_bytes));
        let rack = Some(request.rack_id.as_str()).filter(|rack| !rack.is_empty());
        let fetch = FetchMany { session: &mut session, min_bytes, max_bytes, rack, redirects };
        let response = match self.call_until(fetch, fetch_deadline(request.max_wait_ms)).await {
            Ok(response) => response,
            Err(error) => return failed(code(&error)),
        };
        let read = response.partitions.iter().flatten().flat_map(|one| &one.result);
        *last = Some((read.map(|one| one.batches.len()).sum(), Instant::now()));
        // Over its quota a client gets no partitions, only the time to wait (KIP-219). A session
        // has to start with all of them.
        let is_kept = is_cached && (response.partitions.is_some() || !is_full);
        if is_kept {
            *cached = Some(CachedSession {
                id,
                epoch: epoch.checked_add(1).unwrap_or(1),
                is_by_id,
                session,
            });
        }
        FetchResponse {
            throttle_time_ms: int32(response.throttle_ms),
            session_id: if is_kept { id } else { NO_SESSION },
            topics: topics(response.partitions.unwrap_or_default(), isolation),
            ..Default::default()
        }
    }
}

/// Nests adjacent partitions of a topic, and keeps their order.
fn topics(results: Vec<PartitionResult>, isolation: Isolation) -> Vec<FetchedTopic> {
    let mut topics: Vec<FetchedTopic> = Vec::new();
    for PartitionResult { topic, topic_id, partition, result } in results {
        let result = result.map_err(|error| of_topic(&error, topic_id.is_some()));
        let topic_id = topic_id.map_or([0; 16], |id| id.0.into_bytes());
        let partition = fetched(partition.cast_signed(), result, isolation);
        match topics.last_mut().filter(|last| last.name == topic && last.topic_id == topic_id) {
            Some(last) => last.partitions.push(partition),
            None => {
                topics.push(FetchedTopic { name: topic, topic_id, partitions: vec![partition] })
            }
        }
    }
    topics
}

fn size(bytes: i32) -> usize {
    usize::try_from(bytes).unwrap_or(0)
}

fn requested(
    topic: &str,
    topic_id: Option<TopicId>,
    partition: &FetchPartition,
    isolation: Isolation,
) -> log::FetchPartition {
    let params = FetchParams {
        topic: topic.to_owned(),
        topic_id,
        // A negative index becomes one that no topic has.
        partition: partition.index.cast_unsigned(),
        // A negative offset is out of range in every log.
        offset: u64::try_from(partition.fetch_offset).unwrap_or(u64::MAX),
        max_bytes: size(partition.max_bytes),
        wait: Duration::ZERO,
        from: ReadFrom::Leader,
        isolation,
    };
    log::FetchPartition { params, leader_epoch: expected_epoch(partition.current_leader_epoch) }
}

fn fetched(
    index: i32,
    result: Result<log::FetchedPartition, ErrorCode>,
    isolation: Isolation,
) -> FetchedPartition {
    let aborted = |one: &v1::AbortedTransaction| AbortedTransaction {
        producer_id: one.producer_id,
        first_offset: offset_number(one.first_offset),
    };
    let all_aborted = result.iter().flat_map(|found| &found.aborted).map(aborted);
    let aborted_transactions =
        (isolation == Isolation::ReadCommitted).then(|| all_aborted.collect());
    let empty = FetchedPartition { index, aborted_transactions, ..Default::default() };
    match result {
        Ok(found) => FetchedPartition {
            log_start_offset: offset_number(found.log_start),
            high_watermark: offset_number(found.high_watermark),
            // A redirect does not determine it.
            last_stable_offset: match found.preferred_replica {
                Some(_) => -1,
                None => offset_number(found.last_stable_offset),
            },
            preferred_read_replica: found.preferred_replica.map_or(-1, node_number),
            records: found.batches,
            ..empty
        },
        Err(error_code) => FetchedPartition { error_code, ..empty },
    }
}
