//! The write-ahead journal of a data directory: one fdatasync for small appends to many logs.
//!
//! Appends go to their segments or to the segments' write caches. To make them durable,
//! [`Journal::commit`] copies the unsynced bytes of many logs into one frame and syncs only that. After
//! a crash, [`Journal::open`] writes those bytes to the segments, before any log is recovered.
//!
//! Two files take turns. When one is full, a [`Checkpoint`] syncs the segments that it
//! covers and invalidates it, while commits go to the other. If both are full, or the disk is, logs
//! sync their own segments.
//!
//! Before a log is truncated, reset or deleted, a record tells replay to skip its earlier ones.
//!
//! Locks are taken in this order: a log's `writer`, `linked`, `state`, a log's `gate`.

mod checkpoint;
mod conflict;
mod contents;
mod epochs;
mod file;
mod frame;
mod invariants;
mod member;
mod reader;
mod replay;
#[cfg(test)]
mod tests;
mod volume;

pub use checkpoint::Checkpoint;
pub(super) use member::UnsyncedTail;
pub(crate) use replay::{Tails, tails, unapplied};

use crate::{Expected, Log, LogConfig, LogError, OpenMode, Recovery, Shared};
use epochs::{EpochsFile, EpochsWrite};
use file::{Dependent, JournalFile};
use frame::FrameBuilder;
use ottla_proto::Offset;
use parking_lot::Mutex;
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

/// The default limit for both files together. More makes checkpoints rarer and replay longer.
pub const DEFAULT_JOURNAL_BYTES: u64 = 512 * 1024 * 1024;

/// A file is full when it has this much for each of its logs, so that a checkpoint's writes are large.
const BYTES_PER_LOG: u64 = 256 * 1024;
const MIN_FILE_BYTES: u64 = 32 * 1024 * 1024;

const FILE_NAMES: [&str; 2] = ["journal-0", "journal-1"];

/// The size and place of a journal.
#[derive(Clone, Debug, Default)]
pub struct JournalOptions {
    /// The limit for both files together.
    pub bytes: u64,
    /// An absolute directory on another volume, which holds the files instead of the data directory.
    pub volume: Option<PathBuf>,
}

/// The journal of one data directory. All methods may block on the disk.
pub struct Journal {
    shared: Arc<Shared>,
    dir: PathBuf,
    volume: Option<PathBuf>,
    opened_ms: i64,
    /// The sequences that the data directory requires of the volume.
    linked: Mutex<Range<u64>>,
    state: Mutex<State>,
    queued_epochs: Mutex<Vec<Arc<EpochsWrite>>>,
}

/// How full a journal is.
#[derive(Clone, Copy, Debug, Default, PartialEq)]
pub struct JournalUsage {
    /// The active file's frames, as a share of the size at which the files switch.
    pub fill: f64,
    /// The same as a share of its limit, at which logs sync their own segments.
    pub fill_of_limit: f64,
    /// The size of both files.
    pub file_bytes: u64,
    /// Whether the other file is full.
    pub needs_checkpoint: bool,
}

struct State {
    active: JournalFile,
    /// Empty, or waiting for its checkpoint.
    previous: JournalFile,
    max_file_bytes: u64,
    /// A full disk has prevented the link to the volume, so logs sync their own segments.
    is_detached: bool,
    /// The last write found the disk full.
    lacks_space: bool,
    /// Of the next frame.
    sequence: u64,
    /// The log that the last frame forgot. The next frame repeats that, in case this one is damaged.
    forgotten: Option<String>,
    /// The first I/O error or violated invariant. A failed fdatasync is never retried.
    failure: Option<String>,
}

/// A log's reference to its journal.
pub(super) struct Membership {
    pub(super) journal: Arc<Journal>,
    /// The log's directory, relative to the journal's.
    pub(super) name: Arc<str>,
    epochs: Arc<EpochsFile>,
}

/// The result of [`Journal::commit`].
pub struct Commit {
    /// For each log, the offset below which it is durable. `None`: call [`Log::sync`] instead.
    pub synced: Vec<Option<Result<Offset, LogError>>>,
    pub usage: JournalUsage,
    /// The journal has reached its limit, or its disk has no free space.
    pub is_full: bool,
}

