//! The moves that a failure or an operator makes necessary.
//!
//! A new node takes the position of the replica that it replaces, so the other preferred leaders stay.
//! The old replica remains assigned until the new one is in sync.

use super::model::{Model, Part};
use super::outages::Loss;
use super::redundancy::{internal_factor, managed_topics};
use super::types::{BlockedMove, Obstacle};
use super::usage::CROWDED;
use crate::records::{AutopilotMode, MoveReason};
use std::collections::BTreeSet;

/// Disks whose utilization differs by less count as equal, so that topics are spread too.
const UTILIZATION_STEP: f64 = 0.05;

type Outcome = Result<(), (Option<MoveReason>, Obstacle)>;

pub(super) fn plan(model: &mut Model<'_>) -> Vec<BlockedMove> {
    let image = model.inputs.image;
    let managed = BTreeSet::from_iter(managed_topics(image).map(|it| it.id));
    let internal = internal_factor(image).filter(|it| *it <= model.available_nodes().count());
    // The partitions with the fewest copies get the free space first.
    let mut order = Vec::from_iter(0..model.parts.len());
    order.sort_by_key(|it| model.parts[*it].state.isr.len());
    let mut blocked = Vec::new();
    for part in order {
        let Part { id, state, .. } = model.parts[part];
        if let Some(reason) = state.reassignment.as_ref().and_then(|it| it.reason)
            && is_obsolete(model, part, reason)
        {
            revert(model, part, reason);
            continue;
        }
        let internal =
            internal.filter(|it| managed.contains(&id.topic) && *it > state.target().len());
        let resized = image
            .placement
            .target_factor(id.topic)
            .or(internal)
            .map_or(Ok(()), |factor| resize(model, part, factor));
        if let Err((reason, obstacle)) =
            resized.and(replace_replicas(model, part)).and(check_running(model, part))
        {
            blocked.push(BlockedMove { partition: id, reason, obstacle });
        }
    }
    blocked
}

fn loss(model: &Model<'_>, part: usize, node: usize) -> Loss {
    let (image, id, owner) = (model.inputs.image, model.parts[part].id, &model.nodes[node]);
    let is_affected = || image.is_offline(owner.id, id) || image.lacks_space(owner.id, id);
    owner
        .loss
        .or(owner.disk_loss.filter(|_| is_affected()))
        .filter(|_| !model.is_in_sync(part, node))
}

/// Whether a copy in progress will not finish.
fn is_stuck(model: &Model<'_>, part: usize, node: usize) -> bool {
    let (Part { id, state, .. }, target) = (&model.parts[part], &model.nodes[node]);
    state.adding().contains(&target.id)
        && !model.is_in_sync(part, node)
        && (target.loss == Some(Ok(()))
            || model.disks[model.disk_of(part, node)].is_paused
            || model.inputs.image.is_offline(target.id, *id))
}

/// Whether a running move of the planner has lost its purpose.
fn is_obsolete(model: &Model<'_>, part: usize, reason: MoveReason) -> bool {
    let (Part { state, nodes, .. }, inputs) = (&model.parts[part], model.inputs);
    let removed = Vec::from_iter(state.removing().into_iter().filter_map(|it| model.index_of(it)));
    let is_unwanted = if reason.is_optional() {
        (inputs.mode != AutopilotMode::On && !inputs.is_rebalancing())
            || nodes.iter().any(|it| is_stuck(model, part, *it))
    } else {
        !removed.is_empty()
            && state.origin().len() == nodes.len()
            && reason != MoveReason::ReplicationFactor
            && removed.iter().all(|it| model.is_in_sync(part, *it) && !model.nodes[*it].is_leaving)
    };
    is_unwanted && can_revert(model, part)
}

/// A finished copy is dropped only if all of the original replicas are in sync.
fn can_revert(model: &Model<'_>, part: usize) -> bool {
    let state = model.parts[part].state;
    state.leader.is_some()
        && (state.origin().iter().all(|it| state.isr.contains(it))
            || state.isr.iter().chain(&state.elr).all(|it| state.origin().contains(it)))
}

fn revert(model: &mut Model<'_>, part: usize, reason: MoveReason) {
    let origin = model.parts[part].state.origin().iter().filter_map(|it| model.index_of(*it));
    model.assign(part, origin.collect(), reason);
    model.parts[part].is_movable = false;
}

