//! The files that a compaction writes, and that do not count before it has finished.

use crate::LogError;
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::io;
use std::path::{Path, PathBuf};

pub(crate) const CLEANED: &str = ".cleaned";

/// `00000000000000000042.log.cleaned`
pub(super) fn cleaned_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.log{CLEANED}"))
}

/// A file that exists only while a compaction runs.
pub(super) fn temporary_path(dir: &Path, name: &str) -> PathBuf {
    dir.join(format!("{name}{CLEANED}"))
}

/// Removes an unfinished file.
pub(super) fn remove_unfinished(vfs: &dyn Vfs, path: &Path) -> Result<(), LogError> {
    match vfs.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            Err(LogError::io("remove", path, error))
        }
        _ => Ok(()),
    }
}
