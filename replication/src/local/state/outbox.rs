//! Messages from a follower to a leader. Only the newest of each kind is kept for each
//! partition, so a slow connection makes nothing pile up.

use crate::core::{LogState, SessionRef};
use crate::local::state::PartitionMap;
use crate::local::state::wire;
use ottla_proto::internal::v1::replicate_request::Message as Body;
use ottla_proto::internal::v1::{AddCredit, Follow, Progress, Unfollow};
use ottla_proto::{NodeId, Offset, PartitionId};
use parking_lot::Mutex;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use tokio::sync::{Notify, watch};

/// Credit is returned in portions: an eighth of the whole, but at most 64 KiB. This avoids a
/// message for every batch, and still leaves the leader most of the credit, including the part
/// that catch-up traffic may use.
const CREDIT_PARTS: u64 = 8;
const CREDIT_PART_BYTES: u64 = 64 * 1024;

/// An outbox for each leader and local data directory, so that a slow disk holds only its own
/// credit.
///
/// A leader ignores a replica that goes back to an older connection. That cannot happen, because a
/// replica changes its directory only by a restart or a removal, which starts a new leader epoch.
#[derive(Default)]
pub(crate) struct Outboxes(Mutex<BTreeMap<Route, Arc<Outbox>>>);

/// A leader, and the data directory of the replica that follows it.
pub(crate) type Route = (NodeId, usize);

impl Outboxes {
    pub(crate) fn get_or_insert(
        &self,
        route: Route,
        new: impl FnOnce() -> Arc<Outbox>,
    ) -> Arc<Outbox> {
        Arc::clone(self.0.lock().entry(route).or_insert_with(new))
    }

    /// Watches whether there is a connection.
    pub(crate) fn connected(&self, route: Route) -> Option<watch::Receiver<bool>> {
        self.0.lock().get(&route).map(|outbox| outbox.connected.subscribe())
    }

    pub(crate) fn unfollow(&self, leader: NodeId, id: PartitionId) {
        for (_, outbox) in self.0.lock().range((leader, 0)..=(leader, usize::MAX)) {
            outbox.unfollow(id);
        }
    }

    /// `at`: log end, synced end and log start.
    pub(crate) fn acknowledge(
        &self,
        route: Route,
        id: PartitionId,
        of: SessionRef,
        at: (Offset, Offset, Offset),
    ) {
        if let Some(outbox) = self.0.lock().get(&route) {
            outbox.acknowledge(id, of, at);
        }
    }
}

#[derive(Default)]
struct Content {
    /// Partitions to be served on this connection, and on the next one if it breaks.
    followed: BTreeSet<PartitionId>,
    unfollows: BTreeSet<PartitionId>,
    follows: BTreeMap<PartitionId, Follow>,
    progress: PartitionMap<Progress>,
    /// Bytes written or dropped whose credit is not yet returned.
    credit: u64,
    /// Bytes of reassembled batches that wait for the disk, and whose credit was returned early.
    overdraft: usize,
    /// Number of the current connection. Credit of an earlier one is void.
    connection: u64,
    /// The task that sends the current connection's requests.
    sender: Option<Waker>,
}

impl Content {
    fn wake(&mut self) {
        if let Some(sender) = self.sender.take() {
            sender.wake();
        }
    }
}

/// The outbox for all successive connections of a route.
pub(crate) struct Outbox {
    content: Mutex<Content>,
    followed: Notify,
    connected: watch::Sender<bool>,
    credit_part: u64,
    max_overdraft: usize,
}

impl Outbox {
    pub(crate) fn new(credit_bytes: usize) -> Self {
        let credit_part = (credit_bytes as u64 / CREDIT_PARTS).clamp(1, CREDIT_PART_BYTES);
        Self {
            content: Mutex::default(),
            followed: Notify::new(),
            connected: watch::Sender::new(false),
            credit_part,
            max_overdraft: credit_bytes,
        }
    }

    pub(crate) fn follow(&self, id: PartitionId, of: SessionRef, log: LogState) {
        let mut content = self.content.lock();
        content.followed.insert(id);
        content.progress.remove(&id);
        content.follows.insert(id, wire::follow(id, of, log));
        self.followed.notify_one();
        content.wake();
    }

    fn unfollow(&self, id: PartitionId) {
        let mut content = self.content.lock();
        if content.followed.remove(&id) {
            content.follows.remove(&id);
            content.progress.remove(&id);
            content.unfollows.insert(id);
            content.wake();
        }
    }

