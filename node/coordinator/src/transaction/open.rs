//! Open transactions of all ids that a node coordinates, for its metrics.

use crate::transaction::core::OpenTransactions;
use ottla_proto::PartitionId;
use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

/// By partition of `__transaction_state`.
#[derive(Clone, Debug, Default)]
pub(crate) struct Open(Arc<Mutex<BTreeMap<PartitionId, OpenTransactions>>>);

impl Open {
    fn all(&self) -> MutexGuard<'_, BTreeMap<PartitionId, OpenTransactions>> {
        // No panic leaves the map half changed.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    pub(crate) fn sum(&self) -> OpenTransactions {
        let all = self.all();
        OpenTransactions {
            count: all.values().map(|open| open.count).sum(),
            oldest_ms: all.values().filter_map(|open| open.oldest_ms).min(),
        }
    }

    pub(crate) fn register(&self, id: PartitionId) -> ShardOpen {
        ShardOpen { of: self.clone(), id }
    }
}

/// The open transactions of one shard. They are removed when it is dropped.
#[derive(Debug)]
pub(crate) struct ShardOpen {
    of: Open,
    id: PartitionId,
}

impl ShardOpen {
    pub(crate) fn set(&self, open: OpenTransactions) {
        self.of.all().insert(self.id, open);
    }
}

impl Drop for ShardOpen {
    fn drop(&mut self) {
        self.of.all().remove(&self.id);
    }
}
