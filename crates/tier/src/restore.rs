//! Restores a lost cluster's metadata from its bucket. Every step can be repeated, and the bucket
//! changes its owner only in the last one.

use crate::catalog::{self, Catalog};
use crate::core::names;
use crate::owner;
use crate::prefix::{self, CatalogDir};
use crate::{Result, Tier};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use ottla_metadata::controller::{RemoteCommand, RestoredTopic};
use ottla_metadata::image::{Image, Topic};
use ottla_metadata::records::{
    ConfigResource, MetadataRecord as Record, ProducerIdsAllocated, RemoteLog, Tiering,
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
    /// Of the lost cluster.
    cluster_id: String,
    incarnation: u64,
    catalog: Catalog,
}

impl Restore {
    /// Reads the newest catalog.
    ///
    /// # Errors
    /// The bucket is unavailable, has no catalog, or is already this cluster's; or this cluster has
    /// topics of its own.
    pub async fn open(tier: &Arc<Tier>) -> Result<Self> {
        let url = &tier.bucket.options.url;
        let nothing = || ApiError::invalid(format!("{url} contains no cluster to restore"));
        let owner = owner::read(tier).await?.map(|(_, owner)| owner);
        let image = tier.metadata.image();
        let own = image.remote.claim.map(|claim| claim.incarnation);
        let CatalogDir { incarnation, mut catalogs, .. } = match &owner {
            Some(owner) => prefix::catalog_dir(&tier.bucket, owner.claim.incarnation).await?,
            None => last_writer(tier, own).await?.ok_or_else(nothing)?,
        };
        if own == Some(incarnation) {
            return Err(ApiError::invalid(format!(
                "{url} already belongs to this cluster, so there is nothing to restore"
            )));
        }
        let catalog = catalog::read(&tier.bucket, &catalogs.pop().ok_or_else(nothing)?).await?;
        if let Some(topic) = conflicting_topic(&image, &catalog.image) {
            return Err(ApiError::invalid(format!(
                "a restore needs a cluster without topics, but this one has `{}`: restore into a new cluster",
                topic.name
            )));
        }
        let cluster_id = owner.map(|it| it.cluster_id).or_else(|| catalog.cluster_id.clone());
        let cluster_id = cluster_id.unwrap_or_else(|| "unknown".to_owned());
        Ok(Self { tier: Arc::clone(tier), cluster_id, incarnation, catalog })
    }

    /// The lost cluster's metadata.
    #[must_use]
    pub fn image(&self) -> &Image {
        &self.catalog.image
    }

    /// The offset at which a restored partition continues.
    #[must_use]
    pub fn end_of(&self, id: PartitionId) -> Offset {
        self.catalog.image.remote.log(id).end
    }

    /// # Errors
    /// The bucket's cluster has written a catalog recently. Two clusters that use one bucket would
    /// delete each other's objects.
    pub fn check_abandoned(&self) -> Result<()> {
        let age_ms =
            u64::try_from(self.tier.metadata.clock().now_ms() - self.catalog.time_ms).unwrap_or(0);
        let left_ms = (MISSED_CATALOGS * self.catalog.interval_ms).saturating_sub(age_ms);
        if left_ms == 0 {
            return Ok(());
        }
        Err(ApiError::invalid(format!(
            "cluster `{}` wrote to the bucket {} s ago and may still be running: stop it and retry \
             in {} s, or use --force",
            self.cluster_id,
            age_ms / 1000,
            left_ms.div_ceil(1000)
        )))
    }

    fn topics(&self) -> impl Iterator<Item = &Arc<Topic>> {
        self.catalog.image.topics.values().filter(|topic| !is_internal_topic(&topic.name))
    }

