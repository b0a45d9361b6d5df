//! The commands of mirrors. `World` also checks that every image survives a snapshot.

use super::world::World;
use crate::controller::{
    AlterMirror, AlterTopicConfig, Command, CreatePartitions, MirrorAction, MirrorCommand,
    SourceTopic,
};
use crate::image::{Delta, Mirrors};
use crate::records::{
    FeatureLevel, MirrorCheckpoint, MirrorLink, MirrorOptions, MirrorSource, StopReason,
};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{LeaderEpoch, PartitionId, TopicId};

const NAME: &str = "east";
const TOPIC: &str = "orders";
const SOURCE_ID: [u8; 16] = [1; 16];

/// A topic that every `World` starts with.
const LOCAL: &str = "topic-0";

/// Returns the number of records that the command wrote.
fn decide(world: &mut World, command: Command) -> Result<usize, R> {
    let mut decision = world.decide_and_commit(vec![command]);
    decision.replies.remove(0).map(|_| decision.records.len()).map_err(|error| error.reason)
}

fn run_as(world: &mut World, name: &str, action: MirrorAction) -> Result<usize, R> {
    decide(world, Command::Mirror(Box::new(MirrorCommand { name: name.to_owned(), action })))
}

fn run(world: &mut World, action: MirrorAction) -> Result<usize, R> {
    run_as(world, NAME, action)
}

fn alter(world: &mut World, change: AlterMirror) -> Result<usize, R> {
    run(world, MirrorAction::Alter(change))
}

fn create(adopt: &[TopicId]) -> MirrorAction {
    let adopt = adopt.iter().map(|id| (*id, SOURCE_ID)).collect();
    MirrorAction::Create { link: MirrorLink::default(), adopt }
}

fn source_topic(world: &mut World, name: &str, partitions: u32) -> SourceTopic {
    SourceTopic {
        name: name.to_owned(),
        source_id: SOURCE_ID,
        partitions,
        configs: [("retention.ms".to_owned(), "-1".to_owned())].into(),
        own_configs: Default::default(),
        new_id: TopicId(world.new_id()),
        placement_seed: 1,
    }
}

fn sync(world: &mut World, name: &str, partitions: u32) -> Result<usize, R> {
    let topic = source_topic(world, name, partitions);
    run(world, MirrorAction::SyncTopic(topic))
}

/// A cluster that mirrors one topic with two partitions.
fn mirroring() -> World {
    let mut world = World::new();
    run(&mut world, create(&[])).unwrap();
    sync(&mut world, TOPIC, 2).unwrap();
    world
}

fn partition(world: &World, topic: &str, index: u32) -> PartitionId {
    PartitionId { topic: world.image.topic_ids[topic], index }
}

fn epochs(world: &World, topic: &str) -> Vec<LeaderEpoch> {
    let partitions = world.image.partitions_of(world.image.topic_ids[topic]);
    partitions.map(|(_, partition)| partition.leader_epoch).collect()
}

fn stops(world: &World, topic: &str) -> Vec<Option<StopReason>> {
    let partitions = world.image.partitions_of(world.image.topic_ids[topic]);
    let checkpoints = partitions.map(|(id, _)| world.image.mirrors.checkpoint(id));
    checkpoints.map(|it| it.stopped.as_ref().map(|(reason, _)| *reason)).collect()
}

/// What the leader of a partition of `TOPIC` would send now to stop it.
fn stop(world: &World, index: u32, reason: StopReason) -> MirrorAction {
    let id = partition(world, TOPIC, index);
    let checkpoint = MirrorCheckpoint {
        version: world.image.mirrors.checkpoint(id).version + 1,
        stopped: Some((reason, "the cause".to_owned())),
        ..MirrorCheckpoint::default()
    };
    MirrorAction::Checkpoints(vec![(id, world.image.partitions[&id].leader_epoch, checkpoint)])
}

