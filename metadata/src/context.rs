//! State shared by the tasks and services of a node's metadata.

pub(crate) mod autopilot;
pub(crate) mod controller_connection;
pub(crate) mod eviction;
pub(crate) mod graces;
pub(crate) mod heartbeat_streams;
pub(crate) mod last_leader;
pub(crate) mod local_controller;

use crate::context::controller_connection::{KeptConnection, Place};
use crate::context::eviction::Evicted;
use crate::context::graces::Graces;
use crate::context::heartbeat_streams::HeartbeatStreams;
use crate::context::last_leader::LastLeader;
use crate::context::local_controller::{LocalController, Queued};
use crate::error::MetadataError;
use crate::health::sidelining::{Arbiter, Roster};
use crate::health::standing::{SelfCheck, Standing};
use crate::image::Image;
use crate::options::MetadataOptions;
use crate::quorum::MetadataRaft;
use crate::quorum::config::millis;
use crate::quorum::identity::NodeIdentity;
use crate::quorum::network::addresses::{Addresses, Endpoints};
use crate::quorum::storage::disk_room::Hurry;
use crate::quorum::storage::log_files::{LogFiles, Stopped};
use crate::quorum::storage::log_store::LogStore;
use crate::quorum::storage::salvage::Storage;
use crate::quorum::storage::snapshot::SnapshotStore;
use crate::quorum::storage::state_machine::StateMachine;
use crate::quorum::storage::witness::WitnessStore;
use crate::quorum::types::{LeaderId, LogId, Membership, Peer};
use crate::status::{Abstention, BrokerStatus, QuorumStatus};
use openraft::Instant as _;
use openraft::async_runtime::watch::WatchReceiver;
use ottla_host::{DedicatedRuntime, LogLimiter};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, ClusterIdentity, MetadataOffset, NodeId};
use parking_lot::Mutex;
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;
use tokio::sync::{mpsc, watch};
use tokio::time::Instant;
use tokio_util::sync::CancellationToken;
use tokio_util::task::TaskTracker;

/// Silence after which a member counts as down: twenty heartbeats, and longer
/// than an election.
pub(crate) const SILENT_AFTER: Duration = Duration::from_secs(1);

/// A call that opens its connection first takes this many.
pub(crate) const CALL_ROUND_TRIPS: u32 = 4;

/// How a blank node joins the quorum.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Way {
    /// Initialise Raft with the configured voters, as part of a new cluster.
    Initialize,
    /// Start Raft and wait for the leader. The node does not stand for election before it has
    /// this log entry.
    Follow { admitted_at: u64, identity: Option<ClusterIdentity>, lost_log: bool },
}

/// What only `Metadata::join` needs.
pub(crate) struct Unjoined {
    pub(crate) log: LogStore,
    pub(crate) machine: StateMachine,
    pub(crate) active: watch::Sender<Option<LeaderId>>,
    pub(crate) commands: mpsc::Receiver<Queued>,
}

