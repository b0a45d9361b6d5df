//! Makes sure that the bucket is this cluster's before anything is written to it.
//!
//! Reading the `owner` object also proves that the node has valid credentials and the right key.

use crate::bucket::unavailable;
use crate::core::names::OWNER;
use crate::core::{decode, encode};
use crate::{Result, Tier};
use ottla_metadata::controller::RemoteCommand;
use ottla_metadata::records::{BucketClaim, FeatureLevel};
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

async fn check(tier: &Tier) -> Result<BucketClaim> {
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
                "{url} belongs to another cluster, with the id `{}`: use another prefix, or run \
                 `ottla bucket restore` if that cluster is lost",
                owner.cluster_id
            )))
        }
        _ if image.remote.has_records() => Err(unavailable(format!(
            "{url} is not the bucket that this cluster has uploaded to: check remote_storage_url"
        ))),
        _ if tier.is_controller() => {
            let claim = claim(tier, own).await?;
            write(tier, claim).await?;
            // Another new cluster may have claimed it at the same time. The next check tells.
            Err(unavailable(format!("{url} is being claimed")))
        }
        _ => Err(unavailable(format!(
            "the controller has not claimed {url}: check that every node has the same \
             remote_storage_url"
        ))),
    }
}

/// Commits the claim that follows `previous`.
pub(crate) async fn claim(tier: &Tier, previous: Option<BucketClaim>) -> Result<BucketClaim> {
    let claim = match previous {
        Some(previous) => BucketClaim { number: previous.number + 1, ..previous },
        None => BucketClaim { incarnation: rand::random(), number: 1 },
    };
    tier.command(RemoteCommand::Claim(claim)).await.map(|()| claim)
}

/// Returns the id of the owner object's key, and its contents.
pub(crate) async fn read(tier: &Tier) -> Result<Option<(u64, Owner)>> {
    let Some((key_id, body)) = tier.bucket.document(OWNER).await? else { return Ok(None) };
    Ok(Some((key_id, decode(&body).map_err(|reason| tier.bucket.corrupt(OWNER, &reason))?)))
}

pub(crate) async fn write(tier: &Tier, claim: BucketClaim) -> Result<()> {
    let owner = Owner { cluster_id: tier.cluster_id.clone(), claim };
    tier.bucket.put_document(OWNER, encode(&owner)).await.map(drop)
}
