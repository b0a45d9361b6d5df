//! One segment: a file of whole batches, named by its first offset, and the indexes beside it.

use super::index::{INDEX_CHECKSUMS, Index, TXN_CHECKSUMS, TxnIndex};
use super::segment_file::SegmentFile;
use super::walk::{BACKGROUND_CHUNK_BYTES, LOOKUP_CHUNK_BYTES, Walker};
use crate::LogError;
use crate::error::is_transient;
use crate::format::{BatchHeader, check_batch};
use crate::shared::FileCache;
use crate::vfs::{Vfs, VfsFile};
use ottla_proto::Offset;
use parking_lot::Mutex;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// A segment. The log keeps its length, and thereby how much is visible.
pub(super) struct Segment {
    pub(super) base: Offset,
    pub(super) path: PathBuf,
    pub(super) file: SegmentFile,
    pub(super) index: Mutex<Index>,
    pub(super) aborted: Mutex<TxnIndex>,
    /// Concurrent readers share one rebuild of each.
    pub(super) rebuilding_index: Mutex<()>,
    pub(super) rebuilding_aborted: Mutex<()>,
    /// The last stable offset according to the snapshot at `base`; 0 without one.
    pub(super) stable_before: OnceLock<Offset>,
    /// The offset that the segment was last found to reach.
    pub(super) verified_end: AtomicU64,
    /// Whether the file may be from before a compaction or a truncation.
    pub(super) is_outdated: AtomicBool,
    /// Where `Log::salvage` continues, and the generation of the log for which that is valid.
    pub(super) salvaged: Mutex<Option<(u64, Cursor)>>,
}

/// A byte of a segment, and the offset with which a batch must start there.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Cursor {
    pub(crate) position: u64,
    pub(crate) offset: Offset,
}

/// `00000000000000000042.log`
pub(crate) fn log_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.log"))
}

/// Extensions of a segment's index files, which can all be rebuilt from the log.
const INDEXES: [&str; 5] = [INDEX_CHECKSUMS, TXN_CHECKSUMS, "index", "timeindex", "txnindex"];

/// Extension of the file with the producers' state at the segment's start.
const SNAPSHOT: &str = "snapshot";

/// Extension of the empty file that marks a possibly outdated segment until it is replaced.
pub(crate) const UNVERIFIED: &str = "unverified";

/// Removes every file of a segment, the batches last. Files that are gone already are no
/// error. The caller syncs the directory.
pub(super) fn remove_files(vfs: &dyn Vfs, dir: &Path, base: Offset) -> Result<(), LogError> {
    remove_indexes(vfs, dir, base)?;
    remove_with(vfs, dir, base, &[SNAPSHOT, "log"])
}

/// Removes the files that describe only the segment's current batches.
pub(super) fn remove_indexes(vfs: &dyn Vfs, dir: &Path, base: Offset) -> Result<(), LogError> {
    remove_with(vfs, dir, base, &INDEXES)?;
    remove_with(vfs, dir, base, &[UNVERIFIED])
}

fn remove_with(
    vfs: &dyn Vfs,
    dir: &Path,
    base: Offset,
    extensions: &[&str],
) -> Result<(), LogError> {
    let log = log_path(dir, base);
    for path in extensions.iter().map(|extension| log.with_extension(extension)) {
        match vfs.remove_file(&path) {
            Err(error) if error.kind() != io::ErrorKind::NotFound => {
                return Err(LogError::io("remove", &path, error));
            }
            _ => {}
        }
    }
    Ok(())
}

/// The base offset in a segment's file name, if it has that extension.
pub(super) fn base_of(name: &str, extension: &str) -> Option<Offset> {
    let digits = name.strip_suffix(extension)?.strip_suffix('.')?;
    (digits.len() == 20 && digits.bytes().all(|b| b.is_ascii_digit()))
        .then(|| digits.parse().ok())?
}

/// The offsets that name the files with this extension in a directory, in order.
pub(super) fn bases(vfs: &dyn Vfs, dir: &Path, extension: &str) -> Result<Vec<Offset>, LogError> {
    let names = vfs.list(dir).map_err(|error| LogError::io("list", dir, error))?;
    let mut bases: Vec<Offset> = names.iter().filter_map(|name| base_of(name, extension)).collect();
    bases.sort_unstable();
    Ok(bases)
}

impl Segment {
    /// Creates an empty segment, or empties the existing one. The caller syncs the directory.
    pub(super) fn create(vfs: &dyn Vfs, dir: &Path, base: Offset) -> Result<Self, LogError> {
        let path = log_path(dir, base);
        let file = vfs.create(&path).map_err(|error| LogError::io("create", &path, error))?;
        Ok(Self::of_file(dir, base, file))
    }

