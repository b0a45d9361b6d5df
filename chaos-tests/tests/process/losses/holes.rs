//! Batches are damaged during a crash.

use super::*;
use crate::queue_edges::next;
use ottla_proto::{GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC};
use std::path::Path;

pub(super) const SEGMENT: &str = "00000000000000000000.log";

pub(super) async fn cluster_with_records(nodes: u64) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_with(nodes, "shutdown_timeout_ms = 200\n").await?;
    for topic in [TOPIC, GROUPS_TOPIC, SHARES_TOPIC, TRANSACTIONS_TOPIC] {
        cluster.create_topic(topic, 1, &[]).await?;
    }
    write(&cluster, 0..10).await?;
    Ok(cluster)
}

/// Crashes all nodes once their journals are empty. Returns each node's segment.
pub(super) async fn crash(cluster: &mut Cluster, nodes: &[u64]) -> anyhow::Result<Vec<PathBuf>> {
    let dirs = log_dirs(cluster, TOPIC).await?;
    for id in nodes {
        cluster.node(*id).end().await?;
    }
    start(cluster, nodes)?;
    cluster.wait_healthy().await?;
    kill(cluster, nodes)?;
    Ok(dirs.iter().map(|dir| dir.join(SEGMENT)).collect())
}

/// Changes a file, given the position of a record's key.
pub(super) fn damage(
    file: &Path,
    number: u64,
    change: impl FnOnce(&mut Vec<u8>, usize),
) -> anyhow::Result<()> {
    let (mut bytes, key) = (std::fs::read(file)?, value(number));
    let at =
        bytes.windows(key.len()).position(|it| it == key.as_bytes()).context("no such record")?;
    change(&mut bytes, at);
    Ok(std::fs::write(file, bytes)?)
}

pub(super) fn flip(file: &Path, number: u64) -> anyhow::Result<()> {
    damage(file, number, |bytes, at| bytes[at] ^= 1)
}

pub(super) async fn accept_losses(cluster: &Cluster, count: usize) -> anyhow::Result<()> {
    wait_until("the losses are listed", async || {
        let pending = &cluster.operate(&["accept-loss"])?["pending"];
        ensure!(pending.as_array().is_some_and(|it| it.len() == count), "{pending}");
        Ok(())
    })
    .await?;
    cluster.operate(&["accept-loss", "--yes"]).map(drop)
}

pub(super) async fn accept_loss(cluster: &Cluster, offsets: Range<u64>) -> anyhow::Result<()> {
    wait_until("the loss is listed", async || {
        let loss = &cluster.operate(&["accept-loss"])?["pending"][0];
        ensure!(
            loss["start_offset"] == offsets.start && loss["end_offset"] == offsets.end,
            "{loss}"
        );
        Ok(())
    })
    .await?;
    ensure!(
        cluster.operate(&["health"]).is_err(),
        "the cluster is healthy before the operator has decided"
    );
    cluster.operate(&["accept-loss", "--yes"])?;
    cluster.wait_healthy().await?;
    until_condition(cluster, "DATA_LOST", TOPIC).await?;
    let metrics = cluster.nodes()[0].get("/metrics").await?;
    ensure!(
        metrics.lines().any(|it| it.starts_with("ottla_accepted_losses") && it.ends_with(" 1")),
        "{metrics}"
    );
    ensure!(
        cluster.operate(&["health"])?["integrity"][0]["repairs"] == 0,
        "the loss counts as a repair"
    );
    Ok(())
}

#[tokio::test]
async fn a_record_survives_if_any_copy_does() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(3).await?;
    let segments = crash(&mut cluster, &[1, 2, 3]).await?;
    segments.iter().zip([1, 3, 5]).try_for_each(|(segment, number)| flip(segment, number))?;
    start(&mut cluster, &[1, 2, 3])?;
    cluster.wait_healthy().await?;
    assert_eq!(read(&cluster)?, values(0..10));
    Ok(())
}

#[tokio::test]
async fn a_flipped_bit_on_a_single_node_costs_one_batch_and_needs_consent() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    flip(&crash(&mut cluster, &[1]).await?[0], 3)?;
    start(&mut cluster, &[1])?;
    accept_loss(&cluster, 3..4).await?;
    write(&cluster, 10..12).await?;
    assert_eq!(read(&cluster)?, values((0..3).chain(4..12)));
    Ok(())
}

