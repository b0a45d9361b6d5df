//! Rolling migrations, and what goes wrong during them.

use super::clients::{Kind, TIMEOUT_MS, World, join_request, protocol};
use crate::group::classic::{ClassicError, Join, Leave, Member as Sender, Sync};
use crate::group::consumer::{GroupError, Heartbeat};
use bytes::Bytes;
use ottla_kafka::ConsumerAssignment;
use std::collections::BTreeSet;

/// Returns a stable group with a dynamic member of each kind, and their numbers.
fn group<const N: usize>(kinds: [Kind; N]) -> (World, [usize; N]) {
    let mut world = World::new();
    let numbers = kinds.map(|kind| {
        let number = world.start(kind, None);
        world.converge();
        number
    });
    (world, numbers)
}

/// Sends the first heartbeat of a new member of the consumer protocol, which then stops.
fn try_upgrade(world: &mut World, change: impl Fn(Heartbeat) -> Heartbeat) -> Option<GroupError> {
    let number = world.start(Kind::Consumer, None);
    let client = world.clients.remove(&number).unwrap();
    let beat = change(world.heartbeat_of(&client));
    world.coordinator.consumer_heartbeat(&beat).err()
}

fn try_join(world: &mut World, join: Join) -> Option<ClassicError> {
    world.coordinator.join(0, join);
    world.coordinator.responses.pop().unwrap().1.err()
}

#[test]
fn a_group_migrates_in_both_directions_with_a_failover_after_each_restart() {
    for classic in [Kind::Eager, Kind::Cooperative] {
        for instances in [[None; 3], [Some("a"), Some("b"), Some("c")]] {
            let mut world = World::new();
            let mut running = instances.map(|instance| world.start(classic, instance));
            world.converge();
            for kind in [Kind::Consumer, classic] {
                for (number, instance) in running.iter_mut().zip(instances) {
                    world.stop(*number);
                    *number = world.start(kind, instance);
                    world.run(2, 400);
                    world.fail_over();
                    world.converge();
                }
            }
        }
    }
}

#[test]
fn replacing_a_static_member_moves_no_partition_and_fences_it() {
    let mut world = World::new();
    let [old, other] = ["a", "b"].map(|instance| world.start(Kind::Eager, Some(instance)));
    world.converge();
    let (old, before) = (world.clients.remove(&old).unwrap(), world.clients[&other].clone());
    let new = world.start(Kind::Consumer, Some("a"));
    world.step(new, false);
    assert_eq!(world.clients[&new].owned, old.owned);
    world.converge();
    assert_eq!(world.clients[&other].sender, before.sender, "it did not rejoin");
    assert_eq!(world.coordinator.heartbeat(&old.sender), Err(ClassicError::FencedInstance));

    // A running member of the consumer protocol keeps its instance id.
    let instance_id = Some("a".to_owned());
    let back = Join { instance_id: instance_id.clone(), ..join_request("", "back") };
    assert_eq!(try_join(&mut world, back), Some(ClassicError::UnreleasedInstance));
    let remove = Leave { member: String::new(), instance_id };
    assert_eq!(world.coordinator.leave(remove.clone()), Err(ClassicError::UnknownMember));
    world.stop(new);
    assert_eq!(world.coordinator.leave(remove), Ok(()));
    world.converge();
}

#[test]
fn an_upgrade_waits_for_the_classic_rebalance() {
    let (mut world, [_, leaving]) = group([Kind::Eager, Kind::Eager]);
    world.stop(leaving);
    assert_eq!(try_upgrade(&mut world, |beat| beat), Some(GroupError::Rebalancing));
    world.start(Kind::Consumer, None);
    world.converge();
}

#[test]
fn an_upgrade_respects_partitions_that_are_not_yet_revoked() {
    let (mut world, [leader]) = group([Kind::Cooperative]);
    let second = world.start(Kind::Cooperative, None);
    // The group becomes stable with half of the partitions unassigned, but the leader misses that.
    for number in [second, second, leader, leader] {
        world.step(number, false);
    }
    world.step(leader, true);
    assert_eq!(world.clients[&leader].owned.len(), 6);
    let third = world.start(Kind::Consumer, None);
    world.step(third, false);
    assert!(world.coordinator.is_consumer_group());
    assert!(world.clients[&third].owned.is_empty());
    world.converge();
}

