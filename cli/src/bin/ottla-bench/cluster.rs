//! A cluster of node processes to measure and to kill, started like that of `ottla dev` in a
//! directory of its own.

use anyhow::{Context, ensure};
use ottla_cli::local::{Cluster, Layout, NodePlan, Plan, until_healthy};
use ottla_client::{Admin, Client, ClientOptions, Credentials, HostPort, NewTopic, v1};
use std::path::{Path, PathBuf};
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::{Instant, sleep};

/// How often a state is looked at while waiting for it: much more often than any measured
/// time, and still little work.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Longest wait for any state. A cluster that needs longer is broken.
const PATIENCE: Duration = Duration::from_secs(300);

/// How long nodes may take to stop before they are killed.
const STOP_TIMEOUT: Duration = Duration::from_secs(20);

/// The directory of the nodes' files. It is removed afterwards, unless the measurement failed.
pub(super) struct Place {
    dir: PathBuf,
    temporary: Option<TempDir>,
}

impl Place {
    /// Uses an empty directory, or a temporary one.
    pub(super) fn open(given: Option<&Path>) -> anyhow::Result<Self> {
        let Some(dir) = given else {
            let temporary = tempfile::Builder::new().prefix("ottla-bench-").tempdir()?;
            let dir = temporary.path().to_owned();
            return Ok(Self { dir, temporary: Some(temporary) });
        };
        let empty = !dir.exists() || dir.read_dir()?.next().is_none();
        ensure!(empty, "{} is not empty; a new cluster requires an empty --dir", dir.display());
        Ok(Self { dir: dir.to_owned(), temporary: None })
    }

    pub(super) fn dir(&self) -> &Path {
        &self.dir
    }

    /// To be called when the nodes are stopped.
    pub(super) fn leave<T>(self, measured: anyhow::Result<T>) -> anyhow::Result<T> {
        let dir = self.dir;
        match measured {
            Ok(measured) => {
                // A temporary directory removes itself.
                if self.temporary.is_none() {
                    std::fs::remove_dir_all(&dir)
                        .with_context(|| format!("cannot remove {}", dir.display()))?;
                }
                Ok(measured)
            }
            Err(error) => {
                self.temporary.map(TempDir::keep);
                Err(error.context(format!("the nodes' logs are in {}", dir.display())))
            }
        }
    }
}

/// The nodes' processes, which end when this is dropped.
pub(super) struct LocalCluster {
    cluster: Cluster,
    pub(super) client: Client,
}

/// The state of the partitions, as all nodes that answered report it at one moment.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Seen {
    /// Nodes that did not answer.
    pub(super) silent: usize,
    /// Partitions whose leader would accept an acks=all write.
    pub(super) accepting: u32,
    /// Partitions with a living leader, as the node that knows of the fewest reports it.
    pub(super) led: u32,
    /// Replicas that lead or follow.
    pub(super) in_touch: u32,
}

impl LocalCluster {
    /// Starts nodes in an empty directory, on free and waits until the cluster is
    /// healthy.
    pub(super) async fn start(dir: &Path, nodes: u16) -> anyhow::Result<Self> {
        let own = std::env::current_exe().context("cannot locate the current executable")?;
        let program = own.with_file_name("ottla");
        ensure!(program.exists(), "cannot run nodes: {} does not exist", program.display());
        let layout = Layout::open(dir)?;
        let plan = Plan::new(uuid::Uuid::new_v4().to_string(), nodes);
        let mut cluster = Cluster::start(program, layout, plan)?;
        let bootstrap = cluster.plan.bootstrap();
        cluster.wait_for(until_healthy(&bootstrap)).await?;
        let bootstrap = HostPort::parse_list(&bootstrap)?;
        let options = ClientOptions { request_timeout: PATIENCE, ..ClientOptions::default() };
        let client = Credentials::from_env()?.connect(&bootstrap, options).await?;
        Ok(Self { cluster, client })
    }

    /// Creates a topic with three replicas.
    pub(super) async fn create_topic(&self, name: &str, partitions: u32) -> anyhow::Result<()> {
        let topic = NewTopic { replication_factor: 3, ..NewTopic::new(name, partitions) };
        Ok(self.admin().create_topic(topic).await.map(drop)?)
    }

