//! Committed offsets of groups.

use super::errors::{code, of_group};
use super::{Handler, epoch_number, group_by_topic, int32, offset_number, partition_index};
use ottla_access::{Operation, Resource};
use ottla_broker::Routing;
use ottla_broker::group::CoordinatorError;
use ottla_broker::group::classic::Member;
use ottla_broker::group::{CommitOffsets, CommittedBy, Committer, DeleteOffsets, FetchOffsets};
use ottla_broker::transaction::{Producer, TransactionRef};
use ottla_kafka::messages::*;
use ottla_kafka::{ConsumerSubscription, ErrorCode};
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason};
use std::collections::{BTreeMap, BTreeSet};

impl Handler {
    pub(super) async fn commit_offsets(
        &self,
        request: OffsetCommitRequest,
    ) -> OffsetCommitResponse {
        let (id, instance_id, generation) =
            (request.member_id, request.group_instance_id, request.generation_id_or_member_epoch);
        let committer = match generation {
            ..0 => CommittedBy::Consumer(Committer::Anybody),
            _ => CommittedBy::Member(Member { id, instance_id, generation }),
        };
        let topics = self.commit(request.group_id, committer, None, request.topics).await;
        OffsetCommitResponse { throttle_time_ms: 0, topics }
    }

    pub(super) async fn commit(
        &self,
        group: String,
        committer: CommittedBy,
        transaction: Option<(Producer, TransactionRef)>,
        topics: Vec<OffsetCommitTopic>,
    ) -> Vec<CommittedTopic> {
        let offsets = topics.iter().flat_map(|topic| {
            topic.partitions.iter().filter_map(|one| offset_commit(&topic.name, one))
        });
        let commit = CommitOffsets {
            group,
            committer,
            transaction,
            offsets: offsets.collect(),
            strict: false,
        };
        let mut errors = self.call(commit).await.map(Vec::into_iter);
        let mut result = |topic: &str, partition: OffsetCommitPartition| PartitionError {
            index: partition.index,
            error_code: match &mut errors {
                Err(CoordinatorError::Api(error)) if error.reason == ErrorReason::AccessDenied => {
                    code(error)
                }
                Err(_) if !self.context.rights(Resource::topic(topic)).has(Operation::Read) => {
                    ErrorCode::TopicAuthorizationFailed
                }
                Err(error) => of_group(error),
                Ok(_) if partition.committed_offset < 0 => ErrorCode::OffsetOutOfRange,
                Ok(errors) => errors.next().flatten().map_or(ErrorCode::None, |error| code(&error)),
            },
        };
        let topic = |OffsetCommitTopic { name, partitions }| CommittedTopic {
            partitions: partitions.into_iter().map(|one| result(&name, one)).collect(),
            name,
        };
        topics.into_iter().map(topic).collect()
    }

