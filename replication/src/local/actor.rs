//! Steps a partition's replica and carries out its effects, on the thread of whoever has an event.
//!
//! It never waits. An append that the write cache takes completes within the step; other operations on
//! the log run elsewhere, one at a time, and wake the partition's task.

mod effects;
mod fit;
mod ops;
mod publish;
pub(super) mod requests;
mod reset;

use crate::core::{
    Durability, Event, FollowRefusal, LogState, Replica, ReplicaConfig, ReplicaStatus, View,
};
use crate::local::state::journals::GroupCommit;
use crate::local::state::pacer::timed;
use crate::local::state::partition::traced::Copying;
use crate::local::state::partition::{
    DeleteRequest, Directive, Message, Partition, ProduceRequest,
};
use crate::local::state::session::Session;
use crate::local::{Context, watermarks};
use crate::pacing::{Priority, STEP_BYTES, Step};
use bytes::Bytes;
use effects::Payload;
use futures::FutureExt as _;
use ops::{CopiedBatches, Done, Op, OpQueue, Placed, Running, Writes};
use ottla_commitlog::format::batch_headers;
use ottla_commitlog::{Log, LogError};
use ottla_host::{Blocking, blocking};
use ottla_metadata::records::RemoteLog;
use ottla_proto::Offset;
use requests::Requests;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll, Waker};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::{Instant, Sleep, sleep};

/// Wait before something that was refused or failed is retried, such as a Follow or a proposed
/// ISR.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// Wait before an operation that found the disk full is retried.
const FULL_DISK_BACKOFF: Duration = Duration::from_secs(1);

pub(super) struct Actor {
    context: Arc<Context>,
    partition: Arc<Partition>,
    log: Arc<Log>,
    replica: Replica,
    directives: watch::Receiver<Directive>,
    /// Wakes the partition's task.
    waker: Waker,
    /// Whether the timer, an operation or a sync has not been polled with `waker` yet.
    needs_poll: bool,
    remote: Option<Arc<RemoteLog>>,
    ops: OpQueue,
    running: Option<Running>,
    /// A deletion of old segments, beside which appends continue.
    trimming: Option<Running>,
    /// The high watermark that came with the last records from a leader.
    leader_watermark: Offset,
    commits: Arc<GroupCommit>,
    syncing: Option<Syncing>,
    sync_wanted: bool,
    /// Set after a full disk, and while a move pauses: when the next operation may begin.
    blocked_until: Option<Instant>,
    timer: Pin<Box<Sleep>>,
    timer_at: Option<Instant>,
    requests: Requests,
    served: Vec<Arc<Session>>,
    copying: Copying,
    published: ReplicaStatus,
    failure: Option<String>,
}

/// A sync in flight.
enum Syncing {
    Segment(Blocking<(Result<Offset, LogError>, Step)>),
    Journal,
}

impl Actor {
    /// `None` if the partition has been stopped.
    pub(super) async fn new(
        context: Arc<Context>,
        partition: Arc<Partition>,
        log: Arc<Log>,
        commits: Arc<GroupCommit>,
    ) -> Option<Self> {
        let mut directives = partition.directives();
        let Directive::Run(view, remote) = directives.borrow_and_update().clone() else {
            return None;
        };
        let view = View::clone(&view);
        let config = ReplicaConfig { me: context.node_id, retry_backoff: millis(RETRY_BACKOFF) };
        let watermark = watermarks::restore(&context, partition.id, &log, &view).await;
        let state = ops::inspect(&log);
        let (mut replica, effects) =
            Replica::open(config, state, watermark.offset, view, context.clock.now());
        replica.restore_watermark_epoch(watermark.epoch);
        let mut actor = Self {
            published: replica.status(),
            context,
            partition,
            log,
            replica,
            remote,
            directives,
            waker: Waker::noop().clone(),
            needs_poll: false,
            ops: OpQueue::default(),
            running: None,
            trimming: None,
            leader_watermark: 0,
            commits,
            syncing: None,
            sync_wanted: false,
            blocked_until: None,
            timer: Box::pin(sleep(Duration::ZERO)),
            timer_at: None,
            requests: Requests::default(),
            served: Vec::new(),
            copying: Copying::default(),
            failure: None,
        };
        actor.apply(effects, None);
        actor.publish_status(actor.status());
        Some(actor)
    }

