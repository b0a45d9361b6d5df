//! Reads the records of jobs, and writes dead letters.

use super::dead_letter::dead_letter;
use super::recent::Recent;
use crate::auth::{Authorizer, Permission, Principal};
use crate::internal_topics;
use crate::log::{FetchParams, Partitions, Position};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_access::Operation;
use ottla_coordinator::share::{DeadLetter, DeadLetters, JobLog, Read, ReadFrom};
use ottla_metadata::controller::check_topic_name;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, MAX_BATCH_BYTES, Offset, PartitionId, STANDARD_BATCH_BYTES};
use parking_lot::Mutex;
use prost::Message as _;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const READ_BYTES: usize = 1024 * 1024;

/// How long a read waits for new records before the coordinator checks whether it still needs them.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for offset lookups, single-record reads and dead-letter writes.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for the write of a dead letter above [`STANDARD_BATCH_BYTES`].
const LARGE_LETTER_TIMEOUT: Duration = Duration::from_secs(30);

/// Backoff after a failed read, which usually means a leader change.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Backoff while a log has not reached the start of its queue. Such a read cannot long-poll.
const BEYOND_END_BACKOFF: Duration = Duration::from_millis(500);

/// Minimum interval between warnings about failed reads.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Backoff after each failed dead-letter write. After the last, the coordinator decides again.
const LETTER_BACKOFF_MS: [u64; 4] = [100, 400, 1_500, 3_000];

/// Backoff before the permission for a dead letter is checked again.
const DENIED_BACKOFF: Duration = Duration::from_secs(2);

#[derive(Clone)]
pub(crate) struct JobRecords {
    partitions: Partitions,
    authorizer: Arc<Authorizer>,
    recent: Arc<Recent>,
    /// Held while a large dead letter is in memory.
    large_letter: Arc<tokio::sync::Mutex<()>>,
    last_warning: Arc<Mutex<Option<Instant>>>,
}

impl JobLog for JobRecords {
    fn read(&self, id: PartitionId, from: ReadFrom) -> BoxFuture<'static, Result<Read, ApiError>> {
        let this = self.clone();
        async move {
            let read = this.read_from(id, from).await;
            if let Err(error) = &read {
                this.warn_rate_limited(id, error);
                sleep(RETRY_BACKOFF).await;
            }
            read
        }
        .boxed()
    }

    fn dead_letter(&self, letter: DeadLetter) -> BoxFuture<'static, bool> {
        let this = self.clone();
        async move {
            // The job stays in the queue, and the audit log has the denial.
            if !this.is_authorized(&letter) {
                sleep(DENIED_BACKOFF).await;
                return false;
            }
            for backoff in LETTER_BACKOFF_MS.map(Duration::from_millis) {
                let Err(error) = this.write(&letter).await else { return true };
                let DeadLetter { group, partition, lease, .. } = &letter;
                let offset = lease.offset;
                tracing::warn!(%group, %partition, offset, %error, "failed to write a dead letter");
                sleep(backoff).await;
            }
            false
        }
        .boxed()
    }
}

impl JobRecords {
    pub(crate) fn new(partitions: Partitions, authorizer: Arc<Authorizer>) -> Self {
        let (recent, large_letter, last_warning) = Default::default();
        Self { partitions, authorizer, recent, large_letter, last_warning }
    }

