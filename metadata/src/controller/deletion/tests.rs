use super::*;
use crate::controller::{CreateTopic, Reassign, reassign, topics};
use crate::records::{
    BrokerRegistered, BrokerUnregistered, DirectoryRetired, FeatureLevelFinalised, MetadataRecord,
};
use ottla_proto::{BrokerEpoch, DirectoryId, IncarnationId, LeaderEpoch};

fn cluster(level: FeatureLevel) -> Draft {
    let mut draft = Draft::on(&Image::default());
    draft.push(FeatureLevelFinalised { level, identity: None });
    for node in 1..=3 {
        let (host, port, rack, kafka, listeners, levels) = Default::default();
        draft.push(BrokerRegistered {
            node_id: NodeId(node.into()),
            epoch: BrokerEpoch(1),
            incarnation: IncarnationId::from_wire(&[node; 16]).unwrap(),
            directory: DirectoryId::from_wire(&[node; 16]).unwrap(),
            host,
            port,
            rack,
            kafka,
            listeners,
            fenced: false,
            shutting_down: false,
            levels,
        });
    }
    draft
}

/// Creates topic `t` with two replicas.
fn create(draft: &mut Draft, number: u8, partitions: u32) -> TopicId {
    let (topic_id, name) = (TopicId::from_wire(&[number; 16]).unwrap(), "t".to_owned());
    let (configs, validate_only, placement_seed, assignments) = Default::default();
    let request = CreateTopic {
        topic_id,
        name,
        partitions,
        replication_factor: 2,
        configs,
        validate_only,
        placement_seed,
        assignments,
    };
    topics::create(draft, &request).unwrap();
    topic_id
}

fn deleted(draft: &mut Draft, number: u8, partitions: u32) -> TopicId {
    let id = create(draft, number, partitions);
    delete(draft, "t", Some(7)).unwrap();
    id
}

fn undo(draft: &mut Draft, new_name: &str, accept_loss: bool) -> Result<PlannedTopic, R> {
    let request =
        RestoreTopic { name: "t".into(), id: None, new_name: new_name.into(), accept_loss };
    match restore(draft, &request).map_err(|error| error.reason)? {
        Reply::TopicRestored(planned) => Ok(planned),
        other => panic!("{other:?}"),
    }
}

fn event(draft: &Draft, id: TopicId, event: DeletionEvent) -> UpdateDeletedTopic {
    UpdateDeletedTopic { id, offset: draft.image().deleted[&id].offset, event }
}

#[test]
fn a_reused_name_is_purged_and_restored_newest_first() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let ids = [deleted(draft, 2, 1), deleted(draft, 1, 1), create(draft, 3, 1)];
    let snapshot = draft.image().to_records();
    let decoded: Vec<_> =
        snapshot.iter().map(|it| MetadataRecord::decode(&it.encode()).unwrap()).collect();
    assert_eq!(Image::from_records(&decoded).unwrap(), *draft.image());
    assert_eq!(undo(draft, "t", false), Err(R::TopicAlreadyExists));
    assert_eq!(undo(draft, "u", false).unwrap().topic.id, ids[1]);
    for expected in [[true, true, false], [false, true, false]] {
        purge(draft, &PurgeTopic { name: "t".into(), id: None }, Some(8)).unwrap();
        assert_eq!(ids.map(|id| draft.image().retains(id)), expected);
    }
    assert_eq!(undo(draft, "t", true), Err(R::UnknownTopic));
}

