//! Administration of mirrors, which copy another cluster's topics with the same offsets.

use crate::admin::missing;
use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use ottla_proto::v1::{self, MirrorState};
use std::collections::HashSet;

impl Admin {
    /// Checks the source and, unless the request only validates, starts copying.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `SOURCE_UNAVAILABLE` or `MIRROR_ALREADY_EXISTS`.
    pub async fn create_mirror(
        &self,
        request: v1::CreateMirrorRequest,
    ) -> Result<v1::MirrorCheck, ClientError> {
        let call = async |to: Connection, request| to.mirrors().create_mirror(request).await;
        let response = self.ask("creating the mirror", Asked::SlowChange, request, call).await?;
        response.check.ok_or_else(|| missing("check"))
    }

    /// Changes, pauses or resumes a mirror.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_MIRROR` or `SOURCE_UNAVAILABLE`.
    pub async fn alter_mirror(&self, request: v1::AlterMirrorRequest) -> Result<(), ClientError> {
        let call = async |to: Connection, request| to.mirrors().alter_mirror(request).await;
        self.ask("changing the mirror", Asked::SlowChange, request, call).await.map(drop)
    }

    /// Describes the mirror `name`, or all mirrors if it is empty. Without `all_partitions`, only
    /// partitions with an error are listed.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_MIRROR`.
    pub async fn describe_mirrors(
        &self,
        name: &str,
        all_partitions: bool,
    ) -> Result<Vec<v1::Mirror>, ClientError> {
        let request = v1::DescribeMirrorsRequest { name: name.to_owned(), all_partitions };
        let call = async |to: Connection, request| to.mirrors().describe_mirrors(request).await;
        Ok(self.ask("describing mirrors", Asked::ToTell, request, call).await?.mirrors)
    }

    /// Stops copying, and makes the topics writable.
    ///
    /// # Errors
    ///
    /// Unless it is forced, fails with `MIRROR_NOT_READY` if anything may be missing. The error has
    /// the metadata `catching_up` if it suffices to repeat the call.
    pub async fn promote_mirror(
        &self,
        request: v1::PromoteMirrorRequest,
    ) -> Result<v1::PromoteMirrorResponse, ClientError> {
        let call = async |to: Connection, request| to.mirrors().promote_mirror(request).await;
        self.ask("promoting the mirror", Asked::SlowChange, request, call).await
    }

    /// Deletes a mirror and its credentials. Promoted topics stay.
    ///
    /// # Errors
    ///
    /// Fails with `UNKNOWN_MIRROR`, or if the mirror still copies topics.
    pub async fn delete_mirror(&self, name: &str) -> Result<(), ClientError> {
        let request = v1::DeleteMirrorRequest { name: name.to_owned() };
        let call = async |to: Connection, request| to.mirrors().delete_mirror(request).await;
        self.ask("deleting the mirror", Asked::ToChange, request, call).await.map(drop)
    }

    /// Swaps the roles of this cluster, which has the mirror `name`, and its source `other`, without
    /// copying records again. `back` is how `other` reaches this cluster.
    ///
    /// It makes the source's topics read-only, promotes them here unless that has happened, and has
    /// the source copy them from here. A partition stops there if it has records that are missing
    /// here, as after a forced promotion. Returns the result of the promotion.
    ///
    /// # Errors
    ///
    /// Fails like [`promote_mirror`](Self::promote_mirror). The topics may then be read-only in both
    /// clusters: repeat the call, or force the promotion of the mirror in `other` to go back.
    pub async fn reverse_mirror(
        &self,
        name: &str,
        other: &Self,
        back: v1::MirrorSource,
    ) -> Result<v1::PromoteMirrorResponse, ClientError> {
        let describe = async || {
            self.describe_mirrors(name, false).await?.pop().ok_or_else(|| missing("mirror"))
        };
        let (mirror, name) = (describe().await?, name.to_owned());
        let obstacle = |topic: &&v1::MirrorTopic| topic.state() == MirrorState::Stopped;
        let problem = match (mirror.topics.iter().find(obstacle), mirror.state()) {
            (Some(topic), _) => Some(format!("topic `{}` is stopped", topic.name)),
            (_, MirrorState::Paused | MirrorState::Waiting) => Some("it is not copying".to_owned()),
            _ => None,
        };
        if let Some(problem) = problem {
            let message = format!("mirror `{name}` cannot be reversed: {problem}");
            return Err(ClientError::InvalidArgument(message));
        }
        if other.cluster_info().await?.header.unwrap_or_default().cluster_id
            != mirror.source_cluster_id
        {
            let message = format!("the other cluster is not the source of mirror `{name}`");
            return Err(ClientError::InvalidArgument(message));
        }
        other.adopt(&mirror, &back).await?;
        let request = v1::PromoteMirrorRequest { name: name.clone(), ..Default::default() };
        let promoted = self.promote_mirror(request).await?;
        // The promotion may have found new topics. If one was written since, its partition stops.
        let topics = other.adopt(&describe().await?, &back).await?;
        let reversed = |topic: v1::MirrorTopic| v1::ReversedTopic {
            name: topic.name,
            promoted_epochs: topic.promoted_epochs,
        };
        let reversed = topics.into_iter().map(reversed).collect();
        other.alter_mirror(v1::AlterMirrorRequest { name, reversed, ..Default::default() }).await?;
        Ok(promoted)
    }

    /// Makes this cluster's topics that `mirror` has copied read-only, and returns them.
    async fn adopt(
        &self,
        mirror: &v1::Mirror,
        back: &v1::MirrorSource,
    ) -> Result<Vec<v1::MirrorTopic>, ClientError> {
        // A topic that was deleted here since is copied from the start.
        let here: HashSet<_> =
            self.list_topics().await?.into_iter().map(|it| it.topic_id).collect();
        let mut topics = mirror.topics.clone();
        topics.retain(|topic| here.contains(&topic.source_topic_id));
        // Clusters may share an ID, but not topic IDs.
        if topics.is_empty() && !mirror.topics.is_empty() {
            let message = format!("the other cluster has no topic of mirror `{}`", mirror.name);
            return Err(ClientError::InvalidArgument(message));
        }
        let request = v1::CreateMirrorRequest {
            name: mirror.name.clone(),
            source: Some(back.clone()),
            options: mirror.options.clone(),
            validate_only: false,
            adopt_topic_ids: topics.iter().map(|topic| topic.source_topic_id.clone()).collect(),
        };
        self.create_mirror(request).await.map(|_| topics)
    }
}
