//! Starts and stops the broker, and runs its background tasks.

use crate::admin::NodeSettings;
use crate::audit::{AuditLog, EventQueue};
use crate::auth::{AccessMode, AuthOptions, Authorizer};
use crate::connection::Budget;
use crate::forward::Router;
use crate::group::{GroupCoordinator, LagMeter, Lags};
use crate::log::Partitions;
use crate::quotas::Quotas;
use crate::share::{self, JobRecords, Shares};
use crate::transaction::{Markers, ProducerIds, Transactions};
use crate::{Broker, Peers, audit_writer, bucket};
use ottla_coordinator::group::consumer::GroupOptions;
use ottla_coordinator::share::ShareCoordinator;
use ottla_coordinator::transaction::{TransactionCoordinator, TransactionOptions};
use ottla_host::Network;
use ottla_metadata::Metadata;
use ottla_mirror::Mirrors;
use ottla_proto::NodeId;
use ottla_proto::internal::v1::MirrorStatus;
use ottla_proto::v1::ListedShareGroup;
use ottla_replication::Replicas;
use ottla_tier::Tier;
use ottla_trace::Tracer;
use parking_lot::Mutex;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::timeout;

/// Well below a scrape's usual ten seconds. After that the previous measurement is shown.
const BACKLOG_TIMEOUT: Duration = Duration::from_secs(3);

pub struct BrokerOptions {
    pub cluster_id: String,
    pub node_id: NodeId,
    pub metadata: Metadata,
    pub replicas: Replicas,
    pub peers: Arc<dyn Peers>,
    /// Reaches other clusters, without this cluster's TLS.
    pub external_network: Arc<dyn Network>,
    pub tier: Option<Arc<Tier>>,
    pub quotas: Arc<Quotas>,
    pub tracer: Tracer,
    pub auth: AuthOptions,
    pub settings: NodeSettings,
    pub groups: GroupOptions,
    pub transactions: TransactionOptions,
    pub max_lag_partitions: usize,
    /// How many batches are decompressed or recompressed concurrently.
    pub decompression_jobs: usize,
    pub fetch_session_bytes: u32,
}

/// The node's handle on its broker. Adapters get only the [`Broker`].
pub struct BrokerRuntime {
    pub broker: Arc<Broker>,
    audit_events: Mutex<Option<EventQueue>>,
    backlog: watch::Sender<Arc<Vec<ListedShareGroup>>>,
}

impl BrokerRuntime {
    /// Starts the coordinators. Must be called within a Tokio runtime.
    #[must_use]
    pub fn start(options: BrokerOptions) -> Self {
        let BrokerOptions { cluster_id, node_id, metadata, replicas, peers, auth, .. } = options;
        let (audit, events) = AuditLog::new(node_id, auth.mode != AccessMode::Off);
        let authorizer = Arc::new(Authorizer::new(auth, metadata.clone(), audit));
        let partitions = Partitions::new(
            node_id,
            metadata.clone(),
            replicas.clone(),
            Arc::clone(&peers),
            options.decompression_jobs,
        );
        let groups = GroupCoordinator::start(replicas.clone(), metadata.clone(), options.groups);
        let markers = Markers {
            node_id,
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            groups: groups.clone(),
            peers: Arc::clone(&peers),
        };
        let ids = Arc::new(ProducerIds::new(metadata.clone()));
        let coordinator = TransactionCoordinator::start(
            replicas.clone(),
            metadata.clone(),
            options.transactions,
            Arc::new(markers.clone()),
            ids.clone(),
        );
        let router = Router { coordinator, metadata: metadata.clone(), peers: Arc::clone(&peers) };
        let transactions = Transactions { router, replicas: replicas.clone(), ids };
        let records = JobRecords::new(partitions.clone(), Arc::clone(&authorizer));
        let coordinator =
            ShareCoordinator::start(replicas.clone(), metadata.clone(), Arc::new(records.clone()));
        let router = Router { coordinator, metadata: metadata.clone(), peers: Arc::clone(&peers) };
        let network = options.external_network;
        let monitors = crate::admin::monitors::Monitors::new(Arc::clone(&network));
        let mirrors = Mirrors::new(node_id, metadata.clone(), replicas.clone(), network);
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        let broker = Arc::new(Broker {
            cluster_id,
            node_id,
            settings: options.settings,
            standing: metadata.standing(),
            authorizer,
            lags: LagMeter::new(groups.clone(), partitions.clone(), options.max_lag_partitions),
            metadata,
            replicas,
            peers,
            partitions,
            quotas: options.quotas,
            metrics: Arc::default(),
            clients: Arc::default(),
            tracer: options.tracer,
            groups,
            lag_history: Default::default(),
            transactions,
            markers,
            shares: Shares {
                router,
                records,
                redrives: Default::default(),
                full: Default::default(),
                followed: Default::default(),
            },
            mirrors,
            tier: options.tier,
            schemas: Default::default(),
            mirrored_commits: Default::default(),
            stored_positions: Default::default(),
            config_changes: Default::default(),
            key_placement: Default::default(),
            monitors,
            snapshots: Semaphore::new((cpus / 2).max(1)),
            fetch_sessions: Budget::new(options.fetch_session_bytes),
        });
        Self { broker, audit_events: Mutex::new(Some(events)), backlog: watch::Sender::default() }
    }

