//! Makes checkpoints of leader epochs durable through the journal. After a failover, the first write to
//! every moved partition would otherwise wait for two syncs of its own.
//!
//! The file is replaced immediately, but synced only before the journal drops its copy.

use super::Journal;
use crate::LogError;
use crate::checkpoint::temporary_path;
use crate::log::epochs::Epochs;
use crate::log::{EPOCHS_FILE, Log, Writer};
use crate::vfs::Vfs;
use bytes::Bytes;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};

/// Together they limit the size of a frame.
const MAX_CHECKPOINT_BYTES: usize = 32 * 1024;
const MAX_PER_FRAME: usize = 128;

/// A log's checkpoint of leader epochs.
pub(super) struct EpochsFile {
    dir: PathBuf,
    state: Mutex<FileState>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum FileState {
    Synced,
    /// The temporary file has the next contents.
    Staged,
    Unsynced,
    /// A failed sync is never retried, so the journal keeps its copy.
    Failed,
}

impl EpochsFile {
    pub(super) fn new(dir: &Path) -> Arc<Self> {
        Arc::new(Self { dir: dir.to_owned(), state: Mutex::new(FileState::Synced) })
    }

    fn stage(&self, vfs: &dyn Vfs, contents: &[u8]) -> io::Result<()> {
        let mut state = self.state.lock();
        if matches!(*state, FileState::Failed | FileState::Staged) {
            return Err(io::Error::other("an earlier write has failed"));
        }
        vfs.create(&temporary_path(&self.dir.join(EPOCHS_FILE)))?.write_all_at(0, &[contents])?;
        *state = FileState::Staged;
        Ok(())
    }

    /// Once the journal has the staged contents.
    fn publish(&self, vfs: &dyn Vfs) -> io::Result<()> {
        let (mut state, path) = (self.state.lock(), self.dir.join(EPOCHS_FILE));
        if *state == FileState::Staged {
            *state = FileState::Failed;
            vfs.rename(&temporary_path(&path), &path)?;
            *state = FileState::Unsynced;
        }
        Ok(())
    }

    /// Makes the file independent of the journal. Needs no free space.
    pub(super) fn sync(&self, vfs: &dyn Vfs) -> Result<(), LogError> {
        let (mut state, path) = (self.state.lock(), self.dir.join(EPOCHS_FILE));
        let (sync, staged) = (|path| vfs.open(path)?.sync_data(), temporary_path(&path));
        let synced = match *state {
            FileState::Synced => return Ok(()),
            FileState::Staged => sync(&staged).and_then(|()| vfs.rename(&staged, &path)),
            FileState::Unsynced => sync(&path),
            FileState::Failed => Err(io::Error::other("an earlier write has failed")),
        };
        match synced.and_then(|()| vfs.sync_dir(&self.dir)) {
            // A repair or the next start rewrites a file that was removed.
            Err(source) if source.kind() != io::ErrorKind::NotFound => {
                if !crate::error::is_transient(&source) {
                    *state = FileState::Failed;
                }
                Err(LogError::Io { operation: "sync", path, source })
            }
            _ => {
                *state = FileState::Synced;
                Ok(())
            }
        }
    }
}

/// A checkpoint that waits for its frame.
pub(super) struct EpochsWrite {
    name: Arc<str>,
    file: Arc<EpochsFile>,
    contents: Bytes,
    is_journaled: OnceLock<bool>,
}

impl Journal {
    /// Concurrent callers share a frame. Returns false if the journal is full or has failed.
    fn commit_epochs(&self, own: &Arc<EpochsWrite>) -> bool {
        self.queued_epochs.lock().push(Arc::clone(own));
        let mut state = self.state.lock();
        loop {
            if let Some(is_journaled) = own.is_journaled.get() {
                return *is_journaled;
            }
            let writes = Vec::from_iter(
                self.queued_epochs.lock().extract_if(.., |_| true).take(MAX_PER_FRAME),
            );
            let is_journaled = state.make_space() && {
                let mut frame = state.start_frame();
                for write in &writes {
                    frame.epochs(&write.name, &write.contents);
                    state.active.logs.entry(Arc::clone(&write.name)).or_default().epochs =
                        Some(Arc::clone(&write.file));
                }
                self.write(&mut state, frame).is_ok()
            };
            writes.iter().for_each(|write| _ = write.is_journaled.set(is_journaled));
        }
    }
}

impl Log {
    /// As [`Log::write_epochs`], through the journal if possible. The caller does not hold `gate`.
    pub(in crate::log) fn journal_epochs(
        &self,
        writer: &mut Writer,
        epochs: &Epochs,
    ) -> Result<(), LogError> {
        let config = self.config();
        let contents = Bytes::from(epochs.encode_for(&config));
        let fits = config.journaled
            && config.journals_epochs
            && writer.anchored
            && !writer.epochs_stale
            && contents.len() <= MAX_CHECKPOINT_BYTES;
        let Some(member) = self.journal.as_ref().filter(|_| fits) else {
            return self.write_epochs(writer, epochs);
        };
        let failed = |error| LogError::io("write", &self.dir.join(EPOCHS_FILE), error);
        writer.epochs_stale = true;
        member
            .epochs
            .stage(self.vfs(), &contents)
            .map_err(|error| self.offline_unless_full(failed(error)))?;
        writer.has_journaled_epochs = true;
        let (name, file) = (Arc::clone(&member.name), Arc::clone(&member.epochs));
        if member.journal.commit_epochs(&Arc::new(EpochsWrite {
            name,
            file,
            contents,
            is_journaled: OnceLock::new(),
        })) {
            member.epochs.publish(self.vfs()).map_err(|error| self.offline(failed(error)))?;
        } else {
            self.leave_journal(writer)?;
        }
        (writer.epochs_stale, writer.epoch_begun) = (false, false);
        Ok(())
    }
}
