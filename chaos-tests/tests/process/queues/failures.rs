//! Jobs that fail, expire or cannot be read, and coordinators that fail.

use super::client;
use super::workers::WorkStream;
use crate::queue_edges::{JOBS, incompressible, next, one_node, send, until_dead_letters};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::processing::Failure;
use ottla_client::{Client, Compression, Producer, ProducerOptions, ProducerRecord, v1};
use ottla_proto::headers::{DELIVER_AT, EXPIRES_AT, PRIORITY};
use std::time::{Duration, Instant};

/// The values and causes of the first `count` dead letters.
pub(super) async fn letters(client: &Client, count: u64) -> anyhow::Result<Vec<(String, String)>> {
    until_dead_letters(client, count).await?;
    let mut letters = Vec::new();
    while (letters.len() as u64) < count {
        let batch = client
            .fetch("jobs-dead", 0, letters.len() as u64, 1 << 20, Duration::from_secs(1))
            .await?;
        for record in batch.records {
            let cause = Failure::of(&record).context("no failure headers")?.cause;
            letters.push((
                String::from_utf8_lossy(&record.value.unwrap_or_default()).into_owned(),
                cause,
            ));
        }
    }
    Ok(letters)
}

pub(super) async fn state(client: &Client) -> anyhow::Result<v1::ListedShareGroup> {
    Ok(client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default())
}

#[tokio::test]
async fn a_malformed_header_makes_a_dead_letter() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--priorities", "true"])?;
    let now = ottla_host::wall_clock_ms();
    let headers = [
        (DELIVER_AT, format!("{now}ms")),
        (DELIVER_AT, (now / 1_000 + 3_600).to_string()),
        (DELIVER_AT, (now * 1_000).to_string()),
        (DELIVER_AT, (now + 2 * 366 * 86_400_000).to_string()),
        (DELIVER_AT, "2027-01-01T00:00:00Z".to_owned()),
        (EXPIRES_AT, "tomorrow".to_owned()),
        (PRIORITY, "high".to_owned()),
    ];
    for (name, value) in headers.clone() {
        send(&client, ProducerRecord::value(name).with_header(name, value)).await?;
    }
    send(&client, ProducerRecord::value("valid")).await?;
    let mut jobs = client.work_queue(JOBS).open();
    assert_eq!(next(&mut jobs).await?.value_str(), "valid");
    for (header, cause) in letters(&client, headers.len() as u64).await? {
        assert!(cause.starts_with(&format!("invalid header: {header}")), "{cause}");
    }
    Ok(())
}

#[tokio::test]
async fn a_poison_job_dies_alone() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--first-pause", "0s"])?;
    super::send(&client, JOBS, 0..10).await?;
    let channel = cluster.node(1).channel()?;
    // The worker crashes, and settles nothing, whenever it has the first job.
    for _ in 0..5 {
        let mut worker = WorkStream::open(channel.clone(), JOBS).await?;
        loop {
            let jobs = worker.take(10).await?;
            if jobs.iter().any(|job| job.record.as_ref().is_some_and(|it| it.offset == 0)) {
                break;
            }
            jobs.iter().try_for_each(|job| worker.accept(job))?;
        }
        drop(worker);
        wait_until("the worker has left", async || {
            anyhow::ensure!(state(&client).await?.workers == 0);
            Ok(())
        })
        .await?;
    }
    assert_eq!(letters(&client, 1).await?[0].0, "0");
    let queue = state(&client).await?;
    assert_eq!((queue.dead_letters, queue.dead), (1, 0));
    Ok(())
}

#[tokio::test]
async fn postponing_uses_up_no_delivery() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.ottla(&["queue", "set", JOBS, "--max-deliveries", "1"])?;
    send(&client, ProducerRecord::value("job")).await?;
    let mut jobs = client.work_queue(JOBS).open();
    for delay in [1, 1, 1, 3_600_000] {
        let job = next(&mut jobs).await?;
        assert_eq!(job.deliveries, 1);
        job.postpone(Duration::from_millis(delay)).await?;
    }
    assert_eq!(state(&client).await?.later, 1);
    Ok(())
}

