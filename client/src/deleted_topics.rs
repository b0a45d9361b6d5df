//! Lists, restores and permanently deletes topics.

use crate::admin::{missing, request_id};
use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use ottla_proto::v1;

impl Admin {
    /// Lists the deleted topics that can be restored, oldest first.
    ///
    /// # Errors
    ///
    /// Fails if the cluster has no controller.
    pub async fn list_deleted_topics(&self) -> Result<Vec<v1::DeletedTopic>, ClientError> {
        let call = async |to: Connection, request| to.topics().list_deleted_topics(request).await;
        let request = v1::ListDeletedTopicsRequest {};
        Ok(self.ask("listing deleted topics", Asked::ToTell, request, call).await?.topics)
    }

    /// Undoes a deletion. The client sets the request id.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC` after the grace period, `TOPIC_ALREADY_EXISTS` if the name is in
    /// use, or `INVALID_REQUEST` if logs are lost and `accept_loss` is not set.
    pub async fn restore_topic(
        &self,
        request: v1::RestoreTopicRequest,
    ) -> Result<v1::TopicMetadata, ClientError> {
        let request = v1::RestoreTopicRequest { request_id: request_id(), ..request };
        let call = async |to: Connection, request| to.topics().restore_topic(request).await;
        let response =
            self.administer("restoring the topic", Asked::ToChange, request, call).await?;
        response.topic.ok_or_else(|| missing("topic"))
    }

    /// Permanently deletes a topic, even one that is already deleted. The client sets the request id.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_TOPIC`, or with `INVALID_REQUEST` if the topic is protected.
    pub async fn purge_topic(&self, request: v1::PurgeTopicRequest) -> Result<(), ClientError> {
        let request = v1::PurgeTopicRequest { request_id: request_id(), ..request };
        let call = async |to: Connection, request| to.topics().purge_topic(request).await;
        self.administer("deleting the topic", Asked::ToChange, request, call).await.map(drop)
    }
}
