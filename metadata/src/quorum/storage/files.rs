//! Names of the metadata files, and the file operations that startup and the scrubber share.

use crate::quorum::types;
use bytes::Bytes;
use ottla_commitlog::Shared;
use ottla_commitlog::checkpoint::{self, CheckpointError};
use ottla_commitlog::vfs::{Vfs, create_dir_durably};
use serde::Serialize;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

pub(crate) const LOG: &str = "log";
pub(crate) const VOTE: &str = "vote";
pub(crate) const COMMITTED: &str = "committed";
pub(crate) const PURGED: &str = "purged";
pub(crate) const SNAPSHOT: &str = "snapshot";
pub(crate) const IMAGE: &str = "image.sled";
/// A checkpoint of `Witness::admitted_at`, as a little-endian `u64`.
pub(crate) const JOINING: &str = "joining";
/// Exists while `Witness::recovering` is set.
pub(crate) const RECOVERING: &str = "recovering";
pub(crate) const RESTORED: &str = "restored";
const SET_ASIDE: &str = "set-aside";

/// The largest snapshot. Other files are much smaller.
pub(crate) const MAX_FILE_BYTES: u64 = 512 * 1024 * 1024;

/// Above this total, the oldest files that were set aside are deleted.
const MAX_SET_ASIDE_BYTES: u64 = 256 * 1024 * 1024;

/// The location of a node's metadata.
#[derive(Clone)]
pub struct MetadataDir {
    /// What the node's logs share, such as the disk.
    pub shared: Arc<Shared>,
    /// The directory of the Raft log, the snapshot and the applied image; created if absent.
    pub path: PathBuf,
    /// The enclosing data directory, for the files that must survive the loss of `path`.
    pub data_dir: PathBuf,
}

/// The result of reading a file that has a checksum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Stored<T> {
    Missing,
    Corrupt,
    Intact(T),
}

impl<T> Stored<T> {
    pub(crate) fn intact(self) -> Option<T> {
        if let Self::Intact(value) = self { Some(value) } else { None }
    }

    pub(crate) fn is_corrupt(&self) -> bool {
        matches!(self, Self::Corrupt)
    }
}

impl MetadataDir {
    pub(crate) fn vfs(&self) -> &dyn Vfs {
        self.shared.vfs()
    }

    pub(crate) fn join(&self, name: &str) -> PathBuf {
        self.path.join(name)
    }

    pub(crate) fn witness(&self) -> PathBuf {
        self.data_dir.join("quorum-witness")
    }

    /// Creates the directories, and makes every visible name in them durable. The previous process
    /// may have renamed a file without syncing its directory, so a power loss could otherwise
    /// revert a file after startup has acted on it.
    pub(crate) fn make_durable(&self) -> io::Result<()> {
        let log = self.join(LOG);
        create_dir_durably(self.vfs(), &log)?;
        [&self.data_dir, &self.path, &log].into_iter().try_for_each(|dir| self.vfs().sync_dir(dir))
    }

    pub(crate) fn read_checkpoint<T>(
        &self,
        path: &Path,
        decode: impl FnOnce(&[u8]) -> Option<T>,
    ) -> io::Result<Stored<T>> {
        match checkpoint::read(self.vfs(), path) {
            Ok(None) => Ok(Stored::Missing),
            Ok(Some(bytes)) => Ok(decode(&bytes).map_or(Stored::Corrupt, Stored::Intact)),
            Err(CheckpointError::Garbage { .. }) => Ok(Stored::Corrupt),
            Err(CheckpointError::Io { source, .. }) => Err(source),
        }
    }

    pub(crate) fn load<T: serde::de::DeserializeOwned>(&self, name: &str) -> io::Result<Stored<T>> {
        self.read_checkpoint(&self.join(name), |bytes| types::decode(bytes).ok())
    }

    pub(crate) fn store(&self, name: &str, value: &impl Serialize) -> io::Result<()> {
        checkpoint::write_atomically(self.vfs(), &self.join(name), &types::encode(value)?)
    }

    /// Durably removes a file, if it exists.
    pub(crate) fn remove(&self, name: &str) -> io::Result<()> {
        match self.vfs().remove_file(&self.join(name)) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
            _ => self.vfs().sync_dir(&self.path),
        }
    }

    /// Durably copies the files that exist to `set-aside/`, before a repair overwrites them.
    pub(crate) fn set_aside(&self, paths: &[PathBuf]) -> io::Result<()> {
        if paths.is_empty() {
            return Ok(());
        }
        let (vfs, dir) = (self.vfs(), self.join(SET_ASIDE));
        create_dir_durably(vfs, &dir)?;
        let numbered = |name: String| Some((name.split_once('-')?.0.parse::<u32>().ok()?, name));
        let mut older: Vec<_> = vfs.list(&dir)?.into_iter().filter_map(numbered).collect();
        older.sort_unstable();
        let number = older.last().map_or(1, |(number, _)| number.saturating_add(1));
        let mut total = 0;
        for path in paths {
            let (Some(bytes), Some(name)) = (read(vfs, path)?, path.file_name()) else { continue };
            let copy = dir.join(format!("{number:04}-{}.copy", name.display()));
            checkpoint::write_plain_atomically(vfs, &copy, &bytes)?;
            tracing::warn!(copy = %copy.display(), "set aside {}", path.display());
            total += bytes.len() as u64;
        }
        for path in older.iter().rev().map(|(_, name)| dir.join(name)) {
            total += vfs.open_read_only(&path)?.len()?;
            if total > MAX_SET_ASIDE_BYTES {
                tracing::info!("deleting {} to limit the size of its directory", path.display());
                vfs.remove_file(&path)?;
            }
        }
        Ok(())
    }
}

/// Reads a whole file, bypassing the page cache if possible. Returns `None` if it does not exist.
pub(crate) fn read(vfs: &dyn Vfs, path: &Path) -> io::Result<Option<Bytes>> {
    let file = match vfs.open_read_only(path) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        file => file?,
    };
    if let Err(error) = file.drop_clean_cache() {
        tracing::debug!(%error, "reading {} through the page cache", path.display());
    }
    let len = usize::try_from(file.len()?.min(MAX_FILE_BYTES)).map_err(io::Error::other)?;
    let mut bytes = Vec::new();
    file.read_at(0, len, &mut bytes)?;
    Ok(Some(bytes.into()))
}

/// The sorted names in a directory, which may be missing.
pub(crate) fn list(vfs: &dyn Vfs, dir: &Path) -> io::Result<Vec<String>> {
    let mut names = match vfs.list(dir) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Vec::new(),
        names => names?,
    };
    names.sort_unstable();
    Ok(names)
}
