//! Returns a share group's dead letters to it.
//!
//! Every read, write and commit is an operation of the caller, so its permissions and quotas apply.
//! The commits are local, so only the coordinator of the progress group makes progress, and a
//! replaced coordinator cannot move the progress backwards.
//!
//! Before a letter is sent, the progress stores what identifies the attempt. A redrive that finds
//! that repeats the attempt first, and the queue deduplicates it.

mod transfer;

use super::admin::send;
use super::dead_letter::rejects_record;
use super::job::header_text;
use super::{partition_of, retention};
use crate::auth::Permission;
use crate::group::{CommitOffsets, CommittedBy, Committer, FetchOffsets, offsets_partition};
use crate::log::{Fetch, FetchParams, Format, Selection};
use crate::operation::{Call, Operation};
use ottla_access::Operation::Read;
use ottla_coordinator::group::consumer::{GroupError, MAX_OFFSET_METADATA_BYTES};
use ottla_coordinator::share::Describe;
use ottla_metadata::controller::unknown_topic;
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::headers::failure;
use ottla_proto::redrive::{InFlight, Progress, check_filter, destination, progress_group};
use ottla_proto::v1::{self, ErrorReason as R, fetch_response};
use ottla_proto::{ApiError, Offset, PartitionId};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout_at};

/// How long one call continues with further letters, and waits for records.
const TIME_SLICE: Duration = Duration::from_secs(1);

const FETCH_BYTES: usize = 256 * 1024;

