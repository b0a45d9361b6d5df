//! Jobs that a member fetches, and what it says of them.

use super::{Session, Sessions, SharedSessions, by_topic, check_read, index_number, leader};
use crate::kafka::errors::code;
use crate::kafka::{Call, Kafka, WITHIN, offset_number};
use crate::payload::{self, Format};
use crate::services::Wanted;
use crate::shares::unexpected;
use bytes::Bytes;
use ottla_access::{Operation, Resource};
use ottla_coordinator::groups::{GroupId, MemberId};
use ottla_coordinator::shares::{Handed, Leased, Member, Verdict};
use ottla_coordinator::{Settlement, ShareAnswer, ShareRequest};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::image::Image;
use ottla_metadata::records::Quota;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::v1::fetch_response::Payload;
use ottla_proto::{ApiError, MAX_BATCH_BYTES, PartitionId, TopicId};
use ottla_replication::Isolation;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Longest wait for jobs, whatever the client says.
const MAX_WAIT: Duration = Duration::from_secs(60);

/// Most jobs in one answer. Clients ask for 500.
const MAX_RECORDS: i32 = 5_000;

/// Bytes read from a job on. Clients allow 50 MB, and throw away what is behind their jobs.
const READ_BYTES: usize = 128 * 1024;

/// What became of the acknowledgements of each partition.
type Acknowledged = BTreeMap<PartitionId, ErrorCode>;

fn partition(topic: [u8; 16], index: i32) -> Option<PartitionId> {
    let topic = TopicId::from_wire(&topic)?;
    Some(PartitionId { topic, index: u32::try_from(index).ok()? })
}

impl Kafka {
    /// Says what became of jobs, and gives the rest back if the session ends.
    async fn acknowledge(
        &self,
        call: &Call,
        key: &(GroupId, MemberId),
        session: &mut Session,
        topics: &[ShareFetchTopic],
        ends: bool,
    ) -> Acknowledged {
        let (mut settlements, mut outcomes) = (Vec::new(), Acknowledged::new());
        let all = topics
            .iter()
            .flat_map(|topic| topic.partitions.iter().map(|one| (topic.topic_id, one)));
        for (topic, one) in all.filter(|(_, one)| !one.acknowledgement_batches.is_empty()) {
            let Some(id) = partition(topic, one.partition_index) else { continue };
            if let Err(error_code) = check_read(call, &self.image(), id) {
                outcomes.insert(id, error_code);
                continue;
            }
            match session.settlements(id, &one.acknowledgement_batches) {
                Some(of_partition) => {
                    outcomes.insert(id, ErrorCode::None);
                    settlements.extend(of_partition);
                }
                None => _ = outcomes.insert(id, ErrorCode::InvalidRecordState),
            }
        }
        if ends {
            settlements.extend(session.rest());
        }
        for (id, error) in self.settle_shares(key, settlements).await {
            outcomes.entry(id).and_modify(|outcome| *outcome = error);
        }
        outcomes
    }

    /// Returns the partitions in which a settlement failed.
    async fn settle_shares(
        &self,
        (group, member): &(GroupId, MemberId),
        settlements: Vec<Settlement>,
    ) -> Vec<(PartitionId, ErrorCode)> {
        if settlements.is_empty() {
            return Vec::new();
        }
        let of: Vec<PartitionId> = settlements.iter().map(|one| one.of.partition).collect();
        let request = ShareRequest::Settle { member: member.clone(), settlements, take: 0 };
        match self.ask_shares(group, request, Instant::now() + WITHIN).await {
            Ok(ShareAnswer::Settled { held, .. }) => {
                let lost = of.into_iter().zip(held).filter(|(_, held)| !held);
                lost.map(|(id, _)| (id, ErrorCode::InvalidRecordState)).collect()
            }
            Ok(answer) => vec![(of[0], code(&unexpected(&answer)))],
            Err(error) => of.into_iter().map(|id| (id, code(&error))).collect(),
        }
    }

