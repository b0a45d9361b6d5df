//! Raises `min.insync.replicas` of the topics that nodes create, once they have enough replicas.

use super::command::{AlterTopicConfig, Command};
use crate::image::{Image, Topic};
use crate::planner::initial::candidates;
use crate::planner::redundancy::{
    MIN_ISR, REPLICAS, internal_factor, managed_topics, survives_two_nodes,
};
use ottla_proto::v1;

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

pub(super) fn next_steps(image: &Image) -> Vec<Command> {
    if internal_factor(image) != Some(REPLICAS as usize) {
        return Vec::new();
    }
    // With fewer replicas in sync, a higher minimum could block writes.
    let ready = managed_topics(image).filter(|topic| {
        image
            .partitions_of(topic.id)
            .all(|(_, it)| it.reassignment.is_none() && it.isr.len() >= REPLICAS as usize)
    });
    let raise = |topic: &Topic| AlterTopicConfig {
        name: topic.name.clone(),
        set: [min_isr_option(topic.config.min_insync_replicas)].into(),
        unset: [].into(),
        validate_only: false,
    };
    ready.map(raise).map(Command::AlterTopicConfig).collect()
}
