//! Executes the runbooks of `docs/recovery.md`.

use crate::plain::{ottla, succeeded};
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, binary, wait_until};
use std::fs;
use std::process::{Command, Output};

const PAGE: &str = include_str!("../../../../docs/recovery.md");

/// The code blocks of one section.
fn runbook(heading: &str) -> Vec<&'static str> {
    let section = PAGE.split("\n## ").find(|it| it.starts_with(heading)).expect("the section");
    section.split("```").filter_map(|block| block.strip_prefix("sh\n")).collect()
}

fn shell(cluster: &Cluster, line: &str) -> anyhow::Result<Output> {
    Ok(Command::new("sh")
        .args(["-c", &format!("ottla() {{ \"$0\" \"$@\"; }}; {line}")])
        .arg(binary()?)
        .current_dir(cluster.dir())
        .env("OTTLA_BOOTSTRAP", cluster.bootstrap().join(","))
        .output()?)
}

/// Runs commands and returns their output. The harness starts the nodes, so that it can stop them.
fn execute(cluster: &mut Cluster, block: &str) -> anyhow::Result<String> {
    let mut printed = Vec::new();
    for line in block.lines() {
        match (1..=4).find(|id| line == format!("ottla node --config node-{id}.toml &")) {
            Some(id) => cluster.node(id).start()?,
            None => printed.extend(succeeded(shell(cluster, line)?).context(line.to_owned())?),
        }
    }
    Ok(String::from_utf8(printed)?)
}

fn fails(cluster: &Cluster, line: &str, reason: &str) -> anyhow::Result<()> {
    let output = shell(cluster, line)?;
    let stderr = String::from_utf8_lossy(&output.stderr);
    ensure!(!output.status.success() && stderr.contains(reason), "{line}: {stderr}");
    Ok(())
}

fn produce(cluster: &Cluster, topic: &str, values: std::ops::Range<u32>) -> anyhow::Result<()> {
    let lines = String::from_iter(values.map(|value| format!("{value}:{value}\n")));
    succeeded(ottla(cluster, &["produce", topic, "--key-separator", ":"], lines.as_bytes())?)
        .map(drop)
}

fn consume(cluster: &mut Cluster, args: &str) -> anyhow::Result<Vec<u32>> {
    let printed = execute(cluster, &format!("ottla consume {args} --from start --until end"))?;
    let mut values = printed.lines().map(str::parse).collect::<Result<Vec<u32>, _>>()?;
    values.sort_unstable();
    Ok(values)
}

/// `ledger` has 200 records, of which the group `billing` has read 100.
async fn cluster_with_data() -> anyhow::Result<Cluster> {
    let mut cluster = Cluster::start(3).await?;
    for node in cluster.nodes() {
        fs::copy(node.config_file(), cluster.dir().join(format!("node-{}.toml", node.id())))?;
    }
    cluster.create_topic("ledger", 3, &[("retention.ms", "987654321")]).await?;
    execute(&mut cluster, "ottla acl add ann read --topic ledger")?;
    produce(&cluster, "ledger", 0..100)?;
    assert_eq!(consume(&mut cluster, "ledger --group billing")?.len(), 100);
    produce(&cluster, "ledger", 100..200)?;
    cluster.wait_healthy().await?;
    Ok(cluster)
}