    fn acknowledge(&self, id: PartitionId, of: SessionRef, at: (Offset, Offset, Offset)) {
        let mut content = self.content.lock();
        if content.followed.contains(&id) {
            content.progress.insert(id, wire::progress(id, of, at));
            content.wake();
        }
    }

    /// Waits until at least one partition is followed.
    pub(crate) async fn wanted(&self) {
        loop {
            let changed = self.followed.notified();
            if !self.content.lock().followed.is_empty() {
                return;
            }
            changed.await;
        }
    }

    /// Starts a connection, and drops all messages for the old one. Also returns the partitions that have
    /// to send a new Follow.
    pub(crate) fn connect(&self) -> (Connection<'_>, Vec<PartitionId>) {
        self.connected.send_replace(true);
        let mut content = self.content.lock();
        content.credit = 0;
        content.unfollows.clear();
        content.follows.clear();
        content.progress.clear();
        (
            Connection { outbox: self, number: content.connection },
            content.followed.iter().copied().collect(),
        )
    }

    /// Takes all messages, until `connection` ends. Unfollows come first, because a partition may have been
    /// followed again since.
    pub(crate) fn poll_take(&self, connection: u64, task: &Context<'_>) -> Poll<Option<Vec<Body>>> {
        let mut content = self.content.lock();
        if content.connection != connection {
            return Poll::Ready(None);
        }
        let mut bodies = Vec::new();
        for id in std::mem::take(&mut content.unfollows) {
            bodies.push(Body::Unfollow(Unfollow { partition: wire::key(id), session: 0 }));
        }
        bodies.extend(std::mem::take(&mut content.follows).into_values().map(Body::Follow));
        bodies.extend(content.progress.drain().map(|(_, progress)| Body::Progress(progress)));
        if content.credit >= self.credit_part && content.overdraft <= self.max_overdraft {
            let bytes = std::mem::take(&mut content.credit);
            bodies.push(Body::AddCredit(AddCredit { bytes }));
        }
        if bodies.is_empty() {
            content.sender = Some(task.waker().clone());
            return Poll::Pending;
        }
        Poll::Ready(Some(bodies))
    }

    /// Returns the credit of bytes received on `connection`, if that is still the current one.
    pub(crate) fn give_back(&self, connection: u64, bytes: usize) {
        let mut content = self.content.lock();
        if content.connection == connection {
            content.credit += bytes as u64;
            if content.credit >= self.credit_part {
                content.wake();
            }
        }
    }
}

/// Ends the connection's requests when it is dropped.
pub(crate) struct Connection<'a> {
    outbox: &'a Outbox,
    pub(crate) number: u64,
}

impl Drop for Connection<'_> {
    fn drop(&mut self) {
        self.outbox.connected.send_replace(false);
        let mut content = self.outbox.content.lock();
        content.connection += 1;
        content.wake();
    }
}

/// The credit of bytes that a leader sent. It is returned on drop.
pub(crate) struct Credit {
    outbox: Arc<Outbox>,
    connection: u64,
    bytes: usize,
    overdraft: usize,
}

impl Credit {
    /// `overdraft`: further bytes, which came in earlier pieces.
    pub(crate) fn new(
        outbox: &Arc<Outbox>,
        connection: u64,
        bytes: usize,
        overdraft: usize,
    ) -> Self {
        if overdraft > 0 {
            outbox.content.lock().overdraft += overdraft;
        }
        Self { outbox: Arc::clone(outbox), connection, bytes, overdraft }
    }
}

impl Drop for Credit {
    fn drop(&mut self) {
        if self.overdraft > 0 {
            let mut content = self.outbox.content.lock();
            content.overdraft -= self.overdraft;
            content.wake();
        }
        self.outbox.give_back(self.connection, self.bytes);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn reassembled_batches_that_wait_for_the_disk_stop_the_leader() {
        let outbox = Arc::new(Outbox::new(800));
        let take = || outbox.poll_take(0, &Context::from_waker(Waker::noop()));
        let credit = |bytes| Poll::Ready(Some(vec![Body::AddCredit(AddCredit { bytes })]));
        let first = Credit::new(&outbox, 0, 1, 500);
        outbox.give_back(0, 100);
        assert_eq!(take(), credit(100));
        let _second = Credit::new(&outbox, 0, 1, 500);
        outbox.give_back(0, 100);
        assert_eq!(take(), Poll::Pending);
        drop(first);
        assert_eq!(take(), credit(101));
    }
}
