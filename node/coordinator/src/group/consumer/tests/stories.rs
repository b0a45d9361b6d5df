//! Groups in one scenario each.

use super::world::{GROUP, World};
use crate::group::consumer::{
    Commit, Committer, Departure, GroupError, GroupOptions, GroupState, Heartbeat, InTransaction,
};
use ottla_proto::{LeaderEpoch, PartitionId};

fn world() -> World {
    let mut world = World::new(GroupOptions::default());
    world.topic("t", 4);
    world
}

#[test]
fn the_first_member_reads_everything() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    assert_eq!(world.owned("a"), [0, 1, 2, 3]);
    assert_eq!(world.groups.get(GROUP).expect("the group").state(), GroupState::Stable);
    world.check();
}

/// The second member gets a partition only after the first has given it back.
#[test]
fn a_partition_is_given_back_before_it_is_taken() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    assert_eq!(world.owned("b"), [0; 0]);
    assert_eq!(world.groups.get(GROUP).expect("the group").state(), GroupState::Reconciling);
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b"), [0; 0], "nothing is free yet");
    // `a` is told to give two back, and does so, but has not reported it yet.
    world.tick("a").expect("a member");
    assert_eq!(world.owned("a").len(), 2);
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b"), [0; 0], "not before it is known");
    world.tick("a").expect("a member");
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b").len(), 2);
    assert_eq!(world.groups.get(GROUP).expect("the group").state(), GroupState::Stable);
    world.check();
}

#[test]
fn who_leaves_is_replaced_at_once() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    world.depart("a", Departure::Leave).expect("leaves");
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b"), [0, 1, 2, 3]);
    let error = world.depart("a", Departure::Leave).expect_err("gone");
    assert_eq!(error, GroupError::UnknownMember("a".into()));
}

#[test]
fn who_is_silent_is_put_out() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    world.pass(9_999);
    world.tick("b").expect("a member");
    world.pass(1);
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b"), [0, 1, 2, 3]);
    assert_eq!(world.tick("a"), Err(GroupError::UnknownMember("a".into())));
}

/// A member that does not give partitions back in time is removed, although it sends
/// heartbeats.
#[test]
fn who_gives_nothing_back_is_put_out() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.tick("a").expect("told to give two back");
    let all = world.members["a"].assigned.clone();
    let clings = |world: &mut World| {
        let mut owned = all.clone();
        let topic = *all.first().expect("two");
        owned.extend((0..4).map(|index| PartitionId { index, ..topic }));
        world.members.get_mut("a").expect("a member").owned = owned;
        let result = world.tick_unheard("a");
        world.tick("b").expect("a member");
        result
    };
    for _ in 0..59 {
        world.pass(5_000);
        clings(&mut world).expect("heard");
    }
    world.pass(5_000);
    assert_eq!(clings(&mut world), Err(GroupError::UnknownMember("a".into())));
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b"), [0, 1, 2, 3]);
}

#[test]
fn an_answer_that_was_lost_is_given_again() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    world.depart("b", Departure::Leave).expect("leaves");
    world.tick_unheard("a").expect("a member");
    world.tick("a").expect("one behind, with nothing that is not its own");
    assert_eq!(world.owned("a"), [0, 1, 2, 3]);
    world.members.get_mut("a").expect("a member").epoch = 1;
    let error = GroupError::FencedMemberEpoch { expected: world.epoch(), got: 1 };
    assert_eq!(world.tick("a"), Err(error));
    world.members.get_mut("a").expect("a member").epoch = 99;
    let error = GroupError::FencedMemberEpoch { expected: world.epoch(), got: 99 };
    assert_eq!(world.tick("a"), Err(error));
}

/// A static member that returns has its partitions again, under any id, and no others move.
/// While it is there, another one of its name is refused.
#[test]
fn a_static_member_comes_back() {
    let mut world = world();
    world.join_as("a1", &["t"], Some("a")).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    let (had, epoch) = (world.owned("a1"), world.epoch());
    let error = world.join_as("a2", &["t"], Some("a")).expect_err("a1 is there");
    let (instance_id, member) = ("a".to_owned(), "a1".into());
    assert_eq!(error, GroupError::UnreleasedInstance { instance_id, member });
    world.depart("a1", Departure::Pause).expect("goes for a while");
    world.tick("b").expect("a member");
    assert_eq!(world.owned("b").len(), 2, "nothing moves meanwhile");
    world.join_as("a2", &["t"], Some("a")).expect("is back");
    assert_eq!((world.owned("a2"), world.epoch()), (had, epoch));
    world.check();
}