    pub(super) fn receive(&mut self, message: Message) {
        // First, because the sender may have read newer metadata.
        if self.apply_directive() {
            self.on_message(message);
            self.advance();
        }
    }

    pub(super) fn on_wake(&mut self, waker: &Waker) {
        self.waker.clone_from(waker);
        self.needs_poll = true;
        if self.apply_directive() {
            self.advance();
        }
    }

    /// Returns false once the partition has been stopped.
    fn apply_directive(&mut self) -> bool {
        if !self.directives.has_changed().unwrap_or(false) {
            return true;
        }
        let Directive::Run(view, remote) = self.directives.borrow_and_update().clone() else {
            self.directives.mark_changed();
            return false;
        };
        self.remote = remote;
        self.step(Event::Metadata(View::clone(&view)));
        true
    }

    /// Does everything that needs no waiting.
    fn advance(&mut self) {
        loop {
            self.start_ops();
            self.publish();
            self.set_timer();
            self.needs_poll = self.needs_poll && self.handle_completion();
            if !self.needs_poll {
                return;
            }
        }
    }

    fn set_timer(&mut self) {
        let tick = self.replica.next_deadline().map(|millis| self.context.clock.instant(millis));
        let wake = [tick, self.blocked_until].into_iter().flatten().min();
        // A deadline that moves later keeps the timer: an early tick is harmless, and rare.
        if let Some(wake) = wake.filter(|at| self.timer_at.is_none_or(|set| *at < set)) {
            self.timer.as_mut().reset(wake);
            (self.timer_at, self.needs_poll) = (Some(wake), true);
        }
    }

    /// Returns false if nothing has completed.
    fn handle_completion(&mut self) -> bool {
        let task = &mut task::Context::from_waker(&self.waker);
        if let Some(running) = &mut self.running
            && let Poll::Ready(done) = running.poll(task)
        {
            self.running = None;
            self.on_done(done);
        } else if let Some(trimming) = &mut self.trimming
            && let Poll::Ready(done) = trimming.poll(task)
        {
            self.trimming = None;
            self.on_done(done);
        } else if let Some(Syncing::Segment(work)) = &mut self.syncing
            && let Poll::Ready(synced) = work.poll_unpin(task)
        {
            let synced =
                synced.inspect(|(_, step)| self.pace(*step)).map_err(|lost| lost.to_string());
            self.on_synced(synced.and_then(|(it, _)| it.map_err(|error| error.to_string())));
        } else if self.timer_at.is_some() && self.timer.poll_unpin(task).is_ready() {
            self.timer_at = None;
            self.blocked_until = self.blocked_until.filter(|until| *until > Instant::now());
            self.step(Event::Tick);
        } else {
            return false;
        }
        true
    }

    /// After a sync of the segment. A follower that catches up is neither live nor paused.
    fn pace(&mut self, step: Step) {
        let pacer = self.context.pacer(&self.partition);
        if self.is_moving() {
            let pause = pacer.pause_after(Priority::Maintenance, step);
            self.blocked_until =
                self.blocked_until.max((!pause.is_zero()).then(|| Instant::now() + pause));
        } else if self.replica.isr().contains(&self.context.node_id) {
            pacer.on_write(Duration::from_micros(step.took), true);
        }
    }

    /// Whether this is a new replica for which no write waits.
    fn is_moving(&self) -> bool {
        let me = self.context.node_id;
        self.published.synced < self.leader_watermark
            && !self.replica.isr().contains(&me)
            && self.partition.is_adding(me)
    }