    /// An empty segment whose file may have another name until it replaces old ones.
    pub(super) fn of_file(dir: &Path, base: Offset, file: Arc<dyn VfsFile>) -> Self {
        Self {
            base,
            path: log_path(dir, base),
            file: SegmentFile::new(file),
            index: Mutex::new(Index::empty()),
            aborted: Mutex::new(TxnIndex::empty()),
            rebuilding_index: Mutex::default(),
            rebuilding_aborted: Mutex::default(),
            stable_before: OnceLock::new(),
            verified_end: AtomicU64::default(),
            is_outdated: AtomicBool::default(),
            salvaged: Mutex::default(),
        }
    }

    /// Opens an existing segment without reading its index.
    pub(super) fn open(vfs: &dyn Vfs, dir: &Path, base: Offset) -> Result<Self, LogError> {
        let path = log_path(dir, base);
        let file = vfs.open(&path).map_err(|error| LogError::io("open", &path, error))?;
        let (index, aborted) = (Mutex::new(Index::unloaded()), Mutex::new(TxnIndex::unloaded()));
        Ok(Self { index, aborted, ..Self::of_file(dir, base, file) })
    }

    /// Lets the cache close the file of a sealed segment.
    pub(super) fn unpin(&self, cache: &Arc<FileCache>) {
        self.file.handle.unpin(cache, &self.path);
    }

    /// Must precede a change of a sealed segment.
    pub(super) fn pin(&self) -> Result<(), LogError> {
        self.file.handle.pin().map_err(|error| LogError::io("open", &self.path, error))
    }

    /// Keeps remaining readers from using the segment's file names, which others may take.
    pub(super) fn retire(&self) {
        self.file.handle.retire();
        self.aborted.lock().detach();
        self.index.lock().detach();
    }

    /// Fails unless `error` is a reason to rebuild an index.
    pub(super) fn check_rebuildable(&self, error: io::Error) -> Result<io::Error, LogError> {
        if is_transient(&error) {
            Err(LogError::io("open an index", &self.path, error))
        } else {
            Ok(error)
        }
    }

    pub(super) fn check_current(&self) -> Result<(), LogError> {
        match self.is_outdated.load(Relaxed) {
            true => {
                Err(LogError::corrupt(&self.path, 0, "it may be an older version of the segment"))
            }
            false => Ok(()),
        }
    }

    pub(super) fn file_len(&self) -> Result<u64, LogError> {
        self.file.len().map_err(|error| LogError::io("stat", &self.path, error))
    }

    /// The first batch whose last offset is at least `target`, among the first `size` bytes.
    pub(super) fn locate(
        &self,
        vfs: &dyn Vfs,
        target: Offset,
        size: u64,
        interval: u32,
    ) -> Result<Option<(BatchHeader, u64)>, LogError> {
        self.locate_exactly(vfs, target, Offset::MAX, size, interval)
    }

    /// The same, but offsets must continue each other from `start` on; below it, batches may
    /// be missing. No CRC covers a batch's base offset: a false one is `Corrupt` only for a
    /// reader of that batch.
    pub(super) fn locate_exactly(
        &self,
        vfs: &dyn Vfs,
        target: Offset,
        start: Offset,
        size: u64,
        interval: u32,
    ) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let mut walker = self.walk_near(vfs, target, size, interval)?;
        let mut next = (walker.position() == 0).then_some(self.base);
        while let Some((header, position)) = walker.next_header()? {
            // The first batch after an index entry agrees with the entry.
            let expected = next.unwrap_or(header.base_offset);
            let follows = (expected..=start.max(expected)).contains(&header.base_offset);
            let first = if follows { header.base_offset } else { expected };
            let after = first + u64::from(header.last_offset_delta) + 1;
            if after > target && !follows {
                let reason = format!("offset {} where {expected} follows", header.base_offset);
                return Err(LogError::corrupt(&self.path, position, reason));
            }
            if after > target {
                return Ok(Some((header, position)));
            }
            next = Some(after);
        }
        Ok(None)
    }

    /// Checks the CRC of the batch at `position`, before its header decides what to delete.
    pub(super) fn verify_batch(&self, position: u64, size: u64) -> Result<(), LogError> {
        let mut walker = self.walk(position, size, LOOKUP_CHUNK_BYTES);
        let bytes = walker.next_batch()?.map_or(&[][..], |batch| batch.bytes);
        check_batch(bytes).map(drop).map_err(|error| LogError::corrupt(&self.path, position, error))
    }

    /// Reads all batches, and checks their offsets.
    pub(super) fn scan(&self, size: u64, log_start: Offset) -> Walker<'_> {
        self.walk(0, size, BACKGROUND_CHUNK_BYTES).checking_offsets(self.base, log_start)
    }

    /// Walks from the batch at `position`.
    pub(super) fn walk(&self, position: u64, size: u64, chunk: usize) -> Walker<'_> {
        Walker::new(&self.path, &self.file, position, size, chunk)
    }
}
