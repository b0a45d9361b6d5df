//! Draining: moves all replicas off a node, so that it can be removed.
//!
//! The metadata records that a node is being drained (`BrokerDraining`). While it is, the node
//! gets no new replicas, and the planner moves its replicas away.
//!
//! The mark survives restarts of the node. It stays when no replica is left, and ends when the
//! node is removed or the drain is cancelled.

use super::Reply;
use super::draft::Draft;
use super::members::unknown;
use super::reassign::move_one;
use crate::controller::assignment::Assignment;
use crate::image::{Image, Partition};
use crate::planner::initial::candidates;
use crate::records::BrokerDraining;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, NodeId, PartitionId};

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
/// needed continues. Moves that were started by hand are reverted too.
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

fn partitions_where(
    image: &Image,
    chosen: impl Fn(&Partition) -> bool,
) -> Vec<(PartitionId, Partition)> {
    let all = image.partitions.iter().filter(|(_, partition)| chosen(partition));
    all.map(|(id, partition)| (*id, Partition::clone(partition))).collect()
}

/// Refuses a drain if a partition of the node has more replicas than other nodes could take.
/// Nodes that are down count, as they do when topics are created; nodes that are being drained
/// do not.
fn check_room(image: &Image, node_id: NodeId) -> Result<(), ApiError> {
    let others = candidates(image);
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
