//! Validates group requests, and converts between `v1` messages and coordinator types.

use ottla_coordinator::group::consumer::{
    Assignor, Departure, Group, GroupId, Heartbeat, Member, MemberId, OffsetRecord,
};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TopicId};
use std::collections::BTreeSet;

/// Maximum length of a group, member or instance name, which every record repeats.
const MAX_NAME_BYTES: usize = 255;

/// The total length of a member's topic names, which are stored in one record.
const MAX_SUBSCRIPTION_BYTES: usize = 256 * 1024;

const MAX_PATTERN_BYTES: usize = 4096;

pub(crate) fn check_group(name: &str) -> Result<(), ApiError> {
    check_name("the group's name", name)
}

fn check_name(what: &str, name: &str) -> Result<(), ApiError> {
    match name.len() {
        1..=MAX_NAME_BYTES => Ok(()),
        length => Err(ApiError::invalid(format!(
            "{what} has {length} bytes, expected 1 to {MAX_NAME_BYTES}"
        ))),
    }
}

pub(super) fn check_bound(what: &str, count: usize, limit: usize) -> Result<(), ApiError> {
    if count <= limit {
        Ok(())
    } else {
        Err(ApiError::invalid(format!("{count} {what}, at most {limit}")))
    }
}

pub(super) fn heartbeat(
    request: v1::HeartbeatRequest,
    host: String,
) -> Result<Heartbeat, ApiError> {
    use v1::heartbeat_request::Departure as WireDeparture;
    check_group(&request.group)?;
    check_name("the member's id", &request.member_id)?;
    for (what, name) in [("the instance id", &request.instance_id), ("the rack", &request.rack)] {
        name.as_ref().map_or(Ok(()), |name| check_name(what, name))?;
    }
    check_bound("bytes of client id", request.client_id.len(), MAX_NAME_BYTES)?;
    let assignor = |name: String| {
        Assignor::from_name(&name).ok_or_else(|| {
            let known = Assignor::ALL.map(Assignor::name).join(", ");
            ApiError::invalid(format!("unknown assignor `{name}`, expected one of {known}"))
        })
    };
    Ok(Heartbeat {
        group: GroupId::from(request.group),
        member: MemberId::from(request.member_id),
        epoch: request.member_epoch,
        departure: match request.departure {
            Some(WireDeparture::Leave(true)) => Some(Departure::Leave),
            Some(WireDeparture::Pause(true)) => Some(Departure::Pause),
            Some(WireDeparture::Leave(false) | WireDeparture::Pause(false)) | None => None,
        },
        instance_id: request.instance_id,
        rack: request.rack,
        client_id: request.client_id,
        host,
        user: None,
        rebalance_timeout_ms: request.rebalance_timeout_ms,
        session_timeout_ms: None,
        interval_ms: None,
        holds_lease: false,
        subscription: request.subscription.map(subscription).transpose()?,
        assignor: request.assignor.map(assignor).transpose()?,
        owned: request.owned.map(|owned| partition_ids(&owned.topics)).transpose()?,
        sequence: request.sequence,
        classic_protocols: Vec::new(),
    })
}

fn subscription(
    requested: v1::Subscription,
) -> Result<(BTreeSet<String>, Option<String>), ApiError> {
    let bytes = requested.topics.iter().map(String::len).sum();
    check_bound("bytes of topic names", bytes, MAX_SUBSCRIPTION_BYTES)?;
    let pattern = requested.pattern.filter(|pattern| !pattern.is_empty());
    if requested.topics.is_empty() && pattern.is_none() {
        return Err(ApiError::invalid(
            "a subscription must specify topics, a pattern, or both".to_owned(),
        ));
    }
    for name in &requested.topics {
        check_name("a topic's name", name)?;
    }
    if let Some(pattern) = &pattern {
        check_bound("bytes of pattern", pattern.len(), MAX_PATTERN_BYTES)?;
    }
    Ok((requested.topics.into_iter().collect(), pattern))
}