    fn on_synced(&mut self, synced: Result<Offset, String>) {
        self.syncing = None;
        match synced {
            Ok(up_to) => {
                // A sync also covers the appends that were made while it was queued.
                self.sync_wanted = self.sync_wanted && up_to < self.log.bounds().end;
                self.step(Event::Synced { up_to });
            }
            Err(reason) => self.on_failure(reason),
        }
    }

    fn on_message(&mut self, message: Message) {
        match message {
            Message::Event(Event::Unfollow { peer }) => {
                if let Some(session) = self.context.sessions.get(peer.stream) {
                    session.forget(self.partition.id);
                }
                self.served.retain(|session| session.stream() != peer.stream);
                self.step(Event::Unfollow { peer });
            }
            Message::Event(event) => self.step(event),
            Message::Committed(Some(synced)) => self.on_synced(synced),
            Message::Committed(None) => self.sync_segment(),
            Message::Produce(request) => self.on_produce(request),
            Message::DeleteRecords(request) => self.on_delete_records(request),
            Message::StartRaised => self.on_start_raised(),
            Message::Followers(reply) => {
                // Fails if the caller has stopped waiting.
                let _ = reply.send(self.replica.followers().collect());
            }
            Message::Failed(reason) => self.on_failure(reason),
            Message::Follow(follow) => {
                // An epoch that starts beyond the follower's end can only be corrupt there.
                let reached = self.log.epoch_of(follow.log.end).unwrap_or(follow.leader_epoch);
                let local =
                    follow.log.last_epoch.and_then(|epoch| self.end_of_epoch(epoch.min(reached)));
                self.step(Event::Follow { follow, local });
            }
            Message::Diverging { of, epoch, end } => {
                let local = epoch.and_then(|epoch| self.end_of_epoch(epoch));
                self.step(Event::Diverging { of, epoch, end, local });
            }
            Message::ResetPrepared { stage, peer, of, state } => {
                self.send_reset(stage, peer, of, state);
            }
            Message::Reset(of, point) => self.on_reset(of, point),
            Message::Data(incoming) => {
                let (of, base, watermark) = (incoming.of, incoming.base, incoming.watermark);
                let Some(end) = end_of(&incoming.batches) else {
                    tracing::warn!(partition = %self.partition.id, "unreadable batches dropped");
                    let refusal = FollowRefusal::UnknownPartition;
                    return self.step(Event::FollowRefused { of, refusal });
                };
                let name = || self.context.name(self.partition.id);
                self.copying.begin(&self.context.tracer, name, &incoming.trace_parents, end);
                self.leader_watermark = watermark;
                let log_start = incoming.log_start;
                let event = Event::Data { of, base, end, watermark, log_start };
                let effects = self.replica.step(event, self.context.clock.now());
                let payload = CopiedBatches {
                    batches: incoming.batches,
                    credit: incoming.credit,
                    purge_horizon: incoming.purge_horizon,
                };
                self.apply(effects, Some(Payload::Copy(payload)));
            }
        }
    }

    fn on_start_raised(&mut self) {
        let start = self.log.bounds().start;
        self.step(Event::StartRaised { start });
    }

    fn on_delete_records(&mut self, request: DeleteRequest) {
        let id = self.requests.add_deletion(request.reply);
        let (before, deadline) = (request.before, self.context.clock.at(request.deadline));
        self.step(Event::DeleteRecords { id, before, deadline });
    }

    fn on_produce(&mut self, request: ProduceRequest) {
        let current = self.replica.status().leader_epoch;
        if request.epoch.is_some_and(|epoch| epoch != current) {
            // Fails if the caller has stopped waiting.
            let _ = request.reply.send(Err(self.context.not_leader(self.partition.id)));
            return;
        }
        let admission = Arc::new(request.admission);
        let count = request.batch.header().record_count;
        let id = self.requests.add(request.reply, count, Arc::clone(&admission));
        let (acks, deadline) = (request.acks, self.context.clock.at(request.deadline));
        let event = Event::Produce { id, acks, deadline };
        let effects = self.replica.step(event, self.context.clock.now());
        let ProduceRequest { batch, trace_parent, .. } = request;
        let write = Writes::one(id, batch, acks, admission, trace_parent);
        self.apply(effects, Some(Payload::Write(write)));
    }

