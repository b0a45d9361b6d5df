//! Makes sure that the bucket is this cluster's before anything is written to it.
//!
//! Reading the `owner` object also proves that the node has valid credentials and the right key.

use crate::bucket::unavailable;
use crate::core::names::{self, Kind, OWNER};
use crate::core::{decode, encode};
use crate::prefix::{self, CatalogDir};
use crate::{Result, Tier};
use ottla_metadata::controller::RemoteCommand;
use ottla_metadata::image::Image;
use ottla_metadata::records::{BucketClaim, FeatureLevel};
use ottla_proto::v1::ErrorReason;
use serde::{Deserialize, Serialize};
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout};

/// The interval of checks that succeed. Key files are reloaded as often.
const CHECK_INTERVAL: Duration = Duration::from_secs(10);

/// Much shorter than the timeout of uploads, so that a frozen store is reported soon.
const CHECK_TIMEOUT: Duration = Duration::from_secs(10);

const RETRY_BACKOFF: Duration = Duration::from_millis(500);

/// Shorter failures are no problem: a new cluster needs a moment for its claim.
const GRACE: Duration = Duration::from_secs(3);

/// The manifests that are tried as proof of ownership. An expiry rule may have removed some.
const MAX_PROBES: usize = 8;

#[derive(Serialize, Deserialize)]
pub(crate) struct Owner {
    pub(crate) cluster_id: String,
    pub(crate) claim: BucketClaim,
}

pub(crate) async fn run(tier: &Tier) {
    let mut images = tier.metadata.images();
    drop(images.wait_for(|image| image.feature_level >= FeatureLevel::TIERING).await);
    let mut failing_since = None;
    loop {
        tier.report("reloading keys", tier.bucket.reload_keys().await);
        tier.report(
            "reloading credentials",
            tier.bucket.store.reload_credentials().await.map_err(unavailable),
        );
        let (started, result) = (Instant::now(), check(tier).await);
        failing_since = result.is_err().then(|| failing_since.unwrap_or(started));
        tier.claim.lock().clone_from(&result);
        if failing_since.is_none_or(|since| since.elapsed() >= GRACE) {
            tier.report("checking the bucket", result.map(drop));
        }
        let interval = CHECK_INTERVAL.min(tier.catalog_interval());
        sleep(if failing_since.is_some() { RETRY_BACKOFF.min(interval) } else { interval }).await;
    }
}

pub(crate) async fn check(tier: &Tier) -> Result<BucketClaim> {
    let url = &tier.bucket.options.url;
    let silent = |_| unavailable(format!("{url} has not responded within {CHECK_TIMEOUT:?}"));
    let found = timeout(CHECK_TIMEOUT, read(tier)).await.map_err(silent)??;
    let image = tier.metadata.image();
    let own = image.remote.claim;
    match found {
        Some((key_id, owner)) if Some(owner.claim) == own => {
            if key_id != tier.bucket.keys().active() && tier.is_controller() {
                write(tier, owner.claim).await?;
            }
            Ok(owner.claim)
        }
        Some((_, owner)) if own.is_none_or(|own| own.incarnation != owner.claim.incarnation) => {
            Err(unavailable(format!(
                "{url} belongs to another cluster, with the id `{}` and a different identity: use \
                 another prefix, or run `ottla bucket restore` if that cluster is lost",
                owner.cluster_id
            )))
        }
        found => {
            let repair = Box::pin(establish(tier, found.is_some()));
            timeout(CHECK_TIMEOUT, repair).await.map_err(silent)??;
            // Another new cluster may have claimed it at the same time. The next check tells.
            Err(unavailable(format!("{url} is being claimed")))
        }
    }
}

