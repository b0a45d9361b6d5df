//! Full disks, healing and balancing.

use super::fleet::{Fleet, GB, MINUTE};
use crate::controller::{CancelReassignment, Command, PlacementCommand, Reassign};
use crate::planner::{self, DiskUsage, Inputs, Obstacle};
use crate::records::{AutopilotMode, MoveReason};
use ottla_proto::NodeId;
use proptest::collection::vec;
use proptest::prelude::*;
use std::collections::BTreeSet;
use std::sync::Arc;

fn loaded(nodes: u64) -> Fleet {
    let mut fleet = Fleet::new(nodes);
    fleet.create(3, &[10 * GB; 30]);
    fleet.settle();
    fleet
}

fn set_factor(fleet: &mut Fleet, factor: u32) {
    fleet.run(Command::Placement(PlacementCommand::SetReplicationFactor {
        topic: "t0".to_owned(),
        factor,
    }));
}

#[test]
fn a_full_disk_keeps_only_the_roles_that_no_other_can_take() {
    let mut fleet = loaded(3);
    let roles = |fleet: &Fleet, node| {
        (
            fleet.count(|it| it.leader == Some(NodeId(node))),
            fleet.count(|it| it.isr.contains(&NodeId(node))),
        )
    };
    fleet.disk_bytes.insert(1, 300 * GB);
    fleet.observe();
    assert_eq!(roles(&fleet, 1), (0, 0));
    fleet.create(3, &[0; 3]);
    fleet.set_up(1, false);
    fleet.set_up(1, true);
    fleet.settle();
    assert_eq!(roles(&fleet, 1), (0, 0));

    fleet.disk_bytes.insert(2, 300 * GB);
    fleet.settle();
    assert_eq!(roles(&fleet, 2), (0, 33));
    fleet.disk_bytes.insert(3, 300 * GB);
    fleet.settle();
    assert_eq!(roles(&fleet, 3), (33, 33));

    fleet.disk_bytes.values_mut().for_each(|it| *it = 1000 * GB);
    fleet.settle();
    assert_eq!(roles(&fleet, 1), (11, 33));
}

#[test]
fn one_full_directory_affects_only_its_replicas() {
    let fleet = loaded(5);
    let mut usage = fleet.usage();
    let report = Arc::make_mut(usage.get_mut(&NodeId(1)).unwrap());
    report.disks.insert(
        1,
        DiskUsage { log_bytes: 10 * GB, free_bytes: 0, reserved_bytes: GB, is_full: true },
    );
    let (&id, replica) = report.replicas.iter_mut().next().unwrap();
    replica.disk = 1;
    let pressure = report.pressure(&Default::default(), &Default::default());
    assert_eq!((pressure.is_full, pressure.full_replicas), (false, [id].into()));
    let moves = planner::plan(Inputs { is_settled: false, ..fleet.inputs(&usage) }).moves;
    assert_eq!(
        Vec::from_iter(moves.iter().map(|it| (it.partition, it.reason))),
        [(id, Some(MoveReason::Space))]
    );
}

#[test]
fn two_deaths_in_turn_are_healed_after_the_grace_period() {
    let mut fleet = loaded(5);
    for node in [5, 2] {
        fleet.set_up(node, false);
        fleet.now_ms += 14 * MINUTE;
        assert_eq!(fleet.obstacles(), [Obstacle::GracePeriod(NodeId(node), 60)].into());
        assert_eq!(fleet.plan().moves, []);
        fleet.now_ms += MINUTE;
        assert_eq!(
            planner::plan(Inputs { uptime_ms: MINUTE, ..fleet.inputs(&fleet.usage()) }).moves,
            []
        );
        assert_eq!(fleet.obstacles(), [].into());
        fleet.settle();
        assert_eq!((fleet.replicas_on(node), fleet.count(|it| it.isr.len() == 3)), (0, 30));
    }
    fleet.set_up(1, false);
    fleet.settle();
    assert_eq!(fleet.obstacles(), [Obstacle::NoNode].into());
}

