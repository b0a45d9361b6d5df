//! One segment: a file of whole batches, named by its first offset, and the indexes beside it.

use super::index::{self, Index, TimeEntry};
use super::segment_file::SegmentFile;
use super::txn_index::TxnIndex;
use super::walk::{BACKGROUND_CHUNK_BYTES, HEADERS_CHUNK_BYTES, LOOKUP_CHUNK_BYTES, Walker};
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

/// The result of a walk that notes index entries.
#[derive(Default)]
struct Noted {
    last: Option<BatchHeader>,
    last_position: u64,
    odd: Option<Odd>,
}

/// The first batch whose offsets do not continue the previous ones.
struct Odd {
    position: u64,
    base: Offset,
    expected: Offset,
}

/// `00000000000000000042.log`
pub(crate) fn log_path(dir: &Path, base: Offset) -> PathBuf {
    dir.join(format!("{base:020}.log"))
}

/// Extensions of a segment's index files, which have the name of its `.log`: offset index,
/// time index, aborted transactions. All can be rebuilt from the log.
const INDEXES: [&str; 4] = ["index", "timeindex", "txnindex", "txncrc"];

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
        let path = log_path(dir, base);
        let index = Mutex::new(Index::empty(&path));
        let aborted = Mutex::new(TxnIndex::empty(&path));
        let (stable_before, verified_end, is_outdated, salvaged) = Default::default();
        let file = SegmentFile::new(file);
        Self {
            base,
            path,
            file,
            index,
            aborted,
            stable_before,
            verified_end,
            is_outdated,
            salvaged,
        }
    }

    /// Opens an existing segment without reading its index.
    pub(super) fn open(vfs: &dyn Vfs, dir: &Path, base: Offset) -> Result<Self, LogError> {
        let path = log_path(dir, base);
        let file = vfs.open(&path).map_err(|error| LogError::io("open", &path, error))?;
        let index = Mutex::new(Index::on_disk(&path));
        let aborted = Mutex::new(TxnIndex::on_disk(&path));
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

    /// A walk that begins shortly before `target`, at a valid index entry.
    pub(super) fn walk_near(
        &self,
        vfs: &dyn Vfs,
        target: Offset,
        size: u64,
        interval: u32,
    ) -> Result<Walker<'_>, LogError> {
        let relative = u32::try_from(target.saturating_sub(self.base)).unwrap_or(u32::MAX);
        match index::floor(&self.index, vfs, relative) {
            Ok(None) => return Ok(self.walk(0, size, LOOKUP_CHUNK_BYTES)),
            Ok(Some(entry)) => {
                let position = u64::from(entry.position);
                // The entry is beyond the end if a truncation has overtaken this reader, which
                // will notice that and retry.
                if position >= size {
                    return Ok(self.walk(0, size, LOOKUP_CHUNK_BYTES));
                }
                let mut walker = self.walk(position, size, LOOKUP_CHUNK_BYTES);
                if let Ok(Some(header)) = walker.peek()
                    && header.last_offset() == self.base + u64::from(entry.relative)
                {
                    return Ok(walker);
                }
                tracing::warn!(path = %self.path.display(), position, "index entry does not match");
            }
            Err(error) => {
                let error = self.check_rebuildable(error)?;
                tracing::warn!(path = %self.path.display(), %error, "index cannot be used");
            }
        }
        self.rebuild(vfs, &mut self.index.lock(), size, interval)?;
        let entry = index::floor(&self.index, vfs, relative).ok().flatten();
        let from = entry.map_or(0, |entry| u64::from(entry.position));
        Ok(self.walk(from, size, LOOKUP_CHUNK_BYTES))
    }

    /// Rebuilds the indexes from the batch headers.
    pub(super) fn rebuild(
        &self,
        vfs: &dyn Vfs,
        index: &mut Index,
        size: u64,
        interval: u32,
    ) -> Result<(), LogError> {
        tracing::info!(path = %self.path.display(), "rebuilding the indexes");
        // The segment may have grown since the caller looked.
        let size = size.max(index.size);
        let mut rebuilt = Index::empty(&self.path);
        self.note_from(&mut rebuilt, 0, size, interval)?;
        rebuilt.detached = index.detached;
        *index = rebuilt;
        if !index.detached {
            self.report_index_write(index.write_whole(vfs));
        }
        Ok(())
    }

    /// An index is derived data, so a failed write costs only a rebuild.
    pub(super) fn report_index_write(&self, written: io::Result<()>) {
        if let Err(error) = written {
            tracing::warn!(path = %self.path.display(), %error, "failed to write the index");
        }
    }

    /// Writes and returns the active segment's indexes. Rebuilds them if a file was removed.
    pub(super) fn write_index(
        &self,
        vfs: &dyn Vfs,
        interval: u32,
    ) -> io::Result<[Arc<dyn VfsFile>; 2]> {
        let mut index = self.index.lock();
        match index.write(vfs) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => {
                self.rebuild(vfs, &mut index, 0, interval).map_err(io::Error::other)?;
                index.write(vfs)
            }
            written => written,
        }
    }

    /// Limits the memory of the active segment's indexes.
    pub(super) fn flush_index_if_due(&self, vfs: &dyn Vfs) {
        let mut index = self.index.lock();
        // The write that seals the segment reports a lasting error.
        if index.is_flush_due()
            && let Err(error) = index.flush(vfs)
        {
            tracing::debug!(path = %self.path.display(), %error, "failed to write the index");
        }
    }

    /// Notes the batches from `position` to `size` in `index`. No CRC covers their offsets,
    /// and a false index entry would agree with its batch. So a batch that skips offsets,
    /// which is valid below the log start, is noted only if the next one continues it. A batch
    /// that repeats offsets is not noted.
    fn note_from(
        &self,
        index: &mut Index,
        position: u64,
        size: u64,
        interval: u32,
    ) -> Result<Noted, LogError> {
        let mut noted = Noted::default();
        let mut walker = self.walk(position, size, HEADERS_CHUNK_BYTES);
        let mut next = (position == 0).then_some(self.base);
        let mut doubtful: Option<(BatchHeader, u64)> = None;
        while let Some((header, position)) = walker.next_header()? {
            let base = header.base_offset;
            if let Some((before, at)) = doubtful.take()
                && before.next_offset() == base
            {
                index.note(self.base, &before, at, interval);
                next = Some(base);
            } else if let Some((before, end)) = noted.last.zip(next)
                && before.next_offset() != end
                && let Ok(relative) = u32::try_from((end - 1).saturating_sub(self.base))
            {
                // Retention still needs the timestamp of a batch with a false offset.
                index.note_timestamp(TimeEntry { timestamp: before.max_timestamp, relative });
            }
            let expected = next.unwrap_or(base);
            if expected == base {
                index.note(self.base, &header, position, interval);
            } else {
                noted.odd.get_or_insert(Odd { position, base, expected });
                doubtful = (base > expected).then_some((header, position));
            }
            next = Some(expected + u64::from(header.last_offset_delta) + 1);
            (noted.last, noted.last_position) = (Some(header), position);
        }
        if let Some((last, at)) = doubtful {
            index.note(self.base, &last, at, interval);
        }
        Ok(noted)
    }

    /// The last batch's header, by the index and a short walk; `None` for an empty segment.
    /// The walk must end exactly at `size`, and offsets must continue each other from the log
    /// start on. Prepares the indexes for appends.
    pub(super) fn tail(
        &self,
        vfs: &dyn Vfs,
        start: Offset,
        size: u64,
        interval: u32,
    ) -> Result<Option<BatchHeader>, LogError> {
        let loaded = self.index.lock().load(vfs, size);
        let noted = self.resume_index(vfs, loaded, size, interval)?;
        match noted.odd {
            Some(Odd { position, base, expected }) if !(expected..=start).contains(&base) => {
                let reason = format!("offset {base} where {expected} follows");
                Err(LogError::corrupt(&self.path, position, reason))
            }
            _ => {
                self.check_last(&noted, size)?;
                Ok(noted.last)
            }
        }
    }

    /// The last batch decides where the log ends. If the number of its records does not
    /// confirm its last offset, its CRC must.
    fn check_last(&self, noted: &Noted, size: u64) -> Result<(), LogError> {
        if let Some(last) = noted.last
            && last.record_count != last.last_offset_delta + 1
            && let Some(batch) =
                self.walk(noted.last_position, size, HEADERS_CHUNK_BYTES).next_batch()?
        {
            check_batch(batch.bytes)
                .map_err(|error| LogError::corrupt(&self.path, noted.last_position, error))?;
        }
        Ok(())
    }

    /// Notes the batches after the last index entry, or all if the indexes are invalid.
    fn resume_index(
        &self,
        vfs: &dyn Vfs,
        loaded: io::Result<()>,
        size: u64,
        interval: u32,
    ) -> Result<Noted, LogError> {
        let is_valid = match loaded {
            Ok(()) => self.entries_hold(vfs, size, interval)?,
            Err(error) => self.check_rebuildable(error).map(|_| false)?,
        };
        let mut index = self.index.lock();
        if !is_valid {
            *index = Index::empty(&self.path);
        }
        let from = index.last().0.map_or(0, |entry| u64::from(entry.position));
        let entries = index.len();
        let noted = self.note_from(&mut index, from, size, interval);
        index.is_backfilled |= index.len() > entries;
        noted
    }

    /// Whether the last index entries agree with the batches.
    fn entries_hold(&self, vfs: &dyn Vfs, size: u64, interval: u32) -> Result<bool, LogError> {
        let (last, largest) = self.index.lock().last();
        if let Some(entry) = last {
            let at = u64::from(entry.position);
            let found = self.walk(at, size, LOOKUP_CHUNK_BYTES).next_header();
            let ends = found.ok().flatten().map(|(header, _)| header.last_offset());
            if ends != Some(self.base + u64::from(entry.relative)) {
                return Ok(false);
            }
        }
        match largest {
            Some(entry) => self.agrees(vfs, entry, size, interval),
            // The largest timestamp is noted with every offset entry.
            None => Ok(last.is_none()),
        }
    }

    /// Writes the indexes of a finished segment. Called before the next segment has a name, so
    /// that an index file of a finished segment is whole or missing.
    pub(super) fn finish_index(&self, vfs: &dyn Vfs) {
        self.report_index_write(self.index.lock().write_whole(vfs));
    }

    /// Removes the index entries of batches at or after `position`. The batches before it end
    /// below `end`. Returns the last of them.
    pub(super) fn truncate_index(
        &self,
        vfs: &dyn Vfs,
        position: u64,
        end: Offset,
        interval: u32,
    ) -> Result<Option<BatchHeader>, LogError> {
        let relative = if position == 0 { 0 } else { end.saturating_sub(self.base) };
        let truncated = self.index.lock().truncate(vfs, position, relative);
        // Even after a transient error, the old entries must not stay in use.
        self.resume_index(vfs, truncated.map_err(|error| error.kind().into()), position, interval)
            .map(|noted| noted.last)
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