    /// Gives back what the members of a connection that has ended still have.
    pub(in crate::kafka) async fn end_share_sessions(&self, sessions: SharedSessions) {
        let mut sessions = std::mem::take(&mut *sessions.lock().await);
        for (key, session) in &mut sessions.open {
            self.settle_shares(key, session.rest()).await;
        }
    }

    pub(in crate::kafka) async fn share_acknowledge(
        &self,
        call: &Call,
        request: ShareAcknowledgeRequest,
    ) -> ShareAcknowledgeResponse {
        let mut sessions = call.shares.lock().await;
        let epoch = request.share_session_epoch;
        let acknowledged = async {
            let key = self.share_key(call, request.group_id, request.member_id)?;
            if epoch == 0 {
                return Err(ErrorCode::InvalidShareSessionEpoch);
            }
            let session = sessions.session(&key, epoch)?;
            let acknowledged =
                self.acknowledge(call, &key, session, &request.topics, epoch < 0).await;
            if epoch < 0 {
                sessions.open.remove(&key);
            }
            Ok(acknowledged)
        };
        let acknowledged = match acknowledged.await {
            Ok(acknowledged) => acknowledged,
            Err(error_code) => {
                return ShareAcknowledgeResponse { error_code, ..Default::default() };
            }
        };
        let image = self.image();
        let one = |(id, error_code): (&PartitionId, &ErrorCode)| ShareAcknowledgedPartition {
            partition_index: index_number(id.index),
            error_code: *error_code,
            current_leader: leader(&image, *id),
            ..ShareAcknowledgedPartition::default()
        };
        let responses = by_topic(acknowledged.iter().map(|one_of| (*one_of.0, one(one_of))));
        let topic = |(topic_id, partitions)| ShareAcknowledgedTopic { topic_id, partitions };
        ShareAcknowledgeResponse {
            responses: responses.into_iter().map(topic).collect(),
            ..ShareAcknowledgeResponse::default()
        }
    }

    pub(in crate::kafka) async fn share_fetch(
        &self,
        call: &Call,
        request: ShareFetchRequest,
    ) -> ShareFetchResponse {
        let mut sessions = call.shares.lock().await;
        let fetched = self.take_shares(call, &mut sessions, request).await;
        let (found, lease_ms) = match fetched {
            Ok(fetched) => fetched,
            Err(error_code) => return ShareFetchResponse { error_code, ..Default::default() },
        };
        let topic = |(topic_id, partitions)| ShareFetchedTopic { topic_id, partitions };
        let throttle_ms = call.caller.quota.took(Quota::ConsumerBytes, 0).ms();
        ShareFetchResponse {
            throttle_time_ms: i32::try_from(throttle_ms).unwrap_or(i32::MAX),
            acquisition_lock_timeout_ms: lease_ms,
            responses: by_topic(found.into_iter()).into_iter().map(topic).collect(),
            ..ShareFetchResponse::default()
        }
    }

    async fn take_shares(
        &self,
        call: &Call,
        sessions: &mut Sessions,
        request: ShareFetchRequest,
    ) -> Result<(BTreeMap<PartitionId, ShareFetchedPartition>, i32), ErrorCode> {
        let epoch = request.share_session_epoch;
        let key = self.share_key(call, request.group_id.clone(), request.member_id.clone())?;
        if epoch == 0
            && let Some(mut before) = sessions.open.remove(&key)
        {
            self.settle_shares(&key, before.rest()).await;
        }
        let session = sessions.session(&key, epoch)?;
        let image = self.image();
        let mut found: BTreeMap<PartitionId, ShareFetchedPartition> = BTreeMap::new();
        for topic in &request.topics {
            for one in &topic.partitions {
                let Some(id) = partition(topic.topic_id, one.partition_index) else { continue };
                match check_read(call, &image, id) {
                    Ok(()) => _ = session.partitions.insert(id),
                    Err(error_code) => {
                        found.entry(id).or_default().error_code = error_code;
                    }
                }
            }
        }
        let acknowledged = self.acknowledge(call, &key, session, &request.topics, epoch < 0).await;
        for (id, outcome) in acknowledged {
            found.entry(id).or_default().acknowledge_error_code = outcome;
        }
        for topic in &request.forgotten_topics_data {
            let gone = topic.partitions.iter();
            for id in gone.filter_map(|index| partition(topic.topic_id, *index)) {
                session.partitions.remove(&id);
            }
        }
        let mut lease_ms = 0;
        if epoch < 0 {
            sessions.open.remove(&key);
        } else if !request.is_renew_ack && request.max_records > 0 {
            lease_ms = self.take_for(call, &key, session, &request, &mut found).await?;
        }
        for (id, one) in &mut found {
            one.partition_index = index_number(id.index);
            one.current_leader = leader(&image, *id);
        }
        Ok((found, lease_ms))
    }

