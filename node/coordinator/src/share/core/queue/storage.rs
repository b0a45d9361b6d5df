//! Loads a queue, and reports what must be stored or retained.

use super::{Lease, MAX_GAPS, Open, Queue, State};
use crate::share::core::kept::{
    Block, Change, Head, Kept, KeptState, Letters, Remembered, block_of, offsets_of,
};
use crate::share::core::timing::Time;
use crate::share::core::{Millis, QueueOptions, Timing};
use ottla_proto::Offset;
use std::cmp::Reverse;
use std::collections::{BTreeSet, BinaryHeap};
use std::ops::Range;

/// Blocks in one call of [`Queue::changes`]: less than 1 MiB when encoded, without errors.
const BLOCKS_PER_WRITE: usize = 128;

/// The part of a living job's error that is stored. Each change of its block writes it again.
const STORED_ERROR_BYTES: usize = 512;

impl Queue {
    /// Restores the stored state. Leases restart.
    #[must_use]
    pub fn new(remembered: Remembered, options: QueueOptions, now: Millis) -> Self {
        let Head { end, gaps, totals, letters, loss_epoch, redrives } = remembered.head.clone();
        let written = Some(remembered.head);
        let mut queue = Self {
            options,
            end,
            gaps,
            totals,
            letters,
            loss_epoch,
            written,
            redrives,
            ..Self::default()
        };
        remembered.blocks.into_values().for_each(|block| queue.load(block, now));
        queue.changed.clear();
        queue.letters.written.clone().into_iter().for_each(|offset| queue.done(offset));
        queue
    }

    /// The same for one that is new, so that even its beginning is to be written.
    #[must_use]
    pub fn begin(at: Offset, options: QueueOptions, now: Millis) -> Self {
        Self { written: None, ..Self::new(Remembered::from(at), options, now) }
    }

    fn load(&mut self, (jobs, ids): Block, now: Millis) {
        for Kept { offset, deliveries, key, timing, rank, expires, lease, state, error, letter } in
            jobs
        {
            let Some(offset) = letter.map_or(Some(offset), |it| self.claim_offset(offset, it))
            else {
                continue;
            };
            let state = match state {
                _ if self.open.get(offset).is_some() => continue,
                KeptState::Waiting => State::Ready,
                KeptState::Later(due) => State::Later(Time::new(due)),
                KeptState::Leased(id) => {
                    self.set_lease(
                        offset,
                        Some(Lease { worker: 0, id, duration_ms: lease.map(|(ms, _)| ms) }),
                    );
                    // Its worker could not renew the lease during the failover.
                    let (duration_ms, until) = lease.unwrap_or((self.options.lease_ms, 0));
                    let grace = u64::from(duration_ms.min(self.options.lease_ms));
                    State::Leased(Time::new(until.clamp(now + grace, now + u64::from(duration_ms))))
                }
                KeptState::Dead(death) => State::dead(death),
                KeptState::Cancelled => {
                    self.cancelled.insert(offset);
                    self.changed.insert(block_of(offset));
                    continue;
                }
            };
            // A job that waits again without a backoff was abandoned.
            let is_suspect =
                state == State::Ready && deliveries >= self.options.max_deliveries.div_ceil(2);
            let timing = timing.unwrap_or(Timing::fixed(rank, expires));
            self.insert(offset, Open { deliveries, is_suspect, key, timing, state });
            self.set_error(offset, &error);
        }
        for (offset, id, sent) in ids {
            match self.open.get(offset).filter(|_| self.options.repeats_ms == 0) {
                Some(_) => self.repeats.retire(offset, (id, sent)),
                None => self.repeats.remember(offset, id, sent, now),
            }
            self.changed.insert(block_of(offset));
        }
    }

    /// Adds gaps from a backup.
    pub(in crate::share::core) fn import_gaps(
        &mut self,
        gaps: impl Iterator<Item = Range<Offset>>,
    ) -> Result<(), String> {
        let mut all = self.gaps.clone();
        for gap in gaps {
            if gap.is_empty() || gap.end > self.end || self.open.range(gap.clone()).next().is_some()
            {
                return Err(format!(
                    "the gap at offset {} does not fit the restored jobs",
                    gap.start
                ));
            }
            all.insert(gap);
        }
        if all.len() > 2 * MAX_GAPS {
            return Err(format!("a partition has at most {} gaps", 2 * MAX_GAPS));
        }
        self.gaps = all;
        Ok(())
    }

    /// Adds jobs from a backup, among those that are read already.
    pub(in crate::share::core) fn import(&mut self, block: Block, now: Millis) {
        self.load(block, now);
        if self.options.is_ordered {
            self.reorder();
        }
    }

    /// The open and cancelled jobs with these offsets, and the ids.
    pub(in crate::share::core) fn export(&self, offsets: Range<Offset>) -> Block {
        let cancelled = |offset: &Offset| Kept {
            offset: *offset,
            state: KeptState::Cancelled,
            ..Kept::default()
        };
        let jobs = self.open.range(offsets.clone()).map(|(offset, job)| self.kept(offset, job));
        let jobs = jobs.chain(self.cancelled.range(offsets.clone()).map(cancelled)).collect();
        (jobs, self.repeats.within(offsets).collect())
    }

