//! What a development cluster looks like on disk, so that a second start finds
//! it as the first one left it.
//!
//! ```text
//! DIR/cluster.json       cluster id and ports
//! DIR/dev.lock           held while `ottla dev` runs
//! DIR/certs/             with --secure: ca.pem, and what the nodes show
//! DIR/admin.password     with --secure
//! DIR/profiles.toml      with --secure: how commands log in
//! DIR/bucket/            the object store of tiered topics
//! DIR/node-1/ottla.toml  configuration, written at every start
//! DIR/node-1/ottla.log   what the node has logged, all runs
//! DIR/node-1/data/       the node's data directory
//! ```

use super::Exposure;
use anyhow::{Context, bail};
use serde::{Deserialize, Serialize};
use std::collections::BTreeMap;
use std::fs::{self, File, TryLockError};
use std::path::{Path, PathBuf};

/// Shorter than the default, in milliseconds: usually all nodes of a development cluster stop
/// together, and no other node can take leaderships over.
const SHUTDOWN_TIMEOUT_MS: u64 = 2_000;

/// One node of a development cluster.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct NodePlan {
    /// Counted from 1.
    pub node_id: u64,
    /// 0 until ports are chosen.
    pub grpc_port: u16,
    /// 0 until ports are chosen.
    pub http_port: u16,
    /// 0 until ports are chosen.
    #[serde(default)]
    pub kafka_port: u16,
    /// 0 until ports are chosen.
    #[serde(default)]
    pub rest_port: u16,
}

impl NodePlan {
    /// Returns the gRPC, HTTP, Kafka and REST ports that the node has by default.
    pub(super) fn standard_ports(&self) -> [u16; 4] {
        let index = self.node_id.saturating_sub(1) as u16;
        [7401, 7501, 9092, 7601].map(|first| index.saturating_add(first))
    }

    /// The address for clients.
    pub fn grpc(&self) -> String {
        format!("127.0.0.1:{}", self.grpc_port)
    }

    /// The address for probes and `/metrics`.
    pub fn http(&self) -> String {
        format!("127.0.0.1:{}", self.http_port)
    }

    /// The address for Kafka's clients.
    pub fn kafka(&self) -> String {
        format!("127.0.0.1:{}", self.kafka_port)
    }

    /// The address of the REST API.
    pub fn rest(&self) -> String {
        format!("127.0.0.1:{}", self.rest_port)
    }
}

/// A development cluster, as stored in `cluster.json`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct Plan {
    /// As in `meta.properties`.
    pub cluster_id: String,
    /// By id.
    pub nodes: Vec<NodePlan>,
    /// Whether it has TLS and access control.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub secure: bool,
    /// Not stored, so that each run listens only on loopback unless it is told otherwise.
    #[serde(skip)]
    pub exposure: Option<Exposure>,
}

impl Plan {
    /// A new cluster, without ports yet.
    pub fn new(cluster_id: String, nodes: u16) -> Self {
        let node = |id: u16| NodePlan {
            node_id: id.into(),
            grpc_port: 0,
            http_port: 0,
            kafka_port: 0,
            rest_port: 0,
        };
        Self { cluster_id, nodes: (1..=nodes).map(node).collect(), secure: false, exposure: None }
    }

    /// Returns the gRPC, HTTP, Kafka and REST addresses that applications use.
    pub fn advertised(&self, node: &NodePlan) -> [String; 4] {
        match &self.exposure {
            Some(exposure) => node.standard_ports().map(|port| exposure.advertise(port)),
            None => [node.grpc(), node.http(), node.kafka(), node.rest()],
        }
    }

    /// Every gRPC address on loopback, as `--bootstrap` takes it.
    pub fn bootstrap(&self) -> String {
        self.nodes.iter().map(NodePlan::grpc).collect::<Vec<_>>().join(",")
    }
}

/// The directory of a development cluster, locked.
pub struct Layout {
    dir: PathBuf,
    _lock: File,
}

