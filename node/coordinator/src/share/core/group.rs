//! A share group: the queues of its partitions, and who works for it.

use super::options::GroupOptions;
use super::queue::{Lease, Leased, NotLeased, Queue, Selection, Verdict};
use super::{LeaseId, Millis, Worker};
use crate::group::consumer::MemberId;
use ottla_proto::{Offset, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

/// How long a worker without jobs may say nothing before it is forgotten. One with a job has the
/// time of its lease.
const SILENCE_MS: Millis = 60_000;

/// How long a worker counts as responsive after its last request.
const RESPONSIVE_MS: Millis = 15_000;

/// The jobs and ids that a group keeps in memory. Beyond that it reads only
/// partitions that have next to none.
const MAX_TRACKED: usize = 4_000_000;

/// The unread delayed jobs that a group counts, at 16 bytes each.
const MAX_COUNTED_DELAYED: usize = 1_000_000;

/// Who works for a group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Member {
    /// For people.
    pub client_id: String,
    /// Its IP address.
    pub host: String,
    /// The user whose ACLs apply to it, if any do.
    pub user: Option<String>,
    /// What it takes jobs of.
    pub partitions: BTreeSet<PartitionId>,
    /// It takes jobs of whichever topics the group has.
    pub follows_topics: bool,
    /// The duration of its leases, unless it is that of the group.
    pub lease_ms: Option<u32>,
}

#[derive(Clone, Debug)]
struct Known {
    member: Member,
    number: Worker,
    heard: Millis,
    /// For each partition, the newest metadata offset at which its leader has fetched for it.
    fetched_at: BTreeMap<PartitionId, u64>,
    /// The last suspect that it got, and until when it gets no other job beside it.
    suspect: Option<(PartitionId, Offset, Millis)>,
    /// The group's topics have changed since it joined.
    is_stale: bool,
    /// A lease of its has expired, and it has settled none since.
    is_stalled: bool,
    /// When it last waited for jobs or settled one.
    worked: Option<Millis>,
}

/// A job that is leased to a worker.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct AcquiredRecord {
    /// Where it is from.
    pub partition: PartitionId,
    /// Its lease.
    pub lease: Leased,
}

/// A share group.
#[derive(Clone, Debug, Default)]
pub struct Group {
    options: GroupOptions,
    queues: BTreeMap<PartitionId, Queue>,
    workers: BTreeMap<MemberId, Known>,
    last_number: Worker,
    /// How many workers take jobs of each partition.
    wanted: BTreeMap<PartitionId, usize>,
    /// Queues in which something has happened.
    touched: BTreeSet<PartitionId>,
    /// Queues with ready jobs.
    ready: BTreeSet<PartitionId>,
    /// The queue that was served last: the next one is the next one's turn.
    served: Option<PartitionId>,
    /// The worker that gets no jobs until it is idle for a suspect, and until when at most.
    draining: Option<(Worker, Millis)>,
}

impl Group {
    /// How it treats its jobs.
    #[must_use]
    pub fn options(&self) -> &GroupOptions {
        &self.options
    }

    /// Treats all jobs so, from now on.
    pub fn set_options(&mut self, options: GroupOptions, now: Millis) {
        self.queues.values_mut().for_each(|queue| queue.set_options(options.of_queues(), now));
        self.options = options;
        self.touched.extend(self.queues.keys());
    }

    /// Its queues.
    pub fn queues(&self) -> impl Iterator<Item = (PartitionId, &Queue)> {
        self.queues.iter().map(|(id, queue)| (*id, queue))
    }

    /// Who works for it.
    pub fn members(&self) -> impl Iterator<Item = (&MemberId, &Member)> {
        self.workers.iter().map(|(id, known)| (id, &known.member))
    }

    /// Whether it has a queue of this partition.
    #[must_use]
    pub fn has(&self, id: PartitionId) -> bool {
        self.queues.contains_key(&id)
    }

    /// Adds a queue.
    pub fn add(&mut self, id: PartitionId, queue: Queue) {
        self.queues.insert(id, queue);
        self.touch(id);
    }

    /// A queue, to look at.
    #[must_use]
    pub fn look(&self, id: PartitionId) -> Option<&Queue> {
        self.queues.get(&id)
    }

    /// Whether any worker takes jobs of a partition.
    #[must_use]
    pub fn is_wanted(&self, id: PartitionId) -> bool {
        self.wanted.contains_key(&id)
    }

    /// Whether more of a queue is to be read.
    #[must_use]
    pub fn wants_more(&self, queue: &Queue) -> bool {
        let is_small = queue.tracked() < self.options.queue.max_waiting;
        let tracked = || self.queues.values().map(Queue::tracked).sum::<usize>();
        queue.wants_more() && (is_small || tracked() < MAX_TRACKED || queue.counts() == [0; 4])
    }

