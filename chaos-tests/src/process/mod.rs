//! Clusters of real `ottla node` processes, on loopback or each on a host of its own.
//!
//! Not its job: the faults (the tests), or whether the records are right afterwards
//! (`checker`).

mod degraded;
mod files;
mod node;
mod place;
mod ports;
pub mod world;

pub use degraded::Degraded;
pub use files::{finished_segments, flip_a_bit, read_replica};
pub use node::Node;

use anyhow::{Context as _, bail};
use escargot::format::Message;
use futures::future::join_all;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::v1::group_service_client::GroupServiceClient;
use ottla_proto::v1::log_service_client::LogServiceClient;
use ottla_proto::v1::metadata_service_client::MetadataServiceClient;
use ottla_proto::v1::topic_service_client::TopicServiceClient;
use ottla_proto::v1::transaction_service_client::TransactionServiceClient;
use ottla_proto::{MAX_GRPC_MESSAGE_BYTES, v1};
use place::{Addresses, Ground};
use std::collections::{BTreeSet, HashMap};
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::sync::{Arc, OnceLock};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::timeout;
use tonic::transport::{Channel, Endpoint};
use world::World;

/// Longest wait for any state of a cluster on a busy machine with two cores.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// Pause between two looks at a state that is waited for.
const LOOK_AGAIN: Duration = Duration::from_millis(25);

/// Timeout of a question to a node: one that is stopped or cut off never answers.
const ANSWERS_WITHIN: Duration = Duration::from_secs(2);

/// Replicas of a partition, if there are enough nodes.
const REPLICAS: usize = 3;

/// How cargo builds a program for a test: in the test's own profile, which the directory of
/// the running program names, and with the features of the whole workspace. So `cargo test
/// --workspace` has already built it; with `-p` alone most crates would be built again, with
/// fewer features.
///
/// # Errors
/// The path of the running program is unknown.
pub fn build() -> anyhow::Result<escargot::CargoBuild> {
    let own = std::env::current_exe()?;
    let folders = own.ancestors().skip(1).filter_map(|folder| folder.file_name()?.to_str());
    let profile = match folders.into_iter().find(|name| *name != "deps") {
        Some("debug") | None => "test",
        Some(name) => name,
    };
    let manifest = Path::new(env!("CARGO_MANIFEST_DIR")).join("../Cargo.toml");
    let build = escargot::CargoBuild::new().manifest_path(manifest);
    // Cargo sets them for a test, and `ring` is built anew when they change, with all that uses it.
    let names = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    let of_test =
        names.filter(|name| name.starts_with("CARGO_PKG_") || name == "CARGO_MANIFEST_DIR");
    let build = of_test.fold(build, escargot::CargoBuild::env_remove);
    Ok(build.arg("--workspace").arg("--profile").arg(profile))
}

/// The `ottla` binary: what `OTTLA` names, or one that is built once.
pub fn binary() -> anyhow::Result<&'static Path> {
    static BINARY: OnceLock<Result<PathBuf, String>> = OnceLock::new();
    let built = BINARY.get_or_init(|| {
        if let Some(built) = std::env::var_os("OTTLA") {
            return Ok(built.into());
        }
        build_ottla().map_err(|error| error.to_string())
    });
    match built {
        Ok(path) => Ok(path),
        Err(error) => bail!("cannot build the ottla binary: {error}"),
    }
}

fn build_ottla() -> anyhow::Result<PathBuf> {
    let mut built = None;
    for message in build()?.test("commands").exec()? {
        if let Message::CompilerArtifact(artifact) = message?.decode()?
            && artifact.target.name == "ottla"
            && artifact.executable.is_some()
            && !artifact.profile.test
        {
            built = artifact.executable.map(|path| path.into_owned());
        }
    }
    built.context("cargo has built no `ottla`")
}

/// An option that has every node listen for Kafka's clients, at a port of its own.
pub const KAFKA_LISTEN: &str = "kafka_listen = \"its own\"\n";

/// Stands for that port.
const ITS_OWN: &str = "its own";

/// A cluster of processes. Dropping it kills them and removes their files.
pub struct Cluster {
    nodes: Vec<Node>,
    /// The voters at the beginning.
    voters: Vec<(u64, SocketAddr)>,
    ground: Ground,
    /// Additional lines of every node's configuration.
    options: String,
    /// Nodes that have left the cluster.
    left: BTreeSet<u64>,
    dir: TempDir,
}

