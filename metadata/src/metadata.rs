//! The handle through which the rest of the node uses the metadata.
//!
//! Starting takes two steps, because a node must answer introductions before it may take part
//! in Raft. [`Metadata::open`] reads what is on disk and returns the handle, with services to
//! mount. [`Metadata::join`] introduces a blank node, then starts Raft, the controller's task
//! and the broker's registration.

use crate::active_controller::administration::{self, AdminCall};
use crate::active_controller::client;
use crate::active_controller::service::ControllerRpc;
use crate::context::{Context, Way};
use crate::controller::{
    AlterPartition, IsrProposal, LogSummary, PartitionOutcome, Precondition, ReportLogs,
    ReportOffline,
};
use crate::error::MetadataError;
use crate::health::sidelining::DiskState;
use crate::health::standing::Standing;
use crate::image::Image;
use crate::membership::raft_service::RaftRpc;
use crate::membership::{cluster_check, introduction};
use crate::options::MetadataOptions;
use crate::planner::usage::{UsageReport, has_usage_reports};
use crate::quorum::config::raft_config;
use crate::quorum::incompatible::Incompatible;
use crate::quorum::storage::log_files::LogStoreError;
use crate::quorum::storage::salvage;
use crate::records::FeatureLevel;
use crate::scrub::{self, ScrubReport};
use crate::startup;
use crate::status::{BrokerStatus, QuorumStatus};
use futures::future::BoxFuture;
use ottla_host::DedicatedRuntime;
use ottla_proto::internal::v1::CheckFenceRequest;
use ottla_proto::internal::v1::controller_service_server::ControllerServiceServer;
use ottla_proto::internal::v1::raft_service_server::RaftServiceServer;
use ottla_proto::v1::{ErrorReason, HealthCondition};
use ottla_proto::{ApiError, BrokerEpoch, ClusterIdentity, NodeId, PartitionId};
use std::io;
use std::ops::Range;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Longest wait for the answer to an AlterPartition or a report of offline replicas. The
/// caller retries.
const ALTER_TIMEOUT: Duration = Duration::from_secs(2);

/// Longest wait at shutdown for threads that hold files open.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(10);

/// A node's metadata: cheap to clone, one per node.
///
/// Futures are boxed so that other crates do not compile the controller and Raft again.
#[derive(Clone)]
pub struct Metadata {
    pub(crate) context: Arc<Context>,
}

