//! The parts of a node, and in which order they are opened.

use crate::config::NodeConfig;
use crate::live::InForce;
use crate::ports::{Certificates, Ports};
use crate::telemetry::LogLevels;
use crate::{broker, spans, storage, tiering};
use ottla_broker::quotas::Quotas;
use ottla_broker::{BrokerOptions, BrokerRuntime};
use ottla_commitlog::Shared;
use ottla_commitlog::data_dir::DataDirs;
use ottla_commitlog::vfs::{RealVfs, Vfs};
use ottla_coordinator::transaction::TransactionOptions;
use ottla_grpc_api::GrpcPeers;
use ottla_host::{Network, Tcp};
use ottla_http_api::push::{Egress, Guard};
use ottla_metadata::records::FeatureLevels;
use ottla_metadata::{
    Databases, LogLimits, Metadata, MetadataDir, MetadataOptions, SledDatabases, Timings,
};
use ottla_proto::{IncarnationId, NodeId};
use ottla_replication::{RemoteStorage, Replicas, ReplicasOptions};
use ottla_tier::{Reader, Store, Tier};
use ottla_trace::Exporter;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;
use tracing::{info, warn};

/// The environment of a node: network and disk.
#[derive(Clone)]
pub struct Host {
    /// Connections to and from other processes.
    pub network: Arc<dyn Network>,
    /// The logs of partitions and of the metadata.
    pub disk: Arc<dyn Vfs>,
    /// The applied metadata image, which can be rebuilt.
    pub databases: Arc<dyn Databases>,
    pub metadata_log: LogLimits,
    /// Replaces the store of `remote_storage_url`.
    pub object_store: Option<Arc<dyn Store>>,
    /// Fewer levels make the node behave like an earlier release.
    pub feature_levels: FeatureLevels,
}

impl Default for Host {
    /// The operating system's.
    fn default() -> Self {
        Self {
            network: Arc::new(Tcp::resetting_on_close()),
            disk: Arc::new(RealVfs),
            databases: Arc::new(SledDatabases),
            metadata_log: LogLimits::DEFAULT,
            object_store: None,
            feature_levels: FeatureLevels::SUPPORTED,
        }
    }
}

/// The parts of a node.
pub(crate) struct Node {
    pub(crate) config: NodeConfig,
    pub(crate) data_dirs: Arc<DataDirs>,
    pub(crate) shared: Arc<Shared>,
    pub(crate) metadata: Metadata,
    pub(crate) replicas: Replicas,
    pub(crate) tier: Option<Arc<Tier>>,
    pub(crate) runtime: Arc<BrokerRuntime>,
    pub(crate) peers: Arc<GrpcPeers>,
    pub(crate) quotas: Arc<Quotas>,
    /// The exporter of spans.
    pub(crate) tracing: Option<Exporter>,
    pub(crate) levels: LogLevels,
    /// The options with which the parts were started.
    pub(crate) in_force: InForce,
    pub(crate) certificates: Certificates,
    pub(crate) ports: Ports,
    pub(crate) egress: Egress,
}

