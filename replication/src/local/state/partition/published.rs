//! The state of a local partition as others see it.

use crate::core::{ReplicaStatus, RoleKind};
use ottla_proto::NodeId;
use std::collections::BTreeSet;
use std::sync::Arc;
use tokio::sync::{Notify, watch};

/// State of a local partition, for readers, health checks and tests.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum LocalPartition {
    /// The log is being opened.
    Opening,
    /// The replica is in operation.
    Running {
        /// Its role, epochs and offsets.
        status: ReplicaStatus,
        /// The committed ISR, as far as this node knows it.
        isr: Arc<BTreeSet<NodeId>>,
    },
    /// Unusable on this node until the node restarts.
    Offline {
        /// The first error.
        reason: Arc<str>,
    },
}

impl LocalPartition {
    /// The replica's status, while it is in operation.
    #[must_use]
    pub fn status(&self) -> Option<&ReplicaStatus> {
        match self {
            Self::Running { status, .. } => Some(status),
            Self::Opening | Self::Offline { .. } => None,
        }
    }

    /// The replica's status, if it leads and its leadership has started.
    #[must_use]
    pub fn leading(&self) -> Option<&ReplicaStatus> {
        self.status().filter(|status| status.role == RoleKind::Leader)
    }
}

pub(crate) struct Published {
    pub(super) state: watch::Sender<LocalPartition>,
    /// Notified unless only the log's end or its synced offset has changed.
    readers: Notify,
}

impl Published {
    pub(super) fn new() -> Self {
        Self { state: watch::Sender::new(LocalPartition::Opening), readers: Notify::new() }
    }

    pub(crate) fn set_offline(&self, reason: &str) {
        self.state.send_replace(LocalPartition::Offline { reason: reason.into() });
        self.readers.notify_waiters();
    }

    pub(crate) fn set_running(&self, status: ReplicaStatus, isr: &BTreeSet<NodeId>) {
        let mut concerns_readers = true;
        self.state.send_if_modified(|state| {
            match state {
                // The committed ISR changes only with the partition epoch.
                LocalPartition::Running { status: known, .. }
                    if known.partition_epoch == status.partition_epoch =>
                {
                    (known.log_end, known.synced) = (status.log_end, status.synced);
                    concerns_readers = std::mem::replace(known, status) != status;
                }
                _ => *state = LocalPartition::Running { status, isr: Arc::new(isr.clone()) },
            }
            // A notification takes eight locks. A later subscriber reads the new value anyway.
            self.state.receiver_count() > 0
        });
        if concerns_readers {
            self.readers.notify_waiters();
        }
    }

    /// Waits for a condition on the committed records. `None`: the replica does not lead.
    pub(crate) async fn leader_until(
        &self,
        condition: impl Fn(&ReplicaStatus) -> bool,
    ) -> Option<ReplicaStatus> {
        loop {
            let changed = self.readers.notified();
            let status = *self.state.borrow().leading()?;
            if condition(&status) {
                return Some(status);
            }
            changed.await;
        }
    }
}
