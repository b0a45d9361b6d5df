//! Keeps a replica's key index close to its high watermark, so that any replica can lead.

pub(crate) mod peers;

use crate::RemoteBatches;
use crate::local::Context;
use crate::local::state::batched_io::BatchedIo;
use crate::local::state::partition::{LocalPartition, Partition};
use ottla_commitlog::{Evicted, KeyIndexStatus, Log, LogError};
use ottla_host::BlockingLimit;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, LeaderEpoch, Offset};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// Records are indexed in bulk. A read that needs them sooner indexes them itself.
const INDEX_INTERVAL: Duration = Duration::from_millis(200);

/// How long a leader remembers the keys that are already indexed, for appends that are still queued.
const RECENT_KEYS_TIME: Duration = Duration::from_secs(1);

/// How long entries stay only in memory.
const FLUSH_INTERVAL: Duration = Duration::from_secs(60);

/// Health reports a failure that has lasted about twice as long.
const REPORTED_BACKOFF: Duration = Duration::from_secs(2);

/// Marks the errors that free space ends. Health reports the full disk instead of them.
pub(super) const DISK_FULL_KEY: &str = "disk_full";

const MERGE_CHECK_INTERVAL: Duration = Duration::from_secs(1);
const MAX_BACKOFF: Duration = Duration::from_secs(30);
const METADATA_TIMEOUT: Duration = Duration::from_secs(2);
const DOWNLOAD_BYTES: usize = 1024 * 1024;

/// How often a replica that downloads records looks for another one that has indexed them.
const COPY_INTERVAL: Duration = Duration::from_secs(2);

/// A record is assumed to be this many times as large as its entry.
const RECORD_TO_ENTRY_RATIO: u64 = 50;

/// The end of the remote log, and its last leader epoch.
fn uploaded(partition: &Partition) -> Option<(Offset, LeaderEpoch)> {
    partition.remote().and_then(|it| Some((it.end, it.last_epoch?)))
}

/// The threads of a data directory's key indexes. Neither a rebuild nor a merge delays a request.
pub(crate) struct KeyThreads {
    pub(crate) requests: BlockingLimit,
    /// For long histories, which must leave CPUs to other requests.
    pub(crate) histories: BlockingLimit,
    /// Several, so that lookups that miss the page cache overlap.
    pub(crate) lookups: Vec<Arc<BatchedIo>>,
    indexing: BlockingLimit,
    merging: BlockingLimit,
    peers: peers::Peers,
}

impl Default for KeyThreads {
    fn default() -> Self {
        let threads = (2 * ottla_host::cpus()).clamp(4, 64);
        Self {
            requests: BlockingLimit::new(threads),
            lookups: (0..threads).map(|_| Arc::default()).collect(),
            indexing: BlockingLimit::new(1),
            merging: BlockingLimit::new(1),
            histories: BlockingLimit::new(threads / 4),
            peers: Default::default(),
        }
    }
}

/// Runs for as long as the partition does.
pub(super) async fn run(context: &Context, partition: &Arc<Partition>) {
    // Every new configuration is followed by a directive.
    let until_enabled = |is_enabled: bool| async move {
        let mut directives = partition.directives();
        while partition.config().key_index.is_some() != is_enabled
            && directives.changed().await.is_ok()
        {}
    };
    let Some(indexer) = Indexer::of(context, partition) else {
        return std::future::pending().await;
    };
    loop {
        until_enabled(true).await;
        // Boxed, so that other partitions do not carry the size of this future.
        let work = Box::pin(futures::future::join3(
            indexer.follow(),
            indexer.merge(),
            indexer.admit_followers(),
        ));
        tokio::select! {
            biased;
            () = until_enabled(false) => {}
            _ = work => {}
        }
        partition.index_behind_since.lock().take();
        let log = Arc::clone(indexer.log);
        drop(indexer.threads.indexing.run(move || log.remove_unused_key_index()).await);
    }
}

pub(crate) struct Indexer<'a> {
    pub(crate) context: &'a Context,
    pub(crate) partition: &'a Arc<Partition>,
    pub(crate) log: &'a Arc<Log>,
    pub(crate) threads: &'a KeyThreads,
}

impl<'a> Indexer<'a> {
    /// `None` if the partition's log is not open.
    pub(crate) fn of(context: &'a Context, partition: &'a Arc<Partition>) -> Option<Self> {
        Some(Self {
            context,
            partition,
            log: partition.log()?,
            threads: &context.key_threads[partition.directory()?],
        })
    }

    pub(crate) fn unavailable(&self, reason: impl Display) -> ApiError {
        let message = format!(
            "the key index of {} is unavailable: {reason}",
            self.context.name(self.partition.id)
        );
        ApiError::new(ErrorReason::KeyIndexUnavailable, message)
    }

    /// The status of the index, if it covers everything below `offset`.
    pub(crate) fn covers(&self, offset: Offset) -> Option<KeyIndexStatus> {
        self.log
            .key_index_status()
            .filter(|it| it.offsets.start <= self.partition.log_start() && offset <= it.offsets.end)
    }

