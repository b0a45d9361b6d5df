//! Finds the leaderships that a command would move away from live leaders. These leaders are
//! asked to finish their writes first (`ottla_replication`'s `hold`), so that no client sees
//! an error with an unknown outcome.
//!
//! It decides the command on a copy of the image and compares. Only for commands of operators
//! and for preferred elections: after a failure there is no leader to ask.

use super::draft::Draft;
use super::{Command, Reply, balance, drain, elect, placement, reassign};
use crate::image::Image;
use crate::records::MetadataRecord;
use ottla_proto::{LeaderEpoch, NodeId, PartitionId};
use std::collections::BTreeSet;

/// A leadership of a partition.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Leadership {
    /// The partition that is led.
    pub partition: PartitionId,
    /// The node that leads it.
    pub leader: NodeId,
    /// The leader epoch of this leadership.
    pub epoch: LeaderEpoch,
}

/// The leaderships that `command` would move if it were decided on this image; none if it
/// would be refused.
#[must_use]
pub fn leaderships_moved_by(image: &Image, command: &Command) -> Vec<Leadership> {
    let mut draft = Draft::on(image);
    let before = draft.mark();
    let decided = match command {
        Command::BalanceLeaders => Ok(balance::give_back(&mut draft)),
        Command::ElectLeader(request) => elect::elect(&mut draft, &Default::default(), request),
        Command::Reassign(request) => reassign::begin(&mut draft, request),
        Command::CancelReassignment(request) => reassign::cancel(&mut draft, request),
        Command::CancelDrain { node_id } => drain::cancel(&mut draft, *node_id),
        Command::Placement(command) => placement::run(&mut draft, command).map(|()| Reply::Done),
        Command::Requested(request) => return leaderships_moved_by(image, &request.command),
        Command::Fenced(_, Some(command)) => return leaderships_moved_by(image, command),
        _ => return Vec::new(),
    };
    if decided.is_err() {
        return Vec::new();
    }
    let changed = draft.records_since(&before).iter().filter_map(|record| match record {
        MetadataRecord::PartitionChanged(change) => Some(change.partition),
        _ => None,
    });
    let moved = |partition: PartitionId| {
        let before = image.partitions.get(&partition)?;
        let after = draft.image().partitions.get(&partition)?;
        let (leader, epoch) = (before.leader?, before.leader_epoch);
        (after.leader != Some(leader)).then_some(Leadership { partition, leader, epoch })
    };
    BTreeSet::from_iter(changed).into_iter().filter_map(moved).collect()
}
