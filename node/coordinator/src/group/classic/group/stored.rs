//! A classic group as records in `__consumer_offsets`: one for the group, and one per member.

use super::{Group, Member, Phase};
use crate::group::consumer::Millis;
use crate::records::{EncodedRecord, UnreadableRecord};
use ottla_proto::internal::v1::group_record_key::Fact as Key;
use ottla_proto::internal::v1::{self as wire, ClassicGroupState as State};
use prost::Message;
use std::collections::BTreeSet;

/// What the log contains of a group.
#[derive(Debug, Default)]
pub(super) struct Stored {
    group: Option<wire::ClassicGroupValue>,
    members: BTreeSet<String>,
}

impl<T> Group<T> {
    /// The records that bring the log up to date. The group's own comes last, so an existing group
    /// that is stored for the first time may span batches.
    pub(in crate::group::classic) fn take_records(&mut self, name: &str) -> Vec<EncodedRecord> {
        let key = |kind| {
            wire::GroupRecordKey { group: name.to_owned(), fact: Some(kind) }.encode_to_vec()
        };
        let member_key = |member_id| key(Key::OfClassicMember(wire::MemberKey { member_id }));
        let removed = self.stored.members.extract_if(.., |id| !self.members.contains_key(id));
        let mut records: Vec<EncodedRecord> = removed.map(|id| (member_key(id), None)).collect();
        for (id, member) in self.members.iter_mut().filter(|(_, member)| !member.is_stored) {
            member.is_stored = true;
            self.stored.members.insert(id.clone());
            records.push((member_key(id.clone()), Some(member.value.encode_to_vec())));
        }
        let value = self.value();
        if value != self.stored.group {
            let key = key(Key::OfClassicGroup(wire::GroupKey {}));
            records.push((key, value.as_ref().map(Message::encode_to_vec)));
            self.stored.group = value;
        }
        records
    }

    fn value(&self) -> Option<wire::ClassicGroupValue> {
        let state = match self.phase {
            Phase::Empty => return None,
            Phase::Preparing { .. } => State::PreparingRebalance,
            Phase::Completing { .. } => State::CompletingRebalance,
            Phase::Stable => State::Stable,
        };
        let assigned = self.members.iter().filter(|_| state == State::Stable);
        let assignments = assigned.map(|(id, member)| wire::ClassicAssignment {
            member_id: id.clone(),
            assignment: member.assignment.clone(),
        });
        Some(wire::ClassicGroupValue {
            generation: self.generation,
            state: state.into(),
            protocol_type: self.protocol_type.clone(),
            protocol: self.protocol.clone(),
            leader: self.leader.clone(),
            assignments: assignments.collect(),
        })
    }

    /// Applies a record. Compaction leaves them in any order; [`Self::resume`] combines them.
    pub(in crate::group::classic) fn replay(
        &mut self,
        key: Option<Key>,
        value: Option<&[u8]>,
    ) -> Result<(), UnreadableRecord> {
        match (key, value) {
            (Some(Key::OfClassicGroup(_)), value) => {
                self.stored.group = value.map(Message::decode).transpose()?;
            }
            (Some(Key::OfClassicMember(key)), Some(value)) => {
                let member = Member { is_stored: true, ..Member::new(Message::decode(value)?, 0) };
                self.members.insert(key.member_id, member);
            }
            (Some(Key::OfClassicMember(key)), None) => drop(self.members.remove(&key.member_id)),
            _ => return Err(UnreadableRecord::Unknown),
        }
        Ok(())
    }

    /// Continues in the replayed state, with all timeouts counted from `start`.
    pub(in crate::group::classic) fn resume(&mut self, start: Millis) {
        self.stored.members = self.members.keys().cloned().collect();
        let Some(value) = self.stored.group.clone().filter(|_| !self.members.is_empty()) else {
            return self.members.clear();
        };
        let latest = start + self.longest_rebalance();
        self.phase = match value.state() {
            State::Stable => Phase::Stable,
            State::CompletingRebalance => Phase::Completing { latest },
            State::PreparingRebalance | State::Unspecified => {
                Phase::Preparing { earliest: 0, latest }
            }
        };
        (self.generation, self.leader) = (value.generation, value.leader);
        (self.protocol_type, self.protocol) = (value.protocol_type, value.protocol);
        self.members.values_mut().for_each(|member| member.heard = start);
        for wire::ClassicAssignment { member_id, assignment } in value.assignments {
            self.members.entry(member_id).and_modify(|member| member.assignment = assignment);
        }
    }
}
