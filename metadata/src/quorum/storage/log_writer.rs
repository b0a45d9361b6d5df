//! Does all writes to Raft's log and vote, one after another, in the order requested. This is
//! a thread, so that no blocking call occupies an async worker and no vote overtakes an
//! append. On a single-threaded runtime, as in the simulation, it is a task.
//!
//! Queued appends share one fdatasync. Raft itself waits only for votes and truncations. A
//! leader with a slow disk therefore keeps leading, and what its followers have synced is
//! committed without it.
//!
//! Writes to a full disk wait for space (`disk_room`).

use crate::quorum::storage::disk_room::{Hurry, ROOM_AGAIN};
use crate::quorum::storage::log_files::LogFiles;
use crate::quorum::storage::segments::Encoded;
use crate::quorum::types::{LogId, TypeConfig, Vote};
use openraft::storage::IOFlushed;
use std::io;
use std::sync::Arc;
use tokio::runtime::RuntimeFlavor;
use tokio::sync::{OwnedSemaphorePermit, Semaphore, mpsc, oneshot};

/// Limit of queued writes. Beyond it Raft has to wait: a node whose disk is so far behind
/// should not lead.
const QUEUED_WRITES: usize = 4096;

/// Limit of queued entries in bytes, for the same reason.
const QUEUED_BYTES: usize = 64 * 1024 * 1024;

pub(crate) enum Write {
    /// `callback` is called once the entries are durable.
    Append {
        entries: Vec<Encoded>,
        callback: IOFlushed<TypeConfig>,
        _room: OwnedSemaphorePermit,
    },
    Vote(Vote),
    /// A hint, dropped if the queue is full.
    Committed(LogId),
    TruncateAfter(Option<LogId>),
    Purge(LogId),
}

struct Job {
    write: Write,
    /// Gets the result, if the caller waits for it.
    done: Option<oneshot::Sender<io::Result<()>>>,
}

/// The sending side of the writer's queue. The writer stops when this is dropped and the queue
/// is empty.
pub(crate) struct Writer {
    jobs: mpsc::Sender<Job>,
    /// Free space in the queue, in bytes of entries.
    bytes: Arc<Semaphore>,
    hurry: Hurry,
}

impl Writer {
    pub(crate) fn start(files: Arc<LogFiles>) -> io::Result<Self> {
        let (jobs, mut queue) = mpsc::channel(QUEUED_WRITES);
        let hurry = Hurry::default();
        let mut worker = Worker { files, unsynced: Vec::new(), waits: false, hurry: hurry.clone() };
        let alone = tokio::runtime::Handle::try_current()
            .is_ok_and(|runtime| runtime.runtime_flavor() == RuntimeFlavor::CurrentThread);
        if alone {
            tokio::spawn(async move {
                let mut first = None;
                loop {
                    if first.is_some() {
                        tokio::time::sleep(ROOM_AGAIN).await;
                    } else {
                        first = queue.recv().await;
                    }
                    let Some(job) = first.take() else { return };
                    let work = move || (worker.run(job, &mut queue), worker, queue);
                    let Ok(done) = ottla_host::blocking(work).await else { return };
                    (first, worker, queue) = done;
                }
            });
        } else {
            let work = move || {
                while let Some(job) = queue.blocking_recv() {
                    let mut first = worker.run(job, &mut queue);
                    while let Some(job) = first {
                        std::thread::sleep(ROOM_AGAIN);
                        first = worker.run(job, &mut queue);
                    }
                }
            };
            std::thread::Builder::new().name("raft-log".to_owned()).spawn(work)?;
        }
        Ok(Self { jobs, bytes: Arc::new(Semaphore::new(QUEUED_BYTES)), hurry })
    }

    /// The flag to set when the node stops.
    pub(crate) fn hurry(&self) -> Hurry {
        self.hurry.clone()
    }

    /// Queues a write and waits for its result.
    pub(crate) async fn write(&self, write: Write) -> io::Result<()> {
        let (done, result) = oneshot::channel();
        self.jobs.send(Job { write, done: Some(done) }).await.map_err(|_| gone())?;
        result.await.map_err(|_| gone())?
    }

