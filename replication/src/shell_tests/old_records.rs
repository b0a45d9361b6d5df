//! Records that are deleted: on request, by retention, and while a follower is away.

use super::cluster::{PATIENCE, Three, batch, fetch, values_of};
use crate::{Acks, Limits, ProduceOptions};
use ottla_metadata::controller::{AlterTopicConfig, Command};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{NodeId, PartitionId};
use std::time::Duration;
use tokio::time::Instant;

const NODES: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

fn quick() -> Limits {
    Limits {
        replica_lag_max: Duration::from_millis(500),
        retention_check: Duration::from_millis(20),
        ..Limits::default()
    }
}

fn later() -> Instant {
    Instant::now() + PATIENCE
}

async fn delete(
    three: &Three,
    id: PartitionId,
    before: Option<u64>,
) -> Result<u64, ottla_proto::ApiError> {
    let leader = three.node(three.quorum.leader(id));
    leader.replicas.delete_records("t", 0, before, later()).await
}

/// Deleted records are gone from every replica when the call returns, and reads below the log
/// start name the valid range. Later records are unaffected.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn deleted_records_are_gone_everywhere() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.node(three.quorum.leader(id));
    for value in super::NUMBERS {
        leader.produce("t", value).await.expect("acknowledged");
    }
    assert_eq!(delete(&three, id, Some(2)).await, Ok(2));
    for node in NODES {
        assert_eq!(three.node(node).partition(id).log().expect("open").bounds().start, 2);
    }
    let beyond = delete(&three, id, Some(6)).await.expect_err("not committed");
    assert_eq!((beyond.reason, &*beyond.metadata["high_watermark"]), (R::OffsetOutOfRange, "5"));
    let below = fetch(&leader.replicas, "t", 0, 1, Duration::ZERO).await.expect_err("gone");
    assert_eq!((below.reason, &*below.metadata["log_start_offset"]), (R::OffsetOutOfRange, "2"));
    let rest = fetch(&leader.replicas, "t", 0, 2, PATIENCE).await.expect("there");
    assert_eq!((values_of(&rest.batches).len(), rest.log_start), (3, 2));
    assert_eq!(delete(&three, id, None).await, Ok(5), "everything that is committed");
    assert_eq!(delete(&three, id, Some(1)).await, Ok(5), "nothing is left to do");
    let produced = leader.produce("t", "six").await.expect("acknowledged");
    assert_eq!(produced.base_offset, 5);
    let follower = three.node(three.quorum.followers(id)[0]);
    let refused = follower.replicas.delete_records("t", 0, None, later()).await;
    assert_eq!(refused.expect_err("not the leader").reason, R::NotLeader);
    three.end().await;
}

/// A follower that was away for too long resets its log to the leader's log start, even if
/// that is within a batch.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_below_the_log_start_begins_anew() {
    let mut three = Three::start(quick()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    let (away, other) = (three.quorum.followers(id)[0], three.quorum.followers(id)[1]);
    three.node(leader).produce("t", "one").await.expect("acknowledged by three");
    three.take(away).stop().await;
    let node = three.node(leader);
    for values in [&["two", "three"][..], &["four", "five", "six"][..]] {
        let options = ProduceOptions::new(Acks::All, later());
        let ticket = node.replicas.produce("t", 0, batch(values), options).await;
        ticket.expect("taken").wait().await.expect("acknowledged by two");
    }
    three.until_isr(id, &[leader, other]).await;
    assert_eq!(delete(&three, id, Some(4)).await, Ok(4), "who is away is not waited for");
    three.restart(away).await;
    three.until_isr(id, &NODES).await;
    let back = three.node(away);
    back.until(id, "the start follows", |status| status.log_start == 4).await;
    assert_eq!(values_of(&back.log_bytes(id)), ["four", "five", "six"]);
    three.node(leader).produce("t", "seven").await.expect("acknowledged by three");
    assert_eq!(back.partition(id).log().expect("open").bounds().end, 7);
    three.end().await;
}

