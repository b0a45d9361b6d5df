//! Removes objects that no partition names.
//!
//! An object is named after the only version of a remote log that may introduce it. If a catalog has
//! that version or a later one and does not list the object, no later version will. Using a catalog
//! that is some time old protects reads in flight, and keeps all newer catalogs restorable.

use crate::bucket::Bucket;
use crate::core::manifest::entries_from;
use crate::core::names;
use crate::schedule::Schedule;
use crate::tier::CLUSTER_TIMEOUT;
use crate::{Result, Tier, catalog, owner};
use futures::{StreamExt as _, stream};
use ottla_host::wall_clock_ms;
use ottla_metadata::image::Image;
use ottla_metadata::records::{BucketClaim, ObjectId, RemoteLog};
use ottla_proto::PartitionId;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::time::Instant;

const CONCURRENT_PARTITIONS: usize = 4;

pub(crate) async fn run(tier: &Tier) {
    let mut schedule = Schedule::new(tier, "deleting objects", tier.bucket.options.delete_delay);
    let mut sweeper = Sweeper::default();
    loop {
        let claim = schedule.due().await;
        schedule.done(sweeper.sweep(tier, claim).await);
    }
}

#[derive(Default)]
struct Sweeper {
    /// The version of each partition at its last sweep. An idle one needs no requests.
    swept: BTreeMap<PartitionId, u64>,
}

impl Sweeper {
    async fn sweep(&mut self, tier: &Tier, claim: BucketClaim) -> Result<()> {
        let bucket = &tier.bucket;
        // A restore may have taken the bucket over since the last check.
        if owner::read(tier).await?.is_none_or(|(_, owner)| owner.claim != claim) {
            return Ok(());
        }
        let delay_ms = i64::try_from(bucket.options.delete_delay.as_millis()).unwrap_or(i64::MAX);
        let is_old = |name: &String| names::catalog_time(name) <= Some(wall_clock_ms() - delay_ms);
        let mut catalogs = catalog::list(bucket, claim.incarnation).await?;
        let Some(base) = catalogs.iter().rposition(is_old) else { return Ok(()) };
        let image = catalog::read(bucket, &catalogs[base]).await?.image;
        catalogs.truncate(base);
        for dir in bucket.list(names::CATALOGS).await?.dirs {
            if dir != names::catalog_dir(claim.incarnation) {
                catalogs.extend(bucket.list(&dir).await?.objects);
            }
        }
        bucket.delete(catalogs).await?;
        sweep_deleted_topics(tier, &image).await?;
        self.sweep_partitions(bucket, &image).await
    }

    /// A partition that fails does not stop the others.
    async fn sweep_partitions(&mut self, bucket: &Arc<Bucket>, image: &Image) -> Result<()> {
        let logs = &image.remote.logs;
        self.swept.retain(|id, version| logs.get(id).is_some_and(|log| log.version == *version));
        let changed = logs.iter().filter(|(id, _)| !self.swept.contains_key(id));
        let sweeps = changed.map(|(id, log)| (*id, Arc::clone(log), Arc::clone(bucket)));
        let mut sweeps = stream::iter(sweeps.collect::<Vec<_>>())
            .map(|(id, log, bucket)| async move {
                sweep_partition(&bucket, id, &log).await.map(|()| (id, log.version))
            })
            .buffer_unordered(CONCURRENT_PARTITIONS);
        let mut result = Ok(());
        while let Some(swept) = sweeps.next().await {
            match swept {
                Ok((id, version)) => drop(self.swept.insert(id, version)),
                Err(error) => result = Err(error),
            }
        }
        result
    }
}

pub(crate) async fn sweep_partition(
    bucket: &Bucket,
    id: PartitionId,
    log: &RemoteLog,
) -> Result<()> {
    let mut live = BTreeSet::<ObjectId>::new();
    if let Some(summary) = log.manifest {
        let manifest = bucket.load_manifest(id, summary).await?;
        live.insert(summary.id);
        for page in entries_from(&manifest.pages, log.start) {
            live.insert(page.id);
            live.extend(
                entries_from(&bucket.load_page(id, *page).await?, log.start).iter().map(|it| it.id),
            );
        }
        live.extend(entries_from(&manifest.tail, log.start).iter().map(|entry| entry.id));
    }
    let mut names = bucket.list(&names::partition_dir(id)).await?.objects;
    let is_dead = |it: ObjectId| it.version <= log.version && !live.contains(&it);
    names.retain(|name| names::object_id(name).is_some_and(is_dead));
    bucket.delete(names).await
}

async fn sweep_deleted_topics(tier: &Tier, base: &Image) -> Result<()> {
    let dirs = tier.bucket.list(names::TOPICS).await?.dirs;
    // After the listing, so that it has every listed topic that still exists.
    let current = Box::pin(tier.metadata.current_image(Instant::now() + CLUSTER_TIMEOUT)).await?;
    let is_deleted = |id| !base.topics.contains_key(&id) && !current.topics.contains_key(&id);
    for dir in dirs.iter().filter(|dir| names::topic_of(dir).is_some_and(is_deleted)) {
        for partition in tier.bucket.list(dir).await?.dirs {
            let mut names = tier.bucket.list(&partition).await?.objects;
            names.retain(|name| names::object_id(name).is_some());
            tier.bucket.delete(names).await?;
        }
    }
    Ok(())
}
