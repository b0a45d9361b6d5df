//! A file of the key index: sorted entries in checksummed pages. See `docs/internals/formats.md`.
//!
//! Hashes are uniform, so interpolation finds one in two or three reads. A run therefore needs no
//! memory, whatever its size.

use super::{Direction, EXTENSION};
use crate::format::KeyHash;
use crate::shared::CachedFile;
use crate::vfs::{Vfs, VfsFile};
use crate::{KeySpace, LogError, Shared};
use ottla_proto::{LeaderEpoch, Offset, Partitioner};
use serde::{Deserialize, Serialize};
use std::ops::Range;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const VERSION: u32 = 1;
const PAGE_BYTES: usize = 2048;
const CRC_AT: usize = PAGE_BYTES - 4;
pub(super) const ENTRY_BYTES: usize = 24;
const PAGE_ENTRIES: u64 = (CRC_AT / ENTRY_BYTES) as u64;

/// The pages of one sequential read or write.
const CHUNK_PAGES: u64 = 32;

/// Live writes would wait behind one sync of a whole run.
const CHUNKS_PER_SYNC: u64 = 16;

/// A search bisects after so many guesses, because a key with many records skews the hashes.
const INTERPOLATIONS: u32 = 5;

/// A keyed record.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Entry {
    pub(super) hash: KeyHash,
    pub(super) offset: Offset,
}

impl Entry {
    pub(super) fn encode(self, bytes: &mut Vec<u8>) {
        bytes.extend_from_slice(
            [self.hash.0, self.hash.1, self.offset].map(u64::to_be_bytes).as_flattened(),
        );
    }

    pub(super) fn decode(bytes: &[u8; ENTRY_BYTES]) -> Self {
        let word = |index: usize| u64::from_be_bytes(bytes.as_chunks().0[index]);
        Self { hash: (word(0), word(1)), offset: word(2) }
    }
}

/// The part of a log that some entries describe.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Coverage {
    pub(super) secret: [u8; 16],
    pub(super) partitions: u32,
    pub(super) from: Offset,
    pub(super) end: Offset,
    /// The leader epoch at `end - 1`. A log with the same one has the same records before it.
    pub(super) epoch: LeaderEpoch,
    /// The last record below `end` whose key belongs in another partition.
    pub(super) misplaced: Option<Offset>,
    #[serde(default)]
    pub(super) partitioner: Partitioner,
    /// Offsets below it lacked records, for example because another replica had compacted them.
    #[serde(default)]
    pub(super) sparse_to: Offset,
}

impl Coverage {
    pub(super) fn is_of(&self, space: KeySpace) -> bool {
        (self.partitions, self.partitioner) == (space.partitions, space.partitioner)
    }
}

#[derive(Serialize, Deserialize)]
pub(super) struct Header {
    version: u32,
    pub(super) coverage: Coverage,
    pub(super) entries: u64,
    /// The run has no entries of the records that were deleted below this offset.
    pub(super) pruned_to: Offset,
}

pub(super) struct Run {
    pub(super) header: Header,
    pub(super) pages: Pages,
}

pub(super) struct Pages {
    pub(super) path: PathBuf,
    file: Arc<CachedFile>,
    /// From the file's name, so that a page of another file is invalid.
    seed: u32,
}

impl Pages {
    fn new(
        dir: &Path,
        name: &str,
        open: impl FnOnce(&Path) -> std::io::Result<Arc<dyn VfsFile>>,
    ) -> Result<Self, LogError> {
        let path = dir.join(name);
        let file = open(&path).map_err(|error| LogError::io("open", &path, error))?;
        Ok(Self { path, file: CachedFile::pinned(file), seed: crc32c::crc32c(name.as_bytes()) })
    }

    fn crc(&self, number: u64, page: &[u8]) -> [u8; 4] {
        crc32c::crc32c_append(self.seed ^ number as u32, &page[..CRC_AT]).to_be_bytes()
    }

    fn read(&self, numbers: Range<u64>) -> Result<Vec<u8>, LogError> {
        let (position, len) = (
            numbers.start * PAGE_BYTES as u64,
            (numbers.end - numbers.start) as usize * PAGE_BYTES,
        );
        let mut bytes = Vec::new();
        self.file
            .get()
            .and_then(|file| file.read_at(position, len, &mut bytes))
            .map_err(|error| LogError::io("read", &self.path, error))?;
        let is_valid = |(number, page): (u64, &[u8])| page[CRC_AT..] == self.crc(number, page);
        if bytes.len() < len || !numbers.zip(bytes.chunks(PAGE_BYTES)).all(is_valid) {
            return Err(LogError::corrupt(&self.path, position, "wrong CRC or length"));
        }
        Ok(bytes)
    }

