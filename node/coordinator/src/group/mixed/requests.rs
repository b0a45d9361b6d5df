//! Handles the requests of classic members in a group of the consumer protocol.

use super::metadata::{self, CONSUMER};
use crate::group::classic::{
    ClassicError as E, Join, Joined, Leave, Member as Sender, Sync, Synced,
};
use crate::group::consumer::{
    Commit, Committer, Group, GroupError, GroupId, Groups, Heartbeat, Member, MemberId, Now,
    Record, Topics,
};
use std::collections::BTreeSet;

/// Longer than any member id that a node generates.
const MAX_MEMBER_ID_BYTES: usize = 512;

/// Returns whether the group's members are in the consumer protocol's core.
pub(crate) fn is_consumer_group(groups: &Groups, id: &GroupId) -> bool {
    groups.get(id).is_ok_and(|group| !group.members.is_empty())
}

/// Decides a JoinGroup request. It never waits for other members.
pub(crate) fn join(
    groups: &mut Groups,
    id: &GroupId,
    join: Join,
    topics: &dyn Topics,
    now: Now,
) -> Result<(Vec<Record>, Joined), E> {
    join.validate()?;
    let subscription = metadata::subscription(&join.protocol_type, &join.protocols, topics)
        .map_err(E::Incompatible)?;
    let group = groups.get(id).map_err(|_| E::UnknownMember)?;
    // The group could not be converted back without an assignor that all members support.
    let classic = || group.members.values().filter(|member| member.record.is_classic());
    let is_common =
        |name: &String| classic().all(|member| member.record.classic_protocols.contains(name));
    if !subscription.protocols.iter().any(is_common) {
        return Err(E::InconsistentProtocol);
    }
    let (member, epoch) = admit(group, &join, !subscription.owned.is_empty())?;
    let protocol = subscription.protocols.first().cloned().unwrap_or_default();
    let beat = Heartbeat {
        group: id.clone(),
        member,
        epoch,
        instance_id: join.instance_id,
        rack: subscription.rack,
        client_id: join.client_id,
        host: join.client_host,
        rebalance_timeout_ms: join.rebalance_timeout_ms,
        session_timeout_ms: Some(join.session_timeout_ms),
        subscription: Some((subscription.topics, None)),
        owned: (epoch > 0).then_some(subscription.owned),
        classic_protocols: subscription.protocols,
        ..Heartbeat::default()
    };
    let (records, response) =
        groups.heartbeat(&beat, topics, now).map_err(|error| match error {
            GroupError::Full { .. } => E::Full,
            GroupError::UnreleasedInstance { .. } => E::UnreleasedInstance,
            _ => E::UnknownMember,
        })?;
    groups.renew(id, &beat.member, now);
    let joined = Joined {
        generation: i32::try_from(response.epoch).unwrap_or(i32::MAX),
        protocol_type: CONSUMER.to_owned(),
        protocol,
        leader: String::new(),
        member: beat.member.to_string(),
        members: Vec::new(),
        skip_assignment: false,
    };
    Ok((records, joined))
}

/// Returns the id and the epoch with which the sender joins.
fn admit(group: &Group, join: &Join, owns_partitions: bool) -> Result<(MemberId, u32), E> {
    let (id, instance) = (join.member.as_str(), join.instance_id.as_deref());
    // Ids that await their second join (KIP-394) are not tracked. An unknown id is accepted from a
    // member that owns nothing; any other was removed, and must drop its partitions first.
    let may_be_new = instance.is_none() && !owns_partitions;
    if id.is_empty() {
        return match may_be_new && join.knows_required_id {
            true => Err(E::MemberIdRequired(join.new_id.clone())),
            false => Ok((join.new_id.as_str().into(), 0)),
        };
    }
    if may_be_new && id.len() <= MAX_MEMBER_ID_BYTES && !group.members.contains_key(id) {
        return Ok((id.into(), 0));
    }
    identify(group, id, instance).map(|(id, member)| (id.clone(), member.current.epoch))
}

