//! Reports that wait for the next call to the controller.

use ottla_metadata::controller::{IsrProposal, MAX_OFFLINE_REPLICAS};
use ottla_proto::PartitionId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Notify;

/// Proposals in one call. A change record is small, and the controller decides tens of
/// thousands a second, so a call takes far less time than a heartbeat interval.
const MAX_PROPOSALS_PER_CALL: usize = 1000;

/// Proposals that wait for the next call, at most one for each partition.
#[derive(Default)]
pub(crate) struct IsrProposals {
    waiting: Mutex<BTreeMap<PartitionId, IsrProposal>>,
    added: Notify,
}

impl IsrProposals {
    pub(crate) fn add(&self, change: IsrProposal) {
        self.waiting.lock().insert(change.partition, change);
        self.added.notify_one();
    }

    pub(crate) async fn take(&self) -> Vec<IsrProposal> {
        loop {
            let added = self.added.notified();
            {
                let mut waiting = self.waiting.lock();
                let mut taken = Vec::new();
                while taken.len() < MAX_PROPOSALS_PER_CALL
                    && let Some((_, change)) = waiting.pop_first()
                {
                    taken.push(change);
                }
                if !taken.is_empty() {
                    return taken;
                }
            }
            added.await;
        }
    }
}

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

    pub(crate) async fn take(&self) -> Vec<PartitionId> {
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
