//! Deletes topics, keeps them for the grace period, and restores them.

use super::draft::Draft;
use super::partitions::change_partitions_where;
use super::topics::{
    check_topic_name, create_partitions, first_state, invalid_config, unknown_topic,
};
use super::{DeletionEvent, PlannedTopic, PurgeTopic, Reply, RestoreTopic, UpdateDeletedTopic};
use crate::image::{Image, Partition, Topic};
use crate::planner::initial::candidates;
use crate::records::{
    AcceptedLoss, DeletedPartition, DeletedTopic, DeletedTopicChanged, DeletionState, FeatureLevel,
    MarkersChanged, RemoteChanged, Tiering, TopicDeleted,
};
use ottla_proto::internal::v1::WriteMarkerRequest;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, NodeId, PartitionEpoch, PartitionId, TopicId, is_internal_topic};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

/// Beyond these limits, the oldest deleted topics are forgotten. A partition takes 250 bytes.
const MAX_DELETED_TOPICS: usize = 10_000;
const MAX_DELETED_PARTITIONS: usize = 100_000;

/// For all deleted topics together. A transaction has one in each of its partitions, of about 100 bytes.
const MAX_MARKERS: usize = 100_000;

/// The limit below feature level 7: about 20,000 transactions.
const MAX_MARKER_BYTES: usize = 1024 * 1024;

/// `at_ms` is the time of the operator's request. Without one, nothing is kept.
pub(super) fn delete(draft: &mut Draft, name: &str, at_ms: Option<u64>) -> Result<Reply, ApiError> {
    let topic_id = remove(draft, name, DeletionState::Restorable, at_ms)?;
    Ok(Reply::TopicDeleted { topic_id })
}

pub(super) fn purge(
    draft: &mut Draft,
    request: &PurgeTopic,
    at_ms: Option<u64>,
) -> Result<Reply, ApiError> {
    let (image, PurgeTopic { name, id }) = (draft.image().clone(), request);
    if image.topic_ids.get(name).is_some_and(|existing| id.is_none_or(|id| id == *existing)) {
        return remove(draft, name, DeletionState::Purged, at_ms).map(|_| Reply::TopicPurged);
    }
    let found = find(&image, name, *id);
    if found.is_empty() {
        return Err(unknown_topic(name));
    }
    found.into_iter().for_each(|deleted| store(draft, deleted.clone(), DeletionState::Purged));
    Ok(Reply::TopicPurged)
}

fn find<'a>(image: &'a Image, name: &str, id: Option<TopicId>) -> Vec<&'a DeletedTopic> {
    let mut found = image.restorable();
    found.retain(|it| it.topic.name == name && id.is_none_or(|id| id == it.topic.id));
    found
}

fn remove(
    draft: &mut Draft,
    name: &str,
    state: DeletionState,
    at_ms: Option<u64>,
) -> Result<TopicId, ApiError> {
    if is_internal_topic(name) {
        return Err(ApiError::new(R::InvalidTopicName, format!("`{name}` is an internal topic")));
    }
    let image = draft.image().clone();
    let topic = image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
    if topic.config.deletion_protection {
        let message =
            format!("topic `{name}` is protected: set deletion.protection=false to delete it");
        return Err(ApiError::invalid(message).with("option", "deletion.protection"));
    }
    if state == DeletionState::Restorable {
        image.mirrors.check_markers_written(topic.id)?;
    }
    draft.push(TopicDeleted { id: topic.id });
    let Some(at_ms) = at_ms.filter(|_| image.feature_level >= FeatureLevel::SAFE_RECOVERY) else {
        return Ok(topic.id);
    };
    let partitions = image.partitions_of(topic.id).map(|(id, partition)| DeletedPartition {
        replicas: partition.origin().to_vec(),
        complete: [&partition.isr[..], &partition.elr].concat(),
        leader_epoch: partition.leader_epoch,
        partition_epoch: partition.partition_epoch,
        unclean_epoch: partition.unclean_epoch,
        remote: image.remote.logs.get(&id).map(|log| (**log).clone()),
    });
    let config = topic.config.with_defaults(&Default::default());
    let deleted = DeletedTopic {
        topic: Topic { config, ..Topic::clone(topic) },
        cleanup_policy: topic.config.cleanup_policy,
        state,
        offset: image.offset,
        deleted_at_ms: at_ms.cast_signed(),
        partitions: partitions.collect(),
        markers: image.deleted.get(&topic.id).map(|it| it.markers.clone()).unwrap_or_default(),
    };
    store(draft, deleted, state);
    enforce_limits(draft, topic.id);
    Ok(topic.id)
}

/// Stores the parts of an entry that its new state needs.
fn store(draft: &mut Draft, mut deleted: DeletedTopic, state: DeletionState) {
    match state {
        DeletionState::Restorable => {}
        DeletionState::Purged => (deleted.partitions, deleted.markers) = Default::default(),
        DeletionState::Restored
            if deleted.markers.is_empty() && !draft.image().has_markers(deleted.topic.id) =>
        {
            return forget(draft, deleted.topic.id);
        }
        DeletionState::Restored => deleted.partitions = Vec::new(),
    }
    draft.push(DeletedTopicChanged::from(DeletedTopic { state, ..deleted }));
}

