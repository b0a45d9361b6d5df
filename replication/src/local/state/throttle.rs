//! Rate limits for traffic to followers outside the ISR, over all connections of the node, and
//! counters of bytes sent.

use crate::flow::{Bucket, Traffic};
use crate::local::state::clock::Clock;
use crate::local::state::pacer::Pacer;
use parking_lot::Mutex;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;
use tokio::sync::{MutexGuard, Notify};
use tokio::time::sleep;

/// One rate limit. It can change while connections wait for it.
pub(crate) struct Throttle {
    clock: Clock,
    bucket: Mutex<Bucket>,
    changed: Notify,
    /// Connections wait in order of arrival.
    turn: tokio::sync::Mutex<()>,
}

impl Throttle {
    fn new(clock: Clock, bytes_per_second: u64) -> Self {
        let bucket = Mutex::new(Bucket::new(bytes_per_second));
        Self { clock, bucket, changed: Notify::new(), turn: tokio::sync::Mutex::default() }
    }

    /// Changes the limit; 0: none.
    pub(crate) fn set(&self, bytes_per_second: u64) {
        self.bucket.lock().set(bytes_per_second, self.clock.micros());
        self.changed.notify_waiters();
    }

    pub(crate) fn get(&self) -> u64 {
        self.bucket.lock().per_second()
    }

    /// Waits until the limit allows a read. While the guard is held, no other connection is
    /// admitted.
    pub(crate) async fn admit(&self) -> Option<MutexGuard<'_, ()>> {
        if !self.bucket.lock().is_limited() {
            return None;
        }
        let turn = self.turn.lock().await;
        loop {
            let changed = self.changed.notified();
            tokio::pin!(changed);
            changed.as_mut().enable();
            let Some(wait) = self.bucket.lock().wait(self.clock.micros()) else {
                return Some(turn);
            };
            tokio::select! {
                () = sleep(Duration::from_micros(wait)) => {}
                () = changed => {}
            }
        }
    }

    pub(crate) fn take(&self, bytes: usize) {
        self.bucket.lock().take(bytes, self.clock.micros());
    }
}

/// Limits and counters that all connections to followers share.
pub(crate) struct Traffics {
    /// For followers that catch up to rejoin an ISR.
    pub(crate) catch_up: Throttle,
    /// For replicas that a reassignment adds.
    pub(crate) moving: Throttle,
    /// Of each data directory.
    pub(crate) pacers: Vec<Pacer>,
    sent: [AtomicU64; Traffic::ALL.len()],
}

impl Traffics {
    pub(crate) fn new(clock: Clock, catch_up: u64, moving: u64, pacers: Vec<Pacer>) -> Self {
        Self {
            pacers,
            catch_up: Throttle::new(clock, catch_up),
            moving: Throttle::new(clock, moving),
            sent: Default::default(),
        }
    }

    /// The limit for a kind of traffic; `None` for live traffic, which is never limited.
    pub(crate) fn throttle(&self, traffic: Traffic) -> Option<&Throttle> {
        match traffic {
            Traffic::Live | Traffic::Lagging => None,
            Traffic::CatchUp => Some(&self.catch_up),
            Traffic::Moving => Some(&self.moving),
        }
    }

    pub(crate) fn count(&self, traffic: Traffic, bytes: usize) {
        self.sent[traffic.index()].fetch_add(bytes as u64, Ordering::Relaxed);
    }

    pub(crate) fn sent(&self, traffic: Traffic) -> u64 {
        self.sent[traffic.index()].load(Ordering::Relaxed)
    }
}
