//! Searches a segment's sparse indexes, and rebuilds them from its batches if they cannot be used.

use super::index::{Extent, Index, IndexFiles, OffsetEntry, TimeEntry, Trust, mismatch};
use super::segment::Segment;
use super::walk::{BACKGROUND_CHUNK_BYTES, LOOKUP_CHUNK_BYTES, Walker};
use crate::LogError;
use crate::format::{BatchHeader, check_batch};
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::io;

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

impl Segment {
    pub(super) fn index_files<'a>(&'a self, vfs: &'a dyn Vfs) -> IndexFiles<'a> {
        IndexFiles { vfs, log: &self.path }
    }

    /// Loads the index, and returns its version.
    fn load_index(&self, vfs: &dyn Vfs, size: u64) -> (u32, io::Result<()>) {
        let mut index = self.index.lock();
        (index.version, index.load(self.index_files(vfs), &self.file, size))
    }

    /// Runs `search`, and again after a rebuild if it fails. `None` if that fails too.
    fn with_index<T>(
        &self,
        vfs: &dyn Vfs,
        size: u64,
        interval: u32,
        search: impl Fn() -> io::Result<T>,
    ) -> Result<Option<T>, LogError> {
        let (version, loaded) = self.load_index(vfs, size);
        match loaded.and_then(|()| search()) {
            Ok(found) => Ok(Some(found)),
            Err(error) => {
                self.rebuild(vfs, version, interval, &self.check_rebuildable(error)?)?;
                Ok(search().ok())
            }
        }
    }

