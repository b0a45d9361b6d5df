//! Group commit: syncs the logs of a data directory together, through its journal.
//!
//! A directory has one commit in flight, and the next takes all logs that have asked meanwhile.
//! Directories do not wait for each other.

use crate::local::state::batch_queue::BatchQueue;
use crate::local::state::partition::{Message, Partition};
use futures::future::join_all;
use ottla_commitlog::{Commit, Journal, Log, LogError};
use ottla_host::blocking;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::OnceCell;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Most logs in one commit. It limits a frame to 16 MiB.
const MAX_LOGS_PER_COMMIT: usize = 128;

/// Wait after a failed checkpoint, which succeeds only once the failed log is deleted.
const CHECKPOINT_BACKOFF: Duration = Duration::from_secs(10);

/// The journal of each data directory, replayed before the first log there is opened.
pub(crate) struct Journals(Vec<OnceCell<Result<Arc<GroupCommit>, String>>>);

impl Journals {
    pub(crate) fn new(directories: usize) -> Self {
        Self((0..directories).map(|_| OnceCell::new()).collect())
    }

    /// Fails with `DiskFull` if replay needs space. Other errors are permanent: `Offline`.
    pub(crate) async fn open(
        &self,
        directory: usize,
        replay: impl FnOnce() -> Result<Arc<Journal>, LogError> + Send + 'static,
        (tasks, stop): (&TaskTracker, &CancellationToken),
    ) -> Result<Arc<GroupCommit>, LogError> {
        let opened = self.0[directory].get_or_try_init(async || match blocking(replay).await {
            Ok(Ok(journal)) => Ok(Ok(Arc::new(GroupCommit {
                journal,
                queue: BatchQueue::default(),
                is_checkpointing: false.into(),
                tasks: tasks.clone(),
                stop: stop.clone(),
            }))),
            Ok(Err(full @ LogError::DiskFull { .. })) => Err(full),
            Ok(Err(error)) => Ok(Err(error.to_string())),
            Err(lost) => Ok(Err(lost.to_string())),
        });
        opened.await?.clone().map_err(|reason| LogError::Offline { reason })
    }

    /// Empties all journals after their logs were closed. Returns whether that worked.
    pub(crate) async fn empty(&self) -> bool {
        let open = self.0.iter().filter_map(|cell| cell.get()?.as_ref().ok());
        let emptying = open.map(|commits| {
            let journal = Arc::clone(&commits.journal);
            blocking(move || journal.empty())
        });
        join_all(emptying).await.iter().all(|emptied| matches!(emptied, Ok(Ok(()))))
    }
}

/// The queue of logs that wait for one journal.
pub(crate) struct GroupCommit {
    pub(crate) journal: Arc<Journal>,
    queue: BatchQueue<(Arc<Log>, Arc<Partition>)>,
    is_checkpointing: AtomicBool,
    tasks: TaskTracker,
    stop: CancellationToken,
}

impl GroupCommit {
    /// Adds `log` to the next commit. Its partition gets [`Message::Committed`].
    pub(crate) fn add(self: &Arc<Self>, log: Arc<Log>, partition: Arc<Partition>) {
        if self.queue.push((log, partition)) {
            self.tasks.spawn(Arc::clone(self).drain());
        }
    }

    async fn drain(self: Arc<Self>) {
        while let Some(batch) = self.queue.next_batch(MAX_LOGS_PER_COMMIT).await {
            let (logs, partitions): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let journal = Arc::clone(&self.journal);
            let Ok(Commit { synced, needs_checkpoint }) =
                blocking(move || journal.commit(&logs)).await
            else {
                partitions
                    .iter()
                    .for_each(|it| it.send(Message::Failed("the commit panicked".to_owned())));
                continue;
            };
            if needs_checkpoint && !self.is_checkpointing.swap(true, Ordering::AcqRel) {
                self.tasks.spawn(Arc::clone(&self).checkpoint());
            }
            for (synced, partition) in synced.into_iter().zip(partitions) {
                partition.send(Message::Committed(
                    synced.map(|it| it.map_err(|error| error.to_string())),
                ));
            }
        }
    }

    async fn checkpoint(self: Arc<Self>) {
        let journal = Arc::clone(&self.journal);
        if let Ok(Err(error)) = blocking(move || journal.checkpoint()).await {
            tracing::error!(%error, "journal checkpoint failed: logs will sync their own segments");
            self.stop.run_until_cancelled(tokio::time::sleep(CHECKPOINT_BACKOFF)).await;
        }
        self.is_checkpointing.store(false, Ordering::Release);
    }
}
