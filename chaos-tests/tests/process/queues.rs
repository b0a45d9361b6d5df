//! Work queues of real processes: each job is done once it was accepted, and not before, whichever
//! nodes and workers are killed.

mod commands;
mod delayed;
mod failures;
mod http;
mod limits;
mod quotas;
pub(crate) mod redrive;
mod rest;
mod routing;
mod topics;
pub(crate) mod workers;

use crate::plain::{ottla, succeeded};
use crate::queue_edges::next;
use anyhow::Context as _;
use ottla_chaos::crew::{self, Crew};
use ottla_chaos::process::{Cluster, ottla as operate, wait_until};
use ottla_client::processing::Failure;
use ottla_client::{
    Client, ClientOptions, Compression, HostPort, Job, Producer, ProducerOptions, ProducerRecord,
    v1,
};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::UnboundedReceiverStream;
use v1::share_group_service_client::ShareGroupServiceClient;
use v1::topic_service_client::TopicServiceClient;

pub(crate) async fn client(cluster: &Cluster) -> anyhow::Result<Client> {
    let nodes = HostPort::parse_list(&cluster.bootstrap().join(","))?;
    Ok(Client::connect(&nodes, ClientOptions::default()).await?)
}

async fn send(client: &Client, topic: &str, jobs: std::ops::Range<u64>) -> anyhow::Result<()> {
    let producer = client.producer();
    let topic = producer.topic(topic).await?;
    for number in jobs {
        // A few jobs have the same key.
        let record = ProducerRecord::keyed((number / 4).to_string(), number.to_string());
        drop(topic.send(record).await?);
    }
    producer.flush().await;
    producer.shutdown().await;
    Ok(())
}

fn number(job: &Job) -> anyhow::Result<u64> {
    Ok(job.value_str().parse()?)
}

/// Nodes are killed, one after the other, while workers come and go.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_job_is_done_whichever_node_is_killed() -> anyhow::Result<()> {
    const MEANWHILE: usize = 50;
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic(crew::TOPIC, crew::PARTITIONS, &[]).await?;
    cluster.create_topic(crew::DEAD_LETTERS, 1, &[]).await?;
    let client = client(&cluster).await?;
    let crew = Crew::open(client.clone(), vec![client; 4]).await?;
    let works_on = async || {
        let wanted = crew.accepted() + MEANWHILE;
        wait_until("jobs are done", async || {
            anyhow::ensure!(crew.accepted() >= wanted, "{} of {wanted}", crew.accepted());
            Ok(())
        })
        .await
    };
    for node in 1..=3 {
        works_on().await?;
        cluster.node(node).kill()?;
        works_on().await?;
        cluster.node(node).start()?;
        cluster.wait_healthy().await?;
    }
    let figures = crew.close(Duration::from_secs(30)).await?;
    assert!(figures.accepted >= 6 * MEANWHILE && figures.dead > 0, "{figures}");
    Ok(())
}

