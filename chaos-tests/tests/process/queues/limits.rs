//! Work queues at their limits of size, length and time.

use super::failures::{letters, state};
use crate::plain::record;
use crate::queue_edges::{JOBS, next, one_node, send};
use ottla_chaos::process::{ottla as operate, wait_until};
use ottla_client::ProducerRecord;
use ottla_proto::{ApiError, v1};
use std::time::{Duration, SystemTime};

/// The purge rewrites every block, and the ids in them take 10 MB.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_change_larger_than_a_batch_is_written() -> anyhow::Result<()> {
    const COUNT: u64 = 320_000;
    let (mut cluster, client) = one_node().await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--repeat-window", "1h"])?;
    let mut jobs = client.work_queue(JOBS).open();
    let producer = client.producer();
    let until_later = async |count| {
        wait_until("the delayed jobs are counted", async || {
            let group = client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default();
            anyhow::ensure!((group.later, group.unread) == (count, 0), "{group:?}");
            Ok(())
        })
        .await
    };
    for id in 0..COUNT {
        let job = ProducerRecord::value("").job_id(id.to_string());
        drop(producer.send(JOBS, job.deliver_after(Duration::from_secs(3_600))).await?);
    }
    producer.flush().await;
    until_later(COUNT).await?;
    client.admin().cancel_jobs(JOBS, JOBS, None).await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    until_later(0).await?;
    send(&client, ProducerRecord::value("after")).await?;
    assert_eq!(next(&mut jobs).await?.value_str(), "after");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_burst_of_due_jobs_stalls_no_queue() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--repeat-window", "1h"])?;
    let mut jobs = client.work_queue(JOBS).open();
    let (producer, due) = (client.producer(), SystemTime::now() + Duration::from_secs(25));
    for id in 0..250_000 {
        drop(
            producer
                .send(JOBS, ProducerRecord::value("").job_id(id.to_string()).deliver_at(due))
                .await?,
        );
    }
    producer.flush().await;
    next(&mut jobs).await?.accept().await?;
    assert_eq!(client.admin().cancel_jobs(JOBS, JOBS, None).await? / 100, 2_499);
    cluster.wait_healthy().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_ordered_queue_looks_past_a_busy_key() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--ordered", "true"])?;
    let producer = client.producer();
    for key in std::iter::repeat_n("busy", 120_001).chain(["other"]) {
        drop(producer.send(JOBS, ProducerRecord::keyed(key, "")).await?);
    }
    producer.flush().await;
    let mut jobs = client.work_queue(JOBS).open();
    let (first, second) = (next(&mut jobs).await?, next(&mut jobs).await?);
    assert_eq!((first.offset, second.offset), (0, 120_001));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn the_jobs_of_a_busy_key_are_not_held_in_memory() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--ordered", "true"])?;
    let (producer, value) = (client.producer(), bytes::Bytes::from(vec![0; 500_000]));
    for key in std::iter::repeat_n("busy", 1_500).chain(["other"]) {
        producer.send_and_wait(JOBS, ProducerRecord::keyed(key, value.clone())).await?;
    }
    let before = cluster.node(1).peak_memory()?;
    let mut jobs = client.work_queue(JOBS).open();
    let (_first, second) = (next(&mut jobs).await?, next(&mut jobs).await?);
    assert_eq!(second.offset, 1_500);
    let growth = cluster.node(1).peak_memory()? - before;
    assert!(growth < 250_000_000, "{growth} bytes for 750 MB of jobs");
    Ok(())
}

#[tokio::test]
async fn jobs_expire_without_workers() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--ttl", "1h"])?;
    send(&client, ProducerRecord::value("kept")).await?;
    send(&client, ProducerRecord::value("short").expires_after(Duration::from_millis(100))).await?;
    let old = Some(ottla_host::wall_clock_ms() - 7_200_000);
    send(&client, ProducerRecord { timestamp_ms: old, ..ProducerRecord::value("old") }).await?;
    let mut expired = letters(&client, 2).await?;
    expired.sort();
    assert_eq!(expired, ["old", "short"].map(|value| (value.to_owned(), "expired".to_owned())));
    assert_eq!(next(&mut client.queue(JOBS).open()).await?.value_str(), "kept");
    Ok(())
}

#[tokio::test]
async fn a_length_limit_sheds_the_oldest_jobs_or_rejects_writes() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--max-length", "3", "--overflow", "dead-letter"])?;
    super::send(&client, JOBS, 0..5).await?;
    assert_eq!(
        Vec::from_iter(letters(&client, 2).await?.into_iter().map(|(value, _)| value)),
        ["0", "1"]
    );
    cluster.ottla(&["queue", "set", JOBS, "--overflow", "reject"])?;
    let write = async || {
        let payload = Some(record(v1::Record::default()));
        let request = v1::ProduceRequest { topic: JOBS.to_owned(), payload, ..Default::default() };
        anyhow::Ok(
            cluster
                .log_client(1)?
                .produce(request)
                .await
                .map_err(|status| ApiError::from_status(&status))
                .err(),
        )
    };
    wait_until("writes are rejected", async || {
        anyhow::ensure!(
            write().await?.is_some_and(|error| error.metadata.contains_key("queue_full"))
        );
        Ok(())
    })
    .await?;
    assert!(state(&client).await?.full);
    assert!(write().await?.is_some_and(|error| error.message.contains("queue `jobs`")));

    // Records that are not its jobs pass.
    cluster.ottla(&["queue", "bind", JOBS, JOBS, "--routing-key", ""])?;
    send(&client, ProducerRecord::keyed("other", "")).await?;
    assert!(write().await?.is_some());
    cluster.ottla(&["queue", "unbind", JOBS, JOBS, "--all"])?;
    send(&client, ProducerRecord::value("unbound")).await?;
    assert!(state(&client).await?.full);
    cluster.ottla(&["queue", "set", JOBS, "--remove-topic", JOBS])?;
    assert!(!state(&client).await?.full);
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS])?;
    client.admin().cancel_jobs(JOBS, JOBS, None).await?;
    send(&client, ProducerRecord::value("after")).await
}
