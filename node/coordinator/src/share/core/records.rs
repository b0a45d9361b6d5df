//! The records of `__share_group_state`.

use super::kept::{Change, Head, Kept, KeptState, LetterRef, Letters, Totals};
use super::{Death, KeyHash, Millis, Subscription};
use crate::group::consumer::GroupId;
use crate::records::{EncodedRecord, UnreadableRecord, topic_id};
use ottla_proto::internal::v1 as wire;
use ottla_proto::{Offset, PartitionId, v1};
use prost::Message as _;
use wire::OpenJobState as State;
use wire::share_record_key::Fact as Of;

/// A change to a share group.
#[derive(Clone, Debug, PartialEq)]
pub struct Record {
    /// The group.
    pub group: GroupId,
    /// The change.
    pub body: ShareRecord,
}

/// The kinds of state that are stored for a group.
#[derive(Clone, Debug, PartialEq)]
pub enum ShareRecord {
    /// How it treats its jobs, as far as somebody has said so; `None`: it is deleted.
    Options(Option<Box<v1::ShareGroupOptions>>),
    /// Its subscription to the topic with this name; `None`: it has none any more.
    Topic(String, Option<Subscription>),
    /// Its filters on the topic with this name.
    Bindings(String, Option<Box<wire::ShareBindingsValue>>),
    /// Where its jobs are pushed.
    Push(Option<Box<wire::SharePushValue>>),
    /// Who set its length limit.
    LimitSetBy(Option<wire::ShareUser>),
    /// When it was deleted; `None`: it exists again, or the deletion is forgotten.
    Deletion(Option<Millis>),
    /// How far it is in a partition.
    Queue(PartitionId, Change),
    /// It has nothing to do with the partition any more. Each of its blocks is taken back as well.
    Forgotten(PartitionId),
}

fn partition_key(id: PartitionId) -> wire::SharePartitionKey {
    wire::SharePartitionKey { topic_id: id.topic.to_wire().into(), partition: id.index }
}

pub(crate) fn read_partition(
    key: Option<wire::SharePartitionKey>,
) -> Result<PartitionId, UnreadableRecord> {
    let key = key.ok_or(UnreadableRecord::Unknown)?;
    Ok(PartitionId { topic: topic_id(&key.topic_id)?, index: key.partition })
}

/// Encodes a partition for a record or for another node.
#[must_use]
pub fn partition(id: PartitionId) -> Option<wire::SharePartitionKey> {
    Some(partition_key(id))
}

fn job(kept: &Kept) -> wire::OpenJob {
    let (state, due_ms) = match kept.state {
        KeptState::Waiting => (State::Waiting, 0),
        KeptState::Later(due) => (State::Later, due),
        KeptState::Leased(_) => (State::Leased, 0),
        KeptState::Dead(_) => (State::Dead, 0),
        KeptState::Cancelled => (State::Cancelled, 0),
    };
    let (lease_ms, leased_until_ms) = kept.lease.unwrap_or_default();
    wire::OpenJob {
        offset: kept.offset,
        deliveries: kept.deliveries.into(),
        key: kept.key.map_or(0, KeyHash::get),
        rank: kept.rank,
        timing: kept.timing.map(Into::into),
        lease_ms,
        leased_until_ms,
        state: state.into(),
        due_ms,
        lease_id: if let KeptState::Leased(id) = kept.state { id } else { 0 },
        expires_ms: kept.expires,
        reason: if let KeptState::Dead(death) = kept.state { death.into() } else { 0 },
        error: kept.error.clone(),
        letter: kept.letter.map(Into::into),
    }
}

