//! The write-ahead journal of a data directory: one fdatasync for small appends to many logs.
//!
//! Appends go to their segments or to the segments' write caches. To make them durable,
//! [`Journal::commit`] copies the unsynced bytes of many logs into one frame and syncs only that. After
//! a crash, [`Journal::open`] writes those bytes to the segments, before any log is recovered.
//!
//! Two files take turns. When one is full, [`Journal::checkpoint`] syncs the segments that it
//! covers and invalidates it, while commits go to the other. If both are full, or the disk is, logs
//! sync their own segments.
//!
//! Before a log is truncated, reset or deleted, a record tells replay to skip its earlier ones.
//!
//! The journal's lock comes after a log's `writer` and before its `gate`.

mod file;
mod frame;
mod member;
mod replay;
#[cfg(test)]
mod tests;

pub(super) use member::UnsyncedTail;
pub(crate) use replay::{Tails, tails, unapplied};

use crate::{Expected, Log, LogConfig, LogError, OpenMode, Recovery, Shared};
use file::JournalFile;
use frame::FrameBuilder;
use ottla_proto::Offset;
use parking_lot::Mutex;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// The default size of both files together. More makes checkpoints rarer and replay longer.
pub const DEFAULT_JOURNAL_BYTES: u64 = 64 * 1024 * 1024;

const FILE_NAMES: [&str; 2] = ["journal-0", "journal-1"];

/// The journal of one data directory. All methods may block on the disk.
pub struct Journal {
    shared: Arc<Shared>,
    dir: PathBuf,
    file_bytes: u64,
    opened_ms: i64,
    state: Mutex<State>,
}

struct State {
    active: JournalFile,
    /// Empty, or waiting for its checkpoint.
    previous: JournalFile,
    /// Of the next frame.
    sequence: u64,
    /// The log that the last frame forgot. The next frame repeats that, in case this one is damaged.
    forgotten: Option<String>,
    /// The first I/O error. A failed fdatasync is never retried.
    failure: Option<String>,
}

/// A log's reference to its journal.
pub(super) struct Membership {
    pub(super) journal: Arc<Journal>,
    /// The log's directory, relative to the journal's.
    pub(super) name: Arc<str>,
}

/// The result of [`Journal::commit`].
pub struct Commit {
    /// For each log, the offset below which it is durable. `None`: call [`Log::sync`] instead.
    pub synced: Vec<Option<Result<Offset, LogError>>>,
    /// Whether [`Journal::checkpoint`] has work to do.
    pub needs_checkpoint: bool,
}

impl Journal {
    /// Replays and empties the journal in `dir`, which will grow to about `bytes`. No log in `dir`
    /// may be open. `now_ms` dates the tails that the recovery of its logs sets aside.
    ///
    /// # Errors
    /// `Io` or `DiskFull`. The journal is kept, so the call can be repeated.
    pub fn open(
        shared: &Arc<Shared>,
        dir: &Path,
        bytes: u64,
        now_ms: i64,
    ) -> Result<Arc<Self>, LogError> {
        replay::replay(shared.vfs(), dir, now_ms)?;
        let [active, previous] = FILE_NAMES.map(|name| JournalFile::new(dir.join(name)));
        // Unpredictable, so that no producer can plant a valid frame inside a record.
        let sequence = rand::random::<u64>() >> 1;
        let state =
            Mutex::new(State { active, previous, sequence, forgotten: None, failure: None });
        let file_bytes = bytes / 2;
        Ok(Arc::new(Self {
            shared: Arc::clone(shared),
            dir: dir.to_owned(),
            file_bytes,
            state,
            opened_ms: now_ms,
        }))
    }

    /// Whether the segments in `dir` lack bytes that [`Journal::open`] would restore.
    ///
    /// # Errors
    /// `Io`.
    pub fn needs_replay(vfs: &dyn crate::vfs::Vfs, dir: &Path) -> Result<bool, LogError> {
        Ok(!unapplied(vfs, dir)?.segments.is_empty())
    }

    /// Opens a log below the journal's directory, as [`Log::open`] does. It uses the journal while
    /// [`LogConfig::journaled`] is set.
    ///
    /// # Errors
    /// As [`Log::open`]; `Offline` if the journal has failed.
    pub fn open_log(
        self: &Arc<Self>,
        dir: &Path,
        config: LogConfig,
        mode: OpenMode,
        expected: Expected,
    ) -> Result<(Log, Recovery), LogError> {
        // A failed journal may hold records of a deleted log with the same name.
        self.state.lock().check_online()?;
        let set_aside = super::salvage::tail_dir(dir, self.opened_ms);
        let (mut log, recovery) =
            Log::open_as(&self.shared, dir, config, mode, Some(&set_aside), expected)?;
        let name = dir.strip_prefix(&self.dir).ok().and_then(Path::to_str);
        log.journal = name.map(|name| Membership { journal: Arc::clone(self), name: name.into() });
        Ok((log, recovery))
    }

