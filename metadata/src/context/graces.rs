//! The grace of this node and of the others (see `health`).
//!
//! Each heartbeat carries its broker's grace to the controller, and each response carries all of
//! them back. So followers know how slow their leader is, and a new controller knows how slow each
//! broker is before it hears from it.

use crate::health::congestion::Congestion;
use crate::health::{LocalHealth, MAX_GRACE_MS};
use crate::image::Image;
use crate::quorum::config::{Timings, millis};
use ottla_proto::NodeId;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

pub(crate) struct Graces {
    started: Instant,
    local: Mutex<LocalHealth>,
    congestion: Mutex<Congestion>,
    /// Milliseconds, of registered brokers that request any.
    requested: Mutex<BTreeMap<NodeId, u64>>,
    min_ms: AtomicU64,
}

impl Graces {
    pub(crate) fn new(timings: Timings) -> Self {
        let session_ms = millis(timings.broker_session_timeout);
        let local = Mutex::new(LocalHealth::new(millis(timings.broker_heartbeat), session_ms));
        Self {
            started: Instant::now(),
            local,
            congestion: Mutex::default(),
            requested: Mutex::default(),
            min_ms: AtomicU64::new(0),
        }
    }

    /// Reads the clock under the lock, so that time never goes back for the state.
    fn with_local<T>(&self, event: impl FnOnce(&mut LocalHealth, u64) -> T) -> T {
        let mut local = self.local.lock();
        event(&mut local, millis(self.started.elapsed()))
    }

    /// Records that the node's main runtime is running. Returns when the next probe is due.
    pub(crate) fn probe(&self) -> Instant {
        self.started + Duration::from_millis(self.with_local(LocalHealth::probe))
    }

    /// Records how much longer than the configured round trip a peer took to respond to a ping.
    pub(crate) fn ping_responded(&self, peer: NodeId, delay: Duration) {
        self.congestion.lock().responded(peer, millis(delay), millis(self.started.elapsed()));
    }

    /// Updates the part of the grace that is due to links and disks rather than the CPU.
    pub(crate) fn update_minimum(&self, for_disks: u64) {
        let for_links = self.congestion.lock().grace_ms(millis(self.started.elapsed()));
        self.min_ms.store(for_disks.max(for_links), Relaxed);
    }

    /// How much longer this node waits for any other.
    pub(crate) fn own(&self) -> Duration {
        Duration::from_millis(
            self.with_local(|local, now_ms| local.grace_ms(now_ms)).max(self.min_ms.load(Relaxed)),
        )
    }

    /// How much longer this node waits for `node`.
    pub(crate) fn for_node(&self, node: NodeId) -> Duration {
        let requested_ms = self.requested.lock().get(&node).copied().unwrap_or(0);
        self.own().max(Duration::from_millis(requested_ms))
    }

    /// How much longer this node waits for the slowest unfenced broker.
    pub(crate) fn longest(&self, image: &Image) -> Duration {
        let is_unfenced = |node| image.brokers.get(&node).is_some_and(|it| !it.fenced);
        let longest_ms =
            self.requested.lock().iter().filter(|it| is_unfenced(*it.0)).map(|it| *it.1).max();
        self.own().max(Duration::from_millis(longest_ms.unwrap_or(0)))
    }

    /// The grace for the next heartbeat, in milliseconds.
    pub(crate) fn to_request(&self) -> u64 {
        // After a stall the heartbeat may run before the probe does.
        self.probe();
        self.with_local(|local, now_ms| local.requested_grace_ms(now_ms))
            .max(self.min_ms.load(Relaxed))
    }

    pub(crate) fn heartbeat_acknowledged(&self) {
        self.with_local(LocalHealth::heartbeat_acknowledged);
    }

    /// On the controller: records a broker's request, and returns those of all brokers.
    pub(crate) fn record(&self, image: &Image, node: NodeId, ms: u64) -> BTreeMap<NodeId, u64> {
        let mut requested = self.requested.lock();
        requested.insert(node, ms.min(MAX_GRACE_MS));
        requested.retain(|node, ms| *ms > 0 && image.brokers.contains_key(node));
        requested.clone()
    }

    /// On the other nodes: adopts what the controller has recorded.
    pub(crate) fn adopt(&self, all: impl Iterator<Item = (NodeId, u64)>) {
        *self.requested.lock() = all.map(|(node, ms)| (node, ms.min(MAX_GRACE_MS))).collect();
    }
}
