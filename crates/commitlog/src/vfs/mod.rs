//! Access to the disk: a small trait with the few operations that the log needs, an
//! implementation for the operating system, and a simulated one that fails as disks do. All
//! files go through it.
//!
//! Not its job: the contents of files.

mod real;
mod sim;

pub use real::RealVfs;
pub use sim::{Fault, FaultRule, Operation, SimVfs};

use std::io;
use std::path::Path;
use std::sync::Arc;

/// A file system. Paths are compared as given, and are not relative to a working directory.
///
/// Callers may rely on exactly these guarantees:
/// - the bytes and the length of a file survive a power loss once a later
///   [`VfsFile::sync_data`] has returned `Ok`;
/// - the *name* of a new, renamed or removed file survives once a later [`Vfs::sync_dir`] of
///   its directory has returned `Ok`;
/// - a rename is atomic: after a crash the target is the old or the new file;
/// - after a failed sync, what was written since the last successful one may be lost, although
///   it can still be read. Another sync may return `Ok` without having saved it.
pub trait Vfs: Send + Sync {
    /// Opens an existing file for positioned reads and writes.
    ///
    /// # Errors
    /// `NotFound` if there is none; the system's error.
    fn open(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>>;

    /// Opens an existing file for reads. Writes to it fail.
    ///
    /// # Errors
    /// As [`Vfs::open`].
    fn open_read_only(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>>;

    /// Creates an empty file, or truncates the existing one.
    ///
    /// # Errors
    /// The system's error.
    fn create(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>>;

    /// Renames a file within its directory, and replaces an existing file of that name.
    ///
    /// # Errors
    /// The system's error.
    fn rename(&self, from: &Path, to: &Path) -> io::Result<()>;

    /// Gives a file a second name.
    ///
    /// # Errors
    /// `AlreadyExists`; the system's error.
    fn hard_link(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a file.
    ///
    /// # Errors
    /// `NotFound` if there is none; the system's error.
    fn remove_file(&self, path: &Path) -> io::Result<()>;

    /// Moves a directory atomically. The target's parent must exist, and the target must not.
    ///
    /// # Errors
    /// `NotFound`; the system's error.
    fn rename_dir(&self, _from: &Path, _to: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Removes a directory with its contents, not atomically.
    ///
    /// # Errors
    /// `NotFound`; the system's error.
    fn remove_dir_all(&self, _dir: &Path) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Names of the entries of a directory, in no order.
    ///
    /// # Errors
    /// `NotFound` if there is no such directory; the system's error.
    fn list(&self, dir: &Path) -> io::Result<Vec<String>>;

    /// Creates a directory and its missing parents.
    ///
    /// # Errors
    /// The system's error.
    fn create_dir_all(&self, dir: &Path) -> io::Result<()>;

    /// Creates one directory.
    ///
    /// # Errors
    /// `NotFound` if its parent is missing, `AlreadyExists`; the system's error.
    fn create_dir(&self, dir: &Path) -> io::Result<()>;

    /// Makes the names in a directory durable (fsync of the directory).
    ///
    /// # Errors
    /// The system's error.
    fn sync_dir(&self, dir: &Path) -> io::Result<()>;

    /// Free and total space of the file system of a directory; `None` if it has no limit, as
    /// in memory.
    ///
    /// # Errors
    /// The system's error.
    fn space(&self, _dir: &Path) -> io::Result<Option<Space>> {
        Ok(None)
    }
}

/// Space on a file system, in bytes.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Space {
    /// Free space that processes without root privileges may use.
    pub free: u64,
    /// Size of the file system.
    pub total: u64,
}

/// An open file. All access is positioned, so several threads can share one handle.
#[expect(clippy::len_without_is_empty, reason = "nobody asks an open file for that")]
pub trait VfsFile: Send + Sync {
    /// Length in bytes.
    ///
    /// # Errors
    /// The system's error.
    fn len(&self) -> io::Result<u64>;

    /// Appends up to `len` bytes from `offset` on to `into`, and returns how many: fewer than
    /// `len` only at the end of the file.
    ///
    /// # Errors
    /// The system's error; `into` may have grown.
    fn read_at(&self, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<usize>;

    /// Writes all `buffers`, one after another, at `offset`.
    ///
    /// # Errors
    /// The system's error; any part may have been written.
    fn write_all_at(&self, offset: u64, buffers: &[&[u8]]) -> io::Result<()>;

    /// Truncates the file, or extends it with zeros.
    ///
    /// # Errors
    /// The system's error.
    fn set_len(&self, len: u64) -> io::Result<()>;

    /// Extends the file to `len` bytes that occupy space on the disk.
    ///
    /// # Errors
    /// The system's error.
    fn allocate(&self, _len: u64) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Reserves disk space for later writes to `range`, without changing the length.
    /// [`VfsFile::set_len`] frees it.
    ///
    /// # Errors
    /// The system's error.
    fn reserve(&self, _range: std::ops::Range<u64>) -> io::Result<()> {
        Err(io::ErrorKind::Unsupported.into())
    }

    /// Makes bytes and length durable (fdatasync). Never retry a failed call: the second one
    /// may return `Ok` for lost data.
    ///
    /// # Errors
    /// The system's error.
    fn sync_data(&self) -> io::Result<()>;

    /// Drops clean pages from the cache, so that reads return what the disk holds. Best
    /// effort. Data that a failed sync lost can stay readable from the cache, even for a later
    /// process, which must not take it for durable.
    ///
    /// # Errors
    /// The system's error.
    fn drop_clean_cache(&self) -> io::Result<()>;

    /// Starts to write the dirty pages, without waiting. The next sync reports any error. Files that
    /// are started together share one commit of the file system's own journal.
    fn start_writeback(&self) {}

    /// Advises the system that `range` will not be read again soon.
    fn evict(&self, _range: std::ops::Range<u64>) {}
}

/// Creates `dir` and its missing parents, durably.
///
/// # Errors
/// The system's error.
pub fn create_dir_durably(vfs: &dyn Vfs, dir: &Path) -> io::Result<()> {
    let mut missing = Vec::new();
    for ancestor in dir.ancestors() {
        match vfs.list(ancestor) {
            Ok(_) => break,
            Err(error) if error.kind() == io::ErrorKind::NotFound => missing.push(ancestor),
            Err(error) => return Err(error),
        }
    }
    if missing.is_empty() {
        return Ok(());
    }
    vfs.create_dir_all(dir)?;
    for created in missing.iter().rev() {
        match created.parent() {
            Some(parent) if !parent.as_os_str().is_empty() => vfs.sync_dir(parent)?,
            _ => vfs.sync_dir(Path::new("."))?,
        }
    }
    Ok(())
}
