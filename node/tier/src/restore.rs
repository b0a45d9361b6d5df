//! Restores a lost cluster's metadata from its bucket. Every step can be repeated, and the bucket
//! changes its owner only in the last one.

use crate::core::names;
use crate::{RecoveryPoint, Result, Tier, catalog, owner, positions};
use futures::{StreamExt as _, TryStreamExt as _, stream};
use ottla_metadata::controller::{RemoteCommand, RestoredTopic};
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::records::{
    ConfigResource, FeatureLevel, MetadataRecord as Record, ProducerIdsAllocated, RemoteLog,
    Tiering, TopicRestore,
};
use ottla_proto::v1::{self, ErrorReason};
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId, is_internal_topic};
use std::sync::Arc;
use tokio::time::Instant;

/// The lost cluster may have used further leader epochs and producer ids after its last catalog,
/// and its clients remember them.
const EPOCH_MARGIN: u32 = 1_000;
const PRODUCER_ID_MARGIN: i64 = 1 << 32;

/// A cluster counts as alive until it has missed this many catalogs.
const MISSED_CATALOGS: u64 = 3;

const RECORDS_PER_COMMAND: usize = 1_000;
const CONCURRENT_MANIFESTS: usize = 32;

pub struct Restore {
    tier: Arc<Tier>,
    pub point: RecoveryPoint,
}

impl Restore {
    /// Marks the topics that are closed until the restore ends.
    pub const ID: &str = "cluster";

    /// Finds the newest usable state that is not later than a time.
    ///
    /// # Errors
    /// The bucket is unavailable, has no catalog, or is already this cluster's; or this cluster has
    /// topics of its own.
    pub async fn open(tier: &Arc<Tier>, as_of_ms: Option<i64>) -> Result<Self> {
        let (url, image) = (&tier.bucket.options.url, tier.metadata.image());
        if tier.owns_bucket().await? {
            return Err(ApiError::invalid(format!(
                "{url} already belongs to this cluster, so only single topics can be restored"
            )));
        }
        if as_of_ms.is_some() {
            image.require_level(FeatureLevel::DISASTER_RECOVERY)?;
        }
        let mut point = RecoveryPoint::find(tier, as_of_ms, None).await?;
        if let Some(topic) = conflicting_topic(&image, point.image()) {
            return Err(ApiError::invalid(format!(
                "a restore needs a cluster without topics, but this one has `{}`: restore into a new cluster",
                topic.name
            )));
        }
        let ids = Vec::from_iter(point.image().remote.logs.keys().copied());
        let logs =
            stream::iter(ids.clone()).map(|id| point.usable_log(id)).buffered(CONCURRENT_MANIFESTS);
        let logs: Vec<_> = logs.try_collect().await?;
        // Above the versions of the objects that the restore abandons, so that those are deleted.
        let min_version = tier.metadata.clock().now_ms().unsigned_abs() / 10;
        for (id, (mut log, problem)) in ids.into_iter().zip(logs) {
            if image.feature_level >= FeatureLevel::DISASTER_RECOVERY {
                log.version = log.version.max(min_version);
                log = log.ending_at(log.end);
            }
            point.problems.extend(problem);
            let restored = image.remote.logs.get(&id).filter(|it| it.end != log.end);
            point.problems.extend(restored.map(|it| {
                let name = &image.topics[&id.topic].name;
                format!(
                    "the end of {name}-{}: an earlier attempt restored it as {}",
                    id.index, it.end
                )
            }));
            point
                .catalog
                .image
                .remote
                .logs
                .insert(id, restored.cloned().unwrap_or_else(|| log.into()));
        }
        Ok(Self { tier: Arc::clone(tier), point })
    }