    /// Queues entries and returns before they are written.
    pub(crate) async fn append(
        &self,
        entries: Vec<Encoded>,
        callback: IOFlushed<TypeConfig>,
    ) -> io::Result<()> {
        let bytes: usize = entries.iter().map(|entry| entry.batch.len()).sum();
        let bytes = u32::try_from(bytes.min(QUEUED_BYTES)).map_err(io::Error::other)?;
        let room = Arc::clone(&self.bytes).acquire_many_owned(bytes).await.map_err(|_| gone())?;
        self.later(Write::Append { entries, callback, _room: room }).await
    }

    /// Queues a write without waiting for its result.
    pub(crate) async fn later(&self, write: Write) -> io::Result<()> {
        self.jobs.send(Job { write, done: None }).await.map_err(|_| gone())
    }

    /// Queues the commit index, unless the queue is full.
    pub(crate) fn committed(&self, committed: LogId) {
        // A dropped hint is replaced by the next one.
        let _ = self.jobs.try_send(Job { write: Write::Committed(committed), done: None });
    }
}

fn gone() -> io::Error {
    io::Error::other("the Raft log's writer has stopped")
}

struct Worker {
    files: Arc<LogFiles>,
    unsynced: Vec<IOFlushed<TypeConfig>>,
    /// Whether the last write found the disk full.
    waits: bool,
    hurry: Hurry,
}

impl Worker {
    /// Does one write and all that are queued behind it, then syncs. If the disk is full,
    /// returns the failed write, which must be retried before all others.
    fn run(&mut self, first: Job, queue: &mut mpsc::Receiver<Job>) -> Option<Job> {
        let mut next = Some(first);
        while let Some(Job { mut write, done }) = next {
            let result = self.write(&mut write);
            if let Err(error) = &result
                && self.hurry.allows_to_wait(error)
            {
                if !std::mem::replace(&mut self.waits, true) {
                    tracing::warn!(%error, "no disk space for metadata; waiting for free space");
                }
                flush(&self.files, &mut self.unsynced);
                return Some(Job { write, done });
            }
            if std::mem::take(&mut self.waits) {
                tracing::info!("disk space is available for metadata again");
            }
            self.tell(write, done, result);
            next = queue.try_recv().ok();
        }
        flush(&self.files, &mut self.unsynced);
        None
    }

    fn write(&mut self, write: &mut Write) -> io::Result<()> {
        if !matches!(write, Write::Append { .. } | Write::Committed(_)) {
            flush(&self.files, &mut self.unsynced);
        }
        match write {
            Write::Append { entries, .. } => self.files.append(entries),
            Write::Vote(vote) => self.files.save_vote(*vote),
            Write::Committed(committed) => {
                self.files.witness.advance(|it| it.committed = it.committed.max(Some(*committed)));
                Ok(())
            }
            Write::TruncateAfter(last) => self.files.truncate_after(*last),
            Write::Purge(upto) => self.files.purge(*upto),
        }
    }

    /// Reports the result of a write.
    fn tell(
        &mut self,
        write: Write,
        done: Option<oneshot::Sender<io::Result<()>>>,
        result: io::Result<()>,
    ) {
        match (write, result) {
            (Write::Append { callback, .. }, Ok(())) => self.unsynced.push(callback),
            (Write::Append { callback, .. }, Err(error)) => {
                flush(&self.files, &mut self.unsynced);
                callback.io_completed(Err(error));
            }
            (Write::Purge(upto), Err(error)) => {
                // The next purge deletes these entries too.
                tracing::warn!(%upto, %error, "failed to delete old Raft log entries");
            }
            (_, result) => {
                // While Raft is being stopped, the receiver may be gone.
                done.map(|done| done.send(result));
            }
        }
    }
}

/// Syncs all appends so far with one fdatasync, then calls their callbacks.
fn flush(files: &LogFiles, unsynced: &mut Vec<IOFlushed<TypeConfig>>) {
    if unsynced.is_empty() {
        return;
    }
    let result = files.sync();
    for callback in unsynced.drain(..) {
        callback.io_completed(match &result {
            Ok(()) => Ok(()),
            Err(error) => Err(io::Error::other(error.to_string())),
        });
    }
}
