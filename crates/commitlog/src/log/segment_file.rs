//! A segment's file, with a write cache for its end.
//!
//! Small appends are durable through the journal, so they can wait in memory and reach the file in
//! one write. Readers see them as part of the file, and every other change or sync writes them first.
//!
//! Only bytes whose disk space is reserved are cached: a disk that fills up must not prevent the
//! write of records that are already acknowledged.

use crate::shared::{CachedFile, Run, WriteCacheBudget};
use crate::vfs::VfsFile;
use bytes::Bytes;
use parking_lot::Mutex;
use std::io;
use std::sync::Arc;

/// Space is reserved ahead by a multiple of the size of the file, within bounds.
const RESERVED_MULTIPLE: u64 = 4;
const MIN_RESERVED_BYTES: u64 = 16 * 1024;
const MAX_RESERVED_BYTES: u64 = 1024 * 1024;

pub(crate) struct SegmentFile {
    pub(super) handle: Arc<CachedFile>,
    /// Orders write-backs, reservations and truncations.
    io: Mutex<()>,
    /// Never held during I/O.
    cache: Mutex<Cache>,
}

#[derive(Default)]
struct Cache {
    /// The position of the first chunk.
    start: u64,
    chunks: Vec<Bytes>,
    /// The memory that `budget` is charged for.
    cost: usize,
    budget: Option<Arc<WriteCacheBudget>>,
    /// The end of the reserved space.
    reserved: u64,
    /// An append was not cached for lack of reserved space.
    lacks_space: bool,
}

impl Cache {
    fn release(&mut self, cost: usize) {
        self.cost -= cost;
        if let Some(budget) = &self.budget {
            budget.release(cost);
        }
    }
}

impl Drop for Cache {
    fn drop(&mut self) {
        self.release(self.cost);
    }
}

impl SegmentFile {
    pub(super) fn new(file: Arc<dyn VfsFile>) -> Self {
        Self { handle: CachedFile::pinned(file), io: Mutex::default(), cache: Mutex::default() }
    }

    /// A file that continues with `tail` at `start`.
    pub(crate) fn with_tail(file: Arc<dyn VfsFile>, start: u64, tail: Bytes) -> Self {
        let mut this = Self::new(file);
        let cache = this.cache.get_mut();
        (cache.start, cache.chunks) = (start, vec![tail]);
        this
    }

    /// Whether space is reserved up to `end`. If not, [`Self::reserve_if_needed`] reserves more.
    pub(super) fn has_space(&self, end: u64) -> bool {
        let mut cache = self.cache.lock();
        cache.lacks_space = end > cache.reserved;
        !cache.lacks_space
    }

    /// Appends at `position`, the end of the file, without I/O.
    pub(super) fn cache(&self, position: u64, runs: &[Run], budget: &Arc<WriteCacheBudget>) {
        let mut cache = self.cache.lock();
        if cache.chunks.is_empty() {
            cache.start = position;
        }
        cache.chunks.extend(runs.iter().map(|run| run.bytes.clone()));
        let cost = runs.iter().map(Run::memory).sum();
        cache.cost += cost;
        cache.budget.get_or_insert_with(|| Arc::clone(budget)).charge(cost);
    }

    /// The position from which bytes are only in the cache.
    pub(super) fn cached_from(&self) -> Option<u64> {
        let cache = self.cache.lock();
        (!cache.chunks.is_empty()).then_some(cache.start)
    }

    /// Writes the cached bytes, and reserves space for more, up to a file size of `limit`.
    pub(super) fn write_back(&self, limit: u64) -> io::Result<()> {
        let _io = self.io.lock();
        if let Some(end) = self.write_cached()? {
            self.reserve_after(end, limit);
        }
        Ok(())
    }

    pub(super) fn reserve_if_needed(&self, end: u64, limit: u64) {
        if std::mem::take(&mut self.cache.lock().lacks_space) {
            let _io = self.io.lock();
            self.reserve_after(end, limit);
        }
    }

    /// Writes the cached bytes, and frees the space beyond them. No append may be in progress.
    /// `may_inherit`: a process that crashed may have reserved space too.
    pub(super) fn release_space(&self, may_inherit: bool) -> io::Result<()> {
        if self.cache.lock().reserved == 0 && !may_inherit {
            return Ok(());
        }
        self.write_back(0)?;
        self.set_len(self.handle.get()?.len()?)
    }

    /// The caller holds `io`. After a failure, appends bypass the cache and report any error.
    fn reserve_after(&self, end: u64, limit: u64) {
        let ahead = (RESERVED_MULTIPLE * end).clamp(MIN_RESERVED_BYTES, MAX_RESERVED_BYTES);
        let (from, to) = (self.cache.lock().reserved.max(end), limit.min(end + ahead));
        if from < to.min(end + ahead / 2)
            && self.handle.get().and_then(|it| it.reserve(from..to)).is_ok()
        {
            self.cache.lock().reserved = to;
        }
    }

