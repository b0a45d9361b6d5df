//! Adds the metadata of a backup or a lost cluster to this one.

use super::RestoredTopic;
use super::access::{MAX_ACLS, MAX_USERS};
use super::draft::Draft;
use super::partitions::confirmed;
use super::topics::{check_topic_name, create_partitions, first_state, replication_factor};
use crate::image::{Image, Partition, Topic};
use crate::planner::initial::{candidates, place};
use crate::records::{
    MetadataRecord as Record, PartitionChanged, RemoteChanged, RemoteLog, Tiering, TopicRestore,
};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, LeaderEpoch, MetadataOffset, PartitionId, TopicId};

/// No partition has elections this often for long. Kafka's epochs have 31 bits.
const MS_PER_EPOCH: i64 = 5_000;
const MAX_FIRST_EPOCH: i64 = 1 << 30;

/// The image once the topics are created.
pub(crate) fn preview(image: &Image, topics: &[RestoredTopic]) -> Result<Image, ApiError> {
    let mut draft = Draft::on(image);
    topics.iter().try_for_each(|it| topic(&mut draft, it.clone()))?;
    Ok(draft.finish().1)
}

pub(super) fn topic(draft: &mut Draft, restored: RestoredTopic) -> Result<(), ApiError> {
    let RestoredTopic { topic, replication_factor: factor, partitions, restore, replicas } =
        restored;
    let image = draft.image().clone();
    if image.topics.contains_key(&topic.id) || image.deleted.contains_key(&topic.id) {
        return Ok(());
    }
    check_topic_name(&topic.name)?;
    if let Some(existing) = image.topic_ids.get(&topic.name) {
        if image.restore_of(*existing).zip(restore).is_some_and(|(known, new)| known.id == new.id) {
            return Ok(());
        }
        let message = format!("topic `{}` already exists", topic.name);
        return Err(ApiError::new(ErrorReason::TopicAlreadyExists, message));
    }
    if partitions.is_empty() || partitions.len() != topic.partitions as usize {
        return Err(ApiError::invalid(format!("topic `{}` is incomplete", topic.name)));
    }
    let (id, candidates) = (topic.id, candidates(&image));
    let factor = factor.min(u32::try_from(candidates.len()).unwrap_or(u32::MAX));
    let factor = replication_factor(factor, &candidates)?;
    // Nodes may have failed or left since the plan.
    let is_valid = |nodes: &Vec<_>| {
        nodes.iter().any(|it| image.is_active(*it))
            && nodes.iter().all(|node| candidates.iter().any(|it| it.node == *node))
    };
    let assignments = match replicas.len() == partitions.len() && replicas.iter().all(is_valid) {
        true => replicas,
        false => place(&candidates, topic.partitions, factor, id.0.as_u64_pair().1),
    };
    draft.push(Topic { memory_until: MetadataOffset(0), ..topic });
    let tiering = draft.image().topics[&id].tiering();
    // Uploaded segments are evicted when space is low.
    let restore = restore.map(|it| {
        if tiering == Tiering::Offload {
            TopicRestore { partition_bytes: Vec::new(), ..it }
        } else {
            it
        }
    });
    draft.extend(image.placement.edit_topic(id, |it| it.restore = restore));
    for ((index, replicas), (leader_epoch, log)) in (0..).zip(assignments).zip(partitions) {
        let id = PartitionId { topic: id, index };
        let state = Partition { leader_epoch, ..first_state(&image, replicas) };
        create_partitions(draft, id.topic, index, &[state]);
        if let Some(log) = log {
            let is_restoring = tiering == Tiering::Copy && log.manifest.is_some();
            let log = RemoteLog { is_restoring, last_epoch: None, copy: Default::default(), ..log };
            draft.push(RemoteChanged::Log { id, log });
        }
    }
    Ok(())
}

/// Opens a topic to clients, in a leader epoch above all that the original topic can have had.
///
/// librdkafka ignores leaders with a lower epoch than it has seen, even for a re-created topic. And a
/// consumer that is ahead of the copy learns that its epoch ended with the restored records.
pub(super) fn finish(draft: &mut Draft, topic: TopicId, now_ms: i64) {
    let image = draft.image().clone();
    let Some(opened) = image.placement.edit_topic(topic, |it| it.restore = None) else { return };
    let epoch = LeaderEpoch((now_ms / MS_PER_EPOCH).clamp(0, MAX_FIRST_EPOCH) as u32);
    let behind = image.partitions_of(topic).filter(|(_, it)| it.leader_epoch < epoch);
    draft.extend(behind.map(|(id, it)| PartitionChanged {
        leader: Some(it.leader.into()),
        leader_epoch: epoch,
        ..confirmed(id, it)
    }));
    draft.push(opened);
}

pub(super) fn records(draft: &mut Draft, records: Vec<Record>) -> Result<(), ApiError> {
    for record in records {
        let image = draft.image();
        let is_new = match &record {
            Record::UserChanged(it) => !image.access.users().contains_key(&it.name),
            Record::AclAdded(it) => !image.access.acls().contains(&it.acl),
            Record::DecoyKeyDrawn(_) => image.access.decoy_key().is_none(),
            Record::GroupConfigChanged(it) => !image.group_configs.contains_key(&it.group),
            Record::ProducerIdsAllocated(it) => it.next_producer_id > image.next_producer_id,
            _ => false,
        };
        if is_new {
            draft.push(record);
        }
    }
    let access = &draft.image().access;
    if access.users().len() > MAX_USERS || access.acls().len() > MAX_ACLS {
        return Err(ApiError::invalid(format!(
            "a cluster can have at most {MAX_USERS} users and {MAX_ACLS} ACLs"
        )));
    }
    Ok(())
}
