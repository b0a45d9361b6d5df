//! Loads the key index, verifies it against the log, and extends it.

use super::index::Index;
use super::run::{Coverage, Entry, Run};
use crate::format::{FormatError, batch_headers, for_each_key};
use crate::log::Log;
use crate::shared::Usage;
use crate::{AbortedTxn, KeySpace, LogError};
use bytes::Bytes;
use ottla_proto::{LeaderEpoch, Offset};
use siphasher::sip128::SipHasher24;

/// The memory for entries that are not in a file yet, for all logs of a node.
const MAX_UNFLUSHED_BYTES: usize = 16 * 1024 * 1024;

/// How much of a log is indexed again after a restart, at most.
const MAX_TAIL_BYTES: u64 = 64 * 1024 * 1024;

/// The limits of one step.
const STEP_BYTES: usize = 256 * 1024;
const STEP_ENTRIES: usize = 16 * 1024;

/// Batches that are no longer in the local log.
pub struct Evicted {
    pub batches: Bytes,
    pub aborted: Vec<AbortedTxn>,
}

impl Evicted {
    fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let mut headers = batch_headers(&self.batches).flatten().map(|(header, _)| header);
        headers
            .find(|it| (it.base_offset..it.next_offset()).contains(&offset))
            .map(|it| it.leader_epoch)
    }
}

impl Log {
    /// Indexes the next records below the high watermark. If it returns an offset, call it again
    /// with the `evicted` batches from there.
    ///
    /// `log_start` is a function because an outdated value would make the index look incomplete.
    /// `uploaded` is the end of the remote log, and its last leader epoch.
    ///
    /// # Errors
    /// The log cannot be read, or the index cannot be written. Neither takes the log offline.
    pub fn advance_key_index(
        &self,
        log_start: &dyn Fn() -> Offset,
        high_watermark: Offset,
        uploaded: Option<(Offset, LeaderEpoch)>,
        evicted: Option<Evicted>,
    ) -> Result<Option<Offset>, LogError> {
        let _updating = self.keys.updating.lock();
        let Some(space) = self.config().key_index else { return Ok(None) };
        self.state.read().check_online()?;
        let generation = self.state.read().generation;
        let start = log_start();
        if self.keys.index.read().as_ref().is_none_or(|it| !it.tail.is_of(space)) {
            self.load_key_index(start, space)?;
        }
        let mut tail = match self.verify_key_index(start, generation, uploaded, evicted.as_ref()) {
            Ok(tail) => tail,
            Err(needed) => return Ok(Some(needed)),
        };
        if self.keys.recent.lock().as_ref().is_some_and(|it| it.is_large()) {
            self.forget_recent_keys(tail.end);
        }
        if self.needs_key_flush(false) {
            match self.flush_tail() {
                Ok(()) => tail.from = tail.end,
                // On a full disk, reads continue for as long as the memory lasts.
                Err(_)
                    if self
                        .key_index()
                        .is_some_and(|it| it.usage.total() < MAX_UNFLUSHED_BYTES) => {}
                Err(error) => return Err(error),
            }
        }
        let Some(Evicted { batches, aborted }) =
            self.read_stable(tail.end, high_watermark, evicted)?
        else {
            return Ok(Some(tail.end));
        };
        let entries = index_batches(&batches, &aborted, space, &mut tail)?;
        if self.state.read().generation == generation
            && let Some(index) = &mut *self.keys.index.write()
        {
            index.extend(entries, tail, batches.len());
        }
        Ok(None)
    }

    /// `None` if the batches at `from` are neither local nor in `evicted`.
    fn read_stable(
        &self,
        from: Offset,
        high_watermark: Offset,
        evicted: Option<Evicted>,
    ) -> Result<Option<Evicted>, LogError> {
        let read = self.read(from, self.last_stable_offset(high_watermark), STEP_BYTES).and_then(
            |batches| {
                let last = batch_headers(&batches)
                    .flatten()
                    .filter(|(it, _)| it.is_transactional())
                    .last();
                let aborted =
                    last.map(|(last, _)| self.aborted_transactions(from, last.next_offset()));
                Ok(Evicted { aborted: aborted.transpose()?.unwrap_or_default(), batches })
            },
        );
        // Checked afterwards, because the aborted transactions are evicted with their segment.
        match from < self.bounds().start {
            true => Ok(evicted.filter(|it| it.epoch_of(from).is_some())),
            false => read.map(Some),
        }
    }

    fn load_key_index(&self, start: Offset, space: KeySpace) -> Result<(), LogError> {
        let mut runs = Vec::new();
        for name in self.key_index_files()? {
            match Run::open(self.vfs(), &self.dir, &name) {
                Ok(run) => runs.push(run.unpinned(&self.shared)),
                Err(error) if error.is_transient() => return Err(error),
                Err(error) => {
                    tracing::info!(%error, "removing an unusable file of a key index");
                    let _ = self.vfs().remove_file(&self.dir.join(name));
                }
            }
        }
        let (index, unused) =
            Index::chain(runs, start, space, Usage::of(&self.shared.keys.unflushed));
        unused.iter().for_each(|run| run.remove(self.vfs()));
        *self.keys.index.write() = Some(Box::new(index));
        Ok(())
    }