/// A job that always fails becomes a dead letter with its cause, and goes back from there. One that
/// is due later comes in time. One that is cancelled does not come.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_fail_and_wait_and_are_cancelled() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    cluster.create_topic("mails", 1, &[]).await?;
    let client = client(&cluster).await?;
    let bootstrap = cluster.bootstrap();
    let set = ["queue", "set", "mails", "--first-pause", "10ms", "--max-deliveries", "3"];
    assert_eq!(operate(&bootstrap, &set)?["options"]["max-deliveries"], "3");
    let producer = client.producer();
    let mails = producer.topic("mails").await?;
    let sent = Instant::now();
    let later = ProducerRecord::value("later").deliver_after(Duration::from_secs(2));
    let never = ProducerRecord::value("never").deliver_after(Duration::from_secs(2));
    mails.send_and_wait(later).await?;
    let never = mails.send_and_wait(never).await?;
    mails.send_and_wait(ProducerRecord::value("bad")).await?;
    mails.send_and_wait(ProducerRecord::value("good")).await?;

    let mut jobs = client.work_queue("mails").at_once(1).open();
    let offset = never.offset.context("it is written")?;
    let (mut tried, mut done) = (0, Vec::new());
    while done.len() < 2 {
        let job = jobs.next().await?.context("a job")?;
        match &*job.value_str() {
            "bad" => {
                tried += 1;
                job.fail("the mailbox is full").await?;
            }
            value => {
                done.push(value.to_owned());
                job.accept().await?;
                if value == "good" {
                    let offset = offset.to_string();
                    let cancel = ["queue", "cancel", "mails", "--partition", "0", "--offset"];
                    let cancelled = operate(&bootstrap, &[&cancel[..], &[&offset]].concat())?;
                    assert_eq!(cancelled["cancelled"], 1);
                }
            }
        }
    }
    assert_eq!((tried, &done[..]), (3, &["good".to_owned(), "later".to_owned()][..]));
    assert!(sent.elapsed() >= Duration::from_secs(2), "{:?}", sent.elapsed());

    let dead = ["consume", "mails-dead", "--until", "end", "--format", "json"];
    wait_until("the dead letter is there", async || {
        let text = String::from_utf8(succeeded(ottla(&cluster, &dead, b"")?)?)?;
        anyhow::ensure!(text.contains("the mailbox is full"), "{text}");
        Ok(())
    })
    .await?;
    assert_eq!(operate(&bootstrap, &["queue", "redrive", "mails"])?["sent"], 1);
    assert_eq!(operate(&bootstrap, &["queue", "redrive", "mails"])?["sent"], 0);
    let again = jobs.next().await?.context("it comes again")?;
    assert_eq!((&*again.value_str(), again.deliveries), ("bad", 1));
    assert!(Failure::of(&again).is_none(), "as it was");
    again.reject("it is spam").await?;
    wait_until("nothing is left", async || {
        let listed = operate(&bootstrap, &["queue", "list"])?;
        let queue = &listed["queues"][0];
        let left = ["waiting", "working", "later", "dead"].map(|name| queue[name].as_u64());
        anyhow::ensure!(left == [Some(0); 4], "{queue}");
        Ok(())
    })
    .await?;
    Ok(())
}

/// A worker that is gone loses its jobs at once, and one that is slow keeps its own.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn jobs_of_a_dead_worker_go_to_others() -> anyhow::Result<()> {
    let cluster = Cluster::start(1).await?;
    cluster.create_topic("jobs", 2, &[]).await?;
    let client = client(&cluster).await?;
    let lease = v1::ShareGroupOptions { lease_ms: Some(1_000), ..Default::default() };
    client.admin().alter_share_group("jobs", lease, false).await?;
    send(&client, "jobs", 0..20).await?;
    let mut slow = client.work_queue("jobs").at_once(1).open();
    let slow_one = slow.next().await?.context("a job")?;
    let begun = Instant::now();
    let mut dying = client.work_queue("jobs").at_once(10).open();
    let lost = dying.next().await?.context("a job")?;
    drop((dying, lost));
    let mut seen = BTreeSet::new();
    let mut other = client.work_queue("jobs").at_once(10).open();
    while seen.len() < 19 {
        let job = other.next().await?.context("a job")?;
        assert!(seen.insert(number(&job)?), "{} comes twice", job.value_str());
        job.accept().await?;
    }
    assert!(begun.elapsed() < Duration::from_secs(10), "{:?}", begun.elapsed());
    // Longer than its lease: the client has it go on.
    wait_until("time passes", async || {
        anyhow::ensure!(begun.elapsed() > Duration::from_millis(2_500));
        Ok(())
    })
    .await?;
    slow_one.accept().await?;
    assert!(!seen.contains(&number(&slow_one)?));
    Ok(())
}

