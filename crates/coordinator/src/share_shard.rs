//! The task that owns the share groups of one partition of `__share_group_state` while this node
//! leads it.
//!
//! It decides what has come meanwhile, writes all changes in batches, and answers when they are
//! committed (`share_writes`). So a worker has a job only once its lease is remembered, and
//! nobody gets a job from a node that does not coordinate any more.
//!
//! Records are read ahead while a group has workers, and dead letters written, by tasks of their
//! own: a future that is polled only between turns could hold what a turn waits for.

mod answers;
mod consequences;
mod linger;
mod topics;

use crate::clock::Clock;
use crate::groups::{GroupId, MemberId};
use crate::jobs::{From, JobLog, Read};
use crate::log::Led;
use crate::shards::until_led;
use crate::share_request::ShareRequest;
use crate::share_state::{Entry, State};
use crate::share_writes::{Answers, Batches, Caller, Lost, Wish, Writes};
use crate::shares::{Fact, Fence, Handed, LeaseId, Millis, Queue, read_job};
use linger::Linger;
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, Offset, PartitionId, RequestId, SHARES_TOPIC};
use ottla_replication::{LocalPartition, Replicas};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Interval, MissedTickBehavior, interval};

/// Requests decided in one turn: as many as arrive during a disk sync.
const REQUESTS_PER_TURN: usize = 1024;

/// Bytes of records that wait in memory for a worker before no more are read ahead. What is read
/// ahead all the same, for priorities, is read again when a worker takes it.
const HELD_BYTES: usize = 16 * 1024 * 1024;

/// How often workers that say nothing any more are looked for.
const SILENCE_INTERVAL: Duration = Duration::from_secs(5);

/// Pause before groups are read again after a failed read or write.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Asked {
    /// `None`: about all.
    pub(crate) of: Option<(GroupId, ShareRequest)>,
    pub(crate) reply: Caller,
}

/// A worker that asks for jobs.
pub(crate) struct Taker {
    member: MemberId,
    most: usize,
    only: Option<BTreeSet<PartitionId>>,
    wish: Wish,
    reply: Caller,
}

