//! The cluster heals, balances and finishes operations without an operator.

use crate::network::in_a_world;
use crate::plain::{ottla, succeeded};
use crate::tiering::files;
use crate::workload::{Load, TOPIC, WINDOW};
use anyhow::ensure;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_proto::v1::PartitionMetadata;
use std::collections::BTreeSet;

pub(crate) const MIB: u64 = 1024 * 1024;

pub(crate) fn run(cluster: &Cluster, command: &str) -> anyhow::Result<serde_json::Value> {
    cluster.ottla(&Vec::from_iter(command.split(' ')))
}

async fn until(
    cluster: &Cluster,
    topic: &str,
    test: impl Fn(&[PartitionMetadata]) -> bool,
) -> anyhow::Result<()> {
    wait_until("the partitions have moved", async || {
        let partitions = cluster.describe(topic).await?.partitions;
        ensure!(test(&partitions), "{partitions:?}: {}", cluster.operate(&["autopilot"])?);
        Ok(())
    })
    .await
}

pub(crate) async fn until_prints(
    cluster: &Cluster,
    command: &str,
    expected: &str,
) -> anyhow::Result<()> {
    wait_until(expected, async || {
        let output = ottla(cluster, &Vec::from_iter(command.split(' ')), b"")?;
        let text = String::from_utf8([output.stdout, output.stderr].concat())?;
        ensure!(text.contains(expected), "{text}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_nodes_fill_and_dead_ones_are_replaced() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    let load = Load::start(&cluster).await?;
    cluster.join()?;
    cluster.join()?;
    cluster.wait_healthy().await?;
    let status = run(&cluster, "cluster autopilot --heal-after 1s --balance-after 1s")?;
    assert_eq!(status["mode"], "on");
    until(&cluster, TOPIC, |all| {
        BTreeSet::from_iter(all.iter().map(|it| it.leader_id)).len() == all.len()
            && BTreeSet::from_iter(all.iter().flat_map(|it| &it.isr)).len() == 5
    })
    .await?;

    let controller = cluster.operate(&["info"])?["controller"].as_u64().expect("a controller");
    for dead in [controller, 5] {
        cluster.node(dead).kill()?;
        until(&cluster, TOPIC, |all| {
            all.iter().all(|it| it.isr.len() == 3 && !it.replicas.contains(&dead))
        })
        .await?;
        load.acknowledged(WINDOW as u64).await?;
    }
    run(&cluster, "cluster autopilot off")?;
    cluster.node(controller).start()?;
    cluster.node(5).start()?;
    load.finish(cluster).await.map(drop)
}

/// Returns the node with its only replica.
async fn create_20_mb_topic(cluster: &Cluster) -> anyhow::Result<u64> {
    run(cluster, "topic create t --replication-factor 1")?;
    let lines = format!("{}\n", "x".repeat(100_000)).repeat(200);
    succeeded(ottla(cluster, &["produce", "t", "--compression", "none"], lines.as_bytes())?)?;
    cluster.leader("t", 0).await
}

#[test]
fn a_change_of_replication_factor_waits_for_space_and_survives_a_restart() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let mut cluster = Cluster::start_in(&world, 3, "").await?;
        let target = create_20_mb_topic(&cluster).await? % 3 + 1;

        // Copies leave a tenth of the disk free, which is about 100 MiB.
        let alter = "topic alter t --replication-factor 3";
        cluster.node(target).disk()?.leave(110 * MIB)?;
        until_prints(&cluster, &format!("{alter} --dry-run"), "enough free space").await?;
        let error = run(&cluster, &format!("topic reassign t --partition 0 --replicas {target}"))
            .expect_err("it does not fit");
        assert!(error.to_string().contains("too little free space"), "{error}");
        cluster.node(target).disk()?.free()?;
        until_prints(&cluster, &format!("{alter} --dry-run"), "would have").await?;

        run(&cluster, "cluster config --set reassignment_bytes_per_second=64KiB")?;
        until_prints(&cluster, &format!("{alter} --timeout 1s"), "the cluster keeps trying")
            .await?;
        until_prints(&cluster, "topic reassign t --status", "65536 B/s").await?;
        until_prints(&cluster, "topic list", "1->3").await?;
        until_prints(&cluster, "cluster health", "unfinished `replication-factor` moves").await?;
        cluster.node(target).disk()?.leave(80 * MIB)?;
        until_prints(&cluster, "cluster health", "moves are blocked").await?;

        run(&cluster, "cluster config --unset reassignment_bytes_per_second")?;
        (1..=3).try_for_each(|id| cluster.node(id).kill())?;
        cluster.node(target).disk()?.free()?;
        (1..=3).try_for_each(|id| cluster.node(id).start())?;
        until(&cluster, "t", |all| all[0].isr.len() == 3).await
    })
}

/// The controller does not cancel a person's move, so only the receiver protects its disk.
#[test]
fn a_manual_move_pauses_on_a_nearly_full_disk() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let mut cluster = Cluster::start_in(&world, 3, "").await?;
        let target = create_20_mb_topic(&cluster).await? % 3 + 1;
        run(&cluster, "cluster config --set reassignment_bytes_per_second=64KiB")?;
        run(&cluster, "topic reassign t --partition 0 --replicas 1,2,3")?;
        cluster.node(target).disk()?.leave(80 * MIB)?;
        until_prints(&cluster, "cluster health", "moves are blocked").await?;

        run(&cluster, "cluster config --unset reassignment_bytes_per_second")?;
        until(&cluster, "t", |all| all[0].isr.len() > 1).await?;
        let segments = files(&cluster.node(target).data_dir().join("partitions"), ".log");
        let copied: u64 = segments.iter().flat_map(std::fs::metadata).map(|it| it.len()).sum();
        assert!(!segments.is_empty() && copied < 10 * MIB, "{copied}");
        cluster.node(target).disk()?.free()?;
        until(&cluster, "t", |all| all[0].isr.len() == 3).await
    })
}