pub(crate) struct Context {
    pub(crate) options: MetadataOptions,
    pub(crate) addresses: Arc<Addresses>,
    pub(crate) identity: Arc<NodeIdentity>,
    pub(crate) raft: OnceLock<MetadataRaft>,
    /// Where Raft runs: a heartbeat that waits behind requests of clients costs an election.
    pub(crate) raft_thread: DedicatedRuntime,
    pub(crate) images: watch::Receiver<Arc<Image>>,
    pub(crate) quorum: watch::Sender<QuorumStatus>,
    pub(crate) local_controller: LocalController,
    pub(crate) controller_connection: KeptConnection,
    pub(crate) broker: watch::Sender<BrokerStatus>,
    /// Whether this broker asks the controller for permission to stop.
    pub(crate) leaving: watch::Sender<bool>,
    /// Whether it is still opening logs from an earlier run.
    pub(crate) starting: watch::Sender<bool>,
    pub(crate) heartbeat_streams: HeartbeatStreams,
    pub(crate) last_leader: LastLeader,
    pub(crate) graces: Arc<Graces>,
    pub(crate) self_check: Mutex<SelfCheck>,
    pub(crate) standing: watch::Sender<Standing>,
    pub(crate) arbiter: Mutex<Arbiter>,
    pub(crate) autopilot: autopilot::AutopilotState,
    pub(crate) clock: ottla_host::ClusterClock,
    /// Set once this node is no longer part of the cluster.
    pub(crate) evicted: watch::Sender<Option<Evicted>>,
    pub(crate) stop: CancellationToken,
    pub(crate) tasks: TaskTracker,
    /// Calls from other voters in progress. Raft is shut down only after they end.
    pub(crate) calls: TaskTracker,
    /// Weak, so that the files close when Raft stops.
    pub(crate) log: Weak<LogFiles>,
    pub(crate) snapshots: Arc<SnapshotStore>,
    pub(crate) witness: Arc<WitnessStore>,
    /// The latest membership in the log at startup.
    pub(crate) initial_membership: Membership,
    /// The log end that this node must reach, once a survey was conclusive.
    pub(crate) catch_up_target: Mutex<Option<Option<LogId>>>,
    /// Too few undamaged voters responded to its last survey.
    pub(crate) lacks_reports: std::sync::atomic::AtomicBool,
    /// How long its surveys have waited for voters that were still missing at the end.
    pub(crate) waited_for_voters: Mutex<Duration>,
    warnings: LogLimiter,
    /// Held while this node changes the quorum's membership.
    pub(crate) changing: tokio::sync::Mutex<()>,
    /// Held by a scrub, and while the identity is pinned: both write the same temporary file.
    pub(crate) scrubbing: tokio::sync::Mutex<()>,
    /// How this node joined the quorum. Unset before that, and for a node that was already a
    /// member when it started.
    pub(crate) way: OnceLock<Way>,
    pub(crate) was_blank: bool,
    pub(crate) unjoined: Mutex<Option<Unjoined>>,
    pub(crate) closed: Mutex<Vec<Stopped>>,
    /// Set at shutdown: writes then no longer wait for disk space.
    pub(crate) log_writer: Hurry,
}

impl Context {
    pub(crate) fn new(
        options: MetadataOptions,
        storage: Storage,
        raft_thread: DedicatedRuntime,
    ) -> Self {
        let Storage { log, machine, membership, pinned } = storage;
        let identity = Arc::new(NodeIdentity {
            node_id: options.node_id,
            directory: options.directory_id,
            pinned: pinned.map(OnceLock::from).unwrap_or_default(),
            images: machine.images(),
        });
        let witness = Arc::clone(&log.files.witness);
        let configured: Endpoints = Arc::new(
            options
                .voters
                .iter()
                .map(|(id, (host, port))| (id.0, Peer { host: host.clone(), port: *port }))
                .collect(),
        );
        let addresses = Arc::new(Addresses::new(configured, machine.images()));
        let voters = options.voters.keys().copied().collect();
        let quorum = watch::Sender::new(QuorumStatus {
            voters,
            abstention: Some(Abstention::Starting),
            ..QuorumStatus::default()
        });
        let active = watch::Sender::new(None);
        let (local_controller, commands) = LocalController::new(
            options.node_id,
            active.subscribe(),
            quorum.subscribe(),
            Arc::clone(&addresses),
        );
        Self {
            addresses,
            log: Arc::downgrade(&log.files),
            snapshots: Arc::clone(&machine.snapshots),
            identity,
            initial_membership: membership,
            catch_up_target: Mutex::default(),
            lacks_reports: false.into(),
            waited_for_voters: Mutex::default(),
            warnings: LogLimiter::default(),
            changing: tokio::sync::Mutex::default(),
            scrubbing: tokio::sync::Mutex::default(),
            raft: OnceLock::new(),
            raft_thread,
            images: machine.images(),
            quorum,
            local_controller,
            controller_connection: KeptConnection::default(),
            broker: watch::Sender::new(BrokerStatus::default()),
            leaving: watch::Sender::new(false),
            starting: watch::Sender::new(false),
            heartbeat_streams: HeartbeatStreams::default(),
            last_leader: LastLeader::default(),
            graces: Arc::new(Graces::new(options.timings)),
            self_check: Mutex::default(),
            standing: watch::Sender::default(),
            arbiter: Mutex::default(),
            autopilot: autopilot::AutopilotState::new(),
            clock: ottla_host::ClusterClock::default(),
            evicted: watch::Sender::new(None),
            stop: CancellationToken::new(),
            tasks: TaskTracker::new(),
            calls: TaskTracker::new(),
            way: OnceLock::new(),
            was_blank: log.is_blank() && machine.is_blank() && !witness.get().recovering,
            witness,
            log_writer: log.hurry(),
            closed: Mutex::new(vec![log.stopped(), machine.stopped()]),
            unjoined: Mutex::new(Some(Unjoined { log, machine, active, commands })),
            options,
        }
    }

