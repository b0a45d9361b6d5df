//! A file of fixed-size entries in ascending order, with a checksum for each block. Only the
//! checksums and the unwritten entries are in memory, and the file is open only during a call.

use super::{IndexFiles, mismatch};
use crate::vfs::VfsFile;
use bytes::{Buf as _, BufMut as _};
use std::io::{self, ErrorKind::NotFound};
use std::sync::Arc;

/// A search reads one block. The checksums of a 1 GiB segment then take at most 1.3 KiB of memory.
const BLOCK_BYTES: usize = 16 * 1024;

pub(in crate::log) trait Entry: Copy {
    const EXTENSION: &str;
    /// Bytes of an entry on disk.
    const LEN: usize;
    const PER_BLOCK: usize = BLOCK_BYTES / Self::LEN;

    fn put(self, into: &mut Vec<u8>);

    /// Decodes exactly [`Entry::LEN`] bytes.
    fn get(bytes: &[u8]) -> Self;
}

/// What a table's file must contain.
#[derive(Clone)]
pub(in crate::log) struct Summary<E> {
    count: usize,
    last: Option<E>,
    /// The CRC-32C of each block. `None` if the file is unverified.
    crcs: Option<Vec<u32>>,
}

impl<E: Entry> Summary<E> {
    const EMPTY: Self = Self { count: 0, last: None, crcs: Some(Vec::new()) };

    fn len_bytes(&self) -> u64 {
        (self.count * E::LEN) as u64
    }

    fn extend(&mut self, mut bytes: &[u8]) {
        while !bytes.is_empty() {
            let filled = self.count % E::PER_BLOCK;
            let (part, rest) = bytes.split_at(bytes.len().min((E::PER_BLOCK - filled) * E::LEN));
            if let Some(crcs) = &mut self.crcs {
                let crc = crcs.pop_if(|_| filled > 0).unwrap_or(0);
                crcs.push(crc32c::crc32c_append(crc, part));
            }
            self.count += part.len() / E::LEN;
            (self.last, bytes) = (Some(E::get(&part[part.len() - E::LEN..])), rest);
        }
    }

    fn encode(&self, into: &mut Vec<u8>) -> Option<()> {
        into.put_u32(self.count as u32);
        self.last.into_iter().for_each(|last| last.put(into));
        self.crcs.as_ref().map(|crcs| crcs.iter().for_each(|crc| into.put_u32(*crc)))
    }

    pub(super) fn decode(bytes: &mut &[u8]) -> io::Result<Self> {
        let count = bytes.try_get_u32()? as usize;
        let mut take = |len| bytes.split_off(..len).ok_or(io::ErrorKind::UnexpectedEof);
        let last = (count > 0).then(|| take(E::LEN)).transpose()?.map(E::get);
        let crcs = take(4 * count.div_ceil(E::PER_BLOCK))?.as_chunks().0;
        Ok(Self { count, last, crcs: Some(crcs.iter().copied().map(u32::from_be_bytes).collect()) })
    }

    fn open(&self, files: IndexFiles<'_>) -> io::Result<Reader<E>> {
        Ok(Reader {
            file: files.vfs.open_read_only(&files.path(E::EXTENSION))?,
            summary: self.clone(),
        })
    }

    /// Checks that nothing follows the entries. The file must not be written meanwhile.
    pub(super) fn check_len(&self, files: IndexFiles<'_>) -> io::Result<()> {
        match file_len::<E>(files)? == self.len_bytes() {
            true => Ok(()),
            false => Err(mismatch("the file does not have the length that its checksums cover")),
        }
    }

    /// Checks every block of the file.
    pub(in crate::log) fn verify(&self, files: IndexFiles<'_>) -> io::Result<()> {
        if self.count == 0 {
            return Ok(());
        }
        let reader = self.open(files)?;
        (0..reader.blocks()).try_for_each(|block| reader.block(block).map(drop))
    }
}

