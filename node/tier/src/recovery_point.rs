//! Finds the newest state that the bucket can return. A bucket may be damaged, or be a replica that
//! lacks the latest objects.

use crate::bucket::Bucket;
use crate::catalog::{self, Catalog};
use crate::core::decode;
use crate::core::manifest::Manifest;
use crate::core::names::{self, Kind};
use crate::core::object::BLOCK_BYTES;
use crate::prefix::{self, CatalogDir};
use crate::{Result, Tier, owner, positions};
use bytes::Bytes;
use ottla_metadata::image::Image;
use ottla_metadata::records::RemoteLog;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, Offset, PartitionId};
use ottla_replication::RemoteBatches;
use std::collections::BTreeMap;
use std::sync::Arc;

/// How many objects or manifests of a partition are tried, from the newest on.
const MAX_FALLBACKS: usize = 256;

pub struct RecoveryPoint {
    bucket: Arc<Bucket>,
    pub as_of_ms: i64,
    pub(crate) catalog: Catalog,
    /// Of the cluster that wrote the catalog.
    pub(crate) incarnation: u64,
    /// The cluster that wrote last, and when.
    pub(crate) last_writer: (u64, i64),
    pub cluster_id: String,
    /// The time of the oldest catalog.
    pub earliest_ms: i64,
    /// What is lost because of damage, a sentence each.
    pub problems: Vec<String>,
}

/// Separates damage from an outage, which must not cause a fallback.
fn or_damage<T>(result: Result<T>) -> Result<std::result::Result<T, String>> {
    match result {
        Err(error) if error.reason == ErrorReason::RemoteObjectCorrupt => Ok(Err(error.message)),
        result => result.map(Ok),
    }
}

fn written_ms(dir: &CatalogDir) -> i64 {
    dir.catalogs.last().and_then(|name| names::catalog_time(name)).unwrap_or(0)
}

impl RecoveryPoint {
    /// Reads the newest intact catalog that is not later than a time, and has `topic`.
    ///
    /// # Errors
    /// The bucket is unavailable, or has no such catalog.
    pub async fn find(tier: &Tier, as_of_ms: Option<i64>, topic: Option<&str>) -> Result<Self> {
        let (bucket, owner) = (&tier.bucket, owner::read(tier).await?.map(|(_, owner)| owner));
        let owning = owner.as_ref().map(|it| it.claim.incarnation);
        // An interrupted restore has left catalogs of this cluster.
        let unfinished = tier
            .metadata
            .image()
            .remote
            .claim
            .map(|it| it.incarnation)
            .filter(|own| Some(*own) != owning);
        let mut dirs = prefix::other_clusters(bucket, unfinished).await?;
        dirs.sort_by_key(|it| {
            (it.is_current(), it.is_current() && Some(it.incarnation) == owning, written_ms(it))
        });
        let all =
            dirs.iter().flat_map(|dir| dir.catalogs.iter().map(|name| (dir.incarnation, name)));
        let all = Vec::from_iter(
            all.filter_map(|(id, name)| Some((id, name, names::catalog_time(name)?))),
        );
        let url = &bucket.options.url;
        let Some((last, earliest_ms)) = dirs.last().zip(all.iter().map(|it| it.2).min()) else {
            return Err(ApiError::invalid(format!("{url} contains no cluster to restore")));
        };
        let (limit_ms, mut damage) = (as_of_ms.unwrap_or(i64::MAX), None);
        for (incarnation, name, time_ms) in all.into_iter().rev() {
            if time_ms > limit_ms {
                continue;
            }
            let catalog = match or_damage(catalog::read(bucket, name).await)? {
                Ok(it) if topic.is_none_or(|name| it.image.topic_ids.contains_key(name)) => it,
                other => {
                    damage = damage.or(other.err());
                    continue;
                }
            };
            let cluster_id = catalog.cluster_id.clone().or(owner.map(|it| it.cluster_id));
            return Ok(Self {
                bucket: Arc::clone(bucket),
                as_of_ms: limit_ms,
                catalog,
                incarnation,
                last_writer: (last.incarnation, written_ms(last)),
                cluster_id: cluster_id.unwrap_or_else(|| "unknown".to_owned()),
                earliest_ms,
                problems: Vec::from_iter(damage.map(|it| format!("later changes: {it}"))),
            });
        }
        let cause = damage.unwrap_or_else(|| match topic.filter(|_| earliest_ms <= limit_ms) {
            Some(name) => format!("none has topic `{name}`"),
            None => {
                format!("the oldest is {} s later", earliest_ms.abs_diff(limit_ms).div_ceil(1000))
            }
        });
        Err(ApiError::invalid(format!("{url} has no usable catalog for that time: {cause}")))
    }

