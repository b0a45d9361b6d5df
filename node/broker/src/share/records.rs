//! Reads the records of jobs.

use super::feed::{Feeds, Scan, Source};
use super::recent::{Chunk, Recent};
use crate::auth::Authorizer;
use crate::log::{FetchParams, Partitions, Position, Records};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_coordinator::share::{DeadLetterOutcome, DeadLetterWrite, JobLog, Read, ReadFrom};
use ottla_filter::Bindings;
use ottla_metadata::image::Losses;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Offset, PartitionId};
use parking_lot::Mutex;
use tokio_util::sync::CancellationToken;

use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

const READ_BYTES: usize = 1024 * 1024;

/// How long a read waits for new records before the coordinator checks whether it still needs them.
const POLL_TIMEOUT: Duration = Duration::from_secs(10);

const CONCURRENT_COUNTS: usize = 4;

/// Timeout for offset lookups and single-record reads.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);

/// Backoff after a failed read, which usually means a leader change.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Backoff after a failed retry of a gap.
const GAP_BACKOFF: Duration = Duration::from_secs(1);

/// Backoff while a log has not reached the start of its queue. Such a read cannot long-poll.
const BEYOND_END_BACKOFF: Duration = Duration::from_millis(500);

/// Minimum interval between warnings about failed reads.
const WARNING_INTERVAL: Duration = Duration::from_secs(10);

#[derive(Clone)]
pub(crate) struct JobRecords {
    pub(super) partitions: Partitions,
    pub(super) authorizer: Arc<Authorizer>,
    /// The cache, and the losses that preceded its records.
    recent: Arc<Mutex<(Losses, Arc<Recent>)>>,
    feeds: Arc<Feeds>,
    /// Limits the CPU and memory that counting takes from deliveries.
    counting: Arc<tokio::sync::Semaphore>,
    pub(super) outages: Arc<super::unreadable::Outages>,
    /// Held while a large dead letter is in memory.
    pub(super) large_letter: Arc<tokio::sync::Mutex<()>>,
    last_warning: Arc<Mutex<Option<Instant>>>,
}

impl JobLog for JobRecords {
    fn read(
        &self,
        id: PartitionId,
        from: ReadFrom,
        bindings: Option<Arc<Bindings>>,
        hurry: CancellationToken,
    ) -> BoxFuture<'static, Result<Read, ApiError>> {
        let this = self.clone();
        async move {
            let read = this.read_from(id, from, bindings, hurry).await;
            if let Err(error) = &read {
                this.warn_rate_limited(id, error);
                sleep(if matches!(from, ReadFrom::Gap(..)) { GAP_BACKOFF } else { RETRY_BACKOFF })
                    .await;
            }
            read
        }
        .boxed()
    }

    fn dead_letters(&self, write: DeadLetterWrite) -> BoxFuture<'static, DeadLetterOutcome> {
        let this = self.clone();
        async move { this.write_dead_letters(&write).await }.boxed()
    }
}

impl JobRecords {
    pub(crate) fn new(partitions: Partitions, authorizer: Arc<Authorizer>) -> Self {
        let counting = Arc::new(tokio::sync::Semaphore::new(CONCURRENT_COUNTS));
        let (recent, feeds, outages, large_letter, last_warning) = Default::default();
        Self {
            partitions,
            authorizer,
            recent,
            feeds,
            counting,
            outages,
            large_letter,
            last_warning,
        }
    }

    /// Returns the cache. It is replaced after a loss, because new records reuse the offsets.
    fn recent(&self) -> Arc<Recent> {
        let mut recent = self.recent.lock();
        let losses = &self.partitions.metadata.image().losses;
        if recent.0 != *losses {
            *recent = (losses.clone(), Arc::default());
        }
        Arc::clone(&recent.1)
    }

    fn warn_rate_limited(&self, partition: PartitionId, error: &ApiError) {
        // Expected when a leader changes or a topic is deleted.
        let is_routine = error.metadata.contains_key("restoring")
            || matches!(
                error.reason,
                R::NotLeader | R::LeadershipLost | R::ShuttingDown | R::UnknownTopic
            );
        let mut last = self.last_warning.lock();
        if !is_routine && last.is_none_or(|at| at.elapsed() >= WARNING_INTERVAL) {
            *last = Some(Instant::now());
            tracing::warn!(%partition, %error, "cannot read jobs, retrying");
        }
    }

    pub(super) fn topic(&self, id: PartitionId) -> Result<String, ApiError> {
        let image = self.partitions.metadata.image();
        let topic = image.topics.get(&id.topic).map(|topic| topic.name.clone());
        topic.ok_or_else(|| ApiError::new(R::UnknownTopic, "the topic was deleted"))
    }