    /// Where counting continues in a partition, unless it has reached a limit.
    #[must_use]
    pub fn next_to_count(&self, id: PartitionId) -> Option<Offset> {
        let delayed: usize = self.queues.values().map(Queue::counted_delayed).sum();
        self.look(id)?.next_to_count().filter(|_| delayed < MAX_COUNTED_DELAYED)
    }

    /// Whether writes to its topics are to be rejected.
    #[must_use]
    pub fn is_full(&self) -> bool {
        self.options.limit.is_some_and(|limit| limit.rejects && self.waiting() >= limit.jobs)
    }

    fn waiting(&self) -> usize {
        self.queues.values().map(Queue::waiting).sum()
    }

    /// Turns the jobs beyond the length limit into dead letters. Returns whether there were any.
    pub fn shed(&mut self) -> bool {
        let Some(limit) = self.options.limit.filter(|limit| !limit.rejects) else { return false };
        let excess = self.waiting().saturating_sub(limit.jobs);
        let by_rank = self.options.has_priorities;
        let surplus = self.queues.iter().flat_map(|(id, queue)| {
            queue
                .surplus(excess, by_rank)
                .enumerate()
                .map(|(index, (key, offset))| (key, index, *id, offset))
        });
        let mut surplus = Vec::from_iter(surplus);
        surplus.sort_unstable();
        for (.., id, offset) in surplus.into_iter().take(excess) {
            self.queue(id).into_iter().for_each(|queue| queue.shed(offset));
        }
        excess > 0
    }

    /// Forgets a queue.
    pub fn remove(&mut self, id: PartitionId) -> Option<Queue> {
        self.ready.remove(&id);
        self.touched.remove(&id);
        self.queues.remove(&id)
    }

    /// The queue, for anything that can happen to it.
    pub fn queue(&mut self, id: PartitionId) -> Option<&mut Queue> {
        self.touched.insert(id);
        self.queues.get_mut(&id)
    }

    /// The queue, for changes that need no follow-up.
    pub fn untouched(&mut self, id: PartitionId) -> Option<&mut Queue> {
        self.queues.get_mut(&id)
    }

    /// Something has happened to a partition.
    pub fn touch(&mut self, id: PartitionId) {
        self.touched.insert(id);
    }

    fn note_ready_in(&mut self, id: PartitionId) {
        let has_ready = self.queues.get(&id).is_some_and(|queue| queue.ready() > 0);
        if has_ready {
            self.ready.insert(id)
        } else {
            self.ready.remove(&id)
        };
    }

    /// Queues in which something has happened since this was last asked.
    pub fn touched(&mut self) -> BTreeSet<PartitionId> {
        std::mem::take(&mut self.touched)
    }

    /// Expires jobs, and takes note of which queues have ready ones, before they are handed out.
    pub fn note_ready(&mut self, now: Millis) {
        for id in self.touched.clone() {
            if let Some(queue) = self.queues.get_mut(&id) {
                queue.tick(now);
                let stalled = queue.take_stalled();
                if !stalled.is_empty() {
                    self.workers
                        .values_mut()
                        .for_each(|known| known.is_stalled |= stalled.contains(&known.number));
                }
            }
            self.note_ready_in(id);
        }
    }

    /// Makes the members that follow the group's topics join again.
    pub fn topics_changed(&mut self) {
        self.workers.values_mut().for_each(|known| known.is_stale = known.member.follows_topics);
    }

    #[must_use]
    pub fn is_stale(&self, id: &MemberId) -> bool {
        self.workers.get(id).is_some_and(|known| known.is_stale)
    }

    /// A worker begins, goes on, or takes jobs of other partitions than before.
    pub fn join(&mut self, id: &MemberId, member: Member, now: Millis) {
        self.touched.extend(&member.partitions);
        for partition in &member.partitions {
            *self.wanted.entry(*partition).or_default() += 1;
        }
        match self.workers.get_mut(id) {
            Some(known) => {
                (known.heard, known.is_stale) = (now, false);
                let before = std::mem::replace(&mut known.member, member);
                self.no_longer_wants(&before);
            }
            None => {
                self.last_number = self.last_number.wrapping_add(1).max(1);
                let known = Known {
                    member,
                    number: self.last_number,
                    heard: now,
                    fetched_at: BTreeMap::new(),
                    suspect: None,
                    is_stale: false,
                    is_stalled: false,
                    worked: None,
                };
                self.workers.insert(id.clone(), known);
            }
        }
    }

    fn no_longer_wants(&mut self, member: &Member) {
        for partition in &member.partitions {
            if let Some(count) = self.wanted.get_mut(partition) {
                *count -= 1;
                if *count == 0 {
                    self.wanted.remove(partition);
                }
            }
        }
    }

