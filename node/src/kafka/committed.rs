//! Committed offsets of groups.

use super::errors::{code, refused};
use super::groups::by_topic;
use super::{Call, Kafka, WITHIN, epoch_number, offset_number};
use crate::services::Committed;
use ottla_access::{Operation, Resource};
use ottla_coordinator::classic::{Answer as Told, DescribedMember, Member, Request as Ask};
use ottla_coordinator::groups::{Commit, Committer, GroupId, MAX_OFFSET_METADATA_BYTES};
use ottla_coordinator::{Answer, Refusal, Request};
use ottla_kafka::messages::*;
use ottla_kafka::{ConsumerSubscription, ErrorCode, Malformed};
use ottla_metadata::image::Image;
use ottla_proto::{ApiError, PartitionId};
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// How long OffsetFetch waits for a group to have a coordinator again.
const COORDINATOR_CHANGE: Duration = Duration::from_secs(3);

const RETRY_BACKOFF: Duration = Duration::from_millis(50);

impl Kafka {
    /// As in Kafka, each partition has an outcome, and an offset may be beyond the end.
    pub(super) async fn commit_offsets(
        &self,
        call: &Call,
        request: OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let image = self.image();
        let mut commits = Vec::new();
        let mut topics = Vec::new();
        for topic in request.topics {
            let mut partitions = Vec::new();
            for asked in topic.partitions {
                let index = asked.index;
                let allowed = call.caller.may(Operation::Read, Resource::topic(&topic.name));
                let allowed = allowed.map_err(|error| code(&error));
                let commit = allowed.and_then(|()| commit(&image, &topic.name, asked));
                let error_code = commit.as_ref().err().copied().unwrap_or_default();
                commits.extend(commit);
                partitions.push(PartitionError { index, error_code });
            }
            topics.push(CommittedTopic { name: topic.name, partitions });
        }
        let group = GroupId::from(request.group_id.as_str());
        let epoch = request.generation_id_or_member_epoch;
        // For a group that has no members: as tools do.
        let ask = if epoch < 0 {
            Request::Commit(Arc::clone(&group), Committer::Anybody, commits)
        } else {
            let (id, instance_id) = (request.member_id, request.group_instance_id);
            let member = Member { id, instance_id, generation: epoch };
            Request::Classic(Arc::clone(&group), Ask::Commit(member, commits))
        };
        if let Err(error) = self.ask((call, Operation::Read), &group, ask, WITHIN).await {
            let error_code = refused(&error);
            for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.error_code = error_code;
            }
        }
        OffsetCommitResponse { throttle_time_ms: 0, topics }
    }

    /// Of partitions that no member reads.
    pub(super) async fn delete_offsets(
        &self,
        call: &Call,
        request: OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        let group = GroupId::from(request.group_id.as_str());
        let read = match self.topics_read_by(call, &group).await {
            Ok(read) => read,
            Err(error_code) => return OffsetDeleteResponse { error_code, ..Default::default() },
        };
        let image = self.image();
        let mut deleted = BTreeSet::new();
        let is_allowed = |topic: &str| {
            call.caller.may(Operation::Read, Resource::topic(topic)).map_err(|error| code(&error))
        };
        let mut outcome = |topic: &str, index: i32| match place(&image, topic, index) {
            _ if is_allowed(topic).is_err() => ErrorCode::TopicAuthorizationFailed,
            None => ErrorCode::UnknownTopicOrPartition,
            Some(_) if read.contains(topic) => ErrorCode::GroupSubscribedToTopic,
            Some(id) => {
                deleted.insert(id);
                ErrorCode::None
            }
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.iter().map(|OffsetDeletePartition { index }| {
                PartitionError { index: *index, error_code: outcome(&topic.name, *index) }
            });
            CommittedTopic { partitions: partitions.collect(), name: topic.name }
        });
        let topics = topics.collect();
        let ask = Request::DeleteOffsets(Arc::clone(&group), deleted);
        match self.ask((call, Operation::Delete), &group, ask, WITHIN).await {
            Ok(_) => OffsetDeleteResponse { topics, ..Default::default() },
            Err(error) => {
                OffsetDeleteResponse { error_code: refused(&error), ..Default::default() }
            }
        }
    }

    /// The topics that members of a group, of either kind, subscribe to.
    async fn topics_read_by(
        &self,
        call: &Call,
        group: &GroupId,
    ) -> Result<BTreeSet<String>, ErrorCode> {
        let right = (call, Operation::Delete);
        let described = self.ask_classic(right, group, Ask::Describe, WITHIN).await;
        let members = match described.map_err(|error| refused(&error))? {
            Told::Described(found) => found.members,
            _ => return Err(ErrorCode::UnknownServerError),
        };
        if !members.is_empty() {
            let topics =
                |one: DescribedMember| Ok(ConsumerSubscription::decode(one.metadata)?.topics);
            let topics: Result<Vec<_>, Malformed> = members.into_iter().map(topics).collect();
            // Of another protocol, whose members cannot be asked what they read.
            let topics = topics.map_err(|_| ErrorCode::NonEmptyGroup)?;
            return Ok(topics.into_iter().flatten().collect());
        }
        match self.ask(right, group, Request::Get(Arc::clone(group)), WITHIN).await {
            Ok(Answer::Group(found)) => {
                Ok(found.members.into_values().flat_map(|member| member.fact.topics).collect())
            }
            Ok(_) => Err(ErrorCode::UnknownServerError),
            Err(error) => Err(refused(&error)),
        }
    }

    pub(super) async fn fetch_offsets(
        &self,
        call: &Call,
        request: OffsetFetchRequest,
    ) -> OffsetFetchResponse {
        if call.version >= 8 {
            let mut groups = Vec::new();
            let asked = request.groups.into_iter().map(|group| (group.group_id, group.topics));
            for (group_id, topics) in asked.collect::<BTreeMap<_, _>>() {
                let asked = (topics, request.require_stable);
                let (topics, error_code) = self.offsets_of(call, &group_id, asked).await;
                groups.push(FetchedOffsetsGroup { group_id, topics, error_code });
            }
            return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
        }
        let asked = (request.topics, request.require_stable);
        let (topics, error_code) = self.offsets_of(call, &request.group_id, asked).await;
        OffsetFetchResponse { topics, error_code, ..OffsetFetchResponse::default() }
    }

    /// Whichever node coordinates the group. Told that another one does, librdkafka would hand the
    /// error to the application, and not read the partitions until they are assigned anew. All
    /// clients ask again while groups are being loaded, so what cannot be known now is told so.
    async fn committed(&self, call: &Call, group: &str) -> Result<Committed, ErrorCode> {
        let get = Request::Get(group.into());
        let refusal = match self.ask((call, Operation::Describe), group, get, WITHIN).await {
            Ok(Answer::Group(group)) => return Ok(Committed::from(*group)),
            Ok(_) => return Err(ErrorCode::UnknownServerError),
            Err(refusal) => refusal,
        };
        if let Refusal::Node(ApiError { leader: Some(coordinator), .. }) = &refusal {
            let committed = self.groups.committed_at(coordinator, group).await;
            return committed.map_err(|error| {
                tracing::debug!(group, %error, "the coordinator does not tell what is committed");
                ErrorCode::CoordinatorLoadInProgress
            });
        }
        match refused(&refusal) {
            ErrorCode::GroupIdNotFound => Ok(Committed::default()),
            ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                Err(ErrorCode::CoordinatorLoadInProgress)
            }
            other => Err(other),
        }
    }

    /// The first version has room for an error only in each partition.
    async fn offsets_of(
        &self,
        call: &Call,
        group: &str,
        (topics, stable): (Option<Vec<OffsetFetchTopic>>, bool),
    ) -> (Vec<FetchedOffsetsTopic>, ErrorCode) {
        // librdkafka retries only twice, which may not outlast a coordinator change.
        let deadline = Instant::now() + COORDINATOR_CHANGE;
        let found = loop {
            match self.committed(call, group).await {
                Err(ErrorCode::CoordinatorLoadInProgress) if Instant::now() < deadline => {
                    sleep(RETRY_BACKOFF).await
                }
                found => break found,
            }
        };
        let error_code = found.as_ref().err().copied().unwrap_or_default();
        let found = found.unwrap_or_default();
        let image = self.image();
        let sees = |topic: &str| call.caller.sees(Resource::topic(topic));
        let topics = topics.unwrap_or_else(|| {
            let mut all = all_of(&image, &found);
            all.retain(|topic| sees(&topic.name));
            all
        });
        let offset = |name: &str, index: i32| {
            let id = place(&image, name, index);
            let fact = id.and_then(|id| found.offsets.get(&id));
            let none = FetchedOffset { index, metadata: Some(String::new()), ..Default::default() };
            if !sees(name) {
                let error_code = ErrorCode::TopicAuthorizationFailed;
                return FetchedOffset { error_code, ..none };
            }
            // The client asks again (KIP-447).
            if stable && id.is_some_and(|id| found.unstable.contains(&id)) {
                let error_code = ErrorCode::UnstableOffsetCommit;
                return FetchedOffset { error_code, ..none };
            }
            fact.map_or(FetchedOffset { error_code, ..none }, |fact| FetchedOffset {
                index,
                committed_offset: offset_number(fact.offset),
                committed_leader_epoch: fact.leader_epoch.map_or(-1, epoch_number),
                metadata: Some(fact.metadata.clone()),
                error_code,
            })
        };
        let topic = |asked: OffsetFetchTopic| FetchedOffsetsTopic {
            partitions: asked.partition_indexes.iter().map(|i| offset(&asked.name, *i)).collect(),
            name: asked.name,
        };
        (topics.into_iter().map(topic).collect(), error_code)
    }
}

