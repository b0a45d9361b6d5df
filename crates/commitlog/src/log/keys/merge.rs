//! Merges the runs of a key index, and drops the entries of deleted records.

use super::run::{Coverage, Entry, Run};
use crate::LogError;
use crate::format::{batch_headers, for_each_key};
use crate::log::Log;
use ottla_proto::Offset;
use std::cmp::Reverse;
use std::collections::BinaryHeap;
use std::ops::Range;
use std::sync::Arc;

/// Each input needs a buffer.
const MAX_INPUTS: usize = 32;

/// A run is merged with the newer ones unless it is this many times as large as all of them.
const SIZE_RATIO: u64 = 2;

const READ_BYTES: usize = 256 * 1024;

/// The limit of the bitmap of the records that survived compaction.
const MAX_SURVIVOR_BITS: u64 = 64 * 1024 * 1024;

/// The offsets that may still have a record. If there are too many, they share bits, so a merge keeps
/// some obsolete entries.
struct Survivors {
    compacted: Range<Offset>,
    bits: Vec<u64>,
}

impl Survivors {
    fn bit(&self, offset: Offset) -> (usize, u64) {
        let index = offset - self.compacted.start;
        ((index / 64) as usize % self.bits.len(), 1 << (index % 64))
    }

    fn contains(&self, offset: Offset) -> bool {
        if !self.compacted.contains(&offset) {
            return true;
        }
        let (word, mask) = self.bit(offset);
        self.bits[word] & mask != 0
    }
}

impl Log {
    /// The runs to merge next, and whether to search the log for their records.
    fn plan_merge(&self, log_start: Offset) -> Option<(Vec<Arc<Run>>, bool)> {
        let deleted_to = log_start.max(self.cleaned_to());
        let index = self.key_index()?;
        let (mut newer, mut first) = (0, None);
        for (position, run) in index.runs.iter().enumerate().rev() {
            first = if run.bytes() <= SIZE_RATIO * newer { Some(position) } else { first };
            newer += run.bytes();
        }
        let oldest = &index.runs[..index.runs.len().min(MAX_INPUTS)];
        let entries: u64 = oldest.iter().map(|it| it.header.entries).sum();
        let unpruned = deleted_to
            .min(oldest.last()?.header.coverage.end)
            .saturating_sub(oldest[0].header.pruned_to);
        let prunes = unpruned > entries / 2;
        let inputs = index.runs.iter().skip(if prunes { 0 } else { first? }).take(MAX_INPUTS);
        Some((inputs.cloned().collect(), prunes))
    }

    /// Whether [`Log::merge_key_index`] has work. Does not block.
    #[must_use]
    pub fn needs_key_merge(&self, log_start: Offset) -> bool {
        self.plan_merge(log_start).is_some()
    }

    /// Does one merge, during which the index stays in use. Closing the log interrupts it.
    ///
    /// # Errors
    /// `Io`, `Corrupt`, `DiskFull`, `Offline`. None takes the log offline.
    pub fn merge_key_index(&self, log_start: Offset) -> Result<(), LogError> {
        let Some((inputs, prunes)) = self.plan_merge(log_start) else { return Ok(()) };
        self.state.read().check_online()?;
        let bytes: u64 = inputs.iter().map(|it| it.bytes()).sum();
        if self.vfs().space(&self.dir).is_ok_and(|it| it.is_some_and(|it| it.free < 2 * bytes)) {
            return Err(LogError::DiskFull { path: self.dir.clone() });
        }
        let (first, last) = (&inputs[0].header, inputs[inputs.len() - 1].header.coverage);
        // Only the oldest run may start later, or the chain would have a gap.
        let from = if prunes {
            log_start.clamp(first.coverage.from, last.end)
        } else {
            first.coverage.from
        };
        let compacted_to = self.cleaned_to().clamp(from, last.end);
        let survivors = self.survivors(from..if prunes { compacted_to } else { from })?;
        let mut merged = self.merge_runs(&inputs, Entry::default())?.peekable();
        let mut live = std::iter::from_fn(|| {
            loop {
                let entry = match merged.next()? {
                    Ok(entry) => entry,
                    failed => return Some(failed),
                };
                let is_superseded = matches!(merged.peek(), Some(Ok(next)) if next.hash == entry.hash && next.offset < compacted_to);
                if entry.offset >= from && !is_superseded && survivors.contains(entry.offset) {
                    return Some(Ok(entry));
                }
            }
        });
        let pruned_to = if prunes { compacted_to } else { first.pruned_to };
        let output = Arc::new(Run::create(
            &self.shared,
            &self.dir,
            Coverage { from, ..last },
            pruned_to,
            &mut live,
        )?);
        let _updating = self.keys.updating.lock();
        self.change_key_index(|index| {
            match (index.position(&inputs[0]), index.position(&inputs[inputs.len() - 1])) {
                (Some(first), Some(last)) => index.runs.splice(first..=last, [output]).collect(),
                _ => vec![output],
            }
        });
        Ok(())
    }

    /// The entries of all runs from `start` on, in order.
    pub(super) fn merge_runs(
        &self,
        runs: &[Arc<Run>],
        start: Entry,
    ) -> Result<impl Iterator<Item = Result<Entry, LogError>>, LogError> {
        let mut sources = Vec::new();
        for run in runs {
            let chunks =
                run.scan(start).inspect_err(|error| self.discard_if_damaged(run, error))?;
            sources.push((chunks, Vec::new().into_iter()));
        }
        let mut next_of = move |index: usize| {
            let (chunks, buffer) = &mut sources[index];
            if buffer.len() == 0
                && let Some(chunk) = chunks.next()
            {
                self.state.read().check_online()?;
                *buffer = chunk
                    .inspect_err(|error| self.discard_if_damaged(&runs[index], error))?
                    .into_iter();
            }
            Ok::<_, LogError>(buffer.next().map(|entry| Reverse((entry, index))))
        };
        let mut heads = BinaryHeap::new();
        for index in 0..runs.len() {
            heads.extend(next_of(index)?);
        }
        Ok(std::iter::from_fn(move || {
            let Reverse((entry, index)) = heads.pop()?;
            Some(next_of(index).map(|next| heads.extend(next)).map(|()| entry))
        }))
    }

    /// Only the log shows which tombstones are gone.
    fn survivors(&self, compacted: Range<Offset>) -> Result<Survivors, LogError> {
        let (mut next, end) = (compacted.start.max(self.bounds().start), compacted.end);
        let words = end.saturating_sub(next).min(MAX_SURVIVOR_BITS).div_ceil(64);
        let mut survivors = Survivors { compacted: next..end, bits: vec![0; words as usize] };
        while next < end {
            self.state.read().check_online()?;
            let batches = self.read(next, Offset::MAX, READ_BYTES)?;
            if batches.is_empty() {
                survivors.compacted.end = next;
                break;
            }
            for batch in batch_headers(&batches) {
                let (header, range) = batch?;
                for_each_key(&header, &batches[range], |delta, _| {
                    let offset = header.base_offset + u64::from(delta);
                    if survivors.compacted.contains(&offset) {
                        let (word, mask) = survivors.bit(offset);
                        survivors.bits[word] |= mask;
                    }
                })?;
                next = header.next_offset();
            }
        }
        Ok(survivors)
    }
}
