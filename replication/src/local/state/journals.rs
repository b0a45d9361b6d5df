//! Group commit: syncs the logs of a data directory together, through its journal.
//!
//! A directory has one commit in flight, and the next takes all logs that have asked meanwhile.
//! Directories do not wait for each other.

use crate::local::state::batch_queue::BatchQueue;
use crate::local::state::pacer::{DiskActivity, Pacer, timed};
use crate::local::state::partition::{Message, Partition};
use crate::pacing::{due_checkpoint_steps, is_writeback_due, outruns_checkpoint};
use futures::future::join_all;
use ottla_commitlog::{Commit, Journal, JournalUsage, Log, LogError};
use ottla_host::blocking;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{OnceCell, watch};
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Limits how long the acknowledgements of one commit occupy a thread.
const MAX_LOGS_PER_COMMIT: usize = 1024;

/// Wait after a failed checkpoint, which succeeds only once the failed log is deleted.
const CHECKPOINT_BACKOFF: Duration = Duration::from_secs(10);

/// The shortest wait between the steps of a checkpoint that is ahead of its schedule, beside live writes.
const STEP_INTERVAL: Duration = Duration::from_millis(250);

/// A checkpoint that hangs on one segment must not stop the other logs.
const MAX_COMMIT_DELAY: Duration = Duration::from_millis(500);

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
        (pacer, tasks, stop): (&Pacer, &TaskTracker, &CancellationToken),
    ) -> Result<Arc<GroupCommit>, LogError> {
        let opened = self.0[directory].get_or_try_init(async || match blocking(replay).await {
            Ok(Ok(journal)) => Ok(Ok(Arc::new(GroupCommit {
                journal,
                queue: BatchQueue::default(),
                is_checkpointing: false.into(),
                is_writing_back: false.into(),
                pacer: pacer.clone(),
                usage: Default::default(),
                progress: Default::default(),
                checkpoints: 0.into(),
                bypasses: 0.into(),
                tasks: tasks.clone(),
                stop: stop.clone(),
            }))),
            Ok(Err(full @ LogError::DiskFull { .. })) => Err(full),
            Ok(Err(error)) => Ok(Err(error.to_string())),
            Err(lost) => Ok(Err(lost.to_string())),
        });
        opened.await?.clone().map_err(|reason| LogError::Offline { reason })
    }

    /// `None` unless the journal is open.
    pub(crate) fn get(&self, directory: usize) -> Option<&Arc<GroupCommit>> {
        self.0[directory].get()?.as_ref().ok()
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
    is_writing_back: AtomicBool,
    pacer: Pacer,
    usage: watch::Sender<JournalUsage>,
    /// Of the running checkpoint.
    progress: watch::Sender<Option<f64>>,
    checkpoints: AtomicU64,
    bypasses: AtomicU64,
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

    pub(crate) fn activity(&self) -> DiskActivity {
        DiskActivity {
            journal_bytes: self.usage.borrow().file_bytes,
            checkpoints: self.checkpoints.load(Ordering::Relaxed),
            bypasses: self.bypasses.load(Ordering::Relaxed),
            has_journal_volume: self.journal.volume().is_some(),
            ..self.pacer.activity()
        }
    }

    /// Brings an idle journal a step closer to `bytes`.
    pub(crate) async fn shrink(self: &Arc<Self>, bytes: u64) {
        let (journal, is_larger) =
            (Arc::clone(&self.journal), self.usage.borrow().file_bytes > bytes);
        // The journal reports its own failure.
        if is_larger && let Ok(Ok(usage)) = blocking(move || journal.shrink(bytes)).await {
            self.on_usage(usage);
        }
    }

    /// Takes a step toward erasing the frames before `sequence`. Returns whether another is needed.
    pub(crate) async fn erase(self: &Arc<Self>, sequence: u64) -> bool {
        let journal = Arc::clone(&self.journal);
        // The journal reports its own failure.
        let Ok(Ok(Some(usage))) = blocking(move || journal.erase(sequence)).await else {
            return false;
        };
        self.on_usage(usage);
        true
    }

    async fn drain(self: Arc<Self>) {
        while let Some(batch) = self.queue.next_batch(MAX_LOGS_PER_COMMIT).await {
            let (logs, partitions): (Vec<_>, Vec<_>) = batch.into_iter().unzip();
            let journal = Arc::clone(&self.journal);
            let Ok((Commit { synced, usage, is_full }, took)) =
                blocking(move || timed(|| journal.commit(&logs))).await
            else {
                partitions
                    .iter()
                    .for_each(|it| it.send(Message::Failed("the commit panicked".to_owned())));
                continue;
            };
            self.pacer.on_write(took, self.journal.volume().is_none());
            self.on_usage(usage);
            for (synced, partition) in synced.into_iter().zip(&partitions) {
                if synced.is_none() && is_full {
                    let total = self.bypasses.fetch_add(1, Ordering::Relaxed) + 1;
                    if total.is_power_of_two() {
                        let volume =
                            self.journal.volume().map(|it| tracing::field::display(it.display()));
                        tracing::warn!(
                            volume,
                            total,
                            "the journal or its volume is full: logs sync their own segments"
                        );
                    }
                }
                partition.send(Message::Committed(
                    synced.map(|it| it.map_err(|error| error.to_string())),
                ));
            }
            self.start_writeback(partitions);
            let is_ahead =
                |progress: &Option<f64>| progress.is_some_and(|it| outruns_checkpoint(usage, it));
            if is_ahead(&self.progress.borrow()) {
                let started = Instant::now();
                drop(
                    timeout(
                        MAX_COMMIT_DELAY,
                        self.progress.subscribe().wait_for(|it| !is_ahead(it)),
                    )
                    .await,
                );
                self.pacer.on_write(started.elapsed(), true);
            }
        }
    }

    fn start_writeback(self: &Arc<Self>, mut partitions: Vec<Arc<Partition>>) {
        partitions
            .retain(|it| it.log().is_some_and(|log| is_writeback_due(it.id, log.dirty_bytes())));
        if !partitions.is_empty() && !self.is_writing_back.swap(true, Ordering::AcqRel) {
            let this = Arc::clone(self);
            self.tasks.spawn(async move {
                write_back(partitions, Log::start_writeback).await;
                this.is_writing_back.store(false, Ordering::Release);
            });
        }
    }

    fn on_usage(self: &Arc<Self>, usage: JournalUsage) {
        self.usage.send_if_modified(|known| {
            *known = usage;
            self.progress.borrow().is_some_and(|progress| due_checkpoint_steps(usage, progress) > 0)
        });
        if usage.needs_checkpoint && !self.is_checkpointing.swap(true, Ordering::AcqRel) {
            self.tasks.spawn(Arc::clone(self).checkpoint());
        }
    }

    async fn checkpoint(self: Arc<Self>) {
        let result = self.run_checkpoint().await;
        self.progress.send_replace(None);
        if let Err(error) = result {
            tracing::error!(%error, "journal checkpoint failed: logs will sync their own segments");
            self.stop.run_until_cancelled(tokio::time::sleep(CHECKPOINT_BACKOFF)).await;
        }
        self.is_checkpointing.store(false, Ordering::Release);
    }

    async fn run_checkpoint(&self) -> Result<(), Box<dyn std::error::Error + Send + Sync>> {
        let journal = Arc::clone(&self.journal);
        let Some(checkpoint) = blocking(move || journal.start_checkpoint().map(Arc::new)).await?
        else {
            return Ok(());
        };
        let (mut usage, mut pause) = (self.usage.subscribe(), Duration::ZERO);
        while let progress @ ..1.0 = checkpoint.progress() {
            self.progress.send_replace(Some(progress));
            let due = |usage: &JournalUsage| due_checkpoint_steps(*usage, progress);
            let wait = timeout(pause, usage.wait_for(|it| due(it) > 0));
            // The shutdown empties the journal.
            if self.stop.run_until_cancelled(wait).await.is_none() {
                return Ok(());
            }
            let steps = std::iter::repeat_n(Arc::clone(&checkpoint), due(&usage.borrow()).max(1));
            pause = if self.pacer.is_idle() { Duration::ZERO } else { STEP_INTERVAL };
            for step in join_all(steps.map(|it| blocking(move || timed(|| it.step())))).await {
                let (result, took) = step?;
                result?;
                pause = pause.max(3 * took);
            }
        }
        blocking(move || checkpoint.finish()).await??;
        self.checkpoints.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// Writes the cached appends of some partitions. A failure takes its partition offline.
pub(crate) async fn write_back(
    partitions: Vec<Arc<Partition>>,
    write: fn(&Log) -> Result<(), LogError>,
) {
    let write = move |it: Arc<Partition>| Some((write(it.log()?).err()?, it));
    let failed = blocking(move || Vec::from_iter(partitions.into_iter().filter_map(write)));
    for (error, partition) in failed.await.into_iter().flatten() {
        partition.send(Message::Failed(error.to_string()));
    }
}
