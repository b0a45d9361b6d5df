//! The life of a partition's task: it opens the log, waits for the actor's timer and disk
//! operations, and retires the log if the partition has left this node.
//!
//! Not its job: what the replica does meanwhile (`actor`).

use crate::core::{DeletionRefusal, FollowRefusal, ProduceRefusal, SessionRef, View};
use crate::local::actor::{Actor, requests};
use crate::local::leaving::logs;
use crate::local::state::journals::GroupCommit;
use crate::local::state::partition::{Directive, Message, Partition, Recipient};
use crate::local::{Context, indexer};
use crate::room::set_aside;
use futures::FutureExt;
use ottla_commitlog::data_dir::Place;
use ottla_commitlog::{Log, LogConfig, LogError, OpenMode, Recovery};
use ottla_host::blocking;
use ottla_metadata::records::RemoteLog;
use ottla_proto::PartitionId;
use parking_lot::Mutex;
use std::any::Any;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::{Arc, Weak};
use std::task::Poll;
use std::time::Duration;
use tokio::sync::watch;

/// Backoff for a log that cannot be placed or opened on a full disk. Even thousands of such logs
/// are no load at this interval, and they recover soon after space was freed.
pub(super) const OPEN_BACKOFF: Duration = Duration::from_secs(1);

/// Most messages that wait for the log to open.
const MAX_EARLY_MESSAGES: usize = 1024;

/// How a partition starts in this process.
pub(crate) struct Start {
    /// Where its log lies, or why it cannot be used.
    pub(crate) place: Result<Place, String>,
    /// Whether the node had this partition when it started.
    pub(crate) at_start: bool,
}

struct Task {
    context: Arc<Context>,
    partition: Arc<Partition>,
    phase: Mutex<Phase>,
}

enum Phase {
    Opening(Vec<Message>),
    Running(Box<Actor>),
    /// The log could not be opened, or the actor panicked.
    Offline,
    Stopped,
}

pub(super) fn spawn(
    context: &Arc<Context>,
    id: PartitionId,
    view: (View, Option<Arc<RemoteLog>>),
    config: LogConfig,
    start: Start,
) -> Arc<Partition> {
    let directory = start.place.as_ref().ok().map(|place| place.directory);
    let task = Arc::new_cyclic(|task| Task {
        context: Arc::clone(context),
        partition: Arc::new(Partition::new(id, Weak::<Task>::clone(task), view, config, directory)),
        phase: Mutex::new(Phase::Opening(Vec::new())),
    });
    let partition = Arc::clone(&task.partition);
    context.tasks.spawn(task.run(start));
    partition
}

impl Recipient for Task {
    fn receive(&self, message: Message) {
        self.deliver(&mut self.phase.lock(), message);
    }
}

impl Task {
    async fn run(self: Arc<Self>, start: Start) {
        let (context, partition) = (&self.context, &self.partition);
        let mut directives = partition.directives();
        let opened = AssertUnwindSafe(self.open_actor(start, &mut directives)).catch_unwind().await;
        self.enter(opened.unwrap_or_else(|panic| self.on_panic(&*panic)));
        let work = poll_fn(|task| {
            self.with_actor(&mut self.phase.lock(), |actor| actor.on_wake(task.waker()));
            Poll::Pending
        });
        // A new view wakes this task too. The sender lives in `partition`.
        tokio::select! {
            biased;
            _ = directives.wait_for(|it| !matches!(it, Directive::Run(..))) => {}
            () = work => {}
            () = indexer::run(context, partition) => {}
        }
        let last = std::mem::replace(&mut *self.phase.lock(), Phase::Stopped);
        if let Phase::Running(actor) = last {
            actor.close().await;
        }
        if matches!(*directives.borrow(), Directive::Delete) {
            partition.published.set_offline("it was deleted from this node");
            retire_log(context, partition).await;
            context.leaving.end(partition.id);
        }
    }

    async fn open_actor(&self, start: Start, directives: &mut watch::Receiver<Directive>) -> Phase {
        let (context, partition) = (&self.context, &self.partition);
        let opened = match start.place {
            Ok(place) => open(context, partition.id, place, partition.config(), directives).await,
            Err(reason) => Some(Err(reason)),
        };
        let Some(opened) = opened else {
            if matches!(*directives.borrow(), Directive::Delete) {
                // The node must not wait for this log before it serves.
                if start.at_start {
                    context.opening.opened(Some(&Recovery::default()));
                }
            } else if !context.clean_start {
                // The log still needs recovery, so this stop must not count as clean either.
                partition.published.set_offline("the node stopped before its log was recovered");
            }
            return Phase::Stopped;
        };
        if start.at_start {
            context.opening.opened(opened.as_ref().ok().map(|(_, recovery, _)| recovery));
        }
        let Ok((log, recovery, commits)) =
            opened.inspect_err(|reason| context.fail(partition, reason))
        else {
            return Phase::Offline;
        };
        tracing::debug!(partition = %partition.id, ?recovery, "log opened");
        let log = Arc::new(log);
        partition.opened(&log);
        let actor = Actor::new(Arc::clone(context), Arc::clone(partition), log, commits).await;
        actor.map_or(Phase::Stopped, |actor| Phase::Running(Box::new(actor)))
    }

