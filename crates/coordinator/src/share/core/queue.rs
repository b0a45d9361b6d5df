//! The jobs of one partition for one group.

use super::kept::{Change, Head, Kept, KeptState, Remembered, block_of, offsets_of};
use super::order::Order;
use super::repeats::Repeats;
use super::{KeyHash, LeaseId, Millis, QueueOptions, Worker};
use ottla_proto::Offset;
use std::collections::{BTreeMap, BTreeSet};

/// Blocks in one call of [`Queue::changes`]: less than 1 MiB when encoded.
const BLOCKS_PER_WRITE: usize = 128;

/// A record that is to be worked on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Job {
    /// Where it is in the log.
    pub offset: Offset,
    /// Its key, if the group keeps the order of keys.
    pub key: Option<KeyHash>,
    /// Not before this time.
    pub due: Option<Millis>,
    /// Jobs with a lower one go first; among equals the earlier one.
    pub rank: Millis,
    /// Hash of the id that its sender gave it, and when it was sent.
    pub id: Option<(u128, Millis)>,
}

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
    /// It was never begun with: as if it had not been delivered.
    Return,
}

/// The lease is over, or never was.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("delivery {} of the job at offset {} has ended: its lease expired, or another worker \
         acquired the job", .0.deliveries, .0.offset)]
pub struct NotLeased(pub Leased);

#[derive(Clone, Copy, Debug)]
struct Open {
    deliveries: u16,
    /// Of its latest lease.
    lease_id: LeaseId,
    key: Option<KeyHash>,
    rank: Millis,
    state: State,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum State {
    Ready,
    /// An earlier one with its key is open.
    Behind,
    Leased(Worker, Millis),
    Later(Millis),
    Dead,
}

impl Open {
    /// The worker that has this lease, if it is the current one.
    fn owner_of(&self, lease: Leased) -> Option<Worker> {
        let State::Leased(owner, _) = self.state else { return None };
        let is_same = self.deliveries == lease.deliveries && [0, self.lease_id].contains(&lease.id);
        is_same.then_some(owner)
    }
}

impl State {
    fn kept(self, lease_id: LeaseId) -> KeptState {
        match self {
            Self::Ready | Self::Behind => KeptState::Waiting,
            Self::Leased(..) => KeptState::Leased(lease_id),
            Self::Later(due) => KeptState::Later(due),
            Self::Dead => KeptState::Dead,
        }
    }
}

/// The jobs of one partition for one group.
#[derive(Clone, Debug, Default)]
pub struct Queue {
    options: QueueOptions,
    end: Offset,
    /// All that are read and not done.
    open: BTreeMap<Offset, Open>,
    ready: BTreeSet<(Millis, Offset)>,
    /// Ends of leases, and jobs that are due later.
    times: BTreeSet<(Millis, Offset)>,
    dead: BTreeSet<Offset>,
    leased: BTreeSet<(Worker, Offset)>,
    behind: usize,
    order: Order,
    repeats: Repeats,
    /// Jobs that are done as soon as they are read.
    cancelled: BTreeSet<Offset>,
    dead_letters: u64,
    /// Blocks that are another than was written.
    changed: BTreeSet<u64>,
    written: Option<Head>,
}

impl Queue {
    /// Restores the stored state. Leases restart.
    #[must_use]
    pub fn new(remembered: Remembered, options: QueueOptions, now: Millis) -> Self {
        let mut queue = Self {
            options,
            end: remembered.head.end,
            dead_letters: remembered.head.dead_letters,
            written: Some(remembered.head),
            ..Self::default()
        };
        for (jobs, ids) in remembered.blocks.into_values() {
            jobs.into_iter().for_each(|job| queue.recall(job, now));
            for (offset, id, sent) in ids {
                queue.repeats.remember(offset, id, sent);
            }
        }
        queue.changed.clear();
        queue
    }

    /// The same for one that is new, so that even its beginning is to be written.
    #[must_use]
    pub fn begin(at: Offset, options: QueueOptions, now: Millis) -> Self {
        Self { written: None, ..Self::new(Remembered::from(at), options, now) }
    }

