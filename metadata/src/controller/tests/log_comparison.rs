//! Elections of a partition whose ISR is empty: examples here, and every small case in the submodules.

mod cases;
mod documented;
mod safety;

use super::acts::Act;
use super::world::World;
use crate::controller::LogCondition::{Suspect, Verified};
use crate::controller::log_comparison::{Evidence, Winner, compare};
use crate::controller::{Command, LogSummary, Reassign, Reply, ReportLogs};
use crate::image::Partition;
use crate::records::LossKind;
use ottla_proto::v1::PartitionLoss;
use ottla_proto::{LeaderEpoch, NodeId, PartitionId};

/// A reopened log of one epoch, without a checkpointed watermark.
fn log(end: u64) -> LogSummary {
    LogSummary {
        leader_epoch: LeaderEpoch(9),
        end,
        epochs: vec![(LeaderEpoch(1), 0)],
        ..LogSummary::default()
    }
}

fn waited(log: LogSummary) -> LogSummary {
    LogSummary { has_waited: true, ..log }
}

/// The winner, and whether the election is clean. Replicas without a report are down.
fn elect(replicas: u64, elr: &[u64], logs: &[(u64, LogSummary)]) -> Option<(u64, bool)> {
    winner(replicas, elr, logs, false).map(|it| (it.node.0, it.is_complete))
}

fn winner(
    replicas: u64,
    elr: &[u64],
    logs: &[(u64, LogSummary)],
    is_forced: bool,
) -> Option<Winner> {
    let mut image = World::new().image;
    image.brokers.clear();
    let (id, partition) = image.partitions.get_min().expect("a partition");
    let partition = Partition {
        replicas: (1..=replicas).map(NodeId).collect(),
        elr: elr.iter().copied().map(NodeId).collect(),
        isr: Vec::new(),
        leader: None,
        ..Partition::clone(partition)
    };
    let evidence = Evidence {
        candidates: logs.iter().map(|(node, log)| (NodeId(*node), log)).collect(),
        fenced: Vec::new(),
        committed: logs.iter().map(|(_, log)| log.committed).max()?,
    };
    compare(&image, *id, &partition, &evidence, is_forced)
}

#[test]
fn a_restarted_replica_leads_only_after_a_comparison() {
    assert_eq!(elect(3, &[1, 2], &[(1, waited(log(0)))]), None);
    assert_eq!(elect(3, &[1, 2], &[(1, log(0)), (2, log(9))]), Some((2, true)));
    assert_eq!(
        elect(3, &[1, 2], &[(1, LogSummary { condition: Verified, ..log(9) })]),
        Some((1, true))
    );
    assert_eq!(elect(5, &[1, 2, 3], &[(1, log(0)), (2, log(4))]), None);
    assert_eq!(elect(5, &[1, 2, 3], &[(1, log(0)), (2, log(4)), (3, log(9))]), Some((3, true)));
}

#[test]
fn an_absent_replica_is_awaited_indefinitely_only_after_a_sign_of_loss() {
    assert_eq!(elect(3, &[1, 2], &[(1, log(9)), (3, log(5))]), None);
    assert_eq!(elect(3, &[1, 2], &[(1, waited(log(9))), (3, log(5))]), Some((1, true)));
    let suspect = waited(LogSummary { condition: Suspect, ..log(9) });
    assert_eq!(elect(3, &[1, 2], &[(1, suspect.clone()), (3, waited(log(5)))]), None);
    let witness = waited(LogSummary { committed: 5, ..log(5) });
    assert_eq!(elect(3, &[1, 2], &[(1, waited(log(4))), (3, witness)]), None);
}

#[test]
fn no_timeout_elects_a_replica_that_may_lack_committed_records() {
    let suspect = waited(LogSummary { condition: Suspect, ..log(9) });
    let cut = LogSummary { has_lost_tail: true, ..suspect.clone() };
    assert_eq!(elect(1, &[1], &[(1, cut.clone())]), None);
    assert_eq!(elect(1, &[1], &[(1, waited(LogSummary { committed: 10, ..log(9) }))]), None);
    assert_eq!(elect(3, &[1], &[(1, cut), (2, waited(log(9))), (3, waited(log(5)))]), None);
    assert_eq!(elect(3, &[1], &[(1, suspect.clone()), (2, log(12)), (3, log(5))]), None);
    // Only its leader epochs are in doubt.
    assert_eq!(elect(1, &[1], &[(1, suspect)]), Some((1, false)));
}

#[test]
fn an_intact_replica_needs_no_operator() {
    assert_eq!(elect(1, &[1], &[(1, log(9))]), Some((1, true)));
    assert_eq!(elect(2, &[1, 2], &[(1, waited(log(9)))]), Some((1, true)));
}

/// An operator can ask between a node's report and its next one, if it was fenced during the first.
#[test]
fn forcing_an_election_that_needs_no_operator_is_no_loss() {
    let is_loss = |replicas, log| winner(replicas, &[1], &[(1, log)], true).map(|it| it.is_loss);
    let suspect = LogSummary { condition: Suspect, ..log(9) };
    assert_eq!(is_loss(1, log(9)), Some(false));
    assert_eq!(is_loss(1, suspect.clone()), Some(false));
    assert_eq!(is_loss(1, LogSummary { has_lost_tail: true, ..suspect }), Some(true));
    assert_eq!(is_loss(3, log(9)), Some(true));
}

#[test]
fn a_replica_outside_the_elr_wins_only_with_a_longer_copy_of_the_same_log() {
    let diverged = LogSummary { epochs: vec![(LeaderEpoch(1), 0), (LeaderEpoch(2), 3)], ..log(20) };
    assert_eq!(elect(3, &[1], &[(1, log(5)), (2, diverged.clone()), (3, log(2))]), Some((1, true)));
    assert_eq!(elect(3, &[1], &[(1, log(5)), (2, diverged), (3, log(9))]), Some((3, true)));
}