    /// Ends the opening phase, and delivers the messages that have waited.
    fn enter(&self, next: Phase) {
        let mut phase = self.phase.lock();
        if let Phase::Opening(early) = std::mem::replace(&mut *phase, next) {
            early.into_iter().for_each(|message| self.deliver(&mut phase, message));
        }
    }

    fn deliver(&self, phase: &mut Phase, message: Message) {
        match phase {
            Phase::Running(_) => self.with_actor(phase, |actor| actor.receive(message)),
            Phase::Opening(early) if early.len() < MAX_EARLY_MESSAGES => early.push(message),
            Phase::Opening(_) | Phase::Offline => self.reject(message),
            Phase::Stopped => {}
        }
    }

    /// A replica panics if it violates one of its invariants. That must not affect the caller, which
    /// serves other partitions too.
    fn with_actor(&self, phase: &mut Phase, work: impl FnOnce(&mut Actor)) {
        // Unwind safe: the actor is dropped.
        if let Phase::Running(actor) = phase
            && let Err(panic) = catch_unwind(AssertUnwindSafe(|| work(actor)))
        {
            *phase = self.on_panic(&*panic);
        }
    }

    /// The disk is not suspected.
    fn on_panic(&self, panic: &(dyn Any + Send)) -> Phase {
        let text = panic.downcast_ref::<String>().map(String::as_str);
        let text = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or("no message");
        if let Some(leader) = self.partition.status().and_then(|status| status.leader) {
            self.context.outboxes.unfollow(leader, self.partition.id);
        }
        self.context.take_offline(&self.partition, &format!("its task panicked: {text}"));
        Phase::Offline
    }

    /// Responds to the messages whose senders wait.
    fn reject(&self, message: Message) {
        let (context, id) = (&self.context, self.partition.id);
        match message {
            Message::Produce(request) => {
                let _ = request.reply.send(Err(requests::error_of(
                    context,
                    id,
                    ProduceRefusal::Offline,
                )));
            }
            Message::DeleteRecords(request) => {
                let _ = request.reply.send(Err(requests::deletion_error(
                    context,
                    id,
                    DeletionRefusal::Offline,
                )));
            }
            Message::Follow(follow) => {
                if let Some(session) = context.sessions.get(follow.peer.stream) {
                    let of =
                        SessionRef { session: follow.session, leader_epoch: follow.leader_epoch };
                    session.refuse(id, of, FollowRefusal::Offline);
                }
            }
            _ => {}
        }
    }
}

/// Opens the log, and retries while the disk is full. Returns `None` if the node stops or the
/// partition leaves it first.
async fn open(
    context: &Context,
    id: PartitionId,
    place: Place,
    config: LogConfig,
    directives: &mut watch::Receiver<Directive>,
) -> Option<Result<(Log, Recovery, Arc<GroupCommit>), String>> {
    let has_returned = context.leaving.take_returned(id);
    let mode =
        if context.clean_start && !has_returned { OpenMode::Clean } else { OpenMode::Recover };
    let expected = super::watermarks::expected(context, id);
    let mut has_warned = false;
    loop {
        let slot = tokio::select! {
            biased;
            () = context.stop.cancelled() => return None,
            slot = context.opening.slot(place.directory) => slot.expect("never closed"),
        };
        let (commits, path) = (context.journal(place.directory).await, place.path.clone());
        let opened = blocking(move || {
            let commits = commits?;
            let (log, recovery) = commits.journal.open_log(&path, config, mode, expected)?;
            log.remove_unused_key_index();
            Ok((log, recovery, commits))
        });
        let opened = opened.await;
        drop(slot);
        match opened {
            Ok(Err(LogError::DiskFull { .. })) => {}
            Ok(opened) => return Some(opened.map_err(|error| error.to_string())),
            Err(lost) => return Some(Err(lost.to_string())),
        }
        if !std::mem::replace(&mut has_warned, true) {
            tracing::warn!(
                path = %place.path.display(),
                "no disk space to open a log; waiting for free space"
            );
        }
        tokio::select! {
            () = context.stop.cancelled() => return None,
            _ = directives.wait_for(|it| !matches!(it, Directive::Run(..))) => return None,
            () = tokio::time::sleep(OPEN_BACKOFF) => {}
        }
    }
}

async fn retire_log(context: &Arc<Context>, partition: &Partition) {
    let (context, id, log) = (Arc::clone(context), partition.id, partition.log().map(Arc::clone));
    let evidence = set_aside::evidence(&context.cluster.images().borrow(), context.node_id, id);
    let opened_in = partition.directory().filter(|_| log.is_some());
    if let Some(directory) = partition.directory()
        && let Err(LogError::Offline { .. }) = context.journal(directory).await
    {
        context.leaving.unreplayed.lock().insert(id);
    }
    let retired = blocking(move || {
        if let Some(log) = log {
            // The journal forgets the log, so its segments must have every record.
            if evidence.is_none()
                && let Err(error) = log.close()
            {
                tracing::debug!(partition = %id, %error, "the log is already closed or offline");
            }
            if evidence.is_none() && log.has_cached_writes() {
                context.leaving.unreplayed.lock().insert(id);
            } else {
                log.discard();
            }
        }
        logs::retire(&context, id, opened_in, evidence);
    });
    // A panic has been logged.
    let _ = retired.await;
}