    pub(super) async fn delete_offsets(
        &self,
        request: OffsetDeleteRequest,
    ) -> OffsetDeleteResponse {
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|one| (topic.name.clone(), partition_index(one.index)))
        });
        let delete = DeleteOffsets {
            group: request.group_id,
            partitions: partitions.collect(),
            subscription: |metadata| {
                Some(ConsumerSubscription::decode(metadata.clone()).ok()?.topics)
            },
        };
        let mut errors = match self.call(delete).await {
            Ok(errors) => errors.into_iter(),
            Err(error) => {
                return OffsetDeleteResponse { error_code: of_group(&error), ..Default::default() };
            }
        };
        let mut result = |OffsetDeletePartition { index }| PartitionError {
            index,
            error_code: match errors.next().flatten() {
                None => ErrorCode::None,
                Some(ApiError { reason: ErrorReason::GroupNotEmpty, .. }) => {
                    ErrorCode::GroupSubscribedToTopic
                }
                Some(error) => code(&error),
            },
        };
        let topics = request.topics.into_iter().map(|topic| CommittedTopic {
            name: topic.name,
            partitions: topic.partitions.into_iter().map(&mut result).collect(),
        });
        OffsetDeleteResponse { topics: topics.collect(), ..Default::default() }
    }

    pub(super) async fn fetch_offsets(&self, request: OffsetFetchRequest) -> OffsetFetchResponse {
        if self.version >= 8 {
            let mut groups = Vec::new();
            let requested = request.groups.into_iter().map(|group| (group.group_id, group.topics));
            for (group_id, topics) in requested.collect::<BTreeMap<_, _>>() {
                let requested = (topics, request.require_stable);
                let (topics, error_code) = self.offsets_of(&group_id, requested).await;
                groups.push(FetchedOffsetsGroup { group_id, topics, error_code });
            }
            return OffsetFetchResponse { groups, ..OffsetFetchResponse::default() };
        }
        let requested = (request.topics, request.require_stable);
        let (topics, error_code) = self.offsets_of(&request.group_id, requested).await;
        OffsetFetchResponse { topics, error_code, ..OffsetFetchResponse::default() }
    }

    /// The first version can report an error only per partition.
    async fn offsets_of(
        &self,
        group: &str,
        (topics, stable): (Option<Vec<OffsetFetchTopic>>, bool),
    ) -> (Vec<FetchedOffsetsTopic>, ErrorCode) {
        // Any node responds. librdkafka passes NOT_COORDINATOR to the application, and then does
        // not read the partitions until they are reassigned.
        let request = v1::FetchOffsetsRequest { group: group.to_owned(), ..Default::default() };
        let names = topics.iter().flatten().map(|it| it.name.clone()).collect();
        let fetch = FetchOffsets { request, routing: Routing::Forward, topics: names };
        let (found, error_code) = match self.call(fetch).await {
            Ok(found) => (found, ErrorCode::None),
            Err(error) => match of_group(&error.into()) {
                ErrorCode::NotCoordinator | ErrorCode::CoordinatorNotAvailable => {
                    (Default::default(), ErrorCode::CoordinatorLoadInProgress)
                }
                error_code => (Default::default(), error_code),
            },
        };
        let is_rejected = error_code == ErrorCode::GroupAuthorizationFailed;
        if is_rejected && self.version >= 2 {
            return (Vec::new(), error_code);
        }
        // By the coordinator's names: this node may not know a new topic or partition yet.
        let offsets: BTreeMap<_, _> = found
            .offsets
            .iter()
            .filter(|one| !one.topic.is_empty())
            .map(|one| ((&*one.topic, one.partition), one))
            .collect();
        let unstable = found
            .unstable
            .iter()
            .flat_map(|one| one.partitions.iter().map(|index| (&*one.topic, *index)));
        let unstable: BTreeSet<_> = unstable.filter(|_| stable).collect();
        let offset = |name: &str, index: i32| {
            let key = (name, partition_index(index));
            let none = FetchedOffset {
                index,
                metadata: Some(String::new()),
                error_code,
                ..Default::default()
            };
            if !is_rejected && !self.context.can_see_topic(name) {
                return FetchedOffset { error_code: ErrorCode::TopicAuthorizationFailed, ..none };
            }
            // The client retries (KIP-447).
            if unstable.contains(&key) {
                return FetchedOffset { error_code: ErrorCode::UnstableOffsetCommit, ..none };
            }
            let Some(committed) = offsets.get(&key) else { return none };
            FetchedOffset {
                committed_offset: offset_number(committed.offset),
                committed_leader_epoch: committed.leader_epoch.map_or(-1, epoch_number),
                metadata: Some(committed.metadata.clone()),
                ..none
            }
        };
        let all = || {
            let existing = found.offsets.iter().filter(|one| !one.topic.is_empty());
            let topics =
                group_by_topic(existing.map(|one| (one.topic.clone(), int32(one.partition))));
            topics
                .map(|(name, partition_indexes)| OffsetFetchTopic { name, partition_indexes })
                .collect()
        };
        let topic = |OffsetFetchTopic { name, partition_indexes }| FetchedOffsetsTopic {
            partitions: partition_indexes.into_iter().map(|index| offset(&name, index)).collect(),
            name,
        };
        (topics.unwrap_or_else(all).into_iter().map(topic).collect(), error_code)
    }
}

/// `None` for a negative offset.
fn offset_commit(topic: &str, partition: &OffsetCommitPartition) -> Option<v1::OffsetCommit> {
    Some(v1::OffsetCommit {
        topic: topic.to_owned(),
        partition: partition_index(partition.index),
        offset: u64::try_from(partition.committed_offset).ok()?,
        leader_epoch: u32::try_from(partition.committed_leader_epoch).ok(),
        metadata: partition.committed_metadata.clone().unwrap_or_default(),
        ..Default::default()
    })
}
