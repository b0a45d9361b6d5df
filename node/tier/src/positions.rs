//! The objects with the positions of groups and queues. Each coordinator partition has a *slot*, whose
//! versions are kept as long as catalogs.

use crate::bucket::{Bucket, is_unreadable};
use crate::core::names;
use crate::{Result, Tier};
use bytes::Bytes;
use futures::{StreamExt as _, stream};
use ottla_metadata::records::{BucketClaim, FeatureLevel};
use std::collections::BTreeMap;

/// A version that is dated further ahead would escape garbage collection.
const MAX_CLOCK_SKEW_MS: i64 = 10_000;

const CONCURRENT_SLOTS: usize = 16;

/// The time and the name of each version, oldest first, by slot.
type Versions = BTreeMap<String, Vec<(i64, String)>>;

async fn list(bucket: &Bucket, incarnation: u64) -> Result<Versions> {
    let mut all = Versions::new();
    for dir in [names::POSITIONS, &names::positions_dir(incarnation)] {
        for name in bucket.list(dir).await?.objects {
            if let Some((slot, time_ms)) = names::positions_version(&name) {
                all.entry(slot.to_owned()).or_default().push((time_ms, name.clone()));
            }
        }
    }
    Ok(all)
}

/// Reads the newest usable version of each slot up to a time. Adds the others to `problems`.
pub(crate) async fn read(
    bucket: &Bucket,
    incarnation: u64,
    as_of_ms: i64,
    problems: &mut Vec<String>,
) -> Result<BTreeMap<String, Bytes>> {
    let read = |(slot, versions): (String, Vec<(i64, String)>)| async move {
        let mut problem = None;
        for (time_ms, name) in versions.into_iter().rev() {
            if time_ms > as_of_ms {
                continue;
            }
            match bucket.document(&name).await {
                Ok(Some((_, body))) => return Ok((Some((slot, body)), problem)),
                Ok(None) => {}
                Err(error) if is_unreadable(&error) => problem = problem.or(Some(error.message)),
                Err(error) => return Err(error),
            }
        }
        Ok((None, problem))
    };
    let mut reads =
        stream::iter(list(bucket, incarnation).await?).map(read).buffered(CONCURRENT_SLOTS);
    let mut found = BTreeMap::new();
    while let Some((body, problem)) = reads.next().await.transpose()? {
        found.extend(body);
        problems.extend(
            problem.map(|it| format!("the latest positions of some groups or queues: {it}")),
        );
    }
    Ok(found)
}

/// Deletes the versions that were replaced before a time, and those of the clusters that this one has
/// replaced.
pub(crate) async fn sweep(
    bucket: &Bucket,
    incarnation: u64,
    before_ms: i64,
    predecessors: &[u64],
) -> Result<()> {
    let mut obsolete = Vec::new();
    for versions in list(bucket, incarnation).await?.into_values() {
        let kept = versions.iter().rposition(|(time_ms, _)| *time_ms <= before_ms).unwrap_or(0);
        obsolete.extend(versions.into_iter().take(kept).map(|(_, name)| name));
    }
    for predecessor in predecessors {
        let names = bucket.list(&names::positions_dir(*predecessor)).await?.objects;
        obsolete.extend(names.into_iter().filter(|name| names::positions_version(name).is_some()));
    }
    bucket.delete(obsolete, "newer positions exist").await
}

/// Stores restored positions. Returns the lost cluster's unversioned ones that remain.
pub(crate) async fn take_over(
    tier: &Tier,
    claim: BucketClaim,
    slots: Vec<(String, Vec<u8>)>,
) -> Result<Vec<String>> {
    let mut obsolete = tier.bucket.list(names::POSITIONS).await?.objects;
    let written = write(tier, claim, slots).await?;
    obsolete.retain(|name| names::positions_version(name).is_some() && !written.contains(name));
    Ok(obsolete)
}

/// Stores a new version of some slots, and returns their names.
async fn write(
    tier: &Tier,
    claim: BucketClaim,
    slots: Vec<(String, Vec<u8>)>,
) -> Result<Vec<String>> {
    let is_versioned = tier.metadata.image().feature_level >= FeatureLevel::DISASTER_RECOVERY;
    let (known, clock) = (list(&tier.bucket, claim.incarnation).await?, tier.metadata.clock());
    let now_ms =
        clock.confirmed_ms().map_or(i64::MAX, |it| it + MAX_CLOCK_SKEW_MS).min(clock.now_ms());
    let put = |(slot, body): (String, Vec<u8>)| {
        // The previous coordinator's clock may be ahead.
        let last_ms = known.get(&slot).and_then(|it| it.last()).map_or(0, |(time_ms, _)| *time_ms);
        let name = match is_versioned {
            true => {
                names::positions(claim.incarnation, &slot, now_ms.max(last_ms.saturating_add(1)))
            }
            false => names::unversioned_positions(&slot),
        };
        async move { tier.bucket.put_document(&name, body).await.map(|_| name) }
    };
    let results: Vec<_> = stream::iter(slots).map(put).buffered(CONCURRENT_SLOTS).collect().await;
    results.into_iter().collect()
}

impl Tier {
    /// Stores the positions of some coordinator partitions.
    ///
    /// # Errors
    /// The bucket is not this cluster's, or is unavailable.
    pub async fn put_positions(&self, slots: Vec<(String, Vec<u8>)>) -> Result<()> {
        write(self, self.verified_claim()?, slots).await.map(drop)
    }
}
