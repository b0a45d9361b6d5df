//! Evidence that a replica's files were damaged or replaced.
//!
//! Recovery makes the files consistent again, which would hide the evidence from the next start. So
//! a marker stays in the log's directory until the replica has caught up with the others.

use super::Log;
use super::epochs::Epochs;
use super::opening::{Opening, read_epochs};
use super::segment::Segment;
use crate::LogError;
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::io::ErrorKind::NotFound;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) const SUSPECT_FILE: &str = "suspect";

/// Followers diverge in the last epochs. The scrubber checks the older ones.
const CHECKED_BOUNDARIES: usize = 2;

pub(super) fn write_marker(vfs: &dyn Vfs, dir: &Path, reason: &str) -> Result<(), LogError> {
    tracing::warn!(dir = %dir.display(), reason, "REPLICA_SUSPECT: this log may have lost records");
    let path = dir.join(SUSPECT_FILE);
    let written = vfs.create(&path).and_then(|_| vfs.sync_dir(dir));
    written.map_err(|error| LogError::io("create", &path, error))
}

/// Puts an empty segment in the place of lost first ones, so that their records count as damaged.
/// A higher log start would make the other replicas delete them too.
pub(super) fn keep_lost_start(
    vfs: &dyn Vfs,
    dir: &Path,
    recorded: Option<Offset>,
    bases: &mut Vec<Offset>,
) -> Result<(), LogError> {
    let Some(&first) = bases.first().filter(|first| **first > recorded.unwrap_or(0)) else {
        return Ok(());
    };
    let by_epochs = read_epochs(vfs, dir)?.and_then(|epochs| Some(epochs.iter().next()?.1));
    let start = recorded.max(by_epochs).unwrap_or(0);
    if start < first {
        write_marker(vfs, dir, "its first segment is missing")?;
        Segment::create(vfs, dir, start)?;
        bases.insert(0, start);
    }
    Ok(())
}

impl Opening<'_> {
    /// Whether the readable batches on both sides of the last changes of epoch agree with `epochs`.
    pub(super) fn confirms_last_boundaries(&self, epochs: &Epochs, end: Offset) -> bool {
        let boundaries = epochs.iter().skip(epochs.len().saturating_sub(CHECKED_BOUNDARIES).max(1));
        let offsets = boundaries.flat_map(|(_, start)| [start - 1, start]);
        offsets.filter(|offset| (self.start..end).contains(offset)).all(|offset| {
            let slot = self.slots.iter().rfind(|slot| slot.segment.base <= offset);
            let interval = self.config.index_interval_bytes;
            let found =
                slot.and_then(|it| it.segment.locate(self.vfs, offset, it.size, interval).ok()?);
            found.is_none_or(|(header, _)| epochs.epoch_of(offset) == Some(header.leader_epoch))
        })
    }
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

    /// Removes the mark, once the replica is in sync again.
    ///
    /// # Errors
    /// `Io`.
    pub fn clear_suspicion(&self) -> Result<(), LogError> {
        let path = self.dir.join(SUSPECT_FILE);
        match self.vfs().remove_file(&path).and_then(|()| self.vfs().sync_dir(&self.dir)) {
            Err(error) if error.kind() != NotFound => Err(LogError::io("remove", &path, error)),
            _ => {
                self.is_suspect.store(false, Relaxed);
                Ok(())
            }
        }
    }

    pub(super) fn load_suspicion(&self) -> Result<(), LogError> {
        let names =
            self.vfs().list(&self.dir).map_err(|error| LogError::io("list", &self.dir, error))?;
        self.is_suspect.store(names.iter().any(|name| name == SUSPECT_FILE), Relaxed);
        Ok(())
    }
}
