//! This node's copy of the registry's state.

use super::topic::{self, History};
use crate::Broker;
use futures::FutureExt as _;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset, SCHEMAS_TOPIC, v1};
use ottla_schemas::registry::{Record, SchemaCache, State};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore};
use tokio::time::{Instant, sleep, timeout_at};

const FETCH_BYTES: usize = 1024 * 1024;

const POLL_WAIT: Duration = Duration::from_secs(10);

pub(super) const BACKOFF: Duration = Duration::from_millis(100);

/// The state after a prefix of the log.
#[derive(Clone, Default)]
pub(super) struct Snapshot {
    /// `None` without the topic.
    pub(super) history: Option<History>,
    pub(super) end: Offset,
    pub(super) state: State,
    pub(super) cache: Arc<SchemaCache>,
}

#[derive(Default)]
struct Replay {
    /// May be inconsistent: compaction removes records that are replaced further on.
    progress: Snapshot,
    /// The published snapshot has all changes from before this time.
    current_at: Option<Instant>,
}

pub(crate) struct Registry {
    published: parking_lot::Mutex<Arc<Snapshot>>,
    replay: Mutex<Replay>,
    /// Keeps this node's changes from conflicting with each other.
    pub(super) writer: Mutex<()>,
    /// Limit the CPU and memory of decisions. Listings do not wait for slow parsers.
    pub(super) parsers: Arc<Semaphore>,
    pub(super) readers: Arc<Semaphore>,
    /// Limits the copies of batches that are validated again in the background.
    pub(super) unconfirmed_bytes: Arc<Semaphore>,
}

impl Default for Registry {
    fn default() -> Self {
        let (published, replay, writer) = Default::default();
        Self {
            published,
            replay,
            writer,
            parsers: Semaphore::new(2).into(),
            readers: Semaphore::new(2).into(),
            unconfirmed_bytes: Semaphore::new(16 << 20).into(),
        }
    }
}

/// All clients retry this reason.
pub(super) fn unavailable(cause: &str) -> ApiError {
    ApiError::new(R::LeaderNotAvailable, format!("the schema registry is unavailable: {cause}"))
}

pub(super) fn internal(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(R::Internal, format!("the schema registry failed: {error}"))
}

impl Registry {
    /// A snapshot that may lack the latest changes.
    pub(super) fn local(&self, broker: &Broker) -> Arc<Snapshot> {
        let snapshot = Arc::clone(&self.published.lock());
        let topic = broker.metadata.image().topic_ids.get(SCHEMAS_TOPIC).copied();
        if snapshot.history.as_ref().map(|it| it.partition.topic) == topic {
            snapshot
        } else {
            Arc::default()
        }
    }

    /// A snapshot with every change that was acknowledged before `since`. Concurrent calls share the work.
    pub(super) async fn current(
        &self,
        broker: &Broker,
        since: Instant,
        deadline: Instant,
    ) -> Result<Arc<Snapshot>, ApiError> {
        let mut cause = "its records could not be read in time".to_owned();
        let attempts = async {
            let mut replay = self.replay.lock().await;
            while replay.current_at.is_none_or(|at| at <= since) {
                let started = Instant::now();
                match catch_up(broker, &mut replay.progress, deadline).boxed().await {
                    Ok(()) => {
                        replay.current_at = Some(started);
                        *self.published.lock() = Arc::new(replay.progress.clone());
                        break;
                    }
                    Err(error) if Instant::now() + BACKOFF < deadline => cause = error.message,
                    // The deadline itself is not the cause.
                    Err(_) => {}
                }
                sleep(BACKOFF).await;
            }
            Arc::clone(&self.published.lock())
        };
        let result = tokio::select! {
            biased;
            result = timeout_at(deadline, attempts) => result,
            error = broker.abandon_if_stale() => return Err(error),
        };
        result.map_err(|_| unavailable(&cause))
    }

    /// Keeps the local snapshot close to the log, until the node stops.
    pub(crate) async fn follow(&self, broker: &Broker) {
        let mut images = broker.metadata.images();
        let has_state = || self.published.lock().history.is_some();
        while images
            .wait_for(|it| it.topic_ids.contains_key(SCHEMAS_TOPIC) || has_state())
            .await
            .is_ok()
        {
            if let Err(error) = self.poll(broker).boxed().await {
                tracing::debug!(%error, "failed to follow the schema registry");
            }
            // Also combines the changes of a burst.
            sleep(BACKOFF).await;
        }
    }

    async fn poll(&self, broker: &Broker) -> Result<(), ApiError> {
        let now = Instant::now();
        let snapshot = self.current(broker, now, now + POLL_WAIT).await?;
        let Some(history) = &snapshot.history else { return Ok(()) };
        broker
            .partitions
            .fetch(&history.fetch(snapshot.end, 1, POLL_WAIT), async { Ok(()) })
            .await?;
        topic::ensure_tiered(broker, Instant::now() + POLL_WAIT).await
    }
}

/// Keeps its progress if it fails or is cancelled.
async fn catch_up(
    broker: &Broker,
    progress: &mut Snapshot,
    deadline: Instant,
) -> Result<(), ApiError> {
    let image = broker.metadata.current_image(deadline).await?;
    let history = History::of(broker, &image);
    if progress.history != history {
        *progress = Snapshot { history: history.clone(), ..Snapshot::default() };
    }
    let Some(history) = history else { return Ok(()) };
    if history.is_incomplete(&image) {
        return Err(ApiError::invalid("it is being restored"));
    }
    let position =
        broker.partitions.position(&image, history.partition, progress.end, deadline).await?;
    // The log starts later if a restore has discarded a damaged object.
    progress.end = progress.end.max(position.next);
    let mut end = position.high_watermark;
    while progress.end < end {
        let fetched =
            broker.partitions.records(history.fetch(progress.end, FETCH_BYTES, BACKOFF)).await?;
        let state = progress.state.clone();
        progress.state = ottla_host::blocking(move || apply(state, &fetched.records))
            .await
            .map_err(internal)??;
        (progress.end, end) = (fetched.next, end.max(fetched.high_watermark));
    }
    Ok(())
}

/// An unreadable record stops the replay, because it may have allocated an id.
fn apply(mut state: State, records: &[v1::ConsumedRecord]) -> Result<State, ApiError> {
    for record in records {
        let unreadable = |error| {
            ApiError::invalid(format!(
                "offset {} of `{SCHEMAS_TOPIC}` cannot be read: {error}",
                record.offset
            ))
        };
        state.apply(
            Record::decode(record.value.as_deref().unwrap_or_default()).map_err(unreadable)?,
        );
    }
    Ok(state)
}