fn set_option(name: &str, value: &str) -> Command {
    Command::AlterTopicConfig(AlterTopicConfig {
        name: TOPIC.to_owned(),
        set: [(name.to_owned(), value.to_owned())].into(),
        unset: [].into(),
        validate_only: false,
    })
}

fn add_partitions() -> Command {
    Command::CreatePartitions(CreatePartitions {
        name: TOPIC.to_owned(),
        partitions: 5,
        validate_only: false,
        placement_seed: 1,
        assignments: Vec::new(),
    })
}

fn is_writable(world: &World, topic: &str) -> bool {
    world.image.check_writable(topic).is_ok()
}

#[test]
fn a_mirror_needs_feature_level_5() {
    let mut world = World::new();
    world.image.feature_level = FeatureLevel(4);
    assert_eq!(run(&mut world, create(&[])), Err(R::FeatureLevelTooLow));
}

#[test]
fn a_creation_can_be_repeated_but_not_with_other_settings() {
    let mut world = mirroring();
    assert_eq!(run(&mut world, create(&[])), Ok(0));
    let options = MirrorOptions { acls: true, ..MirrorOptions::default() };
    let link = MirrorLink { options, ..MirrorLink::default() };
    let other = MirrorAction::Create { link, adopt: Vec::new() };
    assert_eq!(run(&mut world, other), Err(R::MirrorAlreadyExists));
    assert_eq!(run_as(&mut world, "north", MirrorAction::Promote(None)), Err(R::UnknownMirror));
}

#[test]
fn the_number_of_mirrors_is_limited() {
    let mut world = World::new();
    let mut results = (0..100).map(|number| run_as(&mut world, &format!("m{number}"), create(&[])));
    assert_eq!(results.find(Result::is_err), Some(Err(R::InvalidRequest)));
}

#[test]
fn a_change_keeps_the_other_settings() {
    let mut world = mirroring();
    let source = MirrorSource { sasl_password: "secret".to_owned(), ..MirrorSource::default() };
    let pause = AlterMirror { paused: Some(true), ..AlterMirror::default() };
    assert_eq!(alter(&mut world, pause.clone()), Ok(1));
    assert_eq!(alter(&mut world, pause), Ok(0));
    alter(&mut world, AlterMirror { source: Some(source.clone()), ..Default::default() }).unwrap();
    let expected = MirrorLink { source, is_paused: true, ..MirrorLink::default() };
    assert_eq!(*world.image.mirrors.links[NAME], expected);
    assert!(!format!("{:?}", world.image).contains("secret"));
}

#[test]
fn partitions_and_options_follow_only_the_source() {
    let mut world = mirroring();
    assert_eq!(sync(&mut world, TOPIC, 2), Ok(0));
    assert_eq!(decide(&mut world, add_partitions()), Err(R::TopicReadOnly));
    assert_eq!(decide(&mut world, set_option("retention.ms", "5")), Err(R::TopicReadOnly));
    decide(&mut world, set_option("min.insync.replicas", "3")).expect("it is this cluster's own");

    let mut changed = source_topic(&mut world, TOPIC, 3);
    changed.configs.insert("retention.ms".to_owned(), "1000".to_owned());
    run(&mut world, MirrorAction::SyncTopic(changed)).unwrap();
    let topic = world.image.topic_by_name(TOPIC).unwrap();
    let found = (topic.partitions, topic.config.retention_ms, topic.config.min_insync_replicas);
    assert_eq!(found, (3, 1_000, 3));
}

#[test]
fn a_mirror_never_takes_over_another_topic() {
    let mut world = mirroring();
    assert_eq!(sync(&mut world, LOCAL, 3), Err(R::InvalidRequest));
    assert_eq!(sync(&mut world, "__consumer_offsets", 3), Err(R::InvalidTopicName));
    let ids = [world.image.topic_ids[LOCAL], world.image.topic_ids[TOPIC]];
    assert_eq!(run_as(&mut world, "north", create(&ids)), Err(R::TopicReadOnly));
    assert!(is_writable(&world, LOCAL) && !world.image.mirrors.links.contains_key("north"));
}

