//! Replicas whose task panics on a violated invariant.

use super::cluster::{PATIENCE, Three};
use crate::core::{Event, LogState, Stage};
use crate::local::state::partition::Message;
use crate::{Limits, LocalPartition, ReplicasError};
use ottla_commitlog::data_dir::DirectoryState;
use ottla_metadata::controller::Command;
use ottla_proto::{NodeId, PartitionId};
use tokio::time::timeout;

/// Sends an event about the log that violates an assertion of the replica, which has just
/// taken its first role.
async fn break_replica(three: &Three, node: NodeId, id: PartitionId) {
    let log = LogState { start: 1, end: 0, synced: 0, last_epoch: None };
    let event = Event::Settled { stage: Stage(1), log };
    let node = three.node(node);
    node.partition(id).send(Message::Event(event));
    let offline = |state: &LocalPartition| matches!(state, LocalPartition::Offline { .. });
    let LocalPartition::Offline { reason } = node.until_state(id, "offline", offline).await else {
        panic!("just seen");
    };
    assert!(reason.contains("a log ends before it starts"), "{reason}");
}

/// Another replica leads at once and accepts writes, and the disk is not suspected. The stop
/// of the node does not count as clean, because that log was not synced. The next process
/// recovers it.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_replica_leads_when_the_task_of_the_leader_panics() {
    let mut three = Three::start(Limits::default()).await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    three.node(leader).produce("t", "one").await.expect("acknowledged");
    break_replica(&three, leader, id).await;
    let others = three.quorum.all_but(id, leader);
    three.until_isr(id, &others).await;
    let second = three.quorum.leader(id);
    three.node(second).produce("t", "two").await.expect("acknowledged by two");
    let broken = three.take(leader);
    let online = |status: &DirectoryState| *status == DirectoryState::Online;
    assert!(broken.data_dirs.statuses().iter().all(|directory| online(&directory.state)));
    let stopped = broken.replicas.shutdown().await;
    assert!(matches!(stopped, Err(ReplicasError::NotSynced { partitions: 1 })), "{stopped:?}");
    broken.die().await;
    three.restart(leader).await;
    three.until_isr(id, &[1, 2, 3].map(NodeId)).await;
    assert_eq!(three.node(second).read_all("t").await, ["one", "two"]);
    three.end().await;
}

/// A topic can also be deleted where its replica is broken.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_log_of_a_broken_replica_is_deleted_with_its_topic() {
    let mut three = Three::on_real_disks().await;
    let id = three.quorum.create_topic("t", &[]);
    let leader = three.quorum.leader(id);
    three.node(leader).produce("t", "one").await.expect("acknowledged");
    let dir = three.node(leader).partition(id).log().expect("open").dir().to_owned();
    break_replica(&three, leader, id).await;
    assert!(dir.exists());
    three.quorum.submit(Command::DeleteTopic { name: "t".to_owned() }).expect("deleted");
    let mut images = three.node(leader).replicas.images();
    let known = images.wait_for(|image| !image.partitions.contains_key(&id));
    drop(timeout(PATIENCE, known).await.expect("told of it").expect("the node lives"));
    // `stop` waits until all work in progress is done.
    three.take(leader).stop().await;
    assert!(!dir.exists());
    three.end().await;
}