/// Serves whenever this node leads the partition. Ends when the node does not host it any more.
pub(crate) async fn run(
    replicas: Replicas,
    id: PartitionId,
    jobs: Arc<dyn JobLog>,
    mut mailbox: mpsc::Receiver<Asked>,
) {
    // Fails when the caller has stopped waiting.
    let refuse = |asked: Asked, error: ApiError| drop(asked.reply.send(Err(error)));
    while let Some(mut state) = replicas.watch(id) {
        let led = until_led(&replicas, id, &mut state, &mut mailbox, refuse).await;
        let Some(epoch) = led else { return };
        let led = Led { replicas: replicas.clone(), topic: SHARES_TOPIC, id, epoch };
        let mut remembered = State::default();
        let replay = |key: &[u8], value: Option<&[u8]>| {
            remembered.replay(Fact::decode(key, value)?);
            Ok(())
        };
        match led.read(&mut state, replay).await {
            Ok(()) => {
                let clock = Clock::start();
                let shard = Shard::new(led, state, jobs.clone(), remembered, clock);
                let (is_over, writes) = shard.serve(&mut mailbox).await;
                writes.finish().await;
                if is_over {
                    return;
                }
            }
            Err(error) => {
                if led.status(&state).is_some() {
                    tracing::warn!(partition = %id, %error, "share groups cannot be read");
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    }
}

/// A queue of a group.
type Place = (GroupId, PartitionId);

/// An attempt at a job's dead letter.
struct Letter {
    place: Place,
    offset: Offset,
    is_written: bool,
}

/// One leadership of the partition.
struct Shard {
    led: Led,
    state: watch::Receiver<LocalPartition>,
    images: watch::Receiver<Arc<Image>>,
    jobs: Arc<dyn JobLog>,
    clock: Clock,
    silence: Interval,
    groups: BTreeMap<GroupId, Entry<Taker>>,
    /// When leases end and jobs are due.
    times: BTreeSet<(Millis, Place)>,
    timed: BTreeMap<Place, Millis>,
    /// Queues that differ from what is written.
    unwritten: BTreeSet<Place>,
    held_bytes: usize,
    reads: JoinSet<(Place, Result<Read, ApiError>)>,
    reading: BTreeMap<Place, From>,
    letters: JoinSet<Letter>,
    writing: HashSet<(Place, Offset)>,
    writes: Writes,
    linger: Linger,
    fence: Fence,
    /// Starts at random, so that it differs from the ids of earlier coordinators.
    lease_id: LeaseId,
    /// Jobs whose workers stopped waiting for them just before they came.
    returned: Vec<(GroupId, Handed)>,
}

/// What one turn has decided, not yet written.
#[derive(Default)]
struct Turn {
    records: Batches,
    answers: Answers,
    /// Workers that have settled jobs and take others.
    settled: Vec<(GroupId, Taker)>,
    /// Groups in which something has happened.
    active: BTreeSet<GroupId>,
    /// Something is to be written soon, though nobody waits for it.
    is_urgent: bool,
}

/// What there is to do in a turn.
#[derive(Default)]
struct Work {
    asked: Vec<Asked>,
    reads: Vec<(Place, Result<Read, ApiError>)>,
    letters: Vec<Letter>,
    topics: bool,
    silence: bool,
}

impl Shard {
    fn new(
        led: Led,
        state: watch::Receiver<LocalPartition>,
        jobs: Arc<dyn JobLog>,
        remembered: State,
        clock: Clock,
    ) -> Self {
        let mut silence = interval(SILENCE_INTERVAL);
        silence.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut images = led.replicas.images();
        images.mark_changed();
        let (_, random) = RequestId::random().0.as_u64_pair();
        Self {
            images,
            groups: remembered.begin(clock.now()),
            writes: Writes::new(led.clone()),
            led,
            state,
            jobs,
            clock,
            silence,
            times: BTreeSet::new(),
            timed: BTreeMap::new(),
            unwritten: BTreeSet::new(),
            held_bytes: 0,
            reads: JoinSet::new(),
            reading: BTreeMap::new(),
            letters: JoinSet::new(),
            writing: HashSet::new(),
            linger: Linger::default(),
            fence: Fence::new(random),
            lease_id: random as LeaseId,
            returned: Vec::new(),
        }
    }

    /// Runs until the leadership is over, a write failed or the clock was set. True: the node
    /// stops.
    async fn serve(mut self, mailbox: &mut mpsc::Receiver<Asked>) -> (bool, Writes) {
        let mut turn = Turn { active: self.groups.keys().cloned().collect(), ..Turn::default() };
        loop {
            self.hand_out(&mut turn);
            self.follow_up(&mut turn);
            if let Err(Lost) = self.writes.add(turn.records, turn.answers).await {
                return (false, self.writes);
            }
            let work = match self.wait(mailbox).await {
                Ok(work) => work,
                Err(for_good) => return (for_good, self.writes),
            };
            if self.clock.was_set() {
                tracing::info!(partition = %self.led.id, "the clock was set: leases begin anew");
                return (false, self.writes);
            }
            turn = Turn::default();
            self.take_back(&mut turn);
            work.reads.into_iter().for_each(|(place, read)| self.has_read(&mut turn, place, read));
            work.letters.into_iter().for_each(|letter| self.has_tried(&mut turn, letter));
            if work.topics {
                self.follow_topics(&mut turn);
            }
            if work.silence {
                self.forget_silent(&mut turn);
            }
            self.tick(&mut turn);
            work.asked.into_iter().for_each(|asked| self.answer(&mut turn, asked));
        }
    }

    /// All that there is to do, once there is anything. An error: the leadership is over, and
    /// whether that is for good.
    async fn wait(&mut self, mailbox: &mut mpsc::Receiver<Asked>) -> Result<Work, bool> {
        let epoch = self.led.epoch;
        let over =
            |now: &LocalPartition| now.leading().is_none_or(|status| status.leader_epoch != epoch);
        let next = self.times.first().map(|(at, _)| self.clock.instant(*at));
        let next = next.into_iter().chain(self.linger.until()).min();
        let mut work = Work::default();
        while self.writes.are_many() {
            tokio::select! {
                biased;
                _ = self.state.wait_for(over) => return Err(false),
                returned = self.writes.next() => match returned {
                    Ok(returned) => self.returned.extend(returned),
                    Err(Lost) => return Err(false),
                },
            }
        }
        tokio::select! {
            biased;
            _ = self.state.wait_for(over) => return Err(false),
            () = std::future::ready(()), if !self.returned.is_empty() => {}
            returned = self.writes.next(), if !self.writes.is_empty() => match returned {
                Ok(returned) => self.returned.extend(returned),
                Err(Lost) => return Err(false),
            },
            Some(read) = self.reads.join_next() => work.reads.push(ended(read)),
            Some(letter) = self.letters.join_next() => work.letters.push(ended(letter)),
            Ok(()) = self.images.changed() => work.topics = true,
            count = mailbox.recv_many(&mut work.asked, REQUESTS_PER_TURN) => if count == 0 {
                return Err(true);
            },
            () = async { tokio::time::sleep_until(next.expect("guarded")).await },
                if next.is_some() => {}
            _ = self.silence.tick() => work.silence = true,
        }
        work.reads.extend(std::iter::from_fn(|| self.reads.try_join_next()).map(ended));
        work.letters.extend(std::iter::from_fn(|| self.letters.try_join_next()).map(ended));
        let more = REQUESTS_PER_TURN.saturating_sub(work.asked.len());
        work.asked.extend(std::iter::from_fn(|| mailbox.try_recv().ok()).take(more));
        Ok(work)
    }

    /// Something happens to a queue, if it is there.
    fn queue<T>(
        &mut self,
        turn: &mut Turn,
        (group, partition): &Place,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Option<T> {
        let entry = self.groups.get_mut(group)?;
        turn.active.insert(group.clone());
        entry.group.queue(*partition).map(change)
    }

    fn take_back(&mut self, turn: &mut Turn) {
        for (group, handed) in std::mem::take(&mut self.returned) {
            let place = (group, handed.partition);
            self.queue(turn, &place, |queue| queue.take_back(handed.lease));
        }
    }

    /// Ends leases, and makes jobs ready that are due.
    fn tick(&mut self, turn: &mut Turn) {
        let now = self.clock.now();
        while let Some((_, place)) = self.times.first().filter(|(at, _)| *at <= now).cloned() {
            if let Some(at) = self.timed.remove(&place) {
                self.times.remove(&(at, place.clone()));
            }
            self.queue(turn, &place, |queue| queue.tick(now));
        }
    }

    fn forget_silent(&mut self, turn: &mut Turn) {
        let now = self.clock.now();
        for (id, entry) in &mut self.groups {
            // One that waits for jobs is there.
            for taker in entry.waiting.iter().filter(|taker| !taker.reply.is_closed()) {
                entry.group.hear(&taker.member, now);
            }
            if !entry.group.forget_silent(now).is_empty() {
                turn.active.insert(id.clone());
            }
        }
        self.remove_empty_groups(turn);
    }

    fn has_read(&mut self, turn: &mut Turn, place: Place, read: Result<Read, ApiError>) {
        let requested = self.reading.remove(&place);
        let (id, partition) = &place;
        let Some(entry) = self.groups.get_mut(id) else { return };
        turn.active.insert(id.clone());
        let now = self.clock.now();
        let Read { from, records, next, log_start } = match read {
            Ok(read) => read,
            Err(error) => {
                tracing::debug!(group = %id, %partition, %error, "jobs are read again");
                entry.group.touch(*partition);
                return;
            }
        };
        let options = entry.group.options().clone();
        match (requested, entry.group.look(*partition).map(Queue::next)) {
            (Some(From::At(offset)), Some(unread)) if offset <= unread => {}
            (Some(From::Start | From::End), None) => {
                let image = Arc::clone(&self.images.borrow());
                let Some(topic) = image.topics.get(&partition.topic) else { return };
                if entry.subscribe(&topic.name, topic.id, topic.partitions) {
                    entry.follow(turn, id, &image, now);
                }
                entry.add_queue(&image, *partition, from, now);
                turn.is_urgent = true;
                return entry.group.touch(*partition);
            }
            // The queue was deleted or created during the read. Using the result would skip jobs.
            _ => return entry.group.touch(*partition),
        }
        let jobs = records.iter().filter_map(|record| read_job(record, id, &options));
        let jobs: Vec<_> = jobs.collect();
        let Some(queue) = entry.group.queue(*partition) else { return };
        let is_truncated = queue.next() < log_start;
        if is_truncated {
            queue.truncated(log_start);
        }
        queue.read(jobs, next, now);
        if is_truncated {
            self.held_bytes -= entry.let_go(*partition);
        }
        for record in records {
            if self.held_bytes < HELD_BYTES || !options.has_priorities {
                self.held_bytes += entry.hold(*partition, record);
            }
        }
    }
}

fn ended<T>(task: Result<T, JoinError>) -> T {
    task.expect("reading and writing do not panic")
}