/// Writes `owner` if the prefix is empty, or is provably this cluster's. `has_other_claim`: it exists,
/// with another claim of this cluster.
async fn establish(tier: &Tier, has_other_claim: bool) -> Result<()> {
    let (bucket, url) = (&tier.bucket, &tier.bucket.options.url);
    if !tier.is_controller() {
        return Err(unavailable(format!(
            "the controller has not claimed {url}: check its problems, and that every node has the \
             same remote_storage_url"
        )));
    }
    let image = tier.current_image().await?;
    let remote = &image.remote;
    let has_catalogs = has_other_claim || check_catalogs(tier, remote.claim).await?;
    if let Some(own) = remote.claim.filter(|_| image.uploaded_logs().next().is_some()) {
        if has_other_claim || !has_own_manifest(tier, &image).await? {
            return Err(unavailable(format!(
                "{url} is not the bucket that this cluster has uploaded to: check remote_storage_url"
            )));
        }
        tracing::warn!(url, "tiered storage: rewriting the missing or damaged `owner` object");
        return write(tier, own).await;
    }
    if has_catalogs {
        return write(tier, claim(tier, remote.claim).await?).await;
    }
    if let Some(name) = prefix::any_object(bucket).await? {
        return Err(unavailable(format!(
            "{url} is not empty, it has `{name}`: use an empty prefix"
        )));
    }
    let claim = claim(tier, remote.claim).await?;
    bucket
        .create_document(OWNER, encode(&Owner { cluster_id: tier.cluster_id.clone(), claim }))
        .await
}

/// Fails if the catalogs show that the prefix is another cluster's. Returns whether this one has any.
async fn check_catalogs(tier: &Tier, claim: Option<BucketClaim>) -> Result<bool> {
    let (bucket, incarnation) = (&tier.bucket, claim.map(|it| it.incarnation));
    let others = prefix::other_clusters(bucket, incarnation).await?;
    let own = match incarnation {
        Some(incarnation) => Some(prefix::catalog_dir(bucket, incarnation).await?),
        None => None,
    };
    if others.iter().any(CatalogDir::is_current) || own.iter().any(|it| it.is_superseded) {
        return Err(unavailable(format!(
            "{} has no valid `owner` object, but belongs to another cluster according to its \
             catalogs: use another prefix, or run `ottla bucket restore` if that cluster is lost",
            bucket.options.url
        )));
    }
    Ok(own.iter().any(CatalogDir::is_current))
}

/// Manifests have random names, so only the bucket that the cluster has uploaded to has them.
async fn has_own_manifest(tier: &Tier, image: &Image) -> Result<bool> {
    let mut manifests: Vec<_> = image
        .uploaded_logs()
        .filter_map(|(id, log)| Some((log.uploaded_at_ms, id, log.manifest?.id)))
        .collect();
    manifests.sort_unstable();
    for (_, id, manifest) in manifests.into_iter().rev().take(MAX_PROBES) {
        match tier.bucket.document(&names::object(id, manifest, Kind::Manifest)).await {
            Err(error) if error.reason != ErrorReason::RemoteObjectCorrupt => return Err(error),
            Ok(Some(_)) => return Ok(true),
            _ => {}
        }
    }
    Ok(false)
}

/// Commits the claim that follows `previous`.
pub(crate) async fn claim(tier: &Tier, previous: Option<BucketClaim>) -> Result<BucketClaim> {
    let claim = match previous {
        Some(previous) => BucketClaim { number: previous.number + 1, ..previous },
        None => BucketClaim { incarnation: rand::random(), number: 1 },
    };
    tier.command(RemoteCommand::Claim(claim)).await.map(|()| claim)
}

/// Returns the id of the owner object's key, and its contents. `None`: it is missing or damaged.
pub(crate) async fn read(tier: &Tier) -> Result<Option<(u64, Owner)>> {
    let found = match tier.bucket.document(OWNER).await {
        Err(error) if error.reason == ErrorReason::RemoteObjectCorrupt => None,
        found => found?,
    };
    let Some((key_id, body)) = found else { return Ok(None) };
    Ok(Some((key_id, decode(&body).map_err(|reason| tier.bucket.corrupt(OWNER, &reason))?)))
}

pub(crate) async fn write(tier: &Tier, claim: BucketClaim) -> Result<()> {
    let owner = Owner { cluster_id: tier.cluster_id.clone(), claim };
    tier.bucket.put_document(OWNER, encode(&owner)).await.map(drop)
}