    /// Describes what the catalog has and lacks. Reads each partition's manifest.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn report(&self) -> Result<v1::RestoreClusterResponse> {
        let (lost, here) = (&self.catalog.image, self.tier.metadata.image());
        let mut not_restored = Vec::new();
        for topic in self.topics() {
            let name = &topic.name;
            if topic.tiering() == Tiering::Off {
                not_restored.push(format!("the records of topic {name}, which was not tiered"));
            } else if !topic.uploads() {
                not_restored.push(format!("the newer records of topic {name}: uploads were off"));
            }
            if factor(lost, topic) > here.brokers.len() {
                let nodes = here.brokers.len();
                not_restored.push(format!("the replicas of topic {name}: there are {nodes} nodes"));
            }
        }
        let summaries = lost.remote.logs.iter().filter_map(|(id, log)| Some((*id, log.manifest?)));
        let summaries: Vec<_> = summaries.collect();
        let record_bytes = summaries.iter().map(|(_, summary)| summary.bytes).sum();
        let mut manifests = stream::iter(summaries)
            .map(|(id, it)| async move { (id, self.tier.bucket.load_manifest(id, it).await.err()) })
            .buffered(CONCURRENT_MANIFESTS);
        while let Some((id, error)) = manifests.next().await {
            match error {
                Some(error) if error.reason != ErrorReason::RemoteObjectCorrupt => {
                    return Err(error);
                }
                Some(error) => {
                    let name = &lost.topics[&id.topic].name;
                    not_restored
                        .push(format!("the records of {name}-{}: {}", id.index, error.message));
                }
                None => {}
            }
        }
        for (name, user) in lost.access.users() {
            if here.access.users().get(name).is_some_and(|existing| existing != user) {
                not_restored.push(format!("user {name}, which exists here and is unchanged"));
            }
        }
        not_restored.extend(self.catalog.mirrors.iter().map(|name| format!("mirror {name}")));
        Ok(v1::RestoreClusterResponse {
            source_cluster_id: self.cluster_id.clone(),
            catalog_time_ms: self.catalog.time_ms,
            topics: self.topics().count() as u32,
            record_bytes,
            users: lost.access.users().len() as u32,
            acls: lost.access.acls().len() as u32,
            not_restored,
            ..Default::default()
        })
    }

    /// Creates what this cluster does not have yet.
    ///
    /// # Errors
    /// The controller is unavailable, or rejects something.
    pub async fn apply_metadata(&self, deadline: Instant) -> Result<()> {
        let (tier, lost) = (&self.tier, &self.catalog.image);
        if tier.metadata.image().remote.claim.is_none() {
            owner::claim(tier, None).await?;
        }
        let set = lost.settings_of(ConfigResource::Cluster).set_options().into_iter().collect();
        let defaults = v1::AlterConfigRequest { set, ..Default::default() };
        Box::pin(tier.metadata.administer(defaults, deadline)).await?;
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
        let here = tier.metadata.image();
        for topic in self.topics().filter(|topic| !here.topics.contains_key(&topic.id)) {
            let partitions = lost.partitions_of(topic.id).map(|(id, partition)| {
                let epoch = LeaderEpoch(partition.leader_epoch.0.saturating_add(EPOCH_MARGIN));
                (epoch, lost.remote.logs.get(&id).map(|log| RemoteLog::clone(log)))
            });
            let restored = RestoredTopic {
                topic: Topic::clone(topic),
                replication_factor: factor(lost, topic) as u32,
                partitions: partitions.collect(),
            };
            tier.command(RemoteCommand::RestoreTopic(Box::new(restored))).await?;
        }
        Ok(())
    }

    /// Reads what the coordinators have stored. The result of an unreadable object is its error.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn positions(&self) -> Result<Vec<std::result::Result<Bytes, String>>> {
        let mut all = Vec::new();
        for name in self.tier.bucket.list(names::POSITIONS).await?.objects {
            match self.tier.bucket.document(&name).await {
                Ok(found) => all.extend(found.map(|(_, body)| Ok(body))),
                Err(error) if error.reason == ErrorReason::RemoteObjectCorrupt => {
                    all.push(Err(error.message));
                }
                Err(error) => return Err(error),
            }
        }
        Ok(all)
    }

    /// Makes the bucket this cluster's. The catalog comes first, so that the owner always has one.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn take_over(&self) -> Result<()> {
        let claim = self.tier.metadata.image().remote.claim;
        let claim = claim.ok_or_else(|| ApiError::invalid("the metadata is not restored yet"))?;
        catalog::write(&self.tier, claim).await?;
        let successor = format!("{}\n", names::catalog_dir(claim.incarnation));
        self.tier.bucket.put(&names::superseded(self.incarnation), vec![successor.into()]).await?;
        owner::write(&self.tier, claim).await
    }
}

impl Tier {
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
        self.command(RemoteCommand::RaiseStart { id, epoch, start }).await?;
        Ok(Some(start.max(log.start)))
    }
}

/// The cluster to restore if `owner` is lost. There are several after an interrupted restore.
async fn last_writer(tier: &Tier, own: Option<u64>) -> Result<Option<CatalogDir>> {
    let others = prefix::other_clusters(&tier.bucket, own).await?.into_iter();
    let written = |dir: &CatalogDir| names::catalog_time(dir.catalogs.last()?);
    Ok(others.filter(CatalogDir::is_current).max_by_key(written))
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