fn forget(draft: &mut Draft, id: TopicId) {
    draft.push(DeletedTopicChanged { id, deleted: None });
}

fn enforce_limits(draft: &mut Draft, newest: TopicId) {
    loop {
        let all = &draft.image().deleted;
        let partitions: usize = all.values().map(|it| it.partitions.len()).sum();
        let is_excess = |it: &&Arc<DeletedTopic>| {
            all.len() > MAX_DELETED_TOPICS
                || (partitions > MAX_DELETED_PARTITIONS && !it.partitions.is_empty())
        };
        let others = all.values().filter(|it| it.topic.id != newest).filter(is_excess);
        let Some(oldest) = others.min_by_key(|it| (it.state, it.offset)) else { return };
        forget(draft, oldest.topic.id);
    }
}

pub(super) fn restore(draft: &mut Draft, request: &RestoreTopic) -> Result<Reply, ApiError> {
    let (image, RestoreTopic { name, id, new_name, accept_loss }) =
        (draft.image().clone(), request);
    let deleted = find(&image, name, *id).pop().ok_or_else(|| {
        let message = format!("there is no deleted topic `{name}` that can be restored");
        ApiError::new(R::UnknownTopic, message).with("deleted", true)
    })?;
    check_topic_name(new_name)?;
    if image.topic_ids.contains_key(new_name) {
        let message = format!("topic `{new_name}` already exists: choose another name with --as");
        return Err(ApiError::new(R::TopicAlreadyExists, message));
    }
    let lost = image.lost_partitions(deleted).len();
    if lost > 0 && !accept_loss {
        return Err(ApiError::invalid(format!(
            "no node has the complete log of {lost} of the {} partitions of `{name}`, because \
             disks have filled or were lost: use --accept-loss to restore what is left",
            deleted.partitions.len()
        )));
    }
    let (mut topic, id) = (restored_topic(&image, deleted, new_name)?, deleted.topic.id);
    let nodes: Vec<NodeId> = candidates(&image).iter().map(|it| it.node).collect();
    let partitions = deleted.partitions.iter().enumerate();
    let mut partitions: Vec<_> =
        partitions.map(|(index, it)| restored_partition(&image, it, &nodes, index)).collect();
    if partitions.iter().any(|partition| partition.replicas.is_empty()) {
        return Err(ApiError::new(R::InvalidReplicationFactor, "no node accepts replicas"));
    }
    if let Some(epoch) =
        partitions.iter().map(|it| it.leader_epoch).max().filter(|_| new_name != name)
    {
        partitions.iter_mut().for_each(|partition| partition.leader_epoch = epoch);
        topic.renamed = Some((epoch, topic.partitions));
    }
    draft.push(topic.clone());
    create_partitions(draft, id, 0, &partitions);
    for (index, partition) in (0..).zip(&deleted.partitions) {
        let id = PartitionId { topic: id, index };
        draft.extend(partition.remote.clone().map(|log| RemoteChanged::Log { id, log }));
    }
    if image.feature_level >= FeatureLevel::LOSS_TRACKING {
        let lost = image
            .lost_partitions(deleted)
            .into_iter()
            .map(|index| PartitionId { topic: id, index });
        draft.extend(lost.map(|id| image.losses.with(id, AcceptedLoss::default())));
    }
    store(draft, deleted.clone(), DeletionState::Restored);
    change_partitions_where(draft, None, |partition, _| partition.topic == id);
    Ok(Reply::TopicRestored(PlannedTopic { topic, partitions }))
}

/// A default of the cluster that has changed meanwhile must not hide the records in the bucket, nor
/// delete the history of keys.
fn restored_topic(image: &Image, deleted: &DeletedTopic, name: &str) -> Result<Topic, ApiError> {
    let config = deleted.topic.config.with_defaults(&image.topic_defaults());
    let (topic, policy) =
        (Topic { name: name.to_owned(), config, ..deleted.topic.clone() }, deleted.cleanup_policy);
    let mut set = BTreeMap::new();
    if topic.config.cleanup_policy != policy {
        set.insert("cleanup.policy".to_owned(), policy.to_string());
    }
    if deleted.has_remote_records() && topic.tiering() == Tiering::Off {
        set.insert("remote.storage.enable".to_owned(), "true".to_owned());
    }
    if topic.config.check_key_index().is_err() {
        let unlimited = [("retention.ms", "-1"), ("retention.bytes", "-1")]
            .into_iter()
            .filter(|_| !topic.config.key_expiry_enable);
        set.extend(
            unlimited
                .chain([("unclean.leader.election.enable", "false")])
                .map(|(name, value)| (name.into(), value.into())),
        );
    }
    let config = topic.config.altered(&set, &BTreeSet::new()).map_err(invalid_config)?;
    Ok(Topic { config, ..topic })
}

