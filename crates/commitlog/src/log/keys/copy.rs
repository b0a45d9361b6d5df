//! Copies the part of a key index that covers evicted records from another replica.
//!
//! Entries are sent in sorted order, so the source keeps no state, and may merge its runs meanwhile.

use super::run::{Coverage, ENTRY_BYTES, Entry, RunWriter};
use crate::LogError;
use crate::log::Log;
use ottla_proto::{LeaderEpoch, Offset};
use std::sync::Arc;

const PART_ENTRIES: usize = if cfg!(test) { 7 } else { 40_000 };

/// Some consecutive entries of an index.
#[derive(Debug)]
pub struct KeyIndexPart {
    pub coverage: Vec<u8>,
    pub entries: Vec<u8>,
    /// Where the next part starts. Empty after the last one.
    pub cursor: Vec<u8>,
}

/// A copy in progress. Dropping it removes its file.
pub struct KeyIndexCopy {
    log: Arc<Log>,
    generation: u64,
    /// The start of the local log.
    pub until: Offset,
    epoch: LeaderEpoch,
    writer: Option<RunWriter>,
}

impl Log {
    /// Reads entries below `until`, from a cursor on. Returns `None` if the index ends earlier.
    ///
    /// # Errors
    /// The index cannot be read or flushed.
    pub fn export_key_index(
        &self,
        until: Offset,
        cursor: &[u8],
    ) -> Result<Option<KeyIndexPart>, LogError> {
        if self
            .key_index_status()
            .is_some_and(|it| it.flushed_to < until && until <= it.offsets.end)
        {
            self.flush_key_index()?;
        }
        let Some(index) = self.key_index().filter(|it| it.start() < until && until <= it.tail.from)
        else {
            return Ok(None);
        };
        let runs =
            Vec::from_iter(index.runs.iter().filter(|it| it.header.coverage.from < until).cloned());
        let coverage = Coverage { from: index.start(), end: until, ..index.tail };
        drop(index);
        let coverage =
            Coverage { sparse_to: coverage.sparse_to.max(self.cleaned_to()), ..coverage };
        let start = cursor.first_chunk().map(Entry::decode).unwrap_or_default();
        let (mut entries, mut cursor) = (Vec::new(), Vec::new());
        for (count, entry) in (0..=PART_ENTRIES).zip(self.merge_runs(&runs, start)?) {
            match entry? {
                entry if count == PART_ENTRIES => entry.encode(&mut cursor),
                entry if entry.offset < until => entry.encode(&mut entries),
                _ => {}
            }
        }
        let coverage = serde_json::to_vec(&coverage).expect("numbers serialize");
        Ok(Some(KeyIndexPart { coverage, entries, cursor }))
    }
}

impl KeyIndexCopy {
    /// `uploaded` is as in [`Log::advance_key_index`]. Returns `None` if no leader epoch is known with
    /// which a restart could verify the copy.
    #[must_use]
    pub fn new(log: &Arc<Log>, uploaded: Option<(Offset, LeaderEpoch)>) -> Option<Self> {
        let state = log.state.read();
        let local = state.epochs.epoch_of(state.start).filter(|_| state.start < state.end);
        let epoch =
            local.or(uploaded.filter(|(end, _)| *end >= state.start).map(|(_, epoch)| epoch))?;
        Some(Self {
            log: Arc::clone(log),
            generation: state.generation,
            until: state.start,
            epoch,
            writer: None,
        })
    }

    /// Adds the next part. The last one replaces the log's index.
    ///
    /// # Errors
    /// The file cannot be written, or either replica has changed in a way that invalidates the copy.
    pub fn add(&mut self, part: &KeyIndexPart, log_start: Offset) -> Result<(), LogError> {
        let log = &self.log;
        log.state.read().check_online()?;
        let outdated = || LogError::corrupt(&log.dir, 0, "the copy of the key index is outdated");
        let source: Coverage = serde_json::from_slice(&part.coverage).map_err(|_| outdated())?;
        let coverage = Coverage { end: self.until, epoch: self.epoch, ..source };
        let writer = match &mut self.writer {
            Some(writer) => writer,
            none => none.insert(RunWriter::create(&log.shared, &log.dir, coverage, coverage.from)?),
        };
        let previous = std::mem::replace(&mut writer.run.header.coverage, coverage);
        if previous.secret != coverage.secret
            || coverage.from > log_start
            || coverage.from < previous.from
        {
            return Err(outdated());
        }
        writer.extend(
            &mut part.entries.as_chunks::<ENTRY_BYTES>().0.iter().map(Entry::decode).map(Ok),
        )?;
        if !part.cursor.is_empty() {
            return Ok(());
        }
        writer.finish(&log.shared, &log.dir)?;
        let _updating = log.keys.updating.lock();
        let is_current = log.state.read().generation == self.generation;
        if !is_current || !log.config().key_index.is_some_and(|space| coverage.is_of(space)) {
            return Err(outdated());
        }
        // A request may have indexed the same records meanwhile.
        if log.key_index().is_none_or(|it| it.tail.end < self.until) {
            log.change_key_index(|index| {
                let dropped = index.truncate(0);
                self.writer
                    .take()
                    .into_iter()
                    .for_each(|it| index.push(it.run.unpinned(&log.shared)));
                index.generation = Some(self.generation);
                dropped
            });
        }
        Ok(())
    }
}

impl Drop for KeyIndexCopy {
    fn drop(&mut self) {
        if let Some(writer) = &self.writer {
            writer.run.remove(self.log.vfs());
        }
    }
}
