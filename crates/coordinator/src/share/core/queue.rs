//! The jobs of one partition for one group, and their transitions.

mod gaps;
mod intake;
mod invariants;
mod letters;
mod open;
mod storage;

pub(super) use gaps::MAX_GAPS;
pub use intake::Job;
pub use letters::{Letter, LetterBatch};

use super::kept::{Head, Letters, Totals, block_of};
use super::order::Order;
use super::repeats::Repeats;
use super::{Death, KeyHash, LeaseId, Millis, QueueOptions, Worker};
use letters::Errors;
use open::{Open, State};
use ottla_proto::Offset;
use rangemap::RangeSet;
use std::collections::{BTreeMap, BTreeSet};

/// A lease of a job.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leased {
    /// Where the job is in the log.
    pub offset: Offset,
    /// How often it was delivered, this time included.
    pub deliveries: u16,
    /// 0 matches any lease with this delivery count.
    pub id: LeaseId,
}

/// What a worker says of its job.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// It is done.
    Accept,
    /// Somebody is to try it again, after this pause if there is one.
    Release(Option<Millis>),
    /// Nobody can do it.
    Reject,
    /// Restarts the lease, which belongs to this worker from now on.
    Extend,
    /// The same from a worker that had the lease before. If its client has moved the lease to a new
    /// stream since, this request was delayed, and the lease stays with the new one.
    Renew,
    /// The delivery does not count, and the job is ready again after this pause.
    Return(Millis),
    /// Its record is no longer in the log.
    Lost,
}

/// The lease is over, or never was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("delivery {} of the job at offset {} has ended: its lease expired, or another worker \
         acquired the job", .0.deliveries, .0.offset)]
pub struct NotLeased(pub Leased);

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
    open: BTreeMap<Offset, Open>,
    ready: BTreeSet<(Millis, Offset)>,
    /// Ready jobs that are delivered alone. They are not in `ready`.
    suspects: BTreeSet<Offset>,
    /// Ends of leases, jobs that are due later, and retries of dead letters.
    times: BTreeSet<(Millis, Offset)>,
    expiries: BTreeSet<(Millis, Offset)>,
    dead: BTreeSet<Offset>,
    unwritable: BTreeSet<Offset>,
    leased: BTreeSet<(Worker, Offset)>,
    behind: usize,
    /// Empty unless the queue is ordered. Dead jobs block no key.
    order: Order,
    repeats: Repeats,
    /// Jobs that are done as soon as they are read.
    cancelled: BTreeSet<Offset>,
    errors: Errors,
    letters: Letters,
    totals: Totals,
    /// Blocks that are another than was written.
    changed: BTreeSet<u64>,
    written: Option<Head>,
}

impl Queue {
    /// Other limits and times, from now on. Ordering also applies to the jobs that are read.
    pub fn set_options(&mut self, options: QueueOptions) {
        if std::mem::replace(&mut self.options, options).is_ordered != options.is_ordered {
            self.reorder();
        }
        self.retry_unwritable();
    }

    /// Recomputes which jobs wait for their key.
    fn reorder(&mut self) {
        self.order = Order::default();
        let alive = self.open.iter().filter(|(_, job)| !job.state.is_dead());
        for (offset, job) in alive.map(|(offset, job)| (*offset, *job)).collect::<Vec<_>>() {
            match job.state.is_waiting() {
                true => self.enqueue(offset, job.key),
                false => _ = self.order.enter(self.ordering(job.key), offset),
            }
        }
    }

    fn ordering(&self, key: Option<KeyHash>) -> Option<KeyHash> {
        key.filter(|_| self.options.is_ordered)
    }

    /// All jobs before this offset are done.
    #[must_use]
    pub fn start(&self) -> Offset {
        let unread = self.first_unread();
        self.open.first_key_value().map_or(unread, |(first, _)| unread.min(*first))
    }

