//! The topic that a load is put on: in a running cluster, or in one started for the purpose.
//!
//! Every other command takes the cluster from `OTTLA_BOOTSTRAP` or a profile, too. These take
//! it from `--bootstrap` alone: a variable that somebody forgot must not fill a cluster in
//! use. There they create a topic and delete it afterwards, unless `--topic` names one.

use super::cluster::LocalCluster;
use super::setting::Setting;
use anyhow::Context as _;
use clap::value_parser;
use ottla_cli::flags::{CONNECTION_OPTIONS, each_once, key_value};
use ottla_client::{Client, ClientOptions, Credentials, HostPort, NewTopic, v1};
use ottla_host::Usage;
use serde_json::{Value, json};
use std::path::Path;
use std::time::Duration;

/// The first feature level that keeps deleted topics. Below it, a node may lack `PurgeTopic`.
const RESTORE_LEVEL: u32 = 6;

/// A restorable topic would take disk space from those that an operator may want back.
async fn delete_permanently(client: &Client, topic: &str) -> anyhow::Result<()> {
    let admin = client.admin();
    if admin.cluster_info().await?.feature_level < RESTORE_LEVEL {
        return Ok(admin.delete_topic(topic).await?);
    }
    Ok(admin
        .purge_topic(v1::PurgeTopicRequest { name: topic.to_owned(), ..Default::default() })
        .await?)
}

/// Flags that select the cluster and topic.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct Target {
    /// Benchmark this cluster instead of starting a local one. OTTLA_BOOTSTRAP and profiles are
    /// ignored.
    // Named otherwise than the flag of other commands, so that profiles do not give it.
    #[arg(id = "cluster", long = "bootstrap", value_name = "HOST:PORT[,…]")]
    #[arg(help_heading = CONNECTION_OPTIONS)]
    bootstrap: Option<String>,

    /// Existing topic in the --bootstrap cluster. It is left unchanged apart from the records
    /// written. Default: a new topic, which is deleted afterwards.
    #[arg(long, value_name = "NAME", requires = "cluster", conflicts_with_all = ["partitions", "replication_factor", "configs"])]
    topic: Option<String>,

    /// Number of nodes in the local cluster.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(1..=5), conflicts_with = "cluster")]
    nodes: u16,

    /// Number of partitions in the new topic.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = value_parser!(u32).range(1..=10_000))]
    partitions: u32,

    /// Number of replicas per partition. Default: 3, or the number of nodes if there are fewer.
    #[arg(long, value_name = "R", value_parser = value_parser!(u32).range(1..))]
    replication_factor: Option<u32>,

    /// Set an option on the new topic, such as durability=memory. May be repeated.
    #[arg(long = "config", value_name = "KEY=VALUE", value_parser = key_value)]
    configs: Vec<(String, String)>,

    #[command(flatten)]
    pub(super) setting: Setting,
}

/// The topic to load, with its cluster.
pub(super) struct Bed {
    pub(super) client: Client,
    pub(super) bootstrap: Vec<HostPort>,
    pub(super) topic: String,
    /// Whether no other program writes to it.
    pub(super) is_own: bool,
    /// Node id and process id of the nodes that this program started.
    pids: Vec<(u64, u32)>,
    described: Value,
}

/// Processor time used so far.
#[derive(Clone, Debug)]
pub(super) struct Processor {
    nodes: Vec<(u64, Duration)>,
    client: Duration,
}

impl Target {
    /// The name of the existing topic to use, if any.
    pub(super) fn existing_topic(&self) -> Option<&str> {
        self.topic.as_deref()
    }

    /// Measures a load on the topic.
    pub(super) async fn on_topic<R>(
        &self,
        load: impl AsyncFnOnce(&Bed) -> anyhow::Result<R>,
    ) -> anyhow::Result<R> {
        let Some(bootstrap) = &self.bootstrap else {
            let run = async |cluster: &mut LocalCluster, _: &Path| {
                load(&self.make_bed(cluster.bootstrap(), cluster.pids()).await?).await
            };
            return self.setting.on_nodes(self.nodes, run).await;
        };
        let bed = self.make_bed(HostPort::parse_list(bootstrap)?, Vec::new()).await?;
        let loaded = load(&bed).await;
        if !bed.is_own {
            return loaded;
        }
        let deleted = delete_permanently(&bed.client, &bed.topic).await;
        let loaded = loaded?;
        deleted.with_context(|| format!("cannot delete the temporary topic {}", bed.topic))?;
        Ok(loaded)
    }

