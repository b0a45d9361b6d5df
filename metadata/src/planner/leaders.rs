//! Balances preferred leaders. It changes the order of the replicas, because a preferred election
//! would undo any other transfer.

use super::model::{MAX_STEPS, Model, Part};
use super::replicas::{is_uneven, keeps_bytes_even, level_out, utilization_range};
use crate::records::MoveReason;
use std::cmp::Reverse;
use std::collections::{BTreeMap, VecDeque};

/// Partitions with fewer bytes per second are balanced by their number.
const BUSY: f64 = 10_000.0;

fn eligible_nodes(model: &Model<'_>) -> Vec<usize> {
    model.available_nodes().filter(|it| model.nodes[*it].disk_loss.is_none()).collect()
}

fn promote(model: &mut Model<'_>, part: usize, leader: usize) {
    let mut nodes = model.parts[part].nodes.clone();
    nodes.sort_by_key(|it| *it != leader);
    model.assign(part, nodes, MoveReason::Leader);
}

/// Gives all nodes the same number of each topic's leaders, within one.
pub(super) fn spread_topics(model: &mut Model<'_>) {
    let (mut nodes, mut steps) = (eligible_nodes(model), 0);
    for topic in 0..model.topics.len() {
        while steps < MAX_STEPS && model.topics[topic].parts.len() > 1 {
            let leaders = |node: usize| model.topics[topic].share(node).leaders;
            nodes.sort_by_cached_key(|&it| (leaders(it), model.nodes[it].parts.len(), it));
            let sources = Vec::from_iter(
                nodes.iter().rev().copied().take_while(|it| leaders(*it) >= leaders(nodes[0]) + 2),
            );
            if !sources.iter().any(|&from| {
                shift_leaders(model, topic, from) || copy_leader(model, topic, from, &nodes)
            }) {
                break;
            }
            steps += 1;
        }
    }
}

fn led_by<'a>(
    model: &'a Model<'_>,
    topic: usize,
    node: usize,
) -> impl Iterator<Item = usize> + use<'a> {
    let parts: &[Part<'a>] = &model.parts;
    model.nodes[node]
        .parts
        .range(model.topics[topic].parts.clone())
        .copied()
        .filter(move |it| parts[*it].is_movable && parts[*it].nodes[0] == node)
}

/// Passes leaderships along the shortest chain of followers to a node that has two fewer.
fn shift_leaders(model: &mut Model<'_>, topic: usize, from: usize) -> bool {
    let (mut queue, mut reached_by) = (VecDeque::from([from]), BTreeMap::new());
    while let Some(mut node) = queue.pop_front() {
        if model.topics[topic].share(node).leaders + 2 <= model.topics[topic].share(from).leaders {
            while let Some(&(part, previous)) = reached_by.get(&node) {
                promote(model, part, node);
                node = previous;
            }
            return true;
        }
        for part in led_by(model, topic, node) {
            for &next in model.parts[part]
                .nodes
                .iter()
                .filter(|it| **it != from && model.nodes[**it].disk_loss.is_none())
            {
                reached_by.entry(next).or_insert_with(|| {
                    queue.push_back(next);
                    (part, node)
                });
            }
        }
    }
    false
}

/// Gives a leadership to a node that first needs a replica. `nodes` starts with those that lead least.
fn copy_leader(model: &mut Model<'_>, topic: usize, leader: usize, nodes: &[usize]) -> bool {
    let (range, share) = (utilization_range(model), |node| model.topics[topic].share(node));
    let found = nodes
        .iter()
        .take_while(|it| share(**it).leaders + 2 <= share(leader).leaders)
        .find_map(|&to| {
            let replicas = led_by(model, topic, leader)
                .flat_map(|part| model.parts[part].nodes.iter().map(move |from| (part, *from, to)));
            replicas
                .filter(|&(part, from, to)| keeps_bytes_even(model, &range, part, from, to))
                .max_by_key(|&(part, from, to)| {
                    (
                        share(from).replicas,
                        model.nodes[from].parts.len(),
                        Reverse(model.parts[part].bytes as u64),
                        model.tie_breaker(part, to),
                    )
                })
        });
    let Some((part, from, to)) = found else { return false };
    model.replace(part, from, to, MoveReason::Leader);
    promote(model, part, to);
    true
}

/// Evens out the nodes' totals, and keeps each topic as evenly spread as it is.
pub(super) fn balance_nodes(model: &mut Model<'_>) {
    balance_by(model, |it| Some(if it.traffic >= BUSY { it.traffic } else { 0.0 }));
    balance_by(model, |it| (it.traffic < BUSY).then_some(1.0));
}

/// A partition without a weight keeps its leader.
fn balance_by(model: &mut Model<'_>, weight: fn(&Part<'_>) -> Option<f64>) {
    let (nodes, mut loads) = (eligible_nodes(model), vec![0.0; model.nodes.len()]);
    model.parts.iter().for_each(|it| loads[it.nodes[0]] += weight(it).unwrap_or(0.0));
    level_out(
        model.scan_steps(),
        &mut loads,
        nodes,
        |loads, node| loads[node],
        |loads, from, to| {
            if !is_uneven(model, loads[from], loads[to]) {
                return false;
            }
            let transfers = |from: usize, to: usize| {
                let parts = model.nodes[from].parts.iter().map(|it| (*it, &model.parts[*it]));
                let possible = parts.filter(move |(_, it)| {
                    it.is_movable && it.nodes[0] == from && it.nodes.contains(&to)
                });
                possible.filter_map(|(part, it)| Some((it.topic, (part, weight(it)?))))
            };
            // For an exchange within a topic: its lightest partition that can go the other way.
            let mut returns = Vec::from_iter(transfers(to, from));
            returns.sort_by(|(_, a), (_, b)| b.1.total_cmp(&a.1));
            let returns = BTreeMap::from_iter(returns);
            let options = transfers(from, to).filter_map(|(topic, (part, weight))| {
                if model.topics[topic].share(from).leaders > model.topics[topic].share(to).leaders {
                    return Some((weight, part, None));
                }
                // A smaller difference may be noise.
                let &(other, returned) = returns.get(&topic).filter(|it| 2.0 * it.1 <= weight)?;
                Some((weight - returned, part, Some(other)))
            });
            // The gap must shrink clearly, so that a single hot partition stays where it is.
            let best = options
                .filter(|it| it.0 > 0.0 && 1.5 * it.0 <= loads[from] - loads[to])
                .max_by(|a, b| a.0.total_cmp(&b.0));
            let Some((shifted, part, other)) = best else { return false };
            promote(model, part, to);
            other.inspect(|other| promote(model, *other, from));
            (loads[from], loads[to]) = (loads[from] - shifted, loads[to] + shifted);
            true
        },
    );
}
