//! Requests on a connection that its Kafka client has left, while the node has not seen the close.

use crate::kafka_calls::{TOPIC, call, connect};
use crate::kafka_transactions::{ID, Producer, commit_code, init_request};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, Request, encode_request};

/// Delivers a late request, and waits for its response or the close.
async fn deliver<R: Request>(stale: &mut Connection, version: i16, request: &R) {
    drop(stale.ask(version, request).await);
}

async fn committed_offset(cluster: &Cluster) -> anyhow::Result<i64> {
    let name = TOPIC.to_owned();
    let topic = OffsetFetchTopic { name, partition_indexes: vec![0], ..Default::default() };
    let request = OffsetFetchRequest {
        group_id: ID.to_owned(),
        topics: Some(vec![topic]),
        require_stable: true,
        ..Default::default()
    };
    let code = |response: &OffsetFetchResponse| {
        let mut partitions = response.topics.iter().flat_map(|topic| &topic.partitions);
        partitions.next().map_or(response.error_code, |partition| partition.error_code)
    };
    let (fetched, _) = call((cluster, &[1]), 7, &request, code).await?;
    Ok(fetched.topics[0].partitions[0].committed_offset)
}

fn commit_request(member: Option<(&str, i32)>, committed_offset: i64) -> OffsetCommitRequest {
    let (member_id, epoch) = member.unwrap_or(("", -1));
    let partitions = vec![OffsetCommitPartition { committed_offset, ..Default::default() }];
    let topic = OffsetCommitTopic { name: TOPIC.to_owned(), partitions, ..Default::default() };
    OffsetCommitRequest {
        group_id: ID.to_owned(),
        member_id: member_id.to_owned(),
        generation_id_or_member_epoch: epoch,
        topics: vec![topic],
        ..Default::default()
    }
}

fn offset_code(response: &OffsetCommitResponse) -> ErrorCode {
    response.topics[0].partitions[0].error_code
}

pub(super) async fn commit_without_membership(
    cluster: &Cluster,
    topic: &str,
) -> anyhow::Result<()> {
    let mut request = commit_request(None, 50);
    request.topics[0].name = topic.to_owned();
    commit((cluster, &[1]), &request).await.map(drop)
}

/// Sends a commit on a new connection. Returns the node that accepted it.
async fn commit(nodes: (&Cluster, &[u64]), request: &OffsetCommitRequest) -> anyhow::Result<u64> {
    let (response, node) = call(nodes, 9, request, offset_code).await?;
    assert_eq!(offset_code(&response), ErrorCode::None);
    Ok(node)
}

fn heartbeat_request(member_epoch: i32) -> ConsumerGroupHeartbeatRequest {
    ConsumerGroupHeartbeatRequest {
        group_id: ID.to_owned(),
        member_id: "a".to_owned(),
        member_epoch,
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    }
}

/// Returns the member's epoch.
async fn join(cluster: &Cluster) -> anyhow::Result<i32> {
    let (joined, _) = call((cluster, &[1]), 1, &heartbeat_request(0), |r| r.error_code).await?;
    assert_eq!(joined.error_code, ErrorCode::None);
    Ok(joined.member_epoch)
}

async fn start(nodes: u64) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_patient_with(nodes, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    Ok(cluster)
}

/// librdkafka does not retry a TxnOffsetCommit after the application's timeout.
#[tokio::test]
async fn an_aborted_offset_does_not_join_the_next_transaction() -> anyhow::Result<()> {
    let producer = Producer::start(1).await?;
    producer.send_offset(0).await?;
    let mut stale = connect(&producer.cluster, 1).await?;
    assert_eq!(commit_code(&stale.ask(3, &producer.commit_request(1)).await?), ErrorCode::None);
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    producer.add_offsets().await?;
    assert_eq!(producer.end(3, false).await?, ErrorCode::None);
    producer.add_offsets().await?;
    deliver(&mut stale, 3, &producer.commit_request(50)).await;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    assert_eq!(committed_offset(&producer.cluster).await?, 1);
    Ok(())
}

/// Its timeout would fence the idle producer.
#[tokio::test]
async fn a_pipelined_request_does_not_open_a_transaction() -> anyhow::Result<()> {
    let mut producer = Producer::start(1).await?;
    let mut stale = connect(&producer.cluster, 1).await?;
    producer.send_offset(1).await?;
    producer.send("retried").await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    let offsets = encode_request(1, 3, &producer.add_offsets_request());
    let partitions = encode_request(2, 3, &producer.add_partition_request());
    stale.send_bytes(&[offsets, partitions].concat()).await?;
    for _ in 0..2 {
        drop(stale.frame().await);
    }
    let describe = DescribeTransactionsRequest { transactional_ids: vec![ID.to_owned()] };
    let found = connect(&producer.cluster, 1).await?.ask(0, &describe).await?;
    let state = &found.transaction_states[0].transaction_state;
    assert!(state.ends_with("Commit"), "{state}");
    Ok(())
}

