//! Rules that only members on the Kafka port need.

use super::world::{GROUP, World};
use crate::group::consumer::records::CurrentRecord;
use crate::group::consumer::{Committer, Departure, GroupOptions, Heartbeat, Record};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::PartitionId;

#[test]
fn retention_counts_from_when_a_classic_group_became_empty() {
    let options = GroupOptions::default();
    let mut world = World::new(options);
    let topic = world.topic("t", 1);
    world.commit(&Committer::Anybody, PartitionId { topic, index: 0 }, 2).unwrap();
    world.now.wall_ms += 2 * options.offsets_retention_ms;
    assert_eq!(world.groups.forget_old_offsets(|_| true, world.now, 100), []);
    world.write(vec![world.groups.classic_became_empty(&GROUP.into(), 3, world.now)]);
    world.groups = world.taken_over_compacted();
    world.now.wall_ms += options.offsets_retention_ms - 1;
    assert_eq!(world.groups.forget_old_offsets(|_| false, world.now, 100), []);
    world.now.wall_ms += 1;
    world.write(world.groups.forget_old_offsets(|_| false, world.now, 100));
    assert!(world.groups.get(GROUP).is_err());
}

#[test]
fn an_older_epoch_is_valid_only_for_partitions_that_never_moved() {
    let mut world = World::new(GroupOptions::default());
    let topic = world.topic("t", 2);
    world.join("a", &["t"]).unwrap();
    let first = world.epoch();
    world.join("b", &["t"]).unwrap();
    world.calm_down();
    let (kept, moved) = (world.owned("a")[0], world.owned("b")[0]);
    let owned = |world: &World, epoch, index| {
        let member = &world.groups.get(GROUP).unwrap().members["a"];
        member.has_owned_since(epoch, [PartitionId { topic, index }].into_iter())
    };
    assert!(owned(&world, first, kept));
    assert!(!owned(&world, first, moved));
    assert!(!owned(&world, world.epoch() + 1, kept));
    world.depart("b", Departure::Leave).unwrap();
    world.calm_down();
    assert!(!owned(&world, first, moved));
    assert!(owned(&world, world.epoch(), moved));
    assert!(owned(&world, first, kept), "a gain does not concern the other partitions");
    world.groups = world.taken_over_compacted();
    assert!(owned(&world, first, kept) && !owned(&world, first, moved));
}

#[test]
fn older_feature_levels_store_only_the_last_gain() {
    let topic = World::new(GroupOptions::default()).topic("t", 2);
    let [kept, gained] = [0, 1].map(|index| PartitionId { topic, index });
    let record = |epochs: &[u32]| {
        let current = CurrentRecord {
            epoch: 5,
            assigned: [gained].into(),
            revoking: [kept].into(),
            gain_epochs: [kept, gained].into_iter().zip(epochs.iter().copied()).collect(),
            ..CurrentRecord::default()
        };
        Record::Current(GROUP.into(), "a".into(), Some(current))
    };
    for (level, epochs) in [(8, &[2, 4][..]), (7, &[4, 4]), (4, &[])] {
        let (key, value) = record(&[2, 4]).encode_at(FeatureLevel(level));
        assert_eq!(Record::decode(&key, value.as_deref()).unwrap(), record(epochs), "{level}");
    }
}

#[test]
fn a_members_own_session_timeout_survives_a_coordinator_change() {
    let mut world = World::new(GroupOptions::default());
    world.topic("t", 1);
    let join = Heartbeat {
        group: GROUP.into(),
        member: "a".into(),
        subscription: Some((["t".to_owned()].into(), None)),
        session_timeout_ms: Some(45_000),
        ..Heartbeat::default()
    };
    world.send(&join).unwrap();
    let mut next = world.taken_over();
    next.begin(world.now);
    for groups in [&world.groups, &next] {
        assert_eq!(groups.next_deadline(), Some(world.now.monotonic + 45_000));
    }
}

#[test]
fn a_shorter_session_never_undercuts_a_lease() {
    for (holds_lease, expected_ms) in [(false, 5_000), (true, 60_000)] {
        let mut world = World::new(GroupOptions::default());
        let join = Heartbeat {
            group: GROUP.into(),
            member: "a".into(),
            subscription: Some((["t".to_owned()].into(), None)),
            session_timeout_ms: Some(60_000),
            holds_lease,
            ..Heartbeat::default()
        };
        let epoch = world.send(&join).unwrap().epoch;
        world.send(&Heartbeat { epoch, session_timeout_ms: Some(5_000), ..join }).unwrap();
        assert_eq!(world.groups.next_deadline(), Some(world.now.monotonic + expected_ms));
    }
}

#[test]
fn silence_is_measured_by_the_groups_own_interval() {
    let mut world = World::new(GroupOptions::default());
    let join = Heartbeat {
        group: GROUP.into(),
        member: "a".into(),
        subscription: Some((["t".to_owned()].into(), None)),
        interval_ms: Some(3_000),
        ..Heartbeat::default()
    };
    world.send(&join).unwrap();
    world.pass(5_999);
    assert_eq!(world.groups.silence(1, world.now), Record::Silent([].into()));
    world.pass(1);
    let silent = [((join.group, join.member), 6_000)];
    assert_eq!(world.groups.silence(1, world.now), Record::Silent(silent.into()));
}