    fn warn_rate_limited(&self, partition: PartitionId, error: &ApiError) {
        // Expected when a leader changes or a topic is deleted.
        let is_routine = matches!(error.reason, R::NotLeader | R::ShuttingDown | R::UnknownTopic);
        let mut last = self.last_warning.lock();
        if !is_routine && last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(%partition, %error, "cannot read jobs, retrying");
        }
    }

    fn topic(&self, id: PartitionId) -> Result<String, ApiError> {
        let image = self.partitions.metadata.image();
        let topic = image.topics.get(&id.topic).map(|topic| topic.name.clone());
        topic.ok_or_else(|| ApiError::new(R::UnknownTopic, "the topic was deleted"))
    }

    async fn read_from(&self, id: PartitionId, from: ReadFrom) -> Result<Read, ApiError> {
        let empty_at = |at| Read { from: at, next: at, log_start: at, ..Read::default() };
        let offset = match from {
            ReadFrom::At(offset) => offset,
            ReadFrom::Start => return Ok(empty_at(self.position(id, 0).await?.next)),
            ReadFrom::End => return Ok(empty_at(self.position(id, 0).await?.high_watermark)),
        };
        // A mirrored topic has no jobs: the source's workers do them.
        let mut images = self.partitions.metadata.images();
        if images.borrow().mirrors.following(id.topic).is_some() {
            let promoted = images.wait_for(|image| image.mirrors.following(id.topic).is_none());
            let _ = timeout(POLL_TIMEOUT, promoted).await;
            return Ok(empty_at(offset));
        }
        let topic = self.topic(id)?;
        let found = self
            .partitions
            .records(FetchParams::committed(&topic, id.index, offset, READ_BYTES, POLL_TIMEOUT))
            .await;
        match found {
            Ok(found) => Ok(Read {
                from: offset,
                records: found.records,
                next: found.next,
                log_start: found.log_start,
            }),
            // Retention has deleted the offset, or the queue was reset to one beyond the end.
            Err(error) if error.reason == R::OffsetOutOfRange => {
                let next = self.position(id, offset).await?.next;
                if next < offset {
                    sleep(BEYOND_END_BACKOFF).await;
                }
                Ok(empty_at(next))
            }
            Err(error) => Err(error),
        }
    }

    /// Locates the first record at or after `offset`, and the end of the partition.
    async fn position(&self, id: PartitionId, offset: Offset) -> Result<Position, ApiError> {
        let image = self.partitions.metadata.image();
        self.partitions.position(&image, id, offset, Instant::now() + REQUEST_TIMEOUT).await
    }

    /// Reads one record. Returns `None` if it is no longer in the log.
    pub(crate) async fn one(
        &self,
        id: PartitionId,
        offset: Offset,
    ) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        let topic = self.topic(id)?;
        // A limit of one byte reads exactly one batch.
        let read = self.partitions.records(FetchParams::committed(
            &topic,
            id.index,
            offset,
            1,
            REQUEST_TIMEOUT,
        ));
        match self.recent.get(id, offset, read).await {
            // Only a confirmed leader returns this: the record was deleted, or lost in an unclean
            // election.
            Err(error) if error.reason == R::OffsetOutOfRange => Ok(None),
            found => found,
        }
    }

    /// Whether one of the group's workers could write the letter itself. A topic that is set in the
    /// group's options was authorized when it was set.
    fn is_authorized(&self, letter: &DeadLetter) -> bool {
        let (authorizer, workers) = (&self.authorizer, &letter.workers);
        let Ok(from) = self.topic(letter.partition) else { return true };
        let is_exempt = authorizer.is_disabled() || workers.contains_key(&None);
        let (false, DeadLetters::BesideTheirTopic, Some(to)) =
            (is_exempt, &letter.to, letter.to.topic(&from))
        else {
            return true;
        };
        let mut permission =
            Permission::topic(Operation::Read, &from).and(Permission::topic(Operation::Write, &to));
        if self.partitions.metadata.image().topic_by_name(&to).is_none() {
            permission = permission.and(Permission::create_topic(&to));
        }
        let users = workers.iter().filter_map(|(user, host)| Some((user.as_ref()?, host)));
        let users: Vec<_> = users.map(|(user, host)| Principal::delegated(user, host)).collect();
        let permitted = users.iter().find(|user| authorizer.missing(user, &permission).is_none());
        match permitted.or(users.first()) {
            Some(user) => authorizer.authorize(user, &permission).is_ok(),
            // No worker has joined since this node became the coordinator.
            None => !authorizer.is_enforced(),
        }
    }

    async fn write(&self, letter: &DeadLetter) -> Result<(), ApiError> {
        let Ok(from) = self.topic(letter.partition) else { return Ok(()) };
        let Some(to) = letter.to.topic(&from) else { return Ok(()) };
        let mut turn = None;
        let record = loop {
            let Some(record) = self.one(letter.partition, letter.lease.offset).await? else {
                return Ok(());
            };
            if turn.is_some() || record.encoded_len() <= STANDARD_BATCH_BYTES {
                break record;
            }
            // Dozens of letters may be in flight, so a large one waits without its record.
            drop(record);
            turn = Some(self.large_letter.lock().await);
        };
        let timeout = if turn.is_some() { LARGE_LETTER_TIMEOUT } else { REQUEST_TIMEOUT };
        let deadline = Instant::now() + timeout;
        // Options stored by an earlier release may name an internal topic.
        check_topic_name(&to)?;
        let metadata = &self.partitions.metadata;
        // A dead letter is larger than its job, and not compressed.
        let allows_large = metadata.image().feature_level >= FeatureLevel::LARGE_BATCHES;
        let limit = if allows_large { MAX_BATCH_BYTES } else { STANDARD_BATCH_BYTES };
        let template = || v1::CreateTopicRequest {
            configs: [("max.message.bytes".to_owned(), limit.to_string())].into(),
            ..Default::default()
        };
        let image = internal_topics::ensure_with(metadata, &to, template, deadline).await?;
        let partitions = image.topic_by_name(&to).map_or(1, |topic| topic.partitions);
        let index = letter.partition.index % partitions.max(1);
        let records = v1::RecordSet { records: vec![dead_letter(record, letter, &from)] };
        self.partitions.write(&image, &to, index, records, deadline).await
    }
}
