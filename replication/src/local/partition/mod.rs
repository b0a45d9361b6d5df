//! A partition on this node: the task that owns its replica, and the handle through which
//! others read its state and send messages.

mod actor;
mod fit;
mod followers;
mod gate;
mod ops;
mod requests;
mod task;
mod traced;

pub(crate) use gate::Entry;

use crate::ReplicaCounts;
use crate::budget::Share;
use crate::core::{Acks, Event, Follow, Peer, ReplicaStatus, RoleKind, SessionRef, Stage, View};
use crate::flow::Traffic;
use crate::local::Context;
use crate::local::outbox::Credit;
use bytes::Bytes;
use followers::Followers;
use gate::Gate;
use ottla_commitlog::data_dir::Place;
use ottla_commitlog::format::ValidBatch;
use ottla_commitlog::{Log, LogConfig, LogError};
use ottla_metadata::records::RemoteLog;
use ottla_proto::{ApiError, LeaderEpoch, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, OnceLock};
use tokio::sync::{mpsc, oneshot, watch};
use tokio::time::Instant;
use traced::Traced;

/// Capacity of a partition's mailbox. The task takes many messages at once. The bytes they
/// hold are bounded by the produce memory and the replication credit.
const MAILBOX_MESSAGES: usize = 1024;

/// State of a local partition, for readers, health checks and tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalPartition {
    /// The log is being opened.
    Opening,
    /// The replica is in operation.
    Running {
        /// Its role, epochs and offsets.
        status: ReplicaStatus,
        /// The committed ISR, as far as this node knows it.
        isr: Arc<BTreeSet<NodeId>>,
    },
    /// Unusable on this node until the node restarts.
    Offline {
        /// The first error.
        reason: Arc<str>,
    },
}

impl LocalPartition {
    /// The replica's status, while it is in operation.
    #[must_use]
    pub fn status(&self) -> Option<&ReplicaStatus> {
        match self {
            Self::Running { status, .. } => Some(status),
            Self::Opening | Self::Offline { .. } => None,
        }
    }

    /// The replica's status, if it leads and its leadership has started.
    #[must_use]
    pub fn leading(&self) -> Option<&ReplicaStatus> {
        self.status().filter(|status| status.role == RoleKind::Leader)
    }
}

pub(crate) enum Message {
    Produce(ProduceRequest),
    DeleteRecords(DeleteRequest),
    /// A request for the log end offsets of the followers.
    Followers(oneshot::Sender<Vec<(NodeId, Option<Offset>)>>),
    /// Retention removed records from the start of the log.
    StartRaised,
    /// Maintenance found that the disk failed.
    Failed(String),
    Follow(Follow),
    Data(Incoming),
    Diverging {
        of: SessionRef,
        epoch: Option<LeaderEpoch>,
        end: Offset,
    },
    /// Leader: the start offset and the producers that a follower's log restarts with.
    ResetPrepared {
        stage: Stage,
        peer: Peer,
        of: SessionRef,
        state: Option<(Offset, Vec<u8>)>,
    },
    /// Follower: its log is outside the leader's.
    Reset(SessionRef, ResetPoint),
    Event(Event),
}

/// Where a follower's log restarts.
pub(crate) struct ResetPoint {
    pub(crate) start: Offset,
    /// For [`Log::reset_with`].
    pub(crate) producers: Bytes,
    /// Whether the records before it are in the bucket.
    pub(crate) is_offloaded: bool,
}

pub(crate) struct ProduceRequest {
    pub(crate) batch: ValidBatch,
    /// W3C `traceparent` of the span that the write belongs to; empty: not traced.
    pub(crate) trace_parent: String,
    pub(crate) acks: Acks,
    pub(crate) deadline: Instant,
    /// Write only in this leader epoch; `None`: in any.
    pub(crate) epoch: Option<LeaderEpoch>,
    pub(crate) reply: oneshot::Sender<Result<crate::Produced, ApiError>>,
    pub(crate) admission: Admission,
}

/// Resources that a write holds until it is written and answered.
pub(crate) struct Admission {
    /// Its share of the node's produce memory.
    pub(crate) _memory: Share,
    pub(crate) _entry: Entry,
}

pub(crate) struct DeleteRequest {
    /// Delete all records below this offset; `None`: all committed ones.
    pub(crate) before: Option<Offset>,
    pub(crate) deadline: Instant,
    pub(crate) reply: oneshot::Sender<Result<Offset, ApiError>>,
}

