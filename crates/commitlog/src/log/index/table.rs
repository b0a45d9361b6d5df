//! A file of fixed-size entries in ascending order, and its entries in memory.
//!
//! The active segment keeps its entries in memory. Those of finished segments are searched on
//! disk, so that memory does not grow with the log.
//!
//! Not its job: what the entries mean, and whether they are true.

use crate::vfs::{Vfs, VfsFile};
use std::io;
use std::path::PathBuf;
use std::sync::Arc;

/// Entries that a search on disk reads at once when it is that close.
const SEARCH_BLOCK: u64 = 64;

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
    entries: Entries<E>,
}

enum Entries<E> {
    /// All entries are in memory; the first `flushed` are in the file as well.
    Resident { list: Vec<E>, flushed: usize },
    /// Only in the file, which is opened at the first search.
    OnDisk(Option<Arc<dyn VfsFile>>),
}

/// Decodes a whole file. `None` if its entries are not in order or the last is not whole.
fn parse<E: Entry>(bytes: &[u8]) -> Option<Vec<E>> {
    if !bytes.len().is_multiple_of(E::LEN) {
        return None;
    }
    let list: Vec<E> = bytes.chunks_exact(E::LEN).map(E::decode).collect();
    list.windows(2).all(|pair| pair[0].precedes(&pair[1])).then_some(list)
}

impl<E: Entry> Table<E> {
    /// An empty table. An existing file of that name is replaced.
    pub(super) fn empty(path: PathBuf) -> Self {
        Self { path, entries: Entries::Resident { list: Vec::new(), flushed: 0 } }
    }

    /// A table in a file that is not read yet.
    pub(super) fn on_disk(path: PathBuf) -> Self {
        Self { path, entries: Entries::OnDisk(None) }
    }

    pub(super) fn is_on_disk(&self) -> bool {
        matches!(self.entries, Entries::OnDisk(_))
    }

    /// Appends an entry, unless it does not follow the last one: then a batch on disk has a
    /// false offset, and gets no entry.
    pub(super) fn push(&mut self, entry: E) {
        if let Entries::Resident { list, .. } = &mut self.entries
            && list.last().is_none_or(|last| last.precedes(&entry))
        {
            list.push(entry);
        }
    }

    /// The entries in memory.
    pub(super) fn resident(&self) -> &[E] {
        match &self.entries {
            Entries::Resident { list, .. } => list,
            Entries::OnDisk(_) => &[],
        }
    }

    /// Number of entries in memory that are not in the file.
    pub(super) fn unflushed(&self) -> usize {
        match &self.entries {
            Entries::Resident { list, flushed } => list.len() - flushed,
            Entries::OnDisk(_) => 0,
        }
    }

    /// The last entry for which `low` holds; it must hold for a prefix of the entries. On an
    /// error the file must not be used.
    pub(super) fn floor(
        &mut self,
        vfs: &dyn Vfs,
        low: impl Fn(&E) -> bool,
    ) -> io::Result<Option<E>> {
        match &mut self.entries {
            Entries::Resident { list, .. } => {
                let after = list.partition_point(low);
                Ok(after.checked_sub(1).map(|index| list[index]))
            }
            Entries::OnDisk(slot) => {
                let file = match slot {
                    Some(file) => Arc::clone(file),
                    None => Arc::clone(slot.insert(vfs.open_read_only(&self.path)?)),
                };
                floor_on_disk(&*file, low)
            }
        }
    }

    /// Writes the entries that are only in memory.
    pub(super) fn flush(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        if let Entries::Resident { list, flushed } = &mut self.entries
            && (*flushed < list.len())
        {
            let file = if *flushed == 0 { vfs.create(&self.path)? } else { vfs.open(&self.path)? };
            let mut bytes = Vec::with_capacity((list.len() - *flushed) * E::LEN);
            list[*flushed..].iter().for_each(|entry| entry.encode(&mut bytes));
            file.write_all_at((*flushed * E::LEN) as u64, &[&bytes])?;
            *flushed = list.len();
        }
        Ok(())
    }