impl Layout {
    /// Creates the directory if need be, and locks it.
    ///
    /// # Errors
    /// It cannot be written to, or another `ottla dev` has it.
    pub fn open(dir: &Path) -> anyhow::Result<Self> {
        fs::create_dir_all(dir).with_context(|| format!("cannot create {}", dir.display()))?;
        let dir =
            fs::canonicalize(dir).with_context(|| format!("cannot find {}", dir.display()))?;
        let lock = File::create(dir.join("dev.lock"))
            .with_context(|| format!("cannot write to {}", dir.display()))?;
        match lock.try_lock() {
            Ok(()) => Ok(Self { dir, _lock: lock }),
            Err(TryLockError::WouldBlock) => {
                bail!("another `ottla dev` is running in {}; use a different --dir", dir.display())
            }
            Err(TryLockError::Error(error)) => {
                Err(error).with_context(|| format!("cannot lock {}", dir.display()))
            }
        }
    }

    /// Fails if a node of this cluster runs, started by itself.
    ///
    /// # Errors
    /// Names the node.
    pub fn check_stopped(&self, plan: &Plan) -> anyhow::Result<()> {
        for node in &plan.nodes {
            let lock = self.node_dir(node).join("data").join("lock");
            let Ok(file) = File::open(&lock) else { continue };
            if matches!(file.try_lock(), Err(TryLockError::WouldBlock)) {
                bail!(
                    "node {} of {} is already running: stop it first",
                    node.node_id,
                    self.dir.display()
                );
            }
        }
        Ok(())
    }

    /// The directory that is locked.
    pub fn dir(&self) -> &Path {
        &self.dir
    }

    /// The directory with all files of a node.
    pub fn node_dir(&self, node: &NodePlan) -> PathBuf {
        self.dir.join(format!("node-{}", node.node_id))
    }

    /// The path of a node's configuration.
    pub fn config_path(&self, node: &NodePlan) -> PathBuf {
        self.node_dir(node).join("ottla.toml")
    }

    /// The file with the PID of a node.
    pub fn pid_path(&self, node: &NodePlan) -> PathBuf {
        self.node_dir(node).join("pid")
    }

    /// The path of a node's log output.
    pub fn log_path(&self, node: &NodePlan) -> PathBuf {
        self.node_dir(node).join("ottla.log")
    }

    /// The authority's certificate, that of the nodes, and its key, where the cluster is secured.
    pub fn certificates(&self) -> [PathBuf; 3] {
        ["ca.pem", "node.pem", "node.key"].map(|file| self.dir.join("certs").join(file))
    }