pub(super) fn place(image: &Image, topic: &str, index: i32) -> Option<PartitionId> {
    let topic = image.topic_by_name(topic)?;
    let index = u32::try_from(index).ok().filter(|index| *index < topic.partitions)?;
    Some(PartitionId { topic: topic.id, index })
}

pub(super) fn commit(
    image: &Image,
    topic: &str,
    asked: OffsetCommitPartition,
) -> Result<Commit, ErrorCode> {
    let partition = place(image, topic, asked.index).ok_or(ErrorCode::UnknownTopicOrPartition)?;
    let metadata = asked.committed_metadata.unwrap_or_default();
    if metadata.len() > MAX_OFFSET_METADATA_BYTES {
        return Err(ErrorCode::OffsetMetadataTooLarge);
    }
    Ok(Commit {
        partition,
        offset: u64::try_from(asked.committed_offset).map_err(|_| ErrorCode::OffsetOutOfRange)?,
        leader_epoch: u32::try_from(asked.committed_leader_epoch).ok(),
        metadata,
    })
}

/// All partitions with a committed offset.
fn all_of(image: &Image, committed: &Committed) -> Vec<OffsetFetchTopic> {
    let topic = |(name, partition_indexes)| OffsetFetchTopic { name, partition_indexes };
    by_topic(image, committed.offsets.keys()).into_iter().map(topic).collect()
}
