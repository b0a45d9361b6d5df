//! A test cluster in one process: three nodes, and two that may be added, with real services
//! on loopback ports and real files.

use crate::image::Image;
use crate::quorum::incompatible::Fact;
use crate::quorum::types::{LogId, Outcome, Proposal};
use crate::records::FeatureLevels;
use crate::{
    LogLimits, Metadata, MetadataDir, MetadataError, MetadataOptions, QuorumStatus, SledDatabases,
    Timings,
};
use openraft::async_runtime::watch::WatchReceiver;
use ottla_commitlog::Shared;
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::v1::{CreateTopicRequest, CreateTopicResponse};
use ottla_proto::{ApiError, BrokerEpoch, DirectoryId, IncarnationId, MetadataOffset, NodeId};
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;
use tempfile::TempDir;
use tokio::net::{TcpListener, TcpSocket};
use tokio::runtime::Runtime;
use tokio::sync::watch;
use tokio::time::Instant;
use tokio_stream::wrappers::TcpListenerStream;

/// Longest wait for anything: far more than a busy machine needs.
pub(crate) const PATIENCE: Duration = Duration::from_secs(20);

/// A running node of a test cluster.
pub(crate) struct Node {
    pub(crate) id: NodeId,
    pub(crate) metadata: Metadata,
    /// The services have their own runtime, so that all their connections can be cut at once,
    /// as if the process had died.
    server: Option<Runtime>,
}

/// The test cluster: its running nodes, and the directories of all.
pub(crate) struct Cluster {
    root: TempDir,
    pub(crate) voters: BTreeMap<NodeId, (String, u16)>,
    /// Address of each node, including those that are not initial voters.
    pub(crate) places: BTreeMap<NodeId, (String, u16)>,
    /// Bound but not listening, so that Linux gives a stopped node's port to no other socket.
    _reserved: Vec<TcpSocket>,
    pub(crate) limits: LogLimits,
    pub(crate) session_timeout: Duration,
    /// Shortest election timeout; the longest is twice that.
    pub(crate) election: Duration,
    pub(crate) nodes: BTreeMap<NodeId, Node>,
    /// Feature levels of the release that nodes are started with.
    pub(crate) levels: FeatureLevels,
}

/// Raft has a thread of its own, which would outlive the test's runtime and spin without it.
impl Drop for Cluster {
    fn drop(&mut self) {
        for node in std::mem::take(&mut self.nodes).into_values() {
            std::thread::spawn(move || {
                let mut builder = tokio::runtime::Builder::new_current_thread();
                builder.enable_all().build().expect("a runtime").block_on(node.metadata.shutdown());
            });
        }
    }
}

/// Waits until `check` holds for the watched value.
pub(crate) async fn until<T: Clone>(
    mut watched: watch::Receiver<T>,
    why: &str,
    check: impl FnMut(&T) -> bool,
) -> T {
    match tokio::time::timeout(PATIENCE, watched.wait_for(check)).await {
        Ok(Ok(value)) => value.clone(),
        Ok(Err(_)) => panic!("the node is gone while waiting for {why}"),
        Err(_) => panic!("gave up waiting for {why}"),
    }
}

impl Cluster {
    /// Addresses for five nodes, none of which runs. The first three are the initial voters.
    pub(crate) async fn new() -> Self {
        let mut places = BTreeMap::new();
        let mut reserved = Vec::new();
        for id in 1..=5 {
            let socket = TcpSocket::new_v4().expect("a socket");
            socket.set_reuseaddr(true).expect("an option");
            socket.bind(([127, 0, 0, 1], 0).into()).expect("a free port");
            let port = socket.local_addr().expect("is bound").port();
            places.insert(NodeId(id), ("127.0.0.1".to_owned(), port));
            reserved.push(socket);
        }
        let root = tempfile::tempdir().expect("a temporary directory");
        Self {
            root,
            voters: places.range(..=NodeId(3)).map(|(id, at)| (*id, at.clone())).collect(),
            places,
            // Elsewhere, the node could not bind it either.
            _reserved: if cfg!(target_os = "linux") { reserved } else { Vec::new() },
            limits: LogLimits::default(),
            session_timeout: Timings::default().broker_session_timeout,
            election: Timings::default().election_min,
            nodes: BTreeMap::new(),
            levels: FeatureLevels::SUPPORTED,
        }
    }

    /// Three nodes that have formed a quorum and are all unfenced.
    pub(crate) async fn formed() -> Self {
        let mut cluster = Self::new().await;
        cluster.start_all().await;
        cluster
    }