    /// # Errors
    /// The bucket's cluster has written a catalog recently. Two clusters that use one bucket would
    /// delete each other's objects.
    pub fn check_abandoned(&self) -> Result<()> {
        let age_ms = u64::try_from(self.tier.metadata.clock().now_ms() - self.point.last_writer.1)
            .unwrap_or(0);
        let left_ms = (MISSED_CATALOGS * self.point.catalog.interval_ms).saturating_sub(age_ms);
        if left_ms == 0 {
            return Ok(());
        }
        Err(ApiError::invalid(format!(
            "cluster `{}` wrote to the bucket {} s ago and may still be running: stop it and retry \
             in {} s, or use --force",
            self.point.cluster_id,
            age_ms / 1000,
            left_ms.div_ceil(1000)
        )))
    }

    fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.point.catalog.image.topics.values().filter(|topic| !is_internal_topic(&topic.name))
    }

    /// Describes what the bucket has and lacks.
    #[must_use]
    pub fn report(&self) -> v1::RestoreClusterResponse {
        let (lost, here) = (&self.point.catalog.image, self.tier.metadata.image());
        let mut not_restored = self.point.problems.clone();
        if self.point.time_ms() < self.point.last_writer.1 {
            not_restored.push("later topics and records, which are deleted from the bucket after remote_delete_delay_ms".to_owned());
        }
        let now_ms = self.tier.metadata.clock().now_ms();
        for topic in self.topics() {
            let name = &topic.name;
            if topic.tiering() == Tiering::Off {
                not_restored.push(format!("the records of topic {name}, which was not tiered"));
            } else if !topic.uploads() {
                not_restored.push(format!("the newer records of topic {name}: uploads were off"));
            }
            let summaries =
                lost.partitions_of(topic.id).filter_map(|(id, _)| lost.remote.log(id).manifest);
            let age_ms = summaries
                .map(|it| now_ms.saturating_sub(it.max_timestamp).max(0).unsigned_abs())
                .max();
            if age_ms.zip(topic.config.total_retention().ms).is_some_and(|(age, limit)| age > limit)
            {
                not_restored
                    .push(format!("the records of topic {name} that are past its retention.ms"));
            }
            if let Some(restore) = lost.restore_of(topic.id).filter(|it| it.id != Self::ID) {
                not_restored.push(format!(
                    "the rest of topic {name}, which was still being restored from {}",
                    restore.source
                ));
            }
            if factor(lost, topic) > here.brokers.len() {
                let nodes = here.brokers.len();
                not_restored.push(format!(
                    "the replicas of topic {name}: its replication factor is now {nodes}"
                ));
            }
        }
        let record_bytes =
            lost.remote.logs.values().filter_map(|log| Some(log.manifest?.bytes)).sum();
        for (name, user) in lost.access.users() {
            if here.access.users().get(name).is_some_and(|existing| existing != user) {
                not_restored.push(format!("user {name}, which exists here and is unchanged"));
            }
        }
        not_restored.extend(self.point.catalog.mirrors.iter().map(|name| format!("mirror {name}")));
        v1::RestoreClusterResponse {
            source_cluster_id: self.point.cluster_id.clone(),
            catalog_time_ms: self.point.catalog.time_ms,
            topics: self.topics().count() as u32,
            record_bytes,
            users: lost.access.users().len() as u32,
            acls: lost.access.acls().len() as u32,
            not_restored,
            ..Default::default()
        }
    }

    /// Creates what this cluster does not have yet.
    ///
    /// # Errors
    /// The controller is unavailable, or rejects something.
    pub async fn apply_metadata(
        &self,
        request: &v1::RestoreClusterRequest,
        deadline: Instant,
    ) -> Result<()> {
        let (tier, lost) = (&self.tier, &self.point.catalog.image);
        if tier.metadata.image().remote.claim.is_none() {
            owner::claim(tier, None).await?;
        }
        let set = lost.settings_of(ConfigResource::Cluster).set_options().into_iter().collect();
        let defaults = v1::AlterConfigRequest { set, ..Default::default() };
        Box::pin(tier.metadata.administer(defaults, deadline)).await?;
        // Clients that can log in might create the topics themselves. But open topics need their ACLs first.
        let closes_topics = tier.metadata.image().feature_level >= FeatureLevel::AUTOPILOT;
        if closes_topics {
            self.create_topics(request, deadline).await?;
        }
        let next_producer_id = lost.next_producer_id.saturating_add(PRODUCER_ID_MARGIN);
        let entries = Image {
            access: lost.access.clone(),
            group_configs: lost.group_configs.clone(),
            ..Image::default()
        };
        let mut records: Vec<Record> = entries.to_records();
        records.push(ProducerIdsAllocated { next_producer_id }.into());
        for chunk in records.chunks(RECORDS_PER_COMMAND) {
            tier.command(RemoteCommand::RestoreRecords(chunk.to_vec())).await?;
        }
        if !closes_topics {
            self.create_topics(request, deadline).await?;
        }
        Ok(())
    }

    /// # Errors
    /// The controller is unavailable, or the compacted topics do not fit.
    pub async fn create_topics(
        &self,
        request: &v1::RestoreClusterRequest,
        deadline: Instant,
    ) -> Result<()> {
        let (here, lost) = (self.tier.metadata.image(), &self.point.catalog.image);
        let topics =
            self.topics().filter(|topic| !here.topics.contains_key(&topic.id)).map(|topic| {
                let partitions = lost.partitions_of(topic.id).map(|(id, partition)| {
                    let epoch = LeaderEpoch(partition.leader_epoch.0.saturating_add(EPOCH_MARGIN));
                    (epoch, lost.remote.logs.get(&id).map(|log| RemoteLog::clone(log)))
                });
                let mut restore = self.point.restore_of(topic, Self::ID.to_owned());
                if request.skip_pending || topic.tiering() != Tiering::Copy {
                    restore.partition_bytes.clear();
                }
                RestoredTopic {
                    topic: Topic::clone(topic),
                    replication_factor: factor(lost, topic) as u32,
                    partitions: partitions.collect(),
                    restore: Some(restore),
                    replicas: Vec::new(),
                }
            });
        self.tier.begin_restore(topics.collect(), request.validate_only, deadline).await
    }

    /// Makes the bucket this cluster's. The catalog comes first, so that the owner always has one.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn take_over(&self, positions: Vec<(String, Vec<u8>)>) -> Result<()> {
        let claim = self.tier.metadata.image().remote.claim;
        let claim = claim.ok_or_else(|| ApiError::invalid("the metadata is not restored yet"))?;
        let obsolete = positions::take_over(&self.tier, claim, positions).await?;
        catalog::write(&self.tier, claim).await?;
        let successor = format!("{}\n", names::catalog_dir(claim.incarnation));
        for lost in
            std::collections::BTreeSet::from([self.point.incarnation, self.point.last_writer.0])
        {
            self.tier.bucket.put(&names::superseded(lost), vec![successor.clone().into()]).await?;
        }
        owner::write(&self.tier, claim).await?;
        *self.tier.claim.lock() = Ok(claim);
        // The restore is complete. A later one ignores or reports these objects.
        if let Err(error) = self.tier.bucket.delete(obsolete, "their cluster was restored").await {
            tracing::warn!(%error, "tiered storage: keeping the positions of the lost cluster");
        }
        Ok(())
    }
}