    /// Drops the newest parts of the index until the log confirms its end, and returns its tail. Fails
    /// with the offset of an evicted batch that it needs.
    fn verify_key_index(
        &self,
        start: Offset,
        generation: u64,
        uploaded: Option<(Offset, LeaderEpoch)>,
        evicted: Option<&Evicted>,
    ) -> Result<Coverage, Offset> {
        loop {
            let state =
                self.keys.index.read().as_ref().map(|it| (it.start(), it.tail, it.generation));
            let (from, tail, verified) = state.expect("the caller has loaded it");
            if start < from || (tail.end <= start && from < start) {
                self.change_key_index(|index| index.restart(start));
                continue;
            }
            let epoch_at = |last: Offset| {
                let state = self.state.read();
                // A leader never truncates, so a later record of the same epoch confirms the earlier ones.
                let first_epoch =
                    state.epochs.epoch_of(state.start).filter(|_| state.start < state.end);
                let is_continued = first_epoch == Some(tail.epoch)
                    || uploaded.is_some_and(|(end, epoch)| last < end && epoch == tail.epoch);
                match last < state.start {
                    true if is_continued => Ok(Some(tail.epoch)),
                    true => evicted.and_then(|it| it.epoch_of(last)).map(Some).ok_or(last),
                    false => Ok(state.epochs.epoch_of(last).filter(|_| last < state.end)),
                }
            };
            let agrees = verified == Some(generation)
                || tail.end == from
                || epoch_at(tail.end - 1)? == Some(tail.epoch);
            self.change_key_index(|index| {
                index.generation = agrees.then_some(generation);
                if agrees {
                    Vec::new()
                } else {
                    index.truncate(index.runs.len() - usize::from(tail.from == tail.end))
                }
            });
            if agrees {
                return Ok(tail);
            }
        }
    }

    /// Whether the entries in memory should be written. `is_old`: even if they are few.
    #[must_use]
    pub fn needs_key_flush(&self, is_old: bool) -> bool {
        let max_bytes = if is_old { 1 } else { self.config().segment_bytes.min(MAX_TAIL_BYTES) };
        let (local_start, active) = {
            let state = self.state.read();
            (state.start, state.active().segment.base)
        };
        self.key_index().is_some_and(|it| {
            // A restart must not need the bucket, to index evicted records or to confirm an old epoch.
            let may_need_bucket = it.tail.end >= active
                && it.tail_bytes > 0
                && (it.tail.from < active
                    || it.runs.last().is_some_and(|run| {
                        it.tail.from <= local_start && run.header.coverage.epoch != it.tail.epoch
                    }));
            may_need_bucket
                || it.tail_bytes >= max_bytes
                || it.usage.exceeds_share(MAX_UNFLUSHED_BYTES)
        })
    }

    /// Writes the entries that are in memory to a file.
    ///
    /// # Errors
    /// `Io`, `DiskFull`, `Offline`. The index stays usable.
    pub fn flush_key_index(&self) -> Result<(), LogError> {
        let _updating = self.keys.updating.lock();
        self.state.read().check_online()?;
        self.flush_tail()
    }

    fn flush_tail(&self) -> Result<(), LogError> {
        // Lookups share this lock, and nobody waits to write while the caller holds `updating`.
        let run = match self.keys.index.read().as_deref() {
            Some(Index { tail, unflushed, .. }) if tail.from < tail.end => Run::create(
                &self.shared,
                &self.dir,
                *tail,
                tail.from,
                &mut unflushed.iter().copied().map(Ok),
            )?,
            _ => return Ok(()),
        };
        if let Some(index) = &mut *self.keys.index.write() {
            index.push(run);
        }
        Ok(())
    }
}

/// Returns the entries that follow `tail`, and extends it by them.
fn index_batches(
    batches: &Bytes,
    aborted: &[AbortedTxn],
    space: KeySpace,
    tail: &mut Coverage,
) -> Result<Vec<Entry>, FormatError> {
    let (hasher, mut entries) = (SipHasher24::new_with_key(&tail.secret), Vec::new());
    for batch in batch_headers(batches) {
        let (header, range) = batch?;
        if header.next_offset() <= tail.end {
            continue;
        }
        // The last offsets that have keyed records without a gap.
        let mut dense = header.base_offset..header.base_offset;
        if !(header.is_control()
            || header.is_placeholder()
            || aborted.iter().any(|it| it.contains(&header)))
        {
            for_each_key(&header, &batches[range], |delta, key| {
                let offset = header.base_offset + u64::from(delta);
                dense = if dense.end == offset { dense.start } else { offset }..offset + 1;
                if offset >= tail.end && entries.len() < STEP_ENTRIES {
                    entries.push(Entry { hash: hasher.hash(key).as_u64(), offset });
                    tail.misplaced =
                        if space.contains(key) { tail.misplaced } else { Some(offset) };
                }
            })?;
        }
        let end = header.next_offset();
        if u64::from(header.record_count) < end - header.base_offset {
            tail.sparse_to = tail.sparse_to.max(if dense.end == end { dense.start } else { end });
        }
        (tail.end, tail.epoch) = (header.next_offset(), header.leader_epoch);
        if let Some(last) = entries.get(STEP_ENTRIES - 1) {
            tail.end = last.offset + 1;
            break;
        }
    }
    Ok(entries)
}