    fn recall(&mut self, kept: Kept, now: Millis) {
        let Kept { offset, deliveries, key, rank, state } = kept;
        let is_first = match state {
            KeptState::Cancelled => {
                self.cancelled.insert(offset);
                return;
            }
            _ => self.order.enter(key, offset),
        };
        let lease_id = if let KeptState::Leased(id) = state { id } else { 0 };
        self.insert(offset, Open { deliveries, lease_id, key, rank, state: State::Behind });
        match state {
            KeptState::Later(due) => self.becomes(offset, State::Later(due)),
            KeptState::Leased(_) => {
                self.becomes(offset, State::Leased(0, now + u64::from(self.options.lease_ms)));
            }
            KeptState::Dead => self.becomes(offset, State::Dead),
            KeptState::Waiting | KeptState::Cancelled if is_first => {
                self.becomes(offset, State::Ready);
            }
            KeptState::Waiting | KeptState::Cancelled => {}
        }
    }

    /// Other limits and times, from now on.
    pub fn set_options(&mut self, options: QueueOptions) {
        self.options = options;
    }

    /// The next unwritten changes; empty once there are none. The caller writes each result
    /// atomically and in order, or forgets the queue. A successor can resume after any of them.
    pub fn changes(&mut self) -> Vec<Change> {
        let mut changes = Vec::new();
        let blocks = std::iter::from_fn(|| self.changed.pop_first());
        let blocks: Vec<u64> = blocks.take(BLOCKS_PER_WRITE).collect();
        // The stored end must not pass an unwritten block: its jobs would count as done.
        let unwritten = self.changed.first().map_or(Offset::MAX, |block| offsets_of(*block).start);
        let end = unwritten.max(self.written.map_or(0, |head| head.end)).min(self.end);
        let head = Head { end, dead_letters: self.dead_letters };
        if self.written != Some(head) {
            self.written = Some(head);
            changes.push(Change::Head(head));
        }
        for number in blocks {
            let offsets = offsets_of(number);
            let kept = |(offset, job): (&Offset, &Open)| Kept {
                offset: *offset,
                deliveries: job.deliveries,
                key: job.key,
                rank: job.rank,
                state: job.state.kept(job.lease_id),
            };
            let cancelled = |offset: &Offset| Kept {
                offset: *offset,
                deliveries: 0,
                key: None,
                rank: 0,
                state: KeptState::Cancelled,
            };
            let jobs = self.open.range(offsets.clone()).map(kept);
            let jobs = jobs.chain(self.cancelled.range(offsets.clone()).map(cancelled)).collect();
            changes.push(Change::Block {
                number,
                jobs,
                ids: self.repeats.within(offsets).collect(),
            });
        }
        changes
    }

    /// The changes that take back all that is remembered of it, but for its end.
    #[must_use]
    pub fn forget(self) -> Vec<Change> {
        let open = self.open.keys().chain(&self.cancelled).map(|offset| block_of(*offset));
        let ids = self.repeats.offsets().map(block_of);
        let numbers: BTreeSet<u64> = open.chain(ids).chain(self.changed.iter().copied()).collect();
        let none = |number| Change::Block { number, jobs: Vec::new(), ids: Vec::new() };
        numbers.into_iter().map(none).collect()
    }

    /// Drops the state of all jobs, and continues at `start`. Returns the changes, which the caller
    /// writes atomically. There are none if the stored queue is already in that state.
    pub fn reset(&mut self, start: Offset) -> Vec<Change> {
        let Self { options, dead_letters, .. } = *self;
        let head = Head { end: start, dead_letters };
        let empty =
            Self { options, end: start, dead_letters, written: Some(head), ..Self::default() };
        let old = std::mem::replace(self, empty);
        let moved = (old.written != Some(head)).then_some(Change::Head(head));
        old.forget().into_iter().chain(moved).collect()
    }

    /// How many blocks are unwritten.
    #[must_use]
    pub fn changed_blocks(&self) -> usize {
        self.changed.len()
    }