impl Metadata {
    /// Opens what is on disk and returns the handle, whose services can be mounted at once.
    /// The node takes no part in the quorum before [`join`](Self::join).
    ///
    /// # Errors
    ///
    /// A directory that cannot be used, or options that make no sense.
    pub fn open(options: MetadataOptions) -> BoxFuture<'static, Result<Self, MetadataError>> {
        Box::pin(async move {
            if options.voters.is_empty() {
                return Err(MetadataError::NobodyToJoin { node_id: options.node_id });
            }
            raft_config(&options.cluster_id, options.timings, options.limits)?;
            let (levels, node_id) = (options.levels, options.node_id);
            let (dir, databases) = (options.dir.clone(), Arc::clone(&options.databases));
            let opened = ottla_host::blocking(move || salvage::open(&dir, databases, levels));
            let storage = opened.await.map_err(io::Error::other)?.map_err(|error| match error {
                LogStoreError::Io(error) => match Incompatible::within(&error) {
                    Some(why) => MetadataError::Incompatible { node_id, detail: why.to_string() },
                    None => error.into(),
                },
                error => error.into(),
            })?;
            let raft_thread = DedicatedRuntime::new("raft", 1)?;
            let context = Context::new(options, storage, raft_thread);
            Ok(Self { context: Arc::new(context) })
        })
    }

    /// Joins the quorum. A blank node first introduces itself until it is admitted (see the
    /// module `introduction`). Then Raft, the controller's task and the broker's registration
    /// start. Returns when Raft runs, not when there is a leader.
    ///
    /// Boxed here, so that openraft is compiled with this crate, and not again in each crate
    /// that awaits this.
    ///
    /// # Errors
    ///
    /// `BlankDiskOfKnownVoter` if the quorum refuses this disk, and whatever keeps Raft from
    /// starting.
    pub fn join(&self) -> BoxFuture<'_, Result<(), MetadataError>> {
        Box::pin(async {
            let unjoined = self.context.unjoined.lock().take().ok_or(MetadataError::Closed)?;
            self.pin(self.image().identity).await?;
            let way = if self.context.was_blank { Some(self.introduce().await?) } else { None };
            Box::pin(startup::start(&self.context, unjoined, way)).await
        })
    }

    async fn pin(&self, identity: Option<ClusterIdentity>) -> Result<(), MetadataError> {
        let Some(identity) = identity else { return Ok(()) };
        let pinned = cluster_check::pin(&self.context, identity).await;
        pinned.map_err(|why| why.into_error(&self.context.options))
    }

    async fn introduce(&self) -> Result<Way, MetadataError> {
        let way = self.context.unless_stopped(introduction::introduce(&self.context)).await??;
        if let Way::Follow { admitted_at, identity, lost_log } = way {
            self.pin(identity).await?;
            let witness = Arc::clone(&self.context.witness);
            let store = move || {
                witness.store(|it| (it.admitted_at, it.recovering) = (admitted_at, lost_log))
            };
            ottla_host::blocking(store).await.map_err(io::Error::other)??;
        }
        Ok(way)
    }

    /// [`open`](Self::open) and [`join`](Self::join) in one, for a node whose services need
    /// not be mounted in between.
    ///
    /// # Errors
    ///
    /// Those of `open` and `join`.
    pub async fn start(options: MetadataOptions) -> Result<Self, MetadataError> {
        let metadata = Self::open(options).await?;
        metadata.join().await?;
        Ok(metadata)
    }

    /// The Raft service, to be mounted on the node's gRPC port.
    #[must_use]
    pub fn raft_service(&self) -> RaftServiceServer<RaftRpc> {
        RaftRpc::server(Arc::clone(&self.context))
    }

    /// The controller service, to be mounted on the node's gRPC port.
    #[must_use]
    pub fn controller_service(&self) -> ControllerServiceServer<ControllerRpc> {
        ControllerRpc::server(Arc::clone(&self.context))
    }

    /// The image as applied on this node. It may be stale: see
    /// [`current_image`](Self::current_image).
    #[must_use]
    pub fn image(&self) -> Arc<Image> {
        self.context.image()
    }

    /// Every image after it is applied. A slow reader skips some. It misses no change if it
    /// compares each image with the last one it handled (`Delta::between`).
    #[must_use]
    pub fn images(&self) -> watch::Receiver<Arc<Image>> {
        self.context.images.clone()
    }

    /// The quorum as this node sees it now.
    #[must_use]
    pub fn quorum(&self) -> QuorumStatus {
        self.context.quorum.borrow().clone()
    }

    /// The quorum as this node sees it, updated on every change.
    #[must_use]
    pub fn quorum_changes(&self) -> watch::Receiver<QuorumStatus> {
        self.context.quorum.subscribe()
    }

    /// This node's state as a broker, updated on every change.
    #[must_use]
    pub fn broker(&self) -> watch::Receiver<BrokerStatus> {
        self.context.broker.subscribe()
    }

    /// Reads this node's metadata files from disk, repairs any damage, and logs it.
    pub fn scrub(&self) -> BoxFuture<'_, ScrubReport> {
        Box::pin(scrub::run(&self.context))
    }

    /// How far failure detection has backed off for a lack of CPU, bandwidth or disk speed.
    #[must_use]
    pub fn grace(&self) -> Duration {
        self.context.graces.own()
    }

    /// The time that calls to other nodes need in addition, for a slow network or a lack of CPU.
    #[must_use]
    pub fn slack(&self) -> Duration {
        self.context.slack()
    }

    /// How long this node has waited in vain for other voters at its start.
    #[must_use]
    pub fn waited_for_voters(&self) -> Duration {
        *self.context.waited_for_voters.lock()
    }

    /// Whether this node's metadata can be trusted, updated on every change.
    #[must_use]
    pub fn standing(&self) -> watch::Receiver<Standing> {
        self.context.standing.subscribe()
    }

    /// On the controller: the pairs of running nodes of which the first cannot reach the second.
    #[must_use]
    pub fn broken_links(&self) -> Vec<(NodeId, NodeId)> {
        self.context.arbiter.lock().broken_links().collect()
    }

    /// The moves that are unfinished or blocked. Empty unless this node is the controller.
    #[must_use]
    pub fn move_conditions(&self) -> Vec<HealthCondition> {
        self.context.autopilot.conditions.lock().clone()
    }

    /// Sends this node's disk usage to the active controller, unless that may be of an older release.
    pub fn report_usage(&self, report: UsageReport) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            if !has_usage_reports(&self.image()) {
                return Ok(());
            }
            let deadline = Instant::now() + ALTER_TIMEOUT + self.slack();
            client::report_usage(&self.context, self.broker_epoch()?, &Arc::new(report), deadline)
                .await
        })
    }

    /// Tells the controller how this node's worst disk responds.
    pub fn report_disks(&self, state: DiskState) {
        self.context.self_check.lock().disks = state;
    }

    /// Tells the controller whether this node is still opening logs from before its process
    /// started.
    pub fn set_starting(&self, starting: bool) {
        self.context.starting.send_replace(starting);
    }

    /// Has the active controller execute an operator's call, and waits for a controller until
    /// `deadline`. Returns once the result is committed and applied on this node.
    ///
    /// # Errors
    ///
    /// What the controller refuses. CONTROLLER_NOT_AVAILABLE: nothing was done.
    /// REQUEST_TIMED_OUT or LEADERSHIP_LOST: the outcome is unknown.
    pub async fn administer<C: AdminCall>(
        &self,
        call: C,
        deadline: Instant,
    ) -> Result<C::Response, ApiError> {
        self.administer_if(call, None, deadline).await
    }

    /// The same for a call that this node derived from its image.
    ///
    /// # Errors
    ///
    /// As [`administer`](Self::administer), and if the precondition no longer holds.
    pub async fn administer_if<C: AdminCall>(
        &self,
        call: C,
        precondition: Option<Precondition>,
        deadline: Instant,
    ) -> Result<C::Response, ApiError> {
        let answer = self.send(call.into_call(), precondition, deadline).await?;
        let mut response = C::response_of(answer).ok_or_else(administration::unknown_answer)?;
        self.context.localize(C::header(&mut response), deadline).await?;
        Ok(response)
    }

    /// Fences a request like a change of metadata, with its [token](crate::with_fencing_token).
    ///
    /// # Errors
    ///
    /// As [`administer`](Self::administer).
    pub async fn check_fence(
        &self,
        request: CheckFenceRequest,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        if self.image().feature_level < FeatureLevel::FENCING_TOKENS {
            return Ok(());
        }
        self.administer(request, deadline).await.map(drop)
    }

    fn send(
        &self,
        call: administration::Call,
        precondition: Option<Precondition>,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<administration::Answer, ApiError>> {
        Box::pin(async move {
            if self.context.graces.to_request() > 0 {
                // This node just stalled, and the caller may have given up meanwhile. A read-only
                // round trip lets its queued cancellation arrive before anything changes.
                client::read_index(&self.context, deadline).await?;
            }
            client::administer(&self.context, call, precondition, deadline).await
        })
    }

    /// Completes, with the reason, when this node cannot remain part of the cluster as it is.
    /// The node should then stop.
    pub async fn evicted(&self) -> MetadataError {
        let mut evicted = self.context.evicted.subscribe();
        let why = evicted.wait_for(Option::is_some).await.ok().and_then(|why| why.clone());
        match why {
            Some(why) => why.into_error(&self.context.options),
            // The sender lives as long as this handle.
            None => std::future::pending().await,
        }
    }

    /// A linearizable read: the image with everything committed before this call, on whichever
    /// node. It includes every change already confirmed to an operator.
    ///
    /// # Errors
    ///
    /// CONTROLLER_NOT_AVAILABLE if no majority of the quorum answers until `deadline`.
    /// [`image`](Self::image) may be stale then.
    pub fn current_image(&self, deadline: Instant) -> BoxFuture<'_, Result<Arc<Image>, ApiError>> {
        Box::pin(async move {
            let offset = client::read_index(&self.context, deadline).await?;
            self.context.applied(offset, deadline).await.ok_or_else(|| {
                let what =
                    format!("this node has not applied the metadata to offset {offset} in time");
                ApiError::new(ErrorReason::ControllerNotAvailable, what)
            })
        })
    }

    /// Proposes ISRs for partitions that this node leads, under its broker epoch. Returns one
    /// outcome for each, in order.
    ///
    /// # Errors
    ///
    /// What refuses the call as a whole. After an indefinite error the changes may have been
    /// made; the image will show it.
    pub fn alter_partition(
        &self,
        partitions: Vec<IsrProposal>,
    ) -> BoxFuture<'_, Result<Vec<PartitionOutcome>, ApiError>> {
        Box::pin(async move {
            let broker_epoch = self.broker_epoch()?;
            let node_id = self.context.options.node_id;
            let request = AlterPartition { node_id, broker_epoch, partitions };
            let deadline = Instant::now() + ALTER_TIMEOUT + self.slack();
            client::alter_partition(&self.context, request, deadline).await
        })
    }

    /// Tells the controller that the disk under these replicas of this node failed, under its
    /// broker epoch. At most `MAX_OFFLINE_REPLICAS` at a time.
    ///
    /// # Errors
    ///
    /// What refuses the report. After an indefinite error it may have been accepted; repeating
    /// it is harmless.
    pub fn report_offline(
        &self,
        partitions: Vec<PartitionId>,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let broker_epoch = self.broker_epoch()?;
            let node_id = self.context.options.node_id;
            let request = ReportOffline { node_id, broker_epoch, partitions };
            let deadline = Instant::now() + ALTER_TIMEOUT + self.slack();
            client::report_offline(&self.context, request, deadline).await
        })
    }

    /// Describes this node's logs of leaderless partitions to the controller, at most
    /// `MAX_REPORTED_LOGS` at a time.
    ///
    /// # Errors
    ///
    /// The controller rejects the report or does not respond. Repeating it is harmless.
    pub fn report_logs(
        &self,
        logs: Vec<(PartitionId, LogSummary)>,
    ) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let (node_id, broker_epoch) = (self.context.options.node_id, self.broker_epoch()?);
            let request = ReportLogs { node_id, broker_epoch, logs };
            client::report_logs(
                &self.context,
                &request,
                Instant::now() + ALTER_TIMEOUT + self.slack(),
            )
            .await
        })
    }

    /// The time of day, checked against the other nodes' clocks.
    #[must_use]
    pub fn clock(&self) -> &ottla_host::ClusterClock {
        &self.context.clock
    }

    /// Allocates a block of producer ids from the controller. No other node gets the same ids.
    ///
    /// # Errors
    ///
    /// What refuses the call, or that no controller answered until `deadline`.
    pub fn allocate_producer_ids(
        &self,
        deadline: Instant,
    ) -> BoxFuture<'_, Result<Range<i64>, ApiError>> {
        Box::pin(async move {
            let broker_epoch = self.broker_epoch()?;
            client::allocate_producer_ids(&self.context, broker_epoch, deadline).await
        })
    }

    fn broker_epoch(&self) -> Result<BrokerEpoch, ApiError> {
        self.context.broker.borrow().epoch.ok_or_else(|| {
            ApiError::new(ErrorReason::BrokerNotRegistered, "this broker has not registered yet")
        })
    }

    /// Asks the controller for permission to stop, and waits until other nodes lead this
    /// node's partitions. Then transfers the leadership of the quorum, if this node has it.
    ///
    /// # Errors
    ///
    /// REQUEST_TIMED_OUT if permission did not come in time. The node may stop all the same;
    /// the cluster then treats it as failed.
    pub fn controlled_shutdown(&self, within: Duration) -> BoxFuture<'_, Result<(), ApiError>> {
        Box::pin(async move {
            let deadline = Instant::now() + within;
            self.context.leaving.send_replace(true);
            let mut broker = self.context.broker.subscribe();
            let left = if broker.borrow().epoch.is_some() {
                let leave = broker.wait_for(|status| status.may_stop);
                matches!(tokio::time::timeout_at(deadline, leave).await, Ok(Ok(_)))
            } else {
                true
            };
            self.context.hand_over(deadline).await;
            if left {
                return Ok(());
            }
            let what = "the controller did not approve the shutdown in time";
            Err(ApiError::new(ErrorReason::RequestTimedOut, what))
        })
    }

    /// Stops everything and closes all files.
    pub fn shutdown(&self) -> BoxFuture<'_, ()> {
        Box::pin(async move {
            self.context.stop.cancel();
            self.context.log_writer.up();
            // A node that never joined has its files here.
            drop(self.context.unjoined.lock().take());
            // If a call is cancelled while Raft stops, openraft panics in all later ones.
            let callers = [&self.context.calls, &self.context.tasks].map(|tracker| {
                tracker.close();
                tracker.wait()
            });
            if tokio::time::timeout(CLOSE_TIMEOUT, futures::future::join_all(callers))
                .await
                .is_err()
            {
                tracing::warn!("a call to the metadata quorum did not finish in time; aborting it");
            }
            if let Some(raft) = self.context.raft.get()
                && let Err(error) = raft.shutdown().await
            {
                tracing::warn!(%error, "the metadata quorum's Raft task stopped with an error");
            }

            self.context.tasks.wait().await;
            let closed = std::mem::take(&mut *self.context.closed.lock());
            for file in closed {
                if tokio::time::timeout(CLOSE_TIMEOUT, file.wait()).await.is_err() {
                    tracing::warn!("metadata files are still open");
                }
            }
        })
    }
}
