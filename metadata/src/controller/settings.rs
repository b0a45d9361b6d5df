//! Dynamic configuration: options of the cluster (defaults of all nodes and topics) and of
//! single nodes.
//!
//! A change applies as a whole or not at all. The record contains *all* options that are set
//! on the cluster or the node, not the difference, so replay needs no rule for merging, and a
//! snapshot contains the same record.
//!
//! A changed default of `min.insync.replicas` or `durability` has the same effect on a topic's
//! eligible replicas as the option on the topic itself (`topics`). Defaults of topics have the
//! topics' option names, not Kafka's `log.…` names.

use super::draft::Draft;
use super::members::unknown;
use super::partitions::change_partitions_where;
use super::topics::{give_up_eligible, invalid_config};
use super::{AlterConfig, Reply, tiering};
use crate::image::{Image, Settings, Topic};
use crate::records::{
    ClientQuotas, ConfigChanged, ConfigError, ConfigResource, FeatureLevel, KEY_INDEX, NodeOptions,
    OPTION_NAMES, ignored_option, node_option, node_options, topic_option,
};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// Sets and unsets options. No record is written if nothing changes.
pub(super) fn alter(draft: &mut Draft, request: &AlterConfig) -> Result<Reply, ApiError> {
    let resource = request.resource;
    if let ConfigResource::Node(node) = resource
        && !draft.image().brokers.contains_key(&node)
    {
        return Err(unknown(node));
    }
    let before = draft.image().settings_of(resource);
    let after = altered(&before, request).map_err(invalid_config)?;
    // An older node would show these options, but not apply them.
    if needs_level_7(&after.nodes) && !needs_level_7(&before.nodes) {
        draft.image().require_level(FeatureLevel::KAFKA_PARITY)?;
    }
    if before.topics != after.topics {
        check_topics(draft.image(), &after)?;
    }
    if *before != after && !request.validate_only {
        write_down(draft, resource, after.clone());
    }
    Ok(Reply::ConfigAltered { options: after.set_options() })
}

fn needs_level_7(options: &NodeOptions) -> bool {
    options.auto_create_topics.is_some()
        || options.client_quotas.as_ref().is_some_and(ClientQuotas::has_user_patterns)
}

/// Deletes the options of a node that leaves: another node may get its id.
pub(super) fn forget_node(draft: &mut Draft, node: NodeId) {
    let resource = ConfigResource::Node(node);
    if draft.image().settings.contains_key(&resource) {
        write_down(draft, resource, Settings::default());
    }
}

fn write_down(draft: &mut Draft, resource: ConfigResource, settings: Settings) {
    let before = draft.image().topics.clone();
    let Settings { topics, nodes } = settings;
    draft.push(ConfigChanged { resource, topics, nodes });
    let mut changed: BTreeSet<TopicId> = BTreeSet::new();
    for (id, old) in &before {
        let new = draft.image().topics[id].config.clone();
        if new != old.config {
            changed.insert(*id);
            give_up_eligible(draft, *id, &old.config, &new);
            tiering::follow_change(draft, old);
        }
    }
    if !changed.is_empty() {
        change_partitions_where(draft, None, |partition, _| changed.contains(&partition.topic));
    }
}

fn altered(before: &Settings, request: &AlterConfig) -> Result<Settings, ConfigError> {
    let mut nodes = before.nodes.clone();
    let (mut set, mut unset) = (BTreeMap::new(), BTreeSet::new());
    for name in &request.unset {
        if request.set.contains_key(name) {
            return Err(ConfigError::SetAndUnset { name: name.clone() });
        }
        match owner(request.resource, name)? {
            Owner::Topics => drop(unset.insert(name.clone())),
            Owner::Nodes => nodes.unset(name)?,
        }
    }
    for (name, value) in &request.set {
        match owner(request.resource, name)? {
            Owner::Topics => drop(set.insert(name.clone(), value.clone())),
            Owner::Nodes => nodes.set(name, value)?,
        }
    }
    let topics = before.topics.altered(&set, &unset)?;
    topics.check_schema_defaults()?;
    if topics.key_index.is_enabled() {
        let expected = "false: enable the index on each topic that needs it".to_owned();
        return Err(ConfigError::BadValue {
            name: KEY_INDEX,
            value: topics.key_index.to_string(),
            expected,
        });
    }
    if topics.key_partitioner != Default::default() {
        let (value, expected) = (
            topics.key_partitioner.to_string(),
            "murmur2: set another partitioner on each topic that needs it".to_owned(),
        );
        return Err(ConfigError::BadValue {
            name: crate::records::KEY_PARTITIONER,
            value,
            expected,
        });
    }
    Ok(Settings { topics, nodes })
}

enum Owner {
    Topics,
    Nodes,
}

/// Which table the option belongs to, if the resource can have it.
fn owner(resource: ConfigResource, name: &str) -> Result<Owner, ConfigError> {
    if node_option(name).is_some() || NodeOptions::kafka_tuning(name).is_some() {
        return Ok(Owner::Nodes);
    }
    let of_topics = topic_option(name).or_else(|| ignored_option(name).map(|option| option.name));
    match (of_topics, resource) {
        (Some(_), ConfigResource::Cluster) => Ok(Owner::Topics),
        (Some(name), ConfigResource::Node(_)) => Err(ConfigError::OfTopics { name }),
        (None, _) => Err(unknown_option(resource, name)),
    }
}

fn unknown_option(resource: ConfigResource, name: &str) -> ConfigError {
    let nodes = node_options().filter(|option| option.dynamic).map(|option| option.name);
    let (what, topics) = match resource {
        ConfigResource::Cluster => ("cluster", OPTION_NAMES),
        ConfigResource::Node(_) => ("node", &[][..]),
    };
    let known = nodes.chain(topics.iter().copied()).collect();
    ConfigError::Unknown { what, name: name.to_owned(), known }
}

/// Refuses a default that contradicts an option set on a topic.
fn check_topics(image: &Image, settings: &Settings) -> Result<(), ApiError> {
    let defaults = settings.topics.options().clone().into();
    for topic in image.topics.values() {
        let config = topic.config.with_defaults(&defaults);
        if let Err(error) = config.check().and_then(|()| config.check_key_change(&topic.config)) {
            let message = format!("this default is invalid for topic `{}`: {error}", topic.name);
            return Err(ApiError::new(ErrorReason::InvalidConfig, message)
                .with("option", error.option())
                .with("topic", &topic.name));
        }
        tiering::check_change(image, topic, &Topic { config, ..Topic::clone(topic) })?;
    }
    Ok(())
}
