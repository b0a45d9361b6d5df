//! Sends a share group's dead letters back to its topics.
//!
//! Every read, write and commit is an operation of the caller, so its permissions and quotas apply.
//! The commits are local, so only the coordinator of the progress group makes progress, and a
//! replaced coordinator cannot move the progress backwards.

use super::admin::send;
use super::dead_letter::header_text;
use super::partition_of;
use crate::auth::Permission;
use crate::group::{CommitOffsets, CommittedBy, Committer, FetchOffsets, offsets_partition};
use crate::log::{Fetch, FetchParams, Format, Produce};
use crate::operation::{Call, Operation};
use crate::{Routing, now_ms};
use ottla_access::Operation::Read;
use ottla_coordinator::group::consumer::{GroupError, MAX_OFFSET_METADATA_BYTES};
use ottla_coordinator::share::Describe;
use ottla_metadata::image::Image;
use ottla_proto::headers::{REPLAYED_FOR, failure, is_failure_history};
use ottla_proto::redrive::{Progress, check_filter, destination, progress_group, replay_timestamp};
use ottla_proto::v1::{self, ErrorReason as R, fetch_response, produce_request};
use ottla_proto::{ApiError, Offset, PartitionId, partition_for_key};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// How long one call continues with further letters, and waits for records.
const TIME_SLICE: Duration = Duration::from_secs(1);

const FETCH_BYTES: usize = 256 * 1024;

/// Serializes the redrives of a queue, and limits how many redrives hold records in memory.
pub(crate) type RedriveLocks = [Mutex<()>; 8];

impl Operation for v1::RedriveDeadLettersRequest {
    type Response = v1::RedriveDeadLettersResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Call { broker, context, deadline } = call;
        check_filter(&self.cause).map_err(ApiError::invalid)?;
        let queue = send(call, &self.group, Describe).await?;
        let group = progress_group(&self.group);
        context.authorize(
            &Permission::group(Read, &group).and(Permission::topic(Read, &self.topic)),
        )?;
        let image = broker.metadata.current_image(deadline).await?;

        let locks = &broker.shares.redrives;
        let lock = &locks[offsets_partition(call, &group).await?.index as usize % locks.len()];
        let busy = |_| ApiError::new(R::Overloaded, "another redrive is in progress");
        let _guard = timeout_at(deadline, lock.lock()).await.map_err(busy)?;
        let request = v1::FetchOffsetsRequest { group: group.clone(), ..Default::default() };
        let committed = call.run(FetchOffsets(request, Routing::Local)).await?.offsets;

        let stop_at = Instant::now() + TIME_SLICE.min((deadline - Instant::now()) / 2);
        let cursor = self.cursor.unwrap_or_default();
        let mut redrive =
            Redrive { call, request: self, queue, group, image, stop_at, cursor, sent: 0 };
        let is_complete = match Box::pin(redrive.run(&committed)).await {
            Ok(is_complete) => is_complete,
            // Report what was sent. An error that persists fails the next call.
            Err(_) if redrive.sent > 0 => false,
            Err(mut error) => {
                // The client would take a partition's leader for the coordinator.
                error.leader.take_if(|_| error.reason != R::NotCoordinator);
                // Calls to a node that has died fail like this.
                if error.reason == R::Internal {
                    error.reason = R::LeadershipLost;
                }
                return Err(error);
            }
        };
        let (sent, cursor) = (redrive.sent, (!is_complete).then_some(redrive.cursor));
        Ok(v1::RedriveDeadLettersResponse { header: broker.header(), sent, cursor })
    }
}

/// The state of one call.
struct Redrive<'a> {
    call: Call<'a>,
    request: v1::RedriveDeadLettersRequest,
    queue: v1::DescribeShareGroupResponse,
    /// The consumer group that stores the progress.
    group: String,
    image: Arc<Image>,
    stop_at: Instant,
    cursor: v1::RedriveCursor,
    /// Letters that were written and whose progress was committed.
    sent: u64,
}

