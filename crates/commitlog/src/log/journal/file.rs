//! One of the journal's two files.
//!
//! It is extended with zeros ahead of its frames, and overwritten in later turns, so that most
//! syncs change no file system metadata.

use super::epochs::EpochsFile;
use super::frame::HEADER_BYTES;
use crate::vfs::{Vfs, VfsFile};
use crate::{Log, LogError, Shared};
use std::collections::HashMap;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};
use std::time::Instant;

/// The number of steps in which a file grows to its full size.
const GROWTH_STEPS: u64 = 64;

const MAX_PADDING_BYTES: u64 = 512 * 1024;

/// For a larger frame, the zeros would cost more than the change of metadata.
const MAX_PADDED_FRAME_BYTES: u64 = 64 * 1024;

const PAGE_BYTES: u64 = 4096;

pub(super) type Logs = HashMap<Arc<str>, Dependent, foldhash::fast::FixedState>;

/// The files of a log that are durable only through the journal.
#[derive(Clone, Default)]
pub(super) struct Dependent {
    /// Set if it has appends.
    pub(super) log: Option<Weak<Log>>,
    pub(super) epochs: Option<Arc<EpochsFile>>,
}

impl Dependent {
    pub(super) fn open_log(&self) -> Option<Arc<Log>> {
        self.log.as_ref()?.upgrade()
    }

    /// The sync reports a failed write.
    pub(super) fn start_writeback(&self) {
        drop(self.open_log().map(|log| log.start_writeback()));
    }

    /// Makes the log independent of the journal.
    pub(super) fn sync(&self, vfs: &dyn Vfs) -> Result<(), LogError> {
        self.epochs.iter().try_for_each(|file| file.sync(vfs))?;
        let dropped =
            || LogError::Offline { reason: "a log was dropped without a sync".to_owned() };
        self.log.iter().try_for_each(|log| log.upgrade().ok_or_else(dropped)?.sync_journaled())
    }
}

pub(super) struct JournalFile {
    pub(super) path: PathBuf,
    /// Created by the first append.
    pub(super) file: Option<Arc<dyn VfsFile>>,
    /// The end of the last frame.
    len: u64,
    /// The length of the file.
    pub(super) allocated: u64,
    first_sequence: u64,
    /// The oldest frame that may still be in the file, even if it was discarded.
    pub(super) oldest_sequence: Option<u64>,
    /// The logs whose records replay would apply.
    pub(super) logs: Logs,
}

impl JournalFile {
    pub(super) fn new(path: PathBuf) -> Self {
        Self {
            path,
            file: None,
            len: 0,
            allocated: 0,
            first_sequence: 0,
            oldest_sequence: None,
            logs: Logs::default(),
        }
    }

    pub(super) fn len(&self) -> u64 {
        self.len
    }

    /// Whether it is as small as a file on a volume gets, which always has one frame.
    pub(super) fn is_minimal(&self) -> bool {
        self.logs.is_empty()
            && self.allocated <= self.len + MAX_PADDING_BYTES
            && self.len < PAGE_BYTES
    }

    pub(super) fn first_sequence(&self) -> Option<u64> {
        (self.len > 0).then_some(self.first_sequence)
    }

    /// Writes and syncs a frame. After `DiskFull` the next frame takes its place.
    pub(super) fn append(
        &mut self,
        shared: &Shared,
        frame: &[&[u8]],
        sequence: u64,
        full_bytes: u64,
    ) -> Result<(), LogError> {
        let file = match &self.file {
            Some(file) => file,
            None => self.file.insert(create(shared.vfs(), &self.path)?),
        };
        self.oldest_sequence.get_or_insert(sequence);
        let end = self.len + frame.iter().map(|piece| piece.len() as u64).sum::<u64>();
        let padding = if end <= self.allocated {
            // The system would first read a page that is overwritten only in part.
            end.next_multiple_of(PAGE_BYTES).min(self.allocated) - end
        } else if end - self.len <= MAX_PADDED_FRAME_BYTES {
            MAX_PADDING_BYTES.min(full_bytes / GROWTH_STEPS)
        } else {
            0
        };
        file.write_all_at(self.len, &[frame, &[&vec![0; padding as usize]]].concat())
            .map_err(|error| LogError::io("write", &self.path, error))?;
        let started = Instant::now();
        let synced = file.sync_data();
        shared.figures().sync_micros.add_duration(started.elapsed());
        synced.map_err(|error| failure("fdatasync", &self.path, error))?;
        if self.len == 0 {
            self.first_sequence = sequence;
        }
        (self.len, self.allocated) = (end, self.allocated.max(end + padding));
        Ok(())
    }

    /// Durably discards the frames, and keeps the file's blocks if it can.
    pub(super) fn invalidate(&mut self) -> Result<(), LogError> {
        let Some(file) = &self.file else { return Ok(()) };
        if file.write_all_at(0, &[&[0; HEADER_BYTES]]).is_err() {
            return self.truncate();
        }
        file.sync_data().map_err(|error| failure("fdatasync", &self.path, error))?;
        self.len = 0;
        self.logs.clear();
        Ok(())
    }

    /// Durably discards the frames and the file's blocks.
    pub(super) fn truncate(&mut self) -> Result<(), LogError> {
        if let Some(file) = &self.file {
            truncate(&**file, &self.path)?;
        }
        (self.len, self.allocated, self.oldest_sequence) = (0, 0, None);
        self.logs.clear();
        Ok(())
    }
}

fn create(vfs: &dyn Vfs, path: &Path) -> Result<Arc<dyn VfsFile>, LogError> {
    let file = vfs.create(path).map_err(|error| LogError::io("create", path, error))?;
    let dir = path.parent().unwrap_or(path);
    vfs.sync_dir(dir).map_err(|error| LogError::io("sync", dir, error))?;
    Ok(file)
}

pub(super) fn truncate(file: &dyn VfsFile, path: &Path) -> Result<(), LogError> {
    let truncated = file.set_len(0).and_then(|()| file.sync_data());
    truncated.map_err(|error| failure("truncate", path, error))
}

/// An error that cannot be retried, even if its cause is a full disk.
fn failure(operation: &'static str, path: &Path, source: io::Error) -> LogError {
    LogError::Io { operation, path: path.to_owned(), source }
}