/// A table without entries may have no file.
fn file_len<E: Entry>(files: IndexFiles<'_>) -> io::Result<u64> {
    match files.vfs.open_read_only(&files.path(E::EXTENSION)) {
        Err(error) if error.kind() == NotFound => Ok(0),
        file => file?.len(),
    }
}

/// Reads a table's file without the lock of its index, which appends need.
pub(in crate::log) struct Reader<E> {
    file: Arc<dyn VfsFile>,
    summary: Summary<E>,
}

impl<E: Entry> Reader<E> {
    fn blocks(&self) -> usize {
        self.summary.count.div_ceil(E::PER_BLOCK)
    }

    fn read(&self, first: usize, count: usize) -> io::Result<Vec<u8>> {
        let (mut bytes, len) = (Vec::new(), count * E::LEN);
        match self.file.read_at((first * E::LEN) as u64, len, &mut bytes)? == len {
            true => Ok(bytes),
            false => Err(mismatch("the file ends early")),
        }
    }

    fn block(&self, block: usize) -> io::Result<Vec<u8>> {
        let first = block * E::PER_BLOCK;
        let bytes = self.read(first, E::PER_BLOCK.min(self.summary.count - first))?;
        match &self.summary.crcs {
            Some(crcs) if crcs[block] != crc32c::crc32c(&bytes) => {
                Err(mismatch("a block does not match its checksum"))
            }
            _ => Ok(bytes),
        }
    }

    /// The last block that starts with a `low` entry, or the first. A damaged probe selects either
    /// its own block, which then fails its check, or an earlier one.
    fn find_block(&self, low: impl Fn(&E) -> bool) -> io::Result<usize> {
        let (mut from, mut to) = (0, self.blocks());
        // Most searches are for the end of a segment.
        let mut probe = to - 1;
        while to - from > 1 {
            match low(&E::get(&self.read(probe * E::PER_BLOCK, 1)?)) {
                true => from = probe,
                false => to = probe,
            }
            probe = from.midpoint(to);
        }
        Ok(from)
    }
}

/// A search for the last entry that is `low`. Damage can make it return an earlier one.
pub(in crate::log) enum Search<E> {
    Done(Option<E>),
    InFile(Reader<E>),
}

impl<E: Entry> Search<E> {
    pub(in crate::log) fn finish(self, low: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        match self {
            Self::Done(found) => Ok(found),
            Self::InFile(reader) => {
                let block = reader.block(reader.find_block(&low)?)?;
                Ok(block.chunks_exact(E::LEN).map(E::get).take_while(low).last())
            }
        }
    }
}

pub(super) struct Table<E> {
    stored: Summary<E>,
    unwritten: Vec<E>,
    /// A file of this name may exist, and have other contents.
    replaces_file: bool,
    /// Whether this table has changed its file.
    pub(super) has_changed: bool,
}

impl<E: Entry> Table<E> {
    /// An empty table, which replaces an existing file.
    pub(super) fn empty() -> Self {
        Self { replaces_file: true, ..Self::of(Summary::EMPTY) }
    }

    fn of(stored: Summary<E>) -> Self {
        Self { stored, unwritten: Vec::new(), replaces_file: false, has_changed: false }
    }

    /// Continues the file that `summary` describes. With `trims`, it removes any later entries.
    pub(super) fn restore(
        files: IndexFiles<'_>,
        summary: Summary<E>,
        trims: bool,
    ) -> io::Result<Self> {
        if trims && file_len::<E>(files)? > summary.len_bytes() {
            files.vfs.open(&files.path(E::EXTENSION))?.set_len(summary.len_bytes())?;
        } else {
            summary.check_len(files)?;
        }
        Ok(Self::of(summary))
    }