impl Journal {
    /// Replays and empties the journal of the data directory `dir`. No log in `dir`
    /// may be open. `now_ms` dates the tails that the recovery of its logs sets aside.
    ///
    /// # Errors
    /// `Io` or `DiskFull`. The journal is kept, so the call can be repeated.
    pub fn open(
        shared: &Arc<Shared>,
        dir: &Path,
        JournalOptions { bytes, volume }: JournalOptions,
        now_ms: i64,
    ) -> Result<Arc<Self>, LogError> {
        let vfs = shared.vfs();
        replay::replay(vfs, dir, volume.as_deref(), now_ms)?;
        let volume = volume.filter(|_| bytes > 0);
        let [active, previous] =
            FILE_NAMES.map(|name| JournalFile::new(volume.as_deref().unwrap_or(dir).join(name)));
        // Unpredictable, so that no producer can plant a valid frame inside a record.
        let sequence = rand::random::<u64>() >> 1;
        let state = State {
            active,
            previous,
            max_file_bytes: bytes / 2,
            is_detached: false,
            lacks_space: false,
            sequence,
            forgotten: None,
            failure: None,
        };
        let this = Self {
            shared: Arc::clone(shared),
            dir: dir.to_owned(),
            volume,
            opened_ms: now_ms,
            linked: Mutex::default(),
            state: Mutex::new(state),
            queued_epochs: Mutex::default(),
        };
        this.attach(&mut this.linked.lock(), &mut this.state.lock())?;
        Ok(Arc::new(this))
    }

    /// Makes the data directory depend on the volume, before any commit does. The journal is empty.
    fn attach(&self, linked: &mut Range<u64>, state: &mut State) -> Result<(), LogError> {
        let attached = self.try_attach(linked, state);
        state.is_detached = attached.is_err();
        match attached {
            Err(LogError::DiskFull { .. }) => Ok(()),
            attached => attached,
        }
    }

    fn try_attach(&self, linked: &mut Range<u64>, state: &mut State) -> Result<(), LogError> {
        let (Some(volume), vfs, first) = (&self.volume, self.shared.vfs(), state.sequence) else {
            return Ok(());
        };
        crate::vfs::create_dir_durably(vfs, volume)
            .map_err(|error| LogError::io("create", volume, error))?;
        state.active.truncate()?;
        // Frames of a run that the data directory has no link to must not join those of this one.
        for path in FILE_NAMES.map(|name| volume.join(name)) {
            file::truncate(
                &*vfs.create(&path).map_err(|error| LogError::io("create", &path, error))?,
                &path,
            )?;
        }
        self.link(linked, first..first)?;
        self.write(state, FrameBuilder::default())?;
        self.link(linked, first..state.sequence)
    }

    fn link(&self, linked: &mut Range<u64>, needed: Range<u64>) -> Result<(), LogError> {
        if let Some(volume) = self.volume.as_ref().filter(|_| *linked != needed) {
            volume::write_link(self.shared.vfs(), &self.dir, volume, &needed)?;
            *linked = needed;
        }
        Ok(())
    }

    /// The directory of its files, if that is on another volume.
    #[must_use]
    pub fn volume(&self) -> Option<&Path> {
        self.volume.as_deref()
    }

    /// Records in the data directory how far its volume has come, so that an older copy is detected.
    ///
    /// # Errors
    /// `Io`, `DiskFull`.
    pub fn update_link(&self) -> Result<(), LogError> {
        let mut linked = self.linked.lock();
        if linked.is_empty() {
            let mut state = self.state.lock();
            return if state.is_detached { self.attach(&mut linked, &mut state) } else { Ok(()) };
        }
        let needed = linked.start..self.state.lock().sequence;
        self.link(&mut linked, needed)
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
        log.journal = name.map(|name| Membership {
            journal: Arc::clone(self),
            name: name.into(),
            epochs: EpochsFile::new(dir),
        });
        Ok((log, recovery))
    }

    /// Makes what was appended to these logs durable with one fdatasync per 8 MiB. If that fails, the
    /// journal and the logs go offline.
    #[must_use]
    pub fn commit(&self, logs: &[Arc<Log>]) -> Commit {
        let (mut state, mut synced) = (self.state.lock(), Vec::with_capacity(logs.len()));
        while synced.len() < logs.len() {
            synced.extend(self.commit_frame(&mut state, &logs[synced.len()..]));
        }
        let usage = state.usage();
        Commit {
            synced,
            usage,
            is_full: state.lacks_space || state.is_detached || usage.fill_of_limit >= 1.0,
        }
    }

