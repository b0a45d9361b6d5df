//! Chooses the nodes of all replicas: a pure function from an image and usage reports to moves.
//!
//! A plan is never stored. The active controller plans again after each change, and starts only the
//! next few moves, so a plan cannot become stale and survives failover.
//!
//! | module | goal |
//! |---|---|
//! | `initial` | new partitions |
//! | `restores` | space for topics that are about to be restored |
//! | `required` | healing, drains and replication factors |
//! | `replicas` | space, racks, and even shares of replicas and bytes |
//! | `leaders` | even shares of each topic's leaders, and of traffic |
//! | `schedule` | the moves that start now |

pub(crate) mod initial;
mod leaders;
mod model;
pub(crate) mod outages;
pub(crate) mod redundancy;
mod replicas;
mod required;
pub(crate) mod restores;
mod schedule;
mod types;
pub(crate) mod usage;

pub use schedule::Scheduler;
pub use types::{BlockedMove, Inputs, Move, Obstacle, Plan};
pub use usage::{DiskUsage, ReplicaUsage, Usage, UsageReport};

use crate::records::AutopilotMode;
use model::Model;
use ottla_proto::{NodeId, PartitionId};
use std::collections::BTreeSet;

/// Returns the moves that bring the cluster to its targets.
#[must_use]
pub fn plan(inputs: Inputs<'_>) -> Plan {
    let mut model = Model::new(inputs);
    let blocked = required::plan(&mut model);
    let mut balance_obstacle = None;
    if inputs.mode == AutopilotMode::On || inputs.is_rebalancing() {
        replicas::relieve_disks(&mut model);
        balance_obstacle = obstacle_to_balancing(&model);
        if balance_obstacle.is_none() {
            replicas::spread_over_racks(&mut model);
            leaders::spread_topics(&mut model);
            replicas::balance_counts(&mut model);
            replicas::balance_bytes(&mut model);
            leaders::spread_topics(&mut model);
            leaders::balance_nodes(&mut model);
        }
    }
    Plan { moves: model.moves(), running: model.running(), blocked, balance_obstacle }
}

/// Balancing needs a complete picture, or it would have to undo its own moves.
fn obstacle_to_balancing(model: &Model<'_>) -> Option<Obstacle> {
    let inputs = model.inputs;
    let of_node = model.nodes.iter().filter(|it| !it.is_leaving).find_map(|node| match node.loss {
        Some(Err(_)) => Some(Obstacle::NodeDown(node.id)),
        _ => node.awaits_report.then_some(Obstacle::NoReport(node.id)),
    });
    of_node.or((!inputs.is_settled && !inputs.is_rebalancing()).then_some(Obstacle::Unsettled))
}

/// Returns the first of an operator's moves that does not fit beside those in flight, and its node.
pub(crate) fn find_overflow(
    inputs: Inputs<'_>,
    moves: impl Iterator<Item = (PartitionId, BTreeSet<NodeId>)>,
) -> Option<(PartitionId, NodeId)> {
    let mut model = Model::new(inputs);
    for (id, to) in moves {
        let Ok(part) = model.parts.binary_search_by_key(&id, |it| it.id) else { continue };
        let nodes = Vec::from_iter(to.iter().filter_map(|it| model.index_of(*it)));
        if let Some(&node) = nodes.iter().find(|it| !model.fits(part, **it)) {
            return Some((id, model.nodes[node].id));
        }
        model.place(part, nodes);
    }
    None
}
