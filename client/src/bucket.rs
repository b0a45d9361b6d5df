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

    /// Uploads all committed records of tiered topics, the positions and a catalog. Returns what is
    /// still missing when the client's timeout ends.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `REMOTE_STORAGE_UNAVAILABLE`.
    pub async fn flush_bucket(&self) -> Result<Vec<String>, ClientError> {
        let call = async |to: Connection, request| to.bucket().flush_bucket(request).await;
        let request = v1::FlushBucketRequest {};
        Ok(self.ask("flushing the bucket", Asked::SlowChange, request, call).await?.incomplete)
    }

    /// Returns what a restore from the bucket would return now.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REQUEST` if the bucket has no catalog.
    pub async fn recovery_point(&self) -> Result<v1::DescribeRecoveryPointResponse, ClientError> {
        let call =
            async |to: Connection, request| to.bucket().describe_recovery_point(request).await;
        let request = v1::DescribeRecoveryPointRequest {};
        self.ask("reading the catalog", Asked::SlowChange, request, call).await
    }

    /// Copies one topic from the bucket into a new topic. It continues an interrupted copy.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `TOPIC_ALREADY_EXISTS` or `REMOTE_STORAGE_UNAVAILABLE`.
    pub async fn restore_bucket_topic(
        &self,
        mut request: v1::RestoreBucketTopicRequest,
    ) -> Result<v1::RestoreBucketTopicResponse, ClientError> {
        let call = async |to: Connection, request| to.bucket().restore_bucket_topic(request).await;
        let mut not_restored = Vec::new();
        loop {
            let mut response = self
                .administer("restoring the topic", Asked::SlowChange, request.clone(), call)
                .await?;
            response.not_restored.retain(|it| !not_restored.contains(it));
            not_restored.append(&mut response.not_restored);
            let Some(partition) = response.resume_partition else {
                return Ok(v1::RestoreBucketTopicResponse { not_restored, ..response });
            };
            (request.partition, request.as_of_ms) = (partition, Some(response.catalog_time_ms));
        }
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
        self.administer("restoring the cluster", Asked::SlowChange, request, call).await
    }
}
