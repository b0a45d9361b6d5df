//! Several data directories, and many logs to open.

use super::cluster::{Machine, PATIENCE, Quorum, Three, batch};
use crate::{Acks, Limits, LocalPartition, OpeningProgress, ProduceOptions};
use ottla_commitlog::Log;
use ottla_commitlog::data_dir::DirectoryState;
use ottla_commitlog::data_dir::set_aside::entries;
use ottla_commitlog::vfs::{Fault, FaultRule, Operation};
use ottla_metadata::controller::Command;
use ottla_proto::{NodeId, PartitionId};
use std::path::PathBuf;
use tokio::time::{Instant, timeout};

/// The data directory in which a node has this log.
fn directory(three: &Three, node: NodeId, id: PartitionId) -> PathBuf {
    let partition = three.node(node).partition(id);
    let dir = partition.log().expect("open").dir().to_owned();
    dir.ancestors().nth(2).expect("within a data directory").to_owned()
}

/// One of two disks is missing when a node starts. Other nodes lead the partitions on it, and
/// none of its logs is recreated on the other disk; all other partitions work. When the disk
/// is back, so are its partitions, and no record was lost.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_disk_that_is_missing_at_a_start_takes_only_its_own_logs_offline() {
    let mut three = Three::with_directories(Limits::default(), 2).await;
    let nodes = [1, 2, 3].map(NodeId);
    let mut ids = Vec::new();
    for topic in ["first", "second"] {
        let id = three.quorum.create_topic(topic, &[]);
        let leader = three.node(three.quorum.leader(id));
        // Acknowledged by all, so all have placed it before the next topic.
        leader.produce(topic, "one").await.expect("acknowledged");
        ids.push(id);
    }
    let [first, second] = ids[..] else { panic!("two topics") };
    let node = three.quorum.leader(second);
    let disks = three.machine(node).directories.clone();
    assert_eq!(directory(&three, node, first), disks[0]);
    assert_eq!(directory(&three, node, second), disks[1]);

    three.take(node).die().await;
    let aside = disks[1].with_extension("aside");
    std::fs::rename(&disks[1], &aside).expect("renamed");
    three.restart(node).await;
    let offline = |state: &LocalPartition| matches!(state, LocalPartition::Offline { .. });
    let state = three.node(node).until_state(second, "offline", offline).await;
    let LocalPartition::Offline { reason } = state else { panic!("just seen") };
    assert!(reason.contains("is offline") && reason.contains("d1"), "{reason}");
    let others = three.quorum.all_but(second, node);
    let known = |image: &std::sync::Arc<ottla_metadata::image::Image>| {
        image.is_offline(node, second) && image.partitions[&second].leader != Some(node)
    };
    three.quorum.until("the report", known).await;
    three.until_isr(first, &nodes).await;
    let leader = three.node(three.quorum.leader(second));
    leader.produce("second", "two").await.expect("acknowledged without it");
    assert_eq!(three.quorum.all_but(second, node), others);
    // A new partition is placed on the disk that is left.
    let third = three.quorum.create_topic("third", &[]);
    three.node(node).until_state(third, "open", |state| state.status().is_some()).await;
    assert_eq!(directory(&three, node, third), disks[0]);

    three.take(node).die().await;
    std::fs::rename(&aside, &disks[1]).expect("renamed");
    three.restart(node).await;
    three.until_isr(second, &nodes).await;
    assert_eq!(directory(&three, node, second), disks[1]);
    assert_eq!(three.node(three.quorum.leader(second)).read_all("second").await, ["one", "two"]);
    three.end().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::await_holding_lock, reason = "the lock is the hang")]
async fn a_journal_that_hangs_delays_only_its_own_directory() {
    let limits = Limits { replica_lag_max: PATIENCE * 100, ..Limits::default() };
    let three = Three::with_directories(limits, 2).await;
    let mut ids = Vec::new();
    for topic in ["hung", "healthy"] {
        let id = three.quorum.create_topic(topic, &[]);
        three.node(three.quorum.leader(id)).produce(topic, "one").await.expect("acknowledged");
        ids.push(id);
    }
    let [hung, healthy] = ids[..] else { panic!("two topics") };
    let node = three.quorum.leader(hung);
    assert_ne!(directory(&three, node, hung), directory(&three, node, healthy));
    let hang = three.machine(node).vfs.hang_syncs(directory(&three, node, hung).join("journal-0"));
    let hanging = hang.lock();
    let options = ProduceOptions::new(Acks::All, Instant::now() + PATIENCE);
    let ticket = three.node(node).replicas.produce("hung", 0, batch(&["two"]), options).await;
    for follower in three.quorum.followers(hung) {
        three.node(follower).until(hung, "a synced copy", |status| status.synced == 2).await;
    }
    let leader = three.node(three.quorum.leader(healthy));
    leader.produce("healthy", "two").await.expect("acknowledged by all three");
    let status = three.node(node).until(hung, "an append", |status| status.log_end == 2).await;
    assert_eq!((status.synced, status.high_watermark), (1, 1));
    drop(hanging);
    ticket.expect("queued").wait().await.expect("acknowledged");
    three.end().await;
}