impl Node {
    pub(crate) async fn open(
        host: Host,
        config: NodeConfig,
        levels: LogLevels,
    ) -> anyhow::Result<Self> {
        let Host { network, disk, databases, metadata_log, object_store, feature_levels } = host;
        crate::preflight::check_safety(&config)?;
        let certificates = Certificates::open(config.listeners()).await?;
        // Ports first: a second process on the same ports must not touch data.
        let ports = Ports::bind(&config, &*network, &certificates).await?;
        let (external_network, network) =
            (Arc::clone(&network), certificates.to_nodes(&config, network));
        let bucket = tiering::open(&config, object_store)?;
        let tracing = spans::exporter(&config)?;
        let open_segments = storage::allow_many_files();
        let journal_dir = storage::journal_dir(&config, &*disk)?;
        config
            .data_dirs()
            .iter()
            .for_each(|dir| ottla_replication::release_reserve_if_full(&*disk, dir));
        let data_dirs = Arc::new(storage::open(&config)?);
        let previous_broker_epoch = data_dirs.clean_shutdown();
        let directory_id = data_dirs.first().identity().directory_id;
        info!(
            node = config.node_id,
            cluster = config.cluster_id,
            directory = %directory_id,
            clean = previous_broker_epoch.is_some(),
            version = crate::VERSION,
            memory_limit = config.memory_limit_bytes,
            "node starts"
        );
        config.open_ports().iter().for_each(|open| warn!("{open}: see docs/operate/security.md"));
        config.warnings().iter().for_each(|warning| warn!("{warning}"));
        storage::check_file_systems(&config);
        let shared = Shared::new(disk);
        shared.set_open_files(open_segments);
        let advertised = config.advertised();
        let named = config.listeners().into_iter().filter(|listener| !listener.is_default());
        let dir = MetadataDir {
            shared: shared.clone(),
            path: data_dirs.first().metadata_dir(),
            data_dir: data_dirs.first().path().to_owned(),
        };
        let metadata = Metadata::open(MetadataOptions {
            cluster_id: config.cluster_id.clone(),
            node_id: NodeId(config.node_id),
            directory_id,
            incarnation_id: IncarnationId::random(),
            previous_broker_epoch,
            is_restored: ottla_metadata::recovery::is_restored(&dir)?,
            election_wait_ms: config.election_wait_ms,
            dir,
            databases,
            has_partition_logs: !data_dirs.partitions().is_empty(),
            network: Arc::clone(&network),
            voters: voters(&config)?,
            advertised: (advertised.host, advertised.port),
            kafka: config.default_listener().addresses().kafka,
            listeners: named
                .map(|listener| (listener.name.clone(), listener.addresses()))
                .collect(),
            rack: config.rack.clone(),
            levels: feature_levels,
            replace_directory: config.dev,
            timings: timings(&config),
            limits: metadata_log,
        })
        .await?;
        // Options that were set before the last stop apply from the start.
        let in_force = InForce::of(&config, &metadata.image());
        levels.set(&in_force.log_level);
        shared.set_hot_tail(in_force.hot_tail_bytes);
        let quotas = Arc::<Quotas>::default();
        quotas.set(&in_force.client_quotas);
        let tracer = tracing.as_ref().map(Exporter::tracer).unwrap_or_default();
        let replicas = Replicas::start(ReplicasOptions {
            node_id: NodeId(config.node_id),
            cluster_id: config.cluster_id.clone(),
            data_dirs: data_dirs.clone(),
            shared: shared.clone(),
            network: Arc::clone(&network),
            tracer: tracer.clone(),
            cluster: Arc::new(metadata.clone()),
            remote: bucket.clone().map(|bucket| {
                Arc::new(Reader { bucket, metadata: metadata.clone() }) as Arc<dyn RemoteStorage>
            }),
            journal_dir,
            clean_start: previous_broker_epoch.is_some(),
            limits: in_force.limits,
        });
        let identity = (config.cluster_id.clone(), NodeId(config.node_id));
        let tier = bucket.map(|it| Tier::new(it, identity, metadata.clone(), replicas.clone()));
        let peers = Arc::new(GrpcPeers::new(network));
        let guard = Arc::new(Guard::new(&config.push_allow).map_err(anyhow::Error::msg)?);
        let max_timeout_ms = config.transaction_max_timeout_ms;
        let runtime = Arc::new(BrokerRuntime::start(BrokerOptions {
            cluster_id: config.cluster_id.clone(),
            node_id: NodeId(config.node_id),
            metadata: metadata.clone(),
            replicas: replicas.clone(),
            peers: peers.clone(),
            external_network: Arc::clone(&external_network),
            tier: tier.clone(),
            quotas: Arc::clone(&quotas),
            tracer,
            auth: broker::auth(&config)?,
            settings: broker::settings(
                &config,
                voters(&config)?,
                certificates.clone(),
                Arc::clone(&guard),
            ),
            groups: broker::group_options(&config),
            transactions: TransactionOptions { max_timeout_ms, ..TransactionOptions::default() },
            max_lag_partitions: config.max_lag_partitions as usize,
            decompression_jobs: config.decompression_jobs(ottla_host::cpus()),
            fetch_session_bytes: config.fetch_session_bytes(),
        }));
        let broker = Arc::clone(&runtime.broker);
        let egress =
            Egress { broker, network: external_network, guard, own_ports: ports.numbers() };
        Ok(Self {
            config,
            data_dirs,
            shared,
            metadata,
            replicas,
            tier,
            runtime,
            peers,
            quotas,
            tracing,
            levels,
            in_force,
            certificates,
            ports,
            egress,
        })
    }
}

fn voters(config: &NodeConfig) -> anyhow::Result<BTreeMap<NodeId, (String, u16)>> {
    let addresses = config.voter_addresses()?;
    Ok(addresses.into_iter().map(|(id, address)| (id, (address.host, address.port))).collect())
}

fn timings(config: &NodeConfig) -> Timings {
    Timings {
        election_min: Duration::from_millis(config.election_timeout_min_ms),
        election_max: Duration::from_millis(config.election_timeout_max_ms),
        raft_heartbeat: Duration::from_millis(config.raft_heartbeat_ms),
        broker_heartbeat: Duration::from_millis(config.heartbeat_interval_ms),
        broker_session_timeout: Duration::from_millis(config.session_timeout_ms),
    }
}
