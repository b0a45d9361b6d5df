//! Deleted topics are restored with their local and remote records, positions and transactions.

use super::recovery::until_deleted;
use super::{TIERED, TOPIC, files, read, start, until_offloaded, value, write};
use crate::kafka_calls;
use crate::queue_edges::{JOBS, next};
use anyhow::ensure;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{Client, Producer, ProducerOptions, ProducerRecord};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::{AlterConfigsRequest, DeleteTopicsRequest};
use serde_json::{Value, json};
use std::path::PathBuf;

async fn kafka_delete(cluster: &Cluster, topic: &str) -> anyhow::Result<ErrorCode> {
    let topic_names = vec![topic.to_owned()];
    let request = DeleteTopicsRequest { topic_names, timeout_ms: 30_000, ..Default::default() };
    Ok(kafka_calls::connect(cluster, 1).await?.ask(5, &request).await?.responses[0].error_code)
}

fn deleted(cluster: &Cluster) -> anyhow::Result<Value> {
    Ok(cluster.ottla(&["topic", "list", "--deleted"])?["topics"].take())
}

fn fails(cluster: &Cluster, args: &[&str], expected: &str) {
    let error = cluster.ottla(args).unwrap_err().to_string();
    assert!(error.contains(expected), "{error}");
}

async fn until_no_workers(client: &Client) -> anyhow::Result<()> {
    wait_until("the workers have left", async || {
        let group = client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default();
        ensure!((group.workers, group.leased) == (0, 0), "{group:?}");
        Ok(())
    })
    .await
}

