//! Transactional offsets against late markers and other commits.

use super::world::{GROUP, World};
use crate::group::consumer::{Commit, Committer, GroupOptions, InTransaction, Record};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{LeaderEpoch, PartitionId};

struct Offsets(World, PartitionId);

fn transaction(producer_id: i64, coordinator_epoch: u32) -> InTransaction {
    InTransaction { producer_id, epoch: 0, coordinator_epoch: LeaderEpoch(coordinator_epoch) }
}

impl Offsets {
    fn new() -> Self {
        let mut world = World::new(GroupOptions::default());
        world.now.wall_ms = 1_000_000;
        let topic = world.topic("t", 1);
        Self(world, PartitionId { topic, index: 0 })
    }

    fn send(&mut self, of: InTransaction, offset: u64) -> Record {
        let Self(world, partition) = self;
        let commit = Commit {
            retention_ms: 0,
            standby: None,
            partition: *partition,
            offset,
            leader_epoch: None,
            metadata: String::new(),
        };
        let (group, by) = (GROUP.into(), Committer::Producer);
        let records = world.groups.commit_in(of, &group, &by, vec![commit], world.now).unwrap();
        world.write(records.clone());
        records[0].clone()
    }

    fn commit(&mut self, offset: u64) {
        self.0.commit(&Committer::Anybody, self.1, offset).unwrap();
    }

    /// Applies a marker at a new group coordinator, and returns the committed offset.
    fn end(&mut self, of: InTransaction, commit: bool) -> Option<u64> {
        let Self(world, partition) = self;
        world.groups = world.taken_over_compacted();
        world.write(world.groups.end_transaction(of, commit, world.now).concat());
        world.groups.get(GROUP).unwrap().offsets.get(partition).map(|record| record.offset)
    }
}

#[test]
fn a_replaced_coordinators_marker_does_not_end_the_next_transaction() {
    for (first_commits, expected) in [(true, 10), (false, 20)] {
        let mut offsets = Offsets::new();
        let (old, new) = (transaction(7, 1), transaction(7, 2));
        offsets.send(old, 10);
        let before = offsets.end(new, first_commits);
        offsets.send(new, 20);
        assert_eq!(offsets.end(old, first_commits), before);
        assert_eq!(offsets.end(new, !first_commits), Some(expected));
    }
}

#[test]
fn the_coordinator_epoch_is_stored_from_level_five() {
    let record = Offsets::new().send(transaction(7, 2), 10);
    for (level, expected) in [(4, 0), (5, 2)] {
        let (key, value) = record.encode_at(FeatureLevel(level));
        let stored = Record::decode(&key, value.as_deref()).unwrap();
        let Record::Pending(_, 7, Some(pending)) = stored else { panic!("{stored:?}") };
        assert_eq!(pending.coordinator_epoch, LeaderEpoch(expected));
    }
}

#[test]
fn the_offset_written_last_wins_whatever_the_clock_does() {
    let (a, b) = (transaction(7, 0), transaction(8, 0));
    for step in [-500, 0, 500] {
        let mut offsets = Offsets::new();
        let tick = |offsets: &mut Offsets| {
            offsets.0.now.wall_ms = offsets.0.now.wall_ms.saturating_add_signed(step);
        };
        offsets.send(a, 5);
        tick(&mut offsets);
        offsets.commit(10);
        assert_eq!(offsets.end(a, true), Some(10));
        tick(&mut offsets);
        offsets.send(a, 3);
        assert_eq!(offsets.end(a, true), Some(3));
        for (b_commits, expected) in [(true, 30), (false, 20)] {
            offsets.send(a, 20);
            tick(&mut offsets);
            offsets.send(b, 30);
            offsets.end(b, b_commits);
            assert_eq!(offsets.end(a, true), Some(expected));
        }
    }
}

#[test]
fn a_deleted_offset_does_not_return_with_its_transaction() {
    let mut offsets = Offsets::new();
    offsets.send(transaction(7, 0), 5);
    offsets.0.write(offsets.0.groups.delete_offsets(&GROUP.into(), &[offsets.1].into()));
    assert_eq!(offsets.end(transaction(7, 0), true), None);
}

#[test]
fn a_mirror_does_not_overtake_a_pending_commit_on_the_standby() {
    let mut offsets = Offsets::new();
    offsets.send(transaction(7, 1), 10);
    let Offsets(world, partition) = &mut offsets;
    let copied = Commit {
        retention_ms: 0,
        standby: Some(0),
        partition: *partition,
        offset: 3,
        leader_epoch: None,
        metadata: String::new(),
    };
    world.write(world.groups.mirror(&GROUP.into(), vec![copied], &[], world.now).unwrap());
    assert_eq!(offsets.end(transaction(7, 1), true), Some(10));
}