    /// Writes and empties `bytes`, which is padded to whole pages.
    fn write(&self, first: u64, bytes: &mut Vec<u8>) -> Result<(), LogError> {
        bytes.resize(bytes.len().next_multiple_of(PAGE_BYTES), 0);
        for (number, page) in (first..).zip(bytes.chunks_mut(PAGE_BYTES)) {
            let crc = self.crc(number, page);
            page[CRC_AT..].copy_from_slice(&crc);
        }
        let written =
            self.file.get().and_then(|file| file.write_all_at(first * PAGE_BYTES as u64, &[bytes]));
        bytes.clear();
        written.map_err(|error| LogError::io("write", &self.path, error))
    }

    fn sync(&self) -> Result<(), LogError> {
        let synced = self.file.get().and_then(|file| file.sync_data());
        synced.map_err(|error| LogError::io("sync", &self.path, error))
    }
}

impl Run {
    pub(super) fn open(vfs: &dyn Vfs, dir: &Path, name: &str) -> Result<Self, LogError> {
        let pages = Pages::new(dir, name, |path| vfs.open_read_only(path))?;
        let page = pages.read(0..1)?;
        match serde_json::Deserializer::from_slice(&page).into_iter().next() {
            Some(Ok(header @ Header { version: VERSION, .. })) => Ok(Self { header, pages }),
            _ => Err(LogError::corrupt(&pages.path, 0, "unknown header")),
        }
    }

    /// Lets the node close the file while it is unused.
    pub(super) fn unpinned(self, shared: &Shared) -> Self {
        self.pages.file.unpin(&shared.files, &self.pages.path);
        self
    }

    /// Durably writes sorted entries to a new file.
    pub(super) fn create(
        shared: &Shared,
        dir: &Path,
        coverage: Coverage,
        pruned_to: Offset,
        entries: &mut dyn Iterator<Item = Result<Entry, LogError>>,
    ) -> Result<Self, LogError> {
        let mut writer = RunWriter::create(shared, dir, coverage, pruned_to)?;
        let written = writer.extend(entries).and_then(|()| writer.finish(shared, dir));
        written.inspect_err(|_| writer.run.remove(shared.vfs()))?;
        Ok(writer.run.unpinned(shared))
    }

    /// If this fails, the next start removes the file, or finds it still valid.
    pub(super) fn remove(&self, vfs: &dyn Vfs) {
        let _ = vfs.remove_file(&self.pages.path);
    }

    fn page_count(&self) -> u64 {
        self.header.entries.div_ceil(PAGE_ENTRIES)
    }

    pub(super) fn bytes(&self) -> u64 {
        (1 + self.page_count()) * PAGE_BYTES as u64
    }

    /// The entries of some pages, which are numbered from 0 after the header.
    fn read(&self, pages: Range<u64>) -> Result<Vec<Entry>, LogError> {
        let bytes = self.pages.read(pages.start + 1..pages.end + 1)?;
        let mut entries = Vec::with_capacity(bytes.len() / ENTRY_BYTES);
        for page in bytes.chunks(PAGE_BYTES) {
            entries.extend(page.as_chunks().0.iter().map(Entry::decode));
        }
        entries.truncate((self.header.entries - pages.start * PAGE_ENTRIES) as usize);
        Ok(entries)
    }

    /// The entries from `start` on, in order. Only the last chunk may be empty.
    pub(super) fn scan(
        &self,
        start: Entry,
    ) -> Result<impl Iterator<Item = Result<Vec<Entry>, LogError>>, LogError> {
        let count = self.page_count();
        let first = if count == 0 || start == Entry::default() { 0 } else { self.seek(start)?.0 };
        Ok((first..count).step_by(CHUNK_PAGES as usize).map(move |first| {
            let mut entries = self.read(first..count.min(first + CHUNK_PAGES))?;
            entries.drain(..entries.partition_point(|it| *it < start));
            Ok(entries)
        }))
    }

    /// Checks every page.
    pub(super) fn verify(&self) -> Result<(), LogError> {
        self.scan(Entry::default())?.try_for_each(|chunk| chunk.map(drop))
    }

