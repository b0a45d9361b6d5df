//! Routes batches that keep their offsets to their partition's leader.

use super::check_not_internal;
use crate::Broker;
use crate::auth::Permission;
use crate::operation::{Call, Operation};
use crate::quotas::Quota;
use ottla_access::Operation::{Alter, AlterConfigs};
use ottla_metadata::controller::unknown_topic;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{ApiError, v1};
use ottla_replication::leader_in;
use tokio::time::Instant;

impl Operation for v1::ImportBatchesRequest {
    type Response = v1::ImportBatchesResponse;

    async fn execute(
        self,
        Call { broker, context, deadline }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        // An import bypasses the topic's limits. Whoever restores a topic chooses those anyway.
        let is_restore =
            broker.metadata.current_image(deadline).await?.check_restored(&self.topic).is_err();
        context.authorize(&match is_restore {
            true => Permission::topic(AlterConfigs, &self.topic),
            false => Permission::cluster(Alter),
        })?;
        // The node that forwards a request has charged it.
        if is_restore && !context.principal.is_node() {
            context.quota.admit(Quota::ProducerBytes)?;
            context.quota.charge(Quota::ProducerBytes, self.record_batches.len());
        }
        let end_offset = Box::pin(broker.import_batches(self, deadline)).await?;
        Ok(v1::ImportBatchesResponse { header: broker.header(), end_offset })
    }
}

impl Broker {
    /// Returns the end of the log.
    pub(crate) async fn import_batches(
        &self,
        request: v1::ImportBatchesRequest,
        deadline: Instant,
    ) -> Result<u64, ApiError> {
        let topic = request.topic.clone();
        // With stale metadata, two nodes could forward the request to each other.
        let image = self.metadata.current_image(deadline).await?;
        // The schema registry accepts batches only while it is restored.
        if image.check_restored(&topic).is_ok() {
            check_not_internal(&topic)?;
        }
        image.require_level(FeatureLevel::DISASTER_RECOVERY)?;
        image.check_not_copying(&topic)?;
        let id = super::partition_of(&image, &topic, request.partition)?;
        if request.topic_id[..] != id.topic.to_wire()[..] {
            return Err(unknown_topic(&topic));
        }
        if !request.record_batches.is_empty() {
            image.check_restore_space(id)?;
        }
        match leader_in(&image, id).filter(|leader| leader.node_id != self.node_id) {
            Some(leader) => {
                let response =
                    self.peers.import_batches(&leader, request, deadline - Instant::now());
                self.partitions
                    .while_leading((&topic, id.index), &leader, response)
                    .await
                    .map(|it| it.end_offset)
            }
            None => ottla_mirror::import(&self.replicas, id, request, deadline).await,
        }
    }
}
