//! Group commit: syncs the logs of a data directory together, through its journal.
//!
//! A directory has one commit in flight, and the next takes all logs that have asked meanwhile.
//! Directories do not wait for each other.

use crate::local::Context;
use crate::local::batch_queue::BatchQueue;
use futures::future::join_all;
use ottla_commitlog::{Commit, Journal, Log, LogError};
use ottla_host::{Blocking, BlockingLimit, blocking};
use ottla_proto::Offset;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;
use tokio::sync::{OnceCell, oneshot};

/// Most logs in one commit. It limits a frame to 16 MiB.
const MAX_LOGS_PER_COMMIT: usize = 128;

/// Wait after a failed checkpoint, which succeeds only once the failed log is deleted.
const CHECKPOINT_BACKOFF: Duration = Duration::from_secs(10);

type Synced = Result<Offset, String>;

/// The journal of each data directory, replayed before the first log there is opened.
pub(crate) struct Journals(Vec<OnceCell<Result<Arc<GroupCommit>, String>>>);

impl Journals {
    pub(crate) fn new(directories: usize) -> Self {
        Self((0..directories).map(|_| OnceCell::new()).collect())
    }

    /// Fails with `DiskFull` if replay needs space. Other errors are permanent: `Offline`.
    pub(crate) async fn open(
        context: &Context,
        directory: usize,
    ) -> Result<Arc<GroupCommit>, LogError> {
        let opened = context.journals.0[directory].get_or_try_init(async || {
            let (shared, bytes) = (Arc::clone(&context.shared), context.limits().journal_bytes);
            let path = context.data_dirs.statuses().swap_remove(directory).path;
            let threads = context.disk_threads[directory].clone();
            let now_ms = context.cluster.clock().now_ms();
            match blocking(move || Journal::open(&shared, &path, bytes, now_ms)).await {
                Ok(Ok(journal)) => Ok(Ok(Arc::new(GroupCommit::new(journal, threads)))),
                Ok(Err(full @ LogError::DiskFull { .. })) => Err(full),
                Ok(Err(error)) => Ok(Err(error.to_string())),
                Err(lost) => Ok(Err(lost.to_string())),
            }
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
    queue: BatchQueue<(Arc<Log>, oneshot::Sender<Synced>)>,
    threads: BlockingLimit,
    is_checkpointing: AtomicBool,
}

/// A sync of one log in flight.
pub(crate) enum Syncing {
    Segment(Blocking<Result<Offset, LogError>>),
    Journal(oneshot::Receiver<Synced>),
}

impl Syncing {
    /// The offset below which the log is durable. Cancel safe.
    pub(crate) async fn done(&mut self) -> Synced {
        match self {
            Self::Segment(work) => match work.await {
                Ok(synced) => synced.map_err(|error| error.to_string()),
                Err(lost) => Err(lost.to_string()),
            },
            Self::Journal(reply) => reply.await.map_err(|_| "the commit panicked".to_owned())?,
        }
    }
}

impl GroupCommit {
    fn new(journal: Arc<Journal>, threads: BlockingLimit) -> Self {
        Self { journal, queue: BatchQueue::default(), threads, is_checkpointing: false.into() }
    }

    fn sync_segment(&self, log: Arc<Log>) -> Syncing {
        Syncing::Segment(self.threads.run(move || log.sync()))
    }

    /// Starts to make everything durable that was appended to `log`.
    pub(crate) fn sync(self: &Arc<Self>, context: &Arc<Context>, log: Arc<Log>) -> Syncing {
        if !log.fits_journal() {
            return self.sync_segment(log);
        }
        let (reply, synced) = oneshot::channel();
        if self.queue.push((log, reply)) {
            context.tasks.spawn(Arc::clone(self).drain(Arc::clone(context)));
        }
        Syncing::Journal(synced)
    }

    async fn drain(self: Arc<Self>, context: Arc<Context>) {
        while let Some(batch) = self.queue.next_batch(MAX_LOGS_PER_COMMIT).await {
            let (logs, replies): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let journal = Arc::clone(&self.journal);
            let committed = blocking(move || (journal.commit(&logs), logs)).await;
            let Ok((Commit { synced, needs_checkpoint }, logs)) = committed else { continue };
            if needs_checkpoint && !self.is_checkpointing.swap(true, Ordering::AcqRel) {
                context.tasks.spawn(Arc::clone(&self).checkpoint(Arc::clone(&context)));
            }
            for ((synced, log), reply) in synced.into_iter().zip(logs).zip(replies) {
                // Sending fails if the partition's task has ended.
                match synced {
                    Some(synced) => drop(reply.send(synced.map_err(|error| error.to_string()))),
                    None => {
                        let mut syncing = self.sync_segment(log);
                        context.tasks.spawn(async move { reply.send(syncing.done().await) });
                    }
                }
            }
        }
    }

    async fn checkpoint(self: Arc<Self>, context: Arc<Context>) {
        let journal = Arc::clone(&self.journal);
        if let Ok(Err(error)) = blocking(move || journal.checkpoint()).await {
            tracing::error!(%error, "journal checkpoint failed: logs will sync their own segments");
            context.stop.run_until_cancelled(tokio::time::sleep(CHECKPOINT_BACKOFF)).await;
        }
        self.is_checkpointing.store(false, Ordering::Release);
    }
}