/// The rejected letters that a partition's progress can remember. Another one stops the redrive.
const MAX_SKIPPED: usize = 100;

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
        let committed = call.run(FetchOffsets::from(request)).await?.offsets;

        let stop_at = Instant::now() + TIME_SLICE.min((deadline - Instant::now()) / 2);
        let cursor = self.cursor.unwrap_or_default();
        let (sent, skipped, producer) = (0, Vec::new(), (0, i16::MAX));
        let mut redrive = Redrive {
            call,
            request: self,
            queue,
            group,
            image,
            stop_at,
            cursor,
            sent,
            skipped,
            producer,
            leased: None,
        };
        let is_complete = match Box::pin(redrive.run(&committed)).await {
            Ok(is_complete) => is_complete,
            // Report what was sent. An error that persists fails the next call.
            Err(_) if redrive.sent > 0 => false,
            Err(mut error) => {
                // The client would take a partition's leader for the coordinator.
                error.leader.take_if(|_| error.reason != R::NotCoordinator);
                return Err(error);
            }
        };
        let (sent, cursor) = (redrive.sent, (!is_complete).then_some(redrive.cursor));
        Ok(v1::RedriveDeadLettersResponse {
            header: broker.header(),
            sent,
            cursor,
            skipped: redrive.skipped,
        })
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
    /// The errors of rejected letters.
    skipped: Vec<String>,
    /// The id and epoch of the last write.
    producer: (i64, i16),
    /// The first letter that this call protects from retention.
    leased: Option<(PartitionId, Offset)>,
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
        let filter = self.request.cause.clone();
        if let Some(in_flight) = progress.in_flight.clone() {
            match self.read_one(id, in_flight.offset).await? {
                Some(letter) => self.finish(id, &mut progress, letter, in_flight).await?,
                None => progress.in_flight = None,
            }
        }
        if self.cursor.end_offset.is_none() {
            for offset in progress.skipped.clone() {
                match self.read_one(id, offset).await? {
                    Some(letter) if cause(&letter).contains(&filter) => {
                        self.send(id, &mut progress, letter).await?
                    }
                    Some(_) => {}
                    None => _ = progress.skipped.remove(&offset),
                }
            }
        }
        let position =
            broker.partitions.position(&self.image, id, progress.next(&filter), deadline).await?;
        let end = position.high_watermark.min(self.cursor.end_offset.unwrap_or(Offset::MAX));
        self.cursor.end_offset = Some(end);
        let mut offset = position.next;
        while offset < end {
            let (letters, fetched) = self.fetch(id, offset, FETCH_BYTES).await?;
            progress.advance("", fetched.log_start_offset);
            for letter in letters.into_iter().take_while(|letter| letter.offset < end) {
                if progress.is_pending(&filter, letter.offset, cause(&letter))
                    && self.route(&letter).is_some()
                {
                    self.send(id, &mut progress, letter).await?;
                    if Instant::now() >= self.stop_at {
                        return Ok(false);
                    }
                }
            }
            offset = fetched.next_offset.min(end);
            progress.advance(&filter, offset);
            self.commit(id, &progress).await?;
            if Instant::now() >= self.stop_at {
                break;
            }
        }
        Ok(offset >= end)
    }

    async fn fetch(
        &self,
        id: PartitionId,
        offset: Offset,
        max_bytes: usize,
    ) -> Result<(Vec<v1::ConsumedRecord>, v1::FetchResponse), ApiError> {
        let params =
            FetchParams::committed(&self.request.topic, id.index, offset, max_bytes, TIME_SLICE);
        let params = FetchParams { topic_id: Some(id.topic), ..params };
        let fetch = Fetch(params, Selection::new(Format::Records, None)?);
        // Without its reservation: these records are not sent to the client.
        let mut fetched = self.call.run(fetch).await?.response;
        match fetched.payload.take() {
            Some(fetch_response::Payload::Records(letters)) => Ok((letters.records, fetched)),
            _ => Err(ApiError::new(R::Internal, "a read returned no decoded records")),
        }
    }

    /// Returns `None` if the letter was deleted.
    async fn read_one(
        &self,
        id: PartitionId,
        offset: Offset,
    ) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        match self.fetch(id, offset, 1).await {
            Ok((_, fetched)) if fetched.next_offset <= offset => {
                Err(ApiError::new(R::OffsetNotAvailable, "the dead letter is not available yet"))
            }
            Ok((letters, _)) => Ok(letters.into_iter().find(|letter| letter.offset == offset)),
            Err(error) if error.reason == R::OffsetOutOfRange => Ok(None),
            Err(error) => Err(error),
        }
    }

    /// Stores the intent to write a letter, and writes it.
    async fn send(
        &mut self,
        id: PartitionId,
        progress: &mut Progress,
        letter: v1::ConsumedRecord,
    ) -> Result<(), ApiError> {
        let topic = self.route(&letter).and_then(|name| self.image.topic_by_name(name));
        let Some(topic) = topic.cloned() else {
            return match self.route(&letter) {
                Some(name) => Err(unknown_topic(name)),
                None => Ok(()),
            };
        };
        let (method, filter) =
            (self.prepare(id, &letter, &topic).await?, self.request.cause.clone());
        let in_flight =
            InFlight { method, offset: letter.offset, partitions: topic.partitions, filter };
        progress.in_flight = self.stores_writes().then(|| in_flight.clone());
        self.commit(id, progress).await?;
        self.finish(id, progress, letter, in_flight).await
    }

    /// Writes a letter, and commits the result.
    async fn finish(
        &mut self,
        id: PartitionId,
        progress: &mut Progress,
        letter: v1::ConsumedRecord,
        InFlight { method, offset, partitions, filter }: InFlight,
    ) -> Result<(), ApiError> {
        let exists = self.protect(id, offset).await?;
        let written = match self.route(&letter).filter(|_| exists) {
            Some(topic) => {
                self.transfer((id, letter), (topic, partitions), method).await.map(|()| 1)
            }
            None => Ok(0),
        };
        let written = written.map_err(|error| {
            let message = format!("dead letter {}:{offset}: {}", id.index, error.message);
            ApiError { message, ..error }
        });
        let was_skipped = progress.skipped.remove(&offset);
        let can_skip = self.stores_writes() && progress.skipped.len() < MAX_SKIPPED;
        let count = match written {
            Err(error) if rejects_record(&error) && can_skip => {
                progress.skipped.insert(offset);
                self.skipped.push(error.message);
                0
            }
            written => written?,
        };
        if !was_skipped {
            progress.advance(&filter, offset + 1);
        }
        progress.in_flight = None;
        self.commit(id, progress).await?;
        self.sent += count;
        Ok(())
    }

    /// Holds a letter, from which the queue will read the job. Returns whether it still exists.
    async fn protect(&mut self, id: PartitionId, offset: Offset) -> Result<bool, ApiError> {
        if self.leased.is_some_and(|(partition, from)| partition == id && from <= offset) {
            return Ok(true);
        }
        retention::lease(self.call.broker, id, offset).await;
        let exists = self.read_one(id, offset).await?.is_some();
        self.leased = exists.then_some((id, offset));
        Ok(exists)
    }

    fn stores_writes(&self) -> bool {
        self.image.feature_level >= FeatureLevel::QUEUE_ROUTING
    }

    /// The topic to send a letter to, or `None` to skip it.
    fn route(&self, letter: &v1::ConsumedRecord) -> Option<&str> {
        let v1::RedriveDeadLettersRequest { group, topic, .. } = &self.request;
        let header = |name| header_text(letter, name).unwrap_or_default();
        if header(failure::GROUP) != group {
            return None;
        }
        let to = destination(&self.queue, topic, header(failure::TOPIC));
        if to.is_none() {
            tracing::warn!(topic, letter.offset, "skipped a dead letter of another topic");
        }
        to
    }

    /// Fails if the progress is too large to store, so that its letter is not sent.
    async fn commit(&self, id: PartitionId, progress: &Progress) -> Result<(), ApiError> {
        let metadata = progress.metadata();
        let (got, limit) = (metadata.len(), MAX_OFFSET_METADATA_BYTES);
        if got > limit {
            return Err(GroupError::MetadataTooLarge { got, limit, with: "an offset" }.into());
        }
        self.call.context.reauthorize(&Permission::group(Read, &self.group))?;
        let offset = v1::OffsetCommit {
            topic: self.request.topic.clone(),
            topic_id: id.topic.to_wire().into(),
            partition: id.index,
            offset: progress.offset(),
            metadata,
            leader_epoch: None,
        };
        let commit = CommitOffsets {
            retention_ms: 0,
            group: self.group.clone(),
            committer: CommittedBy::Consumer(Committer::Anybody),
            transaction: None,
            offsets: vec![offset],
            strict: true,
            guard: crate::Guard::None,
        };
        Ok(commit.commit(self.call).await.map(drop)?)
    }
}

fn cause(letter: &v1::ConsumedRecord) -> &str {
    header_text(letter, failure::CAUSE).unwrap_or_default()
}