/// One partition after a restart of all nodes.
struct Restarted {
    world: World,
    id: PartitionId,
}

impl Restarted {
    /// Also returns the two eligible replicas, and the third.
    fn new() -> (Self, [NodeId; 3]) {
        let mut world = World::new();
        world.all_fall_silent();
        world.revive_all();
        let (id, partition) = world.image.partitions.get_min().expect("a partition").clone();
        let third = partition.replicas.iter().find(|it| !partition.elr.contains(it));
        (Self { world, id }, [partition.elr[0], partition.elr[1], *third.expect("a third")])
    }

    fn partition(&self) -> &Partition {
        &self.world.image.partitions[&self.id]
    }

    fn act(&mut self, act: &Act) {
        let commands = self.world.commands(act);
        self.world.decide_and_commit(commands);
    }

    /// Returns the losses that are still pending.
    fn accept(&mut self, confirmed: Vec<PartitionLoss>) -> Vec<PartitionLoss> {
        match self.world.decide_and_commit(vec![Command::AcceptLoss(confirmed)]).replies.remove(0) {
            Ok(Reply::Losses { pending, .. }) => pending,
            other => panic!("{other:?}"),
        }
    }

    /// Returns the leader after the report.
    fn report(&mut self, node_id: NodeId, log: LogSummary) -> Option<NodeId> {
        let log = LogSummary { leader_epoch: self.partition().leader_epoch, ..waited(log) };
        let (broker_epoch, logs) = (self.world.epoch_of(node_id, false), vec![(self.id, log)]);
        self.world.decide_and_commit(vec![Command::ReportLogs(ReportLogs {
            node_id,
            broker_epoch,
            logs,
        })]);
        self.partition().leader
    }
}

/// An eligible replica reports `theirs` while it is fenced, and then perhaps stops. Returns whether
/// the other eligible replica leads with its five records.
fn leads_without_the_fenced_replica(theirs: LogSummary, stops: bool) -> bool {
    let (mut cluster, [candidate, NodeId(node), third]) = Restarted::new();
    cluster.act(&Act::Beat { node, stale: false, behind: 0, fence: true, shutdown: false });
    cluster.report(NodeId(node), theirs);
    if stops {
        cluster.act(&Act::Gone { node, stale: false });
    }
    cluster.report(third, log(0));
    cluster.report(candidate, log(5)) == Some(candidate)
}

#[test]
fn the_report_of_a_replica_that_cannot_lead_still_reveals_a_loss() {
    assert!(leads_without_the_fenced_replica(log(5), false));
    assert!(!leads_without_the_fenced_replica(log(9), false));
    assert!(leads_without_the_fenced_replica(log(9), true));
    assert!(!leads_without_the_fenced_replica(LogSummary { committed: 6, ..log(9) }, true));
}

#[test]
fn a_replica_that_lacked_committed_records_does_not_succeed_the_winner() {
    for (committed, succeeds) in [(5, true), (6, false)] {
        let (mut cluster, [winner, loser, third]) = Restarted::new();
        cluster.report(loser, log(5));
        assert_eq!(cluster.report(winner, LogSummary { committed, ..log(9) }), Some(winner));
        // The controller forgets the reports.
        cluster.act(&Act::Tick);
        cluster.act(&Act::Gone { node: winner.0, stale: false });
        cluster.report(third, log(0));
        assert_eq!(cluster.report(loser, log(5)), succeeds.then_some(loser));
    }
}

#[test]
fn a_reported_commit_outlasts_the_removal_of_its_replica() {
    let (mut cluster, [absent, damaged, third]) = Restarted::new();
    let added =
        (1..).map(NodeId).find(|it| ![absent, damaged, third].contains(it)).expect("a node");
    let reassign = |cluster: &mut Restarted, last| {
        let topic = cluster.world.image.topics[&cluster.id.topic].name.clone();
        let partitions = vec![(cluster.id.index, vec![absent, damaged, last])];
        cluster.world.decide_and_commit(vec![Command::Reassign(Reassign {
            topic,
            partitions,
            validate_only: false,
        })]);
    };
    cluster.act(&Act::Gone { node: absent.0, stale: false });
    reassign(&mut cluster, added);
    cluster.report(added, LogSummary { committed: 9, ..log(9) });
    reassign(&mut cluster, third);
    assert!(!cluster.partition().replicas.contains(&added));
    cluster.report(third, log(0));
    assert_eq!(cluster.report(damaged, log(5)), None);
}

#[test]
fn an_operator_accepts_exactly_the_loss_that_was_shown() {
    let (mut cluster, [absent, damaged, third]) = Restarted::new();
    cluster.act(&Act::Gone { node: absent.0, stale: false });
    cluster.report(third, log(0));
    assert_eq!(cluster.report(damaged, LogSummary { committed: 9, ..log(5) }), None);
    let shown = cluster.accept(Vec::new());
    let [loss] = &shown[..] else { panic!("{shown:?}") };
    assert_eq!((loss.start_offset, loss.end_offset, &loss.absent_nodes), (5, 9, &vec![absent.0]));

    cluster.report(third, LogSummary { committed: 12, ..log(0) });
    let grown = cluster.accept(shown);
    assert_eq!((grown[0].end_offset, cluster.partition().leader), (12, None));

    assert_eq!((cluster.accept(grown), cluster.partition().leader), (Vec::new(), Some(damaged)));
    let recorded = cluster.world.image.losses.of(cluster.id, LossKind::Tail);
    assert_eq!(Vec::from_iter(recorded.map(|it| (it.start, it.end))), [(5, 12)]);
}