    async fn on<T: Send + 'static>(
        &self,
        threads: &BlockingLimit,
        work: impl FnOnce(&Partition, &Log) -> Result<T, LogError> + Send + 'static,
    ) -> Result<T, ApiError> {
        let (partition, log) = (Arc::clone(self.partition), Arc::clone(self.log));
        let result = threads.run(move || work(&partition, &log)).await;
        result.map_err(|lost| self.unavailable(lost))?.map_err(|error| match error {
            LogError::DiskFull { .. } => self.unavailable(error).with(DISK_FULL_KEY, true),
            error => self.unavailable(error),
        })
    }

    /// Returns the offset of the evicted records that the index needs next, if any.
    async fn advance(
        &self,
        threads: &BlockingLimit,
        evicted: Option<Evicted>,
    ) -> Result<Option<Offset>, ApiError> {
        self.on(threads, |partition, log| {
            let committed = partition.committed().unwrap_or(0);
            log.advance_key_index(
                &|| partition.log_start(),
                committed,
                uploaded(partition),
                evicted,
            )
        })
        .await
    }

    /// Indexes up to `goal`. For evicted records it copies another replica's index, unless they are
    /// few and the bucket works.
    async fn reach(&self, goal: Offset, has_failed: bool) -> Result<(), ApiError> {
        let (threads, mut copy_at) = (&self.threads.indexing, Instant::now());
        while self.covers(goal).is_none() {
            self.partition.index_behind_since.lock().get_or_insert_with(Instant::now);
            let (start, local_start) = (self.partition.log_start(), self.log.bounds().start);
            if start < local_start
                && self.covers(local_start).is_none()
                && Instant::now() >= copy_at
            {
                let Some(needed) = self.advance(threads, None).await? else {
                    copy_at = Instant::now() + INDEX_INTERVAL;
                    continue;
                };
                let are_many = local_start.saturating_sub(needed)
                    >= (local_start - start) / RECORD_TO_ENTRY_RATIO;
                let is_copied = (are_many || has_failed) && Box::pin(self.copy()).await;
                copy_at = Instant::now() + COPY_INTERVAL;
                if is_copied {
                    continue;
                }
            }
            if !self.step(threads).await? && self.covers(goal).is_none() {
                return Ok(());
            }
        }
        self.partition.index_behind_since.lock().take();
        Ok(())
    }

    /// Indexes some records. Returns whether the index has changed.
    pub(crate) async fn step(&self, threads: &BlockingLimit) -> Result<bool, ApiError> {
        let (before, mut evicted) = (self.log.key_index_status(), None);
        loop {
            let Some(offset) = self.advance(threads, evicted).await? else {
                return Ok(self.log.key_index_status() != before);
            };
            evicted = Box::pin(self.download(offset)).await.map_err(|error| {
                self.unavailable(format!("cannot read offset {offset}: {}", error.message))
            })?;
        }
    }

    /// `None` if the offset was deleted meanwhile, or is local again.
    async fn download(&self, offset: Offset) -> Result<Option<Evicted>, ApiError> {
        let offsets = offset..self.log.bounds().start;
        let is_remote = !offsets.is_empty() && offset >= self.partition.log_start();
        let Some(remote) = self.partition.remote().filter(|_| is_remote) else { return Ok(None) };
        let RemoteBatches { batches, aborted } = match offset < remote.end {
            true => {
                self.context
                    .storage()?
                    .read(self.partition.id, &remote, offsets, DOWNLOAD_BYTES)
                    .await?
            }
            false => {
                // A follower's metadata may lack the uploads after which its leader has evicted these records.
                let current =
                    self.context.cluster.current_image(Instant::now() + METADATA_TIMEOUT).await?;
                if offset < current.remote.log(self.partition.id).end {
                    return Err(ApiError::new(
                        ErrorReason::RemoteStorageUnavailable,
                        "this node's metadata is stale",
                    ));
                }
                RemoteBatches::gap(offsets)
            }
        };
        Ok(Some(Evicted { batches, aborted }))
    }

    async fn follow(&self) {
        let (mut backoff, mut flushed_at, mut recent) =
            (INDEX_INTERVAL, Instant::now(), (Instant::now(), 0));
        loop {
            let goal = self.partition.committed().unwrap_or(0);
            let result = async {
                self.reach(goal, backoff > INDEX_INTERVAL).await?;
                if self.log.needs_key_flush(flushed_at.elapsed() >= FLUSH_INTERVAL) {
                    self.on(&self.threads.indexing, |_, log| log.flush_key_index()).await?;
                    flushed_at = Instant::now();
                }
                Ok(())
            };
            let result: Result<(), ApiError> = result.await;
            *self.partition.index_error.lock() =
                result.as_ref().err().filter(|_| backoff >= REPORTED_BACKOFF).cloned();
            backoff = self.backoff(result, backoff).unwrap_or(INDEX_INTERVAL);
            if let Some(status) = self.log.key_index_status() {
                if recent.0.elapsed() >= RECENT_KEYS_TIME {
                    self.log.forget_recent_keys(
                        std::mem::replace(&mut recent, (Instant::now(), status.offsets.end)).1,
                    );
                }
                if status.flushed_to >= goal {
                    let has_moved = |now: &LocalPartition| {
                        now.status().is_some_and(|it| it.high_watermark != goal)
                    };
                    let mut state = self.partition.state();
                    tokio::select! {
                        biased;
                        () = self.partition.index_needed.notified() => {}
                        _ = timeout(FLUSH_INTERVAL, state.wait_for(has_moved)) => {}
                    }
                    flushed_at = Instant::now();
                }
            }
            sleep(backoff).await;
        }
    }

    async fn merge(&self) {
        let mut backoff = MERGE_CHECK_INTERVAL;
        loop {
            sleep(backoff).await;
            if self.log.needs_key_merge(self.partition.log_start()) {
                let merged = self.on(&self.threads.merging, |partition, log| {
                    log.merge_key_index(partition.log_start())
                });
                backoff = self.backoff(merged.await, backoff).unwrap_or(MERGE_CHECK_INTERVAL);
            }
        }
    }

    /// Logs a failure, and returns the next backoff.
    fn backoff(&self, result: Result<(), ApiError>, last: Duration) -> Option<Duration> {
        let error = result.err()?;
        if self.partition.is_running() {
            tracing::warn!(error = error.message, "cannot update a key index; will retry");
        }
        Some((2 * last).min(MAX_BACKOFF))
    }
}
