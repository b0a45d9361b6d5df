//! The node's own writes, wherever the leader is. They are not validated against schemas.

use super::partitions::Partitions;
use super::payload;
use crate::operation::{Call, Operation};
use ottla_commitlog::format::Conditions;
use ottla_metadata::controller::unknown_topic;
use ottla_metadata::image::Image;
use ottla_proto::internal::v1::{WriteCondition, WriteRequest, WriteResponse};
use ottla_proto::v1::{self, produce_request::Payload};
use ottla_proto::{ApiError, LeaderEpoch, PartitionId, SCHEMAS_TOPIC, TopicId};
use ottla_replication::{Acks, ProduceOptions, leader_in};
use tokio::time::Instant;

impl Partitions {
    /// Writes records, and waits until they are committed.
    pub(crate) async fn write(
        &self,
        image: &Image,
        (name, index): (&str, u32),
        payload: Payload,
        condition: Option<WriteCondition>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        // A queue may name any topic for its dead letters.
        if name == SCHEMAS_TOPIC && condition.is_none() {
            super::check_not_internal(name)?;
        }
        let topic = image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?;
        let batch = v1::ProduceRequest {
            topic: name.to_owned(),
            topic_id: topic.id.to_wire().into(),
            partition: index,
            payload: Some(payload),
            ..Default::default()
        };
        let timeout = deadline - Instant::now();
        match leader_in(image, PartitionId { topic: topic.id, index })
            .filter(|it| it.node_id != self.node_id)
        {
            None => self.write_locally(batch, condition, deadline).await,
            // Both imply a feature level at which every node has this call.
            Some(leader) if condition.is_some() || topic.config.validates_schemas() => {
                let response = self.peers.write(
                    &leader,
                    WriteRequest { batch: Some(batch), condition },
                    timeout,
                );
                self.while_leading((name, index), &leader, response).await.map(drop)
            }
            Some(leader) => self
                .while_leading((name, index), &leader, self.peers.produce(&leader, batch, timeout))
                .await
                .map(drop),
        }
    }

    async fn write_locally(
        &self,
        request: v1::ProduceRequest,
        condition: Option<WriteCondition>,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let topic = TopicId::from_wire(&request.topic_id)
            .ok_or_else(|| ApiError::invalid("a topic ID has 16 bytes"))?;
        let mut batch =
            payload::batch(request.payload, None, false, self.metadata.clock().now_ms())?;
        if let Some(WriteCondition { end_offset, leader_epoch }) = condition {
            batch.set_conditions(Conditions {
                topic,
                epoch: LeaderEpoch(leader_epoch),
                end: Some(end_offset),
                keys: Vec::new(),
            });
        }
        let options =
            ProduceOptions { topic_id: Some(topic), ..ProduceOptions::new(Acks::All, deadline) };
        let result = self
            .replicas
            .produce(&request.topic, request.partition, batch, options)
            .await?
            .wait()
            .await;
        if let Some((conflict, condition)) =
            result.as_ref().err().and_then(ApiError::conflict).zip(condition)
        {
            let id = PartitionId { topic, index: request.partition };
            Box::pin(self.replicas.confirm_conflict(
                id,
                LeaderEpoch(condition.leader_epoch),
                conflict,
                deadline,
            ))
            .await?;
        }
        result.map(drop)
    }
}

impl Operation for WriteRequest {
    type Response = WriteResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<WriteResponse, ApiError> {
        broker
            .partitions
            .write_locally(self.batch.unwrap_or_default(), self.condition, deadline)
            .await?;
        Ok(WriteResponse {})
    }
}
