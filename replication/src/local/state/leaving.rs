//! The partitions whose logs are being set aside or deleted, or have returned.

use ottla_proto::PartitionId;
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use tokio::sync::Notify;

#[derive(Default)]
pub(crate) struct Leaving {
    /// At most the number of partitions that were here.
    pub(crate) ids: Mutex<BTreeSet<PartitionId>>,
    gone: Notify,
    /// Logs that have returned and are not open yet. A clean shutdown does not vouch for them.
    pub(crate) returned: Mutex<BTreeSet<PartitionId>>,
    /// Logs whose last records are only in the journal. They stay in place, and offline, until a start
    /// has replayed it.
    pub(crate) unreplayed: Mutex<BTreeSet<PartitionId>>,
    /// The bytes that are set aside, by data directory.
    pub(crate) bytes: Mutex<BTreeMap<usize, u64>>,
}

impl Leaving {
    pub(crate) fn begin(&self, id: PartitionId) {
        self.ids.lock().insert(id);
    }

    /// The log was deleted or set aside, or could not be.
    pub(crate) fn end(&self, id: PartitionId) {
        self.ids.lock().remove(&id);
        self.gone.notify_one();
    }

    pub(crate) fn contains(&self, id: PartitionId) -> bool {
        self.ids.lock().contains(&id)
    }

    pub(crate) fn take_returned(&self, id: PartitionId) -> bool {
        self.returned.lock().remove(&id)
    }

    pub(crate) fn set_aside_bytes(&self, directory: usize) -> u64 {
        self.bytes.lock().get(&directory).copied().unwrap_or(0)
    }

    /// Waits until a partition has left since the last call. Supports one waiter.
    pub(crate) async fn changed(&self) {
        self.gone.notified().await;
    }
}