/// Returns the segments that node 1 has set aside.
async fn until_set_aside(cluster: &Cluster) -> anyhow::Result<Vec<PathBuf>> {
    let segments = || files(&cluster.nodes()[0].data_dir().join("set-aside"), ".log");
    wait_until("the log is set aside", async || {
        ensure!(!segments().is_empty());
        Ok(())
    })
    .await?;
    Ok(segments())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_topic_is_restored_with_its_positions_after_all_nodes_were_killed() -> anyhow::Result<()>
{
    let (dir, mut cluster, client) = start(3).await?;
    cluster.create_topic(JOBS, 1, &TIERED).await?;
    write(&client, JOBS, 0..5).await?;
    until_offloaded(&client, JOBS).await?;
    cluster.ottla(&["topic", "alter", JOBS, "--config", "remote.log.copy.disable=true"])?;
    write(&client, JOBS, 5..9).await?;
    cluster.ottla(&["group", "seek", "readers", JOBS, "--to", "7"])?;
    let mut jobs = client.work_queue(JOBS).open();
    next(&mut jobs).await?.accept().await?;
    jobs.close().await;
    // The worker's unused credit leases returned jobs again, until its node has left the queue for
    // it. If that node were killed first, those leases would survive the restore.
    until_no_workers(&client).await?;

    cluster.node(3).kill()?;
    assert_eq!(kafka_delete(&cluster, JOBS).await?, ErrorCode::None);
    until_set_aside(&cluster).await?;
    (1..=2).try_for_each(|node| cluster.node(node).kill().map(drop))?;
    (1..=3).try_for_each(|node| cluster.node(node).start())?;
    cluster.wait_healthy().await?;
    super::restore::until_cataloged(dir.path()).await?;
    // The sweep that deletes these catalogs has one without the topic as its base.
    let mut catalogs = files(&dir.path().join("bucket/catalogs"), "");
    catalogs.retain(|path| !path.to_string_lossy().contains('#'));
    until_deleted(&catalogs).await?;
    assert!(client.admin().describe_group("readers").await?.offsets.is_empty());
    assert_eq!(deleted(&cluster)?[0]["lost_partitions"], json!([]));

    cluster.ottla(&["topic", "restore", JOBS])?;
    write(&client, JOBS, 9..10).await?;
    cluster.wait_healthy().await?;
    assert!(read(&cluster, JOBS)?.into_iter().eq(0..10));
    assert_eq!(client.admin().describe_group("readers").await?.offsets[0].offset, 7);
    let mut jobs = client.work_queue(JOBS).open();
    assert_eq!(next(&mut jobs).await?.value_str(), value(1));
    assert_eq!(deleted(&cluster)?, json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn transactions_that_end_while_a_topic_is_deleted_keep_their_outcome() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let [first, second] = ["first", "second"].map(|id| {
        let transactional_id = Some(id.to_owned());
        Producer::new(&client, ProducerOptions { transactional_id, ..ProducerOptions::default() })
    });
    let (mut aborted, mut committed) = (first.begin().await?, second.begin().await?);
    first.send_and_wait(TOPIC, ProducerRecord::value("0")).await?;
    second.send_and_wait(TOPIC, ProducerRecord::value("1")).await?;
    client.admin().delete_topic(TOPIC).await?;
    aborted.abort().await?;
    committed.commit().await?;

    cluster.create_topic(TOPIC, 1, &[]).await?;
    fails(&cluster, &["topic", "restore", TOPIC], "--as");
    cluster.ottla(&["topic", "restore", TOPIC, "--as", "old"])?;
    let mut later = first.begin().await?;
    first.send_and_wait("old", ProducerRecord::value("2")).await?;
    later.commit().await?;
    wait_until("all markers are written", async || {
        let numbers = read(&cluster, "old")?;
        ensure!(numbers == [1, 2], "{numbers:?}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_protected_topic_is_not_deleted_and_a_purged_or_expired_one_is_gone() -> anyhow::Result<()>
{
    let (_dir, cluster, client) = start(1).await?;
    let purge = ["topic", "delete", TOPIC, "--now"];
    for removal in [purge, ["cluster", "config", "--set", "deletion_grace_ms=1"]] {
        cluster.create_topic(TOPIC, 1, &[("deletion.protection", "true")]).await?;
        write(&client, TOPIC, 0..1).await?;
        let mut reset =
            AlterConfigsRequest { resources: vec![Default::default()], ..Default::default() };
        (reset.resources[0].resource_type, reset.resources[0].resource_name) =
            (2, TOPIC.to_owned());
        let response = kafka_calls::connect(&cluster, 1).await?.ask(1, &reset).await?;
        assert_eq!(response.responses[0].error_code, ErrorCode::None);
        assert_eq!(kafka_delete(&cluster, TOPIC).await?, ErrorCode::InvalidRequest);
        fails(&cluster, &purge[..3], "is protected");
        fails(&cluster, &purge, "is protected");
        cluster.ottla(&["topic", "alter", TOPIC, "--config", "deletion.protection=false"])?;
        cluster.ottla(&purge[..3])?;
        let segments = until_set_aside(&cluster).await?;
        cluster.ottla(&removal)?;
        until_deleted(&segments).await?;
        fails(&cluster, &["topic", "restore", TOPIC], "UNKNOWN_TOPIC");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_without_the_logs_needs_consent() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    write(&client, TOPIC, 0..2).await?;
    until_offloaded(&client, TOPIC).await?;
    cluster.ottla(&["topic", "alter", TOPIC, "--config", "remote.log.copy.disable=true"])?;
    write(&client, TOPIC, 2..3).await?;
    client.admin().delete_topic(TOPIC).await?;
    until_set_aside(&cluster).await?;
    std::fs::remove_dir_all(cluster.nodes()[0].data_dir().join("set-aside"))?;
    wait_until("the loss is listed", async || {
        ensure!(deleted(&cluster)?[0]["lost_partitions"] == json!([0]));
        Ok(())
    })
    .await?;
    fails(&cluster, &["topic", "restore", TOPIC], "--accept-loss");
    cluster.ottla(&["topic", "restore", TOPIC, "--accept-loss"])?;
    write(&client, TOPIC, 3..4).await?;
    assert_eq!(read(&cluster, TOPIC)?, [0, 1, 3]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_queue_follows_a_renamed_topic_with_its_position_and_bindings() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(1).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.ottla(&["queue", "bind", JOBS, JOBS, "--routing-key", "job"])?;
    let work = async |client: &Client, topic: &str| {
        for key in ["other", "job"] {
            let record = ProducerRecord::value(format!("{key} of {topic}")).routing_key(key);
            client.producer().send_and_wait(topic, record).await?;
        }
        let mut jobs = client.queue(JOBS).open();
        let job = next(&mut jobs).await?;
        assert_eq!(job.value_str(), format!("job of {topic}"));
        job.accept().await?;
        jobs.close().await;
        until_no_workers(client).await
    };
    work(&client, JOBS).await?;
    client.admin().delete_topic(JOBS).await?;
    cluster.ottla(&["topic", "restore", JOBS, "--as", "second"])?;
    work(&client, "second").await?;

    // The name is reused, and the coordinator restarts before the restore.
    client.admin().delete_topic("second").await?;
    cluster.create_topic("second", 1, &[]).await?;
    work(&crate::queues::client(&cluster).await?, "second").await?;
    cluster.node(1).stop()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    cluster.ottla(&["topic", "restore", "second", "--as", "third"])?;
    work(&client, "third").await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_running_producer_loses_nothing_under_a_new_name() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let producer = client.producer();
    for number in ["0", "1"] {
        producer.send_and_wait(TOPIC, ProducerRecord::value(number)).await?;
    }
    client.admin().delete_topic(TOPIC).await?;
    cluster.ottla(&["topic", "restore", TOPIC, "--as", "new"])?;
    for number in ["2", "3", "4"] {
        producer.send_and_wait("new", ProducerRecord::value(number)).await?;
    }
    assert_eq!(read(&cluster, "new")?, [0, 1, 2, 3, 4]);
    Ok(())
}
