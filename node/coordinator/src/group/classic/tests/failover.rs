//! Restarts of coordinators and of static members.

use super::*;

fn assignment(world: &mut World, member: &Joined) -> Bytes {
    let caller = world.sync(member);
    match &world.answers[&caller] {
        Ok(Answer::Synced(synced)) => synced.assignment.clone(),
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_new_coordinator_keeps_members_for_a_full_session() {
    let (mut world, a, b) = World::two();
    world.pass(Millis::from(SESSION_MS) - 1);
    world.fail_over();
    world.pass(Millis::from(SESSION_MS) - 1);
    assert_eq!(world.beat(&a), Ok(()));
    assert_eq!(assignment(&mut world, &a), "a");
    world.pass(1);
    world.fail_over();
    assert_eq!(world.beat(&a), Err(ClassicError::RebalanceInProgress));
    assert_eq!(world.beat(&b), Err(ClassicError::UnknownMember));
}

#[test]
fn a_rebalance_continues_at_each_step() {
    let (mut world, ..) = World::two();
    world.join(join("", "c"));
    world.fail_over();
    let callers = ["c", "a"].map(|id| world.join(join(id, "-")));
    world.pass(1_000);
    assert!(!world.answers.contains_key(&callers[0]), "b still owns its partitions");
    world.join(join("b", "-"));
    let [c, a] = callers.map(|caller| world.joined(caller));
    assert_eq!((a.generation, a.members.len()), (2, 3));
    world.fail_over();
    assert_eq!(assignment(&mut world, &a), "a");
    world.fail_over();
    assert_eq!(assignment(&mut world, &c), "c");
}

#[test]
fn an_empty_group_leaves_only_its_generation() {
    let (mut world, ..) = World::two();
    world.pass(SESSION_MS.into());
    assert_eq!((world.log.values().flatten().count(), world.final_generation), (0, 2));
    assert!(world.groups.groups.is_empty());
}

#[test]
fn running_groups_are_stored_when_the_feature_level_allows_it() {
    let mut world = World { groups: ClassicGroups::new(10), ..World::new() };
    let caller = world.join(join("", "a"));
    world.pass(1_000);
    let a = world.joined(caller);
    world.sync(&a);
    assert!(world.log.is_empty());
    world.groups.make_durable();
    let records = world.groups.take_changes().remove(0).records;

    world.log.extend(records[..records.len() - 1].iter().cloned());
    world.fail_over();
    assert_eq!(world.beat(&a), Err(ClassicError::UnknownMember), "the write was interrupted");
    assert_eq!(world.log.values().flatten().count(), 0);

    world.log.extend(records);
    world.fail_over();
    assert_eq!(assignment(&mut world, &a), "a");
}

#[test]
fn a_static_restart_rebalances_only_for_a_new_subscription() {
    let mut world = World::new();
    for (id, metadata, generation) in [("a", "t owns 0", 1), ("b", "t", 1), ("c", "u", 2)] {
        let protocols = vec![Protocol { name: "range".to_owned(), metadata: metadata.into() }];
        let caller =
            world.join(Join { instance_id: Some("i".to_owned()), protocols, ..join("", id) });
        world.pass(1_000);
        let joined = world.joined(caller);
        assert_eq!(joined.generation, generation);
        world.sync(&joined);
        world.fail_over();
        assert_eq!((world.beat(&joined), world.groups.members(&world.id)), (Ok(()), 1));
    }
}

#[test]
fn a_member_that_waited_for_a_dead_leader_stays() {
    let mut world = World::new();
    let [_, b] = ["a", "b"].map(|id| world.join(join("", id)));
    world.pass(1_000);
    let b = world.joined(b);
    world.sync(&b);
    world.pass(SESSION_MS.into());
    assert_eq!(world.beat(&b), Err(ClassicError::RebalanceInProgress));
}
