//! Reports replicas whose disk failed to the controller. They are collected from all
//! partitions, and reported until the controller has accepted them.
//!
//! Until then the controller believes that this node leads them, and elects no other leader.

use crate::local::Context;
use ottla_metadata::controller::MAX_OFFLINE_REPLICAS;
use ottla_proto::PartitionId;
use ottla_proto::v1::ErrorReason as R;
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Notify;

/// Wait before a failed report is repeated: short beside the time in which a dead node is
/// replaced, long beside a call.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// Replicas to report, at most the number of local partitions.
#[derive(Default)]
pub(crate) struct OfflineReports {
    waiting: Mutex<BTreeSet<PartitionId>>,
    added: Notify,
}

impl OfflineReports {
    pub(crate) fn add(&self, partition: PartitionId) {
        self.waiting.lock().insert(partition);
        self.added.notify_one();
    }

    async fn take(&self) -> Vec<PartitionId> {
        loop {
            let added = self.added.notified();
            {
                let mut waiting = self.waiting.lock();
                let taken: Vec<PartitionId> =
                    waiting.iter().take(MAX_OFFLINE_REPLICAS).copied().collect();
                if !taken.is_empty() {
                    for id in &taken {
                        waiting.remove(id);
                    }
                    return taken;
                }
            }
            added.await;
        }
    }
}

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
