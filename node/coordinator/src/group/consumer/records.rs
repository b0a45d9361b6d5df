//! What is remembered of groups, and its form in `__consumer_offsets`.
//!
//! Each [`Record`] has its key. The latest record of a key holds, and one without a value
//! removes the record, so the topic can be compacted.

use super::assign::Assignor;
use crate::group::consumer::ids::{GroupId, MemberId};
use crate::records::{EncodedRecord, UnreadableRecord, lists, partitions, topic_id};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1 as wire;
use ottla_proto::internal::v1::group_record_key::Fact as Key;
use ottla_proto::{LeaderEpoch, PartitionId, TopicId};
use prost::Message as _;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::LazyLock;

/// What concerns a group as a whole.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct GroupRecord {
    /// Grows whenever members, their subscriptions or the topics change.
    pub epoch: u32,
    /// The assignor that computed the target of this epoch.
    pub assignor: Assignor,
    /// The topics that members read, with their numbers of partitions when the target was
    /// computed.
    pub topics: BTreeMap<TopicId, u32>,
    /// When the last member left, in milliseconds since the Unix epoch.
    pub empty_since_ms: Option<u64>,
    /// For each topic that it has read, the number of partitions when the group began.
    pub begun: BTreeMap<TopicId, u32>,
    /// The subscriptions of its members, or of the last one that left.
    pub wanted: Wanted,
    /// The generation in which its last classic member left.
    pub classic_generation: i32,
}

/// Subscribed topics, whether they exist or not.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Wanted {
    /// Names of topics.
    pub topics: BTreeSet<String>,
    /// Patterns, each for the whole name of a topic.
    pub patterns: BTreeSet<String>,
}

/// A member's name and subscription.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct MemberRecord {
    /// The name under which a static member returns.
    pub instance_id: Option<String>,
    /// The rack that the member is in.
    pub rack: Option<String>,
    /// Shown in `ottla group describe`.
    pub client_id: String,
    /// The IP address from which it joined.
    pub host: String,
    /// Names of subscribed topics.
    pub topics: BTreeSet<String>,
    /// Also subscribes to topics whose whole name matches this.
    pub pattern: Option<String>,
    /// The pattern matches only the topics that this user may describe.
    pub user: Option<String>,
    /// How long it may take to give partitions back.
    pub rebalance_timeout_ms: u32,
    /// Replaces the node's session timeout.
    pub session_timeout_ms: Option<u32>,
    /// The assignor that it asks for.
    pub assignor: Assignor,
    /// The assignors of a member that uses the classic protocol. Empty for other members.
    pub classic_protocols: Vec<String>,
}

impl MemberRecord {
    /// Returns whether the member uses the classic protocol.
    #[must_use]
    pub fn is_classic(&self) -> bool {
        !self.classic_protocols.is_empty()
    }
}

/// How far a member has come towards its target.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct CurrentRecord {
    /// The group's epoch that the member has reached.
    pub epoch: u32,
    /// The epoch before, still accepted because the answer with the new one may have been
    /// lost.
    pub previous_epoch: u32,
    /// The partitions that it may read.
    pub assigned: BTreeSet<PartitionId>,
    /// The partitions that it has yet to give back.
    pub revoking: BTreeSet<PartitionId>,
    /// A static member that has left and will return.
    pub away: bool,
    /// Number of the heartbeat that led here. An earlier one is refused.
    pub sequence: u64,
    /// For each owned partition, an epoch since which the member has owned it. Empty if unknown.
    pub gain_epochs: BTreeMap<PartitionId, u32>,
}

impl CurrentRecord {
    /// Returns the assigned and the revoking partitions, in ascending order.
    pub(crate) fn owned(&self) -> impl Iterator<Item = PartitionId> {
        self.assigned.union(&self.revoking).copied()
    }

    fn last_gain_epoch(&self) -> Option<u32> {
        self.gain_epochs.values().copied().max()
    }
}

/// A committed offset, as it is stored: the next offset to read, the leader epoch of the last
/// record read if known, the consumer's own metadata, and the commit time in Unix milliseconds.
pub type OffsetRecord = wire::OffsetValue;

/// Returns false for a negative offset. A Kafka client commits one to reset its position, and reads it
/// back. For all other purposes the partition then has no committed offset.
#[must_use]
pub fn is_position(record: &OffsetRecord) -> bool {
    record.offset.cast_signed() >= 0
}