fn read_job(job: wire::OpenJob) -> Result<Kept, UnreadableRecord> {
    let state = match State::try_from(job.state).map_err(|_| UnreadableRecord::Unknown)? {
        State::Waiting => KeptState::Waiting,
        State::Later => KeptState::Later(job.due_ms),
        State::Leased => KeptState::Leased(job.lease_id),
        State::Dead => KeptState::Dead(Death::try_from(job.reason).unwrap_or_default()),
        State::Cancelled => KeptState::Cancelled,
    };
    Ok(Kept {
        offset: job.offset,
        deliveries: u16::try_from(job.deliveries).unwrap_or(u16::MAX),
        key: KeyHash::new(job.key),
        rank: job.rank,
        timing: job.timing.map(Into::into),
        lease: (job.lease_ms > 0).then_some((job.lease_ms, job.leased_until_ms)),
        expires: job.expires_ms,
        state,
        error: job.error,
        letter: job.letter.as_ref().and_then(LetterRef::from_wire),
    })
}

fn head(Head { end, gaps, totals, letters, loss_epoch, redrives }: &Head) -> wire::ShareQueueValue {
    let sequence = |(&id, &next)| wire::RedriveSequence { partition: partition(id), next };
    wire::ShareQueueValue {
        redrives: redrives.iter().map(sequence).collect(),
        loss_epoch: loss_epoch.0,
        end: *end,
        gaps: gaps.iter().map(Into::into).collect(),
        dead_letters: totals.dead_letters,
        skipped: totals.skipped,
        unparsable: totals.unparsable,
        lost: totals.lost,
        expired: totals.expired,
        overflowed: totals.overflowed,
        duplicates: totals.duplicates,
        cancelled: totals.cancelled,
        redriven_for_others: totals.redriven_for_others,
        letters: letters.pending.clone(),
        producer_id: letters.producer_id,
        producer_epoch: letters.producer_epoch.into(),
        written_letters: letters.written.clone(),
    }
}

fn read_head(value: &[u8]) -> Result<Head, UnreadableRecord> {
    let value = wire::ShareQueueValue::decode(value)?;
    let wire::ShareQueueValue { end, producer_id, .. } = value;
    let totals = Totals {
        dead_letters: value.dead_letters,
        skipped: value.skipped,
        unparsable: value.unparsable,
        lost: value.lost,
        expired: value.expired,
        overflowed: value.overflowed,
        duplicates: value.duplicates,
        cancelled: value.cancelled,
        redriven_for_others: value.redriven_for_others,
    };
    let producer_epoch = value.producer_epoch.try_into().map_err(|_| UnreadableRecord::Unknown)?;
    let (pending, written) = (value.letters, value.written_letters);
    let letters = Letters { pending, producer_id, producer_epoch, written };
    let gaps =
        value.gaps.iter().map(|gap| gap.start..gap.end).filter(|gap| !gap.is_empty()).collect();
    let redrives =
        value.redrives.into_iter().map(|it| Ok((read_partition(it.partition)?, it.next)));
    let redrives = redrives.collect::<Result<_, UnreadableRecord>>()?;
    Ok(Head {
        end,
        redrives,
        gaps,
        totals,
        letters,
        loss_epoch: ottla_proto::LeaderEpoch(value.loss_epoch),
    })
}

fn encode(value: Option<&impl prost::Message>) -> Option<Vec<u8>> {
    value.map(prost::Message::encode_to_vec)
}

fn decode<M: prost::Message + Default>(
    value: Option<&[u8]>,
) -> Result<Option<M>, UnreadableRecord> {
    Ok(value.map(M::decode).transpose()?)
}

fn read_id(id: wire::JobId) -> Result<(Offset, u128, Millis), UnreadableRecord> {
    let hash = id.hash[..].try_into().map_err(|_| UnreadableRecord::Unknown)?;
    Ok((id.offset, u128::from_be_bytes(hash), id.sent_ms))
}

fn read_subscription(value: &[u8]) -> Result<Subscription, UnreadableRecord> {
    let value = wire::ShareTopicValue::decode(value)?;
    Ok(Subscription { topic: topic_id(&value.topic_id)?, partitions: value.partitions })
}