#[tokio::test]
async fn a_flipped_bit_in_the_journal_costs_nothing() -> anyhow::Result<()> {
    for number in [5, 9] {
        let mut cluster = cluster_with_records(1).await?;
        let segment = log_dirs(&cluster, TOPIC).await?[0].join(SEGMENT);
        kill(&mut cluster, &[1])?;
        // As after a power loss.
        damage(&segment, 1, Vec::truncate)?;
        flip(&cluster.node(1).data_dir().join("journal-0"), number)?;
        start(&mut cluster, &[1])?;
        cluster.wait_healthy().await?;
        assert_eq!(read(&cluster)?, values(0..10));
    }
    Ok(())
}

#[tokio::test]
async fn groups_and_queues_get_every_record_that_is_written_after_a_loss() -> anyhow::Result<()> {
    let expect = async |cluster: &Cluster, numbers: Range<u64>| {
        let (expected, mut jobs) =
            (values(numbers), client(cluster).await?.work_queue(TOPIC).open());
        for value in &expected {
            let job = next(&mut jobs).await?;
            assert_eq!(job.value_str(), *value);
            job.accept().await?;
        }
        jobs.close().await;
        assert_eq!(
            consume(cluster, &["--group=audit", "--max", &expected.len().to_string()])?,
            expected
        );
        anyhow::Ok(())
    };
    let mut cluster = cluster_with_records(1).await?;
    expect(&cluster, 0..10).await?;
    damage(&crash(&mut cluster, &[1]).await?[0], 4, Vec::truncate)?;
    start(&mut cluster, &[1])?;
    accept_loss(&cluster, 4..10).await?;
    write(&cluster, 10..30).await?;
    expect(&cluster, 10..22).await
}

#[tokio::test]
async fn a_consumer_without_a_group_returns_to_the_first_lost_offset() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let client = client(&cluster).await?;
    let consumer = ottla_client::Consumer::builder(&client)
        .assign([ottla_client::TopicPartition::new(TOPIC, 0)])
        .build()
        .await?;
    let expect = async |numbers: Range<u64>| {
        for value in values(numbers) {
            let record =
                tokio::time::timeout(ottla_chaos::process::PATIENCE, consumer.next_record());
            assert_eq!(record.await??.context("a record")?.value_str(), value);
        }
        anyhow::Ok(())
    };
    expect(0..10).await?;
    let mut fetch =
        ottla_proto::v1::FetchRequest { topic: TOPIC.to_owned(), offset: 10, ..Default::default() };
    fetch.last_leader_epoch =
        Some(cluster.log_client(1)?.fetch(fetch.clone()).await?.get_ref().leader_epoch);
    damage(&crash(&mut cluster, &[1]).await?[0], 4, Vec::truncate)?;
    start(&mut cluster, &[1])?;
    accept_loss(&cluster, 4..10).await?;
    write(&cluster, 10..30).await?;
    expect(10..30).await?;

    // By now, that offset exists again.
    let status = cluster.log_client(1)?.fetch(fetch).await.expect_err("it would skip records");
    assert_eq!(ottla_proto::ApiError::from_status(&status).metadata["reused_from"], "4");
    Ok(())
}

#[tokio::test]
async fn one_command_lists_and_accepts_a_hole_and_a_lost_tail() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(1).await?;
    let segment = &crash(&mut cluster, &[1]).await?[0];
    flip(segment, 2).and(damage(segment, 7, Vec::truncate))?;
    start(&mut cluster, &[1])?;
    accept_losses(&cluster, 2).await?;
    assert_eq!(read(&cluster)?, values([0, 1, 3, 4, 5, 6]));
    let earlier = &cluster.operate(&["accept-loss"])?["earlier"];
    assert!(earlier[0]["start_offset"] == 2 && earlier[1]["start_offset"] == 7, "{earlier}");
    Ok(())
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn a_node_that_returns_with_an_accepted_hole_sets_its_records_aside() -> anyhow::Result<()> {
    let mut cluster = cluster_with_records(3).await?;
    let segments = crash(&mut cluster, &[1, 2, 3]).await?;
    segments[..2].iter().try_for_each(|segment| flip(segment, 3))?;
    start(&mut cluster, &[1, 2])?;
    accept_losses(&cluster, 1).await?;
    start(&mut cluster, &[3])?;
    wait_until("node 3 has given the record up", async || {
        ensure!(cluster.nodes()[2].log()?.contains("DATA_LOST"));
        Ok(())
    })
    .await?;
    assign(&cluster, &[3, 1, 2]).await?;
    assert_eq!(read(&cluster)?, values((0..3).chain(4..10)));
    let kept = read_all(&RealVfs, &cluster.node(3).data_dir().join("set-aside"))?;
    assert!(kept.values().any(|it| String::from_utf8_lossy(it).contains(&value(3))));
    cluster.wait_healthy().await
}