    /// All jobs before this offset are done.
    #[must_use]
    pub fn start(&self) -> Offset {
        self.open.first_key_value().map_or(self.end, |(first, _)| *first)
    }

    /// The next record to read.
    #[must_use]
    pub fn next(&self) -> Offset {
        self.end
    }

    /// Whether more jobs are to be read: not for a few at a time.
    #[must_use]
    pub fn wants_more(&self) -> bool {
        let waiting = self.ready.len() + self.behind;
        waiting <= self.options.max_waiting / 2 && self.open.len() < self.options.max_open
    }

    /// Jobs that somebody could take.
    #[must_use]
    pub fn ready(&self) -> usize {
        self.ready.len()
    }

    /// Whether a job waits for a worker, or for another with its key.
    #[must_use]
    pub fn is_waiting(&self, offset: Offset) -> bool {
        let job = self.open.get(&offset);
        job.is_some_and(|job| matches!(job.state, State::Ready | State::Behind))
    }

    /// Whether a job is read and not done.
    #[must_use]
    pub fn is_open(&self, offset: Offset) -> bool {
        self.open.contains_key(&offset)
    }

    /// Whether a worker has any job.
    #[must_use]
    pub fn has_leased_to(&self, worker: Worker) -> bool {
        self.leased.range((worker, 0)..=(worker, Offset::MAX)).next().is_some()
    }

    /// Jobs by what becomes of them: ready (also behind another), leased, later, dead.
    #[must_use]
    pub fn counts(&self) -> [usize; 4] {
        let (waiting, leased) = (self.ready.len() + self.behind, self.leased.len());
        let dead = self.dead.len();
        [waiting, leased, self.open.len() - waiting - leased - dead, dead]
    }

    /// The job that is taken next.
    #[must_use]
    pub fn first_ready(&self) -> Option<Offset> {
        self.ready.first().map(|(_, offset)| *offset)
    }

    /// The rank of that job, if it can be taken now.
    #[must_use]
    pub fn first_rank(&self) -> Option<Millis> {
        let has_room = self.leased.len() < self.options.max_leased;
        self.ready.first().map(|(rank, _)| *rank).filter(|_| has_room)
    }

    /// Takes jobs in that were read from the log, up to `end`. Offsets without one, such as those of
    /// aborted transactions, are done.
    pub fn read(&mut self, jobs: impl IntoIterator<Item = Job>, end: Offset, now: Millis) {
        // Ids grow old as the log is read, not by the clock: a repeat may have waited there for
        // longer than the window.
        let mut read_until = if end <= self.end { now } else { 0 };
        for Job { offset, key, due, rank, id } in jobs {
            read_until = id.map_or(read_until, |(_, sent)| sent.min(now));
            if offset < self.end || self.is_cancelled(offset) || self.is_repeated(offset, id) {
                continue;
            }
            let is_first = self.order.enter(key, offset);
            self.insert(
                offset,
                Open { deliveries: 0, lease_id: 0, key, rank, state: State::Behind },
            );
            match due.filter(|due| *due > now) {
                Some(due) => self.becomes(offset, State::Later(due)),
                None if is_first => self.becomes(offset, State::Ready),
                None => {}
            }
        }
        self.advance(end);
        let forgotten =
            self.repeats.forget(read_until.saturating_sub(self.options.repeats_ms.into()));
        self.changed.extend(forgotten.into_iter().map(block_of));
    }

    fn is_cancelled(&mut self, offset: Offset) -> bool {
        let is_cancelled = self.cancelled.remove(&offset);
        if is_cancelled {
            self.changed.insert(block_of(offset));
        }
        is_cancelled
    }

    fn is_repeated(&mut self, offset: Offset, id: Option<(u128, Millis)>) -> bool {
        let window = u64::from(self.options.repeats_ms);
        let Some((id, sent)) = id.filter(|_| window > 0) else { return false };
        self.changed.insert(block_of(offset));
        self.repeats.is_repeated(offset, id, sent, window)
    }

