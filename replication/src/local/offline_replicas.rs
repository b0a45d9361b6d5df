//! Reports replicas whose disk failed to the controller. They are collected from all
//! partitions, and reported until the controller has accepted them.
//!
//! Until then the controller believes that this node leads them, and elects no other leader.

use crate::local::Context;
use ottla_proto::v1::ErrorReason as R;
use std::sync::Arc;
use std::time::Duration;

/// Wait before a failed report is repeated: short beside the time in which a dead node is
/// replaced, long beside a call.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Sends the reports until the node stops.
pub(crate) async fn run(context: Arc<Context>) {
    let work = async {
        // Wait for the registration. The controller forgets reports from before it.
        context.cluster.registered().await;
        loop {
            let partitions = context.offline.take().await;
            loop {
                match context.cluster.report_offline(partitions.clone()).await {
                    Ok(()) => {
                        tracing::info!(replicas = partitions.len(), "offline replicas reported");
                        break;
                    }
                    // Another process has taken over this node's id, so the state of its disks
                    // counts.
                    Err(error) if error.reason == R::StaleBrokerEpoch => {
                        tracing::warn!(
                            %error,
                            "cannot report offline replicas: the broker epoch is stale"
                        );
                        break;
                    }
                    Err(error) => tracing::warn!(%error, "failed to report offline replicas"),
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        }
    };
    context.stop.run_until_cancelled(work).await;
}
