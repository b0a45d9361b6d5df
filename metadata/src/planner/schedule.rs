//! Selects the moves of a plan that start now.

use super::model::MAX_STEPS;
use super::types::{Inputs, Move, Plan};
use crate::image::Image;
use crate::records::MoveReason;
use ottla_proto::{NodeId, PartitionId};
use std::collections::BTreeMap;

/// A node receives two copies at a time, or more if they are small.
const LARGE_COPIES: usize = 2;
const SMALL_COPIES: usize = 20;
const SMALL_BYTES: u64 = 64 * 1024 * 1024;

/// The autopilot balances a partition once in this many times `balance_after_ms`: hourly by default.
const COOLDOWN_FACTOR: u64 = 12;

#[derive(Debug, Default)]
pub struct Scheduler {
    /// The uptime of each partition's last optional move, by whether that copied a replica.
    moved_at_ms: BTreeMap<(PartitionId, bool), u64>,
}

/// The copies in flight to each node, and their bytes.
#[derive(Default)]
struct Inflow(BTreeMap<NodeId, (usize, u64)>);

impl Inflow {
    fn admits(&self, nodes: &[NodeId], bytes: u64) -> bool {
        nodes.iter().filter_map(|it| self.0.get(it)).all(|&(copies, total)| {
            copies < LARGE_COPIES
                || (copies < SMALL_COPIES && total.saturating_add(bytes) <= SMALL_BYTES)
        })
    }

    fn add(&mut self, nodes: &[NodeId], bytes: u64) {
        for node in nodes {
            let (copies, total) = self.0.entry(*node).or_default();
            (*copies, *total) = (*copies + 1, total.saturating_add(bytes));
        }
    }
}

impl Scheduler {
    pub fn select(&mut self, inputs: Inputs<'_>, plan: &Plan) -> Vec<Move> {
        let Inputs { image, uptime_ms, .. } = inputs;
        let cooldown_ms = image.placement.cluster.balance_after_ms.saturating_mul(COOLDOWN_FACTOR);
        self.moved_at_ms.retain(|_, at_ms| {
            uptime_ms.saturating_sub(*at_ms) < cooldown_ms && !inputs.is_rebalancing()
        });
        // Healing does not wait for other copies.
        let (mut all, mut healing) = (Inflow::default(), Inflow::default());
        for running in &plan.running {
            let (state, mut targets) = (&image.partitions[&running.partition], running.to.clone());
            targets.retain(|it| {
                state.leader.is_some() && !state.origin().contains(it) && !state.isr.contains(it)
            });
            all.add(&targets, running.bytes);
            if running.reason == Some(MoveReason::Heal) {
                healing.add(&targets, running.bytes);
            }
        }
        let selected = plan.moves.iter().filter(|next| {
            let state = &image.partitions[&next.partition];
            let targets =
                Vec::from_iter(next.to.iter().copied().filter(|it| !state.replicas.contains(it)));
            let is_healing = next.reason == Some(MoveReason::Heal);
            if !(if is_healing { &healing } else { &all }).admits(&targets, next.bytes) {
                return false;
            }
            if next.reason.is_some_and(MoveReason::is_optional) && next.to != state.origin() {
                let key = (next.partition, !targets.is_empty());
                if !is_ready(image, next)
                    || (self.moved_at_ms.contains_key(&key)
                        && next.reason != Some(MoveReason::Space))
                {
                    return false;
                }
                self.moved_at_ms.insert(key, uptime_ms);
            }
            all.add(&targets, next.bytes);
            if is_healing {
                healing.add(&targets, next.bytes);
            }
            true
        });
        selected.take(MAX_STEPS).cloned().collect()
    }
}

/// An optional move waits until the replicas that it keeps are in sync.
fn is_ready(image: &Image, next: &Move) -> bool {
    let state = &image.partitions[&next.partition];
    state.reassignment.is_none()
        && !state.recovering
        && !image.remote.restoring.contains(&next.partition)
        && state.replicas.iter().all(|it| state.isr.contains(it) || !next.to.contains(it))
}