    fn step(&mut self, event: Event) {
        let effects = self.replica.step(event, self.context.clock.now());
        self.apply(effects, None);
    }

    fn end_of_epoch(&self, epoch: ottla_proto::LeaderEpoch) -> Option<crate::core::EpochEnd> {
        let found = self.log.end_of_epoch(epoch)?;
        Some(crate::core::EpochEnd { epoch: found.epoch, end: found.end_offset })
    }

    fn start_ops(&mut self) {
        // A move keeps its syncs small. The leader slows down, because the credit returns late.
        let is_paced = self.is_moving()
            && self.context.pacer(&self.partition).needs_small_steps(Priority::Maintenance);
        while self.running.is_none() && self.blocked_until.is_none() {
            // A copy may complete within this loop.
            if is_paced {
                if self.sync_wanted || self.syncing.is_some() {
                    break;
                }
                self.ops.split_copies(STEP_BYTES);
            }
            match self.ops.next(
                self.replica.stage(),
                self.syncing.is_some(),
                self.trimming.is_some(),
            ) {
                Some(Op::Inspect(stage)) => {
                    let log = ops::inspect(&self.log);
                    self.step(Event::Settled { stage, log });
                }
                Some(Op::Copy(stage, _)) if self.lacks_room_for_copies() => {
                    let path = self.log.dir().to_owned();
                    self.on_done(Done::CopyRejected { stage, reason: LogError::DiskFull { path } });
                }
                Some(op) => self.start_op(op),
                None => break,
            }
        }
        let may_sync = !self.running.as_ref().is_some_and(|running| running.removes);
        if self.sync_wanted && self.syncing.is_none() && may_sync && self.failure.is_none() {
            self.sync_wanted = false;
            if self.log.fits_journal() && !is_paced {
                self.syncing = Some(Syncing::Journal);
                self.commits.add(Arc::clone(&self.log), Arc::clone(&self.partition));
            } else {
                self.sync_segment();
            }
        }
    }

    fn start_op(&mut self, mut op: Op) {
        let durability = self.replica.durability();
        if durability == Durability::Disk
            && let Some(done) = op.try_cache(&self.context, &self.log)
        {
            return self.on_done(done);
        }
        let syncs_segment = matches!(self.syncing, Some(Syncing::Segment(_)));
        let disk = (&*self.context, self.directory());
        let slot =
            if matches!(op, Op::RaiseStart(..)) { &mut self.trimming } else { &mut self.running };
        *slot = Some(Running::begin(disk, &self.log, op, durability, syncs_segment));
        self.needs_poll = true;
    }

    fn sync_segment(&mut self) {
        let log = Arc::clone(&self.log);
        let work = self.context.disk_threads[self.directory()].run(move || {
            let bytes = log.unsynced_bytes();
            let (synced, took) = timed(|| log.sync());
            (synced, Step { took: took.as_micros() as u64, bytes })
        });
        (self.syncing, self.needs_poll) = (Some(Syncing::Segment(work)), true);
    }

    fn directory(&self) -> usize {
        self.partition.directory().expect("its log is open")
    }

    /// The last free bytes of a disk are reserved for internal topics. Moves pause much earlier.
    fn lacks_room_for_copies(&self) -> bool {
        let disk = self.context.disks.of(self.directory());
        (disk.room.refuses_copies() && !self.context.is_internal(self.partition.id))
            || (disk.pauses_moves() && self.is_moving())
    }