#[test]
fn nodes_that_fail_together_are_not_healed_unless_in_maintenance() {
    let mut fleet = loaded(5);
    fleet.set_up(1, false);
    fleet.set_up(2, false);
    fleet.settle();
    assert_eq!((fleet.obstacles(), fleet.copied), ([Obstacle::MassFailure].into(), 0));

    fleet.configure(|it| it.maintenance = Some((NodeId(1), Some(i64::MAX))));
    let copies = Vec::from_iter(
        fleet.plan().moves.iter().map(|it| fleet.image.partitions[&it.partition].isr.len()),
    );
    assert!(copies.is_sorted() && copies[0] == 1, "the fewest copies come first: {copies:?}");
    fleet.settle();
    assert_eq!(fleet.obstacles(), [Obstacle::Maintenance(NodeId(1))].into());
    assert_eq!((fleet.replicas_on(1), fleet.count(|it| it.target().contains(&NodeId(2)))), (18, 0));
}

#[test]
fn the_only_copy_is_never_given_up() {
    let mut fleet = Fleet::new(5);
    fleet.create(1, &[GB; 5]);
    fleet.set_up(1, false);
    fleet.settle();
    assert_eq!((fleet.obstacles(), fleet.replicas_on(1)), ([Obstacle::NoLeader].into(), 1));
}

#[test]
fn a_node_that_returns_ends_its_healing() {
    let mut fleet = loaded(5);
    fleet.set_up(1, false);
    fleet.now_ms += 15 * MINUTE;
    fleet.start_moves();
    assert!((4..=8).contains(&fleet.plan().running.len()), "at most two copies for each target");
    fleet.set_up(1, true);
    fleet.catch_up(1);
    fleet.settle();
    assert_eq!((fleet.copied, fleet.replicas_on(1)), (0, 18));
}

#[test]
fn a_stuck_drain_gets_another_target_even_if_the_autopilot_is_off() {
    for dies in [false, true] {
        let mut fleet = loaded(3);
        fleet.configure(|it| it.mode = Some(AutopilotMode::Off));
        (4..=5).for_each(|node| fleet.join(node, 1000 * GB, None));
        fleet.run(Command::Drain { node_id: NodeId(1) });
        fleet.start_moves();
        assert_eq!(fleet.replicas_on(4), 2);
        match dies {
            true => fleet.set_up(4, false),
            false => _ = fleet.disk_bytes.insert(4, 3 * GB / 2),
        }
        fleet.settle();
        assert_eq!([1, 4, 5].map(|it| fleet.replicas_on(it)), [0, 0, 30]);
    }
}

#[test]
fn copies_fit_beside_those_in_flight() {
    let mut fleet = loaded(3);
    fleet.join(4, 30 * GB, None);
    let overflow = |fleet: &Fleet, count| {
        let moves =
            fleet.sizes.keys().rev().take(count).map(|id| (*id, [2, 3, 4].map(NodeId).into()));
        planner::find_overflow(fleet.inputs(&fleet.usage()), moves).map(|it| it.1)
    };
    assert_eq!((overflow(&fleet, 2), overflow(&fleet, 3)), (None, Some(NodeId(4))));
    fleet.run(Command::Drain { node_id: NodeId(1) });
    fleet.start_moves();
    assert_eq!(overflow(&fleet, 1), Some(NodeId(4)));
    fleet.settle();
    assert_eq!((fleet.obstacles(), fleet.replicas_on(4)), ([Obstacle::NoSpace].into(), 2));
}

#[test]
fn a_change_of_replication_factor_finishes_unless_it_is_cancelled() {
    let mut fleet = Fleet::new(4);
    fleet.create(1, &[GB; 20]);
    set_factor(&mut fleet, 3);
    fleet.start_moves();
    fleet.run(Command::CancelReassignment(CancelReassignment {
        topic: "t0".to_owned(),
        partitions: Vec::new(),
    }));
    fleet.settle();
    assert_eq!(fleet.copied, 0);
    for factor in [3, 2] {
        set_factor(&mut fleet, factor);
        fleet.settle();
        assert_eq!(fleet.count(|it| it.isr.len() == factor as usize), 20);
        assert!(fleet.image.placement.topics.is_empty());
    }
}

