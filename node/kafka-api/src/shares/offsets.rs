//! Sets and deletes the start offsets of share groups.

use super::id_of;
use crate::errors::{code, code_and_message, of_group};
use crate::{Handler, partition_index};
use ottla_broker::share::{AlterShareOffsets, DeleteShareOffsets};
use ottla_kafka::messages::*;
use ottla_proto::ApiError;

impl Handler {
    pub(crate) async fn alter_share_offsets(
        &self,
        request: AlterShareGroupOffsetsRequest,
    ) -> AlterShareGroupOffsetsResponse {
        let topics = request.topics.iter().map(starts).collect();
        let results = match self.call(AlterShareOffsets { group: request.group_id, topics }).await {
            Ok(results) => results,
            Err(error) => {
                return AlterShareGroupOffsetsResponse {
                    error_message: Some(error.message.clone()),
                    error_code: of_group(&error.into()),
                    ..Default::default()
                };
            }
        };
        let mut responses = Vec::new();
        for (ShareTopicStarts { topic_name, partitions }, result) in
            request.topics.into_iter().zip(results)
        {
            let topic_id = if result.is_ok() { self.topic_id(&topic_name) } else { [0; 16] };
            let indexes = partitions.into_iter().map(|one| one.partition_index);
            let partitions = match result {
                Ok(errors) => indexes.zip(errors).map(outcome).collect(),
                // Without the message, which would repeat the topic's name for each partition.
                Err(error) => {
                    let error_code = code(&error);
                    let failed =
                        |index| PartitionOutcome { index, error_code, error_message: None };
                    indexes.map(failed).collect()
                }
            };
            responses.push(AlteredShareTopic { topic_name, topic_id, partitions });
        }
        AlterShareGroupOffsetsResponse { responses, ..Default::default() }
    }

    pub(crate) async fn delete_share_offsets(
        &self,
        request: DeleteShareGroupOffsetsRequest,
    ) -> DeleteShareGroupOffsetsResponse {
        let topics = request.topics.into_iter().map(|topic| topic.name).collect();
        let results = match self.call(DeleteShareOffsets { group: request.group_id, topics }).await
        {
            Ok(results) => results,
            Err(error) => {
                return DeleteShareGroupOffsetsResponse {
                    error_message: Some(error.message.clone()),
                    error_code: of_group(&error.into()),
                    ..Default::default()
                };
            }
        };
        let responses = results.into_iter().map(|(topic_name, error)| {
            let topic_id = if error.is_none() { self.topic_id(&topic_name) } else { [0; 16] };
            let (error_code, error_message) = code_and_message(error);
            DeletedShareTopic { topic_name, topic_id, error_code, error_message }
        });
        DeleteShareGroupOffsetsResponse { responses: responses.collect(), ..Default::default() }
    }

    fn topic_id(&self, name: &str) -> [u8; 16] {
        self.broker.catalog().topic(name).map(|topic| id_of(topic.id)).unwrap_or_default()
    }
}

/// In Kafka a negative offset resets the partition, and a queue starts at the earliest record.
fn starts(topic: &ShareTopicStarts) -> (String, Vec<(u32, u64)>) {
    let start = |one: &SharePartitionStart| {
        (partition_index(one.partition_index), u64::try_from(one.start_offset).unwrap_or(0))
    };
    (topic.topic_name.clone(), topic.partitions.iter().map(start).collect())
}

fn outcome((index, error): (i32, Option<ApiError>)) -> PartitionOutcome {
    let (error_code, error_message) = code_and_message(error);
    PartitionOutcome { index, error_code, error_message }
}