    fn on_done(&mut self, done: Done) {
        match done {
            Done::Settled { stage, log } => {
                // Retention may have removed records since `log` was read.
                let log = LogState { start: self.log.bounds().start.min(log.end), ..log };
                self.step(Event::Settled { stage, log });
            }
            Done::StartRaised => self.on_start_raised(),
            Done::Rewound => {}
            Done::Obsolete(stage) => {
                tracing::warn!(
                    partition = self.context.name(self.partition.id),
                    "REPLICA_REBUILT: it missed deletions that the leader has purged"
                );
                self.step(Event::Obsolete { stage });
            }
            Done::Wrote { stage, epoch, end, mut writes } => {
                for written in &mut writes {
                    if let Ok((base, _)) = written.place {
                        self.requests.appended(written.id, base, end, epoch, written.append_time);
                        if !written.trace_parent.is_empty() {
                            let trace_parent = std::mem::take(&mut written.trace_parent);
                            self.partition.traced.appended(epoch, base, trace_parent);
                        }
                    }
                }
                let next = |written: Placed| (written.id, written.place.map(|(_, next)| next));
                let writes = writes.into_iter().map(next).collect();
                self.step(Event::Wrote { stage, end, writes });
                // The first write of a copy may have moved the log's start.
                if self.published.log_end == 0 && self.log.bounds().start > 0 {
                    self.on_start_raised();
                }
            }
            Done::WriteRejected { stage, ids } => {
                self.context.warn_rate_limited(self.partition.id, "no disk space for a write");
                self.step(Event::WriteRejected { stage, ids });
                // A mirror's first write resets the log before its append fails.
                let bounds = self.log.bounds();
                if self.published.log_end == 0 && bounds.start > 0 {
                    self.step(Event::Wrote { stage, end: bounds.end, writes: Vec::new() });
                    self.on_start_raised();
                }
            }
            Done::Copied { stage, end, credit } => {
                drop(credit);
                self.step(Event::Copied { stage, end });
            }
            Done::CopyRejected { stage, reason } => {
                if matches!(reason, LogError::DiskFull { .. }) {
                    self.context.warn_rate_limited(
                        self.partition.id,
                        "no disk space for records from the leader",
                    );
                    self.blocked_until = Some(Instant::now() + FULL_DISK_BACKOFF);
                } else {
                    self.context.warn_rate_limited(
                        self.partition.id,
                        &format!("rejected records from the leader: {reason}"),
                    );
                }
                self.step(Event::CopyRejected { stage });
            }
            Done::Blocked(op) => {
                self.context
                    .warn_rate_limited(self.partition.id, "waiting for disk space or a repair");
                self.ops.push_front(op);
                self.blocked_until = Some(Instant::now() + FULL_DISK_BACKOFF);
            }
            Done::Failed(reason) => self.on_failure(reason),
        }
    }

    fn on_failure(&mut self, reason: String) {
        if self.failure.is_none() {
            self.context.fail(&self.partition, &reason);
            self.failure = Some(reason);
            self.step(Event::DiskFailed);
        }
    }

    /// Waits for the operations in progress, then closes the log.
    pub(super) async fn close(mut self: Box<Self>) {
        for session in self.served.drain(..) {
            session.forget(self.partition.id);
        }
        if let Some(leader) = self.published.leader {
            self.context.outboxes.unfollow(leader, self.partition.id);
        }
        for mut running in [self.running.take(), self.trimming.take()].into_iter().flatten() {
            std::future::poll_fn(|task| running.poll(task)).await;
        }
        if let Some(Syncing::Segment(work)) = self.syncing.take() {
            // Closing the log finds the same error.
            let _ = work.await;
        }
        let log = Arc::clone(&self.log);
        let is_cleared = self.published.was_in_sync && log.has_lost_tail();
        let close = move || {
            if is_cleared {
                log.clear_suspicion()?;
            }
            log.close()
        };
        match blocking(close).await {
            Ok(Ok(())) => {}
            Ok(Err(error)) => self.context.fail(&self.partition, &error.to_string()),
            Err(error) => self.context.fail(&self.partition, &error.to_string()),
        }
    }
}

fn end_of(batches: &Bytes) -> Option<Offset> {
    let mut end = None;
    for header in batch_headers(batches) {
        end = Some(header.ok()?.0.next_offset());
    }
    end
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
