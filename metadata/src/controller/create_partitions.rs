//! Adds partitions to a topic. A topic cannot shrink: its records would need other offsets.
//!
//! The partition of a key depends on the number of partitions, so keys move. The operator has
//! to consider that.

use super::chosen::{chosen, pin};
use super::draft::Draft;
use super::topics::{create_partitions, first_state, replication_factor, unknown_topic};
use super::{CreatePartitions, PlannedTopic, Reply};
use crate::image::{Image, Partition, Topic};
use crate::planner::initial::{candidates, place};
use crate::records::{MAX_PARTITIONS_PER_TOPIC, TopicGrown};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId, is_internal_topic};

pub(super) fn create(draft: &mut Draft, request: &CreatePartitions) -> Result<Reply, ApiError> {
    let (name, image) = (&request.name, draft.image());
    let topic = image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
    let (id, before) = (topic.id, topic.partitions);
    check(topic, request.partitions)?;
    let mut partitions: Vec<Partition> =
        image.partitions_of(id).map(|(_, partition)| Partition::clone(partition)).collect();
    let topic = Topic { partitions: request.partitions, ..Topic::clone(topic) };
    if request.partitions > before || !request.assignments.is_empty() {
        let replicas = partitions.first().map_or(1, |first| first.target().len());
        let places = match &request.assignments {
            given if !given.is_empty() => chosen(image, &topic, before, Some(replicas), given)?,
            _ => place_more(image, replicas, request.partitions - before, request)?,
        };
        partitions.extend(places.into_iter().map(|replicas| first_state(image, replicas)));
    }
    let added = request.partitions - before;
    if added > 0 && !request.validate_only {
        draft.push(TopicGrown { id, partitions: request.partitions });
        create_partitions(draft, id, before, &partitions[before as usize..]);
        pin(draft, id, &request.assignments);
    }
    Ok(Reply::PartitionsCreated { planned: PlannedTopic { topic, partitions }, added })
}

fn check(topic: &Topic, asked: u32) -> Result<(), ApiError> {
    let (name, has) = (&topic.name, topic.partitions);
    if is_internal_topic(name) || name == ottla_proto::SCHEMAS_TOPIC {
        let message = format!(
            "`{name}` is an internal topic: its partition count determines where records are \
             stored"
        );
        return Err(ApiError::new(ErrorReason::InvalidTopicName, message));
    }
    let problem = if asked < has {
        format!("topic `{name}` has {has} partitions and can only grow, not shrink to {asked}")
    } else if asked > has && topic.config.key_index.is_enabled() {
        format!(
            "topic `{name}` has a key index, and more partitions would split the history of its keys: copy it to a new topic"
        )
    } else if asked > MAX_PARTITIONS_PER_TOPIC {
        format!("a topic must have 1 to {MAX_PARTITIONS_PER_TOPIC} partitions, not {asked}")
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorReason::InvalidPartitions, problem).with("partitions", has))
}

/// Places new partitions.
fn place_more(
    image: &Image,
    replicas: usize,
    more: u32,
    request: &CreatePartitions,
) -> Result<Vec<Vec<NodeId>>, ApiError> {
    let candidates = candidates(image);
    let factor = replication_factor(u32::try_from(replicas).unwrap_or(u32::MAX), &candidates)?;
    Ok(place(&candidates, more, factor, request.placement_seed))
}