    /// Makes what was appended to these logs durable with one fdatasync. If that fails, the
    /// journal and the logs go offline.
    #[must_use]
    pub fn commit<'a>(&self, logs: &'a [Arc<Log>]) -> Commit {
        let mut state = self.state.lock();
        if state.active.len() >= self.file_bytes && state.previous.len() == 0 {
            let State { active, previous, .. } = &mut *state;
            std::mem::swap(active, previous);
        }
        let has_space = state.active.len() < self.file_bytes;
        let take = |log: &'a Arc<Log>| {
            let name = &log.journal.as_ref().filter(|_| has_space)?.name;
            let tail = log.take_tail()?;
            state.active.logs.entry(Arc::clone(name)).or_insert_with(|| Arc::downgrade(log));
            Some((name, tail))
        };
        let tails: Vec<_> = logs.iter().map(take).collect();
        let mut frame = state.start_frame();
        for (name, tail) in tails.iter().flatten() {
            frame.append(name, tail.segment, tail.position, &tail.chunks);
        }
        let started = Instant::now();
        let written =
            if tails.iter().all(Option::is_none) { Ok(()) } else { self.write(&mut state, frame) };
        let synced = logs.iter().zip(tails).map(|(log, tail)| match (tail?.1, &written) {
            (tail, Ok(())) => Some(log.mark_journaled(&tail, started.elapsed())),
            (_, Err(LogError::DiskFull { .. })) => None,
            (_, Err(error)) => Some(Err(log.fail_with_journal(error))),
        });
        Commit { synced: synced.collect(), needs_checkpoint: state.previous.len() > 0 }
    }

    fn write(&self, state: &mut State, mut frame: FrameBuilder<'_>) -> Result<(), LogError> {
        state.check_online()?;
        let frame = frame.finish(state.sequence);
        let written = state.active.append(&self.shared, &frame, state.sequence, self.file_bytes);
        state.note_failure(written)?;
        state.sequence += 1;
        state.forgotten = None;
        Ok(())
    }

    /// Syncs the segments that the full file covers, and frees it for reuse. Commits continue
    /// meanwhile.
    ///
    /// # Errors
    /// A log or the journal has failed. The file is kept for the next start.
    pub fn checkpoint(&self) -> Result<(), LogError> {
        let (logs, first_sequence) = {
            let previous = &self.state.lock().previous;
            (previous.logs.clone(), previous.first_sequence())
        };
        file::sync_segments(&logs)?;
        let mut state = self.state.lock();
        state.check_online()?;
        // The journal may have been emptied and filled again.
        if first_sequence.is_none() || state.previous.first_sequence() != first_sequence {
            return Ok(());
        }
        let invalidated = state.previous.invalidate();
        state.note_failure(invalidated)
    }

    /// Syncs all segments that the journal covers, and truncates its files. For a clean stop.
    ///
    /// # Errors
    /// A log or the journal has failed: the next start must recover.
    pub fn empty(&self) -> Result<(), LogError> {
        self.state.lock().empty()
    }

    /// Durably makes replay skip the records that a log has so far.
    pub(super) fn forget(&self, name: &str) -> Result<(), LogError> {
        let mut state = self.state.lock();
        if !state.active.logs.contains_key(name) && !state.previous.logs.contains_key(name) {
            return Ok(());
        }
        let mut frame = state.start_frame();
        frame.forget(name);
        match self.write(&mut state, frame) {
            // Emptying needs no space, and deleting a log must work on a full disk.
            Err(LogError::DiskFull { .. }) => {
                state.remove(name);
                let emptied = state.empty();
                if let Err(error) = &emptied {
                    state.failure.get_or_insert_with(|| error.to_string());
                }
                emptied
            }
            written => written.map(|()| {
                state.remove(name);
                state.forgotten = Some(name.to_owned());
            }),
        }
    }
}

impl State {
    fn start_frame<'a>(&self) -> FrameBuilder<'a> {
        let mut frame = FrameBuilder::default();
        if let Some(name) = &self.forgotten {
            frame.forget(name);
        }
        frame
    }

    fn check_online(&self) -> Result<(), LogError> {
        self.failure.clone().map_or(Ok(()), |reason| Err(LogError::Offline { reason }))
    }

    fn note_failure(&mut self, result: Result<(), LogError>) -> Result<(), LogError> {
        if let Err(error @ LogError::Io { .. }) = &result {
            tracing::error!(%error, "the journal has failed");
            self.failure = Some(error.to_string());
        }
        result
    }

    fn remove(&mut self, name: &str) {
        self.active.logs.remove(name);
        self.previous.logs.remove(name);
    }

    fn empty(&mut self) -> Result<(), LogError> {
        self.check_online()?;
        file::sync_segments(&self.previous.logs)?;
        file::sync_segments(&self.active.logs)?;
        // The older file first: alone, it would lack the records that cancel some of its own.
        let truncated = self.previous.truncate().and_then(|()| self.active.truncate());
        self.note_failure(truncated)
    }
}
