//! A node's data directories: their owner, their locks, the markers of a clean shutdown, and
//! the place of each partition's log.
//!
//! ```text
//! meta.properties        JSON: version, cluster_id, node_id, directory_id
//! meta.backup            the same with a checksum; each file repairs the other
//! lock                   held with flock while a process uses the directory
//! clean-shutdown         the broker epoch; only between two runs
//! journal-0, journal-1   the write-ahead journal
//! partitions/<topic id>-<index>/
//! set-aside/             data that is kept for a grace period
//! ```
//!
//! Only in the first one, without which a node does not start:
//!
//! ```text
//! metadata/              the metadata log and image
//! partition-directories  which partition is in which directory
//! ```
//!
//! [`DataDir`] is one of them, [`DataDirs`] all of a node.
//!
//! Not its job: the contents of `metadata/` and of a partition's directory.

use crate::checkpoint::{self, CheckpointError};
use crate::vfs::{RealVfs, Vfs, create_dir_durably};
use ottla_proto::{BrokerEpoch, DirectoryId, NodeId, PartitionId, TopicId};
use serde::{Deserialize, Serialize};
use std::fs::{self, File, OpenOptions, TryLockError};
use std::io;
use std::path::{Path, PathBuf};

mod assignments;
mod error;
mod many;
#[cfg(test)]
mod many_tests;
pub mod set_aside;
mod stock;
#[cfg(test)]
mod tests;

pub use error::{DataDirError, LocateError};
pub use many::{DataDirs, DirectoryState, DirectoryStatus, Place, Wanted};

use error::io;

/// Version of the directory layout that this release reads and writes.
const LAYOUT_VERSION: u32 = 1;

const META: &str = "meta.properties";
const META_BACKUP: &str = "meta.backup";
const LOCK: &str = "lock";
const CLEAN_SHUTDOWN: &str = "clean-shutdown";
const METADATA: &str = "metadata";
const PARTITIONS: &str = "partitions";
const DELETED: &str = ".deleted";

/// The owner of a data directory.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Owner {
    pub cluster_id: String,
    pub node_id: NodeId,
}

/// The identity of a data directory, written once when it is formatted.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DirectoryIdentity {
    pub cluster_id: String,
    pub node_id: NodeId,
    /// Unique for each time a directory is formatted.
    pub directory_id: DirectoryId,
}

impl DirectoryIdentity {
    #[must_use]
    pub fn owner(&self) -> Owner {
        Owner { cluster_id: self.cluster_id.clone(), node_id: self.node_id }
    }
}

#[derive(Serialize, Deserialize)]
struct Meta {
    version: u32,
    cluster_id: String,
    node_id: NodeId,
    directory_id: DirectoryId,
}

/// A formatted data directory, locked for this process until dropped.
#[derive(Debug)]
pub struct DataDir {
    path: PathBuf,
    identity: DirectoryIdentity,
    lock: File,
}

impl Drop for DataDir {
    /// Unlocks explicitly: the lock belongs to the open file, of which a child process holds a
    /// copy for a moment while it starts.
    fn drop(&mut self) {
        if let Err(error) = self.lock.unlock() {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "failed to unlock the data directory"
            );
        }
    }
}

impl DataDir {
    /// Formats `path` (created if absent) as a data directory. Durable.
    ///
    /// # Errors
    /// `AlreadyFormatted`, whatever its owner; `Garbage`; `Io`.
    pub fn format(path: &Path, identity: &DirectoryIdentity) -> Result<(), DataDirError> {
        create_dir_durably(&RealVfs, path).map_err(io("create", path))?;
        if let Some(identity) = read_meta(path)? {
            let (path, identity) = (path.to_owned(), Box::new(identity));
            return Err(DataDirError::AlreadyFormatted { path, identity });
        }
        let partitions = path.join(PARTITIONS);
        create_dir_durably(&RealVfs, &partitions).map_err(io("create", &partitions))?;
        let file = path.join(META);
        let text = encode_meta(identity).map_err(io("write", &file))?;
        // Last, because this file makes the directory formatted.
        checkpoint::write_plain_atomically(&RealVfs, &file, text.as_bytes())
            .map_err(io("write", &file))
    }