    fn insert(&mut self, offset: Offset, job: Open) {
        self.open.insert(offset, job);
        self.behind += 1;
        self.changed.insert(block_of(offset));
    }

    /// Leases up to `most` jobs to a worker.
    pub fn take(&mut self, worker: Worker, most: usize, id: LeaseId, now: Millis) -> Vec<Leased> {
        let most = most.min(self.options.max_leased.saturating_sub(self.leased.len()));
        let taken: Vec<Offset> = self.ready.iter().take(most).map(|(_, offset)| *offset).collect();
        let until = now + u64::from(self.options.lease_ms);
        let lease = |offset| {
            let job = self.open.get_mut(&offset)?;
            job.deliveries = job.deliveries.saturating_add(1);
            job.lease_id = id;
            let deliveries = job.deliveries;
            self.becomes(offset, State::Leased(worker, until));
            Some(Leased { offset, deliveries, id })
        };
        taken.into_iter().filter_map(lease).collect()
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
        let job = self.open.get(&offset).copied().ok_or(NotLeased(lease))?;
        let owner = job.owner_of(lease).ok_or(NotLeased(lease))?;
        match verdict {
            Verdict::Accept => self.done(offset),
            Verdict::Reject => self.becomes(offset, State::Dead),
            Verdict::Release(pause) => {
                let pause = pause.unwrap_or_else(|| self.options.pause_ms(job.deliveries));
                self.again(offset, job, pause, now);
            }
            Verdict::Extend | Verdict::Renew => {
                let worker = if verdict == Verdict::Renew && owner != 0 { owner } else { worker };
                let until = now + u64::from(self.options.lease_ms);
                self.becomes(offset, State::Leased(worker, until));
            }
            Verdict::Return => self.take_back(lease),
        }
        Ok(())
    }

    /// The worker never heard of its lease: it was no delivery.
    pub fn take_back(&mut self, lease: Leased) {
        let Some(job) = self.open.get_mut(&lease.offset) else { return };
        if job.owner_of(lease).is_some() {
            job.deliveries -= 1;
            self.becomes(lease.offset, State::Ready);
        }
    }

    /// A worker is gone: others get its jobs, without a pause. False: it had none.
    pub fn gone(&mut self, worker: Worker, now: Millis) -> bool {
        let had = self.leased.range((worker, 0)..=(worker, Offset::MAX));
        let had: Vec<Offset> = had.map(|(_, offset)| *offset).collect();
        for offset in &had {
            if let Some(job) = self.open.get(offset).copied() {
                self.again(*offset, job, 0, now);
            }
        }
        !had.is_empty()
    }

    /// Ends leases, and makes jobs ready that are due.
    pub fn tick(&mut self, now: Millis) {
        while let Some((at, offset)) = self.times.first().copied().filter(|(at, _)| *at <= now) {
            let Some(job) = self.open.get(&offset).copied() else {
                self.times.remove(&(at, offset));
                continue;
            };
            match job.state {
                State::Leased(..) => self.again(offset, job, 0, now),
                _ => self.try_now(offset, job),
            }
        }
    }

    /// When [`tick`](Self::tick) has something to do.
    #[must_use]
    pub fn next_time(&self) -> Option<Millis> {
        self.times.first().map(|(at, _)| *at)
    }

    /// Jobs that nobody could do, and how often each was delivered. They are done once
    /// [`dead_lettered`](Self::dead_lettered).
    pub fn dead(&self) -> impl Iterator<Item = Leased> {
        self.dead.iter().filter_map(|offset| {
            let deliveries = self.open.get(offset)?.deliveries;
            Some(Leased { offset: *offset, deliveries, id: 0 })
        })
    }

    /// The dead letter of a job is written, or nobody wants one.
    pub fn dead_lettered(&mut self, offset: Offset) {
        if self.dead.contains(&offset) {
            self.dead_letters += 1;
            self.done(offset);
        }
    }

    /// Jobs that became dead letters.
    #[must_use]
    pub fn dead_letters(&self) -> u64 {
        self.dead_letters
    }

