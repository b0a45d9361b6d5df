//! Operations on the bucket of tiered storage.

pub(crate) mod flush;
pub(crate) mod positions;
mod recovery_point;
mod restore;
mod restore_topic;

use crate::Broker;
use crate::operation::{Call, Operation};
use futures::FutureExt as _;
use ottla_metadata::records::enables_tiering;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use ottla_tier::Tier;
use std::collections::HashMap;
use std::sync::Arc;

impl Broker {
    fn bucket(&self, reason: R) -> Result<&Arc<Tier>, ApiError> {
        self.tier.as_ref().ok_or_else(|| {
            let node = self.node_id;
            ApiError::new(
                reason,
                format!("node {node} has no bucket: set remote_storage_url on every node"),
            )
        })
    }

    /// Rejects `remote.storage.enable=true` without a bucket, because the disks would fill up.
    pub(crate) fn check_tiering(&self, options: &HashMap<String, String>) -> Result<(), ApiError> {
        match options.iter().find(|(name, value)| enables_tiering(name, value)) {
            Some((name, _)) => {
                self.bucket(R::InvalidConfig).map(drop).map_err(|error| error.with("option", name))
            }
            None => Ok(()),
        }
    }
}

impl Operation for v1::VerifyBucketRequest {
    type Response = v1::VerifyBucketResponse;

    async fn execute(
        self,
        Call { broker, deadline, .. }: Call<'_>,
    ) -> Result<Self::Response, ApiError> {
        let tier = broker.bucket(R::InvalidRequest)?;
        let image = broker.metadata.current_image(deadline).await?;
        let id: PartitionId = crate::log::partition_of(&image, &self.topic, self.partition)?;
        let log = image.remote.log(id);
        let verified = tier.bucket.verify(id, &log, self.offset, self.deep).boxed().await?;
        Ok(v1::VerifyBucketResponse { header: broker.header(), ..verified })
    }
}
