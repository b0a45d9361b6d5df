//! Disks that run out of space and recover.

use super::cluster::{PATIENCE, Three, batch, values_of};
use crate::{Acks, Limits, ProduceOptions, Room};
use ottla_commitlog::data_dir::set_aside;
use ottla_commitlog::vfs::Space;
use ottla_metadata::controller::{Command, RestoreTopic};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, NodeId, PartitionId};
use std::time::Duration;
use tokio::time::Instant;

/// Disks of a thousand bytes. The alert threshold is then 150 free bytes, clients' writes stop
/// below 50, and copies below 25.
const ALL: Space = Space { free: 1000, total: 1000 };

fn limits() -> Limits {
    Limits { disk_check: Duration::from_millis(10), ..Limits::default() }
}

/// Sets the free bytes, and waits until the node has noticed.
async fn has_seen(three: &Three, node: NodeId, free: u64) -> Room {
    let space = Some(Space { free, ..ALL });
    three.machine(node).vfs.set_space(space);
    let deadline = Instant::now() + PATIENCE;
    let mut again = tokio::time::interval(Duration::from_millis(5));
    loop {
        again.tick().await;
        let disks = three.node(node).replicas.disks();
        if disks[0].space == space {
            return disks[0].room;
        }
        assert!(Instant::now() < deadline, "never seen: {disks:?}");
    }
}

async fn refused(three: &Three, leader: NodeId) -> ApiError {
    three.node(leader).produce("t", "refused").await.expect_err("too little room")
}

/// A leader refuses clients' writes with `DISK_FULL`, and nothing else. It accepts them again
/// with a quarter more space than the threshold.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_refuses_clients_until_there_is_room() {
    let three = Three::with_space(limits(), ALL).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    let node = three.node(leader);
    node.produce("t", "one").await.expect("acknowledged");
    assert_eq!(has_seen(&three, leader, 149).await, Room::Low);
    node.produce("t", "two").await.expect("there is room yet");

    assert_eq!(has_seen(&three, leader, 49).await, Room::NoWrites);
    let error = refused(&three, leader).await;
    assert_eq!((error.reason, error.is_indefinite()), (R::DiskFull, false));
    assert!(error.is_retriable() && error.retry_after.is_some());
    let told = ["directory", "free_bytes", "threshold_bytes"].map(|name| &error.metadata[name][..]);
    let path = three.machine(leader).path().display().to_string();
    assert_eq!(told, [&path, "49", "50"]);
    assert_eq!(node.read_all("t").await, ["one", "two"]);
    // Nodes' own writes continue.
    let epoch = node.until(id, "leads", |_| true).await.leader_epoch;
    let options = ProduceOptions {
        leader_epoch: Some(epoch),
        ..ProduceOptions::new(Acks::All, Instant::now() + PATIENCE)
    };
    let own = node.replicas.produce("t", 0, batch(&["three"]), options).await;
    own.expect("taken").wait().await.expect("acknowledged by all");

    assert_eq!(has_seen(&three, leader, 60).await, Room::NoWrites);
    refused(&three, leader).await;
    assert_eq!(has_seen(&three, leader, 70).await, Room::Low);
    node.produce("t", "four").await.expect("acknowledged");
    assert_eq!(node.read_all("t").await, ["one", "two", "three", "four"]);
    three.end().await;
}

/// A follower goes on copying down to half of the threshold for clients' writes. Then it
/// leaves the ISR, and rejoins when there is space.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_copies_for_longer_and_catches_up() {
    let limits = Limits { replica_lag_max: Duration::from_millis(500), ..limits() };
    let three = Three::with_space(limits, ALL).await;
    let id = three.quorum.create_topic("t", &[]);
    let (leader, followers) = (three.quorum.leader(id), three.quorum.followers(id));
    let all = [leader, followers[0], followers[1]];
    three.until_isr(id, &all).await;
    assert_eq!(has_seen(&three, followers[0], 30).await, Room::NoWrites);
    three.node(leader).produce("t", "one").await.expect("acknowledged by all");
    let copy = three.node(followers[0]);
    copy.until(id, "copied", |status| status.log_end == 1).await;

    assert_eq!(has_seen(&three, followers[0], 20).await, Room::NoCopies);
    three.node(leader).produce("t", "two").await.expect("acknowledged by two");
    three.until_isr(id, &all[..1].iter().chain(&all[2..]).copied().collect::<Vec<_>>()).await;
    assert_eq!(copy.until(id, "nothing more", |_| true).await.log_end, 1);

    assert_eq!(has_seen(&three, followers[0], 900).await, Room::Enough);
    three.until_isr(id, &all).await;
    assert_eq!(values_of(&copy.log_bytes(id)), ["one", "two"]);
    three.end().await;
}

/// New thresholds apply at once.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn thresholds_change_under_way() {
    let slow = Limits { disk_check: Duration::from_hours(1), ..Limits::default() };
    let three = Three::with_space(slow, Space { free: 40, ..ALL }).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    refused(&three, leader).await;
    let never = Limits { disk_refuse_free_bytes: 0, ..slow };
    three.node(leader).replicas.set_limits(never);
    let deadline = Instant::now() + PATIENCE;
    let mut again = tokio::time::interval(Duration::from_millis(5));
    while three.node(leader).replicas.disks()[0].room != Room::Low {
        again.tick().await;
        assert!(Instant::now() < deadline, "never followed");
    }
    three.node(leader).produce_with("t", "one", Acks::All, PATIENCE).await.expect("acknowledged");
    three.end().await;
}

async fn until_set_aside(three: &Three, node: NodeId, expected: &[PartitionId]) {
    let (machine, deadline) = (three.machine(node), Instant::now() + PATIENCE);
    let mut again = tokio::time::interval(Duration::from_millis(5));
    loop {
        again.tick().await;
        let found = set_aside::entries(&machine.vfs, machine.path()).expect("lists");
        let bytes: u64 = found.iter().map(|entry| entry.bytes(&machine.vfs)).sum();
        if found.iter().map(|entry| &entry.partition).eq(expected)
            && three.node(node).replicas.disks()[0].set_aside_bytes == bytes
        {
            return;
        }
        assert!(Instant::now() < deadline, "{found:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_log_survives_a_power_loss_and_gives_way_before_writes_fail() {
    let mut three = Three::with_space(limits(), ALL).await;
    let id = three.quorum.create_topic("t", &[]);
    three.node(three.quorum.leader(id)).produce("t", "one").await.expect("acknowledged");
    let [down, full] = three.quorum.followers(id)[..] else { panic!("two followers") };
    three.quorum.delete_topic("t");
    three.take(down).die().await;
    three.machine(down).vfs.crash(1);
    three.restart(down).await;
    for node in [down, full] {
        until_set_aside(&three, node, &[id]).await;
    }
    let is_complete =
        || three.quorum.image().deleted[&id.topic].partitions[0].complete.contains(&full);
    assert!(is_complete());
    assert_eq!(has_seen(&three, full, 149).await, Room::Low);
    until_set_aside(&three, full, &[]).await;
    assert!(!is_complete(), "the loss is committed before the log is removed");

    let request =
        RestoreTopic { name: "t".into(), id: None, new_name: "t".into(), accept_loss: false };
    three.quorum.submit(Command::RestoreTopic(request)).expect("restored");
    three.node(down).until(id, "has its record", |status| status.log_end == 1).await;
    until_set_aside(&three, down, &[]).await;
    three.end().await;
}