    pub(crate) async fn start_all(&mut self) {
        let opened = futures::future::join_all(
            self.voters.keys().map(|id| self.open(*id, self.options(*id))),
        );
        let nodes = opened.await;
        let joins = nodes.iter().map(|node| node.metadata.join());
        for joined in futures::future::join_all(joins).await {
            joined.expect("joins");
        }
        self.nodes.extend(nodes.into_iter().map(|node| (node.id, node)));
        for node in self.nodes.values() {
            until(node.metadata.broker(), "its registration", |broker| !broker.fenced).await;
        }
        for node in self.nodes.values() {
            node.unfenced_here(&Vec::from_iter(self.voters.keys().map(|id| id.0))).await;
        }
    }

    /// Starts a node without waiting for it to join.
    pub(crate) async fn spawn(&mut self, options: MetadataOptions) {
        let node = self.open(options.node_id, options).await;
        let metadata = node.metadata.clone();
        tokio::spawn(async move { metadata.join().await });
        self.nodes.insert(node.id, node);
    }

    /// Stops all nodes, and waits until their files are closed.
    pub(crate) async fn kill_all(&mut self) {
        futures::future::join_all(std::mem::take(&mut self.nodes).into_values().map(Node::stop))
            .await;
        for id in self.places.keys() {
            SledDatabases::released(&self.dir(*id).join("metadata/image.sled")).expect("closes");
        }
    }

    pub(crate) async fn all_vote(&self) {
        for node in self.nodes.values() {
            let votes = |it: &QuorumStatus| it.may_campaign && it.voters.contains(&node.id);
            node.quorum_where(&format!("node {} to vote", node.id), votes).await;
        }
    }

    pub(crate) async fn all_have(&self, topic: &str) {
        for node in self.nodes.values() {
            node.image_where(topic, |image| image.topic_by_name(topic).is_some()).await;
        }
    }

    /// Creates a topic with one replica, and waits until all running nodes have applied that.
    pub(crate) async fn create_everywhere(&self, topic: &str) {
        let name = topic.to_owned();
        let request =
            CreateTopicRequest { name, partitions: 1, replication_factor: 1, ..Default::default() };
        let node = &self.node(self.leader().await).metadata;
        until(node.broker(), "its registration", |broker| !broker.fenced).await;
        node.administer(request, Instant::now() + PATIENCE).await.expect("creates");
        self.all_have(topic).await;
    }

    pub(crate) fn dir(&self, id: NodeId) -> PathBuf {
        self.root.path().join(format!("node-{id}"))
    }

    /// Loses the disk of a stopped node. The directory is moved, not deleted, because sled's
    /// threads may write to it for a moment after it is closed.
    pub(crate) fn lose_disk(&self, id: NodeId) {
        let away = self.root.path().join(format!("lost-{}", uuid::Uuid::new_v4()));
        std::fs::rename(self.dir(id), away).expect("is there");
    }

    /// The options of a node, with the directory id it was formatted with and a new
    /// incarnation.
    pub(crate) fn options(&self, id: NodeId) -> MetadataOptions {
        MetadataOptions {
            network: Arc::new(ottla_host::Tcp::default()),
            cluster_id: "test-cluster".to_owned(),
            node_id: id,
            directory_id: DirectoryId(uuid::Uuid::from_u128(id.0.into())),
            incarnation_id: IncarnationId::random(),
            previous_broker_epoch: None,
            is_restored: false,
            election_wait_ms: 5_000,
            dir: MetadataDir {
                shared: Shared::new(Arc::new(RealVfs)),
                path: self.dir(id).join("metadata"),
                data_dir: self.dir(id),
            },
            databases: Arc::new(SledDatabases),
            voters: self.voters.clone(),
            advertised: self.places[&id].clone(),
            rack: None,
            has_partition_logs: false,
            kafka: None,
            listeners: Default::default(),
            levels: self.levels,
            replace_directory: false,
            timings: Timings { broker_session_timeout: self.session_timeout, ..Timings::default() },
            limits: self.limits,
        }
    }

    /// Opens a node and serves it on its port.
    pub(crate) async fn open(&self, id: NodeId, options: MetadataOptions) -> Node {
        let metadata = Metadata::open(options).await.expect("opens");
        let (host, port) = &self.places[&id];
        let router = tonic::transport::Server::builder()
            .tcp_nodelay(true)
            .add_service(metadata.raft_service())
            .add_service(metadata.controller_service());
        let server = tokio::runtime::Builder::new_multi_thread()
            .worker_threads(1)
            .enable_all()
            .build()
            .expect("a runtime");
        let address = (host.clone(), *port);
        let bound = server.spawn(TcpListener::bind(address)).await.expect("does not panic");
        let incoming = TcpListenerStream::new(bound.expect("its port is free"));
        server.spawn(router.serve_with_incoming(incoming));
        Node { id, metadata, server: Some(server) }
    }

