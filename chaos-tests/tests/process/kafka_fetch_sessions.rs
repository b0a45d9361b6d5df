//! Incremental fetch sessions (KIP-227). `test_responses.py` compares the responses with Kafka's.

use crate::alarms::{delay_syscall, try_strace};
use crate::kafka_calls::{TOPIC, call, connect, produce};
use crate::network::not_tried;
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla, wait_until};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use std::time::Duration;

const PARTITIONS: i32 = 50;

/// Longer than a test may take, so a fetch that is not woken fails it.
const FOR_EVER_MS: i32 = 60_000;

struct Session {
    connection: Connection,
    id: i32,
    epoch: i32,
    max_bytes: i32,
}

impl Session {
    /// Starts a node and a session on all partitions, each of which has one record.
    async fn start() -> anyhow::Result<(Cluster, Self)> {
        let cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
        cluster.create_topic(TOPIC, PARTITIONS.try_into()?, &[]).await?;
        for partition in 0..PARTITIONS {
            write(&cluster, partition).await?;
        }
        let connection = connect(&cluster, 1).await?;
        let mut session = Self { connection, id: 0, epoch: 0, max_bytes: 1 << 20 };
        let all: Vec<_> = (0..PARTITIONS).map(|partition| (partition, 1)).collect();
        assert_eq!(session.fetch(&all, 0).await?.len(), all.len());
        Ok((cluster, session))
    }

    /// Moves the given partitions to the given offsets, and fetches.
    async fn fetch(
        &mut self,
        moved: &[(i32, i64)],
        max_wait_ms: i32,
    ) -> anyhow::Result<Vec<FetchedPartition>> {
        let partitions = moved.iter().map(|&(index, fetch_offset)| FetchPartition {
            index,
            fetch_offset,
            max_bytes: 1 << 20,
            ..Default::default()
        });
        let request = FetchRequest {
            session_id: self.id,
            session_epoch: self.epoch,
            max_wait_ms,
            min_bytes: 1,
            max_bytes: self.max_bytes,
            topics: vec![FetchTopic {
                name: TOPIC.to_owned(),
                partitions: partitions.collect(),
                ..Default::default()
            }],
            ..Default::default()
        };
        let response = self.connection.ask(12, &request).await?;
        assert_eq!(response.error_code, ErrorCode::None);
        assert_ne!(response.session_id, 0);
        (self.id, self.epoch) = (response.session_id, self.epoch + 1);
        Ok(response.topics.into_iter().flat_map(|topic| topic.partitions).collect())
    }
}

async fn write(cluster: &Cluster, partition: i32) -> anyhow::Result<()> {
    let code = |written: &ProduceResponse| written.topics[0].partitions[0].error_code;
    let (written, _) = call((cluster, &[1]), 11, &produce(TOPIC, partition, -1)?, code).await?;
    assert_eq!(code(&written), ErrorCode::None);
    Ok(())
}

/// The number of reads of single partitions that the node has done.
async fn reads(cluster: &Cluster) -> anyhow::Result<u64> {
    let metrics = cluster.nodes()[0].get("/metrics").await?;
    let count = metrics.lines().find_map(|line| line.strip_prefix("ottla_fetches_total "));
    Ok(count.expect("a metric").parse()?)
}

fn with_records(partitions: &[FetchedPartition]) -> Vec<i32> {
    partitions.iter().filter(|one| !one.records.is_empty()).map(|one| one.index).collect()
}

#[tokio::test]
async fn idle_partitions_are_neither_read_nor_named() -> anyhow::Result<()> {
    let (cluster, mut session) = Session::start().await?;
    let before = reads(&cluster).await?;
    assert_eq!(session.fetch(&[], 50).await?, []);
    let (woken, ()) = tokio::try_join!(session.fetch(&[], FOR_EVER_MS), write(&cluster, 17))?;
    assert_eq!((woken.len(), with_records(&woken)), (1, vec![17]));
    assert_eq!(session.fetch(&[], 0).await?, woken, "the position has not moved");
    assert_eq!(session.fetch(&[(17, 2)], 0).await?, []);
    assert_eq!(reads(&cluster).await? - before, 3);
    Ok(())
}

#[tokio::test]
async fn a_byte_limit_starves_no_partition() -> anyhow::Result<()> {
    let (_cluster, mut session) = Session::start().await?;
    session.max_bytes = 1;
    let mut served = with_records(&session.fetch(&[(3, 0), (4, 0), (5, 0)], 0).await?);
    for _ in 0..5 {
        served.extend(with_records(&session.fetch(&[], 0).await?));
    }
    assert_eq!(served, [3, 4, 5, 3, 4, 5]);
    Ok(())
}

#[tokio::test]
async fn a_slow_disk_shortens_responses_and_starves_no_partition() -> anyhow::Result<()> {
    if let Err(missing) = try_strace() {
        return not_tried(&missing);
    }
    let (mut cluster, mut session) = Session::start().await?;
    delay_syscall(&mut cluster, 1, "pread64", Duration::from_millis(25)).await?;
    (session.connection, session.id, session.epoch) = (connect(&cluster, 1).await?, 0, 0);
    let all = Vec::from_iter((0..PARTITIONS).map(|partition| (partition, 0)));
    let mut served = with_records(&session.fetch(&all, 0).await?);
    assert!(served.len() < all.len());
    while served.len() < all.len() {
        let more = with_records(&session.fetch(&[], 0).await?);
        assert!(!more.is_empty());
        served.extend(more);
    }
    assert_eq!(served[..all.len()], Vec::from_iter(0..PARTITIONS));
    Ok(())
}

#[tokio::test]
async fn deleting_the_topic_ends_the_wait() -> anyhow::Result<()> {
    let (cluster, mut session) = Session::start().await?;
    let bootstrap = cluster.bootstrap();
    let delete = move || ottla(&bootstrap, &["topic", "delete", TOPIC]);
    let deleting = tokio::task::spawn_blocking(delete);
    let failed = session.fetch(&[], FOR_EVER_MS).await?;
    deleting.await??;
    assert!(!failed.is_empty() && failed.iter().all(|one| one.error_code != ErrorCode::None));
    Ok(())
}

/// Starts a session on 30,000 partitions, of which one exists, and returns its id.
async fn large_session(connection: &mut Connection) -> anyhow::Result<i32> {
    let partition = |index| FetchPartition { index, max_bytes: 1 << 20, ..Default::default() };
    let partitions = (PARTITIONS - 1..).take(30_000).map(partition).collect();
    let topics = vec![FetchTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    let request = FetchRequest { session_epoch: 0, topics, ..Default::default() };
    let response = connection.ask(12, &request).await?;
    assert_eq!(with_records(&response.topics[0].partitions), [PARTITIONS - 1]);
    Ok(response.session_id)
}

#[tokio::test]
async fn a_full_cache_serves_new_clients_without_a_session() -> anyhow::Result<()> {
    let (cluster, mut session) = Session::start().await?;
    let mut cached = Vec::new();
    for _ in 0..3 {
        let mut connection = connect(&cluster, 1).await?;
        assert_ne!(large_session(&mut connection).await?, 0);
        cached.push(connection);
    }
    let mut late = connect(&cluster, 1).await?;
    assert_eq!(large_session(&mut late).await?, 0);
    assert_eq!(session.fetch(&[], 0).await?, [], "no session is evicted");
    cached.pop();
    wait_until("a closed connection frees its session", async || {
        anyhow::ensure!(large_session(&mut late).await? != 0, "still full");
        Ok(())
    })
    .await
}
