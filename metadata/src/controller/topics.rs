//! Creates topics, and changes their options.

use super::chosen::{check_min_isr, chosen, pin};
use super::draft::Draft;
use super::partitions::{
    PartitionTarget, change_partitions_where, forget_eligible_of, partition_change,
};
use super::{AlterTopicConfig, CreateTopic, PlannedTopic, Reply, tiering};
use crate::image::{Image, Partition, Topic, partition_creation};
use crate::planner::initial::{Candidate, candidates, place};
use crate::planner::redundancy::DEFAULT_REPLICATION_FACTOR;
use crate::records::{
    ConfigError, DEFAULT_PARTITIONS, KEY_INDEX, KeyIndex, MAX_PARTITIONS_PER_TOPIC, TopicConfig,
    TopicConfigChanged,
};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{
    AUDIT_TOPIC, ApiError, COORDINATOR_TOPICS, LeaderEpoch, MetadataOffset, NodeId, PartitionEpoch,
    PartitionId, SCHEMAS_TOPIC, TopicId, is_internal_topic,
};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Longest topic name, in bytes, as in Kafka: with a partition number it still fits into a
/// file name.
pub const MAX_TOPIC_NAME_BYTES: usize = 249;

/// The default number of partitions of the coordinators' topics. Each has a coordinator, spread over
/// the nodes, with its own syncs.
const COORDINATORS: u32 = 16;

/// Their options that cannot be changed.
const FIXED: [(&str, &str); 2] = [("cleanup.policy", "compact"), ("durability", "disk")];

/// Checks a name for a topic of a user.
///
/// # Errors
/// INVALID_TOPIC_NAME, with the reason.
pub fn check_topic_name(name: &str) -> Result<(), ApiError> {
    let legal = |c: char| c.is_ascii_alphanumeric() || matches!(c, '.' | '_' | '-');
    let problem = if name.is_empty() {
        "is empty".to_owned()
    } else if name.len() > MAX_TOPIC_NAME_BYTES {
        format!("has {} bytes, more than {MAX_TOPIC_NAME_BYTES}", name.len())
    } else if name == "." || name == ".." {
        format!("must not be `{name}`")
    } else if let Some(c) = name.chars().find(|&c| !legal(c)) {
        format!(
            "contains the character {c:?}; only ASCII letters, digits, `.`, `_` and `-` are \
             allowed"
        )
    } else if is_internal_topic(name) {
        format!("`{name}` is reserved for internal topics")
    } else {
        return Ok(());
    };
    Err(ApiError::new(ErrorReason::InvalidTopicName, format!("the topic name {problem}")))
}

pub(super) fn create(draft: &mut Draft, request: &CreateTopic) -> Result<Reply, ApiError> {
    let planned = plan_topic(draft.image(), request)?;
    if !request.validate_only {
        write_down(draft, &planned);
        pin(draft, planned.topic.id, &request.assignments);
    }
    Ok(Reply::TopicCreated(planned))
}

/// Sets and unsets options. No record is written if nothing changes. If the change allows
/// unclean elections, they are held at once.
pub(super) fn alter_config(
    draft: &mut Draft,
    request: &AlterTopicConfig,
) -> Result<Reply, ApiError> {
    let (name, image) = (&request.name, draft.image());
    let topic = image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
    let asked = || request.set.keys().chain(&request.unset);
    if COORDINATOR_TOPICS.contains(&name.as_str())
        && let Some(fixed) = asked().find(|option| FIXED.iter().any(|(f, _)| f == option))
    {
        let message =
            format!("`{fixed}` of `{name}` cannot be changed: coordinator state depends on it");
        return Err(ApiError::new(ErrorReason::InvalidConfig, message).with("option", fixed));
    }
    let config = topic.config.altered(&request.set, &request.unset).map_err(invalid_config)?;
    // Mirrors and restores set these options again.
    if name == SCHEMAS_TOPIC
        && let Some((fixed, _)) = FIXED
            .iter()
            .find(|(option, value)| config.set_options().get(*option).is_none_or(|it| it != value))
    {
        let message =
            format!("`{fixed}` of `{name}` cannot be changed: the schema registry depends on it");
        return Err(ApiError::new(ErrorReason::InvalidConfig, message).with("option", fixed));
    }
    let key_index = topic.config.key_index.after(config.key_index, topic.partitions);
    let config = config.with_key_index(key_index);
    check_key_index(name, &topic.config, &config)?;
    let partitions: Vec<Partition> =
        image.partitions_of(topic.id).map(|(_, partition)| Partition::clone(partition)).collect();
    if config.options().min_insync_replicas != topic.config.options().min_insync_replicas {
        let fewest = partitions
            .iter()
            .map(|partition| partition.target().len())
            .chain(image.placement.target_factor(topic.id))
            .min();
        check_min_isr(&config, fewest.unwrap_or(0))?;
    }
    let planned =
        PlannedTopic { topic: Topic { config: config.clone(), ..Topic::clone(topic) }, partitions };
    tiering::check_change(image, topic, &planned.topic)?;
    if config != topic.config && !request.validate_only {
        let (id, old) = (topic.id, Arc::clone(topic));
        draft.push(TopicConfigChanged { id, config: config.clone() });
        give_up_eligible(draft, id, &old.config, &config);
        tiering::follow_change(draft, &old);
        change_partitions_where(draft, None, |partition, _| partition.topic == id);
    }
    Ok(Reply::TopicConfigAltered(planned))
}

