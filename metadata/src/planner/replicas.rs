//! Optional moves of replicas.
//!
//! The goals rank racks, bytes, each topic's leaders, and replica counts in that order. No move
//! worsens a goal above its own, so a steady cluster reaches a state without moves.

use super::model::{MAX_STEPS, Model, Part};
use super::usage::{CROWDED, UNCROWDED};
use crate::records::MoveReason;
use std::cmp::Reverse;
use std::collections::BTreeSet;
use std::ops::Range;

/// Replicas leave a disk with this utilization without waiting for the cluster to settle.
const OVERFULL: f64 = 0.85;

/// The accepted difference between the utilization of two disks.
const TOLERANCE: f64 = 0.08;

/// The gain that justifies a move after which its target is fuller than its source.
const MIN_GAIN: f64 = 0.02;

/// The autopilot accepts this difference between two nodes' loads, as a part of the larger one.
const LOAD_TOLERANCE: f64 = 0.2;

pub(super) fn is_uneven(model: &Model<'_>, high: f64, low: f64) -> bool {
    high - low > if model.inputs.is_rebalancing() { 0.0 } else { LOAD_TOLERANCE * high }
}

/// Calls `step` for the pair with the highest and lowest load, until it has failed for every pair.
pub(super) fn level_out<S>(
    max_steps: usize,
    state: &mut S,
    mut items: Vec<usize>,
    load: impl Fn(&S, usize) -> f64,
    mut step: impl FnMut(&mut S, usize, usize) -> bool,
) {
    let mut exhausted = BTreeSet::new();
    for _ in 0..max_steps {
        items.sort_by(|a, b| load(state, *b).total_cmp(&load(state, *a)).then(a.cmp(b)));
        let mut pairs = items
            .iter()
            .enumerate()
            .flat_map(|(at, from)| items[at + 1..].iter().rev().map(|to| (*from, *to)));
        let Some(pair) =
            pairs.find(|&(from, to)| exhausted.insert((from, to)) && step(state, from, to))
        else {
            return;
        };
        exhausted.remove(&pair);
    }
}

fn available_disks(model: &Model<'_>) -> Vec<usize> {
    model.available_nodes().flat_map(|it| model.nodes[it].disks.clone()).collect()
}

/// The lowest and highest utilization.
pub(super) fn utilization_range(model: &Model<'_>) -> Range<f64> {
    let all = available_disks(model).into_iter().map(|it| model.disks[it].utilization(0.0));
    all.fold(f64::MAX..0.0, |range, it| range.start.min(it)..range.end.max(it))
}

/// The utilization of the source and the target after a move.
fn after(model: &Model<'_>, part: usize, from: usize, to: usize) -> (f64, f64) {
    let (bytes, disk) = (model.parts[part].bytes, |node| &model.disks[model.disk_of(part, node)]);
    (disk(from).utilization(-bytes), disk(to).utilization(bytes))
}

fn racks_after(model: &Model<'_>, part: usize, from: usize, to: usize) -> usize {
    model.racks(model.parts[part].nodes.iter().map(|&it| if it == from { to } else { it }))
}

fn can_move(model: &Model<'_>, part: usize, from: usize, to: usize) -> bool {
    let Part { state, nodes, is_movable, .. } = &model.parts[part];
    *is_movable && !nodes.contains(&to)
        // A running move is neither undone nor forwarded.
        && (state.reassignment.is_none() || !(state.adding().contains(&model.nodes[from].id) || state.replicas.contains(&model.nodes[to].id)))
        && model.nodes[to].disk_loss.is_none()
        && racks_after(model, part, from, to) >= model.racks(nodes.iter().copied())
        && model.fits(part, to)
        && after(model, part, from, to).1 < CROWDED
}

/// Whether a move is possible, and stays well clear of what `balance_bytes` would reverse.
pub(super) fn keeps_bytes_even(
    model: &Model<'_>,
    range: &Range<f64>,
    part: usize,
    from: usize,
    to: usize,
) -> bool {
    can_move(model, part, from, to) && {
        let (source, target) = after(model, part, from, to);
        let is_within =
            target <= range.start + TOLERANCE / 2.0 && source >= range.end - TOLERANCE / 2.0;
        target < UNCROWDED && (target <= source || is_within || model.parts[part].bytes == 0.0)
    }
}

fn keeps_leaders_even(model: &Model<'_>, part: usize, from: usize, to: usize) -> bool {
    let topic = &model.topics[model.parts[part].topic];
    model.parts[part].nodes[0] != from || topic.share(to).leaders < topic.share(from).leaders
}

