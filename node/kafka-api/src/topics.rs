//! CreateTopics, CreatePartitions and DeleteTopics. The controller validates the changes.

use super::configs::topic_configs;
use super::errors::{code_and_message, failed};
use super::options::{nearest_value, replace_deprecated};
use super::{Handler, concurrently, deadline, partition_index, repeated, split_duplicates};
use ottla_access::{Operation, Resource};
use ottla_broker::admin::DeleteTopicById;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, TopicId, v1};
use std::collections::{BTreeMap, BTreeSet};
use tokio::time::Instant;

impl Handler {
    pub(super) async fn create_topics(&self, request: CreateTopicsRequest) -> CreateTopicsResponse {
        let deadline = deadline(request.timeout_ms);
        let reject = |name, error| CreatedTopic { name, ..failed!(CreatedTopic, error) };
        let (singles, duplicates) = split_duplicates(request.topics, |topic| topic.name.clone());
        let mut topics: Vec<_> =
            duplicates.into_iter().map(|name| reject(name, repeated())).collect();
        let created = concurrently(singles, |topic| async move {
            let name = topic.name.clone();
            let created = self.create_topic(topic, request.validate_only, deadline).await;
            created.unwrap_or_else(|error| reject(name, error))
        });
        topics.extend(created.await);
        CreateTopicsResponse { throttle_time_ms: 0, topics }
    }

    async fn create_topic(
        &self,
        topic: CreatableTopic,
        validate_only: bool,
        deadline: Instant,
    ) -> Result<CreatedTopic, ApiError> {
        let has_assignments = !topic.assignments.is_empty();
        if has_assignments && (topic.num_partitions, topic.replication_factor) != (-1, -1) {
            let message = "with assignments, the partition count and replication factor must be -1";
            return Err(ApiError::invalid(message));
        }
        let assignment =
            |one: ReplicaAssignment| partition_replicas(one.partition_index, one.broker_ids);
        let number = |number: i32, reason, what: &str| match number {
            -1 => Ok(0),
            number if number > 0 => Ok(number.unsigned_abs()),
            number => Err(ApiError::new(reason, format!("{number} {what}"))),
        };
        let mut configs = BTreeMap::new();
        for TopicConfig { name, value } in topic.configs {
            let value = value.ok_or_else(|| {
                ApiError::new(R::InvalidConfig, format!("{name} is null, expected a value"))
            })?;
            let value = nearest_value(&name, value);
            configs.insert(name, value);
        }
        replace_deprecated(&mut configs);
        let create = v1::CreateTopicRequest {
            partitions: number(topic.num_partitions, R::InvalidPartitions, "partitions")?,
            replication_factor: number(
                topic.replication_factor.into(),
                R::InvalidReplicationFactor,
                "replicas",
            )?,
            configs: configs.clone().into_iter().collect(),
            validate_only,
            assignments: topic.assignments.into_iter().map(assignment).collect(),
            name: topic.name,
            ..Default::default()
        };
        let created = self.call_until(create, deadline).await?;
        let topic = created.topic.unwrap_or_default();
        let topic_id = topic.topic_id[..].try_into().unwrap_or_default();
        if !self.context.rights(Resource::topic(&topic.name)).has(Operation::DescribeConfigs) {
            let configs = Some(Vec::new());
            return Ok(CreatedTopic {
                topic_id,
                configs,
                name: topic.name,
                topic_config_error_code: ErrorCode::TopicAuthorizationFailed,
                ..Default::default()
            });
        }
        let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
        let configs = topic_configs(self.broker.catalog().describe_new_options(&configs, replicas));
        Ok(CreatedTopic {
            topic_id,
            num_partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs: Some(configs.into_iter().map(created_config).collect()),
            name: topic.name,
            ..CreatedTopic::default()
        })
    }

    pub(super) async fn create_partitions(
        &self,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let deadline = deadline(request.timeout_ms);
        let mut results = Vec::new();
        let outcome = |name, error: Option<ApiError>| {
            let (error_code, error_message) = code_and_message(error);
            CreatedPartitions { name, error_code, error_message }
        };
        let (singles, duplicates) = split_duplicates(request.topics, |topic| topic.name.clone());
        results.extend(duplicates.into_iter().map(|name| outcome(name, Some(repeated()))));
        let created = concurrently(
            singles,
            |CreatePartitionsTopic { name, count, assignments }| async move {
                let before = self.broker.catalog().topic(&name).map_or(0, |topic| topic.partitions);
                let indexed = (before.cast_signed()..).zip(assignments.into_iter().flatten());
                let create = v1::CreatePartitionsRequest {
                    name: name.clone(),
                    partitions: u32::try_from(count).unwrap_or_default(),
                    validate_only: request.validate_only,
                    assignments: indexed
                        .map(|(index, one)| partition_replicas(index, one.broker_ids))
                        .collect(),
                    ..Default::default()
                };
                let created = self.call_until(create, deadline).await;
                outcome(name, created.err())
            },
        );
        results.extend(created.await);
        CreatePartitionsResponse { throttle_time_ms: 0, results }
    }