    /// Nobody is to work on a job any more. False: it is done, or somebody works on it.
    pub fn cancel(&mut self, offset: Offset) -> bool {
        if offset >= self.end {
            self.changed.insert(block_of(offset));
            let has_room = self.cancelled.len() < self.options.max_open;
            return has_room && self.cancelled.insert(offset);
        }
        let is_open = self
            .open
            .get(&offset)
            .is_some_and(|job| matches!(job.state, State::Ready | State::Behind | State::Later(_)));
        if is_open {
            self.done(offset);
        }
        is_open
    }

    /// Nobody is to work on any job before this offset, except for those that are leased. Returns
    /// how many are gone; of those that were not read, every offset counts.
    pub fn skip(&mut self, to: Offset) -> u64 {
        let open: Vec<Offset> = self.open.range(..to).map(|(offset, _)| *offset).collect();
        let gone = open.into_iter().filter(|offset| self.cancel(*offset)).count() as u64;
        let unread = to.saturating_sub(self.end);
        self.advance(to);
        gone + unread
    }

    /// The log begins at this offset now: jobs before it are lost.
    pub fn truncated(&mut self, log_start: Offset) {
        let lost: Vec<Offset> = self.open.range(..log_start).map(|(offset, _)| *offset).collect();
        lost.into_iter().for_each(|offset| self.done(offset));
        self.advance(log_start);
    }

    fn advance(&mut self, end: Offset) {
        self.end = self.end.max(end);
        while let Some(offset) = self.cancelled.first().copied().filter(|one| *one < self.end) {
            self.is_cancelled(offset);
        }
    }

    /// A delivery was in vain.
    fn again(&mut self, offset: Offset, job: Open, pause: Millis, now: Millis) {
        if job.deliveries >= self.options.max_deliveries {
            self.becomes(offset, State::Dead);
        } else if pause > 0 {
            self.becomes(offset, State::Later(now.saturating_add(pause)));
        } else {
            self.becomes(offset, State::Ready);
        }
    }

    /// A job is due. It may still have to wait for one with its key.
    fn try_now(&mut self, offset: Offset, job: Open) {
        let is_first = self.order.enter(job.key, offset);
        self.becomes(offset, if is_first { State::Ready } else { State::Behind });
    }

    fn done(&mut self, offset: Offset) {
        self.becomes(offset, State::Behind);
        let Some(job) = self.open.remove(&offset) else { return };
        self.behind -= 1;
        self.changed.insert(block_of(offset));
        let Some(next) = self.order.leave(job.key, offset) else { return };
        if self.open.get(&next).is_some_and(|job| job.state == State::Behind) {
            self.becomes(next, State::Ready);
        }
    }

    /// The only thing that changes a job's state, and so all that follows from it.
    fn becomes(&mut self, offset: Offset, state: State) {
        let Some(job) = self.open.get_mut(&offset) else { return };
        let (rank, before) = (job.rank, std::mem::replace(&mut job.state, state));
        // A successor sees from the stored time that the job is due.
        let fell_due =
            matches!(before, State::Later(_)) && state.kept(job.lease_id) == KeptState::Waiting;
        if before.kept(job.lease_id) != state.kept(job.lease_id) && !fell_due {
            self.changed.insert(block_of(offset));
        }
        match before {
            State::Ready => _ = self.ready.remove(&(rank, offset)),
            State::Behind => self.behind -= 1,
            State::Leased(worker, until) => {
                self.leased.remove(&(worker, offset));
                self.times.remove(&(until, offset));
            }
            State::Later(due) => _ = self.times.remove(&(due, offset)),
            State::Dead => _ = self.dead.remove(&offset),
        }
        match state {
            State::Ready => _ = self.ready.insert((rank, offset)),
            State::Behind => self.behind += 1,
            State::Leased(worker, until) => {
                self.leased.insert((worker, offset));
                self.times.insert((until, offset));
            }
            State::Later(due) => _ = self.times.insert((due, offset)),
            State::Dead => _ = self.dead.insert(offset),
        }
    }
}