    /// A walk from the batch of `entry`, if that agrees with it.
    fn walk_from(&self, entry: OffsetEntry, size: u64) -> io::Result<Walker<'_>> {
        let mut walker = self.walk(entry.position.into(), size, LOOKUP_CHUNK_BYTES);
        let last = walker.peek().ok().flatten().map(|header| header.last_offset());
        match entry.position > 0 && last == Some(self.base + u64::from(entry.relative)) {
            true => Ok(walker),
            false => Err(mismatch("an entry does not match its batch")),
        }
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
        // The segment may have grown since the caller looked.
        let low = |it: &OffsetEntry| it.relative <= relative && u64::from(it.position) < size;
        let walker = self.with_index(vfs, size, interval, || {
            let search = self.index.lock().search_offsets(self.index_files(vfs), low)?;
            search.finish(low)?.map(|entry| self.walk_from(entry, size)).transpose()
        })?;
        Ok(walker.flatten().unwrap_or_else(|| self.walk(0, size, LOOKUP_CHUNK_BYTES)))
    }

    /// An offset below which all batches are older than `timestamp`.
    pub(super) fn offset_near_timestamp(
        &self,
        vfs: &dyn Vfs,
        timestamp: i64,
        size: u64,
        interval: u32,
    ) -> Result<Offset, LogError> {
        let low = |entry: &TimeEntry| entry.timestamp < timestamp;
        let entry = self.with_index(vfs, size, interval, || {
            let search = self.index.lock().search_times(self.index_files(vfs), low)?;
            search.finish(low)
        })?;
        Ok(entry.flatten().map_or(self.base, |entry| self.base + u64::from(entry.relative) + 1))
    }

    /// The last batch among the first `size` bytes, and its position.
    pub(super) fn last_batch(
        &self,
        vfs: &dyn Vfs,
        size: u64,
        interval: u32,
    ) -> Result<Option<(BatchHeader, u64)>, LogError> {
        let (mut walker, mut last) = (self.walk_near(vfs, Offset::MAX, size, interval)?, None);
        while let Some(next) = walker.next_header()? {
            last = Some(next);
        }
        Ok(last)
    }

    /// The largest timestamp, if the index is verified without a rebuild.
    pub(super) fn stored_largest_timestamp(
        &self,
        vfs: &dyn Vfs,
        size: u64,
    ) -> Result<Option<Option<i64>>, LogError> {
        self.load_index(vfs, size).1.or_else(|error| self.check_rebuildable(error).map(drop))?;
        Ok(self.index.lock().largest_timestamp())
    }

    /// The largest timestamp, after a rebuild if the index is not verified.
    pub(super) fn verified_largest_timestamp(
        &self,
        vfs: &dyn Vfs,
        size: u64,
        interval: u32,
    ) -> Result<Option<i64>, LogError> {
        loop {
            if let Some(largest) = self.stored_largest_timestamp(vfs, size)? {
                return Ok(largest);
            }
            let (trust, version) = {
                let index = self.index.lock();
                (index.trust, index.version)
            };
            if let Trust::Damaged(position) = trust {
                let reason = "the batch is damaged, so its timestamp is unknown";
                return Err(LogError::corrupt(&self.path, position.into(), reason));
            }
            if trust != Trust::Verified {
                self.rebuild(vfs, version, interval, &mismatch("they have no checksums"))?;
            }
        }
    }

    /// Checks every block of the index files, and rebuilds them unless they are verified.
    pub(super) fn scrub_index(
        &self,
        vfs: &dyn Vfs,
        size: u64,
        interval: u32,
    ) -> Result<(), LogError> {
        self.verified_largest_timestamp(vfs, size, interval)?;
        let files = self.index_files(vfs);
        self.with_index(vfs, size, interval, || {
            self.index.lock().check_lengths(files)?;
            let (offsets, times) = self.index.lock().summaries();
            offsets.verify(files).and_then(|()| times.verify(files))
        })?;
        self.index.lock().verify_stored_checksums(files, &self.file);
        Ok(())
    }

    /// Rebuilds the indexes, unless they have changed since `version`. Appends and searches continue
    /// while the segment is read.
    fn rebuild(
        &self,
        vfs: &dyn Vfs,
        version: u32,
        interval: u32,
        reason: &io::Error,
    ) -> Result<(), LogError> {
        let _rebuilding = self.rebuilding_index.lock();
        let current = || Some(self.index.lock()).filter(|index| index.version == version);
        let Some(size) = current().map(|index| index.extent.size) else { return Ok(()) };
        tracing::info!(path = %self.path.display(), %reason, "rebuilding the indexes");
        let mut rebuilt = Index::empty();
        let noted = self.note_from(&mut rebuilt, 0, size, interval);
        let Some(mut index) = current() else { return Ok(()) };
        let noted =
            noted.and_then(|_| self.note_from(&mut rebuilt, size, index.extent.size, interval));
        if let Err(LogError::Corrupt { position, .. }) = noted
            && index.trust != Trust::Verified
        {
            index.trust = Trust::Damaged(position as u32);
        }
        noted?;
        index.replace(rebuilt);
        if !index.is_detached() {
            self.report_index_write(index.seal(self.index_files(vfs), false));
        }
        Ok(())
    }

    /// An index is derived data, so a failed write costs only a rebuild.
    pub(super) fn report_index_write<T>(&self, written: io::Result<T>) {
        if let Err(error) = written {
            tracing::warn!(path = %self.path.display(), %error, "failed to write the index");
        }
    }

    /// Limits the memory of the active segment's indexes.
    pub(super) fn flush_index_if_due(&self, vfs: &dyn Vfs) {
        let mut index = self.index.lock();
        // The write that seals the segment reports a lasting error.
        if index.is_flush_due()
            && let Err(error) = index.flush(self.index_files(vfs))
        {
            tracing::debug!(path = %self.path.display(), %error, "failed to write the index");
        }
    }

    /// Walks from `position` to `size`, and notes the batches that `index` does not cover yet.
    ///
    /// No CRC covers their offsets, and a false index entry would agree with its batch. So a batch that
    /// skips offsets, which is valid below the log start, gets an entry only if the next one continues
    /// it. A batch that repeats offsets gets none.
    fn note_from(
        &self,
        index: &mut Index,
        position: u64,
        size: u64,
        interval: u32,
    ) -> Result<Noted, LogError> {
        let (mut noted, is_covered) = (Noted::default(), index.extent.size >= size);
        let checks_crcs = !is_covered && index.trust == Trust::Verified;
        let chunk = if checks_crcs { BACKGROUND_CHUNK_BYTES } else { LOOKUP_CHUNK_BYTES };
        let mut walker = self.walk(position, size, chunk);
        let mut next = (position == 0).then_some(self.base);
        let mut doubtful: Option<(BatchHeader, u64, Offset)> = None;
        let note = |index: &mut Index, header: &BatchHeader, position, first: Offset| match first
            == header.base_offset
        {
            _ if is_covered => {}
            true => index.note(self.base, header, position, interval),
            false => index.note_misplaced(first.saturating_sub(self.base), header, position),
        };
        loop {
            let batch = match checks_crcs {
                true => walker
                    .next_batch()?
                    .map(|it| (it.header, it.position, check_batch(it.bytes).is_ok())),
                false => walker.next_header()?.map(|(header, position)| (header, position, true)),
            };
            let Some((header, position, is_intact)) = batch else { break };
            if !is_intact && index.trust == Trust::Verified {
                index.trust = Trust::Damaged(position as u32);
            }
            let base = header.base_offset;
            if let Some((before, at, expected)) = doubtful.take() {
                let is_confirmed = before.next_offset() == base;
                note(index, &before, at, if is_confirmed { before.base_offset } else { expected });
                next = if is_confirmed { Some(base) } else { next };
            }
            let expected = next.unwrap_or(base);
            if expected != base {
                noted.odd.get_or_insert(Odd { position, base, expected });
            }
            match base > expected {
                true => doubtful = Some((header, position, expected)),
                false => note(index, &header, position, expected),
            }
            next = Some(expected + u64::from(header.last_offset_delta) + 1);
            (noted.last, noted.last_position) = (Some(header), position);
        }
        if let Some((last, at, expected)) = doubtful {
            let fits = u32::try_from(last.last_offset() - self.base).is_ok();
            note(index, &last, at, if fits { last.base_offset } else { expected });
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
        let is_verified = self.stored_largest_timestamp(vfs, size)?.is_some();
        let mut index = self.index.lock();
        if !is_verified {
            index.rewind();
        }
        let noted = self.resume_index(&mut index, size, interval)?;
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
        match noted.last {
            Some(last) if last.record_count != last.last_offset_delta + 1 => {
                self.verify_batch(noted.last_position, size)
            }
            _ => Ok(()),
        }
    }

    /// Walks from the last offset entry to `size`. Without a valid one, it rebuilds the index.
    fn resume_index(&self, index: &mut Index, size: u64, interval: u32) -> Result<Noted, LogError> {
        let from = match index.last_offset_entry() {
            Some(entry) if self.walk_from(entry, size).is_ok() => entry.position.into(),
            None if index.trust == Trust::Verified => 0,
            _ => {
                index.replace(Index::empty());
                0
            }
        };
        self.note_from(index, from, size, interval).inspect_err(|_| {
            (index.trust, index.extent) = (Trust::Unverified, Extent::unknown(size));
        })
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
        let (mut index, files) = (self.index.lock(), self.index_files(vfs));
        let relative = if position == 0 { 0 } else { end.saturating_sub(self.base) };
        let truncated = index.load(files, &self.file, position).and_then(|()| {
            match index.trust == Trust::Verified && index.extent.size == position {
                true => Ok(()),
                false => index.truncate(files, position, relative),
            }
        });
        // Even after a transient error, the old entries must not stay in use.
        if truncated.is_err() {
            index.replace(Index::empty());
        }
        self.resume_index(&mut index, position, interval).map(|noted| noted.last)
    }
}