/// Records that a leader pushed.
pub(crate) struct Incoming {
    pub(crate) of: SessionRef,
    pub(crate) base: Offset,
    pub(crate) watermark: Offset,
    pub(crate) log_start: Offset,
    pub(crate) batches: Bytes,
    /// The leader's spans for the traced writes in `batches`.
    pub(crate) trace_parents: Vec<String>,
    /// Returned to the leader when the records are written or dropped.
    pub(crate) credit: Credit,
}

/// What the manager wants a partition's task to do.
#[derive(Clone)]
enum Directive {
    /// With the remote log of the same metadata, if old records are read from the bucket.
    Run(Arc<View>, Option<Arc<RemoteLog>>),
    /// End, with everything synced.
    Stop,
    /// End, and delete the log.
    Delete,
}

/// How a partition starts in this process.
pub(crate) struct Start {
    /// Where its log lies, or why it cannot be used.
    pub(crate) place: Result<Place, String>,
    /// Whether the node had this partition when it started.
    pub(crate) at_start: bool,
}

/// Handle to a partition and its task.
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    mailbox: mpsc::Sender<Message>,
    directive: watch::Sender<Directive>,
    state: watch::Sender<LocalPartition>,
    log: OnceLock<Arc<Log>>,
    /// The wanted configuration of the log, kept also while the log is being opened.
    config: Mutex<LogConfig>,
    /// Replicas that a reassignment adds.
    adding: Mutex<Vec<NodeId>>,
    /// That of the directive. Readers need it even after the directive has become `Stop`.
    remote: Mutex<Option<Arc<RemoteLog>>>,
    followers: Followers,
    /// Number of the data directory that holds the log, if it can be used.
    directory: Option<usize>,
    /// Counts writes in progress; closed to quiesce the partition.
    pub(crate) writes: Gate,
    /// Leader only: the spans of recent writes.
    pub(crate) traced: Traced,
}

impl Partition {
    /// Starts the partition's task, which opens the log first.
    pub(crate) fn start(
        context: &Arc<Context>,
        id: PartitionId,
        (view, remote): (View, Option<Arc<RemoteLog>>),
        config: LogConfig,
        start: Start,
    ) -> Arc<Self> {
        let (mailbox, messages) = mpsc::channel(MAILBOX_MESSAGES);
        let (directive, directives) =
            watch::channel(Directive::Run(Arc::new(view), remote.clone()));
        let state = watch::Sender::new(LocalPartition::Opening);
        let directory = start.place.as_ref().ok().map(|place| place.directory);
        let (log, config) = (OnceLock::new(), Mutex::new(config));
        let writes = Gate::default();
        let partition = Arc::new(Self {
            id,
            mailbox,
            directive,
            state,
            log,
            config,
            adding: Mutex::default(),
            remote: Mutex::new(remote),
            followers: Followers::default(),
            directory,

            writes,
            traced: Traced::default(),
        });
        let (of, node) = (Arc::clone(&partition), Arc::clone(context));
        context.tasks.spawn(task::run(node, of, messages, directives, start));
        partition
    }

    /// Sends a message to the task. It is lost if the task has ended.
    pub(crate) async fn send(&self, message: Message) {
        // The published state tells callers that the partition has ended.
        let _ = self.mailbox.send(message).await;
    }

    pub(crate) fn set_view(&self, view: View, remote: Option<Arc<RemoteLog>>) {
        self.remote.lock().clone_from(&remote);
        self.directive.send_replace(Directive::Run(Arc::new(view), remote));
    }

    /// Its part in the bucket, if old records are read from there.
    pub(crate) fn remote(&self) -> Option<Arc<RemoteLog>> {
        self.remote.lock().clone()
    }

    /// Call before `set_view` of the same metadata image.
    pub(crate) fn set_adding(&self, adding: Vec<NodeId>) {
        *self.adding.lock() = adding;
    }

    /// The kind of traffic to `follower`. If the high watermark waits for it, that is always
    /// live traffic, whether it is in the ISR yet or not.
    pub(crate) fn traffic_to(&self, follower: NodeId) -> Traffic {
        if self.followers.waits_for(follower) {
            Traffic::Live
        } else if self.adding.lock().contains(&follower) {
            Traffic::Moving
        } else {
            Traffic::CatchUp
        }
    }

    /// Leader only: raises `most` to each follower's lag here, in records.
    pub(crate) fn add_lag(&self, most: &mut BTreeMap<NodeId, u64>) {
        if let Some(status) = self.leading() {
            self.followers.add_lag(status.log_end, most);
        }
    }

