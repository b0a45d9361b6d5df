//! Which replicas a partition is to have, and when a reassignment is complete.

use crate::image::Partition;
use crate::records::{MoveReason, Reassignment};
use ottla_proto::NodeId;

/// The assignment of a partition, and the reassignment that leads to it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(super) struct Assignment {
    pub(super) replicas: Vec<NodeId>,
    pub(super) reassignment: Option<Reassignment>,
}

impl Assignment {
    pub(super) fn back(partition: &Partition) -> Self {
        Self { replicas: partition.origin().to_vec(), reassignment: None }
    }

    /// A reassignment to `to`. If one is under way already, its origin stays.
    pub(super) fn on_the_way(
        partition: &Partition,
        to: &[NodeId],
        reason: Option<MoveReason>,
    ) -> Self {
        let moving = Reassignment { from: partition.origin().to_vec(), to: to.to_vec(), reason };
        let same_nodes = moving.adding().chain(moving.removing()).next().is_none();
        let (replicas, to) = (moving.replicas(), moving.to.clone());
        if same_nodes {
            Self { replicas: to, reassignment: None }
        } else {
            Self { replicas, reassignment: Some(moving) }
        }
    }
}

/// Completes the reassignment if every replica of the target is in the ISR. The ISR then has
/// all its members, so the ELR is empty. Not while the leader is recovering: the others may
/// have records that it lacks.
pub(super) fn complete(partition: &mut Partition) {
    if partition.recovering {
        return;
    }
    let arrived =
        |moving: &mut Reassignment| moving.to.iter().all(|node| partition.isr.contains(node));
    if let Some(moving) = partition.reassignment.take_if(arrived) {
        partition.isr.clone_from(&moving.to);
        partition.replicas = moving.to;
        partition.elr.clear();
        partition.last_known_elr.clear();
    }
}
