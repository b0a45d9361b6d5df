//! Open transactions of all ids that a node coordinates, for its metrics.

use crate::transactions::OpenTransactions;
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

    pub(crate) fn share(&self, id: PartitionId) -> Share {
        Share { of: self.clone(), id }
    }
}

/// Those of one leadership. They are forgotten when it is dropped.
#[derive(Debug)]
pub(crate) struct Share {
    of: Open,
    id: PartitionId,
}

impl Share {
    pub(crate) fn set(&self, open: OpenTransactions) {
        self.of.all().insert(self.id, open);
    }
}

impl Drop for Share {
    fn drop(&mut self) {
        self.of.all().remove(&self.id);
    }
}