    fn kept(&self, offset: Offset, Open { deliveries, key, timing, state, .. }: Open) -> Kept {
        let error = self.errors.get(offset).unwrap_or_default();
        let limit = if state.is_dead() { error.len() } else { STORED_ERROR_BYTES };
        let (state, lease) = match state {
            State::Leased(until) => {
                let Lease { id, duration_ms, .. } =
                    self.leases.get(&offset).copied().unwrap_or_default();
                (KeptState::Leased(id), duration_ms.map(|ms| (ms, until.get())))
            }
            State::Later(due) => (KeptState::Later(due.get()), None),
            _ => (state.death().map_or(KeptState::Waiting, KeptState::Dead), None),
        };
        Kept {
            offset,
            deliveries,
            key,
            timing: Some(timing),
            letter: self.letter_of(offset),
            rank: timing.rank(&self.options),
            expires: timing.expiry(&self.options).unwrap_or(0),
            lease,
            state,
            error: error[..error.floor_char_boundary(limit)].to_owned(),
        }
    }

    /// The offset at which a page from `start` ends if it has `count` entries of each kind at most.
    pub(in crate::share::core) fn page_end(&self, start: Offset, count: usize) -> Option<Offset> {
        let ends = [
            self.open.range(start..Offset::MAX).nth(count).map(|(offset, _)| offset),
            self.cancelled.range(start..).nth(count).copied(),
            self.repeats.within(start..Offset::MAX).nth(count).map(|(offset, ..)| offset),
        ];
        ends.into_iter().flatten().min()
    }

    /// The next unwritten changes; empty once there are none. The caller writes each result
    /// atomically and in order, or forgets the queue. A successor can resume after any of them.
    pub fn changes(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        let blocks = std::iter::from_fn(|| self.changed.pop_first());
        let blocks: Vec<u64> = blocks.take(BLOCKS_PER_WRITE).collect();
        // The stored end must not pass an unwritten block: its jobs would count as done.
        let unwritten = self.changed.first().map_or(Offset::MAX, |block| offsets_of(*block).start);
        let end = unwritten.max(self.written.as_ref().map_or(0, |head| head.end)).min(self.end);
        if self.changed.is_empty() {
            self.letters.written.clear();
        }
        let is_idle = self.letters.pending.is_empty() && self.letters.written.is_empty();
        let letters = if is_idle { Letters::default() } else { self.letters.clone() };
        // Nor may a stored gap lose one.
        let stored = self.written.iter().flat_map(|head| head.gaps.iter());
        let stored =
            stored.map(|gap| gap.start.max(unwritten)..gap.end).filter(|gap| !gap.is_empty());
        let gaps = self.gaps_within(0..end).chain(stored).collect();
        // A successor must repeat a rewind whose blocks are not all stored.
        let unfinished = self.written.as_ref().filter(|_| !self.changed.is_empty());
        let loss_epoch = unfinished.map_or(self.loss_epoch, |head| head.loss_epoch);
        let redrives = self.redrives.clone();
        let head = Head { end, gaps, totals: self.totals, letters, loss_epoch, redrives };
        if self.written.as_ref() != Some(&head) {
            self.written = Some(head.clone());
            changes.push(Change::Head(head));
        }
        for number in blocks {
            let (jobs, ids) = self.export(offsets_of(number));
            changes.push(Change::Block { number, jobs, ids });
        }
        changes
    }

    /// The changes that take back all that is remembered of it, but for its end.
    #[must_use]
    pub fn forget(self) -> Vec<Change> {
        let open = self.open.keys().chain(self.cancelled.iter().copied()).map(block_of);
        let ids = self.repeats.offsets().map(block_of);
        let numbers: BTreeSet<u64> = open.chain(ids).chain(self.changed.iter().copied()).collect();
        let none = |number| Change::Block { number, jobs: Vec::new(), ids: Vec::new() };
        numbers.into_iter().map(none).collect()
    }

    /// Drops the state of all jobs, and continues at `start`. Returns the changes, which the caller
    /// writes atomically. There are none if the stored queue is already in that state.
    pub fn reset(&mut self, start: Offset) -> Vec<Change> {
        let Self { options, totals, loss_epoch, .. } = *self;
        let redrives = self.redrives.clone();
        let head =
            Head { end: start, totals, loss_epoch, redrives: redrives.clone(), ..Head::default() };
        let written = Some(head.clone());
        let old = std::mem::replace(
            self,
            Self { options, end: start, totals, loss_epoch, written, redrives, ..Self::default() },
        );
        let moved = (old.written.as_ref() != Some(&head)).then_some(Change::Head(head));
        old.forget().into_iter().chain(moved).collect()
    }

    /// How many blocks are unwritten.
    #[must_use]
    pub fn changed_blocks(&self) -> usize {
        self.changed.len()
    }

    /// The longest ranges of finished offsets above the start, in ascending order.
    #[must_use]
    pub fn finished_ranges(&self, most: usize) -> Vec<Range<Offset>> {
        let open = || self.open.keys().take_while(|offset| *offset < self.end);
        let starts = [self.start()].into_iter().chain(open().map(|offset| offset + 1));
        let ends = open().chain([self.end]);
        let mut longest = BinaryHeap::new();
        let between = starts.zip(ends).filter(|(start, end)| start < end && *end <= self.end);
        for Range { start, end } in
            between.flat_map(|(start, end)| Vec::from_iter(self.gaps.gaps(&(start..end))))
        {
            longest.push(Reverse((end - start, start)));
            if longest.len() > most {
                longest.pop();
            }
        }
        let mut ranges: Vec<_> =
            longest.into_iter().map(|Reverse((len, start))| start..start + len).collect();
        ranges.sort_by_key(|range| range.start);
        ranges
    }
}
