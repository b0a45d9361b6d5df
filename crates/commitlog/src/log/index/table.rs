//! A file of fixed-size entries in ascending order. Only the entries that are not written yet are in
//! memory, and the file is open only during a call.

use crate::vfs::{Vfs, VfsFile};
use std::io::{self, ErrorKind::InvalidData};
use std::ops::Range;
use std::path::PathBuf;
use std::sync::Arc;

/// Entries per read.
const BLOCK_ENTRIES: u64 = 64;

pub(super) trait Entry: Copy {
    /// Bytes of an entry on disk.
    const LEN: usize;

    /// Appends the encoded entry.
    fn encode(self, into: &mut Vec<u8>);

    /// Decodes exactly [`Entry::LEN`] bytes.
    fn decode(bytes: &[u8]) -> Self;

    /// Whether `next` may follow this entry.
    fn precedes(&self, next: &Self) -> bool;
}

pub(super) struct Table<E> {
    path: PathBuf,
    /// The number of entries in the file, and the last one. `None` until the table is loaded.
    stored: Option<(u64, Option<E>)>,
    unwritten: Vec<E>,
    /// Whether this table has changed its file.
    has_changed: bool,
}

/// A search that can finish without the index's lock, which appends need.
pub(super) enum Search<E> {
    Done(Option<E>),
    InFile(Arc<dyn VfsFile>, u64),
}

impl<E: Entry> Search<E> {
    pub(super) fn finish(self, low: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
        // `low` holds for entries before `from`, and not for those from `to` on.
        let (file, mut from, mut to) = match self {
            Self::Done(found) => return Ok(found),
            Self::InFile(file, count) => (file, 0, count),
        };
        // Most searches are for the end of a segment.
        let mut probe = to.saturating_sub(BLOCK_ENTRIES);
        while to - from > BLOCK_ENTRIES {
            match low(&read(&*file, probe..probe + 1)?[0]) {
                true => from = probe + 1,
                false => to = probe,
            }
            probe = from.midpoint(to);
        }
        Ok(read_ordered(&*file, from.saturating_sub(1)..to)?.into_iter().take_while(low).last())
    }
}

impl<E: Entry> Table<E> {
    /// An empty table. An existing file of that name is replaced.
    pub(super) fn empty(path: PathBuf) -> Self {
        Self { path, stored: Some((0, None)), unwritten: Vec::new(), has_changed: false }
    }

    pub(super) fn sealed(path: PathBuf) -> Self {
        Self { path, stored: None, unwritten: Vec::new(), has_changed: false }
    }

    /// Ignores an entry that is out of order, because its batch has a corrupt offset.
    pub(super) fn push(&mut self, entry: E) {
        if self.stored.is_some() && self.last().is_none_or(|last| last.precedes(&entry)) {
            self.unwritten.push(entry);
        }
    }

    pub(super) fn last(&self) -> Option<E> {
        self.unwritten.last().copied().or(self.stored?.1)
    }

    fn stored(&self) -> u64 {
        self.stored.map_or(0, |(count, _)| count)
    }

    pub(super) fn unwritten(&self) -> usize {
        self.unwritten.len()
    }

    pub(super) fn len(&self) -> usize {
        self.stored() as usize + self.unwritten()
    }

    /// Starts a search for the last entry for which `low` holds. It must hold for a prefix.
    pub(super) fn search(&self, vfs: &dyn Vfs, low: impl Fn(&E) -> bool) -> io::Result<Search<E>> {
        match self.stored {
            Some((_, last)) if last.as_ref().is_none_or(&low) => {
                let below = &self.unwritten[..self.unwritten.partition_point(low)];
                Ok(Search::Done(below.last().copied().or(last)))
            }
            Some((count, _)) => Ok(Search::InFile(vfs.open_read_only(&self.path)?, count)),
            None => self.open(vfs).map(|(file, count)| Search::InFile(file, count)),
        }
    }

    fn open(&self, vfs: &dyn Vfs) -> io::Result<(Arc<dyn VfsFile>, u64)> {
        let file = vfs.open_read_only(&self.path)?;
        match file.len()? {
            len if len.is_multiple_of(E::LEN as u64) => Ok((file, len / E::LEN as u64)),
            _ => Err(InvalidData.into()),
        }
    }