fn resize(model: &mut Model<'_>, part: usize, factor: usize) -> Outcome {
    let (mut nodes, reason) = (model.parts[part].nodes.clone(), MoveReason::ReplicationFactor);
    if nodes.len() == factor {
        return Ok(());
    }
    check_source(model, part).map_err(|it| (Some(reason), it))?;
    while nodes.len() < factor {
        nodes.push(choose(model, part, &nodes).map_err(|it| (Some(reason), it))?);
    }
    while nodes.len() > factor {
        let surplus = (0..nodes.len()).max_by_key(|&slot| {
            let node = nodes[slot];
            let racks = model.racks(nodes.iter().copied().filter(|it| *it != node));
            (
                !model.is_in_sync(part, node),
                model.nodes[node].is_leaving,
                racks,
                slot > 0,
                load(model, part, node),
            )
        });
        nodes.remove(surplus.expect("more nodes than the factor"));
    }
    model.assign(part, nodes, reason);
    Ok(())
}

fn replace_replicas(model: &mut Model<'_>, part: usize) -> Outcome {
    let running = model.parts[part].state.reassignment.as_ref().and_then(|it| it.reason);
    let mut outcome = Ok(());
    for slot in 0..model.parts[part].nodes.len() {
        let node = model.parts[part].nodes[slot];
        let stuck = running.filter(|_| is_stuck(model, part, node));
        let (reason, permit) = match (stuck, loss(model, part, node)) {
            _ if model.nodes[node].is_leaving => (MoveReason::Drain, Ok(())),
            (Some(reason), _) => (reason.min(MoveReason::ReplicationFactor), Ok(())),
            (_, Some(permit)) if model.inputs.mode == AutopilotMode::On => {
                (MoveReason::Heal, permit)
            }
            _ => continue,
        };
        let kept = Vec::from_iter(model.parts[part].nodes.iter().copied().filter(|it| *it != node));
        match permit.and(check_source(model, part)).and_then(|()| choose(model, part, &kept)) {
            Ok(target) => model.replace(part, node, target, reason),
            // The unfinished copy takes space that clients may need.
            Err(obstacle @ Obstacle::NoSpace) if stuck.is_some() && can_revert(model, part) => {
                revert(model, part, reason);
                return Err((Some(reason), obstacle));
            }
            Err(obstacle) => outcome = outcome.and(Err((Some(reason), obstacle))),
        }
    }
    outcome
}

/// A reassignment ends only when all replicas of its target are in sync.
fn check_running(model: &Model<'_>, part: usize) -> Outcome {
    let Part { id, state, nodes, .. } = &model.parts[part];
    let Some(moving) = &state.reassignment else { return Ok(()) };
    let obstacle = nodes.iter().filter(|it| !model.is_in_sync(part, **it)).find_map(|&node| {
        let (image, owner) = (model.inputs.image, model.nodes[node].id);
        match image.can_serve(owner, *id) {
            true => (is_stuck(model, part, node) || image.lacks_space(owner, *id))
                .then_some(Obstacle::DiskFull(owner)),
            false => Some(Obstacle::NodeDown(owner)),
        }
    });
    obstacle
        .or(state.leader.is_none().then_some(Obstacle::NoLeader))
        .map_or(Ok(()), |it| Err((moving.reason, it)))
}

fn check_source(model: &Model<'_>, part: usize) -> Result<(), Obstacle> {
    let state = model.parts[part].state;
    let leader = state.leader.filter(|_| !state.recovering).and_then(|it| model.index_of(it));
    let leader = &model.nodes[leader.ok_or(Obstacle::NoLeader)?];
    if leader.awaits_report { Err(Obstacle::NoReport(leader.id)) } else { Ok(()) }
}

/// The best node for one more replica beside `kept`.
fn choose(model: &Model<'_>, part: usize, kept: &[usize]) -> Result<usize, Obstacle> {
    let (image, id) = (model.inputs.image, model.parts[part].id);
    let others = || {
        model
            .available_nodes()
            .filter(|it| !kept.contains(it) && !image.is_offline(model.nodes[*it].id, id))
    };
    let fitting = others().filter(|&it| {
        model.fits(part, it)
            && !is_stuck(model, part, it)
            && !image.lacks_space(model.nodes[it].id, id)
    });
    let best = fitting.min_by_key(|&node| {
        let shares_rack = kept.iter().any(|it| model.nodes[*it].rack == model.nodes[node].rack);
        let is_crowded =
            model.disks[model.disk_of(part, node)].utilization(model.parts[part].bytes) >= CROWDED;
        (!model.is_in_sync(part, node), shares_rack, is_crowded, load(model, part, node))
    });
    best.ok_or_else(|| match model.nodes.iter().find(|it| it.awaits_report) {
        Some(node) => Obstacle::NoReport(node.id),
        None if others().next().is_some() => Obstacle::NoSpace,
        None => Obstacle::NoNode,
    })
}

fn load(model: &Model<'_>, part: usize, node: usize) -> impl Ord + use<> {
    let utilization = model.disks[model.disk_of(part, node)].utilization(0.0) / UTILIZATION_STEP;
    let of_topic = model.topics[model.parts[part].topic].share(node).replicas;
    (utilization as u64, of_topic, model.nodes[node].parts.len(), model.tie_breaker(part, node))
}