    /// A page such that earlier ones are below `target`, and later ones above. The run is not empty.
    fn seek(&self, target: Entry) -> Result<(u64, Vec<Entry>), LogError> {
        let (mut pages, mut hashes, mut guesses) = (0..self.page_count(), (0, u64::MAX), 0);
        loop {
            let count = u128::from(pages.end - pages.start);
            let skipped = match guesses < INTERPOLATIONS {
                true => {
                    count * u128::from(target.hash.0 - hashes.0)
                        / (u128::from(hashes.1 - hashes.0) + 1)
                }
                false => count / 2,
            };
            let page = pages.start + skipped as u64;
            let entries = self.read(page..page + 1)?;
            match entries[..] {
                [first, ..] if target < first && page > pages.start => {
                    (pages.end, hashes.1) = (page, first.hash.0)
                }
                [.., last] if target > last && page + 1 < pages.end => {
                    (pages.start, hashes.0) = (page + 1, last.hash.0)
                }
                _ => return Ok((page, entries)),
            }
            guesses += 1;
        }
    }

    /// Adds the offsets of the entries in `range` to `found`, until that has at least `limit`.
    pub(super) fn find(
        &self,
        range: &Range<Entry>,
        direction: Direction,
        limit: usize,
        found: &mut Vec<Offset>,
    ) -> Result<(), LogError> {
        let Coverage { from, end, .. } = self.header.coverage;
        if found.len() >= limit
            || self.header.entries == 0
            || range.end.offset <= from
            || end <= range.start.offset
        {
            return Ok(());
        }
        let is_forward = direction == Direction::OldestFirst;
        let (mut page, mut entries) =
            self.seek(if is_forward { range.start } else { range.end })?;
        loop {
            let [low, high] =
                [range.start, range.end].map(|bound| entries.partition_point(|it| *it < bound));
            found.extend(direction.order(&entries[low..high]).map(|it| it.offset));
            page = match is_forward {
                _ if found.len() >= limit => return Ok(()),
                true if high == entries.len() && page + 1 < self.page_count() => page + 1,
                false if low == 0 && page > 0 => page - 1,
                _ => return Ok(()),
            };
            entries = self.read(page..page + 1)?;
        }
    }
}

/// Writes sorted entries to a new file. After a failure, the caller removes the file.
pub(super) struct RunWriter {
    pub(super) run: Run,
    buffer: Vec<u8>,
    /// Where the buffer starts.
    page: u64,
}

impl RunWriter {
    pub(super) fn create(
        shared: &Shared,
        dir: &Path,
        coverage: Coverage,
        pruned_to: Offset,
    ) -> Result<Self, LogError> {
        let name = format!("{:016x}.{EXTENSION}", rand::random::<u64>());
        let pages = Pages::new(dir, &name, |path| shared.vfs().create(path))?;
        let header = Header { version: VERSION, coverage, entries: 0, pruned_to };
        Ok(Self { run: Run { header, pages }, buffer: Vec::new(), page: 1 })
    }

    pub(super) fn extend(
        &mut self,
        entries: &mut dyn Iterator<Item = Result<Entry, LogError>>,
    ) -> Result<(), LogError> {
        let Self { run: Run { header, pages }, buffer, page } = self;
        for entry in entries {
            entry?.encode(buffer);
            header.entries += 1;
            if header.entries.is_multiple_of(PAGE_ENTRIES * CHUNK_PAGES) {
                pages.write(*page, buffer)?;
                *page += CHUNK_PAGES;
                if (*page / CHUNK_PAGES).is_multiple_of(CHUNKS_PER_SYNC) {
                    pages.sync()?;
                }
            } else if header.entries.is_multiple_of(PAGE_ENTRIES) {
                buffer.resize(buffer.len().next_multiple_of(PAGE_BYTES), 0);
            }
        }
        Ok(())
    }

    pub(super) fn finish(&mut self, shared: &Shared, dir: &Path) -> Result<(), LogError> {
        let Run { header, pages } = &self.run;
        if !self.buffer.is_empty() {
            pages.write(self.page, &mut self.buffer)?;
        }
        // The header is written last, so that an incomplete file replaces no other.
        pages.sync()?;
        pages.write(0, &mut serde_json::to_vec(header).expect("numbers serialize"))?;
        pages.sync()?;
        shared.vfs().sync_dir(dir).map_err(|error| LogError::io("sync", dir, error))
    }
}

/// Checks every page of a file.
pub(crate) fn verify_run(
    vfs: &dyn Vfs,
    dir: &Path,
    name: &str,
    may_be_incomplete: bool,
) -> Result<(), LogError> {
    match Run::open(vfs, dir, name) {
        Err(_) if may_be_incomplete => Ok(()),
        run => run?.verify(),
    }
}
