//! Compaction with more keys than fit into memory: they are partitioned by hash into files, of
//! which each fits. So the log is read one more time and written once, however many keys there
//! are. Compacting a part of the log per pass would write it many times.
//!
//! One pass writes the key's hash and the offset of every record to the file of its part. Then
//! each part marks its superseded records, with one bit per offset.

use super::decide::Transactions;
use super::keymap::{Cleaner, Hash};
use super::range::Range;
use super::{Pace, Stop};
use crate::LogError;
use crate::format::{check_batch, decode_records};
use crate::log::Log;
use crate::log::compact::files::{remove_unfinished, temporary_path};
use crate::log::compact::superseded::Superseded;
use crate::log::walk::WalkedBatch;
use crate::vfs::VfsFile;
use bytes::Bytes;
use ottla_proto::Offset;
use std::path::PathBuf;
use std::sync::Arc;

/// Bytes per record in a part's file: the hash and the offset.
const ENTRY_BYTES: usize = 24;

/// Entries that are gathered for one write, per part.
const BUFFERED: usize = 512;

/// Entries that are read at once.
const READ: usize = 32 * 1024;

/// One part of the keys.
struct Part {
    path: PathBuf,
    file: Arc<dyn VfsFile>,
    written: u64,
    buffer: Vec<u8>,
}

/// Finds the superseded records in `range`. `None` if memory or disk have no room for that.
pub(super) fn superseded(
    log: &Log,
    range: &Range,
    cleaner: &mut Cleaner,
    transactions: &Transactions,
    pace: &mut Pace<'_>,
) -> Result<Option<Superseded>, Stop> {
    let (dirty, offsets) = (range.end - range.clean_to, range.end - range.start);
    let Some(count) = cleaner.parts(dirty, offsets) else { return Ok(None) };
    let mut parts = Vec::with_capacity(count);
    let mut found = || {
        for number in 0..count {
            parts.push(Part::create(log, number)?);
        }
        fill(log, range, cleaner, transactions, &mut parts, pace)?;
        let mut superseded = Superseded::of(range);
        for part in &parts {
            if !part.judge(range, cleaner, &mut superseded, pace)? {
                return Ok(None);
            }
        }
        Ok(Some(superseded))
    };
    let found = found();
    for part in &parts {
        remove_unfinished(log.vfs(), &part.path)?;
    }
    match found {
        Err(Stop::Failed(LogError::DiskFull { .. })) => Ok(None),
        found => found,
    }
}

/// Partitions the keys of all records. Records of aborted transactions do not count.
fn fill(
    log: &Log,
    range: &Range,
    cleaner: &Cleaner,
    transactions: &Transactions,
    parts: &mut [Part],
    pace: &mut Pace<'_>,
) -> Result<(), Stop> {
    for slot in &range.slots {
        let mut walker = slot.segment.scan(slot.size, range.start);
        while let Some(WalkedBatch { header, position, bytes }) = walker.next_batch()? {
            log.check_epoch(&slot.segment, &header, position)?;
            let corrupt = |error| LogError::corrupt(&slot.segment.path, position, error);
            pace.did(bytes.len())?;
            let is_gone = header.last_offset() < range.start || header.is_placeholder();
            if is_gone || header.is_control() || transactions.aborts(&header) {
                check_batch(bytes).map_err(corrupt)?;
                continue;
            }
            for record in decode_records(&Bytes::copy_from_slice(bytes)) {
                let record = record.map_err(corrupt)?;
                if let Some(key) = &record.key
                    && record.offset >= range.start
                {
                    let hash = cleaner.hash(key);
                    parts[hash.part(parts.len())].put(hash, record.offset)?;
                }
            }
        }
    }
    parts.iter_mut().try_for_each(Part::flush).map_err(Stop::Failed)
}

impl Part {
    fn create(log: &Log, number: usize) -> Result<Self, LogError> {
        let path = temporary_path(&log.dir, &format!("keys-{number}"));
        let file = log.vfs().create(&path).map_err(|error| LogError::io("create", &path, error))?;
        Ok(Self { path, file, written: 0, buffer: Vec::with_capacity(BUFFERED * ENTRY_BYTES) })
    }

    fn put(&mut self, hash: Hash, offset: Offset) -> Result<(), LogError> {
        for word in [hash.0, hash.1, offset] {
            self.buffer.extend_from_slice(&word.to_le_bytes());
        }
        if self.buffer.len() >= BUFFERED * ENTRY_BYTES { self.flush() } else { Ok(()) }
    }

    fn flush(&mut self) -> Result<(), LogError> {
        let written = self.file.write_all_at(self.written, &[&self.buffer]);
        written.map_err(|error| LogError::io("write", &self.path, error))?;
        self.written += self.buffer.len() as u64;
        self.buffer.clear();
        Ok(())
    }

    /// Marks the superseded records of this part. False: it has more keys than expected, and
    /// they do not fit into memory.
    fn judge(
        &self,
        range: &Range,
        cleaner: &mut Cleaner,
        superseded: &mut Superseded,
        pace: &mut Pace<'_>,
    ) -> Result<bool, Stop> {
        cleaner.begin(self.written / ENTRY_BYTES as u64, superseded.bits.len() * 8);
        let mut has_room = true;
        // Records that were compacted before supersede nothing.
        self.for_each(pace, |hash, offset| {
            has_room = has_room && (offset < range.clean_to || cleaner.note(hash, offset));
        })?;
        if !has_room {
            return Ok(false);
        }
        self.for_each(pace, |hash, offset| {
            if cleaner.latest(hash).is_some_and(|latest| latest > offset) {
                superseded.insert(offset);
            }
        })?;
        Ok(true)
    }

    /// Visits the entries in the order of their offsets.
    fn for_each(
        &self,
        pace: &mut Pace<'_>,
        mut with: impl FnMut(Hash, Offset),
    ) -> Result<(), Stop> {
        let mut at = 0;
        let mut bytes = Vec::with_capacity(READ * ENTRY_BYTES);
        while at < self.written {
            bytes.clear();
            let read = self.file.read_at(at, READ * ENTRY_BYTES, &mut bytes);
            read.map_err(|error| LogError::io("read", &self.path, error))?;
            let entries = bytes.chunks_exact(ENTRY_BYTES);
            if entries.len() == 0 {
                let reason = "the keys of a compaction end before their end";
                return Err(LogError::corrupt(&self.path, at, reason).into());
            }
            at += (entries.len() * ENTRY_BYTES) as u64;
            pace.did(bytes.len())?;
            for entry in entries {
                let word = |at: usize| {
                    u64::from_le_bytes(entry[at..at + 8].try_into().expect("eight bytes"))
                };
                with(Hash(word(0), word(8)), word(16));
            }
        }
        Ok(())
    }
}