    async fn make_bed(
        &self,
        bootstrap: Vec<HostPort>,
        pids: Vec<(u64, u32)>,
    ) -> anyhow::Result<Bed> {
        let client = Credentials::from_env()?.connect(&bootstrap, ClientOptions::default()).await?;
        let is_own = self.topic.is_none();
        let topic = match &self.topic {
            Some(topic) => topic.clone(),
            None => self.create_topic(&client, &pids).await?,
        };
        let shape = client.admin().describe_topic(&topic).await?.topic.partitions;
        let described = json!({
            "nodes": client.admin().cluster_info().await?.nodes.len(),
            "own_nodes": pids.len(),
            "partitions": shape.len(),
            "replication_factor": shape.first().map_or(0, |partition| partition.replicas.len()),
            "configs": self.configs.iter().cloned().collect::<std::collections::BTreeMap<_, _>>(),
        });
        Ok(Bed { client, bootstrap, topic, is_own, pids, described })
    }

    async fn create_topic(&self, client: &Client, pids: &[(u64, u32)]) -> anyhow::Result<String> {
        let name = format!("ottla-bench-{}", uuid::Uuid::new_v4().simple());
        let own = u32::try_from(pids.len().min(3)).unwrap_or(3);
        let topic = NewTopic {
            name: name.clone(),
            partitions: self.partitions,
            // In a cluster that was not started here, the cluster's default.
            replication_factor: self.replication_factor.unwrap_or(own),
            configs: each_once(self.configs.clone())?,
            validate_only: false,
        };
        client.admin().create_topic(topic).await?;
        Ok(name)
    }
}

impl Bed {
    /// The setup, for the report: nodes, partitions, replicas, options.
    pub(super) fn json(&self) -> Value {
        self.described.clone()
    }

    /// One more connection to the cluster.
    pub(super) async fn another_client(&self) -> anyhow::Result<Client> {
        Ok(Credentials::from_env()?.connect(&self.bootstrap, ClientOptions::default()).await?)
    }

    /// Processor time of the nodes started here, and of this process.
    pub(super) fn processor(&self) -> anyhow::Result<Processor> {
        let node = |(node, pid): &(u64, u32)| Ok((*node, Usage::of(*pid)?.processor));
        Ok(Processor {
            nodes: self.pids.iter().map(node).collect::<anyhow::Result<_>>()?,
            client: Usage::of(std::process::id())?.processor,
        })
    }

    /// Peak memory of each of them.
    pub(super) fn memory(&self) -> anyhow::Result<Value> {
        let peak = |pid| anyhow::Ok(Usage::of(pid)?.peak_bytes);
        let node =
            |(node, pid): &(u64, u32)| Ok(json!({ "node": node, "peak_bytes": peak(*pid)? }));
        Ok(json!({
            "nodes": self.pids.iter().map(node).collect::<anyhow::Result<Vec<_>>>()?,
            "client_peak_bytes": peak(std::process::id())?,
        }))
    }
}

impl Processor {
    /// What was used since an earlier moment.
    pub(super) fn since(&self, earlier: &Self) -> Self {
        let used = |(now, before): (&(u64, Duration), &(u64, Duration))| {
            (now.0, now.1.saturating_sub(before.1))
        };
        Self {
            nodes: self.nodes.iter().zip(&earlier.nodes).map(used).collect(),
            client: self.client.saturating_sub(earlier.client),
        }
    }

    /// Nodes started here, and this process.
    pub(super) fn total(&self) -> Duration {
        self.client + self.nodes.iter().map(|(_, time)| *time).sum::<Duration>()
    }

    /// This process alone.
    pub(super) fn client(&self) -> Duration {
        self.client
    }

    /// In relation to so many bytes of records.
    pub(super) fn json(&self, bytes: u64) -> Value {
        use super::figures::{per_gigabyte, seconds};
        let node =
            |(node, time): &(u64, Duration)| json!({ "node": node, "seconds": seconds(*time) });
        json!({
            "nodes": self.nodes.iter().map(node).collect::<Vec<_>>(),
            "client_seconds": seconds(self.client),
            "seconds": seconds(self.total()),
            "seconds_per_gb": per_gigabyte(self.total(), bytes),
        })
    }
}

/// Peak memory of nodes and client, as text.
pub(super) fn memory_text(memory: &Value) -> String {
    let megabytes = |bytes: &Value| bytes.as_u64().unwrap_or(0) / 1_000_000;
    let nodes = memory["nodes"].as_array().into_iter().flatten();
    let nodes: Vec<String> = nodes
        .map(|node| format!("node {} {} MB", node["node"], megabytes(&node["peak_bytes"])))
        .collect();
    let client = megabytes(&memory["client_peak_bytes"]);
    format!(
        "{}{}client {client} MB (peak)",
        nodes.join(", "),
        if nodes.is_empty() { "" } else { ", " }
    )
}
