//! Shows segments together with their newest records, which a running or killed node has only in its
//! journal.

use super::target::is_data_dir;
use crate::LogError;
use crate::log::journal::{Tails, tails};
use crate::log::segment_file::SegmentFile;
use crate::vfs::{RealVfs, Vfs, VfsFile};
use std::io::{self, ErrorKind::ReadOnlyFilesystem};
use std::path::Path;
use std::sync::Arc;

/// A read-only view of the file system. The default one shows files as they are.
#[derive(Default)]
pub struct JournaledVfs(Tails);

impl JournaledVfs {
    /// Reads the journal of the data directory that contains `path`, if there is one.
    ///
    /// # Errors
    /// `Io`.
    pub fn around(path: &Path) -> Result<Self, LogError> {
        let dir = path.ancestors().find(|dir| is_data_dir(dir));
        dir.map_or_else(|| Ok(Self::default()), |dir| tails(&RealVfs, dir).map(Self))
    }

    /// Whether a corrupt frame hides a part of the journal.
    #[must_use]
    pub fn is_corrupt(&self) -> bool {
        self.0.is_corrupt
    }

    /// The bytes that a segment lacked when the journal was read.
    #[must_use]
    pub fn tail(&self, segment: &Path) -> &[u8] {
        self.0.segments.get(segment).map_or(&[], |(_, tail)| tail)
    }
}

impl Vfs for JournaledVfs {
    fn open_read_only(&self, path: &Path) -> io::Result<Arc<dyn VfsFile>> {
        let file = RealVfs.open_read_only(path)?;
        Ok(match self.0.segments.get(path) {
            // A running node may have written the tail since, or truncated the log.
            Some((start, tail)) if (*start..start + tail.len() as u64).contains(&file.len()?) => {
                Arc::new(SegmentFile::with_tail(file, *start, tail.clone()))
            }
            _ => file,
        })
    }

    fn list(&self, dir: &Path) -> io::Result<Vec<String>> {
        RealVfs.list(dir)
    }

    fn open(&self, _: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Err(ReadOnlyFilesystem.into())
    }

    fn create(&self, _: &Path) -> io::Result<Arc<dyn VfsFile>> {
        Err(ReadOnlyFilesystem.into())
    }

    fn rename(&self, _: &Path, _: &Path) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn remove_file(&self, _: &Path) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn create_dir_all(&self, _: &Path) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn create_dir(&self, _: &Path) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }

    fn sync_dir(&self, _: &Path) -> io::Result<()> {
        Err(ReadOnlyFilesystem.into())
    }
}