/// Prefers the topic that is spread most unevenly, because its partitions grow alike.
fn preference(model: &Model<'_>, part: usize, from: usize, to: usize) -> impl Ord + use<> {
    let Part { topic, reason, state, .. } = model.parts[part];
    let surplus = model.topics[topic].share(from).replicas - model.topics[topic].share(to).replicas;
    (surplus, reason.is_none() && state.reassignment.is_none(), model.tie_breaker(part, to))
}

pub(super) fn spread_over_racks(model: &mut Model<'_>) {
    let nodes = Vec::from_iter(model.available_nodes());
    let (racks, mut steps) = (model.racks(nodes.iter().copied()), 0);
    for part in 0..model.parts.len() {
        while steps < MAX_STEPS {
            let replicas = &model.parts[part].nodes;
            let spread = model.racks(replicas.iter().copied());
            if spread >= racks.min(replicas.len()) {
                break;
            }
            let pairs = replicas.iter().flat_map(|from| nodes.iter().map(|to| (*from, *to)));
            let best = pairs
                .filter(|&(from, to)| {
                    can_move(model, part, from, to) && racks_after(model, part, from, to) > spread
                })
                .min_by_key(|&(from, to)| {
                    (model.nodes[to].parts.len(), Reverse(model.nodes[from].parts.len()))
                });
            let Some((from, to)) = best else { break };
            model.replace(part, from, to, MoveReason::Rack);
            steps += 1;
        }
    }
}

/// Fills new nodes even while all disks are almost empty.
pub(super) fn balance_counts(model: &mut Model<'_>) {
    let count = |model: &Model<'_>, node: usize| model.nodes[node].parts.len() as f64;
    level_out(
        model.scan_steps(),
        model,
        model.available_nodes().collect(),
        count,
        |model, from, to| {
            let (high, low) = (count(model, from), count(model, to));
            if high - low < 2.0 || !is_uneven(model, high, low) {
                return false;
            }
            let range = utilization_range(model);
            let best = model.nodes[from]
                .parts
                .iter()
                .copied()
                .filter(|&it| {
                    keeps_bytes_even(model, &range, it, from, to)
                        && keeps_leaders_even(model, it, from, to)
                })
                .max_by_key(|&it| preference(model, it, from, to));
            best.map(|part| model.replace(part, from, to, MoveReason::Balance)).is_some()
        },
    );
}

pub(super) fn relieve_disks(model: &mut Model<'_>) {
    move_bytes(model, OVERFULL, MoveReason::Space);
}

pub(super) fn balance_bytes(model: &mut Model<'_>) {
    move_bytes(model, 0.0, MoveReason::Balance);
}

/// Moves replicas off the disks whose utilization is at least `floor`.
fn move_bytes(model: &mut Model<'_>, floor: f64, reason: MoveReason) {
    let utilization = |model: &Model<'_>, disk: usize| model.disks[disk].utilization(0.0);
    let disks = available_disks(model);
    let totals = disks
        .iter()
        .map(|it| &model.disks[*it])
        .fold((0.0, 0.0), |sum, it| (sum.0 + it.assigned, sum.1 + it.capacity));
    let mean = totals.0 / totals.1;
    level_out(model.scan_steps(), model, disks, utilization, |model, source, target| {
        let (high, low) = (utilization(model, source), utilization(model, target));
        let (from, to) = (model.disks[source].node, model.disks[target].node);
        if high < floor || high - low <= TOLERANCE || model.emptiest_disk(to) != target {
            return false;
        }
        // Small replicas cannot make up for one that is too large to move.
        let min_bytes = model.disks[source].assigned / model.nodes[from].parts.len() as f64 / 10.0;
        let candidates = model.nodes[from].parts.iter().copied().filter(|&it| {
            model.parts[it].bytes > min_bytes
                && model.parts[it].disks.contains(&source)
                && can_move(model, it, from, to)
        });
        let best = candidates
            .map(|it| (it, after(model, it, from, to)))
            .filter(|&(_, (source, target))| {
                reason == MoveReason::Space
                    || target <= source
                    || (target < high - MIN_GAIN && source > low + MIN_GAIN)
            })
            .max_by_key(|&(it, (source, target))| {
                let overshoot = ((target - mean).max(mean - source) / MIN_GAIN) as u64;
                (
                    Reverse(overshoot),
                    keeps_leaders_even(model, it, from, to),
                    preference(model, it, from, to),
                )
            });
        best.map(|(part, _)| model.replace(part, from, to, reason)).is_some()
    });
}
