//! The link between a data directory and a journal on another volume.
//!
//! The two volumes can be lost, swapped or restored separately. So the data directory records which
//! frames the journal must have. Sequences start at a random value in each run, so they also identify it.

use super::FILE_NAMES;
use crate::LogError;
use crate::checkpoint::{self, CheckpointError};
use crate::vfs::Vfs;
use bytes::Buf as _;
use std::ffi::OsStr;
use std::io::ErrorKind::NotFound;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt as _;
use std::path::{Path, PathBuf};

pub(super) const LINK_FILE: &str = "journal-volume";

pub(super) enum Link {
    Absent,
    Corrupt,
    To {
        /// The journal's directory.
        volume: PathBuf,
        /// The sequences that it must have.
        needed: Range<u64>,
        /// The data directory that wrote the link.
        owner: Option<PathBuf>,
    },
}

impl Link {
    pub(super) fn read(vfs: &dyn Vfs, dir: &Path) -> Result<Self, LogError> {
        let decode = |mut bytes: &[u8]| {
            let needed = bytes.try_get_u64().ok()?..bytes.try_get_u64().ok()?;
            let mut paths = bytes.split(|byte| *byte == 0).map(|it| OsStr::from_bytes(it).into());
            Some(Self::To { volume: paths.next()?, needed, owner: paths.next() })
        };
        match checkpoint::read(vfs, &dir.join(LINK_FILE)) {
            Ok(None) => Ok(Self::Absent),
            Err(CheckpointError::Io { path, source }) => Err(LogError::io("read", &path, source)),
            read => Ok(read.ok().flatten().and_then(|it| decode(&it)).unwrap_or(Self::Corrupt)),
        }
    }

    /// Whether `dir` is a copy of a data directory that still depends on the journal.
    pub(super) fn is_copied(&self, vfs: &dyn Vfs, dir: &Path) -> bool {
        matches!(self, Self::To { owner: Some(owner), .. }
            if owner != dir && !matches!(Self::read(vfs, owner), Ok(Self::Absent)))
    }

    /// Whether a journal with the sequences `found` is the one that the data directory last used.
    pub(super) fn is_satisfied_by(&self, found: Option<&Range<u64>>, is_on_volume: bool) -> bool {
        match (self, found) {
            (Self::Absent, found) => !is_on_volume || found.is_none(),
            (Self::Corrupt, _) => false,
            (Self::To { needed, .. }, None) => needed.is_empty(),
            // A crash while the journal was emptied, or after its first frame.
            (Self::To { needed, .. }, Some(found)) if needed.is_empty() => {
                found.end.wrapping_sub(needed.end) <= 1
            }
            (Self::To { needed, .. }, Some(found)) => {
                found.start <= needed.start && needed.end <= found.end
            }
        }
    }
}

pub(super) fn write_link(
    vfs: &dyn Vfs,
    dir: &Path,
    volume: &Path,
    needed: &Range<u64>,
) -> Result<(), LogError> {
    let bytes = [
        &needed.start.to_be_bytes(),
        &needed.end.to_be_bytes(),
        volume.as_os_str().as_bytes(),
        &[0],
        dir.as_os_str().as_bytes(),
    ];
    let path = dir.join(LINK_FILE);
    checkpoint::write_atomically(vfs, &path, &bytes.concat())
        .map_err(|error| LogError::io("write", &path, error))
}

/// Records that no frame before `end` is needed. On a full disk it removes the link instead, so a crash
/// before the journal is truncated makes the logs suspect.
pub(super) fn release_link(
    vfs: &dyn Vfs,
    dir: &Path,
    volume: &Path,
    end: u64,
) -> Result<(), LogError> {
    match write_link(vfs, dir, volume, &(end..end)) {
        Err(LogError::DiskFull { .. }) => remove_link(vfs, dir),
        written => written,
    }
}

pub(super) fn remove_link(vfs: &dyn Vfs, dir: &Path) -> Result<(), LogError> {
    let path = dir.join(LINK_FILE);
    match vfs.remove_file(&path).and_then(|()| vfs.sync_dir(dir)) {
        Err(error) if error.kind() != NotFound => Err(LogError::io("remove", &path, error)),
        _ => Ok(()),
    }
}

/// The directory of the journal to replay. The volume may have been added to the configuration, removed
/// from it, or mounted elsewhere.
pub(super) fn locate<'a>(
    vfs: &dyn Vfs,
    dir: &'a Path,
    link: &'a Link,
    configured: Option<&'a Path>,
) -> &'a Path {
    // The replay reports any other error.
    let is_used = |dir: &&Path| {
        FILE_NAMES.iter().any(|name| {
            match vfs.open_read_only(&dir.join(name)).and_then(|it| it.len()) {
                Ok(len) => len > 0,
                Err(error) => error.kind() != NotFound,
            }
        })
    };
    match link {
        Link::To { volume, .. } => configured.filter(is_used).unwrap_or(volume),
        Link::Absent | Link::Corrupt => configured.filter(|_| !is_used(&dir)).unwrap_or(dir),
    }
}
