//! ShareFetch and ShareAcknowledge.

use super::{Session, Sessions, id_of, leader, partition_code};
use crate::errors::code;
use crate::{Handler, fetch_deadline, group_by_topic, int32, offset_number};
use ottla_broker::quotas::Quota;
use ottla_broker::share::{
    AcknowledgeJobs, AcquireBatches, AcquiredBatches, CheckShareGroup, Leased, MemberKey,
    ReleaseJobs,
};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::{PartitionId, TopicId};
use std::collections::BTreeMap;

/// Maximum jobs per response. Clients request 500.
const MAX_RECORDS: i32 = 5_000;

type PartitionCodes = BTreeMap<PartitionId, ErrorCode>;
type Fetched = BTreeMap<PartitionId, ShareFetchedPartition>;

impl Handler {
    pub(crate) async fn share_acknowledge(
        &self,
        request: ShareAcknowledgeRequest,
    ) -> ShareAcknowledgeResponse {
        let mut sessions = self.shares.lock().await;
        let epoch = request.share_session_epoch;
        let acknowledged = async {
            let (key, rejected) =
                self.check_member(request.group_id, request.member_id, &request.topics).await?;
            if epoch == 0 {
                return Err(ErrorCode::InvalidShareSessionEpoch);
            }
            let codes = self
                .acknowledge(&key, sessions.session(&key, epoch)?, &request.topics, &rejected)
                .await;
            if epoch < 0 {
                self.close_session(&mut sessions, &key).await;
            }
            Ok(codes)
        };
        let codes = match acknowledged.await {
            Ok(codes) => codes,
            Err(error_code) => {
                return ShareAcknowledgeResponse { error_code, ..Default::default() };
            }
        };
        let catalog = self.broker.catalog();
        let partitions = codes.into_iter().map(|(id, error_code)| {
            let (partition_index, current_leader) = (int32(id.index), leader(&catalog, id));
            (
                id_of(id.topic),
                ShareAcknowledgedPartition {
                    partition_index,
                    error_code,
                    current_leader,
                    ..Default::default()
                },
            )
        });
        let topic = |(topic_id, partitions)| ShareAcknowledgedTopic { topic_id, partitions };
        ShareAcknowledgeResponse {
            responses: group_by_topic(partitions).map(topic).collect(),
            ..Default::default()
        }
    }

    pub(crate) async fn share_fetch(&self, request: ShareFetchRequest) -> ShareFetchResponse {
        let (fetched, lease_ms) =
            match self.fetch_in_session(&mut *self.shares.lock().await, request).await {
                Ok(fetched) => fetched,
                Err(error_code) => return ShareFetchResponse { error_code, ..Default::default() },
            };
        let catalog = self.broker.catalog();
        let partitions = fetched.into_iter().map(|(id, partition)| {
            let (partition_index, current_leader) = (int32(id.index), leader(&catalog, id));
            (
                id_of(id.topic),
                ShareFetchedPartition { partition_index, current_leader, ..partition },
            )
        });
        let topic = |(topic_id, partitions)| ShareFetchedTopic { topic_id, partitions };
        ShareFetchResponse {
            throttle_time_ms: int32(self.context.throttle(Quota::ConsumerBytes).ms()),
            acquisition_lock_timeout_ms: int32(lease_ms),
            responses: group_by_topic(partitions).map(topic).collect(),
            ..Default::default()
        }
    }

    /// Releases the jobs of a connection that has ended.
    pub(crate) async fn end_share_sessions(&self) {
        let mut sessions = self.shares.lock().await;
        while let Some(key) = sessions.open.keys().next().cloned() {
            self.close_session(&mut sessions, &key).await;
        }
    }

    async fn close_session(&self, sessions: &mut Sessions, key: &MemberKey) {
        if let Some(session) = sessions.open.remove(key) {
            // If this fails, the leases expire.
            drop(self.call(ReleaseJobs(key.clone(), session.into_held())).await);
        }
    }

    /// Returns the member, and the named partitions that are rejected.
    async fn check_member(
        &self,
        group: Option<String>,
        member: Option<String>,
        topics: &[ShareFetchTopic],
    ) -> Result<(MemberKey, PartitionCodes), ErrorCode> {
        let (group, member) = group.zip(member).ok_or(ErrorCode::InvalidRequest)?;
        let key = MemberKey { group: group.into(), member: member.into() };
        let check = CheckShareGroup(key.group.clone(), named(topics).map(|(id, _)| id).collect());
        let errors = self.call(check).await.map_err(|error| code(&error))?;
        Ok((key, errors.iter().map(|(id, error)| (*id, partition_code(error))).collect()))
    }