    /// Takes jobs of the partitions that this node leads, and reads their batches. Returns how long
    /// a lease is.
    async fn take_for(
        &self,
        call: &Call,
        key @ (group, member): &(GroupId, MemberId),
        session: &mut Session,
        request: &ShareFetchRequest,
        found: &mut BTreeMap<PartitionId, ShareFetchedPartition>,
    ) -> Result<i32, ErrorCode> {
        let (image, here) = (self.image(), self.context.node_id);
        let is_led = |id: &PartitionId| {
            image.partitions.get(id).is_some_and(|partition| partition.leader == Some(here))
        };
        let mut led = BTreeSet::new();
        // Requests name only the partitions that changed, so rights are checked for the session.
        for id in &session.partitions {
            match check_read(call, &image, *id) {
                Ok(()) if is_led(id) => _ = led.insert(*id),
                Ok(()) => found.entry(*id).or_default().error_code = ErrorCode::NotLeaderOrFollower,
                Err(error_code) => found.entry(*id).or_default().error_code = error_code,
            }
        }
        let wait = Duration::from_millis(u64::try_from(request.max_wait_ms).unwrap_or(0));
        let until = Instant::now() + wait.min(MAX_WAIT);
        if led.is_empty() {
            tokio::time::sleep_until(until).await;
            return Ok(0);
        }
        // Java's share consumer ignores `throttle_time_ms`, so the node waits. It does so after the
        // acknowledgements and before it leases jobs, so that no lease expires meanwhile.
        let quota = &call.caller.quota;
        if timeout_at(until, quota.may_read()).await.is_err() {
            return Ok(0);
        }
        quota.took(Quota::Requests, 1);
        let client = (call.client_id.clone(), call.client_host.clone());
        let joins = Member { client_id: client.0, host: client.1, partitions: led.clone() };
        let take = ShareRequest::Take {
            member: member.clone(),
            most: usize::try_from(request.max_records.min(MAX_RECORDS)).unwrap_or(1),
            // What it had of them, another node told it, or would have. To Kafka's clients a lease
            // is over when the partition gets another leader.
            has_none_of: &led - &session.served,
            only: Some(led.clone()),
            metadata_offset: image.offset.0,
        };
        let mut taken = self.ask_shares(group, take.clone(), until).await;
        if taken.as_ref().is_err_and(|error| error.reason == R::UnknownMember) {
            // Its heartbeats have not reached the coordinator yet.
            let join = ShareRequest::Join(member.clone(), joins);
            let joined = self.ask_shares(group, join, Instant::now() + WITHIN).await;
            joined.map_err(|error| code(&error))?;
            taken = self.ask_shares(group, take, until).await;
        }
        let (taken, lease_ms) = match taken {
            Ok(ShareAnswer::Taken(taken, lease_ms)) => {
                session.served = led;
                (taken, lease_ms)
            }
            Ok(answer) => return Err(code(&unexpected(&answer))),
            // The client asks again.
            Err(error) if error.is_retriable() || error.is_indefinite() => (Vec::new(), 0),
            Err(error) => return Err(code(&error)),
        };
        let mut by_partition: BTreeMap<PartitionId, BTreeMap<u64, Leased>> = BTreeMap::new();
        for (Handed { partition, lease }, _) in taken {
            by_partition.entry(partition).or_default().insert(lease.offset, lease);
        }
        let limit = usize::try_from(request.max_bytes).unwrap_or(0).clamp(1, MAX_BATCH_BYTES);
        // If the right ended during the wait, all jobs are returned, and the next request fails.
        let allowed = call.caller.still_may(Operation::Read, Resource::group(group));
        let mut room = if allowed.is_ok() { quota.at_once(limit) } else { 0 };
        let mut returned = Vec::new();
        for (id, leases) in by_partition {
            let batches = self.batches_of(call, &image, id, &leases, room).await;
            let (records, end) = batches.unwrap_or_default();
            room = room.saturating_sub(records.len());
            let (read, unread): (BTreeMap<u64, Leased>, BTreeMap<u64, Leased>) =
                leases.into_iter().partition(|(offset, _)| *offset < end);
            returned.extend(unread.into_values().map(|lease| Settlement {
                of: Handed { partition: id, lease },
                verdict: Verdict::Return,
                cause: String::new(),
            }));
            if read.is_empty() {
                continue;
            }
            let one = found.entry(id).or_default();
            one.acquired_records = ranges(&read);
            one.records = records;
            session.held.extend(read.into_iter().map(|(offset, of)| ((id, offset), of)));
        }
        // If this fails, the leases expire.
        self.settle_shares(key, returned).await;
        Ok(i32::try_from(lease_ms).unwrap_or(i32::MAX))
    }