    pub(crate) fn image(&self) -> Arc<Image> {
        Arc::clone(&self.images.borrow())
    }

    /// The time that calls to other nodes need in addition, for a slow network or a lack of CPU.
    pub(crate) fn slack(&self) -> Duration {
        CALL_ROUND_TRIPS * self.options.network.round_trip() + self.graces.longest(&self.image())
    }

    /// The cluster as this node sees it, if it is the controller.
    pub(crate) fn roster(&self) -> Roster {
        // Heartbeats may be configured to be rare.
        let slack_ms = millis(self.slack() + self.options.timings.broker_heartbeat);
        let brokers = self.image().brokers.values().map(|it| (it.node_id, it.fenced)).collect();
        let voters = self.quorum.borrow().voters.clone();
        Roster { controller: self.options.node_id, voters, brokers, slack_ms }
    }

    pub(crate) fn abstention(&self) -> Option<Abstention> {
        self.quorum.borrow().abstention.clone()
    }

    pub(crate) fn set_abstention(&self, reason: Option<Abstention>) {
        self.quorum.send_if_modified(|status| {
            let changed = status.abstention != reason;
            status.may_campaign = reason.is_none() && self.has_admission_entry();
            status.abstention = reason;
            changed
        });
    }

    /// Whether the log has reached `Witness::admitted_at`.
    pub(crate) fn has_admission_entry(&self) -> bool {
        let last = self.raft.get().and_then(|raft| raft.metrics().borrow_watched().last_log_index);
        last.unwrap_or(0) >= self.witness.get().admitted_at
    }

    /// On the leader: the time since a majority of voters acknowledged it.
    pub(crate) fn quorum_silence(&self) -> Option<Duration> {
        let metrics = self.raft.get()?.metrics();
        let metrics = metrics.borrow_watched();
        match metrics.membership_config.membership().voter_ids().count() {
            1 => Some(Duration::ZERO),
            _ => metrics.last_quorum_acked.map(|at| at.into_inner().elapsed()),
        }
    }

    /// Logs a recurring warning at most once a minute.
    pub(crate) fn warn(&self, message: &str) {
        if self.warnings.admits(message) {
            tracing::warn!("{message}");
        }
    }

    /// Whether this node has data of some cluster, even if it has no metadata.
    pub(crate) fn has_history(&self) -> bool {
        self.options.has_partition_logs || self.identity.cluster().is_some()
    }

    /// Whether this node holds no cluster metadata yet: it is blank, or has initialised itself
    /// and not heard from a leader.
    pub(crate) fn is_newborn(&self) -> bool {
        if !self.was_blank
            || self.has_history()
            || matches!(self.way.get(), Some(Way::Follow { .. }))
        {
            return false;
        }
        self.raft.get().is_none_or(|raft| {
            let last = raft.metrics().borrow_watched().last_log_index;
            last.is_none_or(|last| last == 0)
        })
    }

    pub(crate) fn header(&self, offset: MetadataOffset) -> v1::ResponseHeader {
        v1::ResponseHeader {
            cluster_id: self.options.cluster_id.clone(),
            node_id: self.options.node_id.0,
            metadata_offset: offset.0,
        }
    }