    /// Continues a file that has no checksums.
    pub(super) fn unverified(files: IndexFiles<'_>) -> io::Result<Self> {
        let mut reader = Summary::<E>::EMPTY.open(files)?;
        let count = reader.file.len()? as usize / E::LEN;
        let last = count.checked_sub(1).map(|last| reader.read(last, 1)).transpose()?;
        reader.summary = Summary { count, last: last.as_deref().map(E::get), crcs: None };
        Ok(Self::of(reader.summary))
    }

    /// Appends the summary of all entries. Fails if the table is unverified or has unwritten entries.
    pub(super) fn encode_summary(&self, into: &mut Vec<u8>) -> Option<()> {
        self.stored.encode(into).filter(|()| self.unwritten.is_empty())
    }

    /// Checks the length of the file, unless the next write replaces it.
    pub(super) fn check_len(&self, files: IndexFiles<'_>) -> io::Result<()> {
        if self.replaces_file { Ok(()) } else { self.stored.check_len(files) }
    }

    pub(super) fn summary(&self) -> &Summary<E> {
        &self.stored
    }

    pub(super) fn push(&mut self, entry: E) {
        self.unwritten.push(entry);
    }

    pub(super) fn last(&self) -> Option<E> {
        self.unwritten.last().copied().or(self.stored.last)
    }

    pub(super) fn unwritten(&self) -> usize {
        self.unwritten.len()
    }

    pub(super) fn len(&self) -> usize {
        self.stored.count + self.unwritten()
    }

    /// Whether the file differs from the table.
    pub(super) fn needs_write(&self) -> bool {
        self.replaces_file || !self.unwritten.is_empty()
    }

    /// `low` must hold for a prefix of the entries, here and below.
    pub(super) fn search(
        &self,
        files: IndexFiles<'_>,
        low: impl Fn(&E) -> bool,
    ) -> io::Result<Search<E>> {
        if self.stored.last.as_ref().is_none_or(&low) {
            let below = &self.unwritten[..self.unwritten.partition_point(low)];
            return Ok(Search::Done(below.last().copied().or(self.stored.last)));
        }
        self.stored.open(files).map(Search::InFile)
    }

    /// Visits the entries that are not `low` in order, until `visit` returns true. Returns whether it did.
    pub(super) fn any_after(
        &self,
        files: IndexFiles<'_>,
        low: impl Fn(&E) -> bool,
        mut visit: impl FnMut(E) -> bool,
    ) -> io::Result<bool> {
        if !self.stored.last.as_ref().is_none_or(&low) {
            let reader = self.stored.open(files)?;
            for block in reader.find_block(&low)?..reader.blocks() {
                let bytes = reader.block(block)?;
                if bytes.chunks_exact(E::LEN).map(E::get).skip_while(&low).any(&mut visit) {
                    return Ok(true);
                }
            }
        }
        Ok(self.unwritten.iter().copied().skip_while(low).any(visit))
    }

    /// Writes the unwritten entries, and returns the file. A table without entries has none.
    pub(super) fn write(&mut self, files: IndexFiles<'_>) -> io::Result<Option<Arc<dyn VfsFile>>> {
        if self.len() == 0 {
            if self.replaces_file {
                files.remove(E::EXTENSION)?;
            }
            self.replaces_file = false;
            return Ok(None);
        }
        let path = files.path(E::EXTENSION);
        let file = match (self.stored.count > 0).then(|| files.vfs.open(&path)) {
            None => files.vfs.create(&path)?,
            // The first read of the lost entries causes a rebuild.
            Some(Err(error)) if error.kind() == NotFound => files.vfs.create(&path)?,
            Some(file) => file?,
        };
        if !self.unwritten.is_empty() {
            let mut bytes = Vec::with_capacity(self.unwritten.len() * E::LEN);
            self.unwritten.iter().for_each(|entry| entry.put(&mut bytes));
            self.has_changed = true;
            file.write_all_at(self.stored.len_bytes(), &[&bytes])?;
            self.stored.extend(&bytes);
            (self.unwritten, self.replaces_file) = (Vec::new(), false);
        }
        Ok(Some(file))
    }

