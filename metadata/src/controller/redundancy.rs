//! Raises the redundancy of the topics that nodes create. Otherwise damaged nodes could lose
//! the offsets, transactions and jobs of a topic whose records survive them.

use super::command::{AlterTopicConfig, Command, Reassign};
use super::drain::MAX_DRAIN_MOVES;
use super::placement::replacement;
use super::topics::{DEFAULT_REPLICATION_FACTOR, candidates};
use crate::image::{Image, Partition, Topic};
use crate::records::FeatureLevel;
use ottla_proto::{
    AUDIT_TOPIC, GROUPS_TOPIC, NodeId, PartitionId, SHARES_TOPIC, TRANSACTIONS_TOPIC,
    is_internal_topic, v1,
};

const REPLICAS: u32 = 5;
const MIN_ISR: u32 = 3;

fn survives_two_nodes(image: &Image, topic: &Topic) -> bool {
    topic.config.min_insync_replicas >= MIN_ISR && image.fault_tolerance(topic) >= 2
}

fn min_isr_option(current: u32) -> (String, String) {
    ("min.insync.replicas".to_owned(), current.clamp(MIN_ISR, REPLICAS).to_string())
}

/// Makes a new topic survive two damaged nodes if `source`, whose records it will hold, does.
pub fn inherit_redundancy(image: &Image, source: &Topic, request: &mut v1::CreateTopicRequest) {
    if survives_two_nodes(image, source) && candidates(image).len() >= REPLICAS as usize {
        request.replication_factor = REPLICAS;
        request.configs.extend([min_isr_option(source.config.min_insync_replicas)]);
    }
}

/// The next step for each internal topic. One that sets its own `min.insync.replicas` is either
/// done or managed by the operator.
pub(super) fn next_steps(image: &Image) -> Vec<Command> {
    let Some(replicas) = target_replicas(image) else { return Vec::new() };
    [GROUPS_TOPIC, TRANSACTIONS_TOPIC, SHARES_TOPIC, AUDIT_TOPIC]
        .into_iter()
        .filter_map(|name| image.topic_by_name(name))
        .filter(|topic| topic.config.options().min_insync_replicas.is_none())
        .filter_map(|topic| next_step(image, topic, replicas))
        .collect()
}

/// An internal topic has fewer replicas than the default if it was created before all nodes had
/// registered. It keeps them if the other topics have fewer too, as in a cluster that is shrinking.
fn target_replicas(image: &Image) -> Option<usize> {
    let (nodes, default) = (image.brokers.len(), DEFAULT_REPLICATION_FACTOR as usize);
    if image.feature_level < FeatureLevel::SAFE_RECOVERY || nodes < default {
        return None;
    }
    let others = || image.topics.values().filter(|topic| !is_internal_topic(&topic.name));
    if nodes >= REPLICAS as usize && others().any(|topic| survives_two_nodes(image, topic)) {
        return Some(REPLICAS as usize);
    }
    let mut partitions =
        others().filter_map(|topic| image.partitions_of(topic.id).next()).peekable();
    (partitions.peek().is_none() || partitions.any(|(_, it)| it.replication_factor() >= default))
        .then_some(default)
}

fn next_step(image: &Image, topic: &Topic, replicas: usize) -> Option<Command> {
    let partitions = || image.partitions_of(topic.id);
    if partitions().any(|(_, partition)| partition.reassignment.is_some()) {
        return None;
    }
    // With fewer replicas in sync, a higher minimum could block writes.
    if replicas == REPLICAS as usize && partitions().all(|(_, it)| it.isr.len() >= replicas) {
        return Some(Command::AlterTopicConfig(AlterTopicConfig {
            name: topic.name.clone(),
            set: [min_isr_option(topic.config.min_insync_replicas)].into(),
            unset: [].into(),
            validate_only: false,
        }));
    }
    let partitions: Vec<_> = partitions()
        .filter(|(_, it)| it.leader.is_some() && it.replicas.len() < replicas)
        .filter_map(|(id, partition)| Some((id.index, widened(image, id, partition, replicas)?)))
        .take(MAX_DRAIN_MOVES)
        .collect();
    (!partitions.is_empty()).then(|| {
        Command::Reassign(Reassign { topic: topic.name.clone(), partitions, validate_only: false })
    })
}

/// The partition's replicas followed by new ones, or `None` if too few nodes are available.
fn widened(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    count: usize,
) -> Option<Vec<NodeId>> {
    if partition.replicas.iter().any(|node| image.draining.contains(node)) {
        return None;
    }
    let mut candidates = candidates(image);
    candidates.retain(|candidate| image.can_serve(candidate.node, id));
    let with_rack = |node| (node, image.brokers.get(&node).and_then(|it| it.rack.clone()));
    let mut replicas = Vec::from_iter(partition.replicas.iter().copied().map(with_rack));
    // Spreads the new replicas in a larger cluster.
    let rotation = |node: NodeId| node.0.wrapping_add(id.index.into()) as usize % candidates.len();
    while replicas.len() < count {
        replicas.push(with_rack(replacement(&candidates, &replicas, rotation)?));
    }
    Some(replicas.into_iter().map(|(node, _)| node).collect())
}
