//! Routes batches that keep their offsets to their partition's leader.

use super::check_not_internal;
use crate::Broker;
use crate::operation::{Call, Operation};
use ottla_metadata::controller::unknown_topic;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{ApiError, v1};
use ottla_replication::leader_in;
use tokio::time::Instant;

impl Operation for v1::ImportBatchesRequest {
    type Response = v1::ImportBatchesResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        Box::pin(broker.import_batches(self, deadline)).await?;
        Ok(v1::ImportBatchesResponse { header: broker.header() })
    }
}

impl Broker {
    pub(crate) async fn import_batches(
        &self,
        request: v1::ImportBatchesRequest,
        deadline: Instant,
    ) -> Result<(), ApiError> {
        let topic = request.topic.clone();
        check_not_internal(&topic)?;
        // With stale metadata, two nodes could forward the request to each other.
        let image = self.metadata.current_image(deadline).await?;
        image.require_level(FeatureLevel::DISASTER_RECOVERY)?;
        image.check_writable(&topic)?;
        let id = super::partition_of(&image, &topic, request.partition)?;
        if request.topic_id[..] != id.topic.to_wire()[..] {
            return Err(unknown_topic(&topic));
        }
        match leader_in(&image, id).filter(|leader| leader.node_id != self.node_id) {
            Some(leader) => {
                let response =
                    self.peers.import_batches(&leader, request, deadline - Instant::now());
                self.partitions.while_leading((&topic, id.index), &leader, response).await.map(drop)
            }
            None => ottla_mirror::import(&self.replicas, id, request, deadline).await,
        }
    }
}
