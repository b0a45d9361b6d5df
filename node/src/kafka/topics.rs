//! Topics: created, grown and deleted, by the controller's rules.

use super::errors::code;
use super::options::is_settled;
use super::{Call, Kafka, deadline, named_once, repeated};
use ottla_access::{Operation, Resource};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::controller::Precondition;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, TopicId, v1};
use std::collections::HashMap;
use tokio::time::Instant;

impl Kafka {
    pub(super) async fn create_topics(
        &self,
        call: &Call,
        request: CreateTopicsRequest,
    ) -> CreateTopicsResponse {
        let deadline = deadline(request.timeout_ms);
        let refuse = |name, error: ApiError| CreatedTopic {
            name,
            error_code: code(&error),
            error_message: Some(error.message),
            ..CreatedTopic::default()
        };
        let (singles, others) = named_once(request.topics, |topic| topic.name.clone());
        let mut topics: Vec<_> = others.into_iter().map(|name| refuse(name, repeated())).collect();
        for topic in singles {
            let name = topic.name.clone();
            let created = self.create_topic(call, topic, request.validate_only, deadline).await;
            topics.push(created.unwrap_or_else(|error| refuse(name, error)));
        }
        CreateTopicsResponse { throttle_time_ms: 0, topics }
    }

    async fn create_topic(
        &self,
        call: &Call,
        topic: CreatableTopic,
        validate_only: bool,
        deadline: Instant,
    ) -> Result<CreatedTopic, ApiError> {
        let is_chosen = !topic.assignments.is_empty();
        if is_chosen && (topic.num_partitions, topic.replication_factor) != (-1, -1) {
            let message = "the assignments say how many partitions and replicas there are";
            return Err(ApiError::new(R::InvalidRequest, message));
        }
        let assignment = |one: ReplicaAssignment| chosen(one.partition_index, one.broker_ids);
        let number = |number: i32, reason, what: &str| match number {
            -1 => Ok(0),
            number if number > 0 => Ok(number.unsigned_abs()),
            number => Err(ApiError::new(reason, format!("{number} {what}"))),
        };
        let mut configs = HashMap::new();
        for TopicConfig { name, value } in topic.configs {
            let value = value.ok_or_else(|| {
                ApiError::new(R::InvalidConfig, format!("{name} is null, expected a value"))
            })?;
            if !is_settled(&name, &value)? {
                configs.insert(name, value);
            }
        }
        let create = v1::CreateTopicRequest {
            partitions: number(topic.num_partitions, R::InvalidPartitions, "partitions")?,
            replication_factor: number(
                topic.replication_factor.into(),
                R::InvalidReplicationFactor,
                "replicas",
            )?,
            configs,
            validate_only,
            assignments: topic.assignments.into_iter().map(assignment).collect(),
            name: topic.name,
            ..Default::default()
        };
        let created = self.context.create_topic(&call.caller, create, deadline).await?;
        let topic = created.topic.unwrap_or_default();
        // A topic that is only checked has none.
        let configs = self.topic_configs(&topic.name).unwrap_or_default();
        let replicas = topic.partitions.first().map_or(0, |partition| partition.replicas.len());
        Ok(CreatedTopic {
            topic_id: topic.topic_id[..].try_into().unwrap_or_default(),
            num_partitions: i32::try_from(topic.partitions.len()).unwrap_or(i32::MAX),
            replication_factor: i16::try_from(replicas).unwrap_or(i16::MAX),
            configs: Some(configs.into_iter().map(created_config).collect()),
            name: topic.name,
            ..CreatedTopic::default()
        })
    }

    pub(super) async fn create_partitions(
        &self,
        call: &Call,
        request: CreatePartitionsRequest,
    ) -> CreatePartitionsResponse {
        let deadline = deadline(request.timeout_ms);
        let mut results = Vec::new();
        let outcome = |name, error: Option<ApiError>| CreatedPartitions {
            name,
            error_code: error.as_ref().map_or(ErrorCode::None, code),
            error_message: error.map(|error| error.message),
        };
        let (singles, others) = named_once(request.topics, |topic| topic.name.clone());
        results.extend(others.into_iter().map(|name| outcome(name, Some(repeated()))));
        for CreatePartitionsTopic { name, count, assignments } in singles {
            let before = self.image().topic_by_name(&name).map_or(0, |topic| topic.partitions);
            let places = (before.cast_signed()..).zip(assignments.into_iter().flatten());
            let create = v1::CreatePartitionsRequest {
                name: name.clone(),
                partitions: u32::try_from(count).unwrap_or_default(),
                validate_only: request.validate_only,
                assignments: places.map(|(index, one)| chosen(index, one.broker_ids)).collect(),
                ..Default::default()
            };
            let created = self.context.administer_for(&call.caller, create, deadline).await;
            results.push(outcome(name, created.err()));
        }
        CreatePartitionsResponse { throttle_time_ms: 0, results }
    }