    /// Commits the first logs that fit in a frame.
    fn commit_frame<'a>(
        &self,
        state: &mut State,
        logs: &'a [Arc<Log>],
    ) -> Vec<Option<Result<Offset, LogError>>> {
        let bytes = std::cell::Cell::new(0);
        let has_space = state.make_space();
        let take = |log: &'a Arc<Log>| {
            let name = &log.journal.as_ref().filter(|_| has_space)?.name;
            // One frame must not make a small journal many times as large as its limit.
            let tail = log.take_tail(state.max_file_bytes.saturating_sub(bytes.get() as u64))?;
            state
                .active
                .logs
                .entry(Arc::clone(name))
                .or_default()
                .log
                .get_or_insert_with(|| Arc::downgrade(log));
            bytes.update(|it| {
                it + name.len() + tail.chunks.iter().map(|chunk| chunk.len()).sum::<usize>()
            });
            Some((name, tail))
        };
        let tails: Vec<_> = logs
            .iter()
            .take_while(|_| bytes.get() < frame::MAX_FRAME_BYTES / 2)
            .map(take)
            .collect();
        let mut frame = state.start_frame();
        for (name, tail) in tails.iter().flatten() {
            frame.append(name, tail.segment, tail.position, &tail.chunks);
        }
        let started = Instant::now();
        let written =
            if tails.iter().all(Option::is_none) { Ok(()) } else { self.write(state, frame) };
        let synced = logs.iter().zip(tails).map(|(log, tail)| match (tail?.1, &written) {
            (tail, Ok(())) => Some(log.mark_journaled(&tail, started.elapsed())),
            (_, Err(LogError::DiskFull { .. })) => None,
            (_, Err(error)) => Some(Err(log.fail_with_journal(error))),
        });
        synced.collect()
    }

    fn write(&self, state: &mut State, mut frame: FrameBuilder<'_>) -> Result<(), LogError> {
        state.check_online()?;
        let frame = frame.finish(state.sequence);
        let written =
            state.active.append(&self.shared, &frame, state.sequence, state.max_file_bytes);
        state.lacks_space = matches!(written, Err(LogError::DiskFull { .. }));
        state.note_failure(written)?;
        state.sequence += 1;
        state.forgotten = None;
        state.check_online()
    }

    /// Frees the file that starts with `first_sequence`, after its checkpoint has synced `synced_logs`.
    fn release(&self, first_sequence: u64, synced_logs: usize) -> Result<(), LogError> {
        // Its first page may have left the cache, and commits must not wait while that is read.
        let file = self.state.lock().previous.file.clone();
        drop(file.map(|it| it.read_at(0, 1, &mut Vec::new())));
        let mut linked = self.linked.lock();
        let mut state = self.state.lock();
        state.check_online()?;
        // The journal may have been emptied and filled again.
        if state.previous.first_sequence() != Some(first_sequence) {
            return Ok(());
        }
        let is_covered = state.previous.logs.len() <= synced_logs;
        state.ensure(is_covered, "a checkpoint syncs every log of its file")?;
        if self.volume.is_some() {
            // A volume without frames could not be told from a blank one.
            if state.active.len() == 0 {
                let frame = state.start_frame();
                self.write(&mut state, frame)?;
            }
            let needed = state.active.first_sequence().unwrap_or(first_sequence)..state.sequence;
            parking_lot::MutexGuard::unlocked(&mut state, || self.link(&mut linked, needed))?;
        }
        let invalidated = state.previous.invalidate();
        state.note_failure(invalidated)?;
        state.check_online()
    }

    /// Frees the space of the unused file, and switches to it if the journal is still larger than
    /// `bytes`. Call it again after that checkpoint. Replay reads all of a file that is in use.
    ///
    /// # Errors
    /// The journal has failed.
    pub fn shrink(&self, bytes: u64) -> Result<JournalUsage, LogError> {
        let state = &mut *self.state.lock();
        state.check_online()?;
        if state.previous.len() == 0 {
            if state.previous.allocated > 0 {
                let truncated = state.previous.truncate();
                state.note_failure(truncated)?;
            }
            if state.active.allocated > bytes && !state.active.is_minimal() {
                std::mem::swap(&mut state.active, &mut state.previous);
            }
        }
        Ok(state.usage())
    }

    /// The sequence of the next frame.
    #[must_use]
    pub fn next_sequence(&self) -> u64 {
        self.state.lock().sequence
    }

    /// Takes a step toward removing the bytes of all frames before `sequence`, which a file otherwise
    /// keeps until they are overwritten. Returns `None` when they are gone. Until then, call it again
    /// after the checkpoint that the returned usage may need.
    ///
    /// # Errors
    /// The journal has failed.
    pub fn erase(&self, sequence: u64) -> Result<Option<JournalUsage>, LogError> {
        let state = &mut *self.state.lock();
        state.check_online()?;
        let is_old = |file: &JournalFile| file.oldest_sequence.is_some_and(|it| it < sequence);
        if !is_old(&state.active) && !is_old(&state.previous) {
            return Ok(None);
        }
        if state.previous.len() == 0 {
            if is_old(&state.previous) {
                let truncated = state.previous.truncate();
                state.note_failure(truncated)?;
            }
            if is_old(&state.active) {
                std::mem::swap(&mut state.active, &mut state.previous);
            }
        }
        Ok(Some(state.usage()))
    }

    /// Syncs all segments that the journal covers, and truncates its files. For a clean stop.
    ///
    /// # Errors
    /// A log or the journal has failed: the next start must recover.
    pub fn empty(&self) -> Result<(), LogError> {
        self.empty_locked(&mut self.linked.lock(), &mut self.state.lock())
    }

    fn empty_locked(&self, linked: &mut Range<u64>, state: &mut State) -> Result<(), LogError> {
        state.check_online()?;
        let logs = || state.previous.logs.values().chain(state.active.logs.values());
        logs().for_each(Dependent::start_writeback);
        logs().try_for_each(|log| log.sync(self.shared.vfs()))?;
        if let Some(volume) = &self.volume {
            volume::release_link(self.shared.vfs(), &self.dir, volume, state.sequence)?;
            *linked = 0..0;
        }
        // The older file first: alone, it would lack the records that cancel some of its own.
        let truncated = state.previous.truncate().and_then(|()| state.active.truncate());
        state.note_failure(truncated)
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
                drop(state);
                let (mut linked, mut state) = (self.linked.lock(), self.state.lock());
                state.remove(name);
                let emptied = self
                    .empty_locked(&mut linked, &mut state)
                    .and_then(|()| self.attach(&mut linked, &mut state));
                if let Err(error) = &emptied {
                    state.failure.get_or_insert_with(|| error.to_string());
                }
                emptied
            }
            written => {
                written?;
                state.remove(name);
                state.forgotten = Some(name.to_owned());
                drop(state);
                // A copy of the volume without this frame would overwrite the log's next records.
                self.update_link().or_else(|error| match error {
                    LogError::DiskFull { .. } => Ok(()),
                    error => Err(error),
                })
            }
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

    fn note_failure(&mut self, result: Result<(), LogError>) -> Result<(), LogError> {
        if let Err(error @ (LogError::Io { .. } | LogError::Invariant { .. })) = &result {
            tracing::error!(%error, "the journal has failed");
            self.failure = Some(error.to_string());
        }
        result
    }

    fn remove(&mut self, name: &str) {
        self.active.logs.remove(name);
        self.previous.logs.remove(name);
    }

    fn file_capacity(&self) -> u64 {
        (self.active.logs.len() as u64 * BYTES_PER_LOG).max(MIN_FILE_BYTES).min(self.max_file_bytes)
    }

    /// Switches files if the active one is full. Returns false if both are.
    fn make_space(&mut self) -> bool {
        if self.is_detached {
            return false;
        }
        if self.active.len() >= self.file_capacity() && self.previous.len() == 0 {
            std::mem::swap(&mut self.active, &mut self.previous);
        }
        self.active.len() < self.max_file_bytes
    }

    fn usage(&self) -> JournalUsage {
        JournalUsage {
            fill: self.active.len() as f64 / self.file_capacity().max(1) as f64,
            fill_of_limit: self.active.len() as f64 / self.max_file_bytes.max(1) as f64,
            file_bytes: self.active.allocated + self.previous.allocated,
            needs_checkpoint: self.previous.len() > 0,
        }
    }
}