fn check_key_index(name: &str, old: &TopicConfig, config: &TopicConfig) -> Result<(), ApiError> {
    if config.key_index.is_enabled() && is_internal_topic(name) {
        let message = format!("`{name}` is internal, and cannot have a key index");
        return Err(ApiError::new(ErrorReason::InvalidConfig, message).with("option", KEY_INDEX));
    }
    config.check_key_change(old).map_err(invalid_config)
}

/// Clears the ELR after a change of `min.insync.replicas`, which changes what could be
/// committed beside an ISR. Not where there is no leader (`forget_eligible_of`). A change of
/// `durability` does not clear it: what restarts can lose is decided by `Loss`.
pub(super) fn give_up_eligible(
    draft: &mut Draft,
    id: TopicId,
    old: &TopicConfig,
    new: &TopicConfig,
) {
    if old.min_insync_replicas != new.min_insync_replicas {
        forget_eligible_of(draft, id);
    }
}

/// A partition of a topic, by its index.
pub(super) fn partition_of(
    image: &Image,
    topic: &Topic,
    index: u32,
) -> Result<(PartitionId, Arc<Partition>), ApiError> {
    let found = image.partition(topic.id, index).ok_or_else(|| {
        let message = format!(
            "topic `{}` has {} partitions; partition {index} does not exist",
            topic.name, topic.partitions
        );
        ApiError::new(ErrorReason::UnknownPartition, message)
    })?;
    Ok((PartitionId { topic: topic.id, index }, Arc::clone(found)))
}

/// The error for a topic name that does not exist.
#[must_use]
pub fn unknown_topic(name: &str) -> ApiError {
    ApiError::new(ErrorReason::UnknownTopic, format!("topic `{name}` does not exist"))
}

#[expect(clippy::needless_pass_by_value, reason = "for map_err")]
pub(super) fn invalid_config(error: ConfigError) -> ApiError {
    ApiError::new(ErrorReason::InvalidConfig, error.to_string()).with("option", error.option())
}

/// Checks the request and places the replicas.
///
/// # Errors
/// The topic exists, or the request is invalid.
pub fn plan_topic(image: &Image, request: &CreateTopic) -> Result<PlannedTopic, ApiError> {
    let is_of_coordinators = COORDINATOR_TOPICS.contains(&request.name.as_str());
    if !is_of_coordinators && request.name != AUDIT_TOPIC {
        check_topic_name(&request.name)?;
    }
    if image.topic_ids.contains_key(&request.name) {
        let message = format!("topic `{}` already exists", request.name);
        return Err(ApiError::new(ErrorReason::TopicAlreadyExists, message));
    }
    if image.retains(request.topic_id) {
        let message = format!("topic id {} is already in use", request.topic_id);
        return Err(ApiError::invalid(message));
    }
    let places = u32::try_from(request.assignments.len()).unwrap_or(u32::MAX);
    let partitions = match request.partitions {
        _ if request.name == SCHEMAS_TOPIC => 1,
        0 if is_of_coordinators => COORDINATORS,
        0 => partition_count(places)?,
        asked => partition_count(asked)?,
    };
    let none = TopicConfig::default().with_defaults(&image.topic_defaults());
    let mut configs = request.configs.clone();
    if is_of_coordinators || request.name == SCHEMAS_TOPIC {
        // Otherwise their state could expire, or be lost when all nodes lose power.
        configs.extend(FIXED.map(|(option, value)| (option.to_owned(), value.to_owned())));
    }
    let config = none.altered(&configs, &BTreeSet::new()).map_err(invalid_config)?;
    // A new topic has no records to check, unless they are about to be copied.
    let is_unchecked = config.key_index == KeyIndex::Checking && partitions > 1;
    let config = if is_unchecked || !config.key_index.is_enabled() {
        config
    } else {
        config.with_key_index(KeyIndex::On)
    };
    check_key_index(&request.name, &none, &config)?;
    let (id, name) = (request.topic_id, request.name.clone());
    let topic =
        Topic { id, name, partitions, config, memory_until: MetadataOffset(0), renamed: None };
    let assignments = match &request.assignments {
        given if !given.is_empty() => chosen(image, &topic, 0, None, given)?,
        _ => {
            let candidates = candidates(image);
            let factor = replication_factor(request.replication_factor, &candidates)?;
            check_min_isr(&topic.config, factor)?;
            place(&candidates, partitions, factor, request.placement_seed)
        }
    };
    Ok(PlannedTopic {
        topic,
        partitions: assignments.into_iter().map(|replicas| first_state(image, replicas)).collect(),
    })
}