impl Tier {
    /// # Errors
    /// The bucket is unavailable.
    pub async fn owns_bucket(&self) -> Result<bool> {
        let own = self.metadata.image().remote.claim.map(|claim| claim.incarnation);
        Ok(owner::read(self).await?.is_some_and(|(_, it)| Some(it.claim.incarnation) == own))
    }

    /// Creates topics. From feature level 7 on, they must fit, and are closed to clients.
    ///
    /// # Errors
    /// The controller is unavailable, or rejects them.
    pub async fn begin_restore(
        &self,
        topics: Vec<RestoredTopic>,
        validate_only: bool,
        deadline: Instant,
    ) -> Result<()> {
        if self.metadata.image().feature_level >= FeatureLevel::AUTOPILOT {
            return Box::pin(
                self.metadata
                    .administer(RemoteCommand::BeginRestore { topics, validate_only }, deadline),
            )
            .await
            .map(drop);
        }
        for topic in topics.into_iter().filter(|_| !validate_only) {
            self.command(RemoteCommand::RestoreTopic(Box::new(RestoredTopic {
                restore: None,
                ..topic
            })))
            .await?;
        }
        Ok(())
    }

    /// Deletes records of a compacted partition that is still being downloaded, so that it can
    /// continue after a lost object. Returns the new log start, or `None` for other partitions.
    ///
    /// # Errors
    /// The offset is above the end of the copy, or the controller is unavailable.
    pub async fn delete_unrestored(
        &self,
        id: PartitionId,
        before: Option<Offset>,
    ) -> Result<Option<Offset>> {
        let image = self.metadata.image();
        let log = image.remote.log(id);
        let Some(partition) = image.partitions.get(&id).filter(|_| log.is_restoring) else {
            return Ok(None);
        };
        let (epoch, start) = (partition.leader_epoch, before.unwrap_or(log.end));
        if start > log.end {
            let message = format!("the partition's copy in the bucket ends at offset {}", log.end);
            return Err(ApiError::new(ErrorReason::OffsetOutOfRange, message));
        }
        // Its earlier records are still valid, and other topics cannot be decoded without them.
        if image.topic_ids.get(ottla_proto::SCHEMAS_TOPIC) == Some(&id.topic) {
            if self.replicas.led_log(id).is_none() {
                return Err(ApiError::new(
                    ErrorReason::NotLeader,
                    format!("this node does not lead {id}"),
                ));
            }
            let mut allowed = self.skip_damage_before.lock();
            *allowed = allowed.filter(|it| it.0 == id).max(Some((id, start)));
            return Ok(Some(log.start));
        }
        self.command(RemoteCommand::RaiseStart { id, epoch, start }).await?;
        Ok(Some(start.max(log.start)))
    }
}