    /// Applies changed topic options to the log at once.
    pub(crate) fn configure(&self, config: LogConfig) {
        let mut wanted = self.config.lock();
        if std::mem::replace(&mut *wanted, config) != config
            && let Some(log) = self.log.get()
        {
            log.configure(config);
        }
    }

    /// Publishes the opened log, with the configuration that was set meanwhile.
    fn opened(&self, log: &Arc<Log>) {
        let wanted = self.config.lock();
        log.configure(*wanted);
        assert!(self.log.set(Arc::clone(log)).is_ok(), "a partition is opened once");
    }

    pub(crate) fn stop(&self) {
        self.directive.send_replace(Directive::Stop);
    }

    pub(crate) fn delete(&self) {
        self.directive.send_replace(Directive::Delete);
    }

    pub(crate) fn state(&self) -> watch::Receiver<LocalPartition> {
        self.state.subscribe()
    }

    /// Adds the current state to `counts`.
    pub(crate) fn count(&self, counts: &mut ReplicaCounts) {
        let count = match &*self.state.borrow() {
            LocalPartition::Opening => &mut counts.opening,
            LocalPartition::Offline { .. } => &mut counts.offline,
            LocalPartition::Running { status, .. } => match status.role {
                RoleKind::Leader => {
                    counts.accepting += u32::from(status.can_commit);
                    &mut counts.leading
                }
                RoleKind::Follower => &mut counts.following,
                RoleKind::NoLeader => &mut counts.leaderless,
                RoleKind::Offline => &mut counts.offline,
            },
        };
        *count += 1;
    }

    /// The replica's status, if it leads and its leadership has started.
    pub(crate) fn leading(&self) -> Option<ReplicaStatus> {
        self.state.borrow().leading().copied()
    }

    /// Number of the data directory that holds the log, if it can be used.
    pub(crate) fn directory(&self) -> Option<usize> {
        self.directory
    }

    /// Whether the log is open and its disk has not failed.
    pub(crate) fn is_running(&self) -> bool {
        self.state.borrow().status().is_some()
    }

    /// The high watermark, as far as this replica knows it.
    pub(crate) fn committed(&self) -> Option<Offset> {
        self.state.borrow().status().map(|status| status.high_watermark)
    }

    /// The log, once it is open.
    pub(crate) fn log(&self) -> Option<&Arc<Log>> {
        self.log.get()
    }

    /// Called when the node stops before the log was opened. After an unclean stop the log
    /// still needs recovery, so this stop must not count as clean either.
    fn leave_closed(&self, context: &Context) {
        if !context.clean_start {
            let reason = "the node stopped before its log was recovered".into();
            self.state.send_replace(LocalPartition::Offline { reason });
        }
    }

    /// Schedules a repair if `error` says that a segment is corrupt. Returns whether it does.
    pub(crate) fn note_corruption(&self, error: &LogError) -> bool {
        self.log().is_some_and(|log| log.note_corruption(error))
    }

    /// The replica's status, while it is in operation.
    pub(crate) fn status(&self) -> Option<ReplicaStatus> {
        self.state.borrow().status().copied()
    }

    /// The log is deleted from this node. Wakes everything that waits for its records.
    fn is_gone(&self) {
        let reason = "it was deleted from this node".into();
        self.state.send_replace(LocalPartition::Offline { reason });
    }

    /// Takes the partition offline because its disk failed.
    fn fail(&self, context: &Context, reason: &str) {
        if let Some(directory) = self.directory {
            context.data_dirs.suspect(directory, &format!("log of {} failed: {reason}", self.id));
        }
        self.go_offline(context, reason);
    }

    /// Takes the partition offline because its task panicked. The disk is not suspected.
    fn broke(&self, context: &Context, reason: &str) {
        let leader = self.state.borrow().status().and_then(|status| status.leader);
        if let Some(leader) = leader {
            context.links.unfollow(leader, self.id);
        }
        self.go_offline(context, reason);
    }

    /// Marks the partition as offline and reports it, so that another replica leads.
    fn go_offline(&self, context: &Context, reason: &str) {
        tracing::error!(partition = %self.id, reason, "partition is offline on this node");
        self.state.send_replace(LocalPartition::Offline { reason: reason.into() });
        context.offline.add(self.id);
    }
}

/// Whether an append may succeed later.
fn is_full(error: &LogError) -> bool {
    matches!(error, LogError::DiskFull { .. })
}
