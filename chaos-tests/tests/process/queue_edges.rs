//! Work queues where two of their features meet, or an operator changes something under them.

use crate::plain::{fetch, offset_of, ottla};
use crate::queues::client;
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, ottla as operate, wait_until};
use ottla_client::{Client, Job, Jobs, ProducerRecord, v1};
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::timeout;
use tokio_stream::wrappers::UnboundedReceiverStream;
use v1::share_group_service_client::ShareGroupServiceClient;

/// A topic, and the queue with its name.
pub(crate) const JOBS: &str = "jobs";

/// Far longer than a job takes to come.
pub(crate) const PATIENCE: Duration = Duration::from_secs(30);

pub(crate) async fn one_node() -> anyhow::Result<(Cluster, Client)> {
    let cluster = Cluster::start_patient(1).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    let client = client(&cluster).await?;
    Ok((cluster, client))
}

/// A node compresses a dead letter that would not fit otherwise.
pub(crate) fn incompressible(bytes: usize) -> Vec<u8> {
    rand::random_iter().take(bytes).collect()
}

pub(crate) async fn send(client: &Client, job: ProducerRecord) -> anyhow::Result<()> {
    client.producer().send_and_wait(JOBS, job).await?;
    Ok(())
}

pub(crate) async fn next(jobs: &mut Jobs) -> anyhow::Result<Job> {
    timeout(PATIENCE, jobs.next()).await.context("no job comes")??.context("the jobs have ended")
}

pub(crate) async fn until_dead_letters(client: &Client, count: u64) -> anyhow::Result<()> {
    wait_until("the dead letters are written", async || {
        let group = client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default();
        anyhow::ensure!(group.dead_letters == count, "{group:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn a_dead_letter_that_goes_back_is_no_repeat_of_itself() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--repeat-window", "1h"])?;
    send(&client, ProducerRecord::value("first").job_id("a")).await?;
    send(&client, ProducerRecord::value("repeated").job_id("a")).await?;
    let mut jobs = client.work_queue(JOBS).open();
    next(&mut jobs).await?.reject("not yet").await?;
    until_dead_letters(&client, 1).await?;
    assert_eq!(operate(&cluster.bootstrap(), &["queue", "redrive", JOBS])?["sent"], 1);
    send(&client, ProducerRecord::value("last")).await?;
    assert_eq!(next(&mut jobs).await?.value_str(), "first");
    Ok(())
}

#[tokio::test]
async fn dead_letters_of_other_causes_can_go_back_later() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let mut jobs = client.work_queue(JOBS).open();
    for (cause, count) in ["spam", "disk full", "no route", "box full"].into_iter().zip(1..) {
        send(&client, ProducerRecord::value(cause)).await?;
        next(&mut jobs).await?.reject(cause).await?;
        until_dead_letters(&client, count).await?;
    }
    for (flags, expected) in [
        (&["--cause", "disk"][..], &["disk full"][..]),
        (&["--cause", "disk"], &[]),
        (&["--cause", "full"], &["box full"]),
        (&[], &["spam", "no route"]),
        (&["--cause", "spam"], &[]),
    ] {
        let told = operate(&cluster.bootstrap(), &[&["queue", "redrive", JOBS], flags].concat())?;
        assert_eq!(told["sent"], expected.len(), "{flags:?}");
        for value in expected {
            let job = next(&mut jobs).await?;
            assert_eq!(job.value_str(), *value);
            job.accept().await?;
        }
    }
    Ok(())
}

