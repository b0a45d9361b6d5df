//! Tiered storage with a directory as the bucket. `chaos-tests/system/tiering` uses a server.

mod combinations;
mod deleted;
mod full_disk;
mod recovery;
mod recovery_point;
mod restore;
mod settings;

use crate::kafka_calls::{self, call};
use crate::plain::{ottla, succeeded};
use crate::queue_edges::{JOBS, next};
use crate::queues::client;
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_client::{Client, ProducerRecord, StartPosition, v1};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use std::path::{Path, PathBuf};
use tempfile::TempDir;

const TOPIC: &str = "events";

pub(crate) const TIERED: [(&str, &str); 3] =
    [("remote.storage.enable", "true"), ("local.retention.ms", "1"), ("segment.bytes", "4096")];

pub(crate) fn options(dir: &Path) -> String {
    format!(
        "{KAFKA_LISTEN}remote_storage_url = \"file://{}/bucket\"\nremote_object_bytes = 8192\n\
         remote_upload_interval_ms = 200\nremote_delete_delay_ms = 1000\n\
         log_retention_check_ms = 50\nlog_cleaner_backoff_ms = 50\ndisk_alert_free_bytes = 0\n",
        dir.display()
    )
}

pub(crate) async fn start(nodes: u64) -> anyhow::Result<(TempDir, Cluster, Client)> {
    let dir = tempfile::tempdir()?;
    let cluster = Cluster::start_patient_with(nodes, &options(dir.path())).await?;
    let client = client(&cluster).await?;
    Ok((dir, cluster, client))
}

fn value(number: u64) -> String {
    format!("{number:01000}")
}

/// Writes each record as a batch of its own.
async fn write(client: &Client, topic: &str, numbers: std::ops::Range<u64>) -> anyhow::Result<()> {
    let producer = client.producer();
    for number in numbers {
        producer.send_and_wait(topic, ProducerRecord::value(value(number))).await?;
    }
    Ok(())
}

/// The numbers that a committed read of the whole topic finds.
fn read(cluster: &Cluster, topic: &str) -> anyhow::Result<Vec<u64>> {
    let consume = ["consume", topic, "--until", "end", "--isolation", "read-committed"];
    let output = succeeded(ottla(cluster, &consume, b"")?)?;
    String::from_utf8(output)?.lines().map(|line| Ok(line.parse()?)).collect()
}

async fn tiering(
    client: &Client,
    topic: &str,
) -> anyhow::Result<(v1::PartitionLog, v1::PartitionTiering)> {
    let mut log = client
        .admin()
        .describe_logs(&[topic.to_owned()], None)
        .await?
        .found
        .pop()
        .context("no leader")?;
    let tiering = log.tiering.take().context("not tiered")?;
    Ok((log, tiering))
}

/// Waits until all records exist only in the bucket.
pub(crate) async fn until_offloaded(client: &Client, topic: &str) -> anyhow::Result<()> {
    wait_until("the local records are evicted", async || {
        let logs = client.admin().describe_logs(&[topic.to_owned()], None).await?.found;
        let is_evicted = |log: &v1::PartitionLog| {
            log.tiering.as_ref().is_some_and(|it| it.local_start_offset == log.high_watermark)
        };
        ensure!(
            logs.iter().any(|log| log.high_watermark > 0) && logs.iter().all(is_evicted),
            "{logs:?}"
        );
        Ok(())
    })
    .await
}

/// The files in and below a directory, sorted.
pub(crate) fn files(dir: &Path, extension: &str) -> Vec<PathBuf> {
    let entries = std::fs::read_dir(dir).into_iter().flatten().flatten().map(|entry| entry.path());
    let found =
        entries.flat_map(|path| if path.is_dir() { files(&path, extension) } else { vec![path] });
    let mut found: Vec<_> =
        found.filter(|path| path.to_string_lossy().ends_with(extension)).collect();
    found.sort();
    found
}

