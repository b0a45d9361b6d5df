//! The jobs of one partition for one group, and their transitions.

mod census;
mod gaps;
mod intake;
mod invariants;
mod leases;
mod letters;
mod open;
mod reconfigure;
mod redrives;
mod storage;

pub(super) use gaps::MAX_GAPS;
pub use intake::Job;
pub use leases::{Lease, Leased, NotLeased, Selection, Verdict};
pub use letters::{Letter, LetterBatch};
pub use redrives::RedriveError;

use super::dense::{DenseMap, DenseSet};
use super::kept::{Head, LetterRef, Letters, Totals, block_of};
use super::order::Order;
use super::repeats::Repeats;
use super::timing::Time;
use super::{Death, KeyHash, Millis, QueueOptions, Worker};
use census::Census;
use itertools::Itertools as _;
use letters::Errors;
use open::{Open, State};
use ottla_proto::redrive::SPARE_OFFSETS;
use ottla_proto::{LeaderEpoch, Offset, PartitionId};
use rangemap::RangeSet;
use std::collections::{BTreeMap, BTreeSet};

/// The jobs of one partition for one group.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    options: QueueOptions,
    end: Offset,
    /// Unread offsets below `end`.
    gaps: RangeSet<Offset>,
    retry_from: Offset,
    /// Since when reads at `end` have failed.
    failing_since: Option<Millis>,
    /// All that are read and not done.
    open: DenseMap<Offset, Open>,
    /// Each ready job is in one of these three: never delivered, delivered before, or to be
    /// delivered alone. The first two are ordered by rank.
    fresh: DenseSet<(Millis, Offset)>,
    retries: DenseSet<(Millis, Offset)>,
    suspects: DenseSet<Offset>,
    /// Ends of leases, jobs that are due later, and retries of dead letters.
    times: DenseSet<(Millis, Offset)>,
    expiries: DenseSet<(Millis, Offset)>,
    dead: DenseSet<Offset>,
    unwritable: DenseSet<Offset>,
    leases: BTreeMap<Offset, Lease>,
    leased: BTreeSet<(Worker, Offset)>,
    stalled: BTreeSet<Worker>,
    census: Census,
    behind: usize,
    /// Empty unless the queue is ordered. Dead jobs block no key.
    order: Order,
    repeats: Repeats,
    /// Jobs that are done as soon as they are read.
    cancelled: BTreeSet<Offset>,
    errors: Errors,
    letters: Letters,
    /// The open jobs that were redriven.
    redriven: BTreeMap<Offset, LetterRef>,
    /// See [`Head::redrives`].
    redrives: BTreeMap<PartitionId, u64>,
    totals: Totals,
    /// The queue accounts for the partition's losses up to this leader epoch.
    pub loss_epoch: LeaderEpoch,
    /// Blocks that are another than was written.
    changed: BTreeSet<u64>,
    written: Option<Head>,
}

impl Queue {
    fn ordering(&self, key: Option<KeyHash>) -> Option<KeyHash> {
        key.filter(|_| self.options.is_ordered)
    }

    /// All jobs before this offset are done.
    #[must_use]
    pub fn start(&self) -> Offset {
        let unread = self.first_unread();
        self.open.first().map_or(unread, |first| unread.min(first))
    }

