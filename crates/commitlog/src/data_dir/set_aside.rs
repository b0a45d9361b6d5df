//! Data that is kept for a grace period, in `set-aside/<topic id>-<index>.<unix ms>.<kind>/`.

use super::{PARTITIONS, partition_of};
use crate::vfs::{Vfs, create_dir_durably};
use ottla_proto::PartitionId;
use std::fmt::Display;
use std::io::{self, ErrorKind::NotFound};
use std::path::{Path, PathBuf};

pub(crate) const SET_ASIDE: &str = "set-aside";

/// The kind of a whole log. Only these entries return to service.
pub const LOG: &str = "log";

/// The kind of an entry whose removal has started.
pub const REMOVING: &str = "removing";

/// Ordered by age, the oldest first.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Entry {
    pub at_ms: i64,
    pub partition: PartitionId,
    pub kind: String,
    pub data_dir: PathBuf,
}

fn entry_path(data_dir: &Path, partition: impl Display, at_ms: i64, kind: &str) -> PathBuf {
    data_dir.join(SET_ASIDE).join(format!("{partition}.{at_ms}.{kind}"))
}

/// The directory for a tail of the partition in `log_dir`.
pub(crate) fn tail_dir(log_dir: &Path, at_ms: i64) -> PathBuf {
    let data_dir = log_dir.ancestors().take(3).last().unwrap_or(log_dir);
    entry_path(data_dir, log_dir.file_name().unwrap_or_default().display(), at_ms, "tail")
}

fn names(vfs: &dyn Vfs, dir: &Path) -> io::Result<Vec<String>> {
    vfs.list(dir)
        .or_else(|error| if error.kind() == NotFound { Ok(Vec::new()) } else { Err(error) })
}

/// The entries of a data directory, oldest first.
///
/// # Errors
/// The system's error.
pub fn entries(vfs: &dyn Vfs, data_dir: &Path) -> io::Result<Vec<Entry>> {
    let parse = |name: &String| Entry::parse(data_dir, name);
    let mut found: Vec<_> =
        names(vfs, &data_dir.join(SET_ASIDE))?.iter().filter_map(parse).collect();
    found.sort_unstable();
    Ok(found)
}

/// The logs of a data directory that are not set aside.
///
/// # Errors
/// The system's error.
pub fn logs_in_service(vfs: &dyn Vfs, data_dir: &Path) -> io::Result<Vec<PartitionId>> {
    Ok(names(vfs, &data_dir.join(PARTITIONS))?.iter().filter_map(|it| partition_of(it)).collect())
}

impl Entry {
    pub(crate) fn parse(data_dir: &Path, name: &str) -> Option<Self> {
        let (partition, rest) = name.split_once('.')?;
        let (at_ms, kind) = rest.split_once('.')?;
        let (at_ms, partition) = (at_ms.parse().ok()?, partition_of(partition)?);
        Some(Self { at_ms, partition, kind: kind.to_owned(), data_dir: data_dir.to_owned() })
    }

    #[must_use]
    pub fn path(&self) -> PathBuf {
        entry_path(&self.data_dir, self.partition, self.at_ms, &self.kind)
    }

    fn log_path(&self) -> PathBuf {
        self.data_dir.join(PARTITIONS).join(self.partition.to_string())
    }

    /// Durably moves the partition's closed log into this entry.
    ///
    /// # Errors
    /// The system's error.
    pub fn take_log(&self, vfs: &dyn Vfs) -> io::Result<()> {
        create_dir_durably(vfs, &self.data_dir.join(SET_ASIDE))?;
        move_durably(vfs, &self.log_path(), &self.path())
    }

    /// Durably moves the log back.
    ///
    /// # Errors
    /// The system's error.
    pub fn return_log(&self, vfs: &dyn Vfs) -> io::Result<()> {
        move_durably(vfs, &self.path(), &self.log_path())
    }

    /// Renames a log first, so that a part of it never returns to service.
    ///
    /// # Errors
    /// The system's error.
    pub fn remove(&self, vfs: &dyn Vfs) -> io::Result<()> {
        if self.kind != LOG {
            return vfs.remove_dir_all(&self.path());
        }
        let renamed = entry_path(&self.data_dir, self.partition, self.at_ms, REMOVING);
        vfs.rename_dir(&self.path(), &renamed)?;
        vfs.sync_dir(&self.data_dir.join(SET_ASIDE))?;
        vfs.remove_dir_all(&renamed)
    }

    /// The size of its readable files.
    #[must_use]
    pub fn bytes(&self, vfs: &dyn Vfs) -> u64 {
        let dir = self.path();
        let size = |name: &String| vfs.open_read_only(&dir.join(name)).ok()?.len().ok();
        vfs.list(&dir).unwrap_or_default().iter().filter_map(size).sum()
    }
}

fn move_durably(vfs: &dyn Vfs, from: &Path, to: &Path) -> io::Result<()> {
    vfs.rename_dir(from, to)?;
    [to, from].into_iter().filter_map(Path::parent).try_for_each(|dir| vfs.sync_dir(dir))
}
