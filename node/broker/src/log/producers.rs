//! Describes the producers of a partition.

use super::ActiveProducer;
use crate::operation::{Call, Operation};
use ottla_proto::ApiError;

/// Served by the leader, and by in-sync followers.
pub struct DescribeProducers<'a> {
    pub topic: &'a str,
    pub partition: u32,
}

impl Operation for DescribeProducers<'_> {
    type Response = Vec<ActiveProducer>;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (Self { topic, partition }, replicas) = (self, &call.broker.replicas);
        let of_follower = replicas.follower(topic, partition).and_then(|one| one.producers());
        match of_follower {
            Some(producers) => Ok(producers),
            None => Ok(replicas.producers(topic, partition, call.deadline).await?.1),
        }
    }
}