impl Cluster {
    /// Formats and starts `count` nodes as a user would, and waits until the cluster is
    /// healthy.
    pub async fn start(count: u64) -> anyhow::Result<Self> {
        Self::start_with(count, "").await
    }

    /// The same with nodes that are only fenced when their process is gone. For tests whose
    /// verdict must not depend on a busy machine, where a node may get no processor for a
    /// second.
    pub async fn start_patient(count: u64) -> anyhow::Result<Self> {
        Self::start_patient_with(count, "").await
    }

    /// The same, with additional lines for every node's configuration.
    pub async fn start_patient_with(count: u64, options: &str) -> anyhow::Result<Self> {
        Self::start_with(count, &(patiently() + options)).await
    }

    /// The same with another binary ([`Node::runs`]).
    pub async fn start_patient_of(binary: &Path, count: u64) -> anyhow::Result<Self> {
        let cluster = Self::begin(Ground::Loopback, count, &patiently(), binary)?;
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    /// The same as [`start`](Self::start), with additional lines for every node's configuration.
    pub async fn start_with(count: u64, options: &str) -> anyhow::Result<Self> {
        let cluster = Self::launch(None, count, options)?;
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    /// Starts each node on a host and a disk of its own.
    pub async fn start_in(world: &Arc<World>, count: u64, options: &str) -> anyhow::Result<Self> {
        let cluster = Self::launch(Some(world), count, options)?;
        cluster.wait_healthy().await?;
        Ok(cluster)
    }

    /// Starts the nodes in a world or on loopback, without waiting for them.
    pub fn launch(world: Option<&Arc<World>>, count: u64, options: &str) -> anyhow::Result<Self> {
        let ground = world.map_or(Ground::Loopback, |world| Ground::World(Arc::clone(world)));
        Self::begin(ground, count, options, binary()?)
    }

    /// Formats and starts the nodes.
    fn begin(ground: Ground, count: u64, options: &str, binary: &Path) -> anyhow::Result<Self> {
        let dir = tempfile::Builder::new().prefix("ottla-process-").tempdir()?;
        let ids: Vec<u64> = (1..=count).collect();
        let addresses = ground.addresses(&ids)?;
        let voters = ids.iter().zip(&addresses).map(|(&id, at)| (id, at.grpc)).collect();
        let (options, left) = (options.to_owned(), BTreeSet::new());
        let mut cluster = Self { nodes: Vec::new(), voters, ground, options, left, dir };
        for (id, addresses) in ids.into_iter().zip(addresses) {
            cluster.add(id, addresses, binary)?;
        }
        Ok(cluster)
    }

    fn add(&mut self, id: u64, at: Addresses, binary: &Path) -> anyhow::Result<()> {
        let dir = self.dir.path().join(format!("node-{id}"));
        let place = self.ground.place(id, at, &dir)?;
        let mut node = Node::create(&dir, id, &self.voters, place, &self.options, binary)?;
        node.format()?;
        node.start()?;
        self.nodes.push(node);
        Ok(())
    }

    /// Formats and starts another node, which only knows the first voters.
    pub fn join(&mut self) -> anyhow::Result<u64> {
        let id = self.nodes.len() as u64 + 1;
        let addresses = self.ground.addresses(&[id])?;
        self.add(id, addresses[0], binary()?)?;
        Ok(id)
    }

    /// Nodes of the cluster, running or not.
    pub fn members(&self) -> impl Iterator<Item = &Node> {
        self.nodes.iter().filter(|node| !self.left.contains(&node.id()))
    }

    /// Marks a node as removed from the cluster. It keeps its place among the nodes.
    pub fn leaves(&mut self, id: u64) {
        self.left.insert(id);
    }

    /// Marks it as part of the cluster again.
    pub fn comes_back(&mut self, id: u64) {
        self.left.remove(&id);
    }

    /// Keeps all files, for people to look at.
    #[must_use]
    pub fn keep(&mut self) -> PathBuf {
        self.dir.disable_cleanup(true);
        self.dir.path().to_owned()
    }

    /// Takes the last node out of this cluster.
    pub fn part(&mut self) -> Option<Node> {
        self.nodes.pop()
    }

    /// Runs `ottla cluster …` against every node, and returns its JSON.
    pub fn operate(&self, args: &[&str]) -> anyhow::Result<serde_json::Value> {
        ottla(&self.bootstrap(), &[&["cluster"], args].concat())
    }

    /// Runs an `ottla` command against every node, and returns its JSON.
    pub fn ottla(&self, args: &[&str]) -> anyhow::Result<serde_json::Value> {
        ottla(&self.bootstrap(), args)
    }

    /// The node with this id.
    pub fn node(&mut self, id: u64) -> &mut Node {
        &mut self.nodes[id as usize - 1]
    }

    /// Every node, in order of ids.
    #[must_use]
    pub fn nodes(&self) -> &[Node] {
        &self.nodes
    }

    /// The directory with all files of the cluster.
    #[must_use]
    pub fn dir(&self) -> &Path {
        self.dir.path()
    }

    /// Every node's address, for `--bootstrap`.
    #[must_use]
    pub fn bootstrap(&self) -> Vec<String> {
        self.members().map(Node::address).collect()
    }

    /// Waits until every node runs and is unfenced, and every partition has all replicas in
    /// sync, as each node itself sees it.
    pub async fn wait_healthy(&self) -> anyhow::Result<()> {
        wait_until("every node reports a healthy cluster", async || {
            for node in self.members() {
                let mut client = ClusterServiceClient::new(node.channel()?);
                let health =
                    client.get_cluster_health(v1::GetClusterHealthRequest {}).await?.into_inner();
                if !health.healthy {
                    bail!("node {}: {health:?}", node.id());
                }
            }
            Ok(())
        })
        .await
        // The logs are deleted with the cluster, and only they say why a node has exited.
        .with_context(|| Vec::from_iter(self.members().map(Node::log_tail)).join("\n"))
    }

    /// Creates a topic on three nodes, or on all if there are fewer, and waits until its
    /// running leaders know of it.
    pub async fn create_topic(
        &self,
        name: &str,
        partitions: u32,
        configs: &[(&str, &str)],
    ) -> anyhow::Result<v1::TopicMetadata> {
        let configs: HashMap<_, _> =
            configs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
        let request = v1::CreateTopicRequest {
            name: name.to_owned(),
            partitions,
            replication_factor: self.nodes.len().min(REPLICAS) as u32,
            configs,
            ..v1::CreateTopicRequest::default()
        };
        let mut client = TopicServiceClient::new(self.nodes[0].channel()?);
        let created = client.create_topic(request).await?.into_inner();
        let offset = created.header.as_ref().map_or(0, |header| header.metadata_offset);
        let topic = created.topic.context("the answer carries the topic")?;
        // A test may ask a leader at once.
        let leaders: BTreeSet<u64> =
            topic.partitions.iter().filter_map(|partition| partition.leader_id).collect();
        // A node that was just killed can be chosen until it is fenced.
        for leader in leaders.into_iter().filter(|id| self.nodes[*id as usize - 1].is_running()) {
            wait_until("the leader knows the topic", async || {
                let view = metadata_of(&self.nodes[leader as usize - 1], name).await?;
                anyhow::ensure!(known(&view) >= offset, "node {leader} does not");
                Ok(())
            })
            .await?;
        }
        Ok(topic)
    }

    /// The topic as the node with the newest metadata sees it; one that was cut off answers
    /// with old metadata.
    pub async fn describe(&self, topic: &str) -> anyhow::Result<v1::TopicMetadata> {
        let running = self.nodes.iter().filter(|node| node.is_running());
        let mut newest: Option<v1::GetMetadataResponse> = None;
        let mut silent = Vec::new();
        for view in join_all(running.map(|node| metadata_of(node, topic))).await {
            match view {
                Ok(view) if newest.as_ref().is_none_or(|seen| known(seen) < known(&view)) => {
                    newest = Some(view);
                }
                Ok(_) => {}
                Err(error) => silent.push(format!("{error:#}")),
            }
        }
        let topics = newest.and_then(|view| view.metadata).unwrap_or_default().topics;
        let found = topics.into_iter().next();
        found.with_context(|| format!("no node knows topic {topic} ({silent:?})"))
    }

    /// Waits until the partition has a running leader that knows of its election, and returns its id.
    pub async fn leader(&self, topic: &str, partition: u32) -> anyhow::Result<u64> {
        let mut found = 0;
        wait_until("the partition has a running leader", async || {
            let leader_of =
                |topic: &v1::TopicMetadata| topic.partitions.get(partition as usize)?.leader_id;
            let leader = leader_of(&self.describe(topic).await?).context("no leader")?;
            let node = &self.nodes[leader as usize - 1];
            if !node.is_running() {
                bail!("leader {leader} is dead and not replaced yet");
            }
            // A leader that the test has made unreachable still counts.
            if let Ok(view) = metadata_of(node, topic).await
                && view.metadata.unwrap_or_default().topics.first().and_then(leader_of)
                    != Some(leader)
            {
                bail!("node {leader} has not applied its election yet");
            }
            found = leader;
            Ok(())
        })
        .await?;
        Ok(found)
    }

    /// A generated gRPC client of one node.
    pub fn log_client(&self, id: u64) -> anyhow::Result<LogServiceClient<Channel>> {
        let channel = self.nodes[id as usize - 1].channel()?;
        Ok(LogServiceClient::new(channel)
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES)
            .max_encoding_message_size(MAX_GRPC_MESSAGE_BYTES))
    }

    /// The same for groups.
    pub fn group_client(&self, id: u64) -> anyhow::Result<GroupServiceClient<Channel>> {
        Ok(GroupServiceClient::new(self.nodes[id as usize - 1].channel()?))
    }

    /// The same for transactions.
    pub fn transaction_client(&self, id: u64) -> anyhow::Result<TransactionServiceClient<Channel>> {
        let channel = self.nodes[id as usize - 1].channel()?;
        Ok(TransactionServiceClient::new(channel))
    }
}

/// Options of nodes that are only fenced when their process is gone.
fn patiently() -> String {
    format!("session_timeout_ms = {}\n", PATIENCE.as_millis())
}

/// Runs an `ottla` command against these nodes, and returns its JSON.
pub fn ottla(bootstrap: &[String], args: &[&str]) -> anyhow::Result<serde_json::Value> {
    let output = std::process::Command::new(binary()?)
        .args(args)
        .args(["--format", "json", "--bootstrap", &bootstrap.join(",")])
        .output()?;
    let shown = String::from_utf8_lossy(&output.stdout);
    let told = String::from_utf8_lossy(&output.stderr);
    anyhow::ensure!(output.status.success(), "ottla {}: {shown}{told}", args.join(" "));
    Ok(serde_json::from_str(&shown)?)
}

/// A topic as one node sees it, if it answers in time.
async fn metadata_of(node: &Node, topic: &str) -> anyhow::Result<v1::GetMetadataResponse> {
    let request = v1::GetMetadataRequest { topics: vec![topic.to_owned()] };
    let mut client = MetadataServiceClient::new(node.channel()?);
    let answer = timeout(ANSWERS_WITHIN, client.get_metadata(request)).await;
    Ok(answer.context("it does not answer")??.into_inner())
}

/// How much metadata a node had applied when it answered.
fn known(view: &v1::GetMetadataResponse) -> u64 {
    view.header.as_ref().map_or(0, |header| header.metadata_offset)
}

/// A channel that connects at its first use, with a deadline on every call.
pub(crate) fn channel(address: &str) -> anyhow::Result<Channel> {
    let endpoint = Endpoint::from_shared(format!("http://{address}"))?
        .connect_timeout(Duration::from_secs(2))
        .timeout(Duration::from_secs(30));
    Ok(endpoint.connect_lazy())
}

/// Waits until `look` succeeds, and otherwise fails with its last error.
pub async fn wait_until(
    what_for: &str,
    mut look: impl AsyncFnMut() -> anyhow::Result<()>,
) -> anyhow::Result<()> {
    let deadline = tokio::time::Instant::now() + PATIENCE;
    let mut again = tokio::time::interval(LOOK_AGAIN);
    loop {
        again.tick().await;
        let Err(not_yet) = look().await else { return Ok(()) };
        if tokio::time::Instant::now() > deadline {
            return Err(not_yet.context(format!("waited {PATIENCE:?} until {what_for}")));
        }
    }
}