/// The offsets of a producer's open transaction.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct PendingRecord {
    /// The producer's epoch in that transaction.
    pub epoch: i16,
    /// Epoch of the newest transaction coordinator that knew the transaction as open.
    pub coordinator_epoch: LeaderEpoch,
    /// What counts once it is committed.
    pub offsets: BTreeMap<PartitionId, OffsetRecord>,
}

/// A change to a group. Without a value it is a tombstone.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Record {
    /// What concerns the group as a whole.
    Group(GroupId, Option<GroupRecord>),
    /// A member's name and subscription.
    Member(GroupId, MemberId, Option<MemberRecord>),
    /// The partitions that a member will have in the end.
    Target(GroupId, MemberId, Option<BTreeSet<PartitionId>>),
    /// The partitions that a member has now.
    Current(GroupId, MemberId, Option<CurrentRecord>),
    /// A committed offset.
    Offset(GroupId, PartitionId, Option<OffsetRecord>),
    /// Offsets that a producer's open transaction has committed, by the producer's id.
    Pending(GroupId, i64, Option<PendingRecord>),
    /// For how many milliseconds members have been silent. Concerns no group, so it also
    /// serves as the record that only proves that this node can write.
    Silent(BTreeMap<(GroupId, MemberId), u32>),
}

/// The group name under which records of no group are kept. No group can have it.
static NO_GROUP: LazyLock<GroupId> = LazyLock::new(|| GroupId::from(""));

impl Record {
    /// The group that the record is about; an empty name if none.
    #[must_use]
    pub fn group(&self) -> &GroupId {
        match self {
            Self::Group(group, _)
            | Self::Member(group, ..)
            | Self::Target(group, ..)
            | Self::Current(group, ..)
            | Self::Offset(group, ..)
            | Self::Pending(group, ..) => group,
            Self::Silent(_) => &NO_GROUP,
        }
    }

    /// Encodes it for a cluster at `level`. Fields of later levels exist only in memory until then.
    #[must_use]
    pub fn encode_at(&self, level: FeatureLevel) -> EncodedRecord {
        if level >= FeatureLevel::PARTITION_GAIN_EPOCHS {
            return self.encode();
        }
        let mut older = self.clone();
        if let Self::Current(_, _, Some(current)) = &mut older
            && let Some(last) = current.last_gain_epoch()
        {
            current.gain_epochs.values_mut().for_each(|epoch| *epoch = last);
        }
        match &mut older {
            _ if level >= FeatureLevel::KAFKA_PARITY => {}
            Self::Offset(.., offset) => {
                *offset = offset
                    .take()
                    .filter(is_position)
                    .map(|it| OffsetRecord { retention_ms: 0, ..it });
            }
            Self::Pending(.., Some(pending)) => pending.offsets.retain(|_, it| is_position(it)),
            _ => {}
        }
        match &mut older {
            _ if level >= FeatureLevel::CLASSIC_GROUPS => {}
            Self::Group(_, Some(group)) => group.classic_generation = 0,
            Self::Member(_, _, Some(member)) => {
                (member.session_timeout_ms, member.user) = (None, None)
            }
            Self::Current(_, _, Some(current)) => current.gain_epochs.clear(),
            Self::Pending(_, _, Some(pending)) => pending.coordinator_epoch = LeaderEpoch(0),
            _ => {}
        }
        older.encode()
    }

    /// Encodes the record's key and value.
    #[must_use]
    pub fn encode(&self) -> EncodedRecord {
        let member = |member: &MemberId| wire::MemberKey { member_id: member.to_string() };
        let (kind, value) = match self {
            Self::Group(_, record) => {
                (Key::OfGroup(wire::GroupKey {}), record.as_ref().map(encode_group))
            }
            Self::Member(_, id, record) => {
                (Key::OfMember(member(id)), record.as_ref().map(encode_member))
            }
            Self::Target(_, id, target) => {
                let value = |partitions| wire::TargetValue { partitions: lists(partitions) };
                (Key::TargetOf(member(id)), target.as_ref().map(value).map(|v| v.encode_to_vec()))
            }
            Self::Current(_, id, record) => {
                (Key::CurrentOf(member(id)), record.as_ref().map(encode_current))
            }
            Self::Offset(_, id, record) => {
                let (topic_id, partition) = (id.topic.to_wire().into(), id.index);
                let key = wire::OffsetKey { topic_id, partition };
                (Key::OffsetOf(key), record.as_ref().map(OffsetRecord::encode_to_vec))
            }
            Self::Pending(_, producer_id, record) => {
                let key = wire::PendingKey { producer_id: *producer_id };
                (Key::PendingOf(key), record.as_ref().map(encode_pending))
            }
            Self::Silent(members) => {
                let value = (!members.is_empty()).then(|| encode_silent(members));
                (Key::OfGroup(wire::GroupKey {}), value)
            }
        };
        let key = wire::GroupRecordKey { group: self.group().to_string(), fact: Some(kind) };
        (key.encode_to_vec(), value)
    }