/// Returns a member's assignment. It changes only when that member joins.
pub(crate) fn sync(
    groups: &mut Groups,
    id: &GroupId,
    sync: Sync,
    topics: &dyn Topics,
    now: Now,
) -> Result<Synced, E> {
    let (member_id, member) = current_member(groups, id, &sync.member)?;
    // A member that joined before the conversion names the protocol that its group had elected.
    let protocol = sync.protocol.1.or_else(|| member.record.classic_protocols.first().cloned());
    let synced = Synced {
        protocol_type: CONSUMER.to_owned(),
        protocol: protocol.unwrap_or_default(),
        assignment: metadata::encode_assignment(member, topics),
    };
    groups.renew(id, &member_id, now);
    Ok(synced)
}

/// Renews a member's session. Fails with `RebalanceInProgress` if it must rejoin.
pub(crate) fn heartbeat(
    groups: &mut Groups,
    id: &GroupId,
    sender: &Sender,
    now: Now,
) -> Result<(), E> {
    let (member_id, _) = current_member(groups, id, sender)?;
    groups.renew(id, &member_id, now);
    if groups.request_rejoin(id, &member_id, now) { Err(E::RebalanceInProgress) } else { Ok(()) }
}

/// Decides a LeaveGroup request. Returns the records, and the result for each member.
pub(crate) fn leave(
    groups: &Groups,
    id: &GroupId,
    leaving: &[Leave],
    topics: &dyn Topics,
    now: Now,
) -> (Vec<Record>, Vec<Result<(), E>>) {
    let mut gone = BTreeSet::new();
    let remove = |leave: &Leave| -> Result<(), E> {
        let group = groups.get(id).map_err(|_| E::UnknownMember)?;
        let member = match (leave.member.as_str(), leave.instance_id.as_deref()) {
            // A running member of the consumer protocol may hold a lease on its partitions.
            ("", Some(instance)) => group
                .instance(instance)
                .filter(|found| group.members[*found].is_replaceable())
                .ok_or(E::UnknownMember)?,
            (member, instance) => identify(group, member, instance)?.0,
        };
        gone.insert(member.clone());
        Ok(())
    };
    let results = leaving.iter().map(remove).collect();
    let gone = Vec::from_iter(gone);
    (if gone.is_empty() { Vec::new() } else { groups.without(id, &gone, topics, now) }, results)
}

/// Identifies a Kafka client of either protocol that commits as `member`.
pub(crate) fn committer(
    member: &Member,
    sender: &Sender,
    commits: &[Commit],
) -> Result<Committer, E> {
    // Their epoch advances in the background, between a poll and its commit.
    let sent = u32::try_from(sender.generation).unwrap_or(0);
    let is_valid = member.has_owned_since(sent, commits.iter().map(|commit| commit.partition));
    let epoch = if is_valid { member.current.epoch } else { sent };
    // Classic clients do not handle STALE_MEMBER_EPOCH.
    if member.record.is_classic() && epoch != member.current.epoch {
        return Err(E::IllegalGeneration);
    }
    Ok(Committer::Member(sender.id.as_str().into(), epoch))
}

/// Finds the sender, and checks its generation.
fn current_member<'a>(
    groups: &'a Groups,
    id: &GroupId,
    sender: &Sender,
) -> Result<(MemberId, &'a Member), E> {
    let group = groups.get(id).map_err(|_| E::UnknownMember)?;
    let (member_id, member) = identify(group, &sender.id, sender.instance_id.as_deref())?;
    if u32::try_from(sender.generation) != Ok(member.current.epoch) {
        return Err(E::IllegalGeneration);
    }
    Ok((member_id.clone(), member))
}

/// Finds a classic member.
fn identify<'a>(
    group: &'a Group,
    id: &str,
    instance: Option<&str>,
) -> Result<(&'a MemberId, &'a Member), E> {
    if let Some(instance) = instance {
        let holder = group.instance(instance).ok_or(E::UnknownMember)?;
        if **holder != *id {
            return Err(E::FencedInstance);
        }
    }
    let found = group.members.get_key_value(id);
    found.filter(|(_, member)| member.record.is_classic()).ok_or(E::UnknownMember)
}