    /// A worker is there. False: it has not joined.
    pub fn hear(&mut self, id: &MemberId, now: Millis) -> bool {
        let known = self.workers.get_mut(id);
        known.map(|known| (known.heard, known.worked) = (now, Some(now))).is_some()
    }

    /// A worker is gone: others get its jobs at once.
    pub fn leave(&mut self, id: &MemberId, now: Millis) {
        let all = self.queues.keys().copied().collect();
        self.give_back(id, &all, now);
        self.detach(id);
    }

    /// Returns the leases with this id without counting their delivery.
    pub fn return_unreceived(&mut self, lease_id: LeaseId, now: Millis) {
        for (partition, queue) in &mut self.queues {
            if queue.return_unreceived(lease_id, now) {
                self.touched.insert(*partition);
            }
        }
    }

    /// The duration of a worker's leases.
    #[must_use]
    pub fn lease_ms(&self, id: &MemberId) -> u32 {
        self.workers
            .get(id)
            .and_then(|known| known.member.lease_ms)
            .unwrap_or(self.options.queue.lease_ms)
    }

    /// Removes a worker, but not its leases: they are settled, taken over or expire.
    pub fn detach(&mut self, id: &MemberId) {
        if let Some(known) = self.workers.remove(id) {
            self.no_longer_wants(&known.member);
            self.draining.take_if(|(worker, _)| *worker == known.number);
        }
    }

    /// Removes the partitions that a member has since fetched through a later leader. The sender
    /// led them at `metadata_offset`; 0: unknown.
    pub fn fence_fetch(
        &mut self,
        id: &MemberId,
        led: &mut BTreeSet<PartitionId>,
        metadata_offset: u64,
    ) {
        let Some(known) = self.workers.get_mut(id).filter(|_| metadata_offset > 0) else { return };
        led.retain(|partition| {
            let newest = known.fetched_at.entry(*partition).or_default();
            *newest = metadata_offset.max(*newest);
            *newest == metadata_offset
        });
    }

    /// Others get at once what a worker has of these partitions.
    pub fn give_back(&mut self, id: &MemberId, of: &BTreeSet<PartitionId>, now: Millis) {
        let Some(known) = self.workers.get(id) else { return };
        for partition in of {
            let queue = self.queues.get_mut(partition);
            if queue.is_some_and(|queue| queue.gone(known.number, now)) {
                self.touched.insert(*partition);
            }
        }
    }

    fn has_jobs(&self, worker: &Known) -> bool {
        self.queues.values().any(|queue| queue.has_leased_to(worker.number))
    }

