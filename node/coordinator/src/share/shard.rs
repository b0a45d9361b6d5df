//! The state machine for the share groups of one partition.
//!
//! A worker receives a job only after its lease is committed, so a node that no longer coordinates
//! delivers none.
//!
//! Records are read ahead while a group has workers or must count its jobs. Reads and dead letters run as tasks: a future
//! that is polled only between batches could hold a lock that a batch waits for.

mod dead_letters;
mod deletions;
mod fetch;
mod follow_up;
mod handlers;
mod linger;
mod offsets;
mod reads;
mod restore;
mod routing;
mod topics;

use super::clock::Clock;
use super::core::{AcquiredRecord, Millis, Queue, Record, ShareRecord, Verdict};
use super::jobs::{DeadLetterOutcome, JobLog, Read, ReadFrom};
use super::notices::{Board, Notice};
use super::state::{Entry, State};
use crate::fence::Fence;
use crate::group::consumer::{GroupId, MemberId};
use crate::records::UnreadableRecord;
use crate::runtime::{LeaderLog, Mailbox, Reload, Shard, WriteBatch};
pub use deletions::DELETED;
use fetch::PendingFetch;
use futures::future::OptionFuture;
use linger::Linger;
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, Offset, PartitionId, SHARES_TOPIC};
use std::collections::{BTreeMap, BTreeSet, HashSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::task::{JoinError, JoinSet};
use tokio::time::{Interval, MissedTickBehavior, interval, sleep_until};
use tokio_util::sync::CancellationToken;

/// How often unresponsive workers are removed.
const SESSION_INTERVAL: Duration = Duration::from_secs(5);

type QueueId = (GroupId, PartitionId);

/// The reads of a queue. They are independent, because any can take long.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Scan {
    New,
    Gaps,
    Count,
}

struct ReadInFlight {
    /// `None`: the queue was reset or removed, so the result is discarded.
    from: Option<ReadFrom>,
    /// Ends the wait for a record that matches the bindings, if there are any.
    hurry: Option<CancellationToken>,
    abort: CancellationToken,
}

type ReadId = (QueueId, Scan);

/// A job whose worker stopped waiting just before it was delivered.
type Undelivered = (GroupId, AcquiredRecord);

#[derive(Clone)]
pub(super) struct Context {
    pub(super) images: watch::Receiver<Arc<Image>>,
    /// Its image may be newer than that of `images`.
    pub(super) metadata: Metadata,
    pub(super) jobs: Arc<dyn JobLog>,
    pub(super) board: Arc<Board>,
}

pub(super) struct ShareShard {
    partition: PartitionId,
    images: watch::Receiver<Arc<Image>>,
    jobs: Arc<dyn JobLog>,
    metadata: Metadata,
    board: Arc<Board>,
    clock: Clock,
    sessions: Interval,
    groups: BTreeMap<GroupId, Entry<PendingFetch>>,
    /// When the groups that workers must not re-create were deleted.
    deletions: BTreeMap<GroupId, Millis>,
    /// When leases expire and jobs are due, by time and by queue.
    times: BTreeSet<(Millis, QueueId)>,
    timed: BTreeMap<QueueId, Millis>,
    /// Queues that differ from the log.
    unwritten: BTreeSet<QueueId>,
    /// The size of the groups' record caches.
    held_bytes: usize,
    reads: JoinSet<(ReadId, Result<Read, ApiError>)>,
    reading: BTreeMap<ReadId, ReadInFlight>,
    letters: JoinSet<(QueueId, DeadLetterOutcome)>,
    /// The queues that have a write of dead letters in flight.
    writing: HashSet<QueueId>,
    linger: Linger,
    fence: Fence,
    /// Limited by the batches in flight: the next batch drains it.
    undelivered: mpsc::UnboundedReceiver<Undelivered>,
    report_undelivered: mpsc::UnboundedSender<Undelivered>,
    /// Groups that the current batch has touched.
    pub(super) active: BTreeSet<GroupId>,
    /// Acknowledgements in the current batch that also acquire jobs.
    refills: Vec<(GroupId, PendingFetch)>,
    /// The current batch must write all changes, even if no response waits for them.
    must_flush: bool,
}

#[derive(Default)]
pub(super) struct Event {
    undelivered: Vec<Undelivered>,
    reads: Vec<(ReadId, Result<Read, ApiError>)>,
    letters: Vec<(QueueId, DeadLetterOutcome)>,
    topics_changed: bool,
    check_sessions: bool,
}

impl Shard for ShareShard {
    const TOPIC: &'static str = SHARES_TOPIC;
    const BATCH_REQUESTS: usize = 1024;
    const SPLIT_BYTES: usize = 1024 * 1024;
    const PIPELINE_DEPTH: usize = 2;

    type Context = Context;
    type Loading = State;
    type Event = Event;

    fn loading(_: &Self::Context) -> State {
        State::default()
    }

    fn replay(state: &mut State, key: &[u8], value: Option<&[u8]>) -> Result<(), UnreadableRecord> {
        Record::decode(key, value).map(|record| state.replay(record))
    }

