//! The handle through which others read a local partition's state and send it messages.

mod followers;
mod gate;
mod key_index;
mod published;
pub(crate) mod traced;

pub(crate) use gate::Entry;
pub use published::LocalPartition;
pub(crate) use published::Published;

use crate::ReplicaCounts;
use crate::budget::Share;
use crate::core::{Acks, Event, Follow, Peer, ReplicaStatus, RoleKind, SessionRef, Stage, View};
use crate::flow::Traffic;
use crate::local::state::outbox::Credit;
use bytes::Bytes;
use followers::Followers;
use gate::Gate;
use ottla_commitlog::format::ValidBatch;
use ottla_commitlog::{Log, LogConfig, LogError};
use ottla_metadata::records::RemoteLog;
use ottla_proto::{ApiError, LeaderEpoch, NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock, Weak};
use tokio::sync::{oneshot, watch};
use tokio::time::Instant;
use traced::Traced;

/// Handles the messages of a partition.
pub(crate) trait Recipient: Send + Sync {
    fn receive(&self, message: Message);
}

pub(crate) enum Message {
    /// The offset below which a commit has made the log durable; `None` if the journal did not take it.
    Committed(Option<Result<Offset, String>>),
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
    pub(crate) purge_horizon: Offset,
    pub(crate) batches: Bytes,
    /// The leader's spans for the traced writes in `batches`.
    pub(crate) trace_parents: Vec<String>,
    /// Returned to the leader when the records are written or dropped.
    pub(crate) credit: Credit,
}

/// What the manager wants a partition's task to do.
#[derive(Clone)]
pub(crate) enum Directive {
    /// With the remote log of the same metadata, if old records are read from the bucket.
    Run(Arc<View>, Option<Arc<RemoteLog>>),
    /// End, with everything synced.
    Stop,
    /// End, and delete the log.
    Delete,
}

/// Handle to a partition and its task.
pub(crate) struct Partition {
    pub(crate) id: PartitionId,
    /// Owned by the partition's task.
    recipient: Weak<dyn Recipient>,
    directive: watch::Sender<Directive>,
    pub(crate) published: Arc<Published>,
    log: OnceLock<Arc<Log>>,
    /// The wanted configuration of the log, kept also while the log is being opened.
    config: Mutex<LogConfig>,
    /// Replicas that a reassignment adds.
    adding: Mutex<Vec<NodeId>>,
    /// That of the directive. Readers need it even after the directive has become `Stop`.
    remote: Mutex<Option<Arc<RemoteLog>>>,
    pub(crate) followers: Followers,
    /// Number of the data directory that holds the log, if it can be used.
    directory: Option<usize>,
    /// Counts writes in progress; closed to quiesce the partition.
    pub(crate) writes: Gate,
    /// Leader only: the spans of recent writes.
    pub(crate) traced: Traced,
    /// Held by the request that advances the key index, so that others wait without a thread.
    pub(crate) indexing: tokio::sync::Mutex<()>,
    /// Why the key index keeps failing to advance.
    pub(crate) index_error: Mutex<Option<ApiError>>,
    /// Since when the key index has been trying to reach a high watermark.
    pub(crate) index_behind_since: Mutex<Option<tokio::time::Instant>>,
    /// Wakes the indexer, because a lookup may have discarded a damaged file.
    pub(crate) index_needed: tokio::sync::Notify,
    index_gate: Mutex<key_index::IndexGate>,
    /// The last epoch in which this replica asked to stop leading, because its log has a gap.
    pub(crate) resigned_in: Mutex<Option<LeaderEpoch>>,
    /// The leader epoch when this process got the replica.
    pub(crate) opened_in: LeaderEpoch,
    /// The damaged offsets that no reachable copy has.
    pub(crate) holes: Mutex<Vec<std::ops::Range<Offset>>>,
    /// How the log differed from the leader's at the last comparison.
    pub(crate) divergence: Mutex<Option<String>>,
    /// The bytes that clients have written and read since the last usage report.
    pub(crate) traffic: AtomicU64,
}

impl Partition {
    pub(crate) fn count_traffic(&self, bytes: usize) {
        self.traffic.fetch_add(bytes as u64, Relaxed);
    }