/// A partition whose records were all deleted. Replicas that reopen its log, and one that
/// never had a record, are in sync and take the next write.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_partition_without_records_is_followed() {
    let mut three = Three::start(quick()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    let (new, other) = (three.quorum.followers(id)[0], three.quorum.followers(id)[1]);
    three.take(new).stop().await;
    three.node(leader).produce("t", "one").await.expect("acknowledged by two");
    three.until_isr(id, &[leader, other]).await;
    assert_eq!(delete(&three, id, None).await, Ok(1));
    for node in [leader, other] {
        three.take(node).die().await;
        three.restart(node).await;
    }
    three.restart(new).await;
    three.until_isr(id, &NODES).await;
    let leader = three.node(three.quorum.leader(id));
    let produced = leader.produce("t", "two").await.expect("acknowledged");
    assert_eq!(produced.base_offset, 1);
    for node in NODES {
        // If the third was late for a moment, two have acknowledged it.
        three.node(node).until(id, "it has the record", |status| status.log_end == 2).await;
        assert_eq!(values_of(&three.node(node).log_bytes(id)), ["two"]);
    }
    three.end().await;
}

/// Retention that is enabled on a topic in use deletes finished segments on every replica, and
/// no uncommitted records.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn retention_works_on_running_logs() {
    let three = Three::start(quick()).await;
    let options = [("segment.bytes", "4096")];
    let id = three.quorum.create_topic("t", &options);
    let leader = three.node(three.quorum.leader(id));
    for _ in 0..4 {
        leader.produce("t", &"x".repeat(3_000)).await.expect("acknowledged");
    }
    assert_eq!(leader.partition(id).log().expect("open").bounds().start, 0);
    let altered = three.quorum.submit(Command::AlterTopicConfig(AlterTopicConfig {
        name: "t".to_owned(),
        set: [("retention.bytes".to_owned(), "6000".to_owned())].into(),
        unset: [].into(),
        validate_only: false,
    }));
    altered.expect("altered");
    for node in NODES {
        three.node(node).until(id, "the oldest go", |status| status.log_start == 2).await;
    }
    let rest = fetch(&leader.replicas, "t", 0, 2, PATIENCE).await.expect("there");
    assert_eq!(values_of(&rest.batches).len(), 2);
    three.end().await;
}

/// A compacted topic accepts only records with a key.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_compacted_topic_asks_for_keys() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[("cleanup.policy", "compact")]);
    let leader = three.node(three.quorum.leader(id));
    let refused = leader.produce("t", "no key").await.expect_err("refused");
    assert_eq!((refused.reason, refused.is_indefinite()), (R::InvalidRecord, false));
    assert!(leader.read_all("t").await.is_empty());
    three.end().await;
}

/// Records expire only once the other nodes' clocks agree, and then on every replica.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clock_that_is_ahead_expires_nothing() {
    let three = Three::start(quick()).await;
    let set_others = |ms| three.quorum.clock.observe(&[8, 9].into(), [(8, ms), (9, ms)]);
    let by_time = three.quorum.create_topic("t", &[("retention.ms", "1")]);
    let by_size = three.quorum.create_topic("canary", &[("retention.bytes", "0")]);
    let starts_at = async |node, id, start| {
        let mut state = three.node(node).partition(id).state();
        let reached = state.wait_for(|it| it.status().is_some_and(|it| it.log_start == start));
        tokio::time::timeout(PATIENCE, reached).await.expect("in time").map(drop).expect("runs");
    };
    let leader = three.quorum.leader(by_time);
    // With one other clock, this one is not corrected, but it is not confirmed either.
    three.quorum.clock.observe(&[8, 9].into(), [(8, -86_400_000)]);
    three.node(leader).produce("t", "kept").await.expect("acknowledged");
    // Each deletion by size shows that retention has run.
    for round in 1..=3 {
        let node = three.node(three.quorum.leader(by_size));
        node.produce("canary", "gone").await.expect("acknowledged");
        starts_at(leader, by_size, round).await;
    }
    assert_eq!(three.node(leader).partition(by_time).log().expect("open").bounds().start, 0);
    assert!(three.node(leader).replicas.integrity().problems[0].contains("ahead of"));
    set_others(ottla_host::wall_clock_ms());
    for node in NODES {
        starts_at(node, by_time, 1).await;
    }
    three.end().await;
}
