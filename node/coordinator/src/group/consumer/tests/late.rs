//! Heartbeats that arrive after later ones.

use super::world::{GROUP, World};
use crate::group::consumer::{Departure, GroupError, GroupOptions, Heartbeat};

fn world() -> World {
    let mut world = World::new(GroupOptions::default());
    world.topic("t", 4);
    world
}

/// The heartbeat was sent before the member got partition 3, and arrives when 3 is to be given
/// back. It does not mean that 3 is no longer read.
#[test]
fn a_heartbeat_that_was_overtaken_frees_nothing() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    world.tick_delayed("a");
    world.depart("b", Departure::Leave).expect("leaves");
    world.tick("a").expect("a member");
    assert_eq!(world.owned("a"), [0, 1, 2, 3]);
    world.join("b", &["t"]).expect("joins again");
    world.deliver_delayed(0);
    world.tick("b").expect("a member");
    assert_eq!((world.owned("a").len(), world.owned("b").len()), (4, 0), "not given back yet");
    world.change_delayed("a", true).expect("joins again");
    world.change_delayed("a", false).expect("leaves");
    world.join("a", &["t"]).expect("is back");
    world.calm_down();
    let (epoch, records) = (world.epoch(), world.log.len());
    world.deliver_delayed(0);
    world.deliver_delayed(0);
    assert_eq!((world.epoch(), world.log.len()), (epoch, records), "neither joined nor left");
    world.check();
}

/// The member is told its partitions twice, as the first answer is lost. The next coordinator knows
/// only what is in the log.
#[test]
fn the_next_coordinator_believes_no_overtaken_heartbeat_either() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    world.join("b", &["t"]).expect("joins");
    world.calm_down();
    world.depart("b", Departure::Leave).expect("leaves");
    world.tick_unheard("a").expect("a member");
    world.tick_delayed("a");
    world.tick("a").expect("a member");
    assert_eq!(world.owned("a"), [0, 1, 2, 3]);
    world.groups = world.taken_over();
    world.join("b", &["t"]).expect("joins again");
    world.deliver_delayed(0);
    world.tick("b").expect("a member");
    assert_eq!((world.owned("a").len(), world.owned("b").len()), (4, 0), "not given back yet");
    world.check();
}

/// A late heartbeat changes nothing, as its answer would not be received. A coordinator that
/// has missed some of a member's heartbeats sends it the whole assignment.
#[test]
fn what_a_member_has_it_is_told() {
    let mut world = world();
    world.join("a", &["t"]).expect("joins");
    let plain = |sequence| Heartbeat {
        group: GROUP.into(),
        member: "a".into(),
        epoch: 1,
        sequence,
        ..Default::default()
    };
    assert_eq!(world.send(&plain(3)).expect("a member").assignment.map(|all| all.len()), Some(4));
    assert_eq!(world.send(&plain(4)).expect("a member").assignment, None, "it knows");
    world.join("b", &["t"]).expect("joins");
    assert_eq!(world.send(&plain(2)), Err(GroupError::Overtaken { last: 4, got: 2 }));
    let told = world.send(&plain(5)).expect("a member").assignment;
    assert_eq!(told.map(|all| all.len()), Some(2), "it is to give two back");
}