#[test]
fn topics_grow_and_go() {
    let mut world = world();
    world.join("a", &["t", "later"]).expect("joins");
    world.topic("t", 6);
    world.tick("a").expect("a member");
    assert_eq!(world.owned("a"), [0, 1, 2, 3, 4, 5]);
    world.topic("later", 2);
    world.tick("a").expect("a member");
    assert_eq!(world.owned("a").len(), 8);
    let id = PartitionId { topic: world.topics.0["later"].0, index: 1 };
    world.commit(&Committer::Member("a".into(), world.epoch()), id, 7).expect("commits");
    world.forget_topic("later");
    world.tick("a").expect("a member");
    assert_eq!(world.owned("a"), [0, 1, 2, 3, 4, 5]);
    assert!(world.groups.get(GROUP).expect("the group").offsets.is_empty(), "gone with it");
}

/// KAFKA-20539: a group that begins at the end does not skip records of a partition that was
/// added while it had no members, or of a topic that it had waited for.
#[test]
fn partitions_that_come_later_are_known_as_such() {
    let mut world = world();
    let appeared = |world: &World, name: &str| -> Vec<u32> {
        let (topic, count) = world.topics.0[name];
        let group = world.groups.get(GROUP).expect("the group");
        (0..count)
            .filter(|index| group.has_appeared(PartitionId { topic, index: *index }))
            .collect()
    };
    world.join("a", &["t", "later"]).expect("joins");
    assert_eq!(appeared(&world, "t"), [0; 0], "the group begins with it");
    world.topic("t", 5);
    assert_eq!(appeared(&world, "t"), [4]);
    world.depart("a", Departure::Leave).expect("leaves");
    world.topic("t", 6);
    world.topic("later", 2);
    world.topic("other", 2);
    world.groups = world.taken_over_compacted();
    world.join("a", &["t", "later", "other"]).expect("is back");
    assert_eq!(appeared(&world, "t"), [4, 5]);
    assert_eq!(appeared(&world, "later"), [0, 1], "it was waited for");
    assert_eq!(appeared(&world, "other"), [0; 0], "nobody wanted it before");
    // Deleted and created again while the group is empty: all of it is new.
    world.depart("a", Departure::Leave).expect("leaves");
    world.forget_topic("t");
    world.topic("t", 3);
    world.join("b", &["t"]).expect("joins");
    assert_eq!(appeared(&world, "t"), [0, 1, 2]);
}

/// The same for topics that match a pattern, while another coordinator takes over.
#[test]
fn topics_that_begin_to_match_are_known_as_such() {
    let mut world = world();
    let beat = |member: &str, epoch| crate::group::consumer::Heartbeat {
        group: GROUP.into(),
        member: member.into(),
        epoch,
        subscription: (epoch == 0).then(|| (Default::default(), Some("t.*".to_owned()))),
        ..Default::default()
    };
    let answer = world.send(&beat("a", 0)).expect("joins");
    let leaves = crate::group::consumer::Heartbeat {
        departure: Some(Departure::Leave),
        ..beat("a", answer.epoch)
    };
    world.send(&leaves).expect("leaves");
    assert!(!world.groups.patterns.is_empty(), "it is waited for what matches");
    world.groups = world.taken_over_compacted();
    let t2 = world.topic("t2", 2);
    world.send(&beat("b", 0)).expect("joins");
    let group = world.groups.get(GROUP).expect("the group");
    let t = world.topics.0["t"].0;
    assert!(group.has_appeared(PartitionId { topic: t2, index: 0 }));
    assert!(!group.has_appeared(PartitionId { topic: t, index: 0 }));
}

/// A coordinator that cannot write may have been replaced since its last write. The lease it
/// gives to members ends before its successor removes them.
#[test]
fn leases_need_a_confirmation() {
    let mut world = world();
    assert!(world.groups.coordinator_lease_expired(world.now), "nothing was written yet");
    world.join("a", &["t"]).expect("joins");
    world.groups.confirmed(world.now);
    let options = GroupOptions::default();
    world.now.boottime += u64::from(options.coordinator_lease_ms) - 1;
    assert!(!world.groups.coordinator_lease_expired(world.now));
    let last = world.now.boottime;
    world.now.boottime += 1;
    assert!(world.groups.coordinator_lease_expired(world.now), "even if its machine slept");
    // Another coordinator takes over as soon as it can, and gets no heartbeat from `a`.
    let mut other = world.taken_over();
    let taken_over = crate::group::consumer::Now { monotonic: 1, ..world.now };
    other.begin(taken_over);
    let gives_away = other.next_deadline().expect("`a` is waited for");
    assert!(last + u64::from(options.member_lease_ms()) < gives_away);
    assert!(other.coordinator_lease_expired(taken_over), "a new coordinator has written nothing");
    let before = other.clone();
    other.replay(&crate::group::consumer::Record::Silent(Default::default()));
    assert_eq!(other.iter().count(), before.iter().count());
}