    /// The identity of `path`, without locking it; `None` if it is not formatted.
    ///
    /// # Errors
    /// `Garbage`, `Io`.
    pub fn identity_at(path: &Path) -> Result<Option<DirectoryIdentity>, DataDirError> {
        read_meta(path)
    }

    /// Locks a formatted directory, and completes interrupted deletions.
    ///
    /// # Errors
    /// `NotFormatted`, `Locked`, `Garbage`, `Io`.
    pub fn open(path: &Path) -> Result<Self, DataDirError> {
        let not_formatted = || DataDirError::NotFormatted { path: path.to_owned() };
        read_meta(path)?.ok_or_else(not_formatted)?;
        let lock_path = path.join(LOCK);
        let lock = OpenOptions::new()
            .write(true)
            .create(true)
            .truncate(false)
            .open(&lock_path)
            .map_err(io("open", &lock_path))?;
        match lock.try_lock() {
            Ok(()) => {}
            Err(TryLockError::WouldBlock) => {
                return Err(DataDirError::Locked { path: path.to_owned() });
            }
            Err(TryLockError::Error(error)) => return Err(io("lock", &lock_path)(error)),
        }
        // Read again, now that the lock keeps other processes from changing it.
        let identity = read_meta(path)?.ok_or_else(not_formatted)?;
        let this = Self { path: path.to_owned(), identity, lock };
        let partitions = this.partitions();
        create_dir_durably(&RealVfs, &partitions).map_err(io("create", &partitions))?;
        this.finish_deletions()?;
        Ok(this)
    }

    /// Rewrites each file of the identity that is missing or differs.
    fn repair_identity(&self) -> io::Result<()> {
        let (text, identity) = (encode_meta(&self.identity)?, Some(&self.identity));
        if read_backup(&self.path).as_ref() != identity {
            checkpoint::write_atomically(&RealVfs, &self.path.join(META_BACKUP), text.as_bytes())?;
        }
        if read_primary(&self.path).ok().flatten().as_ref() != identity {
            tracing::warn!(dir = %self.path.display(), "repairing {META} from {META_BACKUP}");
            checkpoint::write_plain_atomically(&RealVfs, &self.path.join(META), text.as_bytes())?;
        }
        Ok(())
    }

    /// Path of the directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        &self.path
    }

    #[must_use]
    pub fn identity(&self) -> &DirectoryIdentity {
        &self.identity
    }

    /// Directory of the metadata log and image, if this is a node's first data directory.
    #[must_use]
    pub fn metadata_dir(&self) -> PathBuf {
        self.path.join(METADATA)
    }

    /// Directory of a partition's log, whether or not it exists.
    #[must_use]
    pub fn partition_dir(&self, partition: PartitionId) -> PathBuf {
        self.partitions().join(partition.to_string())
    }

    /// The partitions with a directory here, in order.
    ///
    /// # Errors
    /// `Io`.
    pub fn partition_dirs(&self) -> Result<Vec<PartitionId>, DataDirError> {
        let dir = self.partitions();
        let names = RealVfs.list(&dir).map_err(io("list", &dir))?;
        let mut found: Vec<PartitionId> = names.iter().filter_map(|n| partition_of(n)).collect();
        found.sort_unstable();
        Ok(found)
    }

    /// Removes the log of a partition, which must not be open. The removal is durable when
    /// this returns; a crash before that may leave the whole log.
    ///
    /// # Errors
    /// `Io`. A missing log is no error.
    pub fn delete_partition(&self, partition: PartitionId) -> Result<(), DataDirError> {
        let dir = self.partition_dir(partition);
        let mut name = dir.clone().into_os_string();
        name.push(DELETED);
        let doomed = PathBuf::from(name);
        // Left by an attempt that failed.
        remove_all(&doomed)?;
        match fs::rename(&dir, &doomed) {
            Ok(()) => {}
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(io("rename", &dir)(error)),
        }
        self.sync_partitions()?;
        remove_all(&doomed)
    }

    /// The broker epoch of the previous run, if that ended cleanly. Durably deletes the
    /// marker, so that a later crash is recognised as one.
    ///
    /// # Errors
    /// `Io`. An unreadable marker counts as none.
    pub fn take_clean_shutdown(&self) -> Result<Option<BrokerEpoch>, DataDirError> {
        let path = self.path.join(CLEAN_SHUTDOWN);
        let epoch = match checkpoint::read(&RealVfs, &path) {
            Ok(None) => return Ok(None),
            Ok(Some(bytes)) => std::str::from_utf8(&bytes).ok().and_then(|text| text.parse().ok()),
            Err(CheckpointError::Garbage { path, reason }) => {
                tracing::warn!(path = %path.display(), reason, "clean-shutdown marker ignored");
                None
            }
            Err(error) => return Err(error.into()),
        };
        RealVfs.remove_file(&path).map_err(io("remove", &path))?;
        RealVfs.sync_dir(&self.path).map_err(io("sync", &self.path))?;
        Ok(epoch.map(BrokerEpoch))
    }

    /// Durably records that every log was synced and closed in this broker epoch.
    ///
    /// # Errors
    /// `Io`.
    pub fn mark_clean_shutdown(&self, epoch: BrokerEpoch) -> Result<(), DataDirError> {
        let path = self.path.join(CLEAN_SHUTDOWN);
        checkpoint::write_atomically(&RealVfs, &path, epoch.to_string().as_bytes())
            .map_err(io("write", &path))
    }

    fn partitions(&self) -> PathBuf {
        self.path.join(PARTITIONS)
    }

    fn sync_partitions(&self) -> Result<(), DataDirError> {
        let dir = self.partitions();
        RealVfs.sync_dir(&dir).map_err(io("sync", &dir))
    }

    fn finish_deletions(&self) -> Result<(), DataDirError> {
        let dir = self.partitions();
        for name in RealVfs.list(&dir).map_err(io("list", &dir))? {
            if name.strip_suffix(DELETED).and_then(partition_of).is_some() {
                remove_all(&dir.join(name))?;
            }
        }
        Ok(())
    }
}

