//! Draining: moves all replicas off a node, so that it can be removed.
//!
//! The metadata records that a node is being drained (`BrokerDraining`). While it is, the node
//! gets no new replicas, and the active controller moves its replicas away with ordinary
//! reassignments (`reassign`), some at each tick, planned anew from the image. So a drain
//! survives the loss of a controller, and no client has to stay connected. Kafka leaves the
//! planning to external tools.
//!
//! The mark survives restarts of the node. It stays when no replica is left, and ends when the
//! node is removed or the drain is cancelled.
//!
//! One other node takes the place of a replica in the assignment. So the other replicas, their
//! order and the preferred leaders stay, and what the node led is spread over its
//! replacements.

use super::draft::Draft;
use super::members::unknown;
use super::placement::{Candidate, replacement};
use super::reassign::move_one;
use super::{Reply, topics};
use crate::controller::assignment::Assignment;
use crate::image::{Image, Partition};
use crate::records::BrokerDraining;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId, PartitionId};
use std::collections::BTreeMap;

/// Reassignments off drained nodes that run at the same time, in the whole cluster. Each
/// copies a whole log and competes with clients for disk and network.
pub const MAX_DRAIN_MOVES: usize = 20;

pub(super) fn begin(draft: &mut Draft, node_id: NodeId) -> Result<Reply, ApiError> {
    let image = draft.image();
    if !image.brokers.contains_key(&node_id) {
        return Err(unknown(node_id));
    }
    let changed = !image.draining.contains(&node_id);
    if changed {
        check_room(image, node_id)?;
        draft.push(BrokerDraining { node_id, draining: true });
    }
    Ok(reply(draft.image(), node_id, changed, 0))
}

/// Removes the mark and reverts the moves off this node. A move whose new copy is already
/// needed continues. Moves that were started by hand are reverted too: the metadata does not
/// distinguish them.
pub(super) fn cancel(draft: &mut Draft, node_id: NodeId) -> Result<Reply, ApiError> {
    let image = draft.image();
    if !image.brokers.contains_key(&node_id) {
        return Err(unknown(node_id));
    }
    let changed = image.draining.contains(&node_id);
    let mut taken_back = 0;
    if changed {
        draft.push(BrokerDraining { node_id, draining: false });
        let leaving = |partition: &Partition| partition.removing().contains(&node_id);
        for (id, partition) in partitions_where(draft.image(), leaving) {
            taken_back += usize::from(move_one(draft, id, &Assignment::back(&partition)));
        }
    }
    Ok(reply(draft.image(), node_id, changed, taken_back))
}

pub(super) fn repeated(image: &Image, node_id: NodeId) -> Reply {
    reply(image, node_id, true, 0)
}

fn reply(image: &Image, node_id: NodeId, changed: bool, taken_back: usize) -> Reply {
    let hosts = |partition: &&std::sync::Arc<Partition>| partition.replicas.contains(&node_id);
    let replicas = image.partitions.values().filter(hosts).count();
    Reply::Drain { changed, replicas, taken_back }
}

/// Whether any node is being drained.
pub(super) fn is_needed(image: &Image) -> bool {
    !image.draining.is_empty()
}

/// Starts reassignments up to the limit. Those that cannot proceed (the partition has no
/// leader, or the target node is down) do not count. If a target node is being drained itself
/// by now, the move gets another target.
pub(super) fn go_on(draft: &mut Draft) -> Reply {
    let image = draft.image();
    let draining = image.draining.clone();
    let mut loads = Loads::of(image);
    let moving = |partition: &Partition| {
        partition.leader.is_some()
            && partition.removing().iter().any(|node| draining.contains(node))
            && partition.adding().iter().all(|node| image.is_active(*node))
    };
    let under_way = image.partitions.values().filter(|partition| moving(partition)).count();
    let mut free = MAX_DRAIN_MOVES.saturating_sub(under_way);
    let to_go = |partition: &Partition| {
        partition.leader.is_some() && partition.target().iter().any(|node| draining.contains(node))
    };
    let waiting = if free == 0 { Vec::new() } else { partitions_where(image, to_go) };
    for (id, partition) in waiting {
        if free == 0 {
            break;
        }
        let Some(to) = without(draft.image(), &draining, id, &partition, &loads) else { continue };
        if move_one(draft, id, &Assignment::on_the_way(&partition, &to)) {
            loads.moved(partition.target(), &to);
            free -= 1;
        }
    }
    Reply::Done
}

