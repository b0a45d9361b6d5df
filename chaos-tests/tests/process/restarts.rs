//! `restart-check` before and after a restart: a whole cluster is restarted by its answers
//! alone, under load, and upgraded if it began with another release.

use crate::workload::{Load, WINDOW};
use ottla_chaos::history::{Outcome, sends};
use ottla_chaos::process::{Cluster, Node, PATIENCE, binary, wait_until};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::cluster_service_client::ClusterServiceClient;
use ottla_proto::{MAX_GRPC_MESSAGE_BYTES, v1};
use serde_json::Value;
use std::path::{Path, PathBuf};
use std::time::Duration;
use tokio_util::sync::CancellationToken;

/// Interval at which leaders are checked.
const LOOK_EVERY: Duration = Duration::from_millis(100);

/// Names the `ottla` binary of an older release to begin with. Without it the current one is
/// used.
const OLDER: &str = "OTTLA_OLDER";

/// Values acknowledged between two steps, so that there is load at each step.
const BETWEEN: u64 = 4 * WINDOW as u64;

/// The answer, also if it is "no".
fn check(cluster: &Cluster, args: &[&str]) -> anyhow::Result<(bool, Value)> {
    let args = [&["cluster", "restart-check", "--format", "json"], args].concat();
    let output = crate::plain::ottla(cluster, &args, b"")?;
    let told = serde_json::from_slice(&output.stdout);
    let why = || String::from_utf8_lossy(&output.stderr).into_owned();
    let told = told.map_err(|error| anyhow::anyhow!("{error}: {}", why()))?;
    Ok((output.status.success(), told))
}

/// Waits until the node has everything again, as the command reports.
fn wait_until_back(cluster: &Cluster, node: &str) -> anyhow::Result<()> {
    let patience = format!("{}s", PATIENCE.as_secs());
    let args = ["cluster", "restart-check", node, "--after", "--wait", "--timeout", &patience];
    let output = crate::plain::ottla(cluster, &args, b"")?;
    let told = String::from_utf8_lossy(&output.stdout);
    anyhow::ensure!(output.status.success(), "{told}{}", String::from_utf8_lossy(&output.stderr));
    let last = told.lines().last().unwrap_or_default();
    assert!(last.starts_with(&format!("node {node} is back: ")), "{told}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_cluster_is_restarted_by_what_it_says_of_itself() -> anyhow::Result<()> {
    let older = std::env::var_os(OLDER).map(PathBuf::from);
    let first = older.as_deref().map_or_else(|| binary().map(Path::to_owned), |p| Ok(p.to_owned()));
    let mut cluster = Cluster::start_patient_of(&first?, 3).await?;
    let load = match older {
        Some(_) => Load::start_without_ids(&cluster).await?,
        None => Load::start(&cluster).await?,
    };
    for node in [1, 2, 3] {
        load.acknowledged(BETWEEN).await?;
        let id = node.to_string();
        let (safe, told) = check(&cluster, &[&id])?;
        assert!(safe && told["safe"] == true, "{told}");

        let status = cluster.node(node).end().await?;
        assert!(status.success(), "{status}");
        let other = (node % 3 + 1).to_string();
        wait_until("another restart would cost something", async || {
            let (safe, told) = check(&cluster, &[&other])?;
            let refused = told["without_min_isr"].as_array().is_some_and(|all| !all.is_empty());
            anyhow::ensure!(!safe && refused && told["without_quorum"] == true, "{told}");
            Ok(())
        })
        .await?;
        let (back, told) = check(&cluster, &[&id, "--after"])?;
        assert!(!back, "{told}");

        cluster.node(node).runs(binary()?);
        cluster.node(node).start()?;
        wait_until_back(&cluster, &id)?;
    }
    upgrade(&cluster)?;
    load.acknowledged(BETWEEN).await?;
    for (told, _) in sends(&load.finish(cluster).await?) {
        assert_eq!(told.outcome, Outcome::Ok, "a client was told an error: {told:?}");
    }
    Ok(())
}

/// Asks for partitions without a leader until it is stopped. Returns how often it asked, and
/// those that it found.
async fn leaderless(
    cluster: Vec<tonic::transport::Channel>,
    over: CancellationToken,
) -> (u32, Vec<v1::PartitionRef>) {
    let (mut asked, mut found) = (0, Vec::new());
    let mut turns = tokio::time::interval(LOOK_EVERY);
    while !over.is_cancelled() {
        turns.tick().await;
        for node in &cluster {
            let mut client = ClusterServiceClient::new(node.clone())
                .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES);
            // One of the nodes is being restarted.
            if let Ok(health) = client.get_cluster_health(v1::GetClusterHealthRequest {}).await {
                asked += 1;
                found.extend(health.into_inner().leaderless_partitions);
            }
        }
    }
    (asked, found)
}

