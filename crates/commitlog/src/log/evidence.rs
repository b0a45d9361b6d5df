//! Evidence that a replica's files were damaged or replaced.
//!
//! Recovery makes the files consistent again, which would hide the evidence from the next start. So
//! a marker stays in the log's directory until the replica has caught up with the others.

use super::Log;
use crate::LogError;
use crate::vfs::Vfs;
use std::io::ErrorKind::NotFound;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) const SUSPECT_FILE: &str = "suspect";
pub(crate) const PRODUCERS_LOST_FILE: &str = "producers-lost";

/// Accompanies [`SUSPECT_FILE`] if the evidence concerns the end of the log, which no repair restores.
pub(crate) const TAIL_LOST_FILE: &str = "tail-lost";

pub(super) fn write_tail_marker(vfs: &dyn Vfs, dir: &Path, reason: &str) -> Result<(), LogError> {
    create(vfs, dir, TAIL_LOST_FILE)?;
    write_marker(vfs, dir, reason)
}

pub(super) fn write_marker(vfs: &dyn Vfs, dir: &Path, reason: &str) -> Result<(), LogError> {
    tracing::warn!(dir = %dir.display(), reason, "REPLICA_SUSPECT: this log may have lost records");
    create(vfs, dir, SUSPECT_FILE)
}

pub(super) fn create(vfs: &dyn Vfs, dir: &Path, name: &str) -> Result<(), LogError> {
    let path = dir.join(name);
    let written = vfs.create(&path).and_then(|_| vfs.sync_dir(dir));
    written.map_err(|error| LogError::io("create", &path, error))
}

impl Log {
    /// Whether the log may lack records that it had acknowledged.
    #[must_use]
    pub fn is_suspect(&self) -> bool {
        self.is_suspect.load(Relaxed)
    }

    /// Marks the log as suspect.
    ///
    /// # Errors
    /// `Io`, `DiskFull`: the mark holds only until the log is closed.
    pub fn mark_suspect(&self, reason: &str) -> Result<(), LogError> {
        self.is_suspect.store(true, Relaxed);
        self.anchor(&mut self.writer.lock())?;
        write_marker(self.vfs(), &self.dir, reason)
    }

    /// Whether the log may end before records that it had acknowledged.
    #[must_use]
    pub fn has_lost_tail(&self) -> bool {
        self.is_suspect() && self.has_lost_tail.load(Relaxed)
    }

    /// Marks the log as suspect because of where it ends.
    ///
    /// # Errors
    /// As [`mark_suspect`](Self::mark_suspect).
    pub fn mark_tail_lost(&self, reason: &str) -> Result<(), LogError> {
        self.has_lost_tail.store(true, Relaxed);
        self.mark_suspect(reason)?;
        create(self.vfs(), &self.dir, TAIL_LOST_FILE)
    }

    /// Removes the marks, once the replica is in sync again.
    ///
    /// # Errors
    /// `Io`.
    pub fn clear_suspicion(&self) -> Result<(), LogError> {
        self.remove_durably(TAIL_LOST_FILE)?;
        self.has_lost_tail.store(false, Relaxed);
        self.remove_durably(SUSPECT_FILE)?;
        self.is_suspect.store(false, Relaxed);
        Ok(())
    }

    pub(super) fn remove_durably(&self, name: &str) -> Result<(), LogError> {
        let path = self.dir.join(name);
        match self.vfs().remove_file(&path).and_then(|()| self.vfs().sync_dir(&self.dir)) {
            Err(error) if error.kind() != NotFound => Err(LogError::io("remove", &path, error)),
            _ => Ok(()),
        }
    }

    pub(super) fn load_markers(&self) -> Result<(), LogError> {
        let names =
            self.vfs().list(&self.dir).map_err(|error| LogError::io("list", &self.dir, error))?;
        self.is_suspect.store(names.iter().any(|name| name == SUSPECT_FILE), Relaxed);
        self.has_lost_tail.store(names.iter().any(|name| name == TAIL_LOST_FILE), Relaxed);
        self.has_lost_producers
            .store(names.iter().any(|name| name == PRODUCERS_LOST_FILE), Relaxed);
        self.load_unverified(&names);
        Ok(())
    }
}