#[test]
fn only_nodes_with_a_complete_log_are_eligible() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let id = deleted(draft, 1, 1);
    let [removed, node] = draft.image().deleted[&id].partitions[0].replicas[..] else { panic!() };
    draft.push(BrokerUnregistered { node_id: removed, epoch: BrokerEpoch(1) });
    let restored = undo(&mut Draft::on(draft.image()), "t", false).unwrap().partitions.remove(0);
    assert_eq!((restored.elr, restored.leader_epoch), (vec![node], LeaderEpoch(1)));
    assert!(restored.replicas.len() == 2 && !restored.replicas.contains(&removed));

    let lost = event(draft, id, DeletionEvent::LogsLost { node, partitions: vec![0] });
    update(draft, lost).unwrap();
    assert_eq!(undo(draft, "t", false), Err(R::InvalidRequest));
    assert_eq!(undo(draft, "t", true).unwrap().partitions[0].unclean_epoch, Some(LeaderEpoch(1)));
}

#[test]
fn a_late_expiry_does_not_apply_to_the_next_deletion() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let id = deleted(draft, 1, 1);
    let expired = event(draft, id, DeletionEvent::Expired);
    undo(draft, "t", false).unwrap();
    delete(draft, "t", Some(8)).unwrap();
    update(draft, expired).unwrap_err();
    assert!(draft.image().is_restorable(id));
}

#[test]
fn the_oldest_topics_are_forgotten_beyond_the_limit() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let (small, large) = (deleted(draft, 2, 1), deleted(draft, 1, 1));
    let mut grown = DeletedTopic::clone(&draft.image().deleted[&large]);
    grown.partitions = vec![grown.partitions[0].clone(); MAX_DELETED_PARTITIONS - 1];
    store(draft, grown, DeletionState::Restorable);
    let newest = deleted(draft, 3, 1);
    assert_eq!([small, large, newest].map(|id| draft.image().retains(id)), [false, true, true]);
}

#[test]
fn nothing_is_kept_while_older_nodes_may_run() {
    let draft = &mut cluster(FeatureLevel::TIERING);
    deleted(draft, 1, 1);
    assert!(draft.image().deleted.is_empty());
}

#[test]
fn a_marker_beyond_the_limit_is_rejected_until_a_purge_frees_space() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let (full, other) = (deleted(draft, 1, 1), deleted(draft, 2, 1));
    let [large, small] = [(full, MAX_MARKER_BYTES), (other, 1)].map(|(id, bytes)| {
        event(draft, id, DeletionEvent::TransactionEnded(vec![0; bytes].into()))
    });
    update(draft, large).unwrap();
    assert_eq!(update(draft, small.clone()).unwrap_err().reason, R::RecordTooLarge);
    purge(draft, &PurgeTopic { name: "t".into(), id: Some(full) }, Some(8)).unwrap();
    update(draft, small).unwrap();
    assert_eq!(draft.image().deleted[&other].markers.len(), 1);
}

#[test]
fn a_node_whose_disk_was_replaced_is_not_eligible() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let id = deleted(draft, 1, 1);
    let [node_id, intact] = draft.image().deleted[&id].partitions[0].replicas[..] else { panic!() };
    let directory = draft.image().brokers[&node_id].directory;
    draft.push(DirectoryRetired { node_id, directory });
    assert_eq!(undo(draft, "t", false).unwrap().partitions[0].elr, [intact]);
}

#[test]
fn a_deletion_cancels_a_reassignment_and_prevents_new_ones() {
    let draft = &mut cluster(FeatureLevel::SAFE_RECOVERY);
    let id = create(draft, 1, 1);
    let origin = draft.image().partition(id, 0).unwrap().replicas.clone();
    let target = (1..=3).map(NodeId).filter(|node| *node != origin[0]).collect();
    let request =
        Reassign { topic: "t".into(), partitions: vec![(0, target)], validate_only: false };
    reassign::begin(draft, &request).unwrap();
    delete(draft, "t", Some(7)).unwrap();
    assert_eq!(reassign::begin(draft, &request).unwrap_err().reason, R::UnknownTopic);
    let restored = undo(draft, "t", false).unwrap().partitions.remove(0);
    assert_eq!((&restored.replicas, &restored.elr), (&origin, &origin));
    assert!(restored.reassignment.is_none());
}
