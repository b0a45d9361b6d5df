//! The purge horizon: the offset below which a log may lack tombstones and transaction markers.
//!
//! The log has none of the records that those deleted or aborted. An older copy may have some, so it
//! cannot be continued with this log's batches below the horizon.

use crate::LogError;
use crate::checkpoint::{self, CheckpointError};
use crate::log::Log;
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::path::Path;

pub(crate) const HORIZON_FILE: &str = "purge-horizon";

pub(in crate::log) fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Offset>, LogError> {
    match checkpoint::read(vfs, &dir.join(HORIZON_FILE)) {
        Ok(bytes) => Ok(bytes.and_then(|bytes| std::str::from_utf8(&bytes).ok()?.parse().ok())),
        Err(CheckpointError::Garbage { .. }) => Ok(None),
        Err(CheckpointError::Io { path, source }) => Err(LogError::io("read", &path, source)),
    }
}

pub(super) fn write(vfs: &dyn Vfs, dir: &Path, horizon: Offset) -> Result<(), LogError> {
    let path = dir.join(HORIZON_FILE);
    checkpoint::write_atomically(vfs, &path, horizon.to_string().as_bytes())
        .map_err(|error| LogError::io("write", &path, error))
}

impl Log {
    /// The offset below which tombstones and markers may be missing. Without its file, that is
    /// everything that was compacted. It exceeds the log end while a new replica copies its leader.
    #[must_use]
    pub fn purge_horizon(&self) -> Offset {
        if !self.config.read().tracks_purges {
            return 0;
        }
        let state = self.state.read();
        state.purge_horizon.unwrap_or(state.clean_to)
    }

    /// The offset below which tombstones and markers have taken effect.
    #[must_use]
    pub fn compacted_to(&self) -> Offset {
        let horizon = self.purge_horizon();
        horizon.max(self.state.read().clean_to)
    }

    /// Durably changes the purge horizon.
    ///
    /// # Errors
    /// `DiskFull`, `Io` (offline now).
    pub fn update_purge_horizon(&self, update: impl Fn(Offset) -> Offset) -> Result<(), LogError> {
        let current = self.purge_horizon();
        if update(current) == current {
            return Ok(());
        }
        self.anchor(&mut self.writer.lock())?;
        let _shape = self.shape.lock();
        self.store_horizon(update(self.purge_horizon()))
    }

    /// The caller holds `shape`.
    pub(super) fn store_horizon(&self, horizon: Offset) -> Result<(), LogError> {
        if self.config().tracks_purges && self.state.read().purge_horizon != Some(horizon) {
            write(self.vfs(), &self.dir, horizon)
                .map_err(|error| self.offline_unless_full(error))?;
            self.state.write().purge_horizon = Some(horizon);
        }
        Ok(())
    }
}
