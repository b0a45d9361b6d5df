//! One step of a member towards its target (KIP-848's `CurrentAssignmentBuilder`): first it
//! gives partitions back, then it takes free ones.

use super::group::Member;
use super::records::CurrentRecord;
use ottla_proto::PartitionId;
use std::collections::BTreeSet;

/// The member's next state, in a group at `epoch`.
///
/// `owned` is what it says that it reads; `None` if it does not say, and then it may still
/// read all it had. `is_free`: no other member may read the partition.
///
/// A member keeps its epoch until it has given everything back, then it takes the group's. So
/// a member at the group's epoch reads nothing that belongs to another.
pub(super) fn step(
    member: &Member,
    epoch: u32,
    owned: Option<&BTreeSet<PartitionId>>,
    is_free: impl Fn(PartitionId) -> bool,
) -> CurrentRecord {
    let (current, target) = (&member.current, &member.target);
    let reads = |id: &PartitionId| owned.is_none_or(|owned| owned.contains(id));
    if current.revoking.iter().any(reads) {
        return current.clone();
    }
    let keeps: BTreeSet<_> = current.assigned.intersection(target).copied().collect();
    let revoking: BTreeSet<_> =
        current.assigned.difference(target).copied().filter(reads).collect();
    let gained = |id: &PartitionId| (*id, *current.gain_epochs.get(id).unwrap_or(&current.epoch));
    if !revoking.is_empty() {
        let gain_epochs = keeps.union(&revoking).map(gained).collect();
        return CurrentRecord { assigned: keeps, revoking, gain_epochs, ..current.clone() };
    }
    let takes = target.iter().copied().filter(|id| is_free(*id));
    let assigned: BTreeSet<_> = keeps.iter().copied().chain(takes).collect();
    CurrentRecord {
        epoch,
        previous_epoch: if current.epoch == epoch { current.previous_epoch } else { current.epoch },
        gain_epochs: assigned
            .iter()
            .map(|id| if keeps.contains(id) { gained(id) } else { (*id, epoch) })
            .collect(),
        assigned,
        revoking: BTreeSet::new(),
        away: false,
        sequence: current.sequence,
    }
}
