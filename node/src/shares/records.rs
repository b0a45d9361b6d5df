//! The records of jobs, and dead letters.

use super::dead_letter::dead_letter;
use super::recent::Recent;
use crate::ends::Ends;
use crate::internal_topics;
use crate::partitions::Partitions;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_coordinator::{DeadLetter, From, JobLog, Read};
use ottla_metadata::controller::check_topic_name;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, MAX_BATCH_BYTES, Offset, PartitionId};
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Bytes read at once.
const READ_BYTES: u32 = 1024 * 1024;

/// How long to wait for new records before it is asked again whether anybody wants them.
const WAIT: Duration = Duration::from_secs(10);

/// How long a leader may take to say where its log begins or ends, and to take a dead letter.
const WITHIN: Duration = Duration::from_secs(10);

/// Pause after a failed read: mostly another node takes over.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Shortest time between two warnings about failed reads.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

/// Pauses after each attempt at a dead letter, in milliseconds. Then its coordinator decides anew.
const LETTER_BACKOFF_MS: [u64; 4] = [100, 400, 1_500, 3_000];

#[derive(Clone)]
pub(crate) struct JobRecords {
    pub(crate) partitions: Partitions,
    ends: Arc<Ends>,
    recent: Arc<Recent>,
    last_warning: Arc<Mutex<Option<Instant>>>,
}

impl JobLog for JobRecords {
    fn read(&self, id: PartitionId, from: From) -> BoxFuture<'static, Result<Read, ApiError>> {
        let this = self.clone();
        async move {
            let read = this.read_from(id, from).await;
            if let Err(error) = &read {
                this.warn_of(id, error);
                sleep(RETRY_BACKOFF).await;
            }
            read
        }
        .boxed()
    }

    fn bury(&self, letter: DeadLetter) -> BoxFuture<'static, bool> {
        let this = self.clone();
        async move {
            for pause in LETTER_BACKOFF_MS.map(Duration::from_millis) {
                let Err(error) = this.write(&letter).await else { return true };
                let DeadLetter { group, partition, lease, .. } = &letter;
                let offset = lease.offset;
                tracing::warn!(%group, %partition, offset, %error, "a dead letter is not written");
                sleep(pause).await;
            }
            false
        }
        .boxed()
    }
}

impl JobRecords {
    pub(crate) fn new(partitions: Partitions, ends: Arc<Ends>) -> Self {
        Self { partitions, ends, recent: Arc::default(), last_warning: Arc::default() }
    }

    fn warn_of(&self, partition: PartitionId, error: &ApiError) {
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

    async fn read_from(&self, id: PartitionId, from: From) -> Result<Read, ApiError> {
        let begins = |at| Read { from: at, next: at, log_start: at, ..Read::default() };
        let offset = match from {
            From::At(offset) => offset,
            From::Start => return self.first(id, 0).await.map(begins),
            From::End => {
                let image = self.partitions.metadata.image();
                let place = self.ends.look(&image, id, 0, Instant::now() + WITHIN).await?;
                return Ok(begins(place.high_watermark));
            }
        };
        let topic = self.topic(id)?;
        let found = self.partitions.read((&topic, id.index), offset, READ_BYTES, WAIT).await;
        match found {
            Ok(found) => Ok(Read {
                from: offset,
                records: found.records,
                next: found.next,
                log_start: found.log_start,
            }),
            // Retention was faster.
            Err(error) if error.reason == R::OffsetOutOfRange => {
                self.first(id, offset).await.map(begins)
            }
            Err(error) => Err(error),
        }
    }

    /// The first record from here on, or the end.
    async fn first(&self, id: PartitionId, offset: Offset) -> Result<Offset, ApiError> {
        let image = self.partitions.metadata.image();
        let place = self.ends.look(&image, id, offset, Instant::now() + WITHIN).await?;
        Ok(place.next.map_or(place.high_watermark, |next| next.offset))
    }

    /// One record; `None` if it is not in the log any more.
    ///
    /// # Errors
    /// As any read has them.
    pub(crate) async fn one(
        &self,
        id: PartitionId,
        offset: Offset,
    ) -> Result<Option<v1::ConsumedRecord>, ApiError> {
        let topic = self.topic(id)?;
        // As much as there is in one batch.
        let read = self.partitions.read((&topic, id.index), offset, 1, WITHIN);
        match self.recent.get(id, offset, read).await {
            // Only a leader that is confirmed says so: the record was removed, or an unclean election
            // has lost it.
            Err(error) if error.reason == R::OffsetOutOfRange => Ok(None),
            found => found,
        }
    }

    async fn write(&self, letter: &DeadLetter) -> Result<(), ApiError> {
        let Ok(from) = self.topic(letter.partition) else { return Ok(()) };
        let Some(to) = letter.to.topic(&from) else { return Ok(()) };
        let Some(record) = self.one(letter.partition, letter.lease.offset).await? else {
            return Ok(());
        };
        let deadline = Instant::now() + WITHIN;
        // Options that an earlier release has taken may name a topic of the nodes.
        check_topic_name(&to)?;
        // A dead letter is larger than its job, and not compressed.
        let largest = [("max.message.bytes", MAX_BATCH_BYTES.to_string())];
        let metadata = &self.partitions.metadata;
        let image = internal_topics::existing_with(metadata, &to, &largest, deadline).await?;
        let partitions = image.topic_by_name(&to).map_or(1, |topic| topic.partitions);
        let index = letter.partition.index % partitions.max(1);
        let records = v1::RecordSet { records: vec![dead_letter(record, letter, &from)] };
        self.partitions.write(&image, (&to, index), records, deadline).await
    }
}
