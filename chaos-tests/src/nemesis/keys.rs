//! Starts the key workload on a cluster of real processes.

use super::access::{Connector, KEYS_TOPIC};
use crate::key_workload::{Environment, KeyWorkload, PARTITIONS, client_options};
use crate::process::{Cluster, Node};
use futures::future::try_join_all;
use ottla_client::NewTopic;

const CONFIGS: [(&str, &str); 4] = [
    ("key.index", "true"),
    ("retention.ms", "-1"),
    ("min.insync.replicas", "2"),
    // Small, so that index files are flushed and merged during the run.
    ("segment.bytes", "16384"),
];

pub(super) async fn start(connector: &Connector, cluster: &Cluster) -> anyhow::Result<KeyWorkload> {
    let topic = NewTopic {
        name: KEYS_TOPIC.to_owned(),
        partitions: PARTITIONS,
        replication_factor: 3,
        configs: CONFIGS.map(|(name, value)| (name.to_owned(), value.to_owned())).into(),
        ..NewTopic::default()
    };
    connector.connect().await?.admin().create_topic(topic).await?;
    let clients = try_join_all(client_options().map(|it| connector.connect_with(it))).await?;
    let nodes = cluster.members().map(Node::channel).collect::<Result<Vec<_>, _>>()?;
    let environment = Environment { topic: KEYS_TOPIC, is_compacted: false, log: |_| {} };
    Ok(KeyWorkload::start(environment, &clients, &nodes))
}