    /// The next record to read.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.end
    }

    /// Jobs that somebody could take.
    #[must_use]
    pub fn ready(&self) -> usize {
        self.ready.len() + self.suspects.len()
    }

    /// Jobs that wait for a worker, or for another with their key.
    #[must_use]
    pub fn waiting(&self) -> usize {
        self.ready() + self.behind
    }

    /// Whether a job is one of those.
    #[must_use]
    pub fn is_waiting(&self, offset: Offset) -> bool {
        self.open.get(&offset).is_some_and(|job| job.state.is_waiting())
    }

    /// Whether a worker has any job.
    #[must_use]
    pub fn has_leased_to(&self, worker: Worker) -> bool {
        self.leased.range((worker, 0)..=(worker, Offset::MAX)).next().is_some()
    }

    #[must_use]
    pub fn is_leased_to(&self, worker: Worker, offset: Offset) -> bool {
        self.leased.contains(&(worker, offset))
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
        let ready = self.suspects.first().or(self.ready.first().map(|(_, offset)| offset));
        ready.copied().or_else(|| self.behind_jobs().next())
    }

    fn behind_jobs(&self) -> impl Iterator<Item = Offset> {
        let behind = self.open.iter().filter(|(_, job)| job.state == State::Behind);
        behind.map(|(offset, _)| *offset).take(self.behind)
    }

    /// The rank of the job that [`take`](Self::take) would lease now.
    #[must_use]
    pub fn first_rank(&self) -> Option<Millis> {
        let has_room = self.leased.len() < self.options.max_leased;
        self.ready.first().map(|(rank, _)| *rank).filter(|_| has_room)
    }

    /// Leases up to `most` jobs to a worker, except suspects.
    pub fn take(&mut self, worker: Worker, most: usize, id: LeaseId, now: Millis) -> Vec<Leased> {
        let most = most.min(self.options.max_leased.saturating_sub(self.leased.len()));
        let taken: Vec<Offset> = self.ready.iter().take(most).map(|(_, offset)| *offset).collect();
        taken.into_iter().filter_map(|offset| self.lease(offset, worker, id, now)).collect()
    }

    /// Whether a job is ready that may crash its worker, and must not take other jobs with it.
    #[must_use]
    pub fn has_suspect(&self) -> bool {
        !self.suspects.is_empty() && self.leased.len() < self.options.max_leased
    }

    /// Leases one of those.
    pub fn take_suspect(&mut self, worker: Worker, id: LeaseId, now: Millis) -> Option<Leased> {
        self.lease(*self.suspects.first()?, worker, id, now)
    }

    fn lease(
        &mut self,
        offset: Offset,
        worker: Worker,
        id: LeaseId,
        now: Millis,
    ) -> Option<Leased> {
        let job = self.open.get_mut(&offset)?;
        (job.deliveries, job.lease_id) = (job.deliveries.saturating_add(1), id);
        let deliveries = job.deliveries;
        self.becomes(offset, State::Leased(worker, now + u64::from(self.options.lease_ms)));
        Some(Leased { offset, deliveries, id })
    }

    /// The worker that holds a lease.
    pub(super) fn owner_of(&self, lease: Leased) -> Option<Worker> {
        self.open.get(&lease.offset)?.owner_of(lease)
    }

    pub(super) fn leases_with_id(&self, worker: Worker, id: LeaseId) -> Vec<Leased> {
        let lease = |&(_, offset): &(Worker, Offset)| {
            let job = self.open.get(&offset).filter(|job| job.lease_id == id)?;
            Some(Leased { offset, deliveries: job.deliveries, id })
        };
        self.leased.range((worker, 0)..=(worker, Offset::MAX)).filter_map(lease).collect()
    }

    /// Hears of a job from the worker that has it.
    ///
    /// # Errors
    /// `NotLeased`: somebody else decides about it.
    pub fn settle(
        &mut self,
        worker: Worker,
        lease: Leased,
        verdict: Verdict,
        now: Millis,
    ) -> Result<(), NotLeased> {
        let offset = lease.offset;
        let job = self.open.get_mut(&offset).ok_or(NotLeased(lease))?;
        let owner = job.owner_of(lease).ok_or(NotLeased(lease))?;
        match verdict {
            Verdict::Accept => self.done(offset),
            Verdict::Lost => self.lost(offset),
            Verdict::Reject => self.kill(offset, Death::Failed),
            // Clients release all their jobs like this when one of them panics or they close.
            Verdict::Release(Some(0)) => self.again(offset, Death::Failed, None, now),
            Verdict::Release(pause) => {
                let pause = pause.unwrap_or_else(|| self.options.pause_ms(job.deliveries));
                self.again(offset, Death::Failed, Some(pause), now);
            }
            Verdict::Extend | Verdict::Renew => {
                let worker = if verdict == Verdict::Renew && owner != 0 { owner } else { worker };
                let until = now + u64::from(self.options.lease_ms);
                self.becomes(offset, State::Leased(worker, until));
            }
            Verdict::Return(pause) => {
                job.deliveries = job.deliveries.saturating_sub(1);
                self.delay(offset, pause, now);
            }
        }
        Ok(())
    }

    /// A worker is gone: others get its jobs, without a pause. False: it had none.
    pub fn gone(&mut self, worker: Worker, now: Millis) -> bool {
        let had = self.leased.range((worker, 0)..=(worker, Offset::MAX));
        let had: Vec<Offset> = had.map(|(_, offset)| *offset).collect();
        had.iter().for_each(|offset| self.again(*offset, Death::Abandoned, None, now));
        !had.is_empty()
    }

    /// Ends leases, makes due jobs ready, and expires jobs.
    pub fn tick(&mut self, now: Millis) {
        while let Some((at, offset)) = self.times.first().copied().filter(|(at, _)| *at <= now) {
            match self.open.get(&offset).map(|job| (job.state, job.key)) {
                Some((State::Leased(..), _)) => self.again(offset, Death::Abandoned, None, now),
                Some((State::Unwritable(death, _), _)) => self.becomes(offset, State::Dead(death)),
                Some((_, key)) => self.enqueue(offset, key),
                None => _ = self.times.remove(&(at, offset)),
            }
        }
        while self.expiries.first().is_some_and(|(at, _)| *at <= now)
            && let Some((_, offset)) = self.expiries.pop_first()
        {
            self.kill(offset, Death::Expired);
        }
    }

    /// When [`tick`](Self::tick) has something to do.
    #[must_use]
    pub fn next_time(&self) -> Option<Millis> {
        self.times.first().into_iter().chain(self.expiries.first()).map(|(at, _)| *at).min()
    }

    /// The waiting jobs that a length limit removes first: the oldest or, `by_rank`, the least
    /// urgent. Each comes with a key that orders them across partitions.
    pub fn surplus(&self, count: usize, by_rank: bool) -> impl Iterator<Item = (Millis, Offset)> {
        let mut ready = self.ready.iter().map(|(_, offset)| *offset);
        let ready =
            std::iter::from_fn(move || if by_rank { ready.next_back() } else { ready.next() });
        let waiting = ready.chain(self.suspects.iter().copied()).chain(self.behind_jobs());
        waiting.take(count).filter_map(move |offset| {
            let job = self.open.get(&offset)?;
            Some((if by_rank { Millis::MAX - job.rank } else { job.since }, offset))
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
            return has_room && self.cancelled.insert(offset);
        }
        let can_cancel =
            self.open.get(&offset).is_some_and(|job| !matches!(job.state, State::Leased(..)));
        if can_cancel {
            self.repeats.release(offset);
            self.done(offset);
        }
        can_cancel
    }

    /// Jobs that were cancelled before they were read.
    #[must_use]
    pub fn cancelled_unread(&self) -> usize {
        self.cancelled.len()
    }

    /// Nobody is to work on any job before this offset, except for those that are leased. Returns
    /// how many are gone; of those that were not read, every offset counts.
    pub fn skip(&mut self, to: Offset) -> u64 {
        let open: Vec<Offset> = self.open.range(..to).map(|(offset, _)| *offset).collect();
        let gone = open.into_iter().filter(|offset| self.cancel(*offset)).count() as u64;
        gone + self.mark_read(0..to)
    }

    /// The log begins at this offset now: jobs before it are lost. Returns how many offsets.
    pub fn truncated(&mut self, log_start: Offset) -> u64 {
        let open: Vec<Offset> = self.open.range(..log_start).map(|(offset, _)| *offset).collect();
        open.iter().for_each(|offset| self.done(*offset));
        let lost = open.len() as u64 + self.mark_read(0..log_start);
        self.totals.lost += lost;
        lost
    }

    /// A job's record is no longer in the log.
    pub fn lost(&mut self, offset: Offset) {
        self.totals.lost += u64::from(self.open.contains_key(&offset));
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
        let Some(job) = self.open.get_mut(&offset) else { return };
        if job.deliveries >= self.options.max_deliveries {
            return self.kill(offset, death);
        }
        job.is_suspect =
            pause.is_none() && job.deliveries >= self.options.max_deliveries.div_ceil(2);
        self.delay(offset, pause.unwrap_or(0), now);
    }

    fn delay(&mut self, offset: Offset, pause: Millis, now: Millis) {
        match self.open.get(&offset) {
            Some(_) if pause > 0 => self.becomes(offset, State::Later(now.saturating_add(pause))),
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
        self.becomes(offset, State::Dead(death));
        self.release_key(offset);
    }

    fn done(&mut self, offset: Offset) {
        self.release_key(offset);
        let Some(job) = self.open.remove(&offset) else { return };
        self.index(offset, &job, false);
        self.errors.remove(offset);
        self.changed.insert(block_of(offset));
    }

    fn release_key(&mut self, offset: Offset) {
        if self.options.is_ordered
            && let Some(job) = self.open.get(&offset)
            && let Some(next) = self.order.leave(job.key, offset)
            && self.open.get(&next).is_some_and(|job| job.state == State::Behind)
        {
            self.becomes(next, State::Ready);
        }
    }

    /// Adds a job. If it waits, its key decides whether it is ready.
    fn insert(&mut self, offset: Offset, mut job: Open) {
        let is_first = job.state.is_dead() || self.order.enter(self.ordering(job.key), offset);
        if job.state.is_waiting() {
            job.state = if is_first { State::Ready } else { State::Behind };
        }
        self.index(offset, &job, true);
        self.open.insert(offset, job);
        self.changed.insert(block_of(offset));
    }

    /// The only thing that changes a job's state, and so all that follows from it.
    fn becomes(&mut self, offset: Offset, state: State) {
        let Some(job) = self.open.get_mut(&offset) else { return };
        let before = *job;
        job.state = state;
        // A successor sees from the stored time that the job is due.
        let fell_due = matches!(before.state, State::Later(_)) && state.is_waiting();
        if before.state.kept(before.lease_id) != state.kept(before.lease_id) && !fell_due {
            self.changed.insert(block_of(offset));
        }
        self.index(offset, &before, false);
        self.index(offset, &Open { state, ..before }, true);
    }

    /// Adds a job to the indexes of its state, or removes it from them.
    fn index(&mut self, offset: Offset, job: &Open, adds: bool) {
        fn update<T: Ord>(set: &mut BTreeSet<T>, entry: T, adds: bool) {
            _ = if adds { set.insert(entry) } else { set.remove(&entry) };
        }
        match job.state {
            State::Ready if job.is_suspect => update(&mut self.suspects, offset, adds),
            State::Ready => update(&mut self.ready, (job.rank, offset), adds),
            State::Behind if adds => self.behind += 1,
            State::Behind => self.behind -= 1,
            State::Leased(worker, until) => {
                update(&mut self.leased, (worker, offset), adds);
                update(&mut self.times, (until, offset), adds);
            }
            State::Later(due) => update(&mut self.times, (due, offset), adds),
            State::Dead(_) => update(&mut self.dead, offset, adds),
            State::Unwritable(_, retry) => {
                update(&mut self.unwritable, offset, adds);
                update(&mut self.times, (retry, offset), adds);
            }
        }
        if job.expires > 0 && job.state.can_expire() {
            update(&mut self.expiries, (job.expires, offset), adds);
        }
    }
}