/// Returns the partitions created after the group started that have no committed offset. An empty
/// `requested` selects all of the group's partitions.
pub(super) fn appeared(group: &Group, requested: &BTreeSet<PartitionId>) -> BTreeSet<PartitionId> {
    let all = || {
        let topics = group.record.topics.iter();
        topics.flat_map(|(topic, count)| {
            (0..*count).map(|index| PartitionId { topic: *topic, index })
        })
    };
    let requested: Vec<PartitionId> =
        if requested.is_empty() { all().collect() } else { requested.iter().copied().collect() };
    let is_new = |id: &PartitionId| group.has_appeared(*id) && !group.offsets.contains_key(id);
    requested.into_iter().filter(is_new).collect()
}

/// Parses a topic id. Empty means none.
pub fn topic_id(bytes: &[u8]) -> Result<Option<TopicId>, ApiError> {
    if bytes.is_empty() {
        return Ok(None);
    }
    let wrong_length =
        || ApiError::invalid(format!("a topic id must be 16 bytes, got {}", bytes.len()));
    TopicId::from_wire(bytes).map(Some).ok_or_else(wrong_length)
}

pub(super) fn partition_ids(
    topics: &[v1::TopicPartitions],
) -> Result<BTreeSet<PartitionId>, ApiError> {
    let mut all = BTreeSet::new();
    for listed in topics {
        let missing = || ApiError::invalid("a topic id must be 16 bytes, got 0".to_owned());
        let topic = topic_id(&listed.topic_id)?.ok_or_else(missing)?;
        all.extend(listed.partitions.iter().map(|index| PartitionId { topic, index: *index }));
    }
    Ok(all)
}

pub(super) fn beyond_the_end(
    image: &Image,
    id: PartitionId,
    offset: u64,
    high_watermark: u64,
) -> ApiError {
    let (topic, partition) = (name_of(image, id.topic), id.index);
    let message = format!("{topic}-{partition} ends at {high_watermark}, before {offset}");
    ApiError::new(R::OffsetOutOfRange, message)
        .with("topic", topic)
        .with("partition", partition)
        .with("high_watermark", high_watermark)
}

fn name_of(image: &Image, id: TopicId) -> String {
    image.topics.get(&id).map_or_else(String::new, |topic| topic.name.clone())
}

pub(super) fn partitions(
    image: &Image,
    partitions: &BTreeSet<PartitionId>,
) -> Vec<v1::TopicPartitions> {
    let ids = Vec::from_iter(partitions);
    let topic = |ids: &[&PartitionId]| v1::TopicPartitions {
        topic_id: ids[0].topic.to_wire().into(),
        topic: name_of(image, ids[0].topic),
        partitions: ids.iter().map(|id| id.index).collect(),
    };
    ids.chunk_by(|a, b| a.topic == b.topic).map(topic).collect()
}

pub(super) fn committed(
    image: &Image,
    id: PartitionId,
    record: &OffsetRecord,
) -> v1::CommittedOffset {
    v1::CommittedOffset {
        topic: name_of(image, id.topic),
        topic_id: id.topic.to_wire().into(),
        partition: id.index,
        offset: record.offset,
        leader_epoch: record.leader_epoch,
        metadata: record.metadata.clone(),
        committed_at_ms: record.committed_at_ms,
    }
}

pub(super) fn describe(image: &Image, name: &str, group: &Group) -> v1::DescribeGroupResponse {
    let member = |(id, member): (&MemberId, &Member)| v1::GroupMember {
        member_id: id.to_string(),
        instance_id: member.record.instance_id.clone(),
        rack: member.record.rack.clone(),
        client_id: member.record.client_id.clone(),
        host: member.record.host.clone(),
        member_epoch: member.current.epoch,
        subscription: Some(v1::Subscription {
            topics: member.record.topics.iter().cloned().collect(),
            pattern: member.record.pattern.clone(),
        }),
        assigned: partitions(image, &member.current.assigned),
        revoking: partitions(image, &member.current.revoking),
        target: partitions(image, &member.target),
        classic: member.record.is_classic(),
    };
    let offset = |(id, record): (&PartitionId, &OffsetRecord)| committed(image, *id, record);
    v1::DescribeGroupResponse {
        header: None,
        group: name.to_owned(),
        state: group.state().into(),
        epoch: group.record.epoch,
        assignor: group.record.assignor.name().to_owned(),
        members: group.members.iter().map(member).collect(),
        offsets: group
            .positions()
            .filter(|(id, _)| !image.is_restorable(id.topic))
            .map(offset)
            .collect(),
    }
}
