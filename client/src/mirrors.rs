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
        let response =
            self.administer("creating the mirror", Asked::SlowChange, request, call).await?;
        response.check.ok_or_else(|| missing("check"))
    }

    /// Changes, pauses or resumes a mirror.
    ///
    /// # Errors
    ///
    /// Fails with an error such as `UNKNOWN_MIRROR` or `SOURCE_UNAVAILABLE`.
    pub async fn alter_mirror(&self, request: v1::AlterMirrorRequest) -> Result<(), ClientError> {
        let call = async |to: Connection, request| to.mirrors().alter_mirror(request).await;
        self.administer("changing the mirror", Asked::SlowChange, request, call).await.map(drop)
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
        self.administer("promoting the mirror", Asked::SlowChange, request, call).await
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
        self.administer("deleting the mirror", Asked::ToChange, request, call).await.map(drop)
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
        let mut mirrors = other.describe_mirrors("", false).await?.into_iter();
        let opposite = mirrors.find(|it| it.name == name);
        let (here, there) = (self.cluster_identity().await?, other.cluster_identity().await?);
        let is_reversed = opposite
            .as_ref()
            .is_some_and(|it| it.state() != MirrorState::Promoted && here.is_source_of(it));
        if let Some(obstacle) = obstacle(&mirror, &there, is_reversed) {
            let message = format!("mirror `{name}` cannot be reversed: {obstacle}");
            return Err(ClientError::InvalidArgument(message));
        }
        if opposite.is_some_and(|it| (1..it.promoted_at_ms).contains(&mirror.promoted_at_ms)) {
            return Err(ClientError::InvalidArgument(format!(
                "the other cluster was promoted after this one: reverse `{name}` there, or delete that \
                 mirror there to set its newer records aside"
            )));
        }
        if !mirror.topics.is_empty() {
            other.adopt(&mirror, &back).await?;
        }
        let request = v1::PromoteMirrorRequest { name: name.clone(), ..Default::default() };
        let mut promoted =
            self.promote_mirror(request).await.map_err(|error| match error.api() {
                // No new transaction can start there, so it suffices to wait.
                Some(api) if api.metadata.contains_key("open_transaction") => {
                    api.clone().with("catching_up", true).into()
                }
                _ => error,
            })?;
        // The promotion may have found new topics.
        let (topics, check) = other.adopt(&describe().await?, &back).await?;
        if mirror.state() == MirrorState::Promoted {
            promoted.warnings.extend(self.uncopied_topics(other, check.local_topics).await?);
        }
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

    /// Returns a warning for each of the `selected` topics of `other` that no mirror has copied here.
    async fn uncopied_topics(
        &self,
        other: &Self,
        selected: Vec<String>,
    ) -> Result<Vec<String>, ClientError> {
        let copies = self.describe_mirrors("", false).await?.into_iter().flat_map(|it| it.topics);
        let copied: HashSet<_> = copies.map(|it| it.source_topic_id).collect();
        let selected: HashSet<_> = selected.into_iter().collect();
        let mut topics = other.list_topics().await?;
        topics.retain(|it| selected.contains(&it.name) && !copied.contains(&it.topic_id));
        let warnings = topics.iter().map(|it| {
            format!(
                "the other cluster keeps its own topic `{}`, which has no copy here: if you \
                 deleted the copy, delete it there too",
                it.name
            )
        });
        Ok(warnings.collect())
    }

    /// Makes this cluster's topics that `mirror` has copied read-only, and returns them with the check.
    async fn adopt(
        &self,
        mirror: &v1::Mirror,
        back: &v1::MirrorSource,
    ) -> Result<(Vec<v1::MirrorTopic>, v1::MirrorCheck), ClientError> {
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
        self.create_mirror(request).await.map(|check| (topics, check))
    }

    async fn cluster_identity(&self) -> Result<ClusterIdentity, ClientError> {
        let id = self.cluster_info().await?.header.unwrap_or_default().cluster_id;
        Ok(ClusterIdentity { id, topic_ids: self.topic_ids().await? })
    }

    async fn topic_ids(&self) -> Result<HashSet<Bytes>, ClientError> {
        Ok(self.list_topics().await?.into_iter().map(|topic| topic.topic_id).collect())
    }
}

/// Clusters may share an ID, but not topic IDs.
struct ClusterIdentity {
    id: String,
    topic_ids: HashSet<Bytes>,
}

impl ClusterIdentity {
    fn has_original(&self, copy: &v1::MirrorTopic) -> bool {
        self.topic_ids.contains(&copy.source_topic_id)
    }

    fn is_source_of(&self, mirror: &v1::Mirror) -> bool {
        self.id == mirror.source_cluster_id
            && (mirror.topics.is_empty() || mirror.topics.iter().any(|it| self.has_original(it)))
    }
}

/// Why `mirror` cannot swap roles with `other`. If `is_reversed`, `other` already mirrors this cluster.
fn obstacle(mirror: &v1::Mirror, other: &ClusterIdentity, is_reversed: bool) -> Option<String> {
    // A topic that was copied again after the reversal has a new ID.
    let is_repeat = is_reversed && other.id == mirror.source_cluster_id;
    if !is_repeat && !other.is_source_of(mirror) {
        return Some("the other cluster does not have its topics".to_owned());
    }
    let of_topic = mirror.topics.iter().find_map(|topic| match (topic.state(), &topic.name) {
        (MirrorState::Promoted, _) => None,
        (MirrorState::Stopped, name) => Some(format!("topic `{name}` is stopped")),
        (MirrorState::Paused | MirrorState::Waiting, name) => {
            Some(format!("topic `{name}` is not being copied"))
        }
        (_, name) => (!other.has_original(topic))
            .then(|| format!("the source's topic `{name}` was deleted; delete it here too")),
    });
    let is_paused = mirror.state() == MirrorState::Paused;
    let paused = is_paused.then(|| "the mirror is paused".to_owned());
    paused.or(of_topic).or_else(|| mirror.problems.first().cloned())
}
