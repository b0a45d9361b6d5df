//! `ottla cluster check`: writes, reads and commits through every node.

use crate::connection::Connection;
use anyhow::{Context as _, ensure};
use futures::future::{join_all, try_join_all};

use ottla_cli::output::table;
use ottla_client::{Client, NewTopic, Producer, ProducerOptions, ProducerRecord, v1};
use ottla_proto::{CHECK_PREFIX, GROUPS_TOPIC, check_started_at, coordinator_partition};
use serde_json::{Value, json};
use std::process::ExitCode;
use std::time::{Duration, Instant, UNIX_EPOCH};
use tokio::signal::unix::{SignalKind, signal};
use uuid::Uuid;

/// Write, read and commit through every node. Exits with 1 if any step fails.
///
/// Creates a topic `ottla-check-…` with a partition on each node, writes a record to each with acks=all
/// and reads it back, and commits an offset at every group coordinator. It then deletes the topic and
/// the groups, and those that a killed check left over an hour ago.
///
/// It also connects to each node's Kafka port, on the listener that it uses.
///
/// With access control, the user needs Describe on the cluster, and all operations on topics
/// and groups with that prefix.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla cluster check
  ottla cluster check --timeout 10s --format json")]
pub(crate) struct Check {
    /// Fail if none of the Kafka ports is reachable. By default that is only a warning, because
    /// this machine may not be meant to reach them.
    #[arg(long)]
    require_kafka: bool,

    #[command(flatten)]
    connection: Connection,
}

/// The default number of partitions of the groups' topic, for users who may not describe it.
const COORDINATORS: u32 = 16;

const ABANDONED_SECONDS: u64 = 3_600;
const CONNECT_TIMEOUT: Duration = Duration::from_secs(5);

/// Cluster defaults that would outlast the check, with their feature levels.
const DISABLED: [(&str, u32); 2] = [("remote.storage.enable", 5), ("deletion.protection", 6)];

struct Step {
    name: &'static str,
    node: Option<u64>,
    elapsed: Duration,
    error: Option<String>,
}

impl Step {
    async fn run(
        name: &'static str,
        node: Option<u64>,
        step: impl Future<Output = anyhow::Result<()>>,
    ) -> Self {
        let started = Instant::now();
        let error = step.await.err().map(|error| format!("{error:#}"));
        Self { name, node, elapsed: started.elapsed(), error }
    }

    fn row(&self) -> Vec<String> {
        let node = self.node.map_or_else(|| "all".to_owned(), |node| node.to_string());
        let result = self.error.clone().unwrap_or_else(|| "ok".to_owned());
        vec![self.name.to_owned(), node, format!("{} ms", self.elapsed.as_millis()), result]
    }

    fn json(&self) -> Value {
        let seconds = self.elapsed.as_secs_f64();
        json!({ "step": self.name, "node": self.node, "seconds": seconds, "error": self.error })
    }
}