    /// Writes the remaining entries, and returns the file.
    pub(super) fn write(&mut self, vfs: &dyn Vfs) -> io::Result<Arc<dyn VfsFile>> {
        let is_new = matches!(self.stored, Some((0, _)));
        let file = if is_new { vfs.create(&self.path)? } else { vfs.open(&self.path)? };
        self.has_changed |= is_new || !self.unwritten.is_empty();
        if !self.unwritten.is_empty() {
            let mut bytes = Vec::with_capacity(self.unwritten.len() * E::LEN);
            self.unwritten.iter().for_each(|entry| entry.encode(&mut bytes));
            file.write_all_at(self.stored() * E::LEN as u64, &[&bytes])?;
            (self.stored, self.unwritten) = (Some((self.len() as u64, self.last())), Vec::new());
        }
        Ok(file)
    }

    /// Whether the file may differ from this table after a power loss.
    pub(super) fn is_dirty(&self, vfs: &dyn Vfs) -> bool {
        let has_stale_file = || self.len() == 0 && self.open(vfs).is_ok_and(|(_, count)| count > 0);
        self.has_changed || self.unwritten() > 0 || has_stale_file()
    }

    /// Removes the file, which may be incomplete. A search for its entries then fails.
    pub(super) fn remove_file(&self, vfs: &dyn Vfs) -> io::Result<()> {
        vfs.remove_file(&self.path)
    }

    /// Forgets the entries in the file. Searches then find an earlier entry, or none.
    pub(super) fn detach(&mut self) {
        self.stored = Some((0, None));
    }

    /// Prepares to continue the file, of which it reads only the end.
    pub(super) fn load(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        let (file, count) = self.open(vfs)?;
        let last = read_ordered(&*file, count.saturating_sub(BLOCK_ENTRIES)..count)?.pop();
        (self.stored, self.unwritten) = (Some((count, last)), Vec::new());
        Ok(())
    }

    /// Keeps the entries for which `keep` holds; it must hold for a prefix. Returns false if entries
    /// were removed for being invalid, as the unsynced ones may be after a power loss.
    pub(super) fn truncate(
        &mut self,
        vfs: &dyn Vfs,
        keep: impl Fn(&E) -> bool,
    ) -> io::Result<bool> {
        self.unwritten.truncate(self.unwritten.partition_point(&keep));
        if self.stored.is_some_and(|(_, last)| last.as_ref().is_none_or(&keep)) {
            return Ok(true);
        }
        let (file, entry_len) = (vfs.open(&self.path)?, E::LEN as u64);
        let len = file.len()?;
        let mut count = self.stored.map_or(len / entry_len, |(count, _)| count);
        let (mut block, mut is_valid) = (Vec::<E>::new(), len.is_multiple_of(entry_len));
        let last = loop {
            if block.len() < 2 {
                block = read(&*file, count.saturating_sub(BLOCK_ENTRIES)..count)?;
            }
            let Some(last) = block.pop() else { break None };
            let is_ordered = block.last().is_none_or(|before| before.precedes(&last));
            if is_ordered && keep(&last) {
                break Some(last);
            }
            is_valid &= is_ordered;
            count -= 1;
        };
        if count * entry_len < len {
            self.has_changed = true;
            file.set_len(count * entry_len)?;
        }
        self.stored = Some((count, last));
        Ok(is_valid)
    }
}

fn read<E: Entry>(file: &dyn VfsFile, entries: Range<u64>) -> io::Result<Vec<E>> {
    let (mut bytes, len) = (Vec::new(), (entries.end - entries.start) as usize * E::LEN);
    if file.read_at(entries.start * E::LEN as u64, len, &mut bytes)? != len {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(bytes.chunks_exact(E::LEN).map(E::decode).collect())
}

fn read_ordered<E: Entry>(file: &dyn VfsFile, entries: Range<u64>) -> io::Result<Vec<E>> {
    let entries = read(file, entries)?;
    if entries.is_sorted_by(E::precedes) { Ok(entries) } else { Err(InvalidData.into()) }
}
