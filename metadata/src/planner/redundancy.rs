//! The replication factors that topics should reach. Internal topics follow the others, or damaged
//! nodes could lose the offsets, transactions and jobs of a topic whose records survive them.

use crate::image::{Image, Topic};
use crate::records::FeatureLevel;
use ottla_proto::{AUDIT_TOPIC, COORDINATOR_TOPICS, SCHEMAS_TOPIC, is_internal_topic};

/// Default number of replicas, if there are as many nodes.
pub const DEFAULT_REPLICATION_FACTOR: u32 = 3;

/// What a topic needs to survive two damaged nodes.
pub(crate) const REPLICAS: u32 = 5;
pub(crate) const MIN_ISR: u32 = 3;

pub(crate) fn survives_two_nodes(image: &Image, topic: &Topic) -> bool {
    topic.config.min_insync_replicas >= MIN_ISR && image.fault_tolerance(topic) >= 2
}

/// An internal topic that sets its own `min.insync.replicas` is either done or managed by the operator.
pub(crate) fn managed_topics(image: &Image) -> impl Iterator<Item = &Topic> {
    COORDINATOR_TOPICS
        .into_iter()
        .chain([AUDIT_TOPIC, SCHEMAS_TOPIC])
        .filter_map(|name| image.topic_by_name(name).map(AsRef::as_ref))
        .filter(|topic: &&Topic| topic.config.options().min_insync_replicas.is_none())
}

/// An internal topic has fewer replicas than the default if it was created before all nodes had
/// registered. It keeps them if the other topics have fewer too, as in a cluster that is shrinking.
pub(crate) fn internal_factor(image: &Image) -> Option<usize> {
    let (nodes, default) = (image.brokers.len(), DEFAULT_REPLICATION_FACTOR as usize);
    if image.feature_level < FeatureLevel::SAFE_RECOVERY || nodes < default {
        return None;
    }
    let others = || {
        image
            .topics
            .values()
            .filter(|topic| !is_internal_topic(&topic.name) && topic.name != SCHEMAS_TOPIC)
    };
    if nodes >= REPLICAS as usize && others().any(|topic| survives_two_nodes(image, topic)) {
        return Some(REPLICAS as usize);
    }
    let mut partitions =
        others().filter_map(|topic| image.partitions_of(topic.id).next()).peekable();
    (partitions.peek().is_none() || partitions.any(|(_, it)| it.replication_factor() >= default))
        .then_some(default)
}