    /// Starts a node with its usual options and joins it to the quorum.
    pub(crate) async fn start(&mut self, id: u64) {
        let options = self.options(NodeId(id));
        self.start_with(options).await.expect("joins");
    }

    pub(crate) async fn start_with(
        &mut self,
        options: MetadataOptions,
    ) -> Result<(), MetadataError> {
        let id = options.node_id;
        let node = self.open(id, options).await;
        if let Err(error) = node.metadata.join().await {
            node.stop().await;
            return Err(error);
        }
        self.nodes.insert(id, node);
        Ok(())
    }

    /// Cuts a node's port, connections and tasks at once, without a shutdown: to the others
    /// this looks like kill -9.
    pub(crate) async fn kill(&mut self, id: NodeId) {
        self.nodes.remove(&id).expect("runs").stop().await;
    }

    /// The leader that a majority of the running nodes agree on.
    pub(crate) async fn leader(&self) -> NodeId {
        let any = self.nodes.values().next().expect("one runs");
        let status = until(any.metadata.quorum_changes(), "a leader", |status| {
            status.leader.is_some_and(|leader| self.nodes.contains_key(&leader))
        });
        status.await.leader.expect("was waited for")
    }

    pub(crate) fn node(&self, id: NodeId) -> &Node {
        &self.nodes[&id]
    }

    /// A running node that does not lead the quorum.
    pub(crate) async fn follower(&self) -> &Node {
        let leader = self.leader().await;
        self.nodes.values().find(|node| node.id != leader).expect("more than one runs")
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        if let Some(server) = self.server.take() {
            server.shutdown_background();
        }
    }
}

impl Node {
    pub(crate) async fn stop(mut self) {
        // The port must be closed before the others probe it.
        let server = self.server.take().expect("runs until it is stopped");
        let close = move || server.shutdown_timeout(PATIENCE);
        tokio::task::spawn_blocking(close).await.expect("closes");
        self.metadata.shutdown().await;
    }

    pub(crate) async fn image_where(
        &self,
        why: &str,
        check: impl Fn(&Image) -> bool,
    ) -> Arc<Image> {
        until(self.metadata.images(), why, |image| check(image)).await
    }

    pub(crate) async fn quorum_where(
        &self,
        why: &str,
        check: impl Fn(&QuorumStatus) -> bool,
    ) -> QuorumStatus {
        until(self.metadata.quorum_changes(), why, check).await
    }

    /// Waits until this node sees these brokers unfenced.
    pub(crate) async fn unfenced_here(&self, nodes: &[u64]) -> Arc<Image> {
        let why = format!("node {} to see {nodes:?} unfenced", self.id);
        self.image_where(&why, |image| nodes.iter().all(|id| image.is_active(NodeId(*id)))).await
    }

    /// Writes a record past the controller, which may be writing too. Returns the offset that
    /// precedes the record, and whether the leader applied it.
    pub(crate) async fn write(
        &self,
        record: impl Fn(MetadataOffset) -> Fact,
    ) -> (MetadataOffset, bool) {
        let raft = self.metadata.context.raft.get().expect("has joined");
        let mut decided_on = self.metadata.image().offset;
        loop {
            let records = vec![record(decided_on)];
            let written = raft.client_write(Proposal { decided_on, history_id: None, records });
            match written.await.map(|response| response.data) {
                Ok(Outcome::Conflict(offset)) => decided_on = offset,
                outcome => return (decided_on, outcome.is_ok()),
            }
        }
    }

    /// Waits until the Raft log of this node begins after entry `index`.
    pub(crate) async fn purged_beyond(&self, index: u64) {
        let raft = self.metadata.context.raft.get().expect("has joined");
        let purged = |m: &openraft::RaftMetrics<_>| {
            m.purged.as_ref().is_some_and(|purged: &LogId| purged.index > index)
        };
        raft.wait(Some(PATIENCE)).metrics(purged, "the log to be purged").await.expect("purges");
    }

    pub(crate) fn last_log_index(&self) -> u64 {
        let raft = self.metadata.context.raft.get().expect("has joined");
        raft.metrics().borrow_watched().last_log_index.expect("is not empty")
    }

    pub(crate) fn epoch(&self) -> BrokerEpoch {
        self.metadata.broker().borrow().epoch.expect("is registered")
    }

    pub(crate) async fn create(&self, name: &str) -> Result<CreateTopicResponse, ApiError> {
        let request = CreateTopicRequest {
            name: name.to_owned(),
            partitions: 3,
            replication_factor: 3,
            ..Default::default()
        };
        self.metadata.administer(request, Instant::now() + PATIENCE).await
    }
}