    /// Starts the background tasks, once the node has joined its cluster.
    pub fn spawn_tasks(&self, tasks: &mut JoinSet<()>, records_lag_history: bool) {
        if let Some(events) = self.audit_events.lock().take() {
            // Detached, so that it still writes while the node hands its partitions over.
            tokio::spawn(audit_writer::run(self.broker.partitions.clone(), events));
        }
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { share::retention::run(&broker).await });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { share::full::run(&broker).await });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { broker.schemas.follow(&broker).await });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { broker.mirrors.run(broker.clone()).await });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { crate::admin::deleted::run(&broker).await });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { broker.monitors.run(&broker).await });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move {
            use crate::transaction::{interrupted, orphans};
            tokio::join!(interrupted::run(&broker), orphans::run(&broker));
        });
        let broker = Arc::clone(&self.broker);
        tasks.spawn(async move { crate::log::keys::placement::run(&broker).await });
        if let Some(tier) = self.broker.tier.clone() {
            tasks.spawn(Arc::clone(&tier).run());
            let broker = Arc::clone(&self.broker);
            tasks.spawn(async move { bucket::positions::run(&broker, &tier).await });
        }
        let authorizer = Arc::clone(&self.broker.authorizer);
        tasks.spawn(async move { authorizer.follow_keys().await });
        if records_lag_history {
            let broker = Arc::clone(&self.broker);
            tasks.spawn(async move { broker.lag_history.follow(&broker.lags).await });
        }
    }

    /// Refreshes [`lags`](Self::lags) and [`backlog`](Self::backlog).
    pub async fn measure(&self) {
        let backlog = timeout(BACKLOG_TIMEOUT, share::backlog(&self.broker));
        if let ((), Ok(groups)) = tokio::join!(self.broker.lags.measure(), backlog) {
            self.backlog
                .send_replace(Arc::new(groups.into_iter().filter_map(|one| one.group).collect()));
        }
    }

    pub fn lags(&self) -> watch::Receiver<Arc<Lags>> {
        self.broker.lags.watch()
    }

    pub fn backlog(&self) -> watch::Receiver<Arc<Vec<ListedShareGroup>>> {
        self.backlog.subscribe()
    }

    /// This node's part of each mirror.
    pub fn mirrors(&self) -> Vec<MirrorStatus> {
        self.broker.mirrors.status("")
    }

    pub fn transactions(&self) -> TransactionCoordinator {
        self.broker.transactions.router.coordinator.clone()
    }

    /// Completes the bucket before this node stops. All nodes take part, because those that stop last
    /// have no quorum to commit an upload.
    pub async fn flush_bucket(&self, within: Duration) {
        let Some(tier) = &self.broker.tier else { return };
        // The last check of the bucket may be outdated, so it decides only if no records are at stake.
        let has_uploads = self.broker.metadata.image().topics.values().any(|topic| topic.uploads());
        if !has_uploads && tier.writes_with().is_err() {
            return;
        }
        let flush =
            Box::pin(bucket::flush::flush(&self.broker, tokio::time::Instant::now() + within));
        let mut standing = self.broker.metadata.standing();
        let problem = tokio::select! {
            result = flush => result.map_or_else(|error| Some(error.message), |it| it.incomplete.into_iter().next()),
            _ = standing.wait_for(|it| *it != ottla_metadata::Standing::Connected) => Some("there is no controller".to_owned()),
        };
        if let Some(problem) = problem {
            tracing::warn!(problem, "tiered storage: the bucket may be incomplete at shutdown");
        }
    }

    /// Stops the coordinators. Waiting requests fail.
    pub async fn shutdown(&self) {
        self.broker.shares.router.coordinator.shutdown().await;
        self.broker.transactions.router.coordinator.shutdown().await;
        self.broker.groups.shutdown().await;
    }
}