#[test]
fn a_recreated_topic_stops_until_it_is_deleted_here() {
    let mut world = mirroring();
    let recreated = SourceTopic { source_id: [2; 16], ..source_topic(&mut world, TOPIC, 3) };
    run(&mut world, MirrorAction::SyncTopic(recreated.clone())).unwrap();
    assert_eq!(stops(&world, TOPIC), [Some(StopReason::Recreated); 2]);
    let accept = AlterMirror { accept_loss: vec![TOPIC.to_owned()], ..AlterMirror::default() };
    assert_eq!(alter(&mut world, accept), Err(R::InvalidRequest));

    decide(&mut world, Command::DeleteTopic { name: TOPIC.to_owned() }).unwrap();
    assert!(world.image.mirrors.checkpoints.is_empty() && world.image.mirrors.topics.is_empty());
    run(&mut world, MirrorAction::SyncTopic(recreated)).unwrap();
    assert_eq!(stops(&world, TOPIC), [None; 3]);
}

#[test]
fn stale_checkpoints_are_ignored() {
    let mut world = mirroring();
    let delayed = stop(&world, 0, StopReason::Overtaken);
    assert_eq!(run(&mut world, delayed.clone()), Ok(1));
    let accept = AlterMirror { accept_loss: vec![TOPIC.to_owned()], ..AlterMirror::default() };
    alter(&mut world, accept).unwrap();
    assert_eq!(run(&mut world, delayed), Ok(0), "an earlier version");

    let delayed = stop(&world, 0, StopReason::Diverged);
    let node_id = world.image.partitions[&partition(&world, TOPIC, 0)].leader.unwrap();
    let broker_epoch = world.epoch_of(node_id, false);
    decide(&mut world, Command::BrokerGone { node_id, broker_epoch }).unwrap();
    assert_eq!(run(&mut world, delayed), Ok(0), "an earlier leader");

    run(&mut world, MirrorAction::Promote(None)).unwrap();
    let late = stop(&world, 0, StopReason::Diverged);
    assert_eq!(run(&mut world, late), Ok(0), "a promoted topic");
}

#[test]
fn a_loss_is_accepted_only_where_copying_can_continue() {
    use StopReason::{Diverged, Overtaken, Tombstones, Unsupported};
    for reason in [Overtaken, Tombstones, Unsupported, Diverged] {
        let mut world = mirroring();
        let stopped = stop(&world, 0, reason);
        run(&mut world, stopped).unwrap();
        alter(&mut world, AlterMirror { paused: Some(false), ..Default::default() }).unwrap();
        assert_eq!(stops(&world, TOPIC), [Some(reason), None], "resuming accepts nothing");

        let accept = AlterMirror { accept_loss: vec![TOPIC.to_owned()], ..AlterMirror::default() };
        let is_accepted = alter(&mut world, accept).is_ok();
        assert_eq!(is_accepted, reason != Diverged);
        assert_eq!(stops(&world, TOPIC), [(!is_accepted).then_some(reason), None]);
        let accepted =
            |index| world.image.mirrors.checkpoint(partition(&world, TOPIC, index)).accepted;
        assert_eq!([accepted(0), accepted(1)], [is_accepted.then_some(reason), None]);
    }
}

