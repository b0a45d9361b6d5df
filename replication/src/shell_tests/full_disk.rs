//! A full disk delays a replica. It neither takes it offline, nor counts as failed or damaged.
//!
//! A paused clock advances only while no disk operation is running.

use super::cluster::{Machine, Node, PATIENCE, Quorum, Three};
use crate::{Acks, Limits, LocalPartition};
use ottla_commitlog::LogConfig;
use ottla_commitlog::data_dir::DirectoryState;
use ottla_commitlog::format::ValidBatch;
use ottla_commitlog::vfs::{Fault, FaultRule, Operation};
use ottla_metadata::controller::{Command, RestoreTopic};
use ottla_proto::PartitionId;
use ottla_proto::v1::ErrorReason;
use std::time::Duration;
use tokio::time::{interval, timeout};

/// Fails the next two matching calls, so that the first retry fails too.
fn lack_space(machine: &Machine, operation: Operation, path_ends_with: &str) {
    let path_ends_with = path_ends_with.to_owned();
    let rule = FaultRule { operation, path_ends_with, skip: 0, times: 2, fault: Fault::Enospc };
    machine.vfs.fail(rule);
}

pub(super) async fn until(what: &str, holds: impl Fn() -> bool) {
    let mut poll = interval(PATIENCE / 100);
    let wait = async {
        while !holds() {
            poll.tick().await;
        }
    };
    // Key indexes are written once a minute.
    timeout(PATIENCE + Duration::from_mins(2), wait).await.expect(what);
}

async fn until_leader(node: &Node, id: PartitionId) {
    until("it leads", || node.replicas.status(id).is_some_and(|it| it.leading().is_some())).await;
}

fn assert_disks_are_online(node: &Node) {
    for status in node.data_dirs.statuses() {
        assert_eq!(status.state, DirectoryState::Online);
    }
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_leaves_before_its_log_opens_is_no_disk_failure() {
    for is_at_start in [false, true] {
        let (quorum, mut machine) = (Quorum::new(), Machine::with_directories(1, 1));
        let mut node = machine.start(&quorum).await;
        until("the start", || node.replicas.opening().borrow().is_done()).await;
        machine.vfs.fill();
        let id = quorum.create_topic("t", &[]);
        if is_at_start {
            node.die().await;
            node = machine.start(&quorum).await;
        }
        until("a replica", || node.replicas.status(id).is_some()).await;
        let mut state = node.replicas.watch(id).expect("a replica");
        let has_ended = |it: &LocalPartition| !matches!(it, LocalPartition::Opening);
        assert!(timeout(PATIENCE, state.wait_for(has_ended)).await.is_err(), "it waits for space");

        quorum.delete_topic("t");
        drop(timeout(PATIENCE, state.wait_for(has_ended)).await.expect("it leaves"));
        assert_disks_are_online(&node);
        let progress = *node.replicas.opening().borrow();
        assert!(progress.is_done() && progress.failed == 0, "{progress:?}");
        node.die().await;
    }
}

#[cfg(target_os = "linux")]
#[tokio::test(start_paused = true)]
async fn a_new_log_waits_for_space_to_record_its_directory() {
    let (quorum, mut machine) = (Quorum::new(), Machine::with_directories(1, 2));
    let node = machine.start(&quorum).await;
    until("the start", || node.replicas.opening().borrow().is_done()).await;
    // The failed write removes the link.
    let temporary = machine.path().join("partition-directories.tmp");
    std::os::unix::fs::symlink("/dev/full", &temporary).expect("a link");
    until_leader(&node, quorum.create_topic("t", &[])).await;
    assert!(!temporary.is_symlink());
    node.produce("t", "one").await.expect("acknowledged");
    node.die().await;
}

#[tokio::test(start_paused = true)]
async fn a_restored_log_waits_for_space_to_return() {
    let (quorum, mut machine) = (Quorum::new(), Machine::with_directories(1, 1));
    let node = machine.start(&quorum).await;
    let id = quorum.create_topic("t", &[]);
    node.produce("t", "one").await.expect("acknowledged");
    quorum.delete_topic("t");
    until("it leaves", || node.replicas.status(id).is_none()).await;

    lack_space(&machine, Operation::Rename, &format!("partitions/{id}"));
    let restore =
        RestoreTopic { name: "t".into(), id: None, new_name: "t".into(), accept_loss: false };
    quorum.submit(Command::RestoreTopic(restore)).expect("restored");
    until_leader(&node, id).await;
    assert_eq!(machine.vfs.unmet(), 0);
    assert_eq!(node.read_all("t").await, ["one"]);
    node.die().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_write_of_a_mirror_can_be_retried_after_its_reset() {
    let three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    let node = three.node(leader);
    until_leader(node, id).await;
    let partition = node.partition(id);
    partition.configure(LogConfig { mirrored: true, ..partition.config() });
    lack_space(three.machine(leader), Operation::Write, &format!("{:020}.log", 99));
    let write = || node.send("t", ValidBatch::mirrored_start(100), Acks::All, PATIENCE);
    for _ in 0..2 {
        assert_eq!(write().await.expect_err("no space").reason, ErrorReason::DiskFull);
        node.until(id, "the reset is committed", |it| it.high_watermark == 99).await;
    }
    assert_eq!(write().await.expect("acknowledged").base_offset, 99);
    assert_disks_are_online(node);
    three.end().await;
}

#[tokio::test(start_paused = true)]
async fn an_index_that_lacks_space_is_no_integrity_problem() {
    for (fault, problems) in [(Fault::Enospc, 0), (Fault::Eio, 1)] {
        let (quorum, mut machine) = (Quorum::new(), Machine::with_directories(1, 1));
        let node = machine.start(&quorum).await;
        let id = quorum.create_topic("t", &[("key.index", "true")]);
        node.produce("t", "one").await.expect("acknowledged");
        let (operation, path_ends_with) = (Operation::Create, ".keys".to_owned());
        machine.vfs.fail(FaultRule { operation, path_ends_with, skip: 0, times: u64::MAX, fault });
        let partition = node.partition(id);
        until("the index fails", || partition.index_error.lock().is_some()).await;
        let report = node.replicas.integrity();
        assert_eq!(report.problems.len(), problems, "{report:?}");
        node.die().await;
    }
}