fn remove_all(dir: &Path) -> Result<(), DataDirError> {
    match fs::remove_dir_all(dir) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(io("remove", dir)(error)),
        _ => Ok(()),
    }
}

/// Parses `<topic uuid>-<index>`, exactly as [`PartitionId`] is displayed.
pub(crate) fn partition_of(name: &str) -> Option<PartitionId> {
    let (topic, index) = name.rsplit_once('-')?;
    let topic: TopicId = topic.parse().ok()?;
    let partition = PartitionId { topic, index: index.parse().ok()? };
    (partition.to_string() == name).then_some(partition)
}

fn encode_meta(identity: &DirectoryIdentity) -> io::Result<String> {
    let DirectoryIdentity { cluster_id, node_id, directory_id } = identity.clone();
    let meta = Meta { version: LAYOUT_VERSION, cluster_id, node_id, directory_id };
    Ok(serde_json::to_string_pretty(&meta)? + "\n")
}

/// The backup takes precedence, because a flipped bit in the other file may still be valid JSON. A
/// directory is blank only if it has neither.
fn read_meta(dir: &Path) -> Result<Option<DirectoryIdentity>, DataDirError> {
    let path = dir.join(META_BACKUP);
    match checkpoint::read(&RealVfs, &path) {
        Ok(Some(bytes)) => decode_meta(&path, &bytes).map(Some),
        Ok(None) => read_primary(dir),
        Err(error) => read_primary(dir)?.ok_or_else(|| error.into()).map(Some),
    }
}

fn read_backup(dir: &Path) -> Option<DirectoryIdentity> {
    let path = dir.join(META_BACKUP);
    decode_meta(&path, &checkpoint::read(&RealVfs, &path).ok()??).ok()
}

fn read_primary(dir: &Path) -> Result<Option<DirectoryIdentity>, DataDirError> {
    let path = dir.join(META);
    checkpoint::read_plain(&RealVfs, &path)?.map(|bytes| decode_meta(&path, &bytes)).transpose()
}

fn decode_meta(path: &Path, bytes: &[u8]) -> Result<DirectoryIdentity, DataDirError> {
    let garbage = |reason: String| DataDirError::Garbage { path: path.to_owned(), reason };
    let meta: Meta = serde_json::from_slice(bytes).map_err(|error| garbage(error.to_string()))?;
    if meta.version != LAYOUT_VERSION {
        let version = meta.version;
        return Err(garbage(format!("layout version {version}, expected {LAYOUT_VERSION}")));
    }
    let Meta { cluster_id, node_id, directory_id, .. } = meta;
    Ok(DirectoryIdentity { cluster_id, node_id, directory_id })
}