async fn kafka_fetch(cluster: &Cluster, topics: &[&str]) -> anyhow::Result<Vec<(ErrorCode, bool)>> {
    let topic = |name: &&str| FetchTopic {
        name: (*name).to_owned(),
        partitions: vec![FetchPartition { max_bytes: 1 << 20, ..Default::default() }],
        ..Default::default()
    };
    let topics = topics.iter().map(topic).collect();
    let request = FetchRequest {
        max_wait_ms: 600_000,
        min_bytes: 1,
        max_bytes: 1 << 20,
        topics,
        ..Default::default()
    };
    let response = kafka_calls::connect(cluster, 1).await?.ask(12, &request).await?;
    let partitions = response.topics.into_iter().flat_map(|topic| topic.partitions);
    Ok(partitions.map(|it| (it.error_code, !it.records.is_empty())).collect())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_records_are_read_on_both_ports_by_offset_and_by_time() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(1).await?;
    // An existing topic.
    cluster.create_topic(TOPIC, 1, &TIERED[1..]).await?;
    write(&client, TOPIC, 0..30).await?;
    cluster.ottla(&["topic", "alter", TOPIC, "--config", "remote.storage.enable=true"])?;
    until_offloaded(&client, TOPIC).await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await?;
    assert_eq!(kafka_fetch(&cluster, &[TOPIC]).await?, [(ErrorCode::None, true)]);
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..30));
    let time = crate::plain::fetch(&cluster, 1, TOPIC, 17).await?[0].timestamp_ms;
    for (timestamp, offset) in
        [(-2, 0), (-1, 30), (-3, 29), (-4, 30), (-5, 29), (-6, 30), (time, 17)]
    {
        let partitions = vec![ListOffsetsPartition { timestamp, ..Default::default() }];
        let topics = vec![ListOffsetsTopic { name: TOPIC.to_owned(), partitions }];
        let request = ListOffsetsRequest { topics, ..Default::default() };
        let code = |it: &ListOffsetsResponse| it.topics[0].partitions[0].error_code;
        let (response, _) = call((&cluster, &[1]), 11, &request, code).await?;
        let found = response.topics[0].partitions[0].offset;
        // Records may share a millisecond.
        assert!(
            found == offset
                || (timestamp == time || timestamp == -3) && (0..offset).contains(&found),
            "{timestamp}: {found}"
        );
    }
    let metrics = cluster.nodes()[0].get("/metrics").await?;
    assert!(metrics.contains("ottla_remote_log_bytes{topic=\"events\"}"), "{metrics}");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deletion_and_retention_reach_the_bucket() -> anyhow::Result<()> {
    let (dir, mut cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    write(&client, TOPIC, 0..40).await?;
    until_offloaded(&client, TOPIC).await?;
    let until_swept = async || {
        wait_until("only live objects are left", async || {
            let live = tiering(&client, TOPIC).await?.1.remote_objects as usize;
            let found = [".records", ".manifest"].map(|kind| files(dir.path(), kind).len());
            ensure!(found == [live, live.min(1)], "{found:?}, and {live} are live");
            Ok(())
        })
        .await
    };
    let first = files(dir.path(), ".records")[0].clone();
    assert_eq!(client.admin().delete_records(TOPIC, 0, Some(21)).await?, 21);
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(21..40));
    until_swept().await?;
    assert!(!first.exists());

    cluster.ottla(&["topic", "alter", TOPIC, "--config", "retention.ms=1"])?;
    wait_until("everything has expired", async || {
        ensure!(client.offset_of(TOPIC, 0, StartPosition::Start).await? == 40);
        Ok(())
    })
    .await?;
    until_swept().await?;

    cluster.ottla(&["topic", "alter", TOPIC, "--config", "retention.ms=-1"])?;
    write(&client, TOPIC, 40..42).await?;
    until_offloaded(&client, TOPIC).await?;
    assert_eq!(read(&cluster, TOPIC)?, [40, 41]);
    cluster.ottla(&["topic", "delete", TOPIC, "--now"])?;
    wait_until("the deleted topic's objects are gone", async || {
        ensure!(files(&dir.path().join("bucket/topics"), "").is_empty());
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_object_is_a_named_error_and_delays_only_its_jobs() -> anyhow::Result<()> {
    let (dir, mut cluster, client) = start(1).await?;
    let nothing = cluster.ottla(&["bucket", "verify"]).unwrap_err();
    assert!(nothing.to_string().contains("nothing was verified"), "{nothing}");
    cluster.create_topic(JOBS, 1, &TIERED).await?;
    write(&client, JOBS, 0..12).await?;
    until_offloaded(&client, JOBS).await?;
    assert_eq!(cluster.ottla(&["bucket", "verify", "--deep"])?["problems"], serde_json::json!([]));
    let (object, aside) = (files(dir.path(), ".records")[0].clone(), dir.path().join("aside"));
    std::fs::rename(&object, &aside)?;
    assert_eq!(kafka_fetch(&cluster, &[JOBS]).await?, [(ErrorCode::CorruptMessage, false)]);
    let error = crate::plain::fetch(&cluster, 1, JOBS, 0).await.unwrap_err();
    assert!(error.to_string().contains("it is missing"), "{error}");
    let verified = ottla(&cluster, &["bucket", "verify"], b"")?;
    assert_eq!(verified.status.code(), Some(1));
    assert!(String::from_utf8(verified.stdout)?.contains("jobs-0, offsets 0 to"));

    let end = tiering(&client, JOBS).await?.1.remote_end_offset;
    write(&client, JOBS, end..end + 1).await?;
    until_offloaded(&client, JOBS).await?;
    let mut done = Vec::new();
    let mut finish = async |last: u64| {
        let mut jobs = client.work_queue(JOBS).open();
        while done.last() != Some(&last) {
            let job = next(&mut jobs).await?;
            done.extend((0..=end).find(|number| job.value_str() == value(*number)));
            job.accept().await?;
        }
        jobs.close().await;
        anyhow::Ok(done.clone())
    };
    let missing = finish(end).await?[0];
    until_unreadable(&cluster).await?;
    cluster.node(1).stop()?;
    std::fs::rename(&aside, &object)?;
    cluster.node(1).start()?;
    assert_eq!(client.admin().describe_share_group(JOBS).await?.partitions[0].start, 0);
    wait_until("the gap closes without a worker", async || {
        let queue = client.admin().describe_share_group(JOBS).await?.group.unwrap();
        ensure!(queue.ready > 0, "{queue:?}");
        Ok(())
    })
    .await?;
    assert_eq!(finish(missing - 1).await?, Vec::from_iter((missing..=end).chain(0..missing)));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_object_is_reported_until_it_returns() -> anyhow::Result<()> {
    let (dir, cluster, client) = start(1).await?;
    cluster.create_topic(JOBS, 1, &TIERED).await?;
    write(&client, JOBS, 0..1).await?;
    let mut jobs = client.work_queue(JOBS).open();
    next(&mut jobs).await?.accept().await?;
    jobs.close().await;
    until_offloaded(&client, JOBS).await?;
    let readable = files(dir.path(), ".records");
    write(&client, JOBS, 1..2).await?;
    until_offloaded(&client, JOBS).await?;
    let object =
        files(dir.path(), ".records").into_iter().find(|it| !readable.contains(it)).unwrap();
    let aside = dir.path().join("aside");
    std::fs::rename(&object, &aside)?;

    let queue = client.admin().describe_share_group(JOBS).await?.group.unwrap();
    assert_eq!((queue.ready + queue.unread, queue.unmeasured_partitions), (1, 0));
    assert!(cluster.ottla(&["queue", "peek", JOBS]).is_err());
    for is_missing in [true, false] {
        assert_eq!(
            client.admin().flush_bucket().await?.concat().contains("it is missing"),
            is_missing
        );
        for command in [["cluster", "health"], ["bucket", "status"]] {
            let text = String::from_utf8(ottla(&cluster, &command, b"")?.stdout)?;
            assert_eq!(text.contains("damaged objects"), is_missing, "{text}");
        }
        std::fs::copy(&aside, &object)?;
    }
    Ok(())
}

async fn until_unreadable(cluster: &Cluster) -> anyhow::Result<()> {
    wait_until("the queue reports the object", async || {
        let described = cluster.ottla(&["queue", "describe", JOBS])?.to_string();
        ensure!(described.contains("it is missing"), "{described}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_waiting_job_that_is_unreadable_delays_no_other() -> anyhow::Result<()> {
    let (dir, mut cluster, client) = start(1).await?;
    cluster.create_topic(JOBS, 1, &TIERED).await?;
    write(&client, JOBS, 0..2).await?;
    let mut jobs = client.work_queue(JOBS).open();
    let unfinished = next(&mut jobs).await?;
    next(&mut jobs).await?.accept().await?;
    drop(unfinished);
    jobs.close().await;
    until_offloaded(&client, JOBS).await?;
    cluster.node(1).stop()?;
    let (object, aside) = (files(dir.path(), ".records")[0].clone(), dir.path().join("aside"));
    std::fs::rename(&object, &aside)?;
    cluster.node(1).start()?;
    let mut jobs = client.work_queue(JOBS).at_once(1).open();
    until_unreadable(&cluster).await?;
    write(&client, JOBS, 2..3).await?;
    let job = next(&mut jobs).await?;
    assert_eq!(job.value_str(), value(2));
    std::fs::rename(&aside, &object)?;
    job.accept().await?;
    assert_eq!(next(&mut jobs).await?.value_str(), value(0));
    Ok(())
}

/// A FIFO in place of the object blocks its download.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_frozen_store_delays_no_other_partition_and_is_reported() -> anyhow::Result<()> {
    let (dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    cluster.create_topic("live", 1, &[]).await?;
    write(&client, TOPIC, 0..1).await?;
    write(&client, "live", 0..1).await?;
    until_offloaded(&client, TOPIC).await?;
    let object = &files(dir.path(), ".records")[0];
    std::fs::remove_file(object)?;
    nix::unistd::mkfifo(object, nix::sys::stat::Mode::S_IRWXU)?;
    let fetched = kafka_fetch(&cluster, &[TOPIC, "live"]).await?;
    assert_eq!(fetched, [(ErrorCode::None, false), (ErrorCode::None, true)]);

    let fifo = dir.path().join("fifo");
    nix::unistd::mkfifo(&fifo, nix::sys::stat::Mode::S_IRWXU)?;
    std::fs::rename(fifo, dir.path().join("bucket/owner"))?;
    wait_until("the frozen store is reported", async || {
        let status = cluster.ottla(&["bucket", "status"])?.to_string();
        ensure!(status.contains("has not responded within"), "{status}");
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_outage_deletes_nothing_and_blocks_no_write() -> anyhow::Result<()> {
    let (dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    cluster.create_topic("clock", 1, &[("retention.ms", "1")]).await?;
    write(&client, TOPIC, 0..5).await?;
    until_offloaded(&client, TOPIC).await?;
    let (topics, aside) = (dir.path().join("bucket/topics"), dir.path().join("aside"));
    std::fs::rename(&topics, &aside)?;
    std::fs::write(&topics, "not a directory")?;
    write(&client, TOPIC, 5..30).await?;
    // Two deletions in another topic span a whole pass of retention.
    for end in 1..=2 {
        write(&client, "clock", 0..1).await?;
        wait_until("retention has run, and an upload has failed", async || {
            ensure!(client.offset_of("clock", 0, StartPosition::Start).await? == end);
            ensure!(!tiering(&client, TOPIC).await?.1.error.is_empty());
            Ok(())
        })
        .await?;
    }
    let (_, status) = tiering(&client, TOPIC).await?;
    assert_eq!((status.local_start_offset, status.remote_end_offset), (5, 5));
    assert!(status.upload_lag_bytes > 0);
    assert_eq!(crate::plain::fetch(&cluster, 1, TOPIC, 5).await?[0].offset, 5);
    std::fs::remove_file(&topics)?;
    std::fs::rename(&aside, &topics)?;
    until_offloaded(&client, TOPIC).await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..30));
    Ok(())
}

async fn kafka_write(
    cluster: &Cluster,
    node: u64,
    sequence: i32,
) -> anyhow::Result<(ErrorCode, i64)> {
    let code = |written: &ProduceResponse| written.topics[0].partitions[0].error_code;
    let (written, _) =
        call((cluster, &[node]), 11, &kafka_calls::produce(TOPIC, 0, sequence)?, code).await?;
    Ok((code(&written), written.topics[0].partitions[0].base_offset))
}

/// One replica on node 1, and then one on node 2.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_replica_copies_no_history_and_still_knows_the_producers() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(3).await?;
    let configs = TIERED.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    client
        .admin()
        .create_topic(ottla_client::NewTopic {
            configs,
            replication_factor: 1,
            ..ottla_client::NewTopic::new(TOPIC, 1)
        })
        .await?;
    let old = cluster.leader(TOPIC, 0).await?;
    // These records are from 1970.
    cluster.ottla(&["topic", "alter", TOPIC, "--config", "retention.ms=-1"])?;
    for sequence in 0..3 {
        assert_eq!(kafka_write(&cluster, old, sequence).await?, (ErrorCode::None, sequence.into()));
    }
    until_offloaded(&client, TOPIC).await?;
    let new = old % 3 + 1;
    cluster.ottla(&[
        "topic",
        "reassign",
        TOPIC,
        "--partition",
        "0",
        "--replicas",
        &new.to_string(),
    ])?;
    assert_eq!(kafka_write(&cluster, new, 2).await?, (ErrorCode::None, 2), "a retry");
    let (log, tiering) = tiering(&client, TOPIC).await?;
    assert_eq!(
        (log.log_start_offset, tiering.local_start_offset, log.high_watermark, log.log_bytes),
        (0, 3, 3, 0)
    );
    assert_eq!(crate::plain::fetch(&cluster, new, TOPIC, 0).await?[0].offset, 0);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_bucket_wins_an_unclean_election() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(3).await?;
    let unclean =
        [("unclean.leader.election.enable", "true"), ("min.insync.replicas", "1"), TIERED[0]];
    let configs = unclean.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    client
        .admin()
        .create_topic(ottla_client::NewTopic {
            configs,
            replication_factor: 2,
            ..ottla_client::NewTopic::new(TOPIC, 1)
        })
        .await?;
    write(&client, TOPIC, 0..3).await?;
    let leader = cluster.leader(TOPIC, 0).await?;
    let replicas = cluster.describe(TOPIC).await?.partitions.remove(0).replicas;
    let follower = replicas.into_iter().find(|node| *node != leader).context("a follower")?;
    cluster.node(follower).stop()?;
    write(&client, TOPIC, 3..9).await?;
    wait_until("everything is uploaded", async || {
        ensure!(tiering(&client, TOPIC).await?.1.remote_end_offset == 9);
        Ok(())
    })
    .await?;
    cluster.node(leader).kill()?;
    cluster.node(follower).start()?;
    write(&client, TOPIC, 9..12).await?;
    cluster.node(leader).start()?;
    cluster.wait_healthy().await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..12));
    Ok(())
}
