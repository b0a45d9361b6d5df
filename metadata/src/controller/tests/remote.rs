//! The commands of tiered storage.

use super::world::World;
use crate::controller::draft::Draft;
use crate::controller::{AlterTopicConfig, Command, RemoteCommand, restore};
use crate::records::{BucketClaim, ManifestSummary, RemoteLog};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{LeaderEpoch, PartitionId};

const TOPIC: &str = "topic-0";
const CLAIM: BucketClaim = BucketClaim { incarnation: 7, number: 1 };

/// Returns the number of records that the command wrote.
fn decide(world: &mut World, command: Command) -> Result<usize, R> {
    let mut decision = world.decide_and_commit(vec![command]);
    decision.replies.remove(0).map(|_| decision.records.len()).map_err(|error| error.reason)
}

fn run(world: &mut World, command: RemoteCommand) -> Result<usize, R> {
    decide(world, Command::Remote(Box::new(command)))
}

fn set(world: &mut World, name: &str, value: &str) -> Result<usize, R> {
    let (set, unset) = ([(name.to_owned(), value.to_owned())].into(), [].into());
    let change = AlterTopicConfig { name: TOPIC.to_owned(), set, unset, validate_only: false };
    decide(world, Command::AlterTopicConfig(change))
}

fn led(world: &World) -> (PartitionId, LeaderEpoch) {
    let id = PartitionId { topic: world.image.topic_ids[TOPIC], index: 0 };
    (id, world.image.partitions[&id].leader_epoch)
}

fn log(version: u64, start: u64, end: u64) -> RemoteLog {
    let manifest = Some(ManifestSummary::default());
    RemoteLog { version, start, end, manifest, ..RemoteLog::default() }
}

fn commit(world: &mut World, log: RemoteLog) -> Result<usize, R> {
    let (id, epoch) = led(world);
    run(world, RemoteCommand::Commit { id, epoch, claim: CLAIM, log })
}

/// Offsets 0 to 9 are uploaded, in version 1.
fn uploaded() -> World {
    let mut world = World::new();
    run(&mut world, RemoteCommand::Claim(CLAIM)).unwrap();
    set(&mut world, "remote.storage.enable", "true").unwrap();
    assert_eq!(commit(&mut world, log(1, 0, 10)), Ok(1));
    world
}

#[test]
fn only_the_leader_commits_the_next_version_in_the_claimed_bucket() {
    let mut world = uploaded();
    assert_eq!(commit(&mut world, log(1, 0, 10)), Ok(0), "a retry");
    for stale in [log(1, 0, 20), log(3, 0, 20), log(2, 0, 9)] {
        assert_eq!(commit(&mut world, stale), Err(R::InvalidUpdateVersion));
    }
    let ((id, epoch), other) = (led(&world), BucketClaim { incarnation: 8, ..CLAIM });
    for (epoch, claim, expected) in [
        (LeaderEpoch(epoch.0 + 1), CLAIM, Err(R::NotLeader)),
        (epoch, other, Err(R::InvalidUpdateVersion)),
        (epoch, CLAIM, Ok(1)),
    ] {
        let command = RemoteCommand::Commit { id, epoch, claim, log: log(2, 0, 20) };
        assert_eq!(run(&mut world, command), expected);
    }
    let next = RemoteCommand::Claim(BucketClaim { number: 2, ..CLAIM });
    assert_eq!(run(&mut world, next), Err(R::InvalidUpdateVersion));
}

#[test]
fn an_upload_in_flight_does_not_undo_a_deletion() {
    let mut world = uploaded();
    let (id, epoch) = led(&world);
    assert_eq!(run(&mut world, RemoteCommand::RaiseStart { id, epoch, start: 5 }), Ok(1));
    assert_eq!(run(&mut world, RemoteCommand::RaiseStart { id, epoch, start: 4 }), Ok(0));
    assert_eq!(commit(&mut world, log(2, 0, 20)), Ok(1));
    assert_eq!(commit(&mut world, log(2, 0, 20)), Ok(0), "a retry");
    assert_eq!(*world.image.remote.log(id), log(2, 5, 20));
    run(&mut world, RemoteCommand::RaiseStart { id, epoch, start: 40 }).unwrap();
    assert_eq!(commit(&mut world, log(3, 5, 30)), Ok(1));
    assert_eq!(*world.image.remote.log(id), RemoteLog { manifest: None, ..log(3, 40, 40) });
}

#[test]
fn an_upload_in_flight_does_not_survive_turning_tiering_off_and_on() {
    let mut world = uploaded();
    assert_eq!(set(&mut world, "remote.storage.enable", "false"), Err(R::InvalidConfig));
    set(&mut world, "remote.log.delete.on.disable", "true").unwrap();
    for value in ["false", "true"] {
        set(&mut world, "remote.storage.enable", value).unwrap();
        assert_eq!(commit(&mut world, log(2, 0, 20)), Err(R::InvalidUpdateVersion));
    }
}

#[test]
fn the_copy_of_a_compacted_log_loses_offsets_only_on_request() {
    let mut world = World::new();
    run(&mut world, RemoteCommand::Claim(CLAIM)).unwrap();
    set(&mut world, "cleanup.policy", "compact").unwrap();
    set(&mut world, "remote.storage.enable", "true").unwrap();
    assert_eq!(commit(&mut world, log(1, 0, 10)), Ok(1));
    assert_eq!(commit(&mut world, log(2, 0, 9)), Err(R::InvalidUpdateVersion));
    assert_eq!(commit(&mut world, RemoteLog { is_restoring: true, ..log(2, 0, 10) }), Ok(1));
    set(&mut world, "remote.storage.enable", "false").unwrap_err();
    set(&mut world, "remote.log.delete.on.disable", "true").unwrap();
    set(&mut world, "remote.storage.enable", "false").unwrap();
    world.image.check_writable(TOPIC).unwrap();
}

#[test]
fn the_end_of_a_restore_raises_the_epoch_of_a_leaderless_partition() {
    let mut world = World::new();
    world.all_fall_silent();
    let ((id, _), mut draft) = (led(&world), Draft::on(&world.image));
    draft.extend(
        world.image.placement.edit_topic(id.topic, |it| it.restore = Some(Default::default())),
    );
    restore::finish(&mut draft, id.topic, 5_000_000);
    let partition = &draft.image().partitions[&id];
    assert_eq!((partition.leader, partition.leader_epoch), (None, LeaderEpoch(1_000)));
}