#[test]
fn a_rejected_join_converts_nothing() {
    let (mut world, _) = group([Kind::Eager]);
    let error = try_upgrade(&mut world, |beat| Heartbeat { subscription: None, ..beat });
    assert!(matches!(error, Some(GroupError::Invalid(_))), "{error:?}");
    world.check_converged();
}

#[test]
fn stale_members_of_both_protocols_cannot_commit() {
    for (kind, stale) in
        [(Kind::Eager, Err(ClassicError::IllegalGeneration)), (Kind::Consumer, Ok(false))]
    {
        let (mut world, [member, _]) = group([kind, Kind::Consumer]);
        let before = world.clients[&member].clone();
        world.start(Kind::Cooperative, None);
        world.converge();
        let after = world.clients[&member].clone();
        let kept = *after.owned.first().unwrap();
        let moved = *before.owned.difference(&after.owned).next().unwrap();
        assert_eq!(world.coordinator.accepts_commit(&after.sender, kept), Ok(true));
        assert_eq!(world.coordinator.accepts_commit(&before.sender, moved), stale);
        world.stop(member);
        let result = world.coordinator.accepts_commit(&after.sender, kept);
        assert_eq!(result, Err(ClassicError::UnknownMember));
    }
}

#[test]
fn a_classic_member_that_does_not_rejoin_is_removed() {
    let (mut world, [stuck]) = group([Kind::Cooperative]);
    let stuck = world.clients.remove(&stuck).unwrap();
    world.start(Kind::Consumer, None);
    for _ in 0..2 {
        world.run(1, 0);
        let result = world.coordinator.heartbeat(&stuck.sender);
        assert_eq!(result, Err(ClassicError::RebalanceInProgress));
        world.pass(TIMEOUT_MS / 2);
    }
    world.converge();
    let protocols = vec![protocol("range", &stuck.owned, None)];
    let late = Join { protocols, ..join_request(&stuck.sender.id, "unused") };
    assert_eq!(try_join(&mut world, late), Some(ClassicError::UnknownMember));
}

#[test]
fn connect_and_streams_cannot_mix_with_the_consumer_protocol() {
    let join = Join { knows_required_id: false, ..join_request("", "m") };
    let with_user_data = |name: &str| Join {
        protocols: vec![protocol(name, &BTreeSet::new(), Some(Bytes::from_static(b"data")))],
        ..join.clone()
    };
    let connect = Join { protocol_type: "connect".to_owned(), ..join.clone() };
    for (join, reason) in [(connect, "`connect`"), (with_user_data("stream"), "needs user data")] {
        let mut world = World::new();
        world.coordinator.join(0, join.clone());
        let error = try_upgrade(&mut world, |beat| beat).unwrap();
        assert!(matches!(&error, GroupError::Incompatible(why) if why.contains(reason)), "{error}");

        let (mut world, _) = group([Kind::Consumer]);
        let error = try_join(&mut world, join).unwrap();
        assert!(
            matches!(&error, ClassicError::Incompatible(why) if why.contains(reason)),
            "{error}"
        );
    }
    let (mut world, _) = group([Kind::Consumer]);
    assert_eq!(try_join(&mut world, with_user_data("cooperative-sticky")), None);
    assert_eq!(try_join(&mut world, join.clone()), Some(ClassicError::InconsistentProtocol));
}

#[test]
fn an_assignment_with_user_data_prevents_an_upgrade() {
    let mut world = World::new();
    world.coordinator.join(0, Join { knows_required_id: false, ..join_request("", "m") });
    world.pass(400);
    let user_data = Some(Bytes::from_static(b"tasks"));
    let assignment = ConsumerAssignment { user_data, ..ConsumerAssignment::default() }.encode();
    let member = Sender { id: "m".to_owned(), instance_id: None, generation: 1 };
    let assignments = vec![("m".to_owned(), assignment)];
    world.coordinator.sync(0, Sync { member, protocol: (None, None), assignments });
    let error = try_upgrade(&mut world, |beat| beat);
    assert!(matches!(error, Some(GroupError::Incompatible(_))), "{error:?}");
}