fn partitions_where(
    image: &Image,
    chosen: impl Fn(&Partition) -> bool,
) -> Vec<(PartitionId, Partition)> {
    let all = image.partitions.iter().filter(|(_, partition)| chosen(partition));
    all.map(|(id, partition)| (*id, Partition::clone(partition))).collect()
}

/// The assignment with other nodes in the places of the drained ones; `None` if there is no
/// node for one of them.
fn without(
    image: &Image,
    draining: &imbl::OrdSet<NodeId>,
    id: PartitionId,
    partition: &Partition,
    loads: &Loads,
) -> Option<Vec<NodeId>> {
    let mut to = partition.target().to_vec();
    let can_take =
        |candidate: &Candidate| candidate.active && !image.is_offline(candidate.node, id);
    for place in 0..to.len() {
        if !draining.contains(&to[place]) {
            continue;
        }
        let kept: Vec<NodeId> = to.iter().copied().filter(|node| *node != to[place]).collect();
        let candidates: Vec<Candidate> =
            topics::candidates(image).into_iter().filter(can_take).collect();
        let racks = |node: NodeId| image.brokers.get(&node).and_then(|broker| broker.rack.clone());
        let kept: Vec<_> = kept.into_iter().map(|node| (node, racks(node))).collect();
        to[place] = replacement(&candidates, &kept, |node| loads.on(node))?;
    }
    Some(to)
}

/// Replicas of each node, after all reassignments.
struct Loads(BTreeMap<NodeId, usize>);

impl Loads {
    fn of(image: &Image) -> Self {
        let mut loads = Self(BTreeMap::new());
        for partition in image.partitions.values() {
            loads.moved(&[], partition.target());
        }
        loads
    }

    fn on(&self, node: NodeId) -> usize {
        self.0.get(&node).copied().unwrap_or(0)
    }

    fn moved(&mut self, from: &[NodeId], to: &[NodeId]) {
        for node in from {
            if let Some(load) = self.0.get_mut(node) {
                *load = load.saturating_sub(1);
            }
        }
        for node in to {
            *self.0.entry(*node).or_default() += 1;
        }
    }
}

/// Refuses a drain if a partition of the node has more replicas than other nodes could take.
/// Nodes that are down count, as they do when topics are created; nodes that are being drained
/// do not.
fn check_room(image: &Image, node_id: NodeId) -> Result<(), ApiError> {
    let others = topics::candidates(image);
    let others: Vec<NodeId> =
        others.into_iter().map(|other| other.node).filter(|other| *other != node_id).collect();
    let lacks_room = |partition: &Partition| {
        partition.target().contains(&node_id) && partition.target().len() > others.len()
    };
    let Some((id, partition)) = image.partitions.iter().find(|(_, p)| lacks_room(p)) else {
        return Ok(());
    };
    let topic = image.topics.get(&id.topic).map_or_else(String::new, |topic| topic.name.clone());
    let message = format!(
        "node {node_id} cannot be drained: the partitions of topic `{topic}` have {} replicas, \
         but only {} eligible nodes would remain; add a node first, or lower the replication factor",
        partition.target().len(),
        others.len()
    );
    let error = ApiError::new(ErrorReason::InvalidReplicationFactor, message);
    Err(error.with("topic", topic).with("nodes", others.len()))
}
