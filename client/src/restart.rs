//! Restart checks.

use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError, TopicDescription};
use futures::stream::{self, StreamExt as _};
use ottla_proto::restart;
use ottla_proto::v1::{self, ErrorReason};

/// Topics described concurrently.
const CONCURRENT_TOPICS: usize = 16;

impl Admin {
    /// Checks what stopping a node would interrupt, and whether the node has recovered from a
    /// restart. Also works with nodes that run older releases.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_NODE`, or if no responding node can reach a majority of the metadata
    /// quorum.
    pub async fn check_restart(
        &self,
        node_id: u64,
    ) -> Result<v1::CheckRestartResponse, ClientError> {
        let call = async |to: Connection, request| to.cluster().check_restart(request).await;
        let request = v1::CheckRestartRequest { node_id };
        match self.ask("checking the restart", Asked::ToTell, request, call).await {
            Err(error) if error.is(ErrorReason::FeatureLevelTooLow) => {
                self.check_restart_locally(node_id).await
            }
            response => response,
        }
    }

    /// Collects the check's input with calls that every release has.
    async fn check_restart_locally(
        &self,
        node_id: u64,
    ) -> Result<v1::CheckRestartResponse, ClientError> {
        let nodes = self.cluster_info().await?.nodes;
        let quorum = self.describe_quorum().await?;
        let mut descriptions = stream::iter(self.list_topics().await?)
            .map(|topic| async move { self.describe_topic(&topic.name).await })
            .buffered(CONCURRENT_TOPICS);
        let mut topics = Vec::new();
        while let Some(description) = descriptions.next().await {
            let TopicDescription { topic, options } = match description {
                // Deleted since it was listed.
                Err(error) if error.reason() == Some(ErrorReason::UnknownTopic) => continue,
                description => description?,
            };
            let min_isr = options.iter().find(|option| option.name == "min.insync.replicas");
            topics.push((topic, min_isr.and_then(|option| option.value.parse().ok()).unwrap_or(1)));
        }
        let check = restart::check(node_id, &nodes, &quorum, topics)?;
        Ok(v1::CheckRestartResponse { header: quorum.header, ..check })
    }
}
