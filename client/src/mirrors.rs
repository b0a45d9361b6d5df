//! Administration of mirrors, which copy another cluster's topics with the same offsets.

mod verification;

pub use verification::MirrorVerification;

use crate::admin::missing;
use crate::channel::Connection;
use crate::client::Asked;
use crate::{Admin, ClientError};
use bytes::Bytes;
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

    /// Appends to the source what a partition has received since its promotion, and commits the given
    /// offsets there. It can be repeated. Returns the number of appended records, and the final cursor.
    ///
    /// # Errors
    ///
    /// Fails with `INVALID_REQUEST` if clients have written to the source, or `SOURCE_UNAVAILABLE`.
    pub async fn roll_back_mirror(
        &self,
        mut request: v1::RollBackMirrorRequest,
    ) -> Result<(u64, v1::RollbackCursor), ClientError> {
        let call = async |to: Connection, request| to.mirrors().roll_back_mirror(request).await;
        let mut appended = 0;
        loop {
            let response =
                self.ask("rolling back", Asked::SlowChange, request.clone(), call).await?;
            let cursor = *request.cursor.insert(response.cursor.ok_or_else(|| missing("cursor"))?);
            appended += response.appended_records;
            if response.is_complete {
                return Ok((appended, cursor));
            }
        }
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
    /// the source copy them from here. Records that are missing here, as after a forced promotion, move
    /// to another topic there, which its mirror then names in a warning. Returns the result of the promotion.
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
        // Whatever would prevent the promotion is checked before the source becomes read-only.
        let cluster_id = other.cluster_info().await?.header.unwrap_or_default().cluster_id;
        if let Some(obstacle) = obstacle(&mirror, &cluster_id, &other.topic_ids().await?) {
            let message = format!("mirror `{name}` cannot be reversed: {obstacle}");
            return Err(ClientError::InvalidArgument(message));
        }
        let is_newer = |it: &v1::Mirror| {
            it.name == name && (1..it.promoted_at_ms).contains(&mirror.promoted_at_ms)
        };
        if other.describe_mirrors("", false).await?.iter().any(is_newer) {
            return Err(ClientError::InvalidArgument(format!(
                "the other cluster was promoted after this one: reverse `{name}` there, or delete that \
                 mirror there to set its newer records aside"
            )));
        }
        if !mirror.topics.is_empty() {
            other.adopt(&mirror, &back).await?;
        }
        let request = v1::PromoteMirrorRequest { name: name.clone(), ..Default::default() };
        let promoted = self.promote_mirror(request).await.map_err(|error| match error.api() {
            // No new transaction can start there, so it suffices to wait.
            Some(api) if api.metadata.contains_key("open_transaction") => {
                api.clone().with("catching_up", true).into()
            }
            _ => error,
        })?;
        // The promotion may have found new topics.
        let topics = other.adopt(&describe().await?, &back).await?;
        let [frozen, checked] = [&mirror.topics, &promoted.topics]
            .map(|all| all.iter().map(|it| &it.name).collect::<HashSet<_>>());
        let reversed = |topic: v1::MirrorTopic| v1::ReversedTopic {
            is_verified: frozen.contains(&topic.name)
                && checked.contains(&topic.name)
                && !promoted
                    .warnings
                    .iter()
                    .any(|it| it.starts_with(&format!("topic `{}` is excluded", topic.name))),
            name: topic.name,
            promoted_epochs: topic.promoted_epochs,
        };
        let reversed = topics.into_iter().map(reversed).collect();
        let paused = Some(false);
        other
            .alter_mirror(v1::AlterMirrorRequest { name, paused, reversed, ..Default::default() })
            .await?;
        Ok(promoted)
    }

    /// Makes this cluster's topics that `mirror` has copied read-only, and returns them.
    async fn adopt(
        &self,
        mirror: &v1::Mirror,
        back: &v1::MirrorSource,
    ) -> Result<Vec<v1::MirrorTopic>, ClientError> {
        // A topic that was deleted here since is copied from the start.
        let here = self.topic_ids().await?;
        let mut topics = mirror.topics.clone();
        topics.retain(|topic| here.contains(&topic.source_topic_id));
        let request = v1::CreateMirrorRequest {
            name: mirror.name.clone(),
            source: Some(back.clone()),
            options: mirror.options.clone(),
            validate_only: false,
            adopt_topic_ids: topics.iter().map(|topic| topic.source_topic_id.clone()).collect(),
        };
        self.create_mirror(request).await.map(|_| topics)
    }

    async fn topic_ids(&self) -> Result<HashSet<Bytes>, ClientError> {
        Ok(self.list_topics().await?.into_iter().map(|topic| topic.topic_id).collect())
    }
}

/// Why `mirror` cannot swap roles with a cluster that has this ID and these topics.
fn obstacle(mirror: &v1::Mirror, cluster_id: &str, topic_ids: &HashSet<Bytes>) -> Option<String> {
    let is_there = |topic: &v1::MirrorTopic| topic_ids.contains(&topic.source_topic_id);
    // Clusters may share an ID, but not topic IDs.
    let has_topics = mirror.topics.is_empty() || mirror.topics.iter().any(is_there);
    if cluster_id != mirror.source_cluster_id || !has_topics {
        return Some("the other cluster does not have its topics".to_owned());
    }
    let of_topic = mirror.topics.iter().find_map(|topic| match (topic.state(), &topic.name) {
        (MirrorState::Promoted, _) => None,
        (MirrorState::Stopped, name) => Some(format!("topic `{name}` is stopped")),
        (MirrorState::Paused | MirrorState::Waiting, name) => {
            Some(format!("topic `{name}` is not being copied"))
        }
        (_, name) => (!is_there(topic))
            .then(|| format!("the source's topic `{name}` was deleted; delete it here too")),
    });
    let is_paused = mirror.state() == MirrorState::Paused;
    let paused = is_paused.then(|| "the mirror is paused".to_owned());
    paused.or(of_topic).or_else(|| mirror.problems.first().cloned())
}