    /// Returns the end of the written bytes, if there were any. The caller holds `io`.
    fn write_cached(&self) -> io::Result<Option<u64>> {
        let (start, chunks, cost) = {
            let cache = self.cache.lock();
            (cache.start, cache.chunks.clone(), cache.cost)
        };
        if chunks.is_empty() {
            return Ok(None);
        }
        let buffers: Vec<&[u8]> = chunks.iter().map(|chunk| &chunk[..]).collect();
        self.handle.get()?.write_all_at(start, &buffers)?;
        let mut cache = self.cache.lock();
        cache.chunks = cache.chunks.split_off(chunks.len());
        cache.start += total_len(&chunks);
        cache.release(cost);
        Ok(Some(cache.start))
    }
}

fn total_len(chunks: &[Bytes]) -> u64 {
    chunks.iter().map(|chunk| chunk.len() as u64).sum()
}

impl VfsFile for SegmentFile {
    fn len(&self) -> io::Result<u64> {
        let cache = self.cache.lock();
        if !cache.chunks.is_empty() {
            return Ok(cache.start + total_len(&cache.chunks));
        }
        drop(cache);
        self.handle.get()?.len()
    }

    fn read_at(&self, offset: u64, len: usize, into: &mut Vec<u8>) -> io::Result<usize> {
        let end = offset.saturating_add(len as u64);
        let (mut cached, mut from_file) = (Vec::new(), len);
        {
            let cache = self.cache.lock();
            let mut position = cache.start;
            for chunk in &cache.chunks {
                if position >= end {
                    break;
                }
                from_file = cache.start.saturating_sub(offset) as usize;
                let within = |at: u64| at.saturating_sub(position).min(chunk.len() as u64) as usize;
                cached.extend(
                    Some(chunk.slice(within(offset)..within(end))).filter(|it| !it.is_empty()),
                );
                position += chunk.len() as u64;
            }
        }
        let read = match self.handle.get() {
            // Readers report a file that ends early as damage, which is then repaired.
            Err(error) if error.kind() == io::ErrorKind::NotFound => 0,
            file => file?.read_at(offset, from_file, into)?,
        };
        if read < from_file {
            return Ok(read);
        }
        cached.iter().for_each(|chunk| into.extend_from_slice(chunk));
        Ok(read + total_len(&cached) as usize)
    }

    fn write_all_at(&self, offset: u64, buffers: &[&[u8]]) -> io::Result<()> {
        self.write_back(0)?;
        self.handle.get()?.write_all_at(offset, buffers)
    }

    fn set_len(&self, len: u64) -> io::Result<()> {
        let _io = self.io.lock();
        self.write_cached()?;
        self.cache.lock().reserved = 0;
        self.handle.get()?.set_len(len)
    }

    fn sync_data(&self) -> io::Result<()> {
        self.write_back(0)?;
        self.handle.get()?.sync_data()
    }

    fn start_writeback(&self) {
        self.handle.get().iter().for_each(|file| file.start_writeback());
    }

    fn evict(&self, range: std::ops::Range<u64>) {
        self.handle.get().iter().for_each(|file| file.evict(range.clone()));
    }

    fn drop_clean_cache(&self) -> io::Result<()> {
        self.handle.get()?.drop_clean_cache()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::{SimVfs, Vfs as _};

    #[test]
    fn every_range_reads_the_same_before_and_after_a_write_back() -> io::Result<()> {
        let (file, budget) =
            (SegmentFile::new(SimVfs::new().create("/file".as_ref())?), Arc::default());
        file.write_all_at(0, &[b"abc"])?;
        let run = |text: &'static str| Run { bytes: text.into(), base: 0, next: 0, cost: 0 };
        file.cache(3, &[run("de"), run("fgh")], &budget);
        for on_disk in [3, 8] {
            assert_eq!((file.len()?, file.handle.get()?.len()?), (8, on_disk));
            assert_eq!(budget.is_below(1), on_disk == 8);
            for (offset, len) in (0..10).flat_map(|offset| (0..10).map(move |len| (offset, len))) {
                let (mut read, expected) =
                    (Vec::new(), &b"abcdefgh"[offset.min(8)..(offset + len).min(8)]);
                assert_eq!(file.read_at(offset as u64, len, &mut read)?, expected.len());
                assert_eq!(read, expected);
            }
            file.write_back(0)?;
        }
        Ok(())
    }
}
