//! Nodes return with old or damaged disks. Nothing deleted returns, and no loss goes unreported.

mod availability;
mod holes;
mod journal_volumes;
mod old_replicas;
mod snapshots;
mod transactions;

use crate::plain;
use crate::queues::client;
use anyhow::{Context as _, ensure};
use ottla_chaos::damage::{Files, read_all, write_all};
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{Client, Election, Producer, ProducerOptions, ProducerRecord};
use ottla_commitlog::vfs::RealVfs;
use ottla_proto::TopicId;
use std::ops::Range;
use std::path::PathBuf;

const TOPIC: &str = "ledger";

fn value(number: u64) -> String {
    format!("record-{number:04}")
}

fn values(numbers: impl IntoIterator<Item = u64>) -> Vec<String> {
    numbers.into_iter().map(value).collect()
}

/// Writes each record in a batch of its own.
async fn write(cluster: &Cluster, numbers: Range<u64>) -> anyhow::Result<()> {
    let producer = client(cluster).await?.producer();
    for value in values(numbers) {
        producer.send_and_wait(TOPIC, ProducerRecord::keyed(value.clone(), value)).await?;
    }
    Ok(())
}

fn consume(cluster: &Cluster, options: &[&str]) -> anyhow::Result<Vec<String>> {
    let args =
        [&["consume", TOPIC, "--from=start", "--isolation=read-committed"], options].concat();
    let output = plain::succeeded(plain::ottla(cluster, &args, b"")?)?;
    Ok(String::from_utf8(output)?.lines().map(str::to_owned).collect())
}

fn read(cluster: &Cluster) -> anyhow::Result<Vec<String>> {
    consume(cluster, &["--until=end"])
}

fn transactional(client: &Client, id: &str) -> Producer {
    Producer::new(
        client,
        ProducerOptions { transactional_id: Some(id.to_owned()), ..Default::default() },
    )
}

fn kill(cluster: &mut Cluster, nodes: &[u64]) -> anyhow::Result<()> {
    // No node may notice that another has died.
    nodes.iter().try_for_each(|id| cluster.node(*id).pause())?;
    nodes.iter().try_for_each(|id| cluster.node(*id).kill())
}

fn start(cluster: &mut Cluster, nodes: &[u64]) -> anyhow::Result<()> {
    nodes.iter().try_for_each(|id| cluster.node(*id).start())
}

/// Moves the topic's first partition, and lets the first replica lead.
async fn assign(cluster: &Cluster, replicas: &[u64]) -> anyhow::Result<()> {
    let admin = client(cluster).await?.admin();
    wait_until("the partition has moved", async || {
        admin.reassign(TOPIC, [(0, replicas.to_vec())].into(), false).await?;
        let now = admin.elect_leader(TOPIC, 0, Election::Preferred).await?.partition;
        ensure!(now.isr == replicas, "{now:?}");
        Ok(())
    })
    .await
}

/// The directory of the topic's first partition on each node.
async fn log_dirs(cluster: &Cluster, name: &str) -> anyhow::Result<Vec<PathBuf>> {
    let topic = TopicId::from_wire(&cluster.describe(name).await?.topic_id).context("an id")?;
    Ok(cluster
        .nodes()
        .iter()
        .map(|node| node.data_dir().join(format!("partitions/{topic}-0")))
        .collect())
}

fn snapshot(cluster: &mut Cluster, stopped: u64) -> std::io::Result<Files> {
    read_all(&RealVfs, &cluster.node(stopped).data_dir())
}

fn restore(cluster: &mut Cluster, stopped: u64, files: &Files) -> std::io::Result<()> {
    std::fs::remove_dir_all(cluster.node(stopped).data_dir())?;
    write_all(&RealVfs, files)
}

async fn until_condition(cluster: &Cluster, name: &str, text: &str) -> anyhow::Result<()> {
    wait_until(name, async || {
        let all = client(cluster).await?.admin().cluster_health().await?.conditions;
        ensure!(all.iter().any(|it| it.name == name && it.message.contains(text)), "{all:?}");
        Ok(())
    })
    .await
}