/// To open thousands of logs takes a while. A script that follows the answers waits for it,
/// and no partition is ever without a leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn thousands_of_partitions_are_restarted_by_what_is_said() -> anyhow::Result<()> {
    const PARTITIONS: u32 = 5_000;
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic("many", PARTITIONS, &[]).await?;
    cluster.wait_healthy().await?;
    let load = Load::start(&cluster).await?;
    load.acknowledged(BETWEEN).await?;
    let over = CancellationToken::new();
    let channels = cluster.nodes().iter().map(Node::channel).collect::<anyhow::Result<_>>()?;
    let watcher = tokio::spawn(leaderless(channels, over.clone()));
    let patience = format!("{}s", PATIENCE.as_secs());
    for node in [1, 2, 3] {
        let id = node.to_string();
        let safe = ["cluster", "restart-check", &id, "--wait", "--timeout", &patience];
        let output = crate::plain::ottla(&cluster, &safe, b"")?;
        assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stdout));
        assert!(cluster.node(node).end().await?.success());
        cluster.node(node).start()?;
        wait_until_back(&cluster, &id)?;
    }
    over.cancel();
    let (asked, found) = watcher.await?;
    assert!(asked > 10, "asked {asked} times");
    assert!(found.is_empty(), "{} without a leader: {:?}", found.len(), &found[..1]);
    // A node of a debug build with so many partitions may be silent for seconds on two
    // processors, so that writes end in doubt. Nothing acknowledged is lost.
    load.finish(cluster).await.map(drop)
}

/// After all nodes were killed the metadata still has the old leaders. The check must not rely
/// on that while the logs are being opened.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn nothing_is_called_healthy_before_it_is() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic("many", 5_000, &[]).await?;
    cluster.create_topic("t", 1, &[]).await?;
    cluster.wait_healthy().await?;
    for node in 1..=3 {
        cluster.node(node).kill()?;
    }
    for node in 1..=3 {
        cluster.node(node).start()?;
    }
    let health = cluster.nodes()[0].channel()?;
    wait_until("it is said to be healthy", async || {
        let mut client = ClusterServiceClient::new(health.clone())
            .max_decoding_message_size(MAX_GRPC_MESSAGE_BYTES);
        let health = client.get_cluster_health(v1::GetClusterHealthRequest {}).await?.into_inner();
        anyhow::ensure!(health.healthy, "starting: {:?}", health.starting_nodes);
        Ok(())
    })
    .await?;
    for node in cluster.nodes() {
        node.get("/readyz").await?;
    }
    let (back, told) = check(&cluster, &["1", "--after"])?;
    assert!(back, "{told}");
    Ok(())
}

/// Raises the feature level to what the release on all nodes supports, and checks that the
/// cluster reports it.
fn upgrade(cluster: &Cluster) -> anyhow::Result<()> {
    println!("before: {}", cluster.operate(&["features"])?);
    cluster.operate(&["features", "--upgrade"])?;
    let features = cluster.operate(&["features"])?;
    let newest = FeatureLevel::NEWEST.0;
    assert_eq!(features["feature_level"], newest, "{features}");
    Ok(())
}

/// A partition with one replica is named: a restart of its node costs it its leader.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_only_copy_is_a_cost() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(1).await?;
    cluster.create_topic("single", 1, &[]).await?;
    let (safe, told) = check(&cluster, &["1"])?;
    assert!(!safe, "{told}");
    assert_eq!(told["without_leader"], serde_json::json!(["single-0"]));
    assert_eq!(told["without_quorum"], true, "it is the only voter");
    let (back, told) = check(&cluster, &["1", "--after"])?;
    assert!(back, "{told}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_leaves_no_streamed_write_in_doubt() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(1).await?;
    let requests = futures::stream::pending::<v1::ProduceStreamRequest>();
    let mut responses = cluster.log_client(1)?.produce_stream(requests).await?.into_inner();
    let end = async move { responses.message().await.expect_err("the node shuts down") };
    let (exit, status) = tokio::join!(cluster.node(1).end(), end);
    assert!(
        exit?.success() && ottla_proto::ApiError::from_status(&status).is_drained(),
        "{status}"
    );
    Ok(())
}