impl Record {
    /// Encodes the record's key and value.
    #[must_use]
    pub fn encode(&self) -> EncodedRecord {
        let (kind, value) = match &self.body {
            ShareRecord::Options(value) => {
                (Of::OptionsOf(wire::ShareOptionsKey {}), encode(value.as_ref()))
            }
            ShareRecord::Bindings(name, value) => {
                (Of::BindingsOf(name.clone()), encode(value.as_ref()))
            }
            ShareRecord::Push(value) => {
                (Of::PushOf(wire::ShareOptionsKey {}), encode(value.as_ref()))
            }
            ShareRecord::LimitSetBy(user) => {
                (Of::LimitOf(wire::ShareOptionsKey {}), encode(user.as_ref()))
            }
            ShareRecord::Deletion(at) => {
                let value = at.map(|deleted_at_ms| wire::ShareDeletionValue { deleted_at_ms });
                (Of::DeletionOf(wire::ShareOptionsKey {}), encode(value.as_ref()))
            }
            ShareRecord::Topic(name, subscription) => {
                let value = subscription.map(|Subscription { topic, partitions }| {
                    wire::ShareTopicValue { topic_id: topic.to_wire().into(), partitions }
                });
                (Of::TopicOf(name.clone()), value.map(|value| value.encode_to_vec()))
            }
            ShareRecord::Forgotten(id) => (Of::QueueOf(partition_key(*id)), None),
            ShareRecord::Queue(id, Change::Head(value)) => {
                (Of::QueueOf(partition_key(*id)), Some(head(value).encode_to_vec()))
            }
            ShareRecord::Queue(id, Change::Block { number, jobs, ids }) => {
                let key = wire::ShareBlockKey { partition: partition(*id), number: *number };
                let id = |(offset, hash, sent_ms): &(Offset, u128, Millis)| wire::JobId {
                    offset: *offset,
                    hash: hash.to_be_bytes().to_vec().into(),
                    sent_ms: *sent_ms,
                };
                let is_empty = jobs.is_empty() && ids.is_empty();
                let value = wire::ShareBlockValue {
                    jobs: jobs.iter().map(job).collect(),
                    ids: ids.iter().map(id).collect(),
                };
                (Of::BlockOf(key), (!is_empty).then(|| value.encode_to_vec()))
            }
        };
        let key = wire::ShareRecordKey { group: self.group.to_string(), fact: Some(kind) };
        (key.encode_to_vec(), value)
    }

    /// Decodes a record from the log.
    ///
    /// # Errors
    /// The record is damaged, or from a newer release.
    pub fn decode(key: &[u8], value: Option<&[u8]>) -> Result<Self, UnreadableRecord> {
        let key = wire::ShareRecordKey::decode(key)?;
        let body = match key.fact.ok_or(UnreadableRecord::Unknown)? {
            Of::OptionsOf(_) => ShareRecord::Options(decode(value)?),
            Of::BindingsOf(name) => ShareRecord::Bindings(name, decode(value)?),
            Of::PushOf(_) => ShareRecord::Push(decode(value)?),
            Of::LimitOf(_) => ShareRecord::LimitSetBy(decode(value)?),
            Of::DeletionOf(_) => ShareRecord::Deletion(
                decode::<wire::ShareDeletionValue>(value)?.map(|it| it.deleted_at_ms),
            ),
            Of::TopicOf(name) => {
                ShareRecord::Topic(name, value.map(read_subscription).transpose()?)
            }
            Of::QueueOf(id) => {
                let id = read_partition(Some(id))?;
                match value {
                    None => ShareRecord::Forgotten(id),
                    Some(value) => ShareRecord::Queue(id, Change::Head(read_head(value)?)),
                }
            }
            Of::BlockOf(wire::ShareBlockKey { partition, number }) => {
                let value = wire::ShareBlockValue::decode(value.unwrap_or_default())?;
                let jobs = value.jobs.into_iter().map(read_job).collect::<Result<_, _>>()?;
                let ids = value.ids.into_iter().map(read_id).collect::<Result<_, _>>()?;
                ShareRecord::Queue(read_partition(partition)?, Change::Block { number, jobs, ids })
            }
        };
        Ok(Self { group: key.group.into(), body })
    }
}