#[tokio::test]
async fn an_unwritable_letter_blocks_no_key_and_keeps_its_cause() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    cluster.create_topic("jobs-dead", 1, &[("max.message.bytes", "2000")]).await?;
    cluster.ottla(&["queue", "set", JOBS, "--ordered", "true"])?;
    send(&client, ProducerRecord::keyed("key", incompressible(3_000))).await?;
    send(&client, ProducerRecord::keyed("key", "small")).await?;
    let mut jobs = client.work_queue(JOBS).open();
    for cause in ["first", "second"] {
        next(&mut jobs).await?.reject(cause).await?;
    }
    assert_eq!(letters(&client, 1).await?[0].1, "second");
    assert!(!state(&client).await?.problems.is_empty());
    cluster.ottla(&["topic", "alter", "jobs-dead", "--config", "max.message.bytes=10000"])?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    assert_eq!(letters(&client, 2).await?[1].1, "first");
    Ok(())
}

#[tokio::test]
async fn a_redrive_delivers_a_job_that_no_longer_fits_its_topic() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let mut jobs = client.work_queue(JOBS).open();
    for (value, count) in [(incompressible(3_000), 1), ("small".into(), 2)] {
        send(&client, ProducerRecord::value(value)).await?;
        next(&mut jobs).await?.reject("no").await?;
        until_dead_letters(&client, count).await?;
    }
    cluster.ottla(&["topic", "alter", JOBS, "--config", "max.message.bytes=2000"])?;
    for sent in [2, 0] {
        assert_eq!(cluster.ottla(&["queue", "redrive", JOBS])?["sent"], sent);
    }
    assert_eq!(next(&mut jobs).await?.value.as_ref().map(bytes::Bytes::len), Some(3_000));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn large_jobs_arrive_from_a_node_that_is_not_the_coordinator() -> anyhow::Result<()> {
    const SMALL: usize = 6_000;
    let cluster = Cluster::start_patient(3).await?;
    let flags =
        ["--partitions", "3", "--replication-factor", "1", "--config", "max.message.bytes=8000000"];
    cluster.ottla(&[&["topic", "create", JOBS][..], &flags].concat())?;
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS])?;
    let client = client(&cluster).await?;
    let coordinator = client.admin().describe_share_group(JOBS).await?.coordinator_id;
    let partitions = cluster.describe(JOBS).await?.partitions;
    let remote = partitions.iter().find(|one| one.leader_id != Some(coordinator));
    let partition = Some(remote.context("the coordinator leads all partitions")?.partition);
    let options = ProducerOptions { compression: Compression::Zstd, ..Default::default() };
    let producer = Producer::new(&client, options);
    for _ in 0..SMALL {
        let record = ProducerRecord { partition, ..ProducerRecord::value("x".repeat(1_000)) };
        drop(producer.send(JOBS, record).await?);
    }
    producer.flush().await;
    send(&client, ProducerRecord { partition, ..ProducerRecord::value("x".repeat(5_000_000)) })
        .await?;
    let (mut jobs, mut held) = (client.work_queue(JOBS).at_once(500).open(), Vec::new());
    let mut bytes = 0;
    for _ in 0..=SMALL {
        let job = next(&mut jobs).await?;
        bytes += job.value_str().len();
        held.push(tokio::spawn(async move { job.accept().await }));
    }
    assert_eq!(bytes, SMALL * 1_000 + 5_000_000);
    Ok(())
}