#[test]
fn only_who_may_commits() {
    let mut world = world();
    let id = PartitionId { topic: world.topics.0["t"].0, index: 0 };
    world.commit(&Committer::Anybody, id, 1).expect("nobody is in it");
    world.join("a", &["t"]).expect("joins");
    let error = world.commit(&Committer::Anybody, id, 2).expect_err("there are members");
    assert_eq!(error, GroupError::NotEmpty { members: 1 });
    let epoch = world.epoch();
    let error = world.commit(&Committer::Member("a".into(), epoch + 1), id, 2).expect_err("epoch");
    assert_eq!(error, GroupError::StaleMemberEpoch { expected: epoch, got: epoch + 1 });
    let error = world.commit(&Committer::Member("x".into(), epoch), id, 2).expect_err("unknown");
    assert_eq!(error, GroupError::UnknownMember("x".into()));
    world.commit(&Committer::Member("a".into(), epoch), id, 2).expect("a member");
    assert_eq!(world.groups.get(GROUP).expect("the group").offsets[&id].offset, 2);
    let error = world.groups.delete(&GROUP.into()).expect_err("there are members");
    assert_eq!(error, GroupError::NotEmpty { members: 1 });
    world.depart("a", Departure::Leave).expect("leaves");
    let records = world.groups.delete(&GROUP.into()).expect("empty");
    world.write(records);
    assert_eq!(world.groups.get(GROUP), Err(GroupError::UnknownGroup));
}

/// They count once it is committed, and wait beside those that count until then.
#[test]
fn offsets_of_a_transaction_wait_for_its_end() {
    let mut world = world();
    let topic = world.topics.0["t"].0;
    let [first, second] = [0, 1].map(|index| PartitionId { topic, index });
    world.commit(&Committer::Anybody, first, 1).expect("nobody is in it");
    for (epoch, commit, offset) in [(3, true, 5), (4, false, 9)] {
        let of = InTransaction { producer_id: 7, epoch, coordinator_epoch: LeaderEpoch(0) };
        for partition in [first, second] {
            let metadata = String::new();
            let commit = Commit {
                retention_ms: 0,
                standby: None,
                partition,
                offset,
                leader_epoch: None,
                metadata,
            };
            let (group, by) = (GROUP.into(), Committer::Producer);
            let records = world.groups.commit_in(of, &group, &by, vec![commit], world.now);
            world.write(records.expect("allowed"));
        }
        let group = world.groups.get(GROUP).expect("the group");
        let before = if commit { Some(1) } else { Some(5) };
        assert_eq!(group.offsets.get(&first).map(|record| record.offset), before);
        assert!(group.is_pending(first) && group.is_pending(second));
        // The marker of the transaction before comes again.
        let late = InTransaction { epoch: epoch - 1, ..of };
        assert_eq!(world.groups.end_transaction(late, true, world.now), Vec::<Vec<_>>::new());
        for records in world.groups.end_transaction(of, commit, world.now) {
            world.write(records);
        }
        let group = world.groups.get(GROUP).expect("the group");
        assert!(group.pending.is_empty());
        assert_eq!([first, second].map(|id| group.offsets[&id].offset), [5, 5]);
    }
}

/// KAFKA-13636: not while a member reads the topic, and not before the group was empty for the
/// whole retention.
#[test]
fn old_offsets_are_forgotten() {
    let mut world = world();
    let id = PartitionId { topic: world.topics.0["t"].0, index: 0 };
    let retention = GroupOptions::default().offsets_retention_ms;
    world.join("a", &["t"]).expect("joins");
    world.commit(&Committer::Member("a".into(), world.epoch()), id, 2).expect("commits");
    world.now.wall_ms += retention;
    assert_eq!(world.groups.forget_old_offsets(|_| false, world.now, 100), []);
    world.depart("a", Departure::Leave).expect("leaves");
    assert_eq!(world.groups.forget_old_offsets(|_| false, world.now, 100), []);
    world.now.wall_ms += retention;
    let records = world.groups.forget_old_offsets(|_| false, world.now, 100);
    world.write(records);
    assert_eq!(world.groups.get(GROUP), Err(GroupError::UnknownGroup));
}

