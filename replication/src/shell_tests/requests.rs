//! Results and errors that callers get.

use super::cluster::{PATIENCE, Three, batch, fetch};
use crate::{Acks, Isolation, Limits, OffsetPosition, ProduceOptions};
use ottla_metadata::controller::Command;
use ottla_proto::v1::ErrorReason as R;
use std::time::Duration;
use tokio::time::Instant;

/// Invalid requests get a typed error and change nothing.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn errors_are_typed() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[("max.message.bytes", "200")]);
    let (leader, other) = (three.quorum.leader(id), three.quorum.followers(id)[0]);
    let leader = three.node(leader);
    leader.produce("t", "one").await.expect("acknowledged");
    let fetch = async |topic: &str, partition, offset| {
        fetch(&leader.replicas, topic, partition, offset, Duration::ZERO).await
    };
    let reason = |error: ottla_proto::ApiError| error.reason;
    assert_eq!(fetch("nope", 0, 0).await.map_err(reason), Err(R::UnknownTopic));
    assert_eq!(fetch("t", 1, 0).await.map_err(reason), Err(R::UnknownPartition));
    let far = fetch("t", 0, 2).await.expect_err("beyond the end");
    assert_eq!(far.reason, R::OffsetOutOfRange);
    assert_eq!(far.metadata["log_start_offset"], "0");
    assert_eq!(far.metadata["high_watermark"], "1");
    assert!(fetch("t", 0, 1).await.expect("the end itself").batches.is_empty());
    let large = leader.produce("t", &"x".repeat(200)).await.expect_err("too large");
    assert_eq!(large.reason, R::RecordTooLarge);
    let topic_id = Some(ottla_proto::TopicId::random());
    let options =
        ProduceOptions { topic_id, ..ProduceOptions::new(Acks::All, Instant::now() + PATIENCE) };
    let replaced = leader.replicas.produce("t", 0, batch(&["x"]), options).await;
    assert_eq!(replaced.err().map(reason), Some(R::UnknownTopic));
    let follower = three.node(other).produce("t", "x").await.expect_err("not the leader");
    assert_eq!((follower.reason, follower.is_indefinite()), (R::NotLeader, false));
    assert_eq!(leader.read_all("t").await, ["one"]);
    three.end().await;
}

/// A fetch at the high watermark waits, and the next commit wakes it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_fetch_is_woken_by_the_watermark() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.node(three.quorum.leader(id));
    leader.until(id, "leads", |status| status.watermark_is_current).await;
    let replicas = leader.replicas.clone();
    let fetch = tokio::spawn(async move { fetch(&replicas, "t", 0, 0, PATIENCE).await });
    leader.produce("t", "one").await.expect("acknowledged");
    let fetched = fetch.await.expect("no panic").expect("fetched");
    assert_eq!(super::values_of(&fetched.batches), ["one"]);
    assert_eq!((fetched.high_watermark, fetched.log_start), (1, 0));
    three.end().await;
}

/// Offsets by position and by timestamp.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn offsets_are_listed() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.node(three.quorum.leader(id));
    for value in ["one", "two"] {
        leader.produce("t", value).await.expect("acknowledged");
    }
    let deadline = Instant::now() + PATIENCE;
    let list = async |position| {
        let listed =
            leader.replicas.list_offset("t", 0, position, Isolation::default(), deadline).await;
        let listed = listed.expect("listed");
        (listed.offset, listed.timestamp_ms)
    };
    assert_eq!(list(OffsetPosition::Earliest).await, (0, None));
    assert_eq!(list(OffsetPosition::Latest).await, (2, None));
    assert_eq!(list(OffsetPosition::Timestamp(1_000)).await, (0, Some(1_000)));
    assert_eq!(list(OffsetPosition::Timestamp(1_001)).await, (2, None));
    assert_eq!(list(OffsetPosition::MaxTimestamp).await, (0, Some(1_000)));
    assert_eq!(list(OffsetPosition::Offset(1)).await, (1, Some(1_000)));
    assert_eq!(list(OffsetPosition::Offset(2)).await, (2, None));
    assert_eq!(list(OffsetPosition::Offset(99)).await, (2, None));
    three.end().await;
}

/// Without a leader, a request waits for one until its deadline. If there is none by then,
/// nothing was written.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_is_waited_for() {
    let mut three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    let followers = three.quorum.followers(id);
    // A replica that never learned that it was in sync would wait for the others' logs.
    three.node(leader).until(id, "it is in sync", |status| status.was_in_sync).await;
    for node in &followers {
        three.take(*node).die().await;
    }
    // The last one is fenced, and stays eligible.
    let fenced = three.quorum.image().brokers[&leader].epoch;
    let gone = Command::BrokerGone { node_id: leader, broker_epoch: fenced };
    three.quorum.submit(gone).expect("fenced");
    let node = three.node(leader);
    node.until(id, "nobody leads", |status| status.leader.is_none()).await;
    let short = Duration::from_millis(10);
    let error = node.produce_with("t", "x", Acks::Leader, short).await.expect_err("no leader");
    assert_eq!((error.reason, error.is_indefinite()), (R::LeaderNotAvailable, false));
    let replicas = node.replicas.clone();
    let waiting = tokio::spawn(async move {
        let deadline = Instant::now() + PATIENCE;
        let ticket = replicas
            .produce("t", 0, batch(&["one"]), ProduceOptions::new(Acks::Leader, deadline))
            .await?;
        ticket.wait().await
    });
    node.unfence();
    let produced = waiting.await.expect("no panic").expect("appended");
    assert_eq!(produced.base_offset, 0);
    three.end().await;
}

/// A request that exceeds the node's produce memory waits until its deadline, and its error
/// says when to retry. Released memory is used again.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn produce_memory_is_bounded() {
    let limits = Limits { produce_bytes: 1000, ..Limits::default() };
    let mut three = Three::start(limits).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    for node in three.quorum.followers(id) {
        three.take(node).stop().await;
    }
    let node = three.node(leader);
    let value = "x".repeat(600);
    let first = {
        let (replicas, batch) = (node.replicas.clone(), batch(&[&value]));
        let deadline = Instant::now() + Duration::from_secs(2);
        replicas
            .produce("t", 0, batch, ProduceOptions::new(Acks::All, deadline))
            .await
            .expect("taken")
    };
    let short = Duration::from_millis(10);
    let error = node.produce_with("t", &value, Acks::All, short).await.expect_err("too much");
    assert_eq!(error.reason, R::Overloaded);
    assert!(error.retry_after.is_some());
    // No follower replicates the first one, so it times out and releases its memory.
    let timed_out = first.wait().await.expect_err("nobody replicates");
    assert_eq!((timed_out.reason, timed_out.is_indefinite()), (R::RequestTimedOut, true));
    node.produce_with("t", &value, Acks::Leader, PATIENCE).await.expect("there is room again");
    three.end().await;
}
