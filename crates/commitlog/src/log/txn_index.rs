//! The aborted transactions of one segment: Kafka's `.txnindex`. An entry is in the segment
//! that holds the marker.
//!
//! Derived data: rebuilt from the batch headers if it is missing or damaged. A log that has
//! never seen a transaction has none of these files.
//!
//! A wrong entry would hide committed records from consumers, and let compaction delete them.
//! Kafka's format has no checksum, so `.txncrc` stores the index's CRC and the size of the segment
//! that it describes.

use super::walk::HEADERS_CHUNK_BYTES;
use crate::checkpoint;
use crate::producers::{ABORTED_TXN_LEN, AbortedTxn};
use crate::vfs::{Vfs, VfsFile};
use ottla_proto::Offset;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

const ENTRY_LEN: u64 = ABORTED_TXN_LEN as u64;

/// Entries read at once: about 4 KiB.
const BLOCK_ENTRIES: u64 = 120;

/// Entries that recovery gathers for one write: 34 KiB.
const BULK_ENTRIES: usize = 1024;

pub(super) struct TxnIndex {
    path: PathBuf,
    /// Number of entries in the file; `None` until it was read.
    written: Option<u64>,
    /// Entries that follow those in the file and are not written yet. Readers see them.
    waiting: Vec<AbortedTxn>,
    /// The file name belongs to another segment's index now.
    pub(super) detached: bool,
}

/// The entries that a recovery point covers.
#[derive(Clone, Copy, Default)]
pub(super) struct TxnPrefix {
    pub(super) entries: u32,
    pub(super) crc: u32,
}

impl TxnIndex {
    /// Writes the waiting entries. Returns the file, if it has any.
    pub(super) fn prefix(
        &mut self,
        vfs: &dyn Vfs,
    ) -> io::Result<Option<(TxnPrefix, Arc<dyn VfsFile>)>> {
        self.flush(vfs)?;
        let entries = self.written.ok_or(io::ErrorKind::InvalidData)?;
        if entries == 0 {
            return Ok(None);
        }
        let file = vfs.open(&self.path)?;
        Ok(Some((
            TxnPrefix { entries: entries as u32, crc: crc(&*file, entries * ENTRY_LEN)? },
            file,
        )))
    }

    /// Verifies `prefix`, and removes the later entries.
    pub(super) fn restore(&mut self, vfs: &dyn Vfs, prefix: TxnPrefix) -> io::Result<()> {
        if prefix.entries == 0 {
            return self.clear(vfs);
        }
        let (file, len) = (vfs.open(&self.path)?, u64::from(prefix.entries) * ENTRY_LEN);
        if crc(&*file, len)? != prefix.crc {
            return Err(io::ErrorKind::InvalidData.into());
        }
        self.written = Some(prefix.entries.into());
        if file.len()? > len { file.set_len(len) } else { Ok(()) }
    }

    /// For a segment without markers. An existing file of that name is replaced.
    pub(super) fn empty(log_path: &Path) -> Self {
        let path = log_path.with_extension("txnindex");
        Self { path, written: Some(0), waiting: Vec::new(), detached: false }
    }

    /// For a segment whose index is not read yet.
    pub(super) fn on_disk(log_path: &Path) -> Self {
        Self { written: None, ..Self::empty(log_path) }
    }

    /// Checks the file against its `segment`. After an error, the index must be rebuilt.
    pub(super) fn load(&mut self, vfs: &dyn Vfs, segment: &dyn VfsFile) -> io::Result<()> {
        if self.written.is_none() {
            if self.detached {
                return Err(io::ErrorKind::NotFound.into());
            }
            let file = vfs.open_read_only(&self.path)?;
            let len = file.len()?;
            let stored = checkpoint::read(vfs, &self.checksum_path()).ok().flatten();
            if len % ENTRY_LEN != 0 || stored != Some(checksum(&*file, len, segment)?) {
                return Err(io::ErrorKind::InvalidData.into());
            }
            self.written = Some(len / ENTRY_LEN);
        }
        Ok(())
    }

