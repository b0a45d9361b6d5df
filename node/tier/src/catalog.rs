//! The catalog: the metadata that a restore needs. The active controller's node stores it regularly,
//! even if nothing has changed, which also shows that the cluster is alive.

use crate::bucket::{Bucket, is_unreadable, unavailable};
use crate::core::history::{self, Registrations};
use crate::core::{decode, encode, names};
use crate::schedule::Schedule;
use crate::{Result, Tier, prefix};
use ottla_host::blocking;
use ottla_metadata::image::Image;
use ottla_metadata::records::{BucketClaim, ConfigResource, MetadataRecord};
use ottla_proto::{ApiError, TopicId};
use serde::{Deserialize, Serialize};
use std::collections::BTreeSet;

#[derive(Serialize, Deserialize)]
struct Stored {
    interval_ms: u64,
    records: Vec<MetadataRecord>,
    mirrors: Vec<String>,
    /// Older releases store neither of these.
    cluster_id: Option<String>,
    registrations: Option<Registrations>,
    #[serde(default)]
    deleted: BTreeSet<TopicId>,
}

pub(crate) struct Catalog {
    name: String,
    pub(crate) cluster_id: Option<String>,
    registrations: Option<Registrations>,
    /// The topics that were deleted within the grace period.
    pub(crate) deleted: BTreeSet<TopicId>,
    pub(crate) time_ms: i64,
    /// The time after which the next one was due.
    pub(crate) interval_ms: u64,
    pub(crate) image: Image,
    /// Only their names, because mirrors have credentials.
    pub(crate) mirrors: Vec<String>,
}

pub(crate) async fn run(tier: &Tier) {
    let mut schedule = Schedule::new(tier, "storing the catalog", tier.catalog_interval());
    loop {
        let claim = schedule.due().await;
        schedule.done(write(tier, claim).await);
    }
}

pub(crate) async fn write(tier: &Tier, claim: BucketClaim) -> Result<()> {
    // After a divergence, a new catalog would hide the other history from a restore.
    list_own(tier, claim).await?;
    let cluster_id = Some(tier.cluster_id.clone());
    let (image, interval) = (tier.metadata.image(), tier.catalog_interval());
    let name = names::catalog(claim.incarnation, image.offset, tier.metadata.clock().now_ms());
    let encoded = blocking(move || {
        let cluster = image.settings.get_key_value(&ConfigResource::Cluster);
        let mut kept = Image {
            offset: image.offset,
            topics: image.topics.clone(),
            partitions: image.partitions.clone(),
            settings: cluster.map(|(key, value)| (*key, value.clone())).into_iter().collect(),
            group_configs: image.group_configs.clone(),
            next_producer_id: image.next_producer_id,
            access: image.access.clone(),
            remote: image.remote.clone(),
            ..Image::default()
        };
        kept.placement.topics.extend(
            image.restores().map(|(it, _)| (it.id, image.placement.topics[&it.id].clone())),
        );
        let mirrors = image.mirrors.links.iter().filter(|(_, link)| !link.is_promoted);
        encode(&Stored {
            interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
            cluster_id,
            registrations: Some(history::registrations(&image)),
            deleted: image.deleted.keys().copied().collect(),
            records: kept.to_records(),
            mirrors: mirrors.map(|(name, _)| name.clone()).collect(),
        })
    });
    let encoded = encoded.await.map_err(|lost| unavailable(lost.to_string()))?;
    tier.bucket.put_document(&name, encoded).await?;
    *tier.own_catalog.lock() = name;
    Ok(())
}

/// The names of this cluster's catalogs, oldest first. Fails if the newest is outside its history.
pub(crate) async fn list_own(tier: &Tier, claim: BucketClaim) -> Result<Vec<String>> {
    let bucket = &tier.bucket;
    let dir = prefix::catalog_dir(bucket, claim.incarnation).await?;
    if dir.has_diverged {
        return Err(diverged(bucket, claim));
    }
    for name in dir.catalogs.iter().rev() {
        if *name == *tier.own_catalog.lock() {
            break;
        }
        if let Some(newest) = read_if_intact(bucket, name).await? {
            check_history(bucket, claim, &newest, &*tier.current_image().await?).await?;
            *tier.own_catalog.lock() = newest.name;
            break;
        }
    }
    Ok(dir.catalogs)
}

/// The metadata in the newest readable catalog of a claim, unless it is of another history.
///
/// # Errors
/// The bucket is unavailable.
pub async fn newest_catalog(bucket: &Bucket, claim: BucketClaim) -> Result<Option<Image>> {
    let dir = prefix::catalog_dir(bucket, claim.incarnation).await?;
    for name in dir.catalogs.iter().rev().filter(|_| !dir.has_diverged) {
        if let Some(catalog) = read_if_intact(bucket, name).await? {
            return Ok(Some(catalog.image));
        }
    }
    Ok(None)
}

/// Records a divergence in the bucket, because later uploads and restarts erase the signs of it.
pub(crate) async fn check_history(
    bucket: &Bucket,
    claim: BucketClaim,
    catalog: &Catalog,
    current: &Image,
) -> Result<()> {
    let Catalog { name, image, registrations, .. } = catalog;
    let Some(reason) = history::divergence(image, registrations.as_ref(), current) else {
        return Ok(());
    };
    tracing::error!(name, reason, "tiered storage: a catalog is outside this cluster's history");
    bucket.put(&names::diverged(claim.incarnation), vec![format!("{name}\n").into()]).await?;
    Err(diverged(bucket, claim))
}

fn diverged(bucket: &Bucket, claim: BucketClaim) -> ApiError {
    unavailable(format!(
        "the bucket has catalogs outside this cluster's history, as after a return to a disk \
         snapshot. Run `ottla bucket restore` on a new cluster to keep that history, or delete \
         {}/{}/ to discard it",
        bucket.options.url,
        names::catalog_dir(claim.incarnation)
    ))
}

/// Returns `None` for a catalog that a retry would not make readable.
pub(crate) async fn read_if_intact(bucket: &Bucket, name: &str) -> Result<Option<Catalog>> {
    match read(bucket, name).await {
        Err(error) if is_unreadable(&error) => Ok(None),
        found => found.map(Some),
    }
}

pub(crate) async fn read(bucket: &Bucket, name: &str) -> Result<Catalog> {
    let found = bucket.document(name).await?;
    let (_, body) = found.ok_or_else(|| bucket.corrupt(name, "it is missing"))?;
    let (time_ms, owned) = (names::catalog_time(name).unwrap_or(0), name.to_owned());
    let decoded = blocking(move || {
        let Stored { interval_ms, records, mirrors, cluster_id, registrations, deleted } =
            decode(&body)?;
        let image = Image::from_records(&records).map_err(|error| error.to_string())?;
        Ok(Catalog {
            name: owned,
            deleted,
            cluster_id,
            registrations,
            time_ms,
            interval_ms,
            image,
            mirrors,
        })
    });
    let decoded = decoded.await.map_err(|lost| lost.to_string()).flatten();
    decoded.map_err(|reason| bucket.corrupt(name, &reason))
}
