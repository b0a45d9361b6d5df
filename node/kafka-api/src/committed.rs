//! Committed offsets of groups.

use super::errors::{code, of_group};
use super::{Handler, epoch_number, group_by_topic, group_name, int32, partition_index};
use ottla_access::{Operation, Resource};
use ottla_broker::group::CoordinatorError;
use ottla_broker::group::classic::Member;
use ottla_broker::group::{CommitOffsets, CommittedBy, Committer, DeleteOffsets, FetchOffsets};
use ottla_broker::transaction::{Producer, TransactionRef};
use ottla_broker::{Catalog, Guard, Routing};
use ottla_kafka::messages::*;
use ottla_kafka::{ConsumerSubscription, ErrorCode, Request};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, TopicId};
use std::collections::{BTreeMap, BTreeSet};

/// How long a node that does not know a topic id waits for current metadata.
const METADATA_TIMEOUT_MS: i32 = 2_000;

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
        let retention_ms = u64::try_from(request.retention_time_ms).unwrap_or(0);
        let topics = self
            .commit::<OffsetCommitRequest>(
                request.group_id,
                committer,
                None,
                retention_ms,
                request.topics,
            )
            .await;
        OffsetCommitResponse { throttle_time_ms: 0, topics }
    }

    pub(super) async fn commit<R: Request>(
        &self,
        group: String,
        committer: CommittedBy,
        transaction: Option<(Producer, TransactionRef)>,
        retention_ms: u64,
        topics: Vec<OffsetCommitTopic>,
    ) -> Vec<CommittedTopic> {
        let names = Vec::from_iter(
            topics.iter().map(|it| self.requested_name::<R>(&it.name, it.topic_id).ok()),
        );
        let mut offsets = Vec::new();
        for (topic, name) in topics.iter().zip(&names) {
            let (Some(name), id) = (name, self.requested_id::<R>(topic.topic_id)) else { continue };
            offsets.extend(topic.partitions.iter().map(|one| offset_commit(name, id, one)));
        }
        // An admin client resets offsets with this request, and librdkafka's does not retry it.
        let may_be_reset = self.is_shared_connection
            && matches!(committer, CommittedBy::Consumer(Committer::Anybody));
        let guard = if may_be_reset { Guard::None } else { self.context.guard(None) };
        let commit = CommitOffsets {
            group: group_name(&group),
            committer,
            transaction,
            offsets,
            strict: false,
            retention_ms,
            guard,
        };
        let mut errors = self.call(commit).await.map(|result| result.errors.into_iter());
        let mut result = |topic: Option<&str>, partition: OffsetCommitPartition| PartitionError {
            index: partition.index,
            error_code: match &mut errors {
                Err(CoordinatorError::Api(error)) if error.reason == ErrorReason::AccessDenied => {
                    code(error)
                }
                _ if topic.is_none() => ErrorCode::UnknownTopicId,
                Err(_)
                    if !self
                        .context
                        .rights(Resource::topic(topic.unwrap_or_default()))
                        .has(Operation::Read) =>
                {
                    ErrorCode::TopicAuthorizationFailed
                }
                Err(error) => of_group(error),
                Ok(errors) => errors.next().flatten().map_or(ErrorCode::None, |error| code(&error)),
            },
        };
        let topic = |(topic, name): (OffsetCommitTopic, Option<String>)| CommittedTopic {
            partitions: topic
                .partitions
                .into_iter()
                .map(|one| result(name.as_deref(), one))
                .collect(),
            name: topic.name,
            topic_id: topic.topic_id,
        };
        topics.into_iter().zip(names).map(topic).collect()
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
            ..Default::default()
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
        (mut topics, stable): (Option<Vec<OffsetFetchTopic>>, bool),
    ) -> (Vec<FetchedOffsetsTopic>, ErrorCode) {
        let is_by_id = self.version > OffsetFetchRequest::API.newest_by_name();
        if is_by_id {
            self.name_topics(topics.as_deref_mut().unwrap_or_default()).await;
        }
        // Any node responds. librdkafka passes NOT_COORDINATOR to the application, and then does
        // not read the partitions until they are reassigned.
        let request = v1::FetchOffsetsRequest { group: group_name(group), ..Default::default() };
        let names =
            topics.iter().flatten().map(|it| it.name.clone()).filter(|it| !it.is_empty()).collect();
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
            .chain(&found.negative_offsets)
            .filter(|one| !one.topic.is_empty())
            .map(|one| ((&*one.topic, one.partition), one))
            .collect();
        let unstable = found
            .unstable
            .iter()
            .flat_map(|one| one.partitions.iter().map(|index| (&*one.topic, *index)));
        let unstable: BTreeSet<_> = unstable.filter(|_| stable).collect();
        let offset = |name: &str, topic_id: [u8; 16], index: i32| {
            let key = (name, partition_index(index));
            let none = FetchedOffset {
                index,
                metadata: Some(String::new()),
                error_code,
                ..Default::default()
            };
            if is_by_id
                && (name.is_empty()
                    || offsets.get(&key).is_some_and(|it| it.topic_id != topic_id[..]))
            {
                return FetchedOffset { error_code: ErrorCode::UnknownTopicId, ..none };
            }
            if !is_rejected && !self.context.can_see_topic(name) {
                return FetchedOffset { error_code: ErrorCode::TopicAuthorizationFailed, ..none };
            }
            // The client retries (KIP-447).
            if unstable.contains(&key) {
                return FetchedOffset { error_code: ErrorCode::UnstableOffsetCommit, ..none };
            }
            let Some(committed) = offsets.get(&key) else { return none };
            FetchedOffset {
                committed_offset: committed.offset.cast_signed(),
                committed_leader_epoch: committed.leader_epoch.map_or(-1, epoch_number),
                metadata: Some(committed.metadata.clone()),
                ..none
            }
        };
        let all = || {
            let topics = group_by_topic(
                offsets.values().map(|one| ((&one.topic, &one.topic_id), int32(one.partition))),
            );
            topics
                .map(|((name, id), partition_indexes)| OffsetFetchTopic {
                    name: name.clone(),
                    topic_id: id[..].try_into().unwrap_or_default(),
                    partition_indexes,
                })
                .collect()
        };
        let topic = |OffsetFetchTopic { name, topic_id, partition_indexes }| FetchedOffsetsTopic {
            partitions: partition_indexes
                .into_iter()
                .map(|index| offset(&name, topic_id, index))
                .collect(),
            name,
            topic_id,
        };
        (topics.unwrap_or_else(all).into_iter().map(topic).collect(), error_code)
    }

    /// Sets the names of known ids. An unknown id fails a consumer, so stale metadata must not cause it.
    async fn name_topics(&self, topics: &mut [OffsetFetchTopic]) {
        let name = |catalog: &Catalog, topic: &OffsetFetchTopic| {
            catalog.topic_name(TopicId::from_wire(&topic.topic_id)?).ok()
        };
        let mut catalog = self.broker.catalog();
        if topics.iter().any(|it| name(&catalog, it).is_none()) {
            catalog = self
                .broker
                .current_catalog(super::deadline(METADATA_TIMEOUT_MS))
                .await
                .unwrap_or(catalog);
        }
        topics.iter_mut().for_each(|it| it.name = name(&catalog, it).unwrap_or_default());
    }
}

fn offset_commit(
    topic: &str,
    id: Option<TopicId>,
    partition: &OffsetCommitPartition,
) -> v1::OffsetCommit {
    v1::OffsetCommit {
        topic: topic.to_owned(),
        topic_id: id.map(|id| id.to_wire().into()).unwrap_or_default(),
        partition: partition_index(partition.index),
        offset: partition.committed_offset.cast_unsigned(),
        leader_epoch: u32::try_from(partition.committed_leader_epoch).ok(),
        metadata: partition.committed_metadata.clone().unwrap_or_default(),
    }
}