    /// Keeps the entries that are `low`. After an error, the table must be replaced.
    pub(super) fn truncate(
        &mut self,
        files: IndexFiles<'_>,
        low: impl Fn(&E) -> bool,
    ) -> io::Result<()> {
        self.unwritten.truncate(self.unwritten.partition_point(&low));
        if self.stored.last.as_ref().is_none_or(&low) {
            return Ok(());
        }
        let reader = self.stored.open(files)?;
        let first = reader.find_block(&low)?;
        let crcs = self.stored.crcs.as_ref().map(|crcs| crcs[..first].to_vec());
        let mut kept = Summary { count: first * E::PER_BLOCK, last: None, crcs };
        for block in first..reader.blocks() {
            let bytes = reader.block(block)?;
            let count = bytes.chunks_exact(E::LEN).map(E::get).take_while(&low).count();
            kept.extend(&bytes[..count * E::LEN]);
            if count < E::PER_BLOCK {
                break;
            }
        }
        if kept.count > 0 && kept.last.is_none() {
            return Err(mismatch("the file changed while it was read"));
        }
        (self.stored, self.has_changed) = (kept, true);
        files.vfs.open(&files.path(E::EXTENSION))?.set_len(self.stored.len_bytes())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::SimVfs;
    use proptest::prelude::*;

    /// Four entries fill a block.
    impl Entry for u32 {
        const EXTENSION: &str = "index";
        const LEN: usize = 4;
        const PER_BLOCK: usize = 4;

        fn put(self, into: &mut Vec<u8>) {
            into.put_u32(self);
        }

        fn get(mut bytes: &[u8]) -> Self {
            bytes.get_u32()
        }
    }

    fn after(table: &Table<u32>, files: IndexFiles<'_>, limit: u32) -> io::Result<Vec<u32>> {
        let mut found = Vec::new();
        let collect = |entry| {
            found.push(entry);
            false
        };
        table.any_after(files, |entry| *entry < limit, collect).map(|_| found)
    }

    proptest! {
        #[test]
        fn a_flipped_bit_causes_an_error_or_no_wrong_result(
            writes in prop::collection::vec(0..7u32, 1..8),
            (byte, bit, cut) in (0..160u64, 0..8u8, 0..40u32),
        ) {
            let vfs = SimVfs::new();
            let files = IndexFiles { vfs: &vfs, log: "/0.log".as_ref() };
            let (mut table, mut count) = (Table::empty(), 0);
            for entries in writes {
                (count..count + entries).for_each(|entry| table.push(entry));
                count += entries;
                table.write(files)?;
            }
            let mut encoded = Vec::new();
            prop_assert_eq!(table.encode_summary(&mut encoded), Some(()));
            let mut table = Table::restore(files, Summary::decode(&mut &encoded[..])?, false)?;

            let is_damaged = vfs.corrupt(&files.path("index"), byte, 1 << bit).is_ok();
            prop_assert_eq!(table.summary().verify(files).is_err(), is_damaged);
            for limit in 0..=count {
                let low = |entry: &u32| *entry < limit;
                match table.search(files, low)?.finish(low) {
                    Ok(found) if is_damaged => prop_assert!(found <= limit.checked_sub(1)),
                    Ok(found) => prop_assert_eq!(found, limit.checked_sub(1)),
                    Err(_) => prop_assert!(is_damaged),
                }
                match after(&table, files, limit) {
                    Ok(found) => prop_assert_eq!(found, Vec::from_iter(limit..count)),
                    Err(_) => prop_assert!(is_damaged),
                }
            }
            match table.truncate(files, |entry| *entry < cut).and_then(|()| after(&table, files, 0)) {
                Ok(found) => prop_assert_eq!(found, Vec::from_iter(0..count.min(cut))),
                Err(_) => prop_assert!(is_damaged),
            }
        }
    }
}