impl RecoveryPoint {
    /// The state of a topic while it is restored from this point.
    #[must_use]
    pub fn restore_of(&self, topic: &Topic, id: String) -> TopicRestore {
        let sizes = self
            .image()
            .partitions_of(topic.id)
            .map(|(id, _)| self.image().remote.log(id).manifest.map_or(0, |it| it.bytes));
        TopicRestore { id, source: "the bucket".to_owned(), partition_bytes: sizes.collect() }
    }
}

fn factor(image: &Image, topic: &Topic) -> usize {
    image.partitions_of(topic.id).map(|(_, it)| it.target().len()).max().unwrap_or(1)
}

/// A topic that no interrupted restore has created. One that was recovered from its logs has the lost
/// cluster's id, but not its uploaded records, which a restore would then orphan.
fn conflicting_topic<'a>(here: &'a Image, lost: &Image) -> Option<&'a Arc<Topic>> {
    let is_restored = |topic: &Topic| {
        let is_same = |it: &Arc<Topic>| {
            it.name == topic.name && it.config.set_options() == topic.config.set_options()
        };
        here.remote.claim.is_some() && lost.topics.get(&topic.id).is_some_and(is_same)
    };
    here.topics.values().find(|it| !is_internal_topic(&it.name) && !is_restored(it))
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_metadata::records::{BucketClaim, TopicConfig};

    #[test]
    fn only_the_topics_of_an_interrupted_restore_may_exist() {
        let image = |is_tiered, has_claim: bool| {
            let (mut image, id) = (Image::default(), ottla_proto::TopicId(Default::default()));
            let config = TopicConfig::parse([("remote.storage.enable", is_tiered)]).expect("valid");
            let (name, memory_until, renamed) = Default::default();
            image.topics.insert(
                id,
                Topic { id, name, partitions: 1, config, memory_until, renamed }.into(),
            );
            image.remote.claim = has_claim.then_some(BucketClaim { incarnation: 1, number: 1 });
            image
        };
        let conflicts = |here| conflicting_topic(&here, &image("true", true)).is_some();
        assert_eq!(
            [image("true", true), image("true", false), image("false", true)].map(conflicts),
            [false, true, true]
        );
    }
}