    /// Writes all entries, and removes the rest of an older file.
    pub(super) fn write(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        if let Entries::Resident { list, flushed } = &self.entries
            && (list.is_empty() || *flushed == 0)
        {
            vfs.create(&self.path)?;
        }
        self.flush(vfs)
    }

    /// The same, and syncs the file. The entries stay in memory.
    pub(super) fn write_whole(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        if !self.is_on_disk() {
            self.write(vfs)?;
            vfs.open(&self.path)?.sync_data()?;
        }
        Ok(())
    }

    /// Removes the file, which may be incomplete.
    pub(super) fn remove_file(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        if let Entries::Resident { flushed, .. } = &mut self.entries {
            *flushed = 0;
        }
        vfs.remove_file(&self.path)
    }

    /// Opens the file and keeps it open, before the name belongs to another one. If there is
    /// no file there are no entries.
    pub(super) fn detach(&mut self, vfs: &dyn Vfs) {
        if matches!(self.entries, Entries::OnDisk(None)) {
            self.entries = match vfs.open_read_only(&self.path) {
                Ok(file) => Entries::OnDisk(Some(file)),
                Err(_) => Entries::Resident { list: Vec::new(), flushed: 0 },
            };
        }
    }

    /// Frees the memory of a file that is whole.
    pub(super) fn forget(&mut self) {
        if self.unflushed() == 0 {
            self.entries = Entries::OnDisk(None);
        }
    }

    /// Reads the file into memory. `InvalidData` if it is not a table of at most `limit`
    /// bytes.
    pub(super) fn load(&mut self, vfs: &dyn Vfs, limit: u64) -> io::Result<()> {
        let file = vfs.open_read_only(&self.path)?;
        let len = file.len()?;
        if len > limit {
            return Err(io::ErrorKind::InvalidData.into());
        }
        let mut bytes = Vec::new();
        file.read_at(0, len as usize, &mut bytes)?;
        let list = parse(&bytes).ok_or(io::ErrorKind::InvalidData)?;
        self.entries = Entries::Resident { flushed: list.len(), list };
        Ok(())
    }

    /// Keeps the entries for which `keep` holds; it must hold for a prefix of them. They must
    /// be in memory.
    pub(super) fn truncate(&mut self, vfs: &dyn Vfs, keep: impl Fn(&E) -> bool) -> io::Result<()> {
        if let Entries::Resident { list, flushed } = &mut self.entries {
            list.truncate(list.partition_point(keep));
            if *flushed > list.len() {
                *flushed = list.len();
                vfs.open(&self.path)?.set_len((list.len() * E::LEN) as u64)?;
            }
        }
        Ok(())
    }
}

/// Binary search by positioned reads, which ends with one block.
fn floor_on_disk<E: Entry>(file: &dyn VfsFile, low: impl Fn(&E) -> bool) -> io::Result<Option<E>> {
    let len = file.len()?;
    if len % E::LEN as u64 != 0 {
        return Err(io::ErrorKind::InvalidData.into());
    }
    let mut buffer = Vec::with_capacity(SEARCH_BLOCK as usize * E::LEN);
    // `low` holds for entries before `from`, and not for those from `to` on.
    let (mut from, mut to) = (0, len / E::LEN as u64);
    while to - from > SEARCH_BLOCK {
        let middle = from + (to - from) / 2;
        if low(&read_entries::<E>(file, middle, 1, &mut buffer)?[0]) {
            from = middle + 1;
        } else {
            to = middle;
        }
    }
    // If it holds for none in this block, the answer is the last one known before.
    let first = from.saturating_sub(1);
    let block = read_entries::<E>(file, first, to - first, &mut buffer)?;
    Ok(block.into_iter().take_while(low).last())
}

fn read_entries<E: Entry>(
    file: &dyn VfsFile,
    first: u64,
    count: u64,
    buffer: &mut Vec<u8>,
) -> io::Result<Vec<E>> {
    buffer.clear();
    let wanted = count as usize * E::LEN;
    if file.read_at(first * E::LEN as u64, wanted, buffer)? != wanted {
        return Err(io::ErrorKind::UnexpectedEof.into());
    }
    Ok(buffer.chunks_exact(E::LEN).map(E::decode).collect())
}
