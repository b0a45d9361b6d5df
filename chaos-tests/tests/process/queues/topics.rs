//! A queue follows its topics while no worker runs.

use super::client;
use crate::plain::offset_of;
use crate::queue_edges::{JOBS, next, one_node, send};
use ottla_chaos::process::{Cluster, ottla as operate, wait_until};
use ottla_client::{Client, ProducerRecord, v1};

/// Grows the topic to three partitions, and sends a job to each new one.
async fn grow(cluster: &Cluster) -> anyhow::Result<()> {
    operate(&cluster.bootstrap(), &["topic", "alter", JOBS, "--partitions", "3"])?;
    let client = client(cluster).await?;
    for partition in [1, 2].map(Some) {
        send(&client, ProducerRecord { partition, ..ProducerRecord::value("new") }).await?;
    }
    Ok(())
}

async fn expect_new_jobs(client: &Client, count: u64) -> anyhow::Result<()> {
    let group = client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default();
    assert_eq!(group.ready + group.unread, count);
    let mut jobs = client.work_queue(JOBS).open();
    for _ in 0..count {
        let job = next(&mut jobs).await?;
        assert_eq!(job.value_str(), "new");
        job.accept().await?;
    }
    Ok(())
}

#[tokio::test]
async fn begin_at_end_does_not_apply_to_added_partitions() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    send(&client, ProducerRecord::value("old")).await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--begin", "end"])?;
    grow(&cluster).await?;
    expect_new_jobs(&client, 2).await
}

#[tokio::test]
async fn a_queue_follows_a_recreated_topic_after_a_restart() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--begin", "end"])?;
    client.admin().delete_topic(JOBS).await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    send(&client, ProducerRecord::value("new")).await?;
    expect_new_jobs(&client, 1).await
}

/// A coordinator sends the ID, because the leader's metadata may be older or newer than its own.
#[tokio::test]
async fn an_offset_lookup_does_not_reach_a_recreated_topic() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let topic_id = client.admin().describe_topic(JOBS).await?.topic.topic_id;
    let position = v1::OffsetPosition::Earliest.into();
    let request =
        v1::ListOffsetsRequest { topic: JOBS.to_owned(), topic_id, position, ..Default::default() };
    cluster.log_client(1)?.list_offsets(request.clone()).await?;
    client.admin().delete_topic(JOBS).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    let error = cluster.log_client(1)?.list_offsets(request).await.unwrap_err();
    assert!(error.message().contains("recreated"), "{error}");
    Ok(())
}

#[tokio::test]
#[ignore = "minutes: .ci/long faults"]
async fn retention_spares_jobs_in_added_partitions() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(1, "log_retention_check_ms = 10\n").await?;
    for topic in [JOBS, "others"] {
        cluster.create_topic(topic, 1, &[("retention.ms", "1")]).await?;
    }
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--keep", "1d"])?;
    let client = client(&cluster).await?;
    // The first round ends with the coordinators' report; the others span a full retention pass.
    for end in 1..=3 {
        client.producer().send_and_wait("others", ProducerRecord::value("old")).await?;
        wait_until("retention has run", async || {
            let start = offset_of(&cluster, 1, "others", v1::OffsetPosition::Earliest).await?;
            anyhow::ensure!(start == end, "it starts at {start}");
            Ok(())
        })
        .await?;
        if end == 1 {
            grow(&cluster).await?;
        }
    }
    expect_new_jobs(&client, 2).await
}

/// The deleted queue's read from offset 1 is still waiting for records.
#[tokio::test]
async fn a_recreated_queue_ignores_the_reads_of_its_predecessor() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    send(&client, ProducerRecord::value("new")).await?;
    next(&mut client.work_queue(JOBS).open()).await?.accept().await?;
    wait_until("the worker has left", async || Ok(client.admin().delete_share_group(JOBS).await?))
        .await?;
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS, "--begin=start"])?;
    send(&client, ProducerRecord::value("new")).await?;
    expect_new_jobs(&client, 2).await
}

/// The size of the partition's segment files.
fn segment_bytes(cluster: &Cluster, topic: &str) -> anyhow::Result<u64> {
    let partitions = cluster.ottla(&["topic", "describe", topic])?["partitions"].take();
    partitions[0]["log_bytes"].as_u64().ok_or_else(|| anyhow::anyhow!("no size in {partitions}"))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_scheduled_job_does_not_retain_finished_ones() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(
        1,
        "log_retention_check_ms = 10\nlog_cleaner_backoff_ms = 10\n",
    )
    .await?;
    cluster.create_topic(JOBS, 1, &[("segment.bytes", "100000")]).await?;
    let client = client(&cluster).await?;
    let mut jobs = client.work_queue(JOBS).open();
    send(&client, ProducerRecord::value("scheduled")).await?;
    next(&mut jobs).await?.postpone(std::time::Duration::from_secs(45)).await?;
    for _ in 0..100 {
        send(&client, ProducerRecord::value("x".repeat(50_000))).await?;
        next(&mut jobs).await?.accept().await?;
    }
    // A node suspends retention until it has heard from the coordinators.
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.ottla(&["topic", "alter", JOBS, "--config", "retention.ms=1"])?;
    wait_until("the finished jobs are removed", async || {
        let bytes = segment_bytes(&cluster, JOBS)?;
        anyhow::ensure!(bytes < 500_000, "{bytes} bytes");
        Ok(())
    })
    .await?;
    let job = tokio::time::timeout(2 * crate::queue_edges::PATIENCE, jobs.next()).await??;
    assert!(job.is_some_and(|job| job.value_str() == "scheduled"));
    Ok(())
}