    /// Whether no job needs a worker just now: it has none, none is ready, and another one is among
    /// those that are `waiting` for the next.
    pub fn can_spare<'a>(
        &self,
        id: &MemberId,
        waiting: impl IntoIterator<Item = &'a MemberId>,
    ) -> bool {
        self.ready.is_empty()
            && waiting.into_iter().any(|other| other != id)
            && self.workers.get(id).is_some_and(|known| !self.has_jobs(known))
    }

    /// Forgets workers that have said nothing for long. Returns them.
    pub fn forget_silent(&mut self, now: Millis) -> Vec<MemberId> {
        let is_silent = |known: &Known| known.heard + SILENCE_MS < now && !self.has_jobs(known);
        let silent = self.workers.iter().filter(|(_, known)| is_silent(known));
        let silent: Vec<MemberId> = silent.map(|(id, _)| id.clone()).collect();
        silent.iter().for_each(|id| self.leave(id, now));
        silent
    }

    /// Leases up to `most` jobs to a worker, of all its partitions in turn, or of some of them.
    /// Priorities count across partitions.
    pub fn acquire(
        &mut self,
        id: &MemberId,
        (mut most, mut selection): (usize, Selection),
        only: Option<&BTreeSet<PartitionId>>,
        lease_id: LeaseId,
        now: Millis,
    ) -> Vec<AcquiredRecord> {
        let Some(known) = self.workers.get(id) else { return Vec::new() };
        let wanted = only.unwrap_or(&known.member.partitions);
        let after = self.served.map_or(Bound::Unbounded, Bound::Excluded);
        let in_turn = self.ready.range((after, Bound::Unbounded)).chain(&self.ready);
        let queues = self.ready.len();
        let in_turn: Vec<PartitionId> =
            in_turn.take(queues).filter(|id| wanted.contains(id)).copied().collect();
        let lease =
            Lease { worker: known.number, id: lease_id, duration_ms: known.member.lease_ms };
        // One new job shows whether it has recovered, and no job loses more than one delivery to it.
        if known.is_stalled && self.has_substitute(known, now) {
            (most, selection.max_retries) = (most.min((!self.has_jobs(known)).into()), Some(0));
        }
        let alone = (selection.max_retries != Some(0))
            .then(|| self.isolate(id, &in_turn, lease, now))
            .flatten();
        let most = if alone.is_some() { 0 } else { most };
        let mut handed = alone.unwrap_or_default();
        while handed.len() < most
            && let Some(partition) = self.next_to_serve(&in_turn, selection)
            && let Some(queue) = self.queues.get_mut(&partition)
        {
            let count = if self.options.has_priorities || selection.newest {
                1
            } else {
                most - handed.len()
            };
            let leased = queue.acquire(lease, count, &mut selection, now);
            handed.extend(leased.into_iter().map(|lease| AcquiredRecord { partition, lease }));
            self.served = Some(partition);
            self.touched.insert(partition);
            self.note_ready_in(partition);
        }
        handed
    }

    /// Whether a responsive worker can take the jobs of a stalled one.
    fn has_substitute(&self, stalled: &Known, now: Millis) -> bool {
        self.workers.values().any(|other| {
            !other.is_stalled
                && other.worked.is_some_and(|at| now < at + RESPONSIVE_MS)
                && other.member.partitions.is_superset(&stalled.member.partitions)
        })
    }

    /// Keeps a suspect apart from other jobs, so that a crash costs them no delivery. Returns the
    /// worker's jobs, or `None` if it may have ordinary ones.
    ///
    /// One worker at a time is drained for that. Neither the draining nor the isolation lasts longer
    /// than a lease, so a slow job does not stall its worker.
    fn isolate(
        &mut self,
        id: &MemberId,
        partitions: &[PartitionId],
        lease: Lease,
        now: Millis,
    ) -> Option<Vec<AcquiredRecord>> {
        let (known, until) = (self.workers.get(id)?, now + u64::from(self.options.queue.lease_ms));
        let number = known.number;
        if let Some((partition, offset, alone_until)) = known.suspect
            && self.look(partition).is_some_and(|queue| queue.is_leased_to(number, offset))
        {
            return (now < alone_until).then(Vec::new);
        }
        let has_suspect = |id: &&PartitionId| self.look(**id).is_some_and(Queue::has_suspect);
        let Some(&partition) = partitions.iter().find(has_suspect) else {
            self.draining.take_if(|(worker, _)| *worker == number);
            return None;
        };
        match self.draining {
            _ if !self.has_jobs(known) => {}
            Some((worker, deadline)) if now < deadline => return (worker == number).then(Vec::new),
            Some((worker, _)) if worker == number => {}
            _ => {
                self.draining = Some((number, until));
                return Some(Vec::new());
            }
        }
        self.draining.take_if(|(worker, _)| *worker == number);
        let lease = self.queue(partition)?.take_suspect(lease, now)?;
        self.note_ready_in(partition);
        self.workers.get_mut(id)?.suspect = Some((partition, lease.offset, until));
        Some(vec![AcquiredRecord { partition, lease }])
    }

    /// The first of these queues that can lease a job, or the one with the most urgent job.
    fn next_to_serve(&self, in_turn: &[PartitionId], selection: Selection) -> Option<PartitionId> {
        let ranked = |id: &PartitionId| Some((self.queues.get(id)?.select(selection)?.0, *id));
        let mut able = in_turn.iter().filter_map(ranked);
        let next = match self.options.has_priorities {
            _ if selection.newest => able.max_by_key(|(time, _)| *time),
            true => able.min_by_key(|(rank, _)| *rank),
            false => able.next(),
        };
        next.map(|(_, id)| id)
    }

    /// How many jobs wait for a worker.
    #[must_use]
    pub fn ready(&self) -> usize {
        self.ready.iter().filter_map(|id| self.queues.get(id)).map(Queue::ready).sum()
    }

    /// Applies a worker's verdict.
    ///
    /// # Errors
    /// `NotLeased` if the lease has ended.
    pub fn settle(
        &mut self,
        id: &MemberId,
        of: AcquiredRecord,
        verdict: Verdict,
        now: Millis,
    ) -> Result<(), NotLeased> {
        let number = self.workers.get_mut(id).map_or(0, |known| {
            known.heard = now;
            known.number
        });
        let queue = self.queues.get_mut(&of.partition).ok_or(NotLeased(of.lease))?;
        // A return reuses the delivery count, so without a lease id its retry would end the next lease.
        if of.lease.id == 0
            && matches!(verdict, Verdict::Return(_))
            && let Some(owner) =
                queue.terms_of(of.lease).map(|terms| terms.worker).filter(|owner| *owner != number)
            && self.workers.values().any(|known| known.number == owner)
        {
            return Err(NotLeased(of.lease));
        }
        queue.settle(number, of.lease, verdict, now)?;
        if let Some(known) = self.workers.get_mut(id).filter(|_| verdict != Verdict::Renew) {
            (known.is_stalled, known.worked) = (false, Some(now));
        }
        self.touched.insert(of.partition);
        Ok(())
    }
}