    /// The cluster in this directory, if there is one.
    pub fn load(&self) -> anyhow::Result<Option<Plan>> {
        let path = self.dir.join("cluster.json");
        let text = match fs::read_to_string(&path) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(None),
            Err(error) => return Err(error).with_context(|| path.display().to_string()),
        };
        let plan = serde_json::from_str(&text)
            .with_context(|| format!("{} was not written by `ottla dev`", path.display()))?;
        Ok(Some(plan))
    }

    /// Writes all files. The cluster's own file comes last and appears at once, so that a
    /// cluster exists or does not.
    pub fn save(&self, plan: &Plan) -> anyhow::Result<()> {
        for node in &plan.nodes {
            let dir = self.node_dir(node);
            fs::create_dir_all(&dir).with_context(|| format!("cannot create {}", dir.display()))?;
            let path = self.config_path(node);
            fs::write(&path, self.config(plan, node)?)
                .with_context(|| format!("cannot write {}", path.display()))?;
        }
        let (path, new) = (self.dir.join("cluster.json"), self.dir.join("cluster.json.new"));
        fs::write(&new, serde_json::to_string_pretty(plan)?)
            .and_then(|()| fs::rename(&new, &path))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    fn config(&self, plan: &Plan, node: &NodePlan) -> anyhow::Result<String> {
        #[derive(Serialize)]
        struct Config {
            node_id: u64,
            cluster_id: String,
            data_dir: PathBuf,
            listen: String,
            http_listen: String,
            kafka_listen: String,
            rest_listen: String,
            remote_storage_url: String,
            auto_create_topics: bool,
            dev: bool,
            #[serde(skip_serializing_if = "std::ops::Not::not")]
            allow_unauthenticated: bool,
            shutdown_timeout_ms: u64,
            #[serde(flatten)]
            security: BTreeMap<&'static str, String>,
            #[serde(skip_serializing_if = "Vec::is_empty")]
            console_hosts: Vec<String>,
            #[serde(skip_serializing_if = "BTreeMap::is_empty")]
            listeners: BTreeMap<&'static str, BTreeMap<&'static str, String>>,
            voters: BTreeMap<String, String>,
        }
        let [ca, certificate, key] = self.certificates().map(|file| file.display().to_string());
        let security = [
            ("tls", "require".to_owned()),
            ("tls_ca", ca),
            ("tls_certificate", certificate),
            ("tls_key", key),
            ("access_control", "on".to_owned()),
        ];
        let voters = plan.nodes.iter().map(|node| (node.node_id.to_string(), node.grpc()));
        let mut config = Config {
            node_id: node.node_id,
            cluster_id: plan.cluster_id.clone(),
            data_dir: self.node_dir(node).join("data"),
            listen: node.grpc(),
            http_listen: node.http(),
            kafka_listen: node.kafka(),
            rest_listen: node.rest(),
            remote_storage_url: format!("file://{}", self.dir.join("bucket").display()),
            auto_create_topics: true,
            dev: true,
            allow_unauthenticated: plan.exposure.is_some() && !plan.secure,
            shutdown_timeout_ms: SHUTDOWN_TIMEOUT_MS,
            security: if plan.secure { security.into() } else { BTreeMap::new() },
            console_hosts: Vec::new(),
            listeners: BTreeMap::new(),
            voters: voters.collect(),
        };
        if let Some(exposure) = &plan.exposure {
            let [grpc, http, kafka, rest] = node.standard_ports();
            config.http_listen = exposure.listen(http).to_string();
            config.rest_listen = exposure.listen(rest).to_string();
            config.console_hosts.push(exposure.advertise(http));
            let listener = [
                ("listen", exposure.listen(grpc).to_string()),
                ("advertise", exposure.advertise(grpc)),
                ("kafka_listen", exposure.listen(kafka).to_string()),
                ("kafka_advertise", exposure.advertise(kafka)),
            ];
            config.listeners.insert("published", listener.into());
        }
        let header = "# Written by `ottla dev` at every start; changes are lost.\n";
        Ok(header.to_owned() + &toml::to_string(&config)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn three() -> Plan {
        let mut plan = Plan::new("c".to_owned(), 3);
        for (port, node) in (1..).zip(&mut plan.nodes) {
            (node.grpc_port, node.http_port) = (1000 + port, 2000 + port);
            node.kafka_port = 3000 + port;
        }
        plan
    }

    #[test]
    fn a_cluster_is_found_again() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let layout = Layout::open(&dir.path().join("new")).expect("created");
        assert_eq!(layout.load().expect("readable"), None);
        let plan = three();
        layout.save(&plan).expect("written");
        assert_eq!(layout.load().expect("readable"), Some(plan.clone()));
        assert_eq!(plan.bootstrap(), "127.0.0.1:1001,127.0.0.1:1002,127.0.0.1:1003");
    }

    #[test]
    fn one_at_a_time() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let first = Layout::open(dir.path()).expect("free");
        let error = Layout::open(dir.path()).err().expect("taken").to_string();
        assert!(error.contains("--dir"), "{error}");
        drop(first);
        Layout::open(dir.path()).expect("free again");
    }

    /// The written configuration is one that a node accepts.
    #[test]
    fn nodes_understand_their_configuration() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        let layout = Layout::open(dir.path()).expect("free");
        let mut plan = three();
        let path = layout.config_path(&plan.nodes[1]);
        let load = || ottla_node::config::NodeConfig::load(Some(&path), &[]).expect("good");
        plan.secure = true;
        layout.save(&plan).expect("written");
        assert_eq!(load().access_control, ottla_node::config::AccessMode::On);
        plan.secure = false;
        layout.save(&plan).expect("written");
        let config = load();
        assert_eq!(config.access_control, ottla_node::config::AccessMode::Off);
        assert_eq!((config.node_id, config.dev, config.voters.len()), (2, true, 3));
        assert_eq!(config.http_listen.to_string(), "127.0.0.1:2002");
    }

    #[test]
    fn a_foreign_file_is_not_overwritten() {
        let dir = tempfile::tempdir().expect("a temporary directory");
        fs::write(dir.path().join("cluster.json"), "{\"mine\": 1}").expect("written");
        let error = Layout::open(dir.path()).expect("free").load().expect_err("foreign");
        assert!(error.to_string().contains("cluster.json"), "{error}");
    }
}