    async fn read_from(
        &self,
        id: PartitionId,
        from: ReadFrom,
        bindings: Option<Arc<Bindings>>,
        hurry: CancellationToken,
    ) -> Result<Read, ApiError> {
        let mut images = self.partitions.metadata.images();
        if images.borrow().restore_of(id.topic).is_some() && !matches!(from, ReadFrom::Count(_)) {
            let restored = images.wait_for(|image| image.restore_of(id.topic).is_none());
            let _ = timeout(POLL_TIMEOUT, hurry.run_until_cancelled(restored)).await;
        }
        let empty_at = |at| Read { from: at, next: at, log_start: at, ..Read::default() };
        let (offset, end) = match from {
            ReadFrom::At(offset) | ReadFrom::Count(offset) => (offset, Offset::MAX),
            ReadFrom::Gap(start, end) => (start, end),
            ReadFrom::Start => return Ok(empty_at(self.position(id, 0).await?.next)),
            ReadFrom::Within(age_ms) => {
                let deadline = Instant::now() + REQUEST_TIMEOUT;
                return Ok(empty_at(self.partitions.first_within(id, age_ms, deadline).await?));
            }
            ReadFrom::End => {
                return Ok(empty_at(self.position(id, Offset::MAX).await?.high_watermark));
            }
        };
        let is_count = matches!(from, ReadFrom::Count(_));
        let wait = if is_count { Duration::ZERO } else { POLL_TIMEOUT };
        // A mirrored topic has no jobs: the source's workers do them.
        if images.borrow().mirrors.following(id.topic).is_some() {
            let promoted = images.wait_for(|image| image.mirrors.following(id.topic).is_none());
            let _ = timeout(wait, hurry.run_until_cancelled(promoted)).await;
            return Ok(Read { log_start: 0, ..empty_at(offset) });
        }
        let _permit = if is_count { Some(self.counting.acquire().await) } else { None };
        let found = match bindings.map(|bindings| Scan::new(bindings, id.index, offset, end)) {
            None => self.records(id, offset, READ_BYTES, wait).await.map(
                |Records { records, next, log_start, high_watermark }| Read {
                    records,
                    next,
                    log_start,
                    is_at_end: next >= high_watermark,
                    ..empty_at(offset)
                },
            ),
            Some(scan) if from == ReadFrom::At(offset) => {
                let source = || -> Source {
                    let this = self.clone();
                    Box::new(move |offset| this.chunks(id, offset, wait))
                };
                self.feeds
                    .wait(
                        id,
                        scan,
                        source,
                        timeout(POLL_TIMEOUT + RETRY_BACKOFF, hurry.cancelled()),
                    )
                    .await
            }
            Some(scan) => async { scan.run(self.chunks(id, offset, wait).await?).await }.await,
        };
        match found {
            Ok(found) => Ok(found),
            // Retention has deleted the offset, or the queue was reset to one beyond the end.
            Err(error) if error.reason == R::OffsetOutOfRange => {
                let next = self.position(id, offset).await?.next;
                if next <= offset && is_count {
                    return Err(error);
                }
                if next < offset {
                    sleep(BEYOND_END_BACKOFF).await;
                }
                Ok(empty_at(next))
            }
            Err(error) => Err(error),
        }
    }

    fn chunks(
        &self,
        id: PartitionId,
        offset: Offset,
        wait: Duration,
    ) -> BoxFuture<'static, Result<Vec<Arc<Chunk>>, ApiError>> {
        let this = self.clone();
        async move { this.recent().ahead(id, offset, this.records(id, offset, READ_BYTES, wait)).await }.boxed()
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
        // A limit of one byte reads exactly one batch.
        let read = self.records(id, offset, 1, REQUEST_TIMEOUT);
        let read = self.outages.guard(&self.partitions, (id, offset), Box::pin(read));
        match self.recent().get(id, offset, read).await {
            // Only a confirmed leader returns this: the record was deleted, or lost in an unclean
            // election.
            Err(error) if error.reason == R::OffsetOutOfRange => Ok(None),
            found => found,
        }
    }

    async fn records(
        &self,
        id: PartitionId,
        offset: Offset,
        max_bytes: usize,
        wait: Duration,
    ) -> Result<Records, ApiError> {
        let params = FetchParams::committed(&self.topic(id)?, id.index, offset, max_bytes, wait);
        self.partitions.records(FetchParams { topic_id: Some(id.topic), ..params }).await
    }
}
