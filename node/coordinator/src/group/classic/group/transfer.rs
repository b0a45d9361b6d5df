//! Moves the members of a classic group to and from the consumer protocol's core.

use super::{Group, Member, Phase};
use crate::group::classic::Snapshot;
use crate::group::consumer::Millis;
use crate::records::EncodedRecord;
use ottla_proto::internal::v1::ClassicMemberValue;

impl<T> Group<T> {
    pub(in crate::group::classic) fn snapshot(&self) -> Snapshot {
        let members = self.members.iter();
        Snapshot {
            is_stable: self.phase == Phase::Stable,
            generation: self.generation,
            protocol_type: self.protocol_type.clone(),
            members: members
                .map(|(id, member)| (id.clone(), member.value.clone(), member.assignment.clone()))
                .collect(),
        }
    }

    /// Returns the records that delete the group. No request waits in a stable group.
    pub(in crate::group::classic) fn into_tombstones(mut self, name: &str) -> Vec<EncodedRecord> {
        self.members.clear();
        self.phase = Phase::Empty;
        self.take_records(name)
    }

    /// Creates a group whose members must all rejoin, because it has no leader or assignments.
    pub(in crate::group::classic) fn rebalancing(
        generation: i32,
        protocol_type: &str,
        members: Vec<(String, ClassicMemberValue)>,
        now: Millis,
    ) -> Self {
        let mut group = Self::after(generation);
        protocol_type.clone_into(&mut group.protocol_type);
        group.members.extend(members.into_iter().map(|(id, value)| (id, Member::new(value, now))));
        group.protocol = group.elected_protocol();
        group.phase = Phase::Preparing { earliest: now, latest: now + group.longest_rebalance() };
        group
    }
}
