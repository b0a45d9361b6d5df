//! What a path refers to (a file of a log, a log, a data directory, or a directory of
//! several), and whether a process uses it.

use super::files::FileKind;
use super::origin::{Origin, copied_segment};
use crate::checkpoint;
use crate::data_dir::partition_of;
use crate::data_dir::set_aside::SET_ASIDE;
use crate::inspect::verification::Owner;
use crate::vfs::RealVfs;
use std::fs::{self, File, TryLockError};
use std::io;
use std::path::{Path, PathBuf};
use thiserror::Error;

const LOCK: &str = "lock";
const META: &str = "meta.properties";
const CLEAN_SHUTDOWN: &str = "clean-shutdown";
const METADATA: &str = "metadata";
const PARTITIONS: &str = "partitions";

/// Something that can be inspected.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    /// One file of a log.
    File(PathBuf, FileKind),
    /// The directory of one log.
    Log(PathBuf),
    /// A node's data directory.
    DataDir(PathBuf),
}

/// Why a path cannot be inspected.
#[derive(Debug, Error)]
pub enum TargetError {
    /// It does not exist, or cannot be read.
    #[error("{path}: {error}")]
    Io { path: PathBuf, error: io::Error },
    /// It is something else.
    #[error("{path} is neither a file of a log, nor a log, nor a data directory")]
    Unknown { path: PathBuf },
}

fn io(path: &Path) -> impl FnOnce(io::Error) -> TargetError {
    move |error| TargetError::Io { path: path.to_owned(), error }
}

impl Target {
    /// What `path` refers to. Several results for a directory that contains logs, data
    /// directories, or directories with a data directory called `data`, as those of `ottla dev`.
    /// A `set-aside` directory may have none.
    ///
    /// # Errors
    /// It does not exist, cannot be read, or is something else.
    pub fn at(path: &Path) -> Result<Vec<Self>, TargetError> {
        let path = path.canonicalize().map_err(io(path))?;
        if path.is_file() {
            return match copied_segment(&path).map_or_else(|| kind_of(&path), FileKind::Segment) {
                FileKind::Unknown => Err(TargetError::Unknown { path }),
                kind => Ok(vec![Self::File(path, kind)]),
            };
        }
        if let Some(target) = Self::of_dir(&path)? {
            return Ok(vec![target]);
        }
        let mut found = Vec::new();
        for child in children(&path).map_err(io(&path))? {
            if let Some(base) = copied_segment(&child) {
                found.push(Self::File(child, FileKind::Segment(base)));
                continue;
            }
            if !child.is_dir() || Origin::of(&child) == Origin::Removing {
                continue;
            }
            let dir = Some(child.join("data")).filter(|data| is_data_dir(data)).unwrap_or(child);
            let is_partition = dir
                .file_name()
                .and_then(|name| partition_of(name.to_str()?.split('.').next()?))
                .is_some();
            if is_partition || is_data_dir(&dir) {
                found.extend(Self::of_dir(&dir)?);
            }
        }
        if found.is_empty() && !path.ends_with(SET_ASIDE) {
            Err(TargetError::Unknown { path })
        } else {
            Ok(found)
        }
    }

    /// Its file or directory.
    #[must_use]
    pub fn path(&self) -> &Path {
        let (Self::File(path, _) | Self::Log(path) | Self::DataDir(path)) = self;
        path
    }

    fn of_dir(path: &Path) -> Result<Option<Self>, TargetError> {
        if is_data_dir(path) {
            return Ok(Some(Self::DataDir(path.to_owned())));
        }
        // The entry of a partition without records is an empty directory.
        if Origin::of(path) != Origin::InService {
            return Ok(Some(Self::Log(path.to_owned())));
        }
        for entry in fs::read_dir(path).map_err(io(path))? {
            let kind = kind_of(&entry.map_err(io(path))?.path());
            if !matches!(kind, FileKind::Unknown | FileKind::Leftover) {
                return Ok(Some(Self::Log(path.to_owned())));
            }
        }
        Ok(None)
    }
}

fn kind_of(path: &Path) -> FileKind {
    path.file_name().and_then(|name| name.to_str()).map_or(FileKind::Unknown, FileKind::of)
}

pub(super) fn is_data_dir(path: &Path) -> bool {
    path.join(META).is_file() || path.join(PARTITIONS).is_dir()
}

fn children(dir: &Path) -> io::Result<Vec<PathBuf>> {
    let mut found = Vec::new();
    for entry in fs::read_dir(dir)? {
        found.push(entry?.path());
    }
    found.sort_unstable();
    Ok(found)
}

/// The directories of all logs in a data directory, the metadata log first. Partitions that
/// are being deleted are left out.
///
/// # Errors
/// The directory cannot be read.
pub fn logs(data_dir: &Path) -> Result<Vec<PathBuf>, TargetError> {
    let mut found = Vec::new();
    let metadata = data_dir.join(METADATA).join("log");
    if metadata.is_dir() {
        found.push(metadata);
    }
    let partitions = data_dir.join(PARTITIONS);
    if partitions.is_dir() {
        let dirs = children(&partitions).map_err(io(&partitions))?;
        found.extend(dirs.into_iter().filter(|dir| dir.is_dir() && dir.extension().is_none()));
    }
    Ok(found)
}

impl Owner {
    /// Whether a process has the log in `dir` (or the file in it) open, by the lock of the
    /// data directory around it. Takes that lock, shared, for a moment.
    #[must_use]
    pub fn of_log(dir: &Path) -> Self {
        let around = dir.ancestors().skip(1).find(|dir| is_data_dir(dir));
        around.map_or(Self::Unknown, Self::of_data_dir)
    }

    /// Whether a process has a data directory open.
    #[must_use]
    pub fn of_data_dir(dir: &Path) -> Self {
        let locked = File::open(dir.join(LOCK)).is_ok_and(|file| {
            // Closing the file releases the lock.
            matches!(file.try_lock_shared(), Err(TryLockError::WouldBlock))
        });
        if locked {
            return Self::Running;
        }
        match checkpoint::read(&RealVfs, &dir.join(CLEAN_SHUTDOWN)) {
            Ok(Some(_)) => Self::Clean,
            _ => Self::Unknown,
        }
    }
}
