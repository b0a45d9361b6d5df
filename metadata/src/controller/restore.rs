//! Adds the metadata of a lost cluster to this one.

use super::RestoredTopic;
use super::access::{MAX_ACLS, MAX_USERS};
use super::draft::Draft;
use super::topics::{check_topic_name, create_partitions, first_state, replication_factor};
use crate::image::{Partition, Topic};
use crate::planner::initial::{candidates, place};
use crate::records::{MetadataRecord as Record, RemoteChanged, RemoteLog, Tiering};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, MetadataOffset, PartitionId};

pub(super) fn topic(draft: &mut Draft, restored: RestoredTopic) -> Result<(), ApiError> {
    let RestoredTopic { topic, replication_factor: factor, partitions } = restored;
    let image = draft.image().clone();
    if image.topics.contains_key(&topic.id) || image.deleted.contains_key(&topic.id) {
        return Ok(());
    }
    check_topic_name(&topic.name)?;
    if image.topic_ids.contains_key(&topic.name) {
        let message = format!("topic `{}` already exists", topic.name);
        return Err(ApiError::new(ErrorReason::TopicAlreadyExists, message));
    }
    if partitions.is_empty() || partitions.len() != topic.partitions as usize {
        return Err(ApiError::invalid(format!("topic `{}` is incomplete", topic.name)));
    }
    let (id, candidates) = (topic.id, candidates(&image));
    let factor = factor.min(u32::try_from(candidates.len()).unwrap_or(u32::MAX));
    let factor = replication_factor(factor, &candidates)?;
    let assignments = place(&candidates, topic.partitions, factor, id.0.as_u64_pair().1);
    draft.push(Topic { memory_until: MetadataOffset(0), ..topic });
    let tiering = draft.image().topics[&id].tiering();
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
