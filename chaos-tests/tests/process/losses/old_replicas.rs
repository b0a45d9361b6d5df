//! A replica misses a tombstone and an abort marker, which the others then purge.

use super::*;
use ottla_proto::TRANSACTIONS_TOPIC;

/// Returns a cluster whose node 3 is down and drained, and has the deleted and the aborted record.
async fn cluster_with_old_replica() -> anyhow::Result<Cluster> {
    let options = "log_cleaner_backoff_ms = 100\nlog_cleaner_key_map_bytes = 1048576\nshutdown_timeout_ms = 200\n";
    let mut cluster = Cluster::start_with(4, options).await?;
    let compacted = [
        ("cleanup.policy", "compact"),
        ("segment.bytes", "4096"),
        ("delete.retention.ms", "100"),
        ("min.cleanable.dirty.ratio", "0.01"),
    ];
    cluster.create_topic(TOPIC, 1, &compacted).await?;
    cluster.create_topic(TRANSACTIONS_TOPIC, 1, &[]).await?;
    assign(&cluster, &[1, 2, 3]).await?;
    write(&cluster, 0..2).await?;
    let producer = transactional(&client(&cluster).await?, "writer");
    let mut aborted = producer.begin().await?;
    producer.send_and_wait(TOPIC, ProducerRecord::keyed("aborted", value(99))).await?;
    kill(&mut cluster, &[3])?;
    cluster.operate(&["drain", "3"])?;
    aborted.abort().await?;

    let (dirs, mut tombstone) = (
        log_dirs(&cluster, TOPIC).await?,
        Some(ProducerRecord { key: Some(value(0).into()), ..Default::default() }),
    );
    wait_until("the tombstone and the marker are purged", async || {
        let mut transaction = producer.begin().await?;
        let record =
            tombstone.take().unwrap_or_else(|| ProducerRecord::keyed("filler", "x".repeat(2_000)));
        producer.send_and_wait(TOPIC, record).await?;
        transaction.commit().await?;
        for dir in [&dirs[0], &dirs[1], &dirs[3]] {
            let horizon = ottla_commitlog::checkpoint::read(&RealVfs, &dir.join("purge-horizon"))?
                .context("no horizon")?;
            ensure!(str::from_utf8(&horizon)?.parse::<u64>()? > 10);
        }
        Ok(())
    })
    .await?;
    Ok(cluster)
}

async fn expect_only_the_live_key_from_node_3(cluster: &Cluster) -> anyhow::Result<()> {
    assign(cluster, &[3, 1, 2]).await?;
    let mut records = read(cluster)?;
    records.retain(|it| it.starts_with("record"));
    assert_eq!(records, values([1]));
    Ok(())
}

#[tokio::test]
async fn a_drained_node_revives_no_deleted_or_aborted_record() -> anyhow::Result<()> {
    let mut cluster = cluster_with_old_replica().await?;
    start(&mut cluster, &[3])?;
    cluster.operate(&["drain", "3", "--cancel"])?;
    cluster.wait_healthy().await?;
    expect_only_the_live_key_from_node_3(&cluster).await?;
    assert!(cluster.node(3).log()?.contains("REPLICA_REBUILT"));
    Ok(())
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn the_scrubber_finds_replicas_that_have_already_diverged() -> anyhow::Result<()> {
    let mut cluster = cluster_with_old_replica().await?;
    // With this horizon, the replica continues its log as older releases did.
    let dir = log_dirs(&cluster, TOPIC).await?.swap_remove(2);
    ottla_commitlog::checkpoint::write_atomically(
        &RealVfs,
        &dir.join("purge-horizon"),
        b"1000000",
    )?;
    start(&mut cluster, &[3])?;
    cluster.operate(&["drain", "3", "--cancel"])?;
    assign(&cluster, &[1, 2, 3]).await?;
    cluster.operate(&["config", "--set=scrub_interval_ms=1s"])?;
    until_condition(&cluster, "INTEGRITY", TOPIC).await?;

    cluster.node(3).end().await?;
    std::fs::remove_dir_all(dir)?;
    start(&mut cluster, &[3])?;
    cluster.wait_healthy().await?;
    expect_only_the_live_key_from_node_3(&cluster).await
}