    /// Returns the code of each partition that has acknowledgements.
    async fn acknowledge(
        &self,
        key: &MemberKey,
        session: &mut Session,
        topics: &[ShareFetchTopic],
        rejected: &PartitionCodes,
    ) -> PartitionCodes {
        let (mut all, mut codes) = (Vec::new(), PartitionCodes::new());
        for (id, batches) in named(topics).filter(|(_, batches)| !batches.is_empty()) {
            let error_code = rejected.get(&id).copied().unwrap_or_else(|| {
                let added = session.acknowledgements(id, batches).map(|more| all.extend(more));
                added.map_or(ErrorCode::InvalidRecordState, |()| ErrorCode::None)
            });
            codes.insert(id, error_code);
        }
        if !all.is_empty() {
            match self.call(AcknowledgeJobs(key.clone(), all)).await {
                Ok(errors) => {
                    codes.extend(errors.iter().map(|(id, error)| (*id, partition_code(error))))
                }
                Err(error) => {
                    let sent = codes.values_mut().filter(|one| **one == ErrorCode::None);
                    sent.for_each(|one| *one = code(&error));
                }
            }
        }
        codes
    }

    /// Also returns the duration of the leases.
    async fn fetch_in_session(
        &self,
        sessions: &mut Sessions,
        request: ShareFetchRequest,
    ) -> Result<(Fetched, u32), ErrorCode> {
        let epoch = request.share_session_epoch;
        let (key, rejected) =
            self.check_member(request.group_id, request.member_id, &request.topics).await?;
        if epoch == 0 {
            self.close_session(sessions, &key).await;
        }
        let (session, mut fetched) = (sessions.session(&key, epoch)?, Fetched::new());
        for (id, _) in named(&request.topics) {
            match rejected.get(&id) {
                Some(error_code) => fetched.entry(id).or_default().error_code = *error_code,
                None => _ = session.partitions.insert(id),
            }
        }
        for (id, error_code) in self.acknowledge(&key, session, &request.topics, &rejected).await {
            fetched.entry(id).or_default().acknowledge_error_code = error_code;
        }
        for topic in &request.forgotten_topics_data {
            for id in topic.partitions.iter().filter_map(|index| partition(topic.topic_id, *index))
            {
                session.partitions.remove(&id);
            }
        }
        if epoch < 0 {
            self.close_session(sessions, &key).await;
            return Ok((fetched, 0));
        }
        if request.is_renew_ack || request.max_records <= 0 {
            return Ok((fetched, 0));
        }
        let acquire = AcquireBatches {
            key,
            partitions: session.partitions.clone(),
            served: session.served.clone(),
            max_records: request.max_records.min(MAX_RECORDS).unsigned_abs() as usize,
            max_bytes: usize::try_from(request.max_bytes).unwrap_or(0),
        };
        let acquired = self
            .call_until(acquire, fetch_deadline(request.max_wait_ms))
            .await
            .map_err(|error| code(&error))?;
        if let Some(served) = acquired.served {
            session.served = served;
        }
        for (id, error) in acquired.errors {
            fetched.entry(id).or_default().error_code = partition_code(&error);
        }
        for (id, AcquiredBatches { batches, leases }) in acquired.batches {
            let partition = fetched.entry(id).or_default();
            (partition.acquired_records, partition.records) = (ranges(&leases), batches);
            session.held.extend(leases.into_iter().map(|(offset, lease)| ((id, offset), lease)));
        }
        Ok((fetched, acquired.lease_ms))
    }
}

fn partition(topic: [u8; 16], index: i32) -> Option<PartitionId> {
    let topic = TopicId::from_wire(&topic)?;
    Some(PartitionId { topic, index: u32::try_from(index).ok()? })
}

/// The partitions that a request names, with their acknowledgements.
fn named(
    topics: &[ShareFetchTopic],
) -> impl Iterator<Item = (PartitionId, &[AcknowledgementBatch])> {
    topics.iter().flat_map(|topic| {
        let partitions = topic.partitions.iter();
        partitions.filter_map(|one| {
            Some((partition(topic.topic_id, one.partition_index)?, &*one.acknowledgement_batches))
        })
    })
}

/// Merges consecutive offsets with the same delivery count into ranges.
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