#[test]
fn pins_advice_and_missing_reports_prevent_balancing() {
    let mut fleet = loaded(3);
    fleet.join(4, 1000 * GB, None);
    let mut usage = fleet.usage();
    usage.remove(&NodeId(1));
    assert_eq!(planner::plan(fleet.inputs(&usage)).moves, []);
    let partitions = (0..30).map(|it| (it, [1, 2, 3].map(NodeId).to_vec())).collect();
    fleet.run(Command::Reassign(Reassign {
        topic: "t0".to_owned(),
        partitions,
        validate_only: false,
    }));
    assert_eq!(fleet.plan().moves, []);
    fleet.configure(|it| it.unpin_topic = Some("t0".to_owned()));
    fleet.start_moves();
    assert_eq!(fleet.replicas_on(4), 2);
    fleet.configure(|it| it.mode = Some(AutopilotMode::Advise));
    fleet.settle();
    assert_eq!(fleet.replicas_on(4), 0);
}

#[test]
fn hot_partitions_get_different_leaders_and_a_single_one_stays() {
    let mut fleet = loaded(3);
    let hot = Vec::from_iter(
        fleet
            .sizes
            .keys()
            .copied()
            .filter(|it| fleet.image.partitions[it].leader == Some(NodeId(1)))
            .take(3),
    );
    fleet.traffic.insert(hot[0], GB);
    assert_eq!(fleet.plan().moves, []);
    fleet.traffic.extend(hot.iter().map(|it| (*it, GB)));
    fleet.settle();
    assert_eq!((fleet.leader_spread(&hot), fleet.copied), (0, 0));
}

#[test]
fn a_new_rack_gets_a_replica_of_every_partition() {
    let mut fleet = loaded(5);
    fleet.join(6, 1000 * GB, Some(1));
    fleet.settle();
    assert_eq!(fleet.replicas_on(6), 30);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(ProptestConfig::default().cases / 8))]

    #[test]
    fn new_nodes_fill_without_waste(topics in vec((6..16_usize, 2..14_u64), 5)) {
        let mut fleet = Fleet::new(3);
        let topics = Vec::from_iter(topics.iter().map(|(count, size)| fleet.create(3, &vec![size * GB; *count])));
        let necessary = fleet.used(1) * 3 * 2 / 5;
        (4..=5).for_each(|node| fleet.join(node, 1000 * GB, None));
        fleet.settle();
        prop_assert!(fleet.spread(|node| fleet.used(node)) <= 80 * GB);
        prop_assert!(topics.iter().all(|ids| fleet.leader_spread(ids) <= 1));
        prop_assert!(fleet.copied <= necessary * 13 / 10, "{} of {necessary}", fleet.copied);
        let shared = fleet.count(|it| it.replicas.contains(&NodeId(4)) && it.replicas.contains(&NodeId(5)));
        prop_assert!(shared < fleet.replicas_on(4));
    }

    /// `settle` fails on a cycle, and on a move that fills a disk.
    #[test]
    fn any_steady_cluster_reaches_zero_moves(
        nodes in vec((200..2000_u64, 0..3_u64), 3..8),
        topics in vec((1..=3_u32, vec((0..6_u64, 0..4_u32), 1..10)), 1..6),
    ) {
        let mut fleet = Fleet::default();
        for (node, (size, rack)) in (1..).zip(nodes) {
            fleet.join(node, size * GB, Some(rack));
            for (factor, parts) in topics.iter().filter(|_| node == 3) {
                let ids = fleet.create(*factor, &Vec::from_iter(parts.iter().map(|it| it.0 * it.0 * GB)));
                fleet.traffic.extend(ids.into_iter().zip(parts.iter().map(|it| 4000 * 5_u64.pow(it.1))));
            }
        }
        let racks = |fleet: &Fleet| Vec::from_iter(fleet.image.partitions.values().map(|it| {
            BTreeSet::from_iter(it.replicas.iter().map(|node| &fleet.image.brokers[node].rack)).len()
        }));
        let before = racks(&fleet);
        let has_full_disk = fleet.usage().values().any(|it| it.disks[&0].is_full);
        fleet.settle();
        prop_assert!(has_full_disk || fleet.plan() == Default::default(), "{:?}", fleet.plan());
        prop_assert!(has_full_disk || racks(&fleet).iter().zip(before).all(|(now, before)| *now >= before));
    }
}