/// The bound is far below the 25 s of a request's deadline. The printed times are the measurement.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn workers_do_not_wait_for_a_frozen_coordinator() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic(JOBS, 3, &[]).await?;
    cluster.ottla(&["queue", "set", JOBS, "--topic", JOBS])?;
    let client = client(&cluster).await?;
    for is_forwarded in [true, false] {
        let coordinator = client.admin().describe_share_group(JOBS).await?.coordinator_id;
        let partitions = cluster.describe(JOBS).await?.partitions;
        let healthy = partitions.iter().find(|one| one.leader_id != Some(coordinator));
        let healthy = healthy.context("the coordinator leads all partitions")?;
        let job =
            ProducerRecord { partition: Some(healthy.partition), ..ProducerRecord::value("job") };
        let mut stream =
            WorkStream::open(cluster.node(coordinator % 3 + 1).channel()?, JOBS).await?;
        let mut jobs = (!is_forwarded).then(|| client.work_queue(JOBS).open());
        if let Some(jobs) = &mut jobs {
            jobs.connected().await?;
        }
        let producer = client.producer();
        let topic = producer.topic(JOBS).await?;
        cluster.node(coordinator).pause()?;
        let frozen = Instant::now();
        let _delivery = topic.send(job).await?;
        if let Some(jobs) = &mut jobs {
            next(jobs).await?.accept().await?;
        } else {
            let job = stream.take(1).await?.remove(0);
            assert_eq!(stream.settle(&job, v1::Verdict::Accept).await?, None);
        }
        let waited = frozen.elapsed();
        println!("resumed after {waited:?}; forwarded by another node: {is_forwarded}");
        assert!(waited < Duration::from_secs(15), "{waited:?}");
        cluster.node(coordinator).resume()?;
        cluster.wait_healthy().await?;
    }
    Ok(())
}

#[tokio::test]
async fn control_headers_do_not_travel_with_copies() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    cluster.create_topic("next", 1, &[]).await?;
    let mut jobs = client.work_queue(JOBS).open();
    send(&client, ProducerRecord::value("expired").with_header(EXPIRES_AT, "1000000000000"))
        .await?;
    until_dead_letters(&client, 1).await?;
    send(&client, ProducerRecord::value("malformed").with_header(DELIVER_AT, "soon")).await?;
    let mut dead = client.work_queue("jobs-dead").open();
    for value in ["expired", "malformed"] {
        let letter = next(&mut dead).await?;
        assert_eq!(letter.value_str(), value);
        letter.accept().await?;
    }
    send(&client, ProducerRecord::value("rejected").with_header(PRIORITY, "7")).await?;
    next(&mut jobs).await?.reject("later").await?;
    until_dead_letters(&client, 3).await?;
    cluster.ottla(&["queue", "redrive", JOBS, "--cause", "later"])?;
    let headers = next(&mut jobs).await?.headers.clone();
    assert!(headers.iter().any(|header| header.name == PRIORITY));
    client
        .producer()
        .send_and_wait("next", ProducerRecord { headers, ..ProducerRecord::value("forwarded") })
        .await?;
    assert_eq!(next(&mut client.work_queue("next").open()).await?.value_str(), "forwarded");
    Ok(())
}

#[tokio::test]
async fn a_worker_that_stops_reading_keeps_only_the_jobs_that_were_sent() -> anyhow::Result<()> {
    const COUNT: u32 = 24;
    let cluster = Cluster::start_patient(1).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.ottla(&["queue", "set", JOBS, "--lease", "1h"])?;
    let client = client(&cluster).await?;
    for _ in 0..COUNT {
        send(&client, ProducerRecord::value(vec![0; 1_000_000])).await?;
    }
    let mut stalled = WorkStream::open(cluster.nodes()[0].channel()?, JOBS).await?;
    stalled.take(COUNT).await?;
    let mut healthy = WorkStream::open(cluster.nodes()[0].channel()?, JOBS).await?;
    // The flow control window and the buffers of the stalled stream hold the others.
    for _ in 0..COUNT - 8 {
        assert_eq!(healthy.take(1).await?[0].deliveries, 1);
    }
    Ok(())
}