#[tokio::test]
async fn redrive_writes_only_to_the_topics_of_its_queue() -> anyhow::Result<()> {
    const ORIGIN: &str = "ottla-failure-topic";
    let (cluster, client) = one_node().await?;
    cluster.create_topic("payments", 1, &[]).await?;
    cluster.create_topic("failed", 1, &[]).await?;
    let mut jobs = client.work_queue(JOBS).open();
    send(&client, ProducerRecord::value("pay").with_header(ORIGIN, "payments")).await?;
    next(&mut jobs).await?.reject("no").await?;
    until_dead_letters(&client, 1).await?;
    let mut letter = ProducerRecord::value("pay");
    for header in fetch(&cluster, 1, "jobs-dead", 0).await?.remove(0).headers {
        let value = header.value.unwrap_or_default();
        assert!(header.name != ORIGIN || value == JOBS, "{value:?}");
        letter = letter.with_header(header.name, value);
    }
    // As an earlier release wrote it.
    let forged = letter.clone().with_header(ORIGIN, "payments");
    for (topic, record) in [("jobs-dead", &forged), ("failed", &forged), ("failed", &letter)] {
        client.producer().send_and_wait(topic, record.clone()).await?;
    }
    assert_eq!(operate(&cluster.bootstrap(), &["queue", "redrive", JOBS])?["sent"], 2);
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--dead-letters", "failed"])?;
    assert_eq!(operate(&cluster.bootstrap(), &["queue", "redrive", JOBS])?["sent"], 1);
    for (topic, end) in [(JOBS, 1), ("payments", 0)] {
        assert_eq!(offset_of(&cluster, 1, topic, v1::OffsetPosition::Latest).await?, end);
    }
    Ok(())
}

/// It is larger than its job by what happened. A topic that refuses it can be replaced.
#[tokio::test]
async fn the_largest_job_has_a_dead_letter() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let largest = || ProducerRecord::value(incompressible(1024 * 1024 - 200));
    let mut jobs = client.work_queue(JOBS).open();
    send(&client, largest()).await?;
    next(&mut jobs).await?.reject("it is large").await?;
    until_dead_letters(&client, 1).await?;

    cluster.create_topic("narrow", 1, &[]).await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--dead-letters", "narrow"])?;
    send(&client, largest()).await?;
    next(&mut jobs).await?.reject("it is larger").await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--dead-letters", "wide"])?;
    until_dead_letters(&client, 2).await?;
    assert_eq!(
        operate(&cluster.bootstrap(), &["queue", "redrive", JOBS, "--cause", "larger"])?["sent"],
        1
    );
    Ok(())
}

#[tokio::test]
async fn dead_letters_go_to_topics_of_users_only() -> anyhow::Result<()> {
    let (cluster, _) = one_node().await?;
    for topic in ["__consumer_offsets", "dead letters"] {
        let told = ottla(&cluster, &["queue", "set", JOBS, "--dead-letters", topic], b"")?;
        let error = String::from_utf8(told.stderr)?;
        assert!(!told.status.success() && error.contains("the topic name"), "{topic}: {error}");
    }
    Ok(())
}