fn partition_count(asked: u32) -> Result<u32, ApiError> {
    match asked {
        0 => Ok(DEFAULT_PARTITIONS),
        1..=MAX_PARTITIONS_PER_TOPIC => Ok(asked),
        _ => {
            let message = format!(
                "a topic must have 1 to {MAX_PARTITIONS_PER_TOPIC} partitions, not {asked}"
            );
            Err(ApiError::new(ErrorReason::InvalidPartitions, message))
        }
    }
}

/// The replication factor to use. Every registered broker that takes replicas counts, as in
/// Kafka, even a fenced one: a node that is down for a moment should not prevent new topics.
/// At least one must be active, so that there is a leader.
pub(super) fn replication_factor(asked: u32, candidates: &[Candidate]) -> Result<usize, ApiError> {
    if !candidates.iter().any(|candidate| candidate.active) {
        let message = format!(
            "none of the {} eligible nodes is active: the topic would have no leader",
            candidates.len()
        );
        return Err(ApiError::new(ErrorReason::LeaderNotAvailable, message));
    }
    let asked = match asked {
        0 => return Ok(candidates.len().min(DEFAULT_REPLICATION_FACTOR as usize)),
        asked => usize::try_from(asked).unwrap_or(usize::MAX),
    };
    if asked > candidates.len() {
        let message = format!(
            "replication factor {asked} exceeds the number of eligible nodes ({})",
            candidates.len()
        );
        return Err(ApiError::new(ErrorReason::InvalidReplicationFactor, message)
            .with("nodes", candidates.len()));
    }
    Ok(asked)
}

/// The initial state. All active replicas are in sync, because there are no records yet.
pub(super) fn first_state(image: &Image, replicas: Vec<NodeId>) -> Partition {
    let isr: Vec<NodeId> = replicas.iter().copied().filter(|&node| image.is_active(node)).collect();
    Partition {
        leader: isr
            .iter()
            .copied()
            .min_by_key(|node| image.placement.pressure(*node).is_some_and(|it| it.is_full)),
        isr,
        elr: Vec::new(),
        last_known_elr: Vec::new(),
        last_leader: None,
        recovering: false,
        unclean_epoch: None,
        replicas,
        reassignment: None,
        leader_epoch: LeaderEpoch(0),
        partition_epoch: PartitionEpoch(0),
    }
}

fn write_down(draft: &mut Draft, planned: &PlannedTopic) {
    let topic = &planned.topic;
    draft.push(topic.clone());
    create_partitions(draft, topic.id, 0, &planned.partitions);
}

/// Writes the records of new partitions, starting with index `from`.
pub(super) fn create_partitions(
    draft: &mut Draft,
    topic: TopicId,
    from: u32,
    partitions: &[Partition],
) {
    for (index, partition) in (from..).zip(partitions) {
        let id = PartitionId { topic, index };
        draft.push(partition_creation(id, partition));
        if partition.isr.iter().any(|node| draft.image().lacks_space(*node, id)) {
            draft.extend(partition_change(
                draft.image(),
                id,
                partition,
                &PartitionTarget::none(partition),
            ));
        }
    }
}
