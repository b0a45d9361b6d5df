//! Kafka consumers that fetch from a follower in their rack (KIP-392).

use crate::kafka_calls::{TOPIC, call, connect, produce};
use anyhow::{Context as _, ensure};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;

/// Longer than a test may take, so a fetch that is not woken fails it.
const FOR_EVER_MS: i32 = 60_000;

fn request(rack: &str, fetch_offset: i64, max_wait_ms: i32) -> FetchRequest {
    let partitions =
        vec![FetchPartition { fetch_offset, max_bytes: 1 << 20, ..Default::default() }];
    FetchRequest {
        max_wait_ms,
        min_bytes: 1,
        isolation_level: 1,
        topics: vec![FetchTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }],
        rack_id: rack.to_owned(),
        ..Default::default()
    }
}

async fn fetch(node: &mut Connection, request: FetchRequest) -> anyhow::Result<FetchedPartition> {
    let response = node.ask(12, &request).await?;
    response.topics.into_iter().flat_map(|topic| topic.partitions).next().context("no partition")
}

/// The error, the preferred replica, and whether there are records.
fn summary(fetched: FetchedPartition) -> (ErrorCode, i32, bool) {
    (fetched.error_code, fetched.preferred_read_replica, !fetched.records.is_empty())
}

async fn write(cluster: &Cluster) -> anyhow::Result<()> {
    let code = |written: &ProduceResponse| written.topics[0].partitions[0].error_code;
    let (written, _) = call((cluster, &[1, 2, 3]), 11, &produce(TOPIC, 0, -1)?, code).await?;
    ensure!(code(&written) == ErrorCode::None, "{written:?}");
    Ok(())
}

#[tokio::test]
async fn a_kafka_consumer_reads_from_the_follower_in_its_rack() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    write(&cluster).await?;
    let leader_id = cluster.leader(TOPIC, 0).await?;
    let near = (1..=3).find(|node| *node != leader_id).context("a follower")?;
    let (rack, leader_rack) = (format!("rack-{near}"), format!("rack-{leader_id}"));
    let mut leader = connect(&cluster, leader_id).await?;
    let mut follower = connect(&cluster, near).await?;
    let (served, rejected) =
        ((ErrorCode::None, -1, true), (ErrorCode::NotLeaderOrFollower, -1, false));
    wait_until("the follower serves the record", async || {
        let fetched = summary(fetch(&mut follower, request(&rack, 0, 100)).await?);
        ensure!(fetched == served, "{fetched:?}");
        Ok(())
    })
    .await?;

    for other in ["", "elsewhere", leader_rack.as_str()] {
        assert_eq!(summary(fetch(&mut leader, request(other, 0, 0)).await?), served);
        assert_eq!(summary(fetch(&mut follower, request(other, 0, 0)).await?), rejected);
    }
    // Only the leader knows where the log ends.
    assert_eq!(summary(fetch(&mut follower, request(&rack, 9, 0)).await?), rejected);
    let beyond = fetch(&mut leader, request(&rack, 9, 0)).await?;
    assert_eq!(beyond.error_code, ErrorCode::OffsetOutOfRange);
    let mut newer = request(&rack, 0, 0);
    newer.topics[0].partitions[0].current_leader_epoch = 99;
    assert_eq!(fetch(&mut follower, newer).await?.error_code, ErrorCode::UnknownLeaderEpoch);

    // A redirect does not wait for records. A consumer that returns is served by the leader.
    let redirect = summary(fetch(&mut leader, request(&rack, 1, FOR_EVER_MS)).await?);
    assert_eq!(redirect, (ErrorCode::None, i32::try_from(near)?, false));
    assert_eq!(summary(fetch(&mut leader, request(&rack, 0, 0)).await?), served);

    let open = FetchRequest { session_epoch: 0, ..request(&rack, 1, 0) };
    let session_id = follower.ask(12, &open).await?.session_id;
    let next = |session_epoch, offset| FetchRequest {
        session_id,
        session_epoch,
        ..request(&rack, offset, FOR_EVER_MS)
    };
    let idle = FetchRequest { topics: Vec::new(), ..next(1, 1) };
    let (woken, ()) = tokio::try_join!(fetch(&mut follower, idle), write(&cluster))?;
    assert_eq!(summary(woken), served);

    // librdkafka before 2.1 leaves a follower only for this error.
    crate::queues::client(&cluster).await?.admin().delete_records(TOPIC, 0, Some(1)).await?;
    let deleted = fetch(&mut connect(&cluster, near).await?, request(&rack, 0, 0)).await?;
    assert_eq!(deleted.error_code, ErrorCode::OffsetOutOfRange);

    // The wait ends when the follower can no longer serve the partition.
    follower.send(12, &next(2, 2)).await?;
    let other = (1..=3).find(|node| ![leader_id, near].contains(node)).context("a follower")?;
    // Without a quorum, it is not elected instead.
    cluster.node(other).kill()?;
    cluster.node(leader_id).kill()?;
    let mut ended = follower.answer::<FetchRequest>(12).await?;
    assert_eq!(summary(ended.topics.remove(0).partitions.remove(0)), rejected);
    Ok(())
}
