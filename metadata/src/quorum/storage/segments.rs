//! Reads and replaces the segments of the Raft log without the log engine, whose recovery checks
//! only the last segment and discards everything after the first invalid batch.

use crate::quorum::storage::files::{self, LOG, MetadataDir};
use crate::quorum::types::{self, Entry, LogId};
use bytes::Bytes;
use ottla_commitlog::checkpoint;
use ottla_commitlog::format::{self, BatchOptions, NewRecord, ValidBatch};
use ottla_proto::LeaderEpoch;
use serde::Deserialize;
use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;

/// Largest log entry including its batch, in bytes. Every release can read this, and it is enough
/// for about 70,000 partition changes.
pub(crate) const MAX_ENTRY_BYTES: usize = ottla_proto::STANDARD_BATCH_BYTES;

/// An entry and its encoded batch.
pub(crate) struct Encoded {
    pub(crate) entry: Entry,
    pub(crate) batch: ValidBatch,
    pub(crate) epoch: LeaderEpoch,
}

impl Encoded {
    pub(crate) fn new(entry: Entry) -> io::Result<Self> {
        let epoch = u32::try_from(entry.log_id.leader_id.term).map(LeaderEpoch);
        let epoch = epoch.map_err(|_| io::Error::other("more than 2^32 Raft terms"))?;
        let value = types::encode(&entry)?.into();
        let record = NewRecord { key: None, value: Some(value), headers: vec![], timestamp_ms: 0 };
        let batch =
            format::encode_batch(&[record], &BatchOptions::default()).map_err(io::Error::other)?;
        let batch = ValidBatch::new(batch, MAX_ENTRY_BYTES).map_err(io::Error::other)?;
        Ok(Self { entry, batch, epoch })
    }
}

/// The readable contents of all segments.
#[derive(Default)]
pub(crate) struct Scan {
    pub(crate) paths: Vec<PathBuf>,
    pub(crate) bytes: u64,
    /// The id of every intact entry, by index.
    pub(crate) ids: BTreeMap<u64, LogId>,
    /// The intact entries that the caller requested, by index.
    pub(crate) entries: BTreeMap<u64, Entry>,
    /// The first invalid batch.
    pub(crate) defect: Option<String>,
    /// Whether intact entries follow it, so that it is more than a torn tail.
    pub(crate) interior: bool,
}

#[derive(Deserialize)]
struct EntryHeader {
    log_id: LogId,
}

impl Scan {
    /// Verifies every batch, and decodes the entries from index `from` on.
    pub(crate) fn read(dir: &MetadataDir, from: u64) -> io::Result<Self> {
        let (mut scan, log) = (Self::default(), dir.join(LOG));
        for name in files::list(dir.vfs(), &log)?.iter().filter(|name| name.ends_with(".log")) {
            let Some(bytes) = files::read(dir.vfs(), &log.join(name))? else { continue };
            scan.paths.push(log.join(name));
            scan.bytes += bytes.len() as u64;
            for batch in format::batch_headers(&bytes) {
                let batch = batch.map_err(anyhow::Error::from);
                if let Err(error) = batch.and_then(|(_, at)| scan.add(&bytes.slice(at), from)) {
                    scan.defect.get_or_insert_with(|| format!("{LOG}/{name}: {error}"));
                }
            }
        }
        Ok(scan)
    }

    fn add(&mut self, batch: &Bytes, from: u64) -> anyhow::Result<()> {
        let header = format::check_batch(batch)?;
        let record = format::decode_records(batch).next().transpose()?;
        let value = record.and_then(|record| record.value).unwrap_or_default();
        let EntryHeader { log_id } = types::decode(&value)?;
        if log_id.index >= from {
            self.entries.insert(log_id.index, types::decode(&value)?);
        }
        // The CRC does not cover the batch's offset and epoch, but the entry repeats both.
        let in_place = header.base_offset == log_id.index
            && u64::from(header.leader_epoch.0) == log_id.leader_id.term
            && self.last().is_none_or(|last| last.index < log_id.index);
        self.ids.insert(log_id.index, log_id);
        self.interior |= self.defect.is_some() || !in_place;
        anyhow::ensure!(in_place, "entry {log_id} is out of place");
        Ok(())
    }

    pub(crate) fn last(&self) -> Option<LogId> {
        self.ids.values().next_back().copied()
    }

    /// The last of the consecutive entries that continue `base`, or `base` if there are none.
    pub(crate) fn end_after(&self, base: Option<LogId>) -> Option<LogId> {
        if base.is_some_and(|base| self.ids.get(&base.index).is_some_and(|id| *id != base)) {
            return base;
        }
        let mut end = base;
        while let Some(next) = self.ids.get(&next_index(end)).filter(|next| Some(**next) > end) {
            end = Some(*next);
        }
        end
    }
}

pub(crate) fn next_index(id: Option<LogId>) -> u64 {
    id.map_or(0, |id| id.index + 1)
}

fn name(start: u64) -> String {
    format!("{start:020}.log")
}

/// Atomically writes a segment of consecutive entries that begins at `start`. If the process dies
/// before [`retain_only`], the next scan finds the entries twice, and the repair is repeated.
pub(crate) fn write(dir: &MetadataDir, start: u64, entries: &[Entry]) -> io::Result<()> {
    let mut bytes = Vec::new();
    for entry in entries {
        let Encoded { batch, epoch, .. } = Encoded::new(entry.clone())?;
        // Kafka's batch layout starts with the base offset, the length and the leader epoch.
        bytes.extend(entry.log_id.index.to_be_bytes());
        bytes.extend(&batch.as_bytes()[8..12]);
        bytes.extend(epoch.0.to_be_bytes());
        bytes.extend(&batch.as_bytes()[16..]);
    }
    checkpoint::write_plain_atomically(dir.vfs(), &dir.join(LOG).join(name(start)), &bytes)
}

/// Deletes all files of a closed log except one segment. The engine rebuilds its indexes.
pub(crate) fn retain_only(dir: &MetadataDir, start: u64) -> io::Result<()> {
    let log = dir.join(LOG);
    for other in files::list(dir.vfs(), &log)?.iter().rev().filter(|it| **it != name(start)) {
        dir.vfs().remove_file(&log.join(other))?;
    }
    dir.vfs().sync_dir(&log)
}
