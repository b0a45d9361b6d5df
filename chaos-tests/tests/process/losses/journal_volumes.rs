//! A journal's own volume is lost, rolled back or swapped during a crash.

use super::holes::{SEGMENT, accept_losses, damage};
use super::*;
use std::fs;

/// Also returns the directory of each node's journal.
async fn cluster_with_volumes(
    nodes: u64,
    root: &tempfile::TempDir,
) -> anyhow::Result<(Cluster, Vec<PathBuf>)> {
    let options = format!("shutdown_timeout_ms = 200\njournal_dir = {:?}\n", root.path());
    let cluster = Cluster::start_with(nodes, &options).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    write(&cluster, 0..5).await?;
    let volumes = cluster.nodes().iter().map(|node| {
        ensure!(!node.data_dir().join("journal-0").exists());
        let identity = ottla_commitlog::data_dir::DataDir::identity_at(&node.data_dir())?;
        Ok(root.path().join(identity.context("formatted")?.directory_id.to_string()))
    });
    let volumes = volumes.collect::<anyhow::Result<_>>()?;
    Ok((cluster, volumes))
}

#[tokio::test]
async fn other_replicas_replace_a_missing_outdated_or_foreign_volume() -> anyhow::Result<()> {
    let root = tempfile::tempdir()?;
    let (mut cluster, volumes) = cluster_with_volumes(3, &root).await?;
    let journal = |index: usize| volumes[index].join("journal-0");
    let outdated = fs::read(journal(1))?;
    for (index, end) in [6, 7, 8].into_iter().enumerate() {
        write(&cluster, end - 1..end).await?;
        kill(&mut cluster, &[1, 2, 3])?;
        match index {
            0 => fs::remove_dir_all(&volumes[0]),
            1 => fs::write(journal(1), &outdated),
            _ => fs::copy(journal(0), journal(2)).map(drop),
        }?;
        start(&mut cluster, &[1, 2, 3])?;
        cluster.wait_healthy().await?;
        assert!(!log_dirs(&cluster, TOPIC).await?[index].join("tail-lost").exists());
        assert_eq!(read(&cluster)?, values(0..end));
        for (other, node) in cluster.nodes().iter().enumerate().skip(index) {
            assert_eq!(node.log()?.contains("the journal volume is missing"), other == index);
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_single_node_waits_without_its_volume_and_gets_its_records_back() -> anyhow::Result<()> {
    let root = tempfile::tempdir()?;
    let (mut cluster, volumes) = cluster_with_volumes(1, &root).await?;
    let (segment, unmounted) =
        (log_dirs(&cluster, TOPIC).await?[0].join(SEGMENT), root.path().join("away"));
    kill(&mut cluster, &[1])?;
    damage(&segment, 1, Vec::truncate)?;
    fs::rename(&volumes[0], &unmounted)?;
    start(&mut cluster, &[1])?;
    until_condition(&cluster, "NO_LEADER", TOPIC).await?;
    wait_until("the loss is listed", async || {
        let health = client(&cluster).await?.admin().cluster_health().await?;
        ensure!(format!("{:?}", health.integrity).contains("check that the journal volume"));
        ensure!(cluster.operate(&["accept-loss"])?["pending"][0]["start_offset"] == 1);
        Ok(())
    })
    .await?;

    cluster.node(1).end().await?;
    fs::remove_dir_all(&volumes[0])?;
    fs::rename(&unmounted, &volumes[0])?;
    start(&mut cluster, &[1])?;
    accept_losses(&cluster, 1).await?;
    assert_eq!(read(&cluster)?, values(0..5));
    Ok(())
}
