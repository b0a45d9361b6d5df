//! The state that operations work on.

use crate::admin::NodeSettings;
use crate::auth::{Authorizer, Principal, Session};
use crate::clients::Clients;
use crate::connection::{Budget, Connection};
use crate::group::{GroupCoordinator, LagHistory, LagMeter};
use crate::log::Partitions;
use crate::metrics::RequestMetrics;
use crate::mirror::CommitOrder;
use crate::quotas::Quotas;
use crate::share::Shares;
use crate::transaction::{Markers, Transactions};
use crate::{Catalog, CatalogWatch, Peers, RequestContext};
use ottla_metadata::image::Image;
use ottla_metadata::{Metadata, Standing};
use ottla_mirror::Mirrors;
use ottla_proto::{ApiError, NodeId, PartitionId, v1};
use ottla_replication::Replicas;
use ottla_tier::Tier;
use ottla_trace::Tracer;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Mutex, Semaphore, watch};
use tokio::time::Instant;

/// How long a request may wait on a stale node: enough to read committed records from its disk.
const STALE_WAIT: Duration = Duration::from_millis(500);

/// The broker of a node. Adapters act on the cluster only through [`call`](Self::call).
pub struct Broker {
    pub(crate) cluster_id: String,
    pub(crate) node_id: NodeId,
    pub(crate) settings: NodeSettings,
    pub(crate) metadata: Metadata,
    pub(crate) standing: watch::Receiver<Standing>,
    pub(crate) replicas: Replicas,
    pub(crate) peers: Arc<dyn Peers>,
    pub(crate) partitions: Partitions,
    pub(crate) key_placement: crate::log::keys::placement::Placement,
    pub(crate) monitors: crate::admin::monitors::Monitors,
    pub(crate) authorizer: Arc<Authorizer>,
    pub(crate) quotas: Arc<Quotas>,
    pub(crate) metrics: Arc<RequestMetrics>,
    pub(crate) clients: Arc<Clients>,
    pub(crate) tracer: Tracer,
    pub(crate) groups: GroupCoordinator,
    pub(crate) lags: LagMeter,
    pub(crate) lag_history: LagHistory,
    pub(crate) transactions: Transactions,
    pub(crate) markers: Markers,
    pub(crate) shares: Shares,
    pub(crate) schemas: crate::schemas::Registry,
    pub(crate) mirrors: Mirrors,
    /// `None` without a bucket.
    pub(crate) tier: Option<Arc<Tier>>,
    pub(crate) mirrored_commits: CommitOrder,
    /// For each coordinator partition, a hash of what it stored in the bucket, and with which key.
    pub(crate) stored_positions: Mutex<BTreeMap<PartitionId, u64>>,
    /// Serializes configuration changes that are derived from the current values.
    pub(crate) config_changes: Mutex<()>,
    /// Limits concurrent metadata snapshots. A large one takes milliseconds, and a burst of
    /// requests would otherwise delay writes.
    pub(crate) snapshots: Semaphore,
    /// The memory of cached fetch sessions.
    pub(crate) fetch_sessions: Budget,
}

impl Broker {
    /// Creates the context for the requests of a client.
    pub fn context(
        &self,
        principal: Arc<Principal>,
        client_id: &str,
        session: Option<&Session>,
        connection: Option<Arc<Connection>>,
    ) -> RequestContext {
        RequestContext {
            quota: self.quotas.account(client_id, principal.quota_name()),
            host: match principal.host() {
                "" => session.map(Session::host),
                host => host.parse().ok(),
            },
            principal,
            authorizer: Arc::clone(&self.authorizer),
            listener: session.map(|session| Arc::clone(&session.listener().name)),
            connection,
            client: None,
            connected_at: None,
        }
    }

    pub fn clients(&self) -> &Arc<Clients> {
        &self.clients
    }

    pub fn authorizer(&self) -> &Arc<Authorizer> {
        &self.authorizer
    }

    pub fn metrics(&self) -> &Arc<RequestMetrics> {
        &self.metrics
    }

    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    pub fn node_id(&self) -> NodeId {
        self.node_id
    }

    /// The active controller, as far as this node knows.
    pub fn controller_id(&self) -> Option<NodeId> {
        self.metadata.quorum().leader
    }

    /// The extension of timeouts while nodes lack CPU, bandwidth or disk speed.
    pub fn slack(&self) -> Duration {
        self.metadata.slack()
    }

    /// Completes once this node's metadata is no longer from before its process started.
    pub async fn until_started(&self) {
        self.until(|standing| *standing != Standing::Starting).await;
    }

    /// Completes when other nodes may have taken over this node's roles without its knowledge.
    pub async fn until_stale(&self) {
        self.until(Standing::is_stale).await;
    }

    async fn until(&self, condition: fn(&Standing) -> bool) {
        // The sender lives as long as `self.metadata`.
        let _ = self.standing.clone().wait_for(condition).await;
    }

    /// Fails with `NOT_LEADER` while this node is cut off or sidelined.
    pub fn check_not_stale(&self) -> Result<(), ApiError> {
        if !self.standing.borrow().is_stale() {
            return Ok(());
        }
        let message = format!("node {} is cut off or impaired; use another node", self.node_id);
        Err(ApiError::new(v1::ErrorReason::NotLeader, message))
    }

    /// Completes when a request should stop waiting, and be sent to another node.
    pub async fn abandon_if_stale(&self) -> ApiError {
        loop {
            self.until_stale().await;
            Box::pin(tokio::time::sleep(STALE_WAIT)).await;
            if let Err(error) = self.check_not_stale() {
                return error;
            }
        }
    }

    pub fn catalog(&self) -> Catalog {
        Catalog(self.metadata.image())
    }

    /// A snapshot with every change committed so far.
    pub async fn current_catalog(&self, deadline: Instant) -> Result<Catalog, ApiError> {
        self.metadata.current_image(deadline).await.map(Catalog)
    }

    /// The log start offset of a partition that this node leads.
    pub fn log_start(&self, topic: &str, partition: u32) -> Option<u64> {
        let id = self.catalog().partition_id(topic, partition)?;
        Some(self.replicas.status(id)?.leading()?.log_start)
    }

    pub fn watch_catalog(&self) -> CatalogWatch {
        let mut images = self.metadata.images();
        images.mark_unchanged();
        CatalogWatch(images)
    }

    /// The time for records' timestamps. A clock that is behind would make them expire early.
    pub fn now_ms(&self) -> i64 {
        self.metadata.clock().now_ms()
    }

    /// The header of a response: this node and its metadata version.
    pub fn header(&self) -> Option<v1::ResponseHeader> {
        Some(v1::ResponseHeader {
            cluster_id: self.cluster_id.clone(),
            node_id: self.node_id.0,
            metadata_offset: self.metadata.image().offset.0,
        })
    }

    /// Describes this node's coordinators that repeatedly fail to load or write their state.
    pub fn stuck_coordinators(&self) -> Vec<String> {
        let (shares, transactions) =
            (&self.shares.router.coordinator, &self.transactions.router.coordinator);
        [self.groups.stuck(), transactions.stuck(), shares.stuck()].concat()
    }

    /// This node's image if `local`, and otherwise one with every change committed so far.
    pub(crate) async fn image(
        &self,
        local: bool,
        deadline: Instant,
    ) -> Result<Arc<Image>, ApiError> {
        if local { Ok(self.metadata.image()) } else { self.metadata.current_image(deadline).await }
    }
}
