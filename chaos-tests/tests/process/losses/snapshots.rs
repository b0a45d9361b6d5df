//! Machines are restored from disk snapshots.

use super::*;
use ottla_chaos::process::binary;
use ottla_proto::GROUPS_TOPIC;

const OPTIONS: &str = "election_wait_ms = 200\n";

/// Follows the procedure of the manual.
fn restore_and_mark(cluster: &mut Cluster, node: u64, files: &Files) -> anyhow::Result<()> {
    restore(cluster, node, files)?;
    let mut command = std::process::Command::new(binary()?);
    command.args(["node", "mark-restored", "--config"]).arg(cluster.node(node).config_file());
    plain::succeeded(command.output()?).map(drop)
}

async fn snapshot_while_running(cluster: &mut Cluster, node: u64) -> anyhow::Result<Files> {
    kill(cluster, &[node])?;
    let files = snapshot(cluster, node)?;
    start(cluster, &[node])?;
    cluster.wait_healthy().await.map(|()| files)
}

async fn create(cluster: &Cluster, topic: &str) -> anyhow::Result<()> {
    let args =
        ["topic", "create", topic, "--partitions=1", "--replication-factor=1", "--if-not-exists"];
    wait_until("the topic exists", async || cluster.ottla(&args).map(drop)).await
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn a_restored_node_and_a_lagging_one_wait_for_the_intact_one() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, OPTIONS).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    write(&cluster, 0..10).await?;
    let old = snapshot_while_running(&mut cluster, 2).await?;
    kill(&mut cluster, &[3])?;
    write(&cluster, 10..30).await?;
    create(&cluster, "later").await?;
    kill(&mut cluster, &[1, 2])?;

    restore_and_mark(&mut cluster, 2, &old)?;
    start(&mut cluster, &[2, 3])?;
    cluster
        .ottla(&["topic", "create", "early", "--replication-factor=1", "--timeout=8s"])
        .expect_err("there is no controller");
    start(&mut cluster, &[1])?;
    cluster.wait_healthy().await?;
    assert_eq!(read(&cluster)?, values(0..30));
    cluster.describe("later").await.map(drop)
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn all_nodes_continue_from_the_newest_of_their_snapshots() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, OPTIONS).await?;
    for topic in [TOPIC, GROUPS_TOPIC] {
        cluster.create_topic(topic, 1, &[]).await?;
    }
    let mut snapshots = Vec::new();
    for (node, first) in [(3, 0), (1, 10), (2, 20)] {
        write(&cluster, first..first + 10).await?;
        consume(&cluster, &["--group=audit", "--max=10"])?;
        snapshots.push((node, snapshot_while_running(&mut cluster, node).await?));
    }
    write(&cluster, 30..40).await?;
    kill(&mut cluster, &[1, 2, 3])?;

    snapshots.iter().try_for_each(|(node, files)| restore_and_mark(&mut cluster, *node, files))?;
    start(&mut cluster, &[1, 2, 3])?;
    cluster.wait_healthy().await?;
    until_condition(&cluster, "DATA_LOST", TOPIC).await?;
    write(&cluster, 40..45).await?;
    assert_eq!(consume(&cluster, &["--group=audit", "--max=5"])?, values(40..45));
    for replicas in [[1, 2, 3], [2, 3, 1], [3, 1, 2]] {
        assign(&cluster, &replicas).await?;
        assert_eq!(read(&cluster)?, values((0..30).chain(40..45)));
    }
    Ok(())
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn two_histories_are_detected_even_if_their_entries_have_equal_ids() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, OPTIONS).await?;
    kill(&mut cluster, &[1, 2, 3])?;
    let old = snapshot(&mut cluster, 3)?;
    start(&mut cluster, &[1, 3])?;
    create(&cluster, "abandoned").await?;
    wait_until("node 1 has applied it", async || cluster.nodes()[0].ready().await).await?;
    kill(&mut cluster, &[1, 3])?;
    restore(&mut cluster, 3, &old)?;
    start(&mut cluster, &[2, 3])?;
    create(&cluster, "kept").await?;

    start(&mut cluster, &[1])?;
    cluster.node(1).ended().await?;
    assert!(cluster.node(1).log()?.contains("METADATA_DIVERGED"));
    create(&cluster, "later").await
}