    /// Decodes a record from the log.
    ///
    /// # Errors
    /// The record is damaged, of a classic group, or from a newer release.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, UnreadableRecord> {
        let key = wire::GroupRecordKey::decode(key)?;
        let group = GroupId::from(key.group);
        Ok(match key.fact.ok_or(UnreadableRecord::Unknown)? {
            Key::OfGroup(wire::GroupKey {}) if group == *NO_GROUP => {
                Self::Silent(value.map(decode_silent).transpose()?.unwrap_or_default())
            }
            Key::OfGroup(wire::GroupKey {}) => {
                Self::Group(group, value.map(decode_group).transpose()?)
            }
            Key::OfMember(key) => {
                Self::Member(group, key.member_id.into(), value.map(decode_member).transpose()?)
            }
            Key::TargetOf(key) => {
                let target = |value| partitions(wire::TargetValue::decode(value)?.partitions);
                Self::Target(group, key.member_id.into(), value.map(target).transpose()?)
            }
            Key::CurrentOf(key) => {
                Self::Current(group, key.member_id.into(), value.map(decode_current).transpose()?)
            }
            Key::OffsetOf(key) => {
                let id = PartitionId { topic: topic_id(&key.topic_id)?, index: key.partition };
                Self::Offset(group, id, value.map(OffsetRecord::decode).transpose()?)
            }
            Key::OfClassicGroup(_) | Key::OfClassicMember(_) => {
                return Err(UnreadableRecord::Unknown);
            }
            Key::PendingOf(key) => {
                Self::Pending(group, key.producer_id, value.map(decode_pending).transpose()?)
            }
        })
    }
}

fn encode_group(record: &GroupRecord) -> Vec<u8> {
    let topic = |(id, partitions): (&TopicId, &u32)| wire::CountedTopic {
        topic_id: id.to_wire().into(),
        partitions: *partitions,
    };
    wire::GroupValue {
        epoch: record.epoch,
        assignor: record.assignor.name().to_owned(),
        topics: record.topics.iter().map(topic).collect(),
        empty_since_ms: record.empty_since_ms,
        begun: record.begun.iter().map(topic).collect(),
        wanted_topics: record.wanted.topics.iter().cloned().collect(),
        wanted_patterns: record.wanted.patterns.iter().cloned().collect(),
        silent: Vec::new(),
        classic_generation: record.classic_generation,
    }
    .encode_to_vec()
}

fn encode_silent(members: &BTreeMap<(GroupId, MemberId), u32>) -> Vec<u8> {
    let silent = members.iter().map(|((group, member), silent_ms)| wire::SilentMember {
        group: group.to_string(),
        member_id: member.to_string(),
        silent_ms: *silent_ms,
    });
    wire::GroupValue { silent: silent.collect(), ..Default::default() }.encode_to_vec()
}

fn decode_silent(value: &[u8]) -> Result<BTreeMap<(GroupId, MemberId), u32>, UnreadableRecord> {
    let silent = wire::GroupValue::decode(value)?.silent.into_iter();
    Ok(silent.map(|one| ((one.group.into(), one.member_id.into()), one.silent_ms)).collect())
}

fn decode_group(value: &[u8]) -> Result<GroupRecord, UnreadableRecord> {
    let value = wire::GroupValue::decode(value)?;
    let counted = |topics: Vec<wire::CountedTopic>| -> Result<_, UnreadableRecord> {
        topics.iter().map(|topic| Ok((topic_id(&topic.topic_id)?, topic.partitions))).collect()
    };
    Ok(GroupRecord {
        epoch: value.epoch,
        assignor: Assignor::from_name(&value.assignor).unwrap_or_default(),
        topics: counted(value.topics)?,
        empty_since_ms: value.empty_since_ms,
        begun: counted(value.begun)?,
        classic_generation: value.classic_generation,
        wanted: Wanted {
            topics: value.wanted_topics.into_iter().collect(),
            patterns: value.wanted_patterns.into_iter().collect(),
        },
    })
}