    /// Where the active controller is: on the quorum's leader. `None` if the leader or its
    /// address is unknown.
    pub(crate) fn place_of(&self, leader: Option<NodeId>) -> Option<Place> {
        let leader = leader?;
        if leader == self.options.node_id {
            return Some(Place::Here);
        }
        Some(Place::There(leader, self.addresses.of(leader)?))
    }

    /// Records that this node is no longer part of the cluster. The first reason is kept.
    pub(crate) fn evict(&self, evicted: Evicted) {
        self.evicted.send_if_modified(|known| {
            let first = known.is_none();
            if first {
                *known = Some(evicted);
            }
            first
        });
    }

    /// Runs a step of joining, unless the node is evicted or shuts down first.
    pub(crate) async fn unless_stopped<T>(
        &self,
        step: impl Future<Output = T>,
    ) -> Result<T, MetadataError> {
        let mut evicted = self.evicted.subscribe();
        let done = tokio::select! {
            done = step => Some(done),
            _ = evicted.wait_for(Option::is_some) => None,
            () = self.stop.cancelled() => None,
        };
        match self.evicted.borrow().clone() {
            Some(why) => Err(why.into_error(&self.options)),
            None => done.ok_or(MetadataError::Closed),
        }
    }

    /// This node's image, once it has applied everything up to `offset`. `None` after the
    /// deadline.
    pub(crate) async fn applied(
        &self,
        offset: MetadataOffset,
        deadline: Instant,
    ) -> Option<Arc<Image>> {
        let mut images = self.images.clone();
        let applied = images.wait_for(|image| image.offset >= offset);
        let image = tokio::time::timeout_at(deadline, applied).await.ok()?.ok()?;
        Some(Arc::clone(&image))
    }

    /// Waits until this node has applied what the controller answered, and puts this node into
    /// the response header.
    pub(crate) async fn localize(
        &self,
        header: &mut Option<v1::ResponseHeader>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let offset = MetadataOffset(header.as_ref().map_or(0, |header| header.metadata_offset));
        match self.applied(offset, deadline).await {
            Some(image) => {
                *header = Some(self.header(image.offset));
                Ok(())
            }
            None => {
                let what = "the change is committed, but this node has not applied it in time";
                Err(ApiError::new(ErrorReason::RequestTimedOut, what))
            }
        }
    }

    /// Transfers the quorum's leadership to the voter with the longest log, preferring voters
    /// that respond and are not fenced.
    pub(crate) async fn hand_over(&self, deadline: Instant) {
        let Some(raft) = self.raft.get() else { return };
        let metrics = raft.metrics().borrow_watched().clone();
        let (Some(progress), Some(heard)) = (metrics.replication, metrics.heartbeat) else {
            return;
        };
        let voters: Vec<u64> = metrics.membership_config.membership().voter_ids().collect();
        let other = |id: &u64| *id != self.options.node_id.0 && voters.contains(id);
        let is_up = |id: &u64| {
            heard
                .get(id)
                .and_then(|at| at.as_ref())
                .is_some_and(|at| at.elapsed() <= SILENT_AFTER + self.slack())
        };
        let others = progress.into_iter().filter(|(id, _)| other(id));
        let image = self.image();
        let is_unfenced = |id: &u64| image.brokers.get(&NodeId(*id)).is_some_and(|it| !it.fenced);
        let best = others.max_by_key(|(id, at)| (is_up(id), is_unfenced(id), *at));
        let Some((to, _)) = best else { return };
        if let Err(error) = raft.trigger().transfer_leader(to).await {
            tracing::warn!(%error, "could not hand over the metadata quorum");
            return;
        }
        let mut quorum = self.quorum.subscribe();
        let moved = quorum.wait_for(|s| s.leader.is_some_and(|l| l != self.options.node_id));
        if tokio::time::timeout_at(deadline, moved).await.is_err() {
            tracing::warn!(to, "no other node took over the metadata quorum in time");
        }
    }
}