#[test]
fn an_idle_group_lasts_for_months_unless_there_are_too_many_offsets() {
    const DAY_MS: u64 = 24 * 3_600_000;
    let mut world = World::new(GroupOptions { max_offsets: 2, ..GroupOptions::default() });
    let partition = PartitionId { topic: world.topic("t", 1), index: 0 };
    let mut commit_and_wait = |group: &str, days| {
        let commit = crate::group::consumer::Commit {
            partition,
            offset: 1,
            leader_epoch: None,
            metadata: String::new(),
            standby: None,
            retention_ms: 0,
        };
        let records =
            world.groups.commit(&group.into(), &Committer::Anybody, vec![commit], world.now);
        world.write(records.unwrap());
        world.now.wall_ms += days * DAY_MS;
        world.write(world.groups.forget_old_offsets(|_| false, world.now, 100));
        Vec::from_iter(world.groups.committed().map(|(group, ..)| group.to_string())).concat()
    };
    assert_eq!(commit_and_wait("b", 100), "b");
    assert_eq!(commit_and_wait("a", 100), "ab");
    assert_eq!(commit_and_wait("c", 1), "ac", "the longest unused goes first");
    assert_eq!(commit_and_wait("d", 1), "cd");
    assert_eq!(commit_and_wait("e", 1), "cde", "none goes within a week");
    assert_eq!(commit_and_wait("e", 364), "e");
}

#[test]
fn a_client_can_extend_the_retention_of_its_offset_but_not_shorten_it() {
    let default_ms = GroupOptions::default().offsets_retention_ms;
    for (retention_ms, kept_ms) in [(1, default_ms), (3 * default_ms, 3 * default_ms)] {
        let mut world = world();
        let partition = PartitionId { topic: world.topics.0["t"].0, index: 0 };
        let commit = crate::group::consumer::Commit {
            retention_ms,
            partition,
            offset: 1,
            leader_epoch: None,
            metadata: String::new(),
            standby: None,
        };
        let records =
            world.groups.commit(&GROUP.into(), &Committer::Anybody, vec![commit], world.now);
        world.write(records.unwrap());
        world.now.wall_ms += kept_ms - 1;
        assert_eq!(world.groups.forget_old_offsets(|_| false, world.now, 100), []);
        world.now.wall_ms += 1;
        world.write(world.groups.forget_old_offsets(|_| false, world.now, 100));
        assert_eq!(world.groups.get(GROUP), Err(GroupError::UnknownGroup));
    }
}

/// A turn is one batch, so a commit must leave room for others.
#[test]
fn metadata_of_a_commit_is_bounded() {
    let world = world();
    let topic = world.topics.0["t"].0;
    let commit = |(partition, bytes): (u32, usize)| crate::group::consumer::Commit {
        retention_ms: 0,
        standby: None,
        partition: PartitionId { topic, index: partition },
        offset: 1,
        leader_epoch: None,
        metadata: "m".repeat(bytes),
    };
    let commit = |sizes: &[usize]| {
        let commits = (0..).zip(sizes.iter().copied()).map(commit).collect();
        world.groups.commit(&GROUP.into(), &Committer::Anybody, commits, world.now)
    };
    assert_eq!(commit(&[4096; 64]).expect("just fits").len(), 65);
    let refused = |got, limit, with| Err(GroupError::MetadataTooLarge { got, limit, with });
    assert_eq!(commit(&[1, 4097]), refused(4097, 4096, "an offset"));
    assert_eq!(commit(&[4096; 65]), refused(65 * 4096, 256 * 1024, "a commit"));
}

/// Many groups that lose all members at once are written in several parts.
#[test]
fn many_groups_expire_step_by_step() {
    let mut world = world();
    for group in 0..10 {
        let beat = crate::group::consumer::Heartbeat {
            group: format!("g{group}").into(),
            member: "a".into(),
            subscription: Some((["t".to_owned()].into(), None)),
            ..Default::default()
        };
        world.send(&beat).expect("joins");
    }
    world.now.monotonic += 60_000;
    let mut steps = 0;
    while world.groups.next_deadline().is_some_and(|at| at <= world.now.monotonic) {
        let records = world.groups.expire(&world.topics, world.now, 5);
        assert!((5..12).contains(&records.len()), "{} records", records.len());
        world.write(records);
        steps += 1;
    }
    assert!(steps >= 5, "{steps} steps");
    assert!(world.groups.iter().all(|(_, group)| group.members.is_empty()));
}