/// A worker hears what became of its jobs, and the last of them is not followed by any. The node
/// that coordinates sends that together with the next job.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_next_job_comes_with_what_became_of_the_last() -> anyhow::Result<()> {
    const JOBS: u64 = 6;
    let cluster = Cluster::start(3).await?;
    cluster.create_topic("jobs", 1, &[]).await?;
    send(&client(&cluster).await?, "jobs", 0..JOBS).await?;
    let node = cluster.bootstrap().swap_remove(0);
    let (mut here, mut elsewhere) = (false, false);
    // Which node coordinates a group follows from the group's name.
    for group in (0..100).map(|number| format!("group-{number}")) {
        let mut service = ShareGroupServiceClient::connect(format!("http://{node}")).await?;
        let (requests, outgoing) = mpsc::unbounded_channel();
        let start =
            Some(v1::WorkStart { group, topics: vec!["jobs".to_owned()], ..Default::default() });
        requests.send(v1::WorkRequest { start, add_credit: 1, ..Default::default() })?;
        let answers = service.work(UnboundedReceiverStream::new(outgoing)).await?;
        let mut answers = answers.into_inner();
        let hello = answers.message().await?.context("the stream begins")?;
        let coordinator = hello.coordinator.context("there is one")?;
        let coordinates = node.ends_with(&format!(":{}", coordinator.port));
        let (mut offsets, mut settled, mut together) = (Vec::new(), Vec::new(), 0);
        while settled.len() < JOBS as usize {
            let answer = answers.message().await?.context("the stream goes on")?;
            together += u64::from(!answer.settled.is_empty() && !answer.jobs.is_empty());
            for one in answer.settled {
                assert_eq!(one.error, None);
                settled.push(one.correlation_id);
            }
            for v1::SharedJob { topic, partition, deliveries, record, .. } in answer.jobs {
                let offset = record.context("a record")?.offset;
                offsets.push(offset);
                let done = v1::Settlement {
                    correlation_id: offset,
                    topic,
                    partition,
                    offset,
                    deliveries,
                    ..Default::default()
                };
                let settlements = vec![done];
                requests.send(v1::WorkRequest {
                    add_credit: 1,
                    settlements,
                    ..Default::default()
                })?;
            }
        }
        assert_eq!((&offsets, &settled), (&(0..JOBS).collect(), &offsets));
        assert!(!coordinates || together == JOBS - 1, "{together} came together");
        (here, elsewhere) = (here || coordinates, elsewhere || !coordinates);
        if here && elsewhere {
            return Ok(());
        }
    }
    anyhow::bail!("one node coordinates all groups, or none")
}

/// Both jobs exceed gRPC's default message limit, the second only once it is decompressed.
#[tokio::test]
async fn a_coordinator_without_a_replica_reads_large_and_compressed_jobs() -> anyhow::Result<()> {
    const BYTES: usize = 5_000_000;
    let mut cluster = Cluster::start_patient(3).await?;
    let client = client(&cluster).await?;
    client
        .admin()
        .alter_share_group(
            "jobs",
            v1::ShareGroupOptions { max_deliveries: Some(1), ..Default::default() },
            false,
        )
        .await?;
    let other = client.admin().describe_share_group("jobs").await?.coordinator_id % 3 + 1;
    let topic = v1::CreateTopicRequest {
        name: "jobs".to_owned(),
        assignments: vec![v1::PartitionReplicas { partition: 0, replicas: vec![other] }],
        configs: [("max.message.bytes".to_owned(), "8000000".to_owned())].into(),
        ..Default::default()
    };
    TopicServiceClient::new(cluster.node(other).channel()?).create_topic(topic).await?;
    let mut jobs = client.work_queue("jobs").open();
    for compression in [Compression::None, Compression::Zstd] {
        let producer =
            Producer::new(&client, ProducerOptions { compression, ..Default::default() });
        producer.send_and_wait("jobs", ProducerRecord::value(vec![b'x'; BYTES])).await?;
        let job = next(&mut jobs).await?;
        assert_eq!(job.value_str().len(), BYTES);
        job.accept().await?;
    }
    Ok(())
}

#[tokio::test]
async fn a_handler_that_exceeds_its_time_limit_leaves_a_dead_letter() -> anyhow::Result<()> {
    let cluster = Cluster::start(3).await?;
    for topic in ["jobs", "jobs-dead"] {
        cluster.create_topic(topic, 1, &[]).await?;
    }
    let client = client(&cluster).await?;
    let options = v1::ShareGroupOptions { max_deliveries: Some(1), ..Default::default() };
    client.admin().alter_share_group("jobs", options, false).await?;
    send(&client, "jobs", 0..1).await?;
    let reader = |seconds| {
        let builder = ottla_client::Consumer::builder(&client).group("readers");
        builder.subscribe(["jobs-dead"]).session_timeout(Duration::from_secs(seconds)).build()
    };
    let error = reader(1).await?.next_record().await.err().context("too short a session")?;
    assert!(format!("{error:?}").contains("session timeout must be"), "{error:?}");

    let (worker, reader) =
        (client.work_queue("jobs").time_limit(Duration::ZERO), reader(60).await?);
    let letter = tokio::select! {
        ended = worker.run(|_| std::future::pending::<Result<(), String>>()) => anyhow::bail!("{ended:?}"),
        letter = reader.next_record() => letter?.context("a dead letter")?,
    };
    assert!(format!("{:?}", letter.record.headers).contains("time limit"));
    send(&client, "jobs-dead", 0..2).await?;
    assert_eq!(reader.lag(&letter.partition).await?, Some(2));
    Ok(())
}