#[test]
fn a_promotion_starts_new_epochs_once() {
    let mut world = mirroring();
    sync(&mut world, "users", 1).unwrap();
    let stopped = stop(&world, 0, StopReason::Diverged);
    run(&mut world, stopped).unwrap();
    let (id, copied_in) = (world.image.topic_ids[TOPIC], epochs(&world, TOPIC));
    let before = world.image.clone();
    run(&mut world, MirrorAction::Promote(Some(vec![id]))).unwrap();
    assert_eq!(run(&mut world, MirrorAction::Promote(Some(vec![id]))), Ok(0));

    assert!(is_writable(&world, TOPIC) && !is_writable(&world, "users"));
    assert!(epochs(&world, TOPIC).iter().zip(&copied_in).all(|(new, old)| new > old));
    assert_eq!(world.image.mirrors.topics[&id].promoted_epochs, Some(copied_in));
    assert_eq!(stops(&world, TOPIC), [None; 2]);
    assert_eq!(Delta::between(&before, &world.image).mirrored_topics.len(), 1);
    assert_eq!(sync(&mut world, TOPIC, 3), Err(R::InvalidRequest), "a delayed update");
    decide(&mut world, add_partitions()).unwrap();
    decide(&mut world, set_option("retention.ms", "5")).unwrap();

    run(&mut world, MirrorAction::Promote(None)).unwrap();
    assert!(is_writable(&world, "users"));
    assert_eq!(sync(&mut world, "new", 1), Err(R::InvalidRequest));
}

#[test]
fn a_mirror_is_deleted_only_after_its_promotion() {
    let mut world = mirroring();
    assert_eq!(run(&mut world, MirrorAction::Delete), Err(R::InvalidRequest));
    run(&mut world, MirrorAction::Promote(None)).unwrap();
    run(&mut world, MirrorAction::Delete).unwrap();
    assert_eq!(run(&mut world, MirrorAction::Delete), Ok(0));
    assert_eq!(world.image.mirrors, Mirrors::default());
    assert!(world.image.topic_by_name(TOPIC).is_some());
}

#[test]
fn an_adopted_topic_waits_for_the_sources_promotion() {
    let mut world = World::new();
    let (id, before) = (world.image.topic_ids[LOCAL], epochs(&world, LOCAL));
    run(&mut world, create(&[id])).unwrap();
    assert_eq!(run(&mut world, create(&[id])), Ok(0));
    assert!(!is_writable(&world, LOCAL));
    assert!(epochs(&world, LOCAL).iter().zip(&before).all(|(new, old)| new > old));
    assert_eq!(stops(&world, LOCAL), [Some(StopReason::Waiting); 3]);

    // The source never copied the third partition.
    let reversed = vec![(LOCAL.to_owned(), vec![4, 7])];
    let reversed = AlterMirror { reversed, ..AlterMirror::default() };
    alter(&mut world, reversed.clone()).unwrap();
    assert_eq!(alter(&mut world, reversed), Ok(0));
    assert_eq!(stops(&world, LOCAL), [None; 3]);
    let checkpoints = world.image.mirrors.checkpoints.values();
    let inherited: Vec<_> = checkpoints.map(|checkpoint| checkpoint.inherited_epoch).collect();
    assert_eq!(inherited, [Some(4), Some(7), Some(-1)]);
}

#[test]
fn the_markers_of_a_rewind_outlive_a_promotion_until_they_are_written() {
    let mut world = mirroring();
    let id = partition(&world, TOPIC, 1);
    let checkpoint = MirrorCheckpoint { version: 1, markers: vec![vec![7]], ..Default::default() };
    let stored = MirrorAction::Checkpoints(vec![(id, epochs(&world, TOPIC)[1], checkpoint)]);
    run(&mut world, stored).unwrap();
    run(&mut world, MirrorAction::Promote(None)).unwrap();
    assert_eq!(run(&mut world, MirrorAction::MarkersWritten(id, 9)), Ok(0), "another adoption");
    assert_eq!(world.image.mirrors.topics[&id.topic].markers, [(1, vec![7])]);
    for action in [MirrorAction::Delete, create(&[id.topic])] {
        assert_eq!(run(&mut world, action), Err(R::LeaderNotAvailable));
    }
    run(&mut world, MirrorAction::MarkersWritten(id, 0)).unwrap();
    run(&mut world, MirrorAction::Delete).unwrap();
}
