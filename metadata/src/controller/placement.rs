//! Stores the planner's targets, and starts its moves as ordinary reassignments.

use super::assignment::Assignment;
use super::balance::go_home;
use super::brokers::current_broker;
use super::chosen::check_min_isr;
use super::draft::Draft;
use super::members::unknown;
use super::partitions::change_partitions_of;
use super::placement_command::{AlterAutopilot, PlacementCommand};
use super::reassign::move_one;
use super::topics::{replication_factor, unknown_topic};
use crate::image::Image;
use crate::planner::initial::candidates;
use crate::planner::{Move, outages};
use crate::records::{FeatureLevel, MAX_NODE_MS, MoveReason, PlacementChanged};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId};
use std::collections::BTreeSet;

pub(super) fn run(draft: &mut Draft, command: &PlacementCommand) -> Result<(), ApiError> {
    let image = &draft.image().clone();
    let placement = &image.placement;
    match command {
        PlacementCommand::Configure(request) => draft.extend(configure(image, request)?),
        PlacementCommand::SetReplicationFactor { topic, factor } => {
            let topic = image.topic_by_name(topic).ok_or_else(|| unknown_topic(topic))?;
            if *factor == 0 {
                return Err(ApiError::new(
                    ErrorReason::InvalidReplicationFactor,
                    "a partition needs at least one replica",
                ));
            }
            check_min_isr(&topic.config, replication_factor(*factor, &candidates(image))?)?;
            draft
                .extend(placement.edit_topic(topic.id, |it| it.replication_factor = Some(*factor)));
        }
        PlacementCommand::StartRebalance { without } => {
            check_rebalance(image, without)?;
            draft.extend(placement.edit_cluster(|it| it.rebalance = Some(without.clone())));
        }
        PlacementCommand::ReportPressure { node_id, broker_epoch, pressure } => {
            current_broker(image, *node_id, *broker_epoch)?;
            draft.extend(placement.edit_node(*node_id, |it| it.pressure = pressure.clone()));
            change_partitions_of(draft, *node_id, None);
        }
        PlacementCommand::Observe { now_ms } => draft.extend(observations(image, *now_ms)),
        PlacementCommand::StartMoves(moves) => moves.iter().for_each(|it| start(draft, it)),
    }
    Ok(())
}

/// The image after a command, whatever the feature level allows.
pub(crate) fn preview(image: &Image, command: &PlacementCommand) -> Result<Image, ApiError> {
    let mut draft = Draft::on(image);
    run(&mut draft, command).map(|()| draft.finish().1)
}

fn configure(image: &Image, request: &AlterAutopilot) -> Result<Vec<PlacementChanged>, ApiError> {
    if request
        .heal_after_ms
        .iter()
        .chain(&request.balance_after_ms)
        .any(|it| !(1000..=MAX_NODE_MS).contains(it))
    {
        return Err(ApiError::invalid(
            "the delays of healing and balancing must be between a second and a year",
        ));
    }
    let mut records = Vec::from_iter(image.placement.edit_cluster(|it| {
        it.rebalance.take_if(|_| request.ends_rebalance);
        it.mode = request.mode.unwrap_or(it.mode);
        it.heal_after_ms = request.heal_after_ms.unwrap_or(it.heal_after_ms);
        it.balance_after_ms = request.balance_after_ms.unwrap_or(it.balance_after_ms);
    }));
    if let Some((node, until_ms)) = request.maintenance {
        image.brokers.get(&node).ok_or_else(|| unknown(node))?;
        records.extend(image.placement.edit_node(node, |it| it.maintenance_until_ms = until_ms));
    }
    if let Some(name) = &request.unpin_topic {
        let topic = image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
        records.extend(image.placement.edit_topic(topic.id, |it| it.pinned.clear()));
    }
    Ok(records)
}

fn check_rebalance(image: &Image, without: &BTreeSet<NodeId>) -> Result<(), ApiError> {
    if let Some(node) = without.iter().find(|it| !image.brokers.contains_key(*it)) {
        return Err(unknown(*node));
    }
    match candidates(image).iter().find(|it| !it.active && !without.contains(&it.node)) {
        Some(down) => Err(ApiError::invalid(format!(
            "node {0} is unavailable: restart it, or move its replicas elsewhere with `ottla cluster rebalance --without {0}`",
            down.node
        ))),
        None => Ok(()),
    }
}

/// The records for outages that have started or ended, and for replication factors that are reached.
pub(crate) fn observations(image: &Image, now_ms: i64) -> Vec<PlacementChanged> {
    if image.feature_level < FeatureLevel::AUTOPILOT {
        return Vec::new();
    }
    let placement = &image.placement;
    let nodes = image.brokers.keys().filter_map(|&node| {
        placement.edit_node(node, |it| it.outage = outages::current(image, node, now_ms))
    });
    let topics = placement.topics.keys().filter_map(|&topic| {
        let factor = placement.target_factor(topic)?;
        let is_reached = image
            .partitions_of(topic)
            .all(|(_, it)| it.reassignment.is_none() && it.replicas.len() == factor);
        (is_reached && !image.is_restorable(topic))
            .then(|| placement.edit_topic(topic, |it| it.replication_factor = None))?
    });
    nodes.chain(topics).collect()
}

fn start(draft: &mut Draft, planned: &Move) {
    let (image, id) = (&draft.image().clone(), planned.partition);
    let Some(partition) =
        image.partitions.get(&id).filter(|it| it.partition_epoch == planned.epoch)
    else {
        return;
    };
    let mut added = planned.to.iter().filter(|it| !partition.replicas.contains(it));
    if added.any(|it| !image.is_active(*it) || image.draining.contains(it)) {
        return;
    }
    let reason = planned.reason.filter(|_| image.feature_level >= FeatureLevel::AUTOPILOT);
    if move_one(draft, id, &Assignment::on_the_way(partition, &planned.to, reason))
        && planned.reason.is_some_and(MoveReason::is_optional)
    {
        // Only a requested rebalance moves a pinned partition, and it replaces the earlier choice.
        draft.extend(image.placement.edit_topic(id.topic, |it| _ = it.pinned.remove(&id.index)));
        draft.extend(go_home(draft.image(), id, &draft.image().partitions[&id]));
    }
}