    fn start(
        context: &Context,
        mut state: State,
        partition: &LeaderLog,
        _: Offset,
        batch: &mut WriteBatch,
    ) -> Self {
        let clock = Clock::start(context.metadata.clock());
        let mut sessions = interval(SESSION_INTERVAL);
        sessions.set_missed_tick_behavior(MissedTickBehavior::Delay);
        let mut images = context.images.clone();
        images.mark_changed();
        let (report_undelivered, undelivered) = mpsc::unbounded_channel();
        let deletions = std::mem::take(&mut state.deletions);
        let groups = state.resume(clock.now());
        let mut shard = Self {
            partition: partition.id,
            images,
            metadata: context.metadata.clone(),
            jobs: Arc::clone(&context.jobs),
            board: Arc::clone(&context.board),
            clock,
            sessions,
            active: groups.keys().cloned().collect(),
            groups,
            deletions,
            times: BTreeSet::new(),
            timed: BTreeMap::new(),
            unwritten: BTreeSet::new(),
            held_bytes: 0,
            reads: JoinSet::new(),
            reading: BTreeMap::new(),
            letters: JoinSet::new(),
            writing: HashSet::new(),
            linger: Linger::default(),
            fence: partition.fence(),

            undelivered,
            report_undelivered,
            refills: Vec::new(),
            must_flush: false,
        };
        shard.follow_topics(batch);
        shard.deliver(batch);
        shard.follow_up(batch);
        shard
    }

    async fn wait(&mut self, mailbox: &mut Mailbox<Self>) -> Event {
        let next = self.times.first().map(|(at, _)| self.clock.instant(*at));
        let next = next.into_iter().chain(self.linger.until()).min();
        let mut event = Event::default();
        tokio::select! {
            biased;
            Some(job) = self.undelivered.recv() => event.undelivered.push(job),
            Some(read) = self.reads.join_next() => event.reads.push(joined(read)),
            Some(letter) = self.letters.join_next() => event.letters.push(joined(letter)),
            Ok(()) = self.images.changed() => event.topics_changed = true,
            () = mailbox.receive() => {}
            Some(()) = OptionFuture::from(next.map(sleep_until)) => {}
            _ = self.sessions.tick() => event.check_sessions = true,
        }
        event.undelivered.extend(std::iter::from_fn(|| self.undelivered.try_recv().ok()));
        event.reads.extend(std::iter::from_fn(|| self.reads.try_join_next()).map(joined));
        event.letters.extend(std::iter::from_fn(|| self.letters.try_join_next()).map(joined));
        mailbox.fill();
        event
    }

    fn process(
        &mut self,
        event: Event,
        mailbox: &mut Mailbox<Self>,
        batch: &mut WriteBatch,
    ) -> Result<(), Reload> {
        if self.clock.was_set() {
            tracing::info!(
                partition = %self.partition,
                "the system clock changed; restarting leases"
            );
            return Err(Reload);
        }
        let now = self.clock.now();
        for (group, job) in event.undelivered {
            self.update_queue(&(group, job.partition), |queue| {
                queue.settle(0, job.lease, Verdict::Return(0), now)
            });
        }
        event.reads.into_iter().for_each(|(id, read)| self.on_read(batch, &id, read));
        event.letters.into_iter().for_each(|(id, outcome)| self.on_dead_letters(&id, outcome));
        if event.topics_changed {
            self.follow_topics(batch);
        }
        if event.check_sessions {
            self.expire_sessions(batch);
        }
        self.tick();
        mailbox.execute(self, batch);
        self.forget_deletions_of_existing(batch);
        let departing: Vec<(GroupId, MemberId)> = self.deliver(batch);
        self.follow_up(batch);
        // Last, so that the group has read ahead for them.
        for (id, member) in departing {
            self.groups.entry(id).and_modify(|entry| entry.group.detach(&member));
        }
        Ok(())
    }
}

impl ShareShard {
    /// Changes a queue, if it exists.
    fn update_queue<T>(
        &mut self,
        (group, partition): &QueueId,
        change: impl FnOnce(&mut Queue) -> T,
    ) -> Option<T> {
        let entry = self.groups.get_mut(group)?;
        self.active.insert(group.clone());
        entry.group.queue(*partition).map(change)
    }

    /// Expires leases, and makes due jobs ready.
    fn tick(&mut self) {
        let now = self.clock.now();
        while let Some((_, id)) = self.times.first().filter(|(at, _)| *at <= now).cloned() {
            if let Some(at) = self.timed.remove(&id) {
                self.times.remove(&(at, id.clone()));
            }
            self.update_queue(&id, |queue| queue.tick(now));
        }
    }

    fn expire_sessions(&mut self, batch: &mut WriteBatch) {
        let now = self.clock.now();
        for (id, entry) in &mut self.groups {
            // A worker that waits for jobs is alive.
            for fetch in entry.waiting.iter().filter(|fetch| !fetch.reply.is_closed()) {
                entry.group.hear(&fetch.member, now);
            }
            // Jobs may wait for a stalled worker's substitute, which has stopped since.
            let is_held_back = !entry.waiting.is_empty() && entry.group.ready() > 0;
            if !entry.group.forget_silent(now).is_empty() || is_held_back {
                self.active.insert(id.clone());
            }
        }
        self.remove_idle_groups(batch);
        self.remove_empty_groups(batch);
    }

    fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }
}

impl Drop for ShareShard {
    fn drop(&mut self) {
        for (id, _) in self.groups.iter().filter(|(_, entry)| entry.notice != Notice::default()) {
            self.board.publish(id, &Notice::default());
        }
    }
}

impl Entry<PendingFetch> {
    /// Applies settings, and writes them atomically.
    fn set(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        records: impl IntoIterator<Item = ShareRecord>,
        now: Millis,
    ) {
        append(batch, id, records.into_iter().inspect(|record| self.apply(record, now)));
    }
}

/// Adds records of a group that must be written atomically.
fn append(batch: &mut WriteBatch, group: &GroupId, records: impl IntoIterator<Item = ShareRecord>) {
    let encode = |body| Record { group: group.clone(), body }.encode();
    batch.append(records.into_iter().map(encode).collect());
}

fn joined<T>(task: Result<T, JoinError>) -> T {
    task.expect("reading and writing do not panic")
}