#[tokio::test]
async fn a_queue_is_not_set_to_an_unknown_topic_or_its_own_dead_letters() -> anyhow::Result<()> {
    let (cluster, _) = one_node().await?;
    let at = cluster.bootstrap();
    cluster.create_topic("failed", 1, &[]).await?;
    operate(&at, &["queue", "set", "mail", "--topic", JOBS, "--dead-letters", "failed"])?;
    operate(&at, &["queue", "set", "bills", "--topic", JOBS])?;
    for (flags, expected) in [
        (["mistyped", "--topic", "job"], "UNKNOWN_TOPIC"),
        ([JOBS, "--dead-letters", JOBS], "jobs again"),
        (["mail", "--dead-letters", JOBS], "jobs again"),
        (["mail", "--topic", "failed"], "jobs again"),
    ] {
        let told = ottla(&cluster, &[&["queue", "set"], &flags[..]].concat(), b"")?;
        let error = String::from_utf8(told.stderr)?;
        assert!(!told.status.success() && error.contains(expected), "{flags:?}: {error}");
    }
    for (command, count) in [(&["queue", "stats"][..], 2), (&["queue", "stats", "mail"], 1)] {
        assert_eq!(operate(&at, command)?["queues"].as_array().map(Vec::len), Some(count));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_keeps_its_job_when_leases_get_shorter() -> anyhow::Result<()> {
    let (cluster, client) = one_node().await?;
    let mut jobs = client.work_queue(JOBS).open();
    send(&client, ProducerRecord::value("quick")).await?;
    next(&mut jobs).await?.accept().await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--lease", "3s"])?;
    send(&client, ProducerRecord::value("slow")).await?;
    let slow = next(&mut jobs).await?;
    send(&client, ProducerRecord::value("later").deliver_after(Duration::from_secs(4))).await?;
    assert_eq!(next(&mut jobs).await?.value_str(), "later");
    Ok(slow.accept().await?)
}

/// Beside an idle worker a settlement lingers. No other write comes that it could go with.
#[tokio::test]
async fn a_settlement_that_lingers_is_written_before_it_is_answered() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--lease", "10m"])?;
    send(&client, ProducerRecord::value("only")).await?;
    let mut jobs = client.work_queue(JOBS).open();
    let job = next(&mut jobs).await?;
    let _idle = client.work_queue(JOBS).open();
    wait_until("both workers have joined", async || {
        let workers = client.admin().describe_share_group(JOBS).await?.workers;
        anyhow::ensure!(workers.len() == 2, "{workers:?}");
        Ok(())
    })
    .await?;
    job.accept().await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    assert_eq!(client.admin().describe_share_group(JOBS).await?.partitions[0].start, 1);
    Ok(())
}

/// The node that stops does not coordinate, so it could still tell the one that does.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_worker_keeps_its_job_when_its_node_is_restarted() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    let client = client(&cluster).await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--lease", "10m"])?;
    send(&client, ProducerRecord::value("slow")).await?;
    let other = client.admin().describe_share_group(JOBS).await?.coordinator_id % 3 + 1;
    let mut service = ShareGroupServiceClient::new(cluster.node(other).channel()?);
    let (requests, outgoing) = mpsc::unbounded_channel();
    let start = Some(v1::WorkStart {
        group: JOBS.to_owned(),
        topics: vec![JOBS.to_owned()],
        ..Default::default()
    });
    requests.send(v1::WorkRequest { start, add_credit: 1, ..Default::default() })?;
    let mut answers = service.work(UnboundedReceiverStream::new(outgoing)).await?.into_inner();
    while answers.message().await?.context("the stream goes on")?.jobs.is_empty() {}
    anyhow::ensure!(cluster.node(other).stop()?.success(), "stopped badly");
    let group = client.admin().describe_share_group(JOBS).await?.group.unwrap_or_default();
    assert_eq!((group.leased, group.ready), (1, 0));
    Ok(())
}

/// The queue has had no worker yet, and retention looks before its coordinator has said anything.
#[tokio::test]
async fn retention_leaves_jobs_of_a_queue_that_is_set_also_after_a_restart() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(1, "log_retention_check_ms = 10\n").await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    cluster.create_topic("others", 1, &[("retention.ms", "1")]).await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--keep", "1d"])?;
    let client = client(&cluster).await?;
    for value in ["cancelled", "kept"] {
        send(&client, ProducerRecord::value(value)).await?;
    }
    operate(&cluster.bootstrap(), &["queue", "cancel", JOBS, "--partition", "0", "--offset", "0"])?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    operate(&cluster.bootstrap(), &["topic", "alter", JOBS, "--config", "retention.ms=1"])?;
    // Twice, so that retention has looked at every partition in between.
    for end in 1..=2 {
        client.producer().send_and_wait("others", ProducerRecord::value("old")).await?;
        wait_until("retention takes what no queue needs", async || {
            let start = offset_of(&cluster, 1, "others", v1::OffsetPosition::Earliest).await?;
            anyhow::ensure!(start == end, "it starts at {start}");
            Ok(())
        })
        .await?;
    }
    assert_eq!(next(&mut client.work_queue(JOBS).open()).await?.value_str(), "kept");
    Ok(())
}