#[test]
fn what_is_wrong_changes_nothing() {
    let mut world = world();
    let before = world.groups.clone();
    let pattern = |text: &str| crate::group::consumer::Heartbeat {
        group: GROUP.into(),
        member: "a".into(),
        subscription: Some((Default::default(), Some(text.to_owned()))),
        ..Default::default()
    };
    let error = world.send(&pattern("(")).expect_err("no pattern");
    assert!(matches!(error, GroupError::InvalidPattern { .. }), "{error:?}");
    let joins = crate::group::consumer::Heartbeat { subscription: None, ..pattern("") };
    assert!(matches!(world.send(&joins), Err(GroupError::Invalid(_))));
    let stays = crate::group::consumer::Heartbeat { epoch: 3, ..joins };
    assert_eq!(world.send(&stays), Err(GroupError::UnknownMember("a".into())));
    let stays = crate::group::consumer::Heartbeat { epoch: 3, ..pattern("never.*") };
    assert_eq!(world.send(&stays), Err(GroupError::UnknownMember("a".into())));
    assert!(world.groups.patterns.is_empty(), "kept for nobody");
    assert_eq!(world.groups.iter().count(), before.iter().count());
    assert_eq!(world.log, []);
    world.send(&pattern("t|u.*")).expect("a pattern");
    assert_eq!(world.groups.get(GROUP).expect("the group").record.topics.len(), 1);
    world.topic("u2", 3);
    assert_eq!(world.groups.get(GROUP).expect("the group").record.topics.len(), 2);
}

/// One member too many is refused, and the others are not affected.
#[test]
fn a_full_group_takes_nobody() {
    let mut world = World::new(GroupOptions { max_members: 2, ..GroupOptions::default() });
    world.topic("t", 4);
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    let (epoch, records) = (world.epoch(), world.log.len());
    assert_eq!(world.join("c", &["t"]), Err(GroupError::Full { limit: 2 }));
    assert_eq!((world.epoch(), world.log.len()), (epoch, records));
    world.depart("a", Departure::Leave).expect("leaves");
    world.join("c", &["t"]).expect("there is room");
    world.calm_down();
    assert_eq!((world.owned("b").len(), world.owned("c").len()), (2, 2));
}

/// Another coordinator takes over now, with a clock of its own.
fn take_over(world: &mut World) {
    world.groups = world.taken_over();
    world.now.monotonic = 7;
    world.groups.begin(world.now);
}

/// Writes the record of silent members, as a coordinator does with its next write.
fn write_silence(world: &mut World) {
    let silence = world.groups.silence(2, world.now);
    world.write(vec![silence.clone()]);
    world.groups.told_silence(silence, true, world.now);
}

/// A dead member keeps its partitions for about one session, however often coordinators
/// change.
#[test]
fn silence_is_carried_on() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    let mut silent_ms = 0;
    while world.groups.members() == 2 {
        for _ in 0..6 {
            world.pass(500);
            silent_ms += 500;
            world.tick("b").expect("a member");
        }
        write_silence(&mut world);
        take_over(&mut world);
        assert!(silent_ms < 15_000, "`a` is still waited for");
    }
    world.members.remove("a");
    world.calm_down();
    assert_eq!(world.owned("b").len(), 4);
}

/// The next coordinator waits less for a silent member. So it gets no answer before the log no
/// longer has it as silent.
#[test]
fn who_stands_as_silent_is_written_down_before_it_is_told_anything() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    let beat =
        Heartbeat { group: GROUP.into(), member: "a".into(), epoch: 1, ..Default::default() };
    world.pass(5_000);
    assert!(!world.groups.stands_as_silent(&beat));
    write_silence(&mut world);
    assert!(world.groups.stands_as_silent(&beat));
    take_over(&mut world);
    assert!(world.groups.stands_as_silent(&beat));
    assert_eq!(world.groups.next_deadline(), Some(world.now.monotonic + 5_000));
    world.send(&beat).expect("a member");
    assert_eq!(world.groups.next_deadline(), Some(world.now.monotonic + 10_000));
    let perhaps = world.groups.silence(2, world.now);
    world.groups.told_silence(perhaps.clone(), false, world.now);
    assert!(world.groups.stands_as_silent(&beat), "it is not known whether it was written");
    world.groups.told_silence(perhaps, true, world.now);
    assert!(!world.groups.stands_as_silent(&beat));
}