    pub(super) async fn delete_topics(
        &self,
        call: &Call,
        request: DeleteTopicsRequest,
    ) -> DeleteTopicsResponse {
        let deadline = deadline(request.timeout_ms);
        let named = |name: String| DeletableTopic { name: Some(name), ..Default::default() };
        let named = request.topic_names.into_iter().map(named);
        let outcome = |topic: DeletableTopic, error: Option<ApiError>| DeletedTopic {
            name: topic.name,
            topic_id: topic.topic_id,
            error_code: error.as_ref().map_or(ErrorCode::None, code),
            error_message: error.map(|error| error.message),
        };
        let asked = request.topics.into_iter().chain(named);
        let asked = asked.map(|topic| self.deletable(topic)).collect();
        let (singles, others) =
            named_once(asked, |(topic, _)| (topic.name.clone(), topic.topic_id));
        let mut responses: Vec<_> = others
            .into_iter()
            .map(|(name, topic_id)| outcome(DeletableTopic { name, topic_id }, Some(repeated())))
            .collect();
        for (topic, error_code) in singles {
            let name = topic.name.as_deref().unwrap_or_default();
            // Nobody learns which topics there are.
            let allowed = call.caller.may(Operation::Delete, Resource::topic(name));
            if let Err(error) = allowed {
                responses.push(outcome(topic, Some(error)));
                continue;
            }
            if error_code != ErrorCode::None {
                responses.push(DeletedTopic { error_code, ..outcome(topic, None) });
                continue;
            }
            let name = topic.name.clone().unwrap_or_default();
            let delete = v1::DeleteTopicRequest { name, ..Default::default() };
            // By now the name may belong to a newer topic.
            let same = TopicId::from_wire(&topic.topic_id).map(Precondition::TopicExists);
            let failed =
                self.context.administer_if(&call.caller, delete, same, deadline).await.err();
            responses.push(outcome(topic, failed));
        }
        DeleteTopicsResponse { throttle_time_ms: 0, responses }
    }

    /// A topic to delete with both its name and its id, and why it cannot be.
    fn deletable(&self, asked: DeletableTopic) -> (DeletableTopic, ErrorCode) {
        let image = self.image();
        let id = TopicId::from_wire(&asked.topic_id).filter(|id| !id.0.is_nil());
        let found = match (&asked.name, id) {
            (Some(_), Some(_)) => return (asked, ErrorCode::InvalidRequest),
            (Some(name), None) => image.topic_by_name(name),
            (None, id) => id.and_then(|id| image.topics.get(&id)),
        };
        match (found, &asked.name) {
            (Some(topic), _) => {
                let (name, topic_id) = (Some(topic.name.clone()), topic.id.0.into_bytes());
                (DeletableTopic { name, topic_id }, ErrorCode::None)
            }
            (None, Some(_)) => (asked, ErrorCode::UnknownTopicOrPartition),
            (None, None) => (asked, ErrorCode::UnknownTopicId),
        }
    }
}

/// Numbers below 0 are those of no partition and no node.
pub(super) fn chosen(partition: i32, nodes: Vec<i32>) -> v1::PartitionReplicas {
    v1::PartitionReplicas {
        partition: u32::try_from(partition).unwrap_or(u32::MAX),
        replicas: nodes.into_iter().map(|node| u64::try_from(node).unwrap_or(u64::MAX)).collect(),
    }
}

fn created_config(config: Config) -> CreatedTopicConfig {
    let Config { name, value, read_only, config_source, is_sensitive, .. } = config;
    CreatedTopicConfig { name, value, read_only, config_source, is_sensitive }
}