    pub(super) fn admin(&self) -> Admin {
        self.client.admin()
    }

    /// The nodes' addresses.
    pub(super) fn bootstrap(&self) -> Vec<HostPort> {
        HostPort::parse_list(&self.cluster.plan.bootstrap())
            .expect("addresses that were connected to")
    }

    /// Node id and process id of every running node.
    pub(super) fn pids(&self) -> Vec<(u64, u32)> {
        self.cluster.nodes.iter().map(|process| (process.node.node_id, process.pid)).collect()
    }

    /// Kills a node, and returns when.
    pub(super) async fn kill(&mut self, node_id: u64) -> anyhow::Result<Instant> {
        let mut process = self.cluster.remove(node_id)?;
        let killed = Instant::now();
        process.kill().await.with_context(|| format!("cannot kill node {node_id}"))?;
        Ok(killed)
    }

    /// Pauses a node (SIGSTOP), or resumes it.
    pub(super) fn freeze(&self, node_id: u64, frozen: bool) -> anyhow::Result<()> {
        let process = self.cluster.nodes.iter().find(|process| process.node.node_id == node_id);
        let process = process.with_context(|| format!("node {node_id} is not running"))?;
        process.freeze(frozen).with_context(|| format!("cannot signal node {node_id}"))
    }

    /// Stops a node gracefully.
    pub(super) async fn stop_node(&mut self, node_id: u64) -> anyhow::Result<()> {
        let mut process = self.cluster.remove(node_id)?;
        let stopped = process.stop(STOP_TIMEOUT).await;
        ensure!(stopped, "node {node_id} did not stop within {STOP_TIMEOUT:?}");
        Ok(())
    }

    /// Starts a node that was killed or stopped.
    pub(super) fn restart(&mut self, node_id: u64) -> anyhow::Result<()> {
        self.cluster.restart(node_id)
    }

    pub(super) async fn controller(&self) -> anyhow::Result<u64> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            if let Some(node) = self.admin().cluster_info().await?.controller_id
                && self.cluster.nodes.iter().any(|process| process.node.node_id == node)
            {
                return Ok(node);
            }
            ensure!(Instant::now() < deadline, "no controller was elected within {PATIENCE:?}");
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Asks every running node.
    pub(super) async fn look(&self) -> Seen {
        let asked = self.cluster.nodes.iter().map(|process| wire(&process.node)).collect();
        let answers = self.admin().probe(asked).await;
        let running: Vec<u64> =
            self.cluster.nodes.iter().map(|process| process.node.node_id).collect();
        let mut seen = Seen { led: u32::MAX, ..Seen::default() };
        for probe in answers {
            let Ok(info) = probe.answer else {
                seen.silent += 1;
                continue;
            };
            let leaders = info.nodes.iter().filter(|node| running.contains(&node.node_id));
            seen.led = seen.led.min(leaders.map(|node| node.leaders).sum());
            let local = info.local_replicas.unwrap_or_default();
            seen.accepting += local.accepting;
            seen.in_touch += local.leading + local.following;
        }
        seen
    }

    /// Waits for a state, and returns when it was seen.
    pub(super) async fn until(
        &self,
        what: &str,
        wanted: impl Fn(&Seen) -> bool,
    ) -> anyhow::Result<Instant> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let seen = self.look().await;
            if wanted(&seen) {
                return Ok(Instant::now());
            }
            ensure!(
                Instant::now() < deadline,
                "timed out waiting for {what} after {PATIENCE:?}: {seen:?}"
            );
            sleep(LOOK_INTERVAL).await;
        }
    }

    /// Waits until the cluster reports that it is healthy.
    pub(super) async fn until_healthy(&self) -> anyhow::Result<()> {
        until_healthy(&self.cluster.plan.bootstrap()).await
    }

    /// Stops all nodes gracefully.
    pub(super) async fn stop(mut self) {
        self.cluster.stop(STOP_TIMEOUT).await;
    }
}

fn wire(node: &NodePlan) -> v1::ClusterNode {
    let endpoint = v1::Endpoint { host: "127.0.0.1".to_owned(), port: node.grpc_port.into() };
    v1::ClusterNode { node_id: node.node_id, endpoint: Some(endpoint), ..Default::default() }
}
