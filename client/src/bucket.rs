//! Administration of the bucket of tiered storage.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use ottla_proto::v1;

impl Admin {
    /// Checks some of a partition's objects. Damage is reported in the response.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_TOPIC` or `REMOTE_STORAGE_UNAVAILABLE`.
    pub async fn verify_bucket(
        &self,
        request: v1::VerifyBucketRequest,
    ) -> Result<v1::VerifyBucketResponse, ClientError> {
        let call = async |to: Connection, request| to.bucket().verify_bucket(request).await;
        self.ask("verifying the bucket", Asked::SlowChange, request, call).await
    }

    /// Restores a lost cluster from its bucket. Repeat it until no partition is pending.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REQUEST` if this cluster has topics, or the other one may be running.
    pub async fn restore_cluster(
        &self,
        request: v1::RestoreClusterRequest,
    ) -> Result<v1::RestoreClusterResponse, ClientError> {
        let call = async |to: Connection, request| to.bucket().restore_cluster(request).await;
        self.ask("restoring the cluster", Asked::SlowChange, request, call).await
    }
}
