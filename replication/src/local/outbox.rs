//! Messages from a follower to a leader. Only the newest of each kind is kept for each
//! partition, so a slow connection makes nothing pile up.

use crate::core::{LogState, SessionRef};
use crate::local::wire;
use ottla_proto::internal::v1::replicate_request::Message as Body;
use ottla_proto::internal::v1::{AddCredit, Follow, Progress, ReplicateRequest, Unfollow};
use ottla_proto::{Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use tokio::sync::Notify;

/// Credit is returned in portions: an eighth of the whole, but at most 64 KiB. This avoids a
/// message for every batch, and still leaves the leader most of the credit, including the part
/// that catch-up traffic may use.
const CREDIT_PARTS: u64 = 8;
const CREDIT_PART_BYTES: u64 = 64 * 1024;

#[derive(Default)]
struct Content {
    /// Partitions to be served on this connection, and on the next one if it breaks.
    followed: BTreeSet<PartitionId>,
    unfollows: BTreeSet<PartitionId>,
    follows: BTreeMap<PartitionId, Follow>,
    progress: BTreeMap<PartitionId, Progress>,
    /// Bytes written or dropped whose credit is not yet returned.
    credit: u64,
    /// Number of the current connection. Credit of an earlier one is void.
    connection: u64,
}

/// The outbox for all successive connections to the same leader.
pub(super) struct Outbox {
    content: Mutex<Content>,
    changed: Notify,
    credit_part: u64,
}

impl Outbox {
    pub(super) fn new(credit_bytes: usize) -> Self {
        let credit_part = (credit_bytes as u64 / CREDIT_PARTS).clamp(1, CREDIT_PART_BYTES);
        Self { content: Mutex::default(), changed: Notify::new(), credit_part }
    }

    pub(super) fn follow(&self, id: PartitionId, of: SessionRef, log: LogState) {
        let mut content = self.content.lock();
        content.followed.insert(id);
        content.progress.remove(&id);
        content.follows.insert(id, wire::follow(id, of, log));
        self.changed.notify_one();
    }

    pub(super) fn unfollow(&self, id: PartitionId) {
        let mut content = self.content.lock();
        if content.followed.remove(&id) {
            content.follows.remove(&id);
            content.progress.remove(&id);
            content.unfollows.insert(id);
            self.changed.notify_one();
        }
    }

    /// `at`: log end, synced end and log start.
    pub(super) fn acknowledge(
        &self,
        id: PartitionId,
        of: SessionRef,
        at: (Offset, Offset, Offset),
    ) {
        let mut content = self.content.lock();
        if content.followed.contains(&id) {
            content.progress.insert(id, wire::progress(id, of, at));
            self.changed.notify_one();
        }
    }

    /// Waits until at least one partition is followed.
    pub(super) async fn wanted(&self) {
        loop {
            let changed = self.changed.notified();
            if !self.content.lock().followed.is_empty() {
                return;
            }
            changed.await;
        }
    }

    /// Begins a new connection, and drops all messages for the old one. Returns its number,
    /// and the partitions that have to send a new Follow.
    pub(super) fn begin(&self) -> (u64, Vec<PartitionId>) {
        let mut content = self.content.lock();
        content.connection += 1;
        content.credit = 0;
        content.unfollows.clear();
        content.follows.clear();
        content.progress.clear();
        (content.connection, content.followed.iter().copied().collect())
    }

    /// Waits for messages and takes them all. Unfollows come first, because a partition may
    /// have been followed again since.
    pub(super) async fn take(&self) -> Vec<ReplicateRequest> {
        loop {
            let changed = self.changed.notified();
            let bodies = self.take_now();
            if !bodies.is_empty() {
                return bodies
                    .into_iter()
                    .map(|body| ReplicateRequest { message: Some(body) })
                    .collect();
            }
            changed.await;
            // Lets the other partitions of the same commit add their acknowledgements.
            tokio::task::yield_now().await;
        }
    }

    fn take_now(&self) -> Vec<Body> {
        let mut content = self.content.lock();
        let mut bodies = Vec::new();
        for id in std::mem::take(&mut content.unfollows) {
            bodies.push(Body::Unfollow(Unfollow { partition: wire::key(id), session: 0 }));
        }
        bodies.extend(std::mem::take(&mut content.follows).into_values().map(Body::Follow));
        bodies.extend(std::mem::take(&mut content.progress).into_values().map(Body::Progress));
        if content.credit >= self.credit_part {
            let bytes = std::mem::take(&mut content.credit);
            bodies.push(Body::AddCredit(AddCredit { bytes }));
        }
        bodies
    }

    /// Returns the credit of bytes received on `connection`, if that is still the current one.
    pub(super) fn give_back(&self, connection: u64, bytes: usize) {
        let mut content = self.content.lock();
        if content.connection == connection {
            content.credit += bytes as u64;
            if content.credit >= self.credit_part {
                self.changed.notify_one();
            }
        }
    }
}

/// The credit of bytes that a leader sent. It is returned on drop.
pub(crate) struct Credit {
    outbox: Arc<Outbox>,
    connection: u64,
    bytes: usize,
}

impl Credit {
    pub(super) fn new(outbox: &Arc<Outbox>, connection: u64, bytes: usize) -> Self {
        Self { outbox: Arc::clone(outbox), connection, bytes }
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        self.outbox.give_back(self.connection, self.bytes);
    }
}