impl Redrive<'_> {
    /// Returns whether all partitions are complete.
    async fn run(&mut self, committed: &[v1::CommittedOffset]) -> Result<bool, ApiError> {
        loop {
            let id = partition_of(&self.image, &self.request.topic, self.cursor.partition)?;
            let stored = committed
                .iter()
                .find(|one| one.partition == id.index && one.topic_id == id.topic.to_wire()[..]);
            let progress = stored.map(|one| Progress::parse(one.offset, &one.metadata));
            if !self.run_partition(id, progress.unwrap_or_default()).await? {
                return Ok(false);
            }
            self.cursor = v1::RedriveCursor { partition: id.index + 1, end_offset: None };
            let is_last =
                !self.image.partitions.contains_key(&PartitionId { index: id.index + 1, ..id });
            if is_last || Instant::now() >= self.stop_at {
                return Ok(is_last);
            }
        }
    }

    /// Returns whether the partition is complete.
    async fn run_partition(
        &mut self,
        id: PartitionId,
        mut progress: Progress,
    ) -> Result<bool, ApiError> {
        let Call { broker, deadline, .. } = self.call;
        let filter = &self.request.cause;
        let position =
            broker.partitions.position(&self.image, id, progress.next(filter), deadline).await?;
        let end = position.high_watermark.min(self.cursor.end_offset.unwrap_or(Offset::MAX));
        self.cursor.end_offset = Some(end);
        let mut offset = position.next;
        if offset < end {
            // Fail before the first write if commits fail, or each retry would send a duplicate.
            self.commit(self.offset_commit(id, &progress)?).await?;
        }
        while offset < end {
            let params = FetchParams::committed(
                &self.request.topic,
                id.index,
                offset,
                FETCH_BYTES,
                TIME_SLICE,
            );
            let params = FetchParams { topic_id: Some(id.topic), ..params };
            // Without its reservation: these records are not sent to the client.
            let fetched = self.call.run(Fetch(params, Format::Records)).await?.response;
            progress.advance("", fetched.log_start_offset);
            let Some(fetch_response::Payload::Records(letters)) = fetched.payload else {
                return Err(ApiError::new(R::Internal, "a read returned no decoded records"));
            };
            for letter in letters.records.into_iter().take_while(|letter| letter.offset < end) {
                let Some(topic) = self.route(&letter, &progress) else { continue };
                progress.advance(filter, letter.offset + 1);
                let commit = self.offset_commit(id, &progress)?;
                let offset = letter.offset;
                self.write(topic, letter).await.map_err(|error| {
                    let message = format!("dead letter {}:{offset}: {}", id.index, error.message);
                    ApiError { message, ..error }
                })?;
                self.commit(commit).await?;
                self.sent += 1;
                if Instant::now() >= self.stop_at {
                    return Ok(false);
                }
            }
            offset = fetched.next_offset.min(end);
            progress.advance(filter, offset);
            self.commit(self.offset_commit(id, &progress)?).await?;
            if Instant::now() >= self.stop_at {
                break;
            }
        }
        Ok(offset >= end)
    }

    /// The topic to send a letter to, or `None` to skip it.
    fn route(&self, letter: &v1::ConsumedRecord, progress: &Progress) -> Option<&str> {
        let v1::RedriveDeadLettersRequest { group, topic, cause: filter, .. } = &self.request;
        let header = |name| header_text(letter, name).unwrap_or_default();
        if header(failure::GROUP) != group
            || !progress.is_pending(filter, letter.offset, header(failure::CAUSE))
        {
            return None;
        }
        let to = destination(&self.queue, topic, header(failure::TOPIC));
        if to.is_none() {
            tracing::warn!(topic, letter.offset, "skipped a dead letter of another topic");
        }
        to
    }

    /// Writes the job of a letter, marked so that only this queue takes it.
    async fn write(&self, name: &str, letter: v1::ConsumedRecord) -> Result<(), ApiError> {
        let unknown = || ApiError::new(R::UnknownTopic, format!("topic {name:?} does not exist"));
        let topic = self.image.topic_by_name(name).ok_or_else(unknown)?;
        let retention_ms = u64::try_from(topic.config.retention_ms).ok();
        let retention_ms = retention_ms.filter(|_| topic.config.cleanup_policy.deletes());
        let original_ms = header_text(&letter, failure::TIMESTAMP).and_then(|ms| ms.parse().ok());
        let timestamp_ms =
            original_ms.and_then(|ms| replay_timestamp(ms, retention_ms, now_ms().unsigned_abs()));
        let v1::ConsumedRecord { offset, key, value, mut headers, .. } = letter;
        headers.retain(|header| !is_failure_history(&header.name));
        headers.push(v1::Header {
            name: REPLAYED_FOR.into(),
            value: Some(self.request.group.clone().into()),
        });
        let partition = match &key {
            Some(key) => partition_for_key(key, topic.partitions),
            None => (offset % u64::from(topic.partitions)) as u32,
        };
        let records =
            v1::RecordSet { records: vec![v1::Record { key, value, headers, timestamp_ms }] };
        let payload = Some(produce_request::Payload::Records(records));
        let request =
            v1::ProduceRequest { topic: name.to_owned(), partition, payload, ..Default::default() };
        let local = async { self.call.run(Produce::from(request.clone())).await?.response().await };
        match local.await {
            // The write has passed authorization by now, so it may use this node's identity.
            Err(ApiError { reason: R::NotLeader, leader: Some(leader), .. }) => {
                let Call { broker, deadline, .. } = self.call;
                broker.peers.produce(&leader, request, deadline - Instant::now()).await.map(drop)
            }
            written => written.map(drop),
        }
    }

    /// Fails if the progress is too large to store, so that its letter is not sent.
    fn offset_commit(
        &self,
        id: PartitionId,
        progress: &Progress,
    ) -> Result<v1::OffsetCommit, ApiError> {
        let metadata = progress.metadata();
        let (got, limit) = (metadata.len(), MAX_OFFSET_METADATA_BYTES);
        if got > limit {
            return Err(GroupError::MetadataTooLarge { got, limit, with: "an offset" }.into());
        }
        Ok(v1::OffsetCommit {
            topic: self.request.topic.clone(),
            topic_id: id.topic.to_wire().into(),
            partition: id.index,
            offset: progress.offset(),
            metadata,
            leader_epoch: None,
        })
    }

    async fn commit(&self, offset: v1::OffsetCommit) -> Result<(), ApiError> {
        self.call.context.reauthorize(&Permission::group(Read, &self.group))?;
        let commit = CommitOffsets {
            group: self.group.clone(),
            committer: CommittedBy::Consumer(Committer::Anybody),
            transaction: None,
            offsets: vec![offset],
            strict: true,
        };
        Ok(commit.commit(self.call).await.map(drop)?)
    }
}