    /// The batches with these offsets, as far as there is room, and up to where they go.
    async fn batches_of(
        &self,
        call: &Call,
        image: &Image,
        id: PartitionId,
        leases: &BTreeMap<u64, Leased>,
        room: usize,
    ) -> Result<(Bytes, u64), ApiError> {
        let unknown = || ApiError::new(R::UnknownTopic, "the topic was deleted");
        let topic = image.topics.get(&id.topic).ok_or_else(unknown)?.name.clone();
        let (mut pieces, mut end, mut left) = (Vec::new(), 0, room);
        while let Some((next, _)) = leases.range(end..).next()
            && left > 0
        {
            let wanted = Wanted {
                caller: call.caller.clone(),
                connection: Some(call.connection.clone()),
                until: Some(Instant::now() + MAX_WAIT),
                topic: topic.clone(),
                topic_id: Some(id.topic),
                partition: id.index,
                offset: *next,
                max_bytes: left.min(READ_BYTES),
                max_records: u64::MAX,
                wait: Duration::ZERO,
                format: Format::Batches,
                allow_follower: false,
                isolation: Isolation::ReadUncommitted,
            };
            let read = self.log.read(&wanted).await?.response;
            let Some(Payload::RecordBatches(batches)) = read.payload else { break };
            if batches.is_empty() {
                break;
            }
            end = payload::extent(&batches, *next)?.1.max(next + 1);
            left = left.saturating_sub(batches.len());
            pieces.push(batches);
        }
        let records = if pieces.len() == 1 { pieces.remove(0) } else { pieces.concat().into() };
        Ok((records, end))
    }
}

/// Jobs that follow each other and were delivered as often, together.
fn ranges(leases: &BTreeMap<u64, Leased>) -> Vec<AcquiredRecords> {
    let mut ranges: Vec<AcquiredRecords> = Vec::new();
    for (offset, Leased { deliveries, .. }) in leases {
        let offset = offset_number(*offset);
        let delivery_count = i16::try_from(*deliveries).unwrap_or(i16::MAX);
        match ranges.last_mut() {
            Some(last)
                if last.last_offset + 1 == offset && last.delivery_count == delivery_count =>
            {
                last.last_offset = offset;
            }
            _ => ranges.push(AcquiredRecords {
                first_offset: offset,
                last_offset: offset,
                delivery_count,
            }),
        }
    }
    ranges
}
