//! Converts a group when its first member of the consumer protocol joins, and back after its last
//! one has left.

use super::metadata::{self, CONSUMER};
use crate::group::classic::{ClassicGroups, Snapshot};
use crate::group::consumer::{
    CurrentRecord, GroupError, GroupId, GroupState, Groups, Heartbeat, HeartbeatAnswer, Member,
    MemberId, MemberRecord, Now, Record, Topics,
};
use crate::records::EncodedRecord;
use ottla_proto::internal::v1::ClassicMemberValue;
use std::collections::BTreeSet;

/// Decides a join to a classic group. The caller writes the records together with the tombstones of
/// [`ClassicGroups::release`].
pub(crate) fn upgrade(
    groups: &mut Groups,
    classic: Snapshot,
    beat: &Heartbeat,
    topics: &dyn Topics,
    now: Now,
) -> Result<(Vec<Record>, HeartbeatAnswer), GroupError> {
    let epoch = classic.generation.unsigned_abs();
    let mut members = Vec::new();
    for (id, value, assignment) in classic.members {
        let subscription = metadata::subscription(&classic.protocol_type, &value.protocols, topics)
            .map_err(GroupError::Incompatible)?;
        let assigned = metadata::assignment(assignment, &value.protocols, topics)
            .map_err(GroupError::Incompatible)?;
        let record = MemberRecord {
            instance_id: value.instance_id,
            rack: subscription.rack,
            client_id: value.client_id,
            host: value.client_host,
            topics: subscription.topics,
            rebalance_timeout_ms: value.rebalance_timeout_ms,
            session_timeout_ms: Some(value.session_timeout_ms),
            classic_protocols: subscription.protocols,
            ..MemberRecord::default()
        };
        let current = CurrentRecord {
            epoch,
            assigned: assigned.clone(),
            // A cooperative member may read these until it rejoins without them.
            revoking: subscription.owned,
            ..CurrentRecord::default()
        };
        members.push((MemberId::from(id), Member { record, target: assigned, current }));
    }
    if !classic.is_stable {
        return Err(GroupError::Rebalancing);
    }
    let mut taken = BTreeSet::new();
    if !members.iter().flat_map(|(_, member)| &member.target).all(|id| taken.insert(*id)) {
        let reason = "the group's assignor gives a partition to several members";
        return Err(GroupError::Incompatible(reason.to_owned()));
    }
    // The leader has overruled any claim to a partition that it assigned.
    for (_, member) in &mut members {
        member.current.revoking.retain(|id| taken.insert(*id));
        member.current.gain_epochs = member.current.owned().map(|id| (id, epoch)).collect();
    }
    groups.upgrade(epoch, members, beat, topics, now)
}

/// Moves a stable group to the classic core if all its members are classic, so that their own
/// assignor applies again. Returns the records of both cores, to be written together.
pub(crate) fn downgrade<T>(
    groups: &Groups,
    classic: &mut ClassicGroups<T>,
    id: &GroupId,
    topics: &dyn Topics,
    now: Now,
) -> Option<(Vec<Record>, Vec<EncodedRecord>)> {
    let group = groups.get(id).ok()?;
    let all_classic = group.members.values().all(|member| member.record.is_classic());
    if !all_classic || group.state() != GroupState::Stable {
        return None;
    }
    let value = |record: &MemberRecord| ClassicMemberValue {
        instance_id: record.instance_id.clone(),
        client_id: record.client_id.clone(),
        client_host: record.host.clone(),
        session_timeout_ms: record.session_timeout_ms.unwrap_or_default(),
        rebalance_timeout_ms: record.rebalance_timeout_ms,
        protocols: metadata::encode_protocols(record),
    };
    let members = group.members.iter().map(|(id, member)| (id.to_string(), value(&member.record)));
    let generation = i32::try_from(group.record.epoch).ok()?;
    let adopted = classic.adopt(id, generation, CONSUMER, members.collect(), now.monotonic)?;
    let ids: Vec<MemberId> = group.members.keys().cloned().collect();
    Some((groups.without(id, &ids, topics, now), adopted))
}
