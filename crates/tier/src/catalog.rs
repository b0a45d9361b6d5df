//! The catalog: the metadata that a restore needs. The active controller's node stores it regularly,
//! even if nothing has changed, which also shows that the cluster is alive.

use crate::bucket::Bucket;
use crate::core::{decode, encode, names};
use crate::schedule::Schedule;
use crate::{Result, Tier};
use ottla_host::{blocking, wall_clock_ms};
use ottla_metadata::image::Image;
use ottla_metadata::records::{BucketClaim, ConfigResource, MetadataRecord};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Stored {
    interval_ms: u64,
    records: Vec<MetadataRecord>,
    mirrors: Vec<String>,
}

pub(crate) struct Catalog {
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
    let (image, interval) = (tier.metadata.image(), tier.catalog_interval());
    let name = names::catalog(claim.incarnation, image.offset, wall_clock_ms());
    let encoded = blocking(move || {
        let cluster = image.settings.get_key_value(&ConfigResource::Cluster);
        let kept = Image {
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
        let mirrors = image.mirrors.links.iter().filter(|(_, link)| !link.is_promoted);
        encode(&Stored {
            interval_ms: u64::try_from(interval.as_millis()).unwrap_or(u64::MAX),
            records: kept.to_records(),
            mirrors: mirrors.map(|(name, _)| name.clone()).collect(),
        })
    });
    let encoded = encoded.await.map_err(|lost| crate::bucket::unavailable(lost.to_string()))?;
    tier.bucket.put_document(&name, encoded).await.map(drop)
}

/// The names of a cluster's catalogs, oldest first.
pub(crate) async fn list(bucket: &Bucket, incarnation: u64) -> Result<Vec<String>> {
    let mut names = bucket.list(&names::catalog_dir(incarnation)).await?.objects;
    names.retain(|name| names::catalog_time(name).is_some());
    Ok(names)
}

pub(crate) async fn read(bucket: &Bucket, name: &str) -> Result<Catalog> {
    let found = bucket.document(name).await?;
    let (_, body) = found.ok_or_else(|| bucket.corrupt(name, "it is missing"))?;
    let time_ms = names::catalog_time(name).unwrap_or(0);
    let decoded = blocking(move || {
        let Stored { interval_ms, records, mirrors } = decode(&body)?;
        let image = Image::from_records(&records).map_err(|error| error.to_string())?;
        Ok(Catalog { time_ms, interval_ms, image, mirrors })
    });
    let decoded = decoded.await.map_err(|lost| lost.to_string()).flatten();
    decoded.map_err(|reason| bucket.corrupt(name, &reason))
}
