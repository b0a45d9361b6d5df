//! Replicas of partitions that somebody has chosen, instead of having them placed.

use super::draft::Draft;
use crate::image::{Image, Topic};
use crate::records::{FeatureLevel, TopicConfig};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// The replicas of partitions, by index.
pub type Chosen = Vec<(u32, Vec<NodeId>)>;

/// The replicas of a topic's partitions from `first` on, in order. `replicas`: how many the
/// partitions before them have.
pub(super) fn chosen(
    image: &Image,
    topic: &Topic,
    first: u32,
    replicas: Option<usize>,
    given: &Chosen,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let by_index: BTreeMap<u32, &Vec<NodeId>> =
        given.iter().map(|(index, nodes)| (*index, nodes)).collect();
    let is_each_once = by_index.len() == given.len();
    if !is_each_once || !by_index.keys().copied().eq(first..topic.partitions) {
        let new = topic.partitions - first;
        let message = format!(
            "each of the {new} new partitions, starting at {first}, needs exactly one assignment"
        );
        return Err(invalid(message));
    }
    let factor = replicas.or_else(|| Some(by_index.values().next()?.len()));
    for (index, nodes) in &by_index {
        let name = format!("{}-{index}", topic.name);
        check_target(image, topic, &name, nodes)?;
        if factor.is_some_and(|factor| factor != nodes.len()) {
            let (factor, got) = (factor.unwrap_or_default(), nodes.len());
            return Err(invalid(format!(
                "{name} has {got} replicas, but the other partitions have {factor}"
            )));
        }
        if let Some(node) = nodes.iter().find(|node| image.draining.contains(*node)) {
            return Err(invalid(format!("node {node} is being drained and cannot host {name}")));
        }
        if !nodes.iter().any(|node| image.is_active(*node)) {
            return Err(invalid(format!(
                "no replica of {name} is on an active node, so it would have no leader"
            )));
        }
    }
    Ok(by_index.into_values().cloned().collect())
}

/// Keeps the autopilot from balancing these partitions.
pub(super) fn pin(draft: &mut Draft, topic: TopicId, chosen: &Chosen) {
    if draft.image().feature_level >= FeatureLevel::AUTOPILOT {
        draft.extend(
            draft
                .image()
                .placement
                .edit_topic(topic, |it| it.pinned.extend(chosen.iter().map(|(index, _)| index))),
        );
    }
}

pub(super) fn invalid(message: String) -> ApiError {
    ApiError::new(ErrorReason::InvalidReplicaAssignment, message)
}

pub(super) fn check_target(
    image: &Image,
    topic: &Topic,
    name: &str,
    to: &[NodeId],
) -> Result<(), ApiError> {
    let distinct: BTreeSet<NodeId> = to.iter().copied().collect();
    if to.is_empty() {
        return Err(invalid(format!("{name} needs at least one replica")));
    }
    if distinct.len() != to.len() {
        return Err(invalid(format!("{name} cannot have two replicas on one node")));
    }
    if let Some(node) = to.iter().find(|node| !image.brokers.contains_key(*node)) {
        let known: Vec<String> = image.brokers.keys().map(NodeId::to_string).collect();
        let known = known.join(", ");
        return Err(invalid(format!("unknown node {node} for {name}; known nodes: {known}")));
    }
    check_min_isr(&topic.config, to.len())
}

/// Refuses an explicit `min.insync.replicas` above the number of replicas. The default is
/// lowered instead.
pub(super) fn check_min_isr(
    config: &TopicConfig,
    replication_factor: usize,
) -> Result<(), ApiError> {
    match config.options().min_insync_replicas {
        Some(min) if min as usize > replication_factor => {
            let message = format!(
                "min.insync.replicas of {min} can never be reached with a replication factor of \
                 {replication_factor}"
            );
            Err(ApiError::new(ErrorReason::InvalidConfig, message)
                .with("option", "min.insync.replicas"))
        }
        _ => Ok(()),
    }
}