#[tokio::test]
async fn a_commit_does_not_overwrite_a_later_one() -> anyhow::Result<()> {
    let cluster = start(1).await?;
    for has_joined in [false, true] {
        let member = if has_joined { Some(("a", join(&cluster).await?)) } else { None };
        let mut stale = connect(&cluster, 1).await?;
        for offset in [2, 9] {
            commit((&cluster, &[1]), &commit_request(member, offset)).await?;
        }
        deliver(&mut stale, 9, &commit_request(member, 2)).await;
        assert_eq!(committed_offset(&cluster).await?, 9, "{member:?}");
    }
    Ok(())
}

/// The new coordinator has not seen the later commit's connection.
#[tokio::test]
async fn a_commit_from_before_a_failover_is_dropped() -> anyhow::Result<()> {
    let mut cluster = start(3).await?;
    let first = commit((&cluster, &[1, 2, 3]), &commit_request(None, 2)).await?;
    let others: Vec<u64> = (1..=3).filter(|node| *node != first).collect();
    let (one, other) = (connect(&cluster, others[0]).await?, connect(&cluster, others[1]).await?);
    commit((&cluster, &[first]), &commit_request(None, 9)).await?;
    cluster.node(first).stop()?;
    let describe = DescribeGroupsRequest { groups: vec![ID.to_owned()], ..Default::default() };
    let (_, next) = call((&cluster, &others), 5, &describe, |r| r.groups[0].error_code).await?;
    let stale = if next == others[0] { one } else { other };
    assert!(stale.gets_hung_up_on(&encode_request(1, 9, &commit_request(None, 2))).await?);
    commit((&cluster, &[next]), &commit_request(None, 10)).await.map(drop)
}

#[tokio::test]
async fn a_join_does_not_add_a_member_that_has_left() -> anyhow::Result<()> {
    let cluster = start(1).await?;
    let mut stale = connect(&cluster, 1).await?;
    join(&cluster).await?;
    call((&cluster, &[1]), 1, &heartbeat_request(-1), |r| r.error_code).await?;
    deliver(&mut stale, 1, &heartbeat_request(0)).await;
    // Succeeds only in an empty group.
    commit((&cluster, &[1]), &commit_request(None, 1)).await.map(drop)
}

/// The standby connected first, so the predecessor's connection is the newer one.
#[tokio::test]
async fn a_dead_predecessor_does_not_fence_a_standby() -> anyhow::Result<()> {
    let mut producer = Producer::start(1).await?;
    let mut standby = connect(&producer.cluster, 1).await?;
    let mut predecessor = connect(&producer.cluster, 1).await?;
    let started = standby.ask(4, &init_request(600_000)).await?;
    assert_eq!(started.error_code, ErrorCode::None);
    producer.epoch = started.producer_epoch;
    deliver(&mut predecessor, 4, &init_request(600_000)).await;
    producer.send("first").await
}

/// Closing a connection costs its client a backoff, or an error.
#[tokio::test]
async fn undisturbed_clients_keep_their_connections() -> anyhow::Result<()> {
    let cluster = start(1).await?;
    // Older than both coordinators.
    let mut connection = connect(&cluster, 1).await?;
    let other =
        InitProducerIdRequest { transactional_id: Some("other".to_owned()), ..init_request(1) };
    call((&cluster, &[1]), 4, &other, |r| r.error_code).await?;
    commit((&cluster, &[1]), &commit_request(None, 0)).await?;
    let mut producer = Producer::new(cluster, 1);
    wait_until("the coordinator has loaded", async || {
        let started = connection.ask(4, &init_request(600_000)).await?;
        (producer.id, producer.epoch) = (started.producer_id, started.producer_epoch);
        anyhow::ensure!(started.error_code == ErrorCode::None, "{started:?}");
        Ok(())
    })
    .await?;
    for committed in [true, false, true] {
        let sent = connection.ask(5, &producer.commit_request(1)).await?;
        assert_eq!(commit_code(&sent), ErrorCode::None);
        let ended = connection.ask(5, &producer.end_request(committed)).await?;
        assert_eq!(ended.error_code, ErrorCode::None);
        producer.epoch = ended.producer_epoch;
    }
    Ok(())
}