/// The partition has no leader until its replicas have compared their logs. Some of `nodes` replace
/// the replicas of removed nodes.
fn restored_partition(
    image: &Image,
    old: &DeletedPartition,
    nodes: &[NodeId],
    index: usize,
) -> Partition {
    let spare = nodes.iter().cycle().skip(index % nodes.len().max(1)).take(nodes.len());
    let (complete, mut seen) = (image.complete_replicas(old), BTreeSet::new());
    let mut replicas: Vec<NodeId> = (complete.iter().chain(&old.replicas).chain(spare).copied())
        .filter(|node| image.brokers.contains_key(node) && seen.insert(*node))
        .take(old.replicas.len())
        .collect();
    replicas
        .sort_by_key(|node| old.replicas.iter().position(|it| it == node).unwrap_or(usize::MAX));
    let complete: Vec<_> = replicas.iter().copied().filter(|it| complete.contains(it)).collect();
    let (leader_epoch, is_lost) = (old.leader_epoch.next(), complete.is_empty());
    Partition {
        leader: None,
        isr: Vec::new(),
        elr: if is_lost { replicas.clone() } else { complete },
        leader_epoch,
        partition_epoch: PartitionEpoch(old.partition_epoch.0.saturating_add(1)),
        unclean_epoch: if is_lost { Some(leader_epoch) } else { old.unclean_epoch },
        ..first_state(image, replicas)
    }
}

pub(super) fn update(draft: &mut Draft, request: UpdateDeletedTopic) -> Result<Reply, ApiError> {
    use DeletionState::{Purged, Restorable, Restored};
    let UpdateDeletedTopic { id, offset, event } = request;
    let stale = || ApiError::new(R::InvalidUpdateVersion, "the deleted topic has changed");
    let all = draft.image().deleted.clone();
    let known = all.get(&id).filter(|it| it.offset == offset).ok_or_else(stale)?;
    let mut next = DeletedTopic::clone(known);
    match (event, known.state) {
        (DeletionEvent::Expired, Purged | Restorable) => forget(draft, id),
        (DeletionEvent::MarkersWritten, Restored) => next.markers.clear(),
        (DeletionEvent::PartitionsCompleted(partitions), Restored) => {
            draft.extend(
                partitions
                    .into_iter()
                    .map(|index| MarkersChanged::Written(PartitionId { topic: id, index })),
            );
            store(draft, next.clone(), Restored);
        }
        (DeletionEvent::TransactionEnded(marker), Restorable)
            if draft.image().feature_level >= FeatureLevel::LOSS_TRACKING =>
        {
            store_marker(draft, id, &marker)?
        }
        (DeletionEvent::LogsLost { node, partitions }, Restorable) => {
            for index in partitions {
                let partition = next.partitions.get_mut(index as usize).ok_or_else(stale)?;
                partition.complete.retain(|it| *it != node);
            }
        }
        (DeletionEvent::TransactionEnded(marker), Restorable)
            if !next.markers.contains(&marker) =>
        {
            let bytes: usize = all.values().flat_map(|it| &it.markers).map(|it| it.len()).sum();
            if bytes + marker.len() > MAX_MARKER_BYTES {
                return Err(too_many_markers());
            }
            next.markers.push(marker);
        }
        (DeletionEvent::TransactionEnded(_), Restorable) => {}
        _ => return Err(stale()),
    }
    if next != **known {
        store(draft, next, known.state);
    }
    Ok(Reply::DeletedTopicUpdated)
}

fn store_marker(draft: &mut Draft, topic: TopicId, encoded: &[u8]) -> Result<(), ApiError> {
    let mut request = WriteMarkerRequest::decode(encoded)
        .map_err(|error| ApiError::invalid(error.to_string()))?;
    let indexes = std::mem::take(&mut request.partitions).into_iter().flat_map(|it| it.partitions);
    let (image, marker) = (draft.image(), bytes::Bytes::from(request.encode_to_vec()));
    let mut partitions = BTreeSet::from_iter(indexes.map(|index| PartitionId { topic, index }));
    partitions.retain(|id| !image.markers_of(*id).rev().any(|stored| *stored == marker));
    if image.markers.len() + partitions.len() > MAX_MARKERS {
        return Err(too_many_markers());
    }
    let at = image.offset;
    draft.extend(partitions.into_iter().map(|partition| MarkersChanged::Stored {
        partition,
        at,
        marker: marker.clone(),
    }));
    Ok(())
}

fn too_many_markers() -> ApiError {
    ApiError::new(
        R::RecordTooLarge,
        "too many markers are stored: restore the topic, or delete it with --now",
    )
}

/// Records that a node's logs of deleted topics are no longer known to be complete.
pub(super) fn distrust_logs_of(draft: &mut Draft, node: NodeId) {
    for deleted in draft.image().clone().restorable() {
        let mut next = deleted.clone();
        next.partitions
            .iter_mut()
            .for_each(|partition| partition.complete.retain(|it| *it != node));
        if next != *deleted {
            store(draft, next, DeletionState::Restorable);
        }
    }
}

#[cfg(test)]
mod tests;