/// Checks records and group offsets, and that the cluster tolerates the failure of node 1.
async fn check_recovered(cluster: &mut Cluster, topic: &str, records: u32) -> anyhow::Result<()> {
    wait_until("all three nodes vote", async || {
        let mut client = super::ClusterServiceClient::new(cluster.nodes()[0].channel()?);
        let quorum =
            client.describe_quorum(super::v1::DescribeQuorumRequest {}).await?.into_inner();
        let voters = quorum.members.iter().filter(|it| it.voter && it.lag == 0).count();
        ensure!(voters == 3 && !quorum.changing, "{quorum:?}");
        Ok(())
    })
    .await?;
    cluster.node(1).kill()?;
    produce(cluster, topic, records..records + 50)?;
    assert_eq!(consume(cluster, topic)?, Vec::from_iter(0..records + 50));
    let unread = consume(cluster, &format!("{topic} --group billing"))?;
    assert_eq!(unread, Vec::from_iter(100..records + 50));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn one_voter_restores_the_quorum_and_old_voters_are_rejected() -> anyhow::Result<()> {
    let mut cluster = cluster_with_data().await?;
    cluster.join()?;
    wait_until("the learner is ready", async || cluster.nodes()[3].ready().await).await?;
    let recover = "ottla node recover-quorum --config node-1.toml";
    fails(&cluster, recover, "in use")?;
    cluster.node(1).kill()?;
    fails(&cluster, recover, "stop all nodes first")?;
    // The others get ahead of the survivor.
    execute(&mut cluster, "ottla acl add bob read --topic ledger")?;
    (2..=4).try_for_each(|id| cluster.node(id).kill())?;
    execute(&mut cluster, &format!("{recover} --dry-run"))?;
    assert!(!cluster.node(1).data_dir().join("metadata/snapshot").exists());

    let steps = runbook("Recover the quorum");
    let report = execute(&mut cluster, steps[0])?;
    assert!(report.contains("only with blank disks: 2"), "{report}");
    wait_until("the survivor is ready", async || cluster.nodes()[0].ready().await).await?;
    (2..=4).try_for_each(|id| cluster.node(id).start())?;
    for id in [2, 3] {
        let node = cluster.node(id);
        assert!(!node.ended().await?.success());
        assert!(node.log()?.contains("NODE_REMOVED"), "{}", node.log()?);
        fs::remove_dir_all(node.data_dir())?;
    }
    execute(&mut cluster, steps[1])?;
    check_recovered(&mut cluster, "ledger", 200).await
}

/// Stops a cluster in which node 1 lacks the last 100 of 300 records, and removes files everywhere.
async fn cluster_without(files: &str) -> anyhow::Result<Cluster> {
    let mut cluster = cluster_with_data().await?;
    cluster.node(1).stop()?;
    produce(&cluster, "ledger", 200..300)?;
    (2..=3).try_for_each(|id| cluster.node(id).kill())?;
    for id in 1..=3 {
        let dir = cluster.node(id).data_dir();
        files.split(' ').map(|name| dir.join(name)).try_for_each(|path| match path.is_dir() {
            true => fs::remove_dir_all(path),
            false => fs::remove_file(path),
        })?;
        fails(&cluster, &format!("ottla node --config node-{id}.toml --check"), "METADATA_LOST")?;
        cluster.node(id).start()?;
    }
    wait_until("every node reports the loss instead of founding a cluster", async || {
        for node in cluster.nodes() {
            ensure!(node.log()?.contains("METADATA_LOST"), "{}", node.log()?);
        }
        Ok(())
    })
    .await?;
    (1..=3).try_for_each(|id| cluster.node(id).kill())?;
    Ok(cluster)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn catalogs_and_logs_restore_a_cluster_without_metadata() -> anyhow::Result<()> {
    let mut cluster = cluster_without("metadata").await?;
    let recover = "ottla node recover-logs --config node-1.toml";
    fails(&cluster, recover, "node 2 is not accounted for")?;
    fails(&cluster, &format!("{recover} --inventory node-2.toml"), "not a complete inventory")?;
    execute(&mut cluster, &runbook("Recover from the logs").concat())?;
    assert!(execute(&mut cluster, "ottla acl list")?.contains("ann"));
    assert!(cluster.ottla(&["topic", "describe", "ledger"])?.to_string().contains("987654321"));
    check_recovered(&mut cluster, "ledger", 300).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn logs_alone_restore_records_and_group_offsets() -> anyhow::Result<()> {
    let mut cluster = cluster_without("metadata catalog quorum-witness cluster-identity").await?;
    let steps = runbook("Recover from the logs");
    execute(&mut cluster, steps[0])?;
    let (dry_run, rest) = steps[1].split_once('\n').context("a dry run")?;
    let report = execute(&mut cluster, dry_run)?;
    let flags = || report.split_whitespace();
    let offsets = flags().find(|it| it.ends_with("=__consumer_offsets")).context(report.clone())?;
    execute(
        &mut cluster,
        &rest.replace("recover-logs", &format!("recover-logs --name {offsets}")),
    )?;
    for id in flags().filter_map(|flag| flag.strip_suffix("=NAME")) {
        let topic = format!("recovered-{id}");
        if cluster.describe(&topic).await?.partitions.len() == 3 {
            return check_recovered(&mut cluster, &topic, 300).await;
        }
    }
    anyhow::bail!("the topic is missing: {report}")
}