    /// Notes a transaction whose marker is in the segment.
    pub(super) fn note(&mut self, aborted: AbortedTxn) {
        self.waiting.push(aborted);
    }

    /// As [`TxnIndex::note`], for many entries: writes them out from time to time.
    pub(super) fn note_in_bulk(&mut self, vfs: &dyn Vfs, aborted: AbortedTxn) {
        self.note(aborted);
        if self.waiting.len() >= BULK_ENTRIES
            && let Err(error) = self.flush(vfs)
        {
            tracing::warn!(
                path = %self.path.display(),
                %error,
                "failed to write the aborted transaction index"
            );
        }
    }

    /// Writes the waiting entries. After an error they still wait.
    pub(super) fn flush(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        if self.waiting.is_empty() {
            return Ok(());
        }
        let written = self.written.unwrap_or(0);
        let file = if written == 0 { vfs.create(&self.path)? } else { vfs.open(&self.path)? };
        let bytes: Vec<u8> = self.waiting.iter().flat_map(AbortedTxn::encode).collect();
        file.write_all_at(written * ENTRY_LEN, &[&bytes])?;
        self.written = Some(written + self.waiting.len() as u64);
        self.waiting.clear();
        Ok(())
    }

    /// Writes and syncs the waiting entries; an empty file if there are none.
    pub(super) fn seal(&mut self, vfs: &dyn Vfs, segment: &dyn VfsFile) -> io::Result<()> {
        self.flush(vfs)?;
        let len = self.written.unwrap_or(0) * ENTRY_LEN;
        let file =
            if self.written == Some(0) { vfs.create(&self.path)? } else { vfs.open(&self.path)? };
        if len > 0 {
            file.sync_data()?;
        }
        // A lost checksum only costs a rebuild.
        let checksum = checksum(&*file, len, segment)?;
        checkpoint::write_in_place(vfs, &self.checksum_path(), &checksum).map(drop)
    }

    /// The file name is about to belong to another segment's index: loads the entries for
    /// readers of this one, and writes no more.
    pub(super) fn detach(&mut self, vfs: &dyn Vfs) {
        self.detached = true;
        if self.written.is_none_or(|written| written > 0) {
            let all = vfs.open_read_only(&self.path).and_then(|file| {
                let count =
                    self.written.map_or_else(|| file.len().map(|len| len / ENTRY_LEN), Ok)?;
                read(&*file, 0, count)
            });
            // Without the entries, the index is rebuilt in memory when it is needed.
            self.written = all.is_ok().then_some(0);
            self.waiting.splice(..0, all.unwrap_or_default());
        }
    }

    /// Removes the file and all entries.
    pub(super) fn clear(&mut self, vfs: &dyn Vfs) -> io::Result<()> {
        self.waiting.clear();
        self.written = Some(0);
        remove(vfs, &self.path)
    }

    fn checksum_path(&self) -> PathBuf {
        self.path.with_extension("txncrc")
    }