    /// The next record to read.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.end
    }

    /// Jobs that somebody could take.
    #[must_use]
    pub fn ready(&self) -> usize {
        self.fresh.len() + self.retries.len() + self.suspects.len()
    }

    /// Jobs that wait for a worker, or for another with their key.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.ready() + self.behind
    }

    /// Whether a job is one of those.
    #[must_use]
    pub fn is_waiting(&self, offset: Offset) -> bool {
        self.open.get(offset).is_some_and(|job| job.state.is_waiting())
    }

    /// Jobs by what becomes of them: waiting, leased, later, dead.
    #[must_use]
    pub fn counts(&self) -> [usize; 4] {
        let (waiting, leased) = (self.waiting(), self.leased.len());
        let dead = self.dead.len() + self.unwritable.len();
        [waiting, leased, self.open.len() - waiting - leased - dead, dead]
    }

    #[must_use]
    pub fn totals(&self) -> Totals {
        self.totals
    }

    /// The job that is taken next or, if all wait for their keys, the first of those.
    #[must_use]
    pub fn first_waiting(&self) -> Option<Offset> {
        let ready = self.fresh.keys().merge(self.retries.keys()).map(|(_, offset)| offset);
        self.suspects.keys().chain(ready).chain(self.behind_jobs()).next()
    }

    fn behind_jobs(&self) -> impl Iterator<Item = Offset> {
        let behind = self.open.iter().filter(|(_, job)| job.state == State::Behind);
        behind.map(|(offset, _)| offset).take(self.behind)
    }

    /// Ends leases, makes due jobs ready, and expires jobs.
    pub fn tick(&mut self, now: Millis) {
        while let Some((at, offset)) = self.times.first().filter(|(at, _)| *at <= now) {
            match self.open.get(offset).map(|job| (job.state, job.key)) {
                Some((State::Leased(_), _)) => {
                    self.stalled.extend(self.leases.get(&offset).map(|lease| lease.worker));
                    self.again(offset, Death::Abandoned, None, now);
                }
                Some((State::Unwritable(death, _), _)) => self.becomes(offset, State::Dead(death)),
                Some((_, key)) => self.enqueue(offset, key),
                None => _ = self.times.remove((at, offset)),
            }
        }
        while let Some((at, offset)) = self.expiries.first().filter(|(at, _)| *at <= now) {
            self.expiries.remove((at, offset));
            self.kill(offset, Death::Expired);
        }
    }

    /// When [`tick`](Self::tick) has something to do.
    #[must_use]
    pub fn next_time(&self) -> Option<Millis> {
        self.times.first().into_iter().chain(self.expiries.first()).map(|(at, _)| at).min()
    }

    /// The waiting jobs that a length limit removes first: the oldest or, `by_rank`, the least
    /// urgent. Each comes with a key that orders them across partitions.
    pub fn surplus(&self, count: usize, by_rank: bool) -> impl Iterator<Item = (Millis, Offset)> {
        let mut first = self.fresh.keys().merge(self.retries.keys());
        let mut last =
            self.fresh.keys().rev().merge_by(self.retries.keys().rev(), |one, other| one > other);
        let ready = std::iter::from_fn(move || if by_rank { last.next() } else { first.next() });
        let waiting =
            ready.map(|(_, offset)| offset).chain(self.suspects.keys()).chain(self.behind_jobs());
        waiting.take(count).filter_map(move |offset| {
            let job = self.open.get(offset)?;
            Some((
                if by_rank {
                    Millis::MAX - job.timing.rank(&self.options)
                } else {
                    job.timing.since.get()
                },
                offset,
            ))
        })
    }

    /// Turns a job of [`Self::surplus`] into a dead letter.
    pub fn shed(&mut self, offset: Offset) {
        self.kill(offset, Death::Overflow);
    }

    /// Nobody is to work on a job any more, and its id is free. False: it is done or leased.
    pub fn cancel(&mut self, offset: Offset) -> bool {
        if self.is_unread(offset) {
            self.changed.insert(block_of(offset));
            let has_room = self.cancelled.len() < self.options.max_open;
            let is_new = has_room && self.cancelled.insert(offset);
            self.totals.cancelled += u64::from(is_new);
            self.census.cancel(offset);
            return is_new;
        }
        let can_cancel = self.open.get(offset).is_some_and(|job| !job.state.is_leased());
        if can_cancel {
            self.totals.cancelled += 1;
            self.repeats.release(offset);
            self.done(offset);
        }
        can_cancel
    }

    /// Nobody is to work on any job before this offset, except for those that are leased. Returns
    /// how many are gone; of those that were not read, every offset counts.
    pub fn skip(&mut self, to: Offset) -> u64 {
        let open = self.open.range(0..to).chain(self.open.range(SPARE_OFFSETS..Offset::MAX));
        let open: Vec<Offset> = open.map(|(offset, _)| offset).collect();
        let gone = open.into_iter().filter(|offset| self.cancel(*offset)).count() as u64;
        let unread = self.mark_read(0..to);
        self.totals.cancelled += unread;
        self.census = Census::default();
        gone + unread
    }

    /// The log begins at this offset now: jobs before it are lost. Returns how many offsets.
    pub fn truncated(&mut self, log_start: Offset) -> u64 {
        let open = self.open.range(0..log_start).map(|(offset, _)| offset);
        let open: Vec<Offset> = open.filter(|it| !self.redriven.contains_key(it)).collect();
        open.iter().for_each(|offset| self.done(*offset));
        let lost = open.len() as u64 + self.mark_read(0..log_start);
        self.totals.lost += lost;
        self.census = Census::default();
        lost
    }

    /// Forgets everything about the offsets from `to` on, which new records reuse.
    pub fn rewind(&mut self, to: Offset) {
        self.relocate_redriven(to);
        let open =
            Vec::from_iter(self.open.range(to..to.max(SPARE_OFFSETS)).map(|(offset, _)| offset));
        open.into_iter().for_each(|offset| self.lost(offset));
        let ids = Vec::from_iter(self.repeats.within(to..Offset::MAX).map(|(offset, ..)| offset));
        for offset in ids.into_iter().chain(self.cancelled.split_off(&to)) {
            self.repeats.release(offset);
            self.changed.insert(block_of(offset));
        }
        self.letters.written.retain(|offset| *offset < to);
        self.gaps = self.gaps_within(0..to).collect();
        (self.end, self.census) = (self.end.min(to), Census::default());
    }

    /// A job's record is no longer in the log.
    pub fn lost(&mut self, offset: Offset) {
        self.totals.lost += u64::from(self.open.get(offset).is_some());
        self.done(offset);
    }

    fn take_cancelled(&mut self, offset: Offset) -> bool {
        let is_cancelled = self.cancelled.remove(&offset);
        if is_cancelled {
            self.changed.insert(block_of(offset));
        }
        is_cancelled
    }

    /// A delivery was in vain. Without a `pause`, the worker may have crashed.
    fn again(&mut self, offset: Offset, death: Death, pause: Option<Millis>, now: Millis) {
        let Some(job) = self.open.get(offset) else { return };
        if job.deliveries >= self.options.max_deliveries {
            return self.kill(offset, death);
        }
        let is_suspect =
            pause.is_none() && job.deliveries >= self.options.max_deliveries.div_ceil(2);
        self.update(offset, |job| job.is_suspect = is_suspect);
        self.delay(offset, pause.unwrap_or(0), now);
    }

    fn delay(&mut self, offset: Offset, pause: Millis, now: Millis) {
        match self.open.get(offset) {
            Some(_) if pause > 0 => {
                self.becomes(offset, State::Later(Time::new(now.saturating_add(pause))))
            }
            Some(job) => self.enqueue(offset, job.key),
            None => {}
        }
    }

    /// A job is due. It may still have to wait for one with its key.
    fn enqueue(&mut self, offset: Offset, key: Option<KeyHash>) {
        let is_first = self.order.enter(self.ordering(key), offset);
        self.becomes(offset, if is_first { State::Ready } else { State::Behind });
    }

    fn kill(&mut self, offset: Offset, death: Death) {
        self.becomes(offset, State::dead(death));
        self.release_key(offset);
    }

    fn done(&mut self, offset: Offset) {
        self.release_key(offset);
        let Some(job) = self.open.remove(offset) else { return };
        self.set_lease(offset, None);
        self.repeats.close(offset);
        self.index(offset, &job, false);
        self.errors.remove(offset);
        self.redriven.remove(&offset);
        self.changed.insert(block_of(offset));
    }

    fn release_key(&mut self, offset: Offset) {
        if self.options.is_ordered
            && let Some(job) = self.open.get(offset)
            && let Some(next) = self.order.leave(job.key, offset)
            && self.open.get(next).is_some_and(|job| job.state == State::Behind)
        {
            self.becomes(next, State::Ready);
        }
    }

    /// Adds a job. If it waits, its key decides whether it is ready.
    fn insert(&mut self, offset: Offset, mut job: Open) {
        if !self.redriven.is_empty() {
            self.make_way(offset, &job);
        }
        let is_first = job.state.is_dead() || self.order.enter(self.ordering(job.key), offset);
        if job.state.is_waiting() {
            job.state = if is_first { State::Ready } else { State::Behind };
        }
        self.index(offset, &job, true);
        self.open.insert(offset, job);
        self.changed.insert(block_of(offset));
    }

    fn becomes(&mut self, offset: Offset, state: State) {
        self.update(offset, |job| job.state = state);
    }

    /// Changes a job, and all that follows from it.
    fn update(&mut self, offset: Offset, change: impl FnOnce(&mut Open)) {
        let Some(before) = self.open.get(offset) else { return };
        let mut job = before;
        change(&mut job);
        self.open.insert(offset, job);
        // Other changes need no write: a successor sees from the stored time that a job is due.
        let kind = |state: State| (state.is_leased(), state.is_dead());
        if kind(before.state) != kind(job.state) {
            self.changed.insert(block_of(offset));
            self.set_lease(offset, None);
        }
        self.index(offset, &before, false);
        self.index(offset, &job, true);
    }

    /// Adds a job to the indexes of its state, or removes it from them.
    fn index(&mut self, offset: Offset, job: &Open, adds: bool) {
        // A job at a spare offset would otherwise wait until the queue is empty.
        let ranked = (job.timing.rank(&self.options) + u64::from(offset < SPARE_OFFSETS), offset);
        match job.state {
            State::Ready if job.is_suspect => self.suspects.set(offset, adds),
            State::Ready if job.deliveries > 0 => self.retries.set(ranked, adds),
            State::Ready => self.fresh.set(ranked, adds),
            State::Behind if adds => self.behind += 1,
            State::Behind => self.behind -= 1,
            State::Leased(at) | State::Later(at) => self.times.set((at.get(), offset), adds),
            State::Dead(_) => self.dead.set(offset, adds),
            State::Unwritable(_, retry) => {
                self.unwritable.set(offset, adds);
                self.times.set((retry.get(), offset), adds);
            }
        }
        if let Some(expiry) = job.timing.expiry(&self.options).filter(|_| job.state.can_expire()) {
            self.expiries.set((expiry, offset), adds);
        }
    }
}
