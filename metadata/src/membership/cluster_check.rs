//! Pins the cluster's identity, and stops a node that finds itself in another cluster.

use crate::context::Context;
use crate::context::eviction::Evicted;
use crate::quorum::storage::disk_room;
use crate::quorum::storage::pin;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, ClusterIdentity};
use std::collections::BTreeSet;
use std::sync::Arc;

/// Pins an identity. Fails if another one is pinned already.
pub(crate) async fn pin(context: &Context, identity: ClusterIdentity) -> Result<(), Evicted> {
    let _exclusive = context.scrubbing.lock().await;
    let pinned = *context.identity.pinned.get_or_init(|| identity);
    if pinned != identity {
        return Err(Evicted::Foreign(format!(
            "its data directory has the cluster identity {pinned}, but the metadata has {identity}"
        )));
    }
    let dir = context.options.dir.clone();
    let write = move || pin::write_pin(&dir, identity);
    if let Err(error) = disk_room::with_room(&context.log_writer, write).await {
        tracing::warn!(%error, "the next scrub or start will pin the cluster's identity");
    }
    Ok(())
}

/// Pins the identity as soon as the image has one.
pub(crate) async fn run(context: Arc<Context>) {
    let mut images = context.images.clone();
    let drawn = async { images.wait_for(|image| image.identity.is_some()).await.ok()?.identity };
    if let Some(Some(identity)) = context.stop.run_until_cancelled(drawn).await
        && let Err(evicted) = pin(&context, identity).await
    {
        context.evict(evicted);
    }
}

/// Handles the failed requests of one round, by node id. This node stops if it was removed, or if
/// most voters belong to another cluster; a single foreign node must not stop it.
pub(crate) fn handle_failures(
    context: &Context,
    voters: &BTreeSet<u64>,
    failures: Vec<(u64, anyhow::Error)>,
) {
    let mut foreign = 0;
    for (node, error) in failures {
        match error.downcast_ref().map(ApiError::from_status) {
            Some(error) if error.reason == ErrorReason::NodeRemoved => {
                context.evict(Evicted::Removed(error.message));
            }
            Some(error) if error.reason == ErrorReason::WrongCluster => {
                context.warn(&format!("node {node} rejects this node: {error}"));
                foreign += usize::from(voters.contains(&node));
                if foreign > voters.len() / 2 {
                    context.evict(Evicted::Foreign(error.message));
                }
            }
            _ => tracing::debug!(node, %error, "no response"),
        }
    }
}