/// The clock is paused, so that no write-back interferes.
#[tokio::test(start_paused = true)]
async fn only_writes_that_wait_for_their_sync_are_cached() {
    let (quorum, mut machine) = (Quorum::new(), Machine::with_directories(1, 1));
    let node = machine.start(&quorum).await;
    let id = quorum.create_topic("t", &[]);
    for (acks, is_cached) in [
        (Acks::All, false),
        (Acks::All, false),
        (Acks::All, true),
        (Acks::Leader, false),
        (Acks::All, true),
    ] {
        node.produce_with("t", "value", acks, PATIENCE).await.expect("acknowledged");
        assert_eq!(node.partition(id).log().expect("open").has_cached_writes(), is_cached);
    }
    // The write-back finds a failed disk without a further write.
    machine.vfs.fail_one_in(1, 0);
    node.until_state(id, "offline", |state| state.status().is_none()).await;
    node.die().await;
}

#[tokio::test(start_paused = true)]
async fn a_log_is_set_aside_only_with_the_records_of_its_journal() {
    let (quorum, mut machine) = (Quorum::new(), Machine::with_directories(1, 1));
    let mut node = machine.start(&quorum).await;
    let id = quorum.create_topic("t", &[]);
    for value in ["one", "two", "cached"] {
        node.produce("t", value).await.expect("acknowledged");
    }
    let (operation, path_ends_with) = (Operation::Write, ".log".to_owned());
    machine.vfs.fail(FaultRule {
        operation,
        path_ends_with,
        skip: 0,
        times: u64::MAX,
        fault: Fault::Eio,
    });
    quorum.submit(Command::DeleteTopic { name: "t".to_owned() }).expect("deleted");
    let mut set_aside = Vec::new();
    // The write-back fails, then the replay, and then nothing.
    for run in 0..3 {
        let offset = quorum.image().offset;
        drop(node.replicas.images().wait_for(|image| image.offset >= offset).await);
        node.die().await;
        set_aside = entries(&machine.vfs, machine.path()).expect("lists");
        assert_eq!(set_aside.iter().any(|it| it.partition == id), run == 2);
        if run == 1 {
            machine.vfs.heal();
        }
        node = machine.start(&quorum).await;
    }
    assert_eq!(Log::verify(&machine.vfs, &set_aside[0].path()).expect("reads").records, 3);
    node.die().await;
}

/// A failed journal affects only its own directory, which becomes suspect. New logs go to the other
/// one, and work.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn new_logs_avoid_a_directory_whose_disk_failed() {
    let three = Three::with_directories(Limits::default(), 2).await;
    let bad = three.quorum.create_topic("bad", &[]);
    let leader = three.quorum.leader(bad);
    three.node(leader).produce("bad", "one").await.expect("acknowledged");
    let disks = three.machine(leader).directories.clone();
    assert_eq!(directory(&three, leader, bad), disks[0]);
    three.machine(leader).vfs.fail(FaultRule {
        operation: Operation::Sync,
        path_ends_with: disks[0].join("journal-0").display().to_string(),
        skip: 0,
        times: 1,
        fault: Fault::Eio,
    });
    three.node(leader).produce("bad", "two").await.expect_err("the disk failed");
    let offline = |state: &LocalPartition| matches!(state, LocalPartition::Offline { .. });
    three.node(leader).until_state(bad, "offline", offline).await;
    for name in ["b", "c"] {
        let id = three.quorum.create_topic(name, &[]);
        three.node(leader).until_state(id, "open", |state| state.status().is_some()).await;
        assert_eq!(directory(&three, leader, id), disks[1]);
        three.node(three.quorum.leader(id)).produce(name, "one").await.expect("acknowledged");
        let synced = |state: &LocalPartition| state.status().is_some_and(|now| now.synced == 1);
        three.node(leader).until_state(id, "synced", synced).await;
    }
    let states = three.node(leader).data_dirs.statuses();
    assert!(matches!(states[0].state, DirectoryState::Suspect { .. }), "{states:?}");
    assert_eq!(states[1].state, DirectoryState::Online);
    three.end().await;
}

