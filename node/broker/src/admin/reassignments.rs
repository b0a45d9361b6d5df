//! Starts reassignments, and lists those in progress, with the replication progress of those that
//! this node leads.

use super::unknown_topic;
use crate::operation::{Call, Operation};
use crate::{Broker, Catalog, Partition, Topic};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, NodeId, PartitionId, v1};
use std::sync::Arc;

/// Returns all topics, whose replicas and leaders are in the catalog.
pub struct ListAssignments;

impl Operation for ListAssignments {
    type Response = (Catalog, Vec<Arc<Topic>>);

    async fn execute(self, Call { broker, .. }: Call<'_>) -> Result<Self::Response, ApiError> {
        let catalog = broker.catalog();
        let topics = catalog.0.topics.values().cloned().collect();
        Ok((catalog, topics))
    }
}

/// A reassignment that must not change the replication factor of any partition.
#[derive(Debug)]
pub struct MoveReplicas(pub v1::ReassignPartitionsRequest);

impl Operation for MoveReplicas {
    type Response = v1::ReassignPartitionsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let catalog = Catalog(call.broker.metadata.current_image(call.deadline).await?);
        for v1::PartitionReplicas { partition, replicas } in &self.0.partitions {
            // The controller reports an unknown partition.
            let id = catalog.partition_id(&self.0.topic, *partition);
            let Some(current) = id.and_then(|id| catalog.partition(id)) else { continue };
            let (from, to) = (current.target().len(), replicas.len());
            if from != to {
                let message = format!("the replication factor would change from {from} to {to}");
                return Err(ApiError::new(R::InvalidReplicationFactor, message));
            }
        }
        call.broker.metadata.administer(self.0, call.deadline).await
    }
}

impl Operation for v1::ListReassignmentsRequest {
    type Response = v1::ListReassignmentsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let topics: Vec<&Arc<Topic>> = match &self.topic {
            None => image.topics.values().collect(),
            Some(name) => vec![image.topic_by_name(name).ok_or_else(|| unknown_topic(name))?],
        };
        let mut found = Vec::new();
        for topic in topics {
            for (id, partition) in image.partitions_of(topic.id) {
                found.extend(reassignment(call.broker, topic, id, partition).await);
            }
        }
        Ok(v1::ListReassignmentsResponse { header: call.broker.header(), reassignments: found })
    }
}

async fn reassignment(
    broker: &Broker,
    topic: &Topic,
    id: PartitionId,
    partition: &Partition,
) -> Option<v1::Reassignment> {
    let moving = partition.reassignment.as_ref()?;
    let ids = |nodes: &[NodeId]| nodes.iter().map(|node| node.0).collect();
    let leads = partition.leader == Some(broker.node_id);
    let limit = broker.replicas.reassignment_limit();
    Some(v1::Reassignment {
        limit_bytes_per_second: (leads && limit > 0).then_some(limit),
        topic: topic.name.clone(),
        partition: id.index,
        from: ids(&moving.from),
        to: ids(&moving.to),
        isr: ids(&partition.isr),
        leader_id: partition.leader.map(|leader| leader.0),
        progress: progress(broker, id, &partition.adding()).await,
    })
}

/// Empty if this node does not lead the partition.
async fn progress(broker: &Broker, id: PartitionId, adding: &[NodeId]) -> Vec<v1::ReplicaProgress> {
    let Some((leader, followers)) = broker.replicas.followers(id).await else {
        return Vec::new();
    };
    let progress = |node: &NodeId| v1::ReplicaProgress {
        node_id: node.0,
        log_end_offset: followers
            .iter()
            .find(|(follower, _)| follower == node)
            .and_then(|(_, end)| *end),
        leader_start_offset: leader.local_start,
        leader_end_offset: leader.log_end,
    };
    adding.iter().filter(|node| **node != broker.node_id).map(progress).collect()
}