pub(super) async fn run(Check { connection, require_kafka }: &Check) -> anyhow::Result<ExitCode> {
    let client = connection.client().await?;
    let info = client.admin().cluster_info().await?;
    let now = UNIX_EPOCH.elapsed()?.as_secs();
    let name = format!("{CHECK_PREFIX}{now}-{}", Uuid::new_v4().simple());
    let (mut interrupt, mut terminate) =
        (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let mut steps = vec![Step::run("create", None, create_topic(&client, &name, &info)).await];
    if steps[0].error.is_none() {
        let interrupted = Step::run("write, read and commit", None, async {
            tokio::select! {
            _ = interrupt.recv() => {}
            _ = terminate.recv() => {}
            }
            anyhow::bail!("interrupted")
        });
        tokio::select! {
            done = exercise(&client, &name, &info, connection.timeout) => steps.extend(done),
            step = interrupted => steps.push(step),
        }
        steps.push(
            Step::run(
                "clean up",
                None,
                clean_up(&client, |it| it.starts_with(&name) || is_abandoned(it, now)),
            )
            .await,
        );
    }
    let ports = connect_to_kafka(&info).await;
    if !require_kafka && !ports.is_empty() && ports.iter().all(|it| it.error.is_some()) {
        ottla_cli::failure::warn("no Kafka port is reachable from this machine", connection.format);
    } else {
        steps.extend(ports);
    }
    let has_passed = steps.iter().all(|step| step.error.is_none());
    let text = || table(&["STEP", "NODE", "TIME", "RESULT"], steps.iter().map(Step::row));
    let json =
        || json!({ "passed": has_passed, "steps": Vec::from_iter(steps.iter().map(Step::json)) });
    connection.format.print(text, json)?;
    Ok(if has_passed { ExitCode::SUCCESS } else { ExitCode::FAILURE })
}

async fn connect_to_kafka(info: &v1::GetClusterInfoResponse) -> Vec<Step> {
    let steps = info.nodes.iter().filter(|it| !it.fenced).filter_map(|node| {
        let v1::Endpoint { host, port } =
            node.listeners.iter().find(|it| it.grpc == node.endpoint)?.kafka.as_ref()?;
        // In a container, such an address is meant for the container's host.
        let is_loopback = |host: &str| {
            host == "localhost" || host.parse().is_ok_and(|it: std::net::IpAddr| it.is_loopback())
        };
        (!is_loopback(host) || is_loopback(&node.endpoint.as_ref()?.host)).then(|| {
            Step::run("connect to Kafka", Some(node.node_id), async move {
                let connect = tokio::net::TcpStream::connect((&**host, u16::try_from(*port)?));
                let connected = tokio::time::timeout(CONNECT_TIMEOUT, connect)
                    .await
                    .unwrap_or_else(|it| Err(it.into()));
                connected.map(drop).with_context(|| format!("{host}:{port}"))
            })
        })
    });
    join_all(steps).await
}

fn active_nodes(info: &v1::GetClusterInfoResponse) -> Vec<u64> {
    info.nodes.iter().filter(|it| !it.draining && !it.fenced).map(|it| it.node_id).collect()
}

/// Each node leads one partition.
async fn create_topic(
    client: &Client,
    name: &str,
    info: &v1::GetClusterInfoResponse,
) -> anyhow::Result<()> {
    let nodes = active_nodes(info);
    let replicas =
        |first| nodes.iter().copied().cycle().skip(first).take(nodes.len().min(3)).collect();
    let known = DISABLED.into_iter().filter(|(_, level)| *level <= info.feature_level);
    let configs = known.map(|(option, _)| (option.to_owned(), "false".to_owned())).collect();
    let topic = NewTopic { configs, ..NewTopic::new(name, 0) };
    client.admin().create_assigned_topic(topic, (0..nodes.len()).map(replicas).collect()).await?;
    Ok(())
}

async fn exercise(
    client: &Client,
    topic: &str,
    info: &v1::GetClusterInfoResponse,
    delivery_timeout: Duration,
) -> Vec<Step> {
    let producer =
        Producer::new(client, ProducerOptions { delivery_timeout, ..ProducerOptions::default() });
    let round_trips = info.nodes.iter().filter(|node| !node.draining).map(|node| {
        Step::run("write and read", Some(node.node_id), async {
            let partition = active_nodes(info)
                .iter()
                .position(|id| *id == node.node_id)
                .context("the node is fenced")?;
            round_trip(client, &producer, (topic, partition as u32), node.node_id).await
        })
    });
    let (mut steps, commits) =
        tokio::join!(join_all(round_trips), Step::run("commit", None, commit(client, topic)));
    steps.push(commits);
    steps
}

/// Whether a check that was killed long ago has generated the name.
fn is_abandoned(name: &str, now: u64) -> bool {
    check_started_at(name).is_some_and(|at| now.saturating_sub(at) > ABANDONED_SECONDS)
}

async fn clean_up(client: &Client, is_obsolete: impl Fn(&str) -> bool) -> anyhow::Result<()> {
    let admin = client.admin();
    let groups = async {
        let mut groups = admin.reachable_groups().await?.found;
        groups.retain(|it| is_obsolete(&it.group));
        try_join_all(groups.iter().map(|it| admin.delete_group(&it.group))).await
    }
    .await;
    for topic in admin.list_topics().await?.iter().filter(|it| is_obsolete(&it.name)) {
        delete_topic(client, &topic.name).await?;
    }
    Ok(groups.map(drop)?)
}

async fn delete_topic(client: &Client, name: &str) -> Result<(), ottla_client::ClientError> {
    let purge = v1::PurgeTopicRequest { name: name.to_owned(), ..Default::default() };
    match client.admin().purge_topic(purge).await {
        Err(error) if error.is(v1::ErrorReason::FeatureLevelTooLow) => {
            client.admin().delete_topic(name).await
        }
        purged => purged,
    }
}

async fn round_trip(
    client: &Client,
    producer: &Producer,
    (topic, partition): (&str, u32),
    node: u64,
) -> anyhow::Result<()> {
    let value = format!("node {node}");
    let record = ProducerRecord {
        partition: Some(partition),
        ..ProducerRecord::keyed("check", value.clone())
    };
    producer.topic(topic).await?.send(record).await?.await.context("the write failed")?;
    let format = v1::PayloadFormat::Records.into();
    let fetch =
        v1::FetchRequest { topic: topic.to_owned(), partition, format, ..Default::default() };
    let response = client.fetch_raw(&fetch).await.context("the read failed")?;
    let leader = response.header.unwrap_or_default().node_id;
    ensure!(leader == node, "node {leader} has taken over its partition");
    let read = match response.payload {
        Some(v1::fetch_response::Payload::Records(mut set)) => {
            set.records.pop().and_then(|it| it.value)
        }
        _ => None,
    };
    ensure!(read.is_some_and(|read| read == value), "the read did not return the record");
    Ok(())
}

/// Commits with one group for each partition of the groups' topic.
async fn commit(client: &Client, topic: &str) -> anyhow::Result<()> {
    let admin = &client.admin();
    let described = admin.list_topics().await?.into_iter().find(|it| it.name == GROUPS_TOPIC);
    let partitions = described.map_or(COORDINATORS, |it| it.partitions);
    let groups = (0..partitions).filter_map(|index| {
        (0_u64..)
            .map(|n| format!("{topic}-{n}"))
            .find(|it| coordinator_partition(it, partitions) == index)
    });
    let commits = groups.map(|group| async move {
        let offset = v1::OffsetCommit { topic: topic.to_owned(), ..Default::default() };
        admin.commit_offsets(&group, vec![offset]).await
    });
    Ok(try_join_all(commits).await.map(drop)?)
}
