//! Publishes a replica's state to readers and followers.

use super::Actor;
use crate::core::{ReplicaStatus, RoleKind};

impl Actor {
    /// The replica's status, with the log start that includes the bucket.
    pub(super) fn status(&self) -> ReplicaStatus {
        let status = self.replica.status();
        let Some(remote) = &self.remote else { return status };
        let log_start = remote.log_start(status.local_start).min(status.high_watermark);
        ReplicaStatus { log_start, ..status }
    }

    /// Publishes the state to readers, and wakes the followers' sessions if there is something
    /// to send.
    pub(super) fn publish(&mut self) {
        let (status, before) = (self.status(), self.published);
        let urgency_changed = self.partition.followers.publish(&self.replica);
        if status != before {
            self.publish_status(status);
        }
        if status.role != before.role || status.leader_epoch != before.leader_epoch {
            self.copying.start_over();
        }
        self.copying.synced(status.synced);
        if let (None, Some(to)) = (before.rejected_truncation, status.rejected_truncation) {
            tracing::error!(
                partition = %self.partition.id, to, committed = status.protected,
                "LEADER_LACKS_RECORDS: keeping committed records instead of following the leader"
            );
        }
        if status.role != RoleKind::Leader || status.leader_epoch != before.leader_epoch {
            for session in self.served.drain(..) {
                session.forget(self.partition.id);
            }
            return;
        }
        let id = self.partition.id;
        if urgency_changed
            || (status.log_start, status.log_end) != (before.log_start, before.log_end)
        {
            self.served.retain(|session| session.wake(id));
        } else if status.high_watermark != before.high_watermark {
            self.served.retain(|session| session.wake_for_watermark(id));
        }
    }

    pub(super) fn publish_status(&mut self, status: ReplicaStatus) {
        let before = std::mem::replace(&mut self.published, status);
        if self.failure.is_some() {
            return;
        }
        self.partition.published.set_running(status, self.replica.isr());
        if status.was_in_sync && !before.was_in_sync && self.log.is_suspect() {
            self.context.rejoined.notify_one();
        }
        if status.leader.is_none() {
            self.context.leaderless.notify_one();
        }
    }
}