fn encode_member(record: &MemberRecord) -> Vec<u8> {
    wire::MemberValue {
        instance_id: record.instance_id.clone(),
        rack: record.rack.clone(),
        client_id: record.client_id.clone(),
        host: record.host.clone(),
        topics: record.topics.iter().cloned().collect(),
        pattern: record.pattern.clone(),
        user: record.user.clone(),
        rebalance_timeout_ms: record.rebalance_timeout_ms,
        session_timeout_ms: record.session_timeout_ms,
        classic_protocols: record.classic_protocols.clone(),
        assignor: record.assignor.name().to_owned(),
    }
    .encode_to_vec()
}

fn decode_member(value: &[u8]) -> Result<MemberRecord, UnreadableRecord> {
    let value = wire::MemberValue::decode(value)?;
    Ok(MemberRecord {
        instance_id: value.instance_id,
        rack: value.rack,
        client_id: value.client_id,
        host: value.host,
        topics: value.topics.into_iter().collect(),
        pattern: value.pattern,
        user: value.user,
        rebalance_timeout_ms: value.rebalance_timeout_ms,
        session_timeout_ms: value.session_timeout_ms,
        classic_protocols: value.classic_protocols,
        assignor: Assignor::from_name(&value.assignor).unwrap_or_default(),
    })
}

fn encode_current(record: &CurrentRecord) -> Vec<u8> {
    let gain_epoch = record.last_gain_epoch();
    let epochs = || record.gain_epochs.values().copied();
    let are_equal = epochs().all(|epoch| Some(epoch) == gain_epoch);
    wire::CurrentValue {
        epoch: record.epoch,
        previous_epoch: record.previous_epoch,
        assigned: lists(&record.assigned),
        revoking: lists(&record.revoking),
        away: record.away,
        sequence: record.sequence,
        gain_epoch,
        gain_epochs: if are_equal { Vec::new() } else { epochs().collect() },
    }
    .encode_to_vec()
}

fn decode_current(value: &[u8]) -> Result<CurrentRecord, UnreadableRecord> {
    let value = wire::CurrentValue::decode(value)?;
    let mut record = CurrentRecord {
        epoch: value.epoch,
        previous_epoch: value.previous_epoch,
        assigned: partitions(value.assigned)?,
        revoking: partitions(value.revoking)?,
        away: value.away,
        sequence: value.sequence,
        gain_epochs: BTreeMap::new(),
    };
    let epochs = value.gain_epochs.into_iter().chain(value.gain_epoch.into_iter().cycle());
    record.gain_epochs = record.owned().zip(epochs).collect();
    Ok(record)
}

fn encode_pending(record: &PendingRecord) -> Vec<u8> {
    let offset = |(id, record): (&PartitionId, &OffsetRecord)| wire::PendingOffset {
        topic_id: id.topic.to_wire().into(),
        partition: id.index,
        offset: Some(record.clone()),
    };
    let offsets = record.offsets.iter().map(offset).collect();
    let (producer_epoch, coordinator_epoch) = (record.epoch.into(), record.coordinator_epoch.0);
    wire::PendingValue { producer_epoch, offsets, coordinator_epoch }.encode_to_vec()
}

fn decode_pending(value: &[u8]) -> Result<PendingRecord, UnreadableRecord> {
    let value = wire::PendingValue::decode(value)?;
    let offset = |one: wire::PendingOffset| {
        let id = PartitionId { topic: topic_id(&one.topic_id)?, index: one.partition };
        Ok((id, one.offset.ok_or(UnreadableRecord::Unknown)?))
    };
    Ok(PendingRecord {
        epoch: i16::try_from(value.producer_epoch).map_err(|_| UnreadableRecord::Unknown)?,
        coordinator_epoch: LeaderEpoch(value.coordinator_epoch),
        offsets: value.offsets.into_iter().map(offset).collect::<Result<_, UnreadableRecord>>()?,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn older_releases_read_a_negative_offset_as_deleted() {
        let id = PartitionId { topic: topic_id(&[1; 16]).unwrap(), index: 0 };
        let offset = OffsetRecord { offset: (-2_i64).cast_unsigned(), ..Default::default() };
        let record = Record::Offset("g".into(), id, Some(offset));
        let stored = |level| {
            let (key, value) = record.encode_at(level);
            Record::decode(&key, value.as_deref()).unwrap()
        };
        assert_eq!(stored(FeatureLevel::KAFKA_PARITY), record);
        assert_eq!(stored(FeatureLevel::KEYS), Record::Offset("g".into(), id, None));
    }
}