    /// Adds the transactions with records in `from..upper` to `into`. Returns whether no later
    /// segment can hold another. `InvalidData`: the index must be rebuilt. It must have been
    /// loaded.
    pub(super) fn find(
        &self,
        vfs: &dyn Vfs,
        from: Offset,
        upper: Offset,
        into: &mut Vec<AbortedTxn>,
    ) -> io::Result<bool> {
        let written = self.written.unwrap_or(0);
        if written > 0 {
            let file = vfs.open_read_only(&self.path)?;
            let mut next = first_from(&*file, written, from)?;
            let mut last = None;
            while next < written {
                let block = read(&*file, next, BLOCK_ENTRIES.min(written - next))?;
                next += block.len() as u64;
                for entry in block {
                    // A marker ends one transaction, so entries ascend.
                    if last >= Some(entry.last_offset) {
                        return Err(io::ErrorKind::InvalidData.into());
                    }
                    last = Some(entry.last_offset);
                    if take(entry, from, upper, into) {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(self.waiting.iter().any(|entry| take(*entry, from, upper, into)))
    }

    /// Removes transactions whose markers are at or after `end`, durably. Errors as
    /// [`TxnIndex::find`].
    pub(super) fn truncate(&mut self, vfs: &dyn Vfs, end: Offset) -> io::Result<()> {
        self.waiting.retain(|entry| entry.last_offset < end);
        let written = self.written.unwrap_or(0);
        if written > 0 {
            let kept = first_from(&*vfs.open_read_only(&self.path)?, written, end)?;
            if kept < written {
                let file = vfs.open(&self.path)?;
                file.set_len(kept * ENTRY_LEN)?;
                self.written = Some(kept);
                // The file may not be written again before the segment is finished.
                file.sync_data()?;
            }
        }
        Ok(())
    }
}

/// Whether this entry is the last that can matter: all later transactions began at or after
/// `upper`.
fn take(entry: AbortedTxn, from: Offset, upper: Offset, into: &mut Vec<AbortedTxn>) -> bool {
    if entry.touches(from, upper) {
        into.push(entry);
    }
    entry.last_stable_offset >= upper
}

/// Index of the first of `count` entries whose marker is at or after `offset`.
fn first_from(file: &dyn VfsFile, count: u64, offset: Offset) -> io::Result<u64> {
    let (mut low, mut high) = (0, count);
    while low < high {
        let middle = low + (high - low) / 2;
        if read(file, middle, 1)?[0].last_offset < offset {
            low = middle + 1;
        } else {
            high = middle;
        }
    }
    Ok(low)
}

/// Exactly `count` entries, from the one at index `first` on.
fn read(file: &dyn VfsFile, first: u64, count: u64) -> io::Result<Vec<AbortedTxn>> {
    let mut bytes = Vec::new();
    file.read_at(first * ENTRY_LEN, (count * ENTRY_LEN) as usize, &mut bytes)?;
    let (chunks, _) = bytes.as_chunks::<ABORTED_TXN_LEN>();
    let entries: Option<Vec<_>> = chunks.iter().map(AbortedTxn::decode).collect();
    entries
        .filter(|entries| entries.len() as u64 == count)
        .ok_or_else(|| io::ErrorKind::InvalidData.into())
}

/// The segment's size, and the CRC of the file's first `len` bytes.
fn checksum(file: &dyn VfsFile, len: u64, segment: &dyn VfsFile) -> io::Result<Vec<u8>> {
    Ok([&segment.len()?.to_be_bytes()[..], &crc(file, len)?.to_be_bytes()].concat())
}

fn crc(file: &dyn VfsFile, len: u64) -> io::Result<u32> {
    let mut crc = 0;
    for position in (0..len).step_by(HEADERS_CHUNK_BYTES) {
        let mut chunk = Vec::new();
        file.read_at(position, HEADERS_CHUNK_BYTES.min((len - position) as usize), &mut chunk)?;
        crc = crc32c::crc32c_append(crc, &chunk);
    }
    Ok(crc)
}

fn remove(vfs: &dyn Vfs, path: &Path) -> io::Result<()> {
    match vfs.remove_file(path) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::vfs::SimVfs;

    #[test]
    fn a_changed_or_shortened_index_does_not_load() {
        let (vfs, log) = (SimVfs::new(), Path::new("/0.log"));
        let segment = vfs.create(log).expect("creates");
        let mut index = TxnIndex::empty(log);
        index.note(AbortedTxn {
            producer_id: 1,
            first_offset: 2,
            last_offset: 3,
            last_stable_offset: 4,
        });
        index.seal(&vfs, &*segment).expect("seals");
        for position in 0..ENTRY_LEN {
            for loads in [false, true] {
                vfs.corrupt(&index.path, position, 1).expect("exists");
                assert_eq!(TxnIndex::on_disk(log).load(&vfs, &*segment).is_ok(), loads);
            }
        }
        vfs.create(&index.path).expect("empties");
        assert!(TxnIndex::on_disk(log).load(&vfs, &*segment).is_err());
    }
}