    pub(super) async fn delete_topics(&self, request: DeleteTopicsRequest) -> DeleteTopicsResponse {
        let deadline = deadline(request.timeout_ms);
        let named = |name: String| DeletableTopic { name: Some(name), ..Default::default() };
        let named = request.topic_names.into_iter().map(named);
        let outcome = |topic: DeletableTopic, error: Option<ApiError>| {
            let (error_code, error_message) = code_and_message(error);
            DeletedTopic { name: topic.name, topic_id: topic.topic_id, error_code, error_message }
        };
        let requested: Vec<_> = request.topics.into_iter().chain(named).collect();
        let names: BTreeSet<_> = requested.iter().filter_map(|topic| topic.name.clone()).collect();
        let ids: BTreeSet<_> = requested.iter().map(|topic| topic.topic_id).collect();
        let requested = requested.into_iter().map(|topic| self.deletable(topic)).collect();
        let (singles, duplicates) =
            split_duplicates(requested, |(topic, _)| (topic.name.clone(), topic.topic_id));
        let mut responses: Vec<_> = duplicates
            .into_iter()
            .map(|(name, topic_id)| outcome(DeletableTopic { name, topic_id }, Some(repeated())))
            .collect();
        let deleted = concurrently(singles, |(topic, error_code)| async move {
            let Some(name) = topic.name.clone() else {
                return DeletedTopic { error_code, ..outcome(topic, None) };
            };
            let id = TopicId::from_wire(&topic.topic_id).filter(|_| error_code == ErrorCode::None);
            match self.call_until(DeleteTopicById { name, id }, deadline).await.err() {
                Some(error) if id.is_none() && error.reason == R::UnknownTopic => {
                    DeletedTopic { error_code, ..outcome(topic, None) }
                }
                error => outcome(topic, error),
            }
        });
        responses.extend(deleted.await);
        // A rejected client must not learn what it did not send: a topic's id, or a hidden name.
        for response in responses.iter_mut().filter(|one| one.error_code != ErrorCode::None) {
            if !ids.contains(&response.topic_id) {
                response.topic_id = Default::default();
            }
            let is_hidden =
                |name: &String| !names.contains(name) && !self.context.can_see_topic(name);
            if response.name.as_ref().is_some_and(is_hidden) {
                (response.name, response.error_message) = (None, None);
            }
        }
        DeleteTopicsResponse { throttle_time_ms: 0, responses }
    }

    /// Resolves a topic's name and id, with an error code if it cannot be deleted.
    fn deletable(&self, requested: DeletableTopic) -> (DeletableTopic, ErrorCode) {
        let catalog = self.broker.catalog();
        let id = TopicId::from_wire(&requested.topic_id).filter(|id| !id.0.is_nil());
        let found = match (&requested.name, id) {
            (Some(_), Some(_)) => return (requested, ErrorCode::InvalidRequest),
            (Some(name), None) => catalog.topic(name),
            (None, id) => id.and_then(|id| catalog.topic_by_id(id)),
        };
        match (found, &requested.name) {
            (Some(topic), _) => {
                let (name, topic_id) = (Some(topic.name.clone()), topic.id.0.into_bytes());
                (DeletableTopic { name, topic_id }, ErrorCode::None)
            }
            (None, Some(_)) => (requested, ErrorCode::UnknownTopicOrPartition),
            (None, None) => (requested, ErrorCode::UnknownTopicId),
        }
    }
}

/// Maps negative numbers to ones that no partition or node has.
pub(super) fn partition_replicas(partition: i32, nodes: Vec<i32>) -> v1::PartitionReplicas {
    v1::PartitionReplicas {
        partition: partition_index(partition),
        replicas: nodes.into_iter().map(|node| u64::try_from(node).unwrap_or(u64::MAX)).collect(),
    }
}

fn created_config(config: Config) -> CreatedTopicConfig {
    let Config { name, value, read_only, config_source, is_sensitive, .. } = config;
    CreatedTopicConfig { name, value, read_only, config_source, is_sensitive }
}