    #[must_use]
    pub fn image(&self) -> &Image {
        &self.catalog.image
    }

    #[must_use]
    pub fn time_ms(&self) -> i64 {
        self.catalog.time_ms
    }

    /// What each coordinator partition has stored, by its slot.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn positions(&mut self) -> Result<BTreeMap<String, Bytes>> {
        positions::read(&self.bucket, self.incarnation, self.as_of_ms, &mut self.problems).await
    }

    /// Returns a partition's log up to its last usable object, and what is lost after that. If no
    /// part is usable, the log is unchanged, so that its objects can still be recovered.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn usable_log(&self, id: PartitionId) -> Result<(RemoteLog, Option<String>)> {
        let (listed, mut damage) = (RemoteLog::clone(&self.image().remote.log(id)), None);
        let Some(summary) = listed.manifest else { return Ok((listed, None)) };
        let mut usable = self.trim(id, listed.clone(), &mut damage).await?;
        if usable.is_none() {
            let mut older = self.bucket.list(&names::partition_dir(id)).await?.objects;
            older.retain(|name| {
                names::is(name, Kind::Manifest)
                    && names::object_id(name).is_some_and(|it| it.version < summary.id.version)
            });
            for name in older.iter().rev().take(MAX_FALLBACKS) {
                if usable.is_none()
                    && let Ok(Some(log)) = or_damage(self.with_manifest(id, &listed, name).await)?
                {
                    usable = self.trim(id, log, &mut damage).await?;
                }
            }
        }
        let (name, from) = (
            &self.image().topics[&id.topic].name,
            usable.as_ref().map_or(listed.start, |it| it.end),
        );
        let problem = damage.filter(|_| from < listed.end).map(|cause| {
            format!("offsets {from} to {} of {name}-{}: {cause}", listed.end - 1, id.index)
        });
        Ok((usable.unwrap_or(listed), problem))
    }

    /// Lowers the end of a log to that of its last intact object.
    async fn trim(
        &self,
        id: PartitionId,
        mut log: RemoteLog,
        damage: &mut Option<String>,
    ) -> Result<Option<RemoteLog>> {
        for _ in 0..MAX_FALLBACKS {
            let last = self.bucket.find_entry(id, &log, log.end.saturating_sub(1), |_| true).await;
            let last = or_damage(last)?.map_err(|cause| _ = damage.get_or_insert(cause));
            let Ok(Some(last)) = last else { break };
            let Err(cause) = or_damage(self.bucket.index(id, last).await)? else {
                return Ok(Some(log));
            };
            damage.get_or_insert(cause);
            log = log.ending_at(last.span.from);
        }
        Ok(None)
    }

    async fn with_manifest(
        &self,
        id: PartitionId,
        log: &RemoteLog,
        name: &str,
    ) -> Result<Option<RemoteLog>> {
        let Some((object, (key_id, body))) =
            names::object_id(name).zip(self.bucket.document(name).await?)
        else {
            return Ok(None);
        };
        let mut manifest: Manifest = decode(&body).map_err(|it| self.bucket.corrupt(name, &it))?;
        manifest.trim(log.start);
        let first_page = match manifest.pages.first() {
            Some(page) => self.bucket.page(id, *page).await?,
            None => Arc::default(),
        };
        let summary = manifest.summary((object, key_id), &first_page, log.start);
        let last = manifest.tail.last().or(manifest.pages.last());
        Ok(last.map(|last| RemoteLog {
            manifest: summary,
            ..log.ending_at(last.span.until.min(log.shared_with(object.version)))
        }))
    }

    /// Reads a block. If it is damaged, returns a gap up to the end of its object, and the cause.
    ///
    /// # Errors
    /// The bucket is unavailable.
    pub async fn read(
        &self,
        id: PartitionId,
        log: &RemoteLog,
        from: Offset,
    ) -> Result<(RemoteBatches, Option<String>)> {
        let cause = match or_damage(self.bucket.read(id, log, from..log.end, BLOCK_BYTES).await)? {
            Ok(batches) => return Ok((batches, None)),
            Err(cause) => cause,
        };
        let entry = or_damage(self.bucket.find_entry(id, log, from, |_| true).await)?;
        let until = entry.ok().flatten().map_or(log.end, |entry| entry.span.until);
        Ok((RemoteBatches::gap(from..until), Some(cause)))
    }
}