/// Five hundred logs in two directories after a power loss: all are scanned and opened, and
/// the progress shows it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_logs_are_recovered_with_progress() {
    const LOGS: u32 = 500;
    let quorum = Quorum::new();
    let mut machine = Machine::with_directories(1, 2);
    let node = machine.start(&quorum).await;
    // Partitions in the first image would count as present at the start, so wait for it first.
    let mut looked = node.replicas.opening();
    let looked = timeout(PATIENCE, looked.wait_for(|progress| progress.known)).await;
    drop(looked.expect("in time").expect("the node lives"));
    let PartitionId { topic, .. } = quorum.create_wide_topic("wide", LOGS, &[]);
    let ids = (0..LOGS).map(|index| PartitionId { topic, index });
    for id in ids.clone() {
        node.until_state(id, "open", |state| state.leading().is_some()).await;
    }
    // An empty log would not be scanned.
    for index in 0..LOGS {
        let deadline = Instant::now() + PATIENCE;
        let sent = node
            .replicas
            .produce("wide", index, batch(&["one"]), ProduceOptions::new(Acks::All, deadline))
            .await;
        sent.expect("taken").wait().await.expect("acknowledged");
    }
    // The first logs were new, so none of them is counted.
    let done = OpeningProgress { known: true, ..OpeningProgress::default() };
    assert_eq!(*node.replicas.opening().borrow(), done);
    node.stop().await;
    machine.vfs.crash(1);

    let node = machine.start(&quorum).await;
    let mut progress = node.replicas.opening();
    let opened = timeout(PATIENCE, progress.wait_for(OpeningProgress::is_done)).await;
    let opened = *opened.expect("in time").expect("the node lives");
    assert_eq!((opened.logs, opened.done, opened.failed), (500, 500, 0));
    assert_eq!(opened.scanned, 500);
    assert!(opened.bytes_scanned > 0 && opened.cut == 0, "{opened:?}");
    let in_each: Vec<usize> = node.data_dirs.statuses().iter().map(|d| d.partitions).collect();
    assert_eq!(in_each, [250, 250]);
    for id in ids {
        node.until_state(id, "leads again", |state| state.leading().is_some()).await;
    }
    assert_eq!(node.read_all("wide").await, ["one"]);
    node.stop().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[expect(clippy::await_holding_lock, reason = "the lock is the hang")]
async fn a_backlog_for_a_hung_disk_leaves_credit_and_memory_to_other_disks() {
    const MEMORY: usize = 4 << 20;
    let limits = Limits {
        replica_lag_max: PATIENCE * 100,
        replica_credit_bytes: MEMORY / 4,
        produce_bytes: MEMORY,
        ..Limits::default()
    };
    let three = Three::with_directories(limits, 2).await;
    let mut topics = Vec::new();
    for topic in ["a", "b", "c", "d", "e", "f"] {
        let id = three.quorum.create_topic(topic, &[("segment.bytes", "4096")]);
        three.node(three.quorum.leader(id)).produce(topic, "one").await.expect("acknowledged");
        topics.push((topic, id));
    }
    let (topic, hung) = topics[0];
    let (leader, follower) = (three.quorum.leader(hung), three.quorum.followers(hung)[0]);
    let disk = directory(&three, follower, hung);
    let is_healthy =
        |id| three.quorum.leader(id) == leader && directory(&three, follower, id) != disk;
    let (healthy, _) = topics.into_iter().find(|(_, id)| is_healthy(*id)).expect("both rotate");
    let leader = three.node(leader);
    // Each batch starts a segment, so the follower's appends wait for a sync.
    let hang = three.machine(follower).vfs.hang_syncs(disk);
    let hanging = hang.lock();
    let (large, mut tickets) = ("x".repeat(MEMORY / 8 - 100), Vec::new());
    for _ in 0..8 {
        let options = ProduceOptions::new(Acks::All, Instant::now() + PATIENCE * 2);
        tickets.push(leader.replicas.produce(topic, 0, batch(&[&large]), options).await);
    }
    three.node(three.quorum.followers(hung)[1]).until(hung, "a copy", |it| it.log_end == 9).await;
    let small = "x".repeat(1_000);
    let rejected = leader.produce_with(topic, &small, Acks::All, std::time::Duration::ZERO).await;
    assert_eq!(rejected.expect_err("no memory").reason, ottla_proto::v1::ErrorReason::Overloaded);
    leader.produce(healthy, &small).await.expect("acknowledged by all three");
    drop(hanging);
    for ticket in tickets {
        ticket.expect("queued").wait().await.expect("acknowledged");
    }
    three.end().await;
}