    pub(crate) fn new(
        id: PartitionId,
        recipient: Weak<dyn Recipient>,
        (view, remote): (View, Option<Arc<RemoteLog>>),
        config: LogConfig,
        directory: Option<usize>,
    ) -> Self {
        Self {
            id,
            recipient,
            opened_in: view.leader_epoch,
            directive: watch::Sender::new(Directive::Run(Arc::new(view), remote.clone())),
            published: Arc::new(Published::new()),
            log: OnceLock::new(),
            traffic: AtomicU64::new(0),
            config: Mutex::new(config),
            adding: Mutex::default(),
            remote: Mutex::new(remote),
            followers: Followers::default(),
            directory,
            writes: Gate::default(),
            traced: Traced::default(),
            indexing: Default::default(),
            index_error: Mutex::default(),
            index_behind_since: Mutex::default(),
            index_gate: Mutex::default(),
            index_needed: Default::default(),
            resigned_in: Mutex::default(),
            holes: Mutex::default(),
            divergence: Mutex::default(),
        }
    }

    /// Handles a message on this thread, or drops it if the partition has ended. The caller must not hold a
    /// lock or a borrow of the node's state.
    pub(crate) fn send(&self, message: Message) {
        if let Some(recipient) = self.recipient.upgrade() {
            recipient.receive(message);
        }
    }

    pub(crate) fn directives(&self) -> watch::Receiver<Directive> {
        self.directive.subscribe()
    }

    pub(crate) fn config(&self) -> LogConfig {
        *self.config.lock()
    }

    /// With `awaits_indexes`, followers need a current key index to join the ISR.
    pub(crate) fn set_view(
        &self,
        mut view: View,
        remote: Option<Arc<RemoteLog>>,
        awaits_indexes: bool,
    ) {
        let mut gate = self.index_gate.lock();
        gate.apply(&mut view, awaits_indexes);
        self.remote.lock().clone_from(&remote);
        self.directive.send_replace(Directive::Run(Arc::new(view), remote));
    }

    /// Its part in the bucket, if old records are read from there.
    pub(crate) fn remote(&self) -> Option<Arc<RemoteLog>> {
        self.remote.lock().clone()
    }

    /// The first offset that clients can read. Unlike the published status, it is never outdated.
    pub(crate) fn log_start(&self) -> Offset {
        // In this order, the remote log covers every eviction that the local start reflects.
        let local_start = self.log().map_or(0, |log| log.bounds().start);
        self.remote().map_or(local_start, |remote| remote.log_start(local_start))
    }

    /// Call before `set_view` of the same metadata image.
    pub(crate) fn set_adding(&self, adding: Vec<NodeId>) {
        *self.adding.lock() = adding;
    }

    /// Whether a reassignment is adding a replica on `node`.
    pub(crate) fn is_adding(&self, node: NodeId) -> bool {
        self.adding.lock().contains(&node)
    }

    /// The kind of traffic to `follower`. If the high watermark waits for it, that is always
    /// live traffic, whether it is in the ISR yet or not.
    pub(crate) fn traffic_to(&self, follower: NodeId) -> Traffic {
        if self.followers.waits_for(follower) {
            Traffic::Live
        } else if self.is_adding(follower) {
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
    pub(crate) fn opened(&self, log: &Arc<Log>) {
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
        self.published.state.subscribe()
    }

    /// Adds the current state to `counts`.
    pub(crate) fn count(&self, counts: &mut ReplicaCounts) {
        let count = match &*self.published.state.borrow() {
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
        self.published.state.borrow().leading().copied()
    }

    /// Number of the data directory that holds the log, if it can be used.
    pub(crate) fn directory(&self) -> Option<usize> {
        self.directory
    }

    /// Whether the log is open and its disk has not failed.
    pub(crate) fn is_running(&self) -> bool {
        self.published.state.borrow().status().is_some()
    }

    /// The high watermark, as far as this replica knows it.
    pub(crate) fn committed(&self) -> Option<Offset> {
        self.published.state.borrow().status().map(|status| status.high_watermark)
    }

    /// The log, once it is open.
    pub(crate) fn log(&self) -> Option<&Arc<Log>> {
        self.log.get()
    }

    /// Schedules a repair if `error` says that a segment is corrupt. Returns whether it does.
    pub(crate) fn note_corruption(&self, error: &LogError) -> bool {
        self.log().is_some_and(|log| log.note_corruption(error))
    }

    /// The replica's status, while it is in operation.
    pub(crate) fn status(&self) -> Option<ReplicaStatus> {
        self.published.state.borrow().status().copied()
    }
}
