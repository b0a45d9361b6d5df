//! Replicas with damage that no other copy can repair, or that no checksum covers.

use super::cluster::{PATIENCE, Three, values_of};
use super::full_disk::until;
use super::transactions;
use crate::{Acks, Limits};
use ottla_commitlog::Rewind;
use ottla_commitlog::checkpoint::write_plain_atomically;
use ottla_commitlog::format::{TxnOutcome, batch_headers};
use ottla_commitlog::vfs::Vfs;
use ottla_metadata::controller::{Command, MirrorAction, MirrorCommand};
use ottla_metadata::records::MirrorCheckpoint;
use ottla_proto::{LeaderEpoch, NodeId, PartitionId};
use std::sync::Arc;

const ALL: [NodeId; 3] = [NodeId(1), NodeId(2), NodeId(3)];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_replaces_a_batch_whose_epoch_starts_later_on_the_leader() {
    let mut three = Three::start(Limits::default()).await;
    // A journal would repair the batch.
    let id =
        three.quorum.create_topic("t", &[("min.insync.replicas", "1"), ("durability", "memory")]);
    let (old, followers) = (three.quorum.leader(id), three.quorum.followers(id));
    let (damaged, new) = (followers[0], followers[1]);
    three.node(old).produce("t", "one").await.expect("acknowledged");
    let segment =
        three.node(damaged).partition(id).log().expect("open").dir().join(format!("{:020}.log", 0));
    let written_in = three.quorum.image().partitions[&id].leader_epoch;
    three.take(damaged).die().await;
    three.node(old).produce("t", "two").await.expect("acknowledged");
    three.take(old).die().await;
    three.node(new).produce("t", "three").await.expect("acknowledged");
    let flipped = written_in.0 ^ three.quorum.image().partitions[&id].leader_epoch.0;
    three.machine(damaged).vfs.corrupt(&segment, 15, flipped as u8).expect("exists");
    three.restart(damaged).await;
    three.until_isr(id, &followers).await;
    assert_eq!(three.node(damaged).log_bytes(id), three.node(new).log_bytes(id));
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_corrupt_epoch_without_records_does_not_stop_a_leader() {
    let mut three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let old = three.quorum.leader(id);
    three.node(old).produce("t", "one").await.expect("acknowledged");
    for node in [1, 2, 3].map(NodeId) {
        three
            .node(node)
            .partition(id)
            .log()
            .expect("open")
            .start_epoch(LeaderEpoch(64))
            .expect("online");
    }
    three.take(old).die().await;
    let new = three.node(three.quorum.leader(id));
    new.produce("t", "two").await.expect("acknowledged");
    assert_eq!(new.read_all("t").await, ["one", "two"]);
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leader_whose_unreplicated_batch_is_damaged_resigns_and_rejoins() {
    let mut three = Three::without_memory().await;
    let id = three.quorum.create_topic("t", &[]);
    let (old, followers) = (three.quorum.leader(id), three.quorum.followers(id));
    three.node(old).produce("t", "committed").await.expect("acknowledged");
    for &node in &followers {
        three.take(node).die().await;
    }
    three.until_isr(id, &[old]).await;
    let leader = three.node(old);
    leader.produce_with("t", "damaged", Acks::Leader, PATIENCE).await.expect("acknowledged");
    let last = leader.log_bytes(id).len() - 1;
    let partition = leader.partition(id);
    let log = partition.log().expect("open");
    log.sync().expect("online");
    let segment = log.dir().join(format!("{:020}.log", 0));
    three.machine(old).vfs.corrupt(&segment, last as u64, 1).expect("exists");
    for &node in &followers {
        three.restart(node).await;
    }
    three
        .quorum
        .until("another replica leads all three", |image| {
            let partition = &image.partitions[&id];
            partition.leader != Some(old) && partition.isr.len() == 3
        })
        .await;
    let new = three.node(three.quorum.leader(id));
    new.produce("t", "later").await.expect("acknowledged");
    assert_eq!(new.read_all("t").await, ["committed", "later"]);
    assert_eq!(three.node(old).log_bytes(id), new.log_bytes(id));
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_flipped_epoch_of_a_marker_is_corrected_if_no_replica_has_the_marker() {
    let three = Three::without_memory().await;
    let id = three.quorum.create_topic("t", &[("durability", "memory")]);
    three.until_isr(id, &ALL).await;
    let leader = three.node(three.quorum.leader(id));
    transactions::end(leader, 7, TxnOutcome::Commit).await;
    leader.produce("t", "later").await.expect("acknowledged");
    let intact = leader.log_bytes(id);
    let logs = ALL.map(|node| Arc::clone(three.node(node).partition(id).log().expect("open")));
    for (node, log) in ALL.into_iter().zip(&logs) {
        log.finish_segment().expect("rolls");
        let segment = log.dir().join(format!("{:020}.log", 0));
        three.machine(node).vfs.corrupt(&segment, 15, 0x10).expect("exists");
    }
    assert_eq!(logs[0].scrub(0, 1).map(|step| step.bytes), Some(0));
    until("the marker is corrected", || logs[0].damage().is_empty()).await;
    assert_eq!(three.node(ALL[0]).log_bytes(id), intact);
    three.end().await;
}

/// Commits "a" to "d" in two leader epochs, and starts a third one.
async fn two_epochs() -> (Three, PartitionId) {
    let mut three = Three::without_memory().await;
    // A journal would repair the batches.
    let id = three.quorum.create_topic("t", &[("durability", "memory")]);
    for values in [["a", "b"], ["c", "d"]] {
        let leader = three.quorum.leader(id);
        for value in values {
            three.node(leader).produce("t", value).await.expect("acknowledged");
        }
        three.take(leader).die().await;
        three.restart(leader).await;
        three.until_isr(id, &ALL).await;
    }
    (three, id)
}

/// Kills `node` and damages the magic bytes of "b" to "d". Nothing else records the epoch of "c".
async fn lose_second_epoch(three: &mut Three, node: NodeId, id: PartitionId) {
    let dir = three.node(node).partition(id).log().expect("open").dir().to_owned();
    let batches = three.node(node).log_bytes(id);
    three.take(node).die().await;
    let (vfs, segment) = (&three.machine(node).vfs, dir.join(format!("{:020}.log", 0)));
    for (_, range) in batch_headers(&batches).flatten().skip(1).take(3) {
        vfs.corrupt(&segment, range.start as u64 + 16, 1).expect("exists");
    }
    vfs.remove_file(&dir.join("leader-epoch-checkpoint")).expect("exists");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lost_an_epoch_with_its_batches_truncates_and_rejoins() {
    let (mut three, id) = two_epochs().await;
    let (old, followers) = (three.quorum.leader(id), three.quorum.followers(id));
    for &node in &followers {
        three.take(node).stop().await;
    }
    three.node(old).produce_with("t", "lost", Acks::Leader, PATIENCE).await.expect("appended");
    lose_second_epoch(&mut three, old, id).await;
    for &node in &followers {
        three.resume(node).await;
    }
    let new = three.quorum.leader(id);
    three.node(new).produce("t", "new").await.expect("acknowledged");

    three.restart(old).await;
    three.until_isr(id, &ALL).await;
    assert_eq!(three.node(new).read_all("t").await, ["a", "b", "c", "d", "new"]);
    assert_eq!(three.node(old).log_bytes(id), three.node(new).log_bytes(id));
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_follower_that_lost_an_epoch_with_its_batches_rejoins_after_a_failback() {
    let (mut three, id) = two_epochs().await;
    let (leader, damaged) = (three.quorum.leader(id), three.quorum.followers(id)[0]);
    three.node(leader).produce("t", "own").await.expect("acknowledged");
    lose_second_epoch(&mut three, damaged, id).await;

    let mirror = |action| {
        let command = MirrorCommand { name: "east".to_owned(), action };
        three.quorum.submit(Command::Mirror(Box::new(command))).expect("accepted");
    };
    mirror(MirrorAction::Create { link: Default::default(), adopt: vec![(id.topic, [1; 16])] });
    let image = three.quorum.image();
    let epoch = image.partitions[&id].leader_epoch;
    let checkpoint = MirrorCheckpoint {
        version: image.mirrors.checkpoint(id).version + 1,
        rewind: Some(Rewind { epoch: epoch.next(), offset: 4, resets: false }),
        ..Default::default()
    };
    mirror(MirrorAction::Checkpoints(vec![(id, epoch, checkpoint)]));

    three.restart(damaged).await;
    three.until_isr(id, &ALL).await;
    let batches = three.node(damaged).log_bytes(id);
    assert_eq!(values_of(&batches), ["a", "b", "c", "d"]);
    assert_eq!(batches, three.node(leader).log_bytes(id));
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_segment_from_before_a_truncation_is_replaced() {
    let mut three = Three::without_memory().await;
    // A journal would repair the segment.
    let id = three.quorum.create_topic("t", &[("durability", "memory")]);
    let (old, followers) = (three.quorum.leader(id), three.quorum.followers(id));
    three.node(old).produce("t", "a").await.expect("acknowledged");
    for &node in &followers {
        three.take(node).stop().await;
    }
    three.node(old).produce_with("t", "x", Acks::Leader, PATIENCE).await.expect("appended");
    let log = |three: &Three| Arc::clone(three.node(old).partition(id).log().expect("open"));
    let segment = log(&three).dir().join(format!("{:020}.log", 0));
    let older = three.node(old).log_bytes(id);
    three.take(old).die().await;
    for &node in &followers {
        three.resume(node).await;
    }
    let new = three.quorum.leader(id);
    three.node(new).produce("t", "b").await.expect("acknowledged");
    three.restart(old).await;
    three.until_isr(id, &ALL).await;
    log(&three).finish_segment().expect("rolls");
    three.node(new).produce("t", "c").await.expect("acknowledged");

    three.take(old).die().await;
    write_plain_atomically(&three.machine(old).vfs, &segment, &older).expect("writes");
    three.restart(old).await;
    three.until_isr(id, &ALL).await;
    until("the segment is repaired", || log(&three).damage().is_empty()).await;
    assert_eq!(values_of(&three.node(old).log_bytes(id)), ["a", "b", "c"]);
    three.end().await;
}
