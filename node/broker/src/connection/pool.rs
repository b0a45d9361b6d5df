//! The node's memory for requests, or for responses, across all connections and ports.
//!
//! A charge is admitted while usage is below the limit, whatever its size, so a large message never
//! waits for the pool to be empty. Half of the pool is for connections whose last transfer was fast.
//! If the other half is full of slow ones, those still have their own. A connection that completes no
//! transfer for seconds while others wait is closed.

use super::budget::attach;
use bytes::Bytes;
use futures::task::AtomicWaker;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::Notify;
use tokio::time::{Instant, timeout};

/// Smaller messages are not charged, so heartbeats and commits never wait.
pub const MIN_CHARGED_BYTES: usize = 16 * 1024;

const FAST_TRANSFER: Duration = Duration::from_secs(1);
const STALLED_TRANSFER: Duration = Duration::from_secs(5);
const EVICTION_INTERVAL: Duration = Duration::from_millis(250);

/// Both pools of a node.
#[derive(Clone, Debug)]
pub struct MemoryPools {
    pub requests: Arc<MemoryPool>,
    pub responses: Arc<MemoryPool>,
}

impl MemoryPools {
    /// Each pool gets `bytes`.
    pub fn new(bytes: usize) -> Self {
        let pool = || Arc::new(MemoryPool { limit: bytes, ..MemoryPool::default() });
        Self { requests: pool(), responses: pool() }
    }
}

#[derive(Debug, Default)]
pub struct MemoryPool {
    limit: usize,
    /// For slow or new connections, and for fast ones.
    lanes: [Lane; 2],
    next_account: AtomicU64,
    evicted: AtomicU64,
}

#[derive(Debug, Default)]
struct Lane {
    usage: Mutex<Usage>,
    /// Held by the first waiter.
    turn: tokio::sync::Mutex<()>,
    released: Notify,
}

#[derive(Debug, Default)]
struct Usage {
    bytes: usize,
    /// By account.
    transfers: BTreeMap<u64, Transfers>,
}

/// The charges of an account that wait for its peer.
#[derive(Debug)]
struct Transfers {
    count: usize,
    progressed_at: Instant,
    switch: Arc<CloseSwitch>,
}

/// Closes a connection from outside.
#[derive(Debug, Default)]
pub(super) struct CloseSwitch {
    pub(super) is_closed: AtomicBool,
    /// Wakes the connection's task.
    pub(super) waker: AtomicWaker,
}

impl CloseSwitch {
    /// Returns false if it was already closed.
    pub(super) fn close(&self) -> bool {
        let was_closed = self.is_closed.swap(true, Relaxed);
        self.waker.wake();
        !was_closed
    }
}

impl MemoryPool {
    pub fn limit(&self) -> usize {
        self.limit
    }

    pub fn used(&self) -> usize {
        self.lanes.iter().map(|lane| lane.usage.lock().bytes).sum()
    }

    /// The number of connections that were closed to free memory.
    pub fn evicted(&self) -> u64 {
        self.evicted.load(Relaxed)
    }

    pub(super) fn account(self: &Arc<Self>, switch: &Arc<CloseSwitch>) -> Arc<Account> {
        let (pool, switch) = (Arc::clone(self), Arc::clone(switch));
        let (id, (is_fast, turn)) = (self.next_account.fetch_add(1, Relaxed), Default::default());
        Arc::new(Account { pool, id, switch, is_fast, turn })
    }

    fn is_full(&self, lane: &Lane) -> bool {
        lane.usage.lock().bytes >= self.limit / self.lanes.len()
    }

    fn evict_stalled(&self, lane: &Lane) {
        for transfers in lane.usage.lock().transfers.values() {
            if transfers.progressed_at.elapsed() >= STALLED_TRANSFER && transfers.switch.close() {
                self.evicted.fetch_add(1, Relaxed);
            }
        }
    }
}

/// A connection's use of a pool.
#[derive(Debug)]
pub struct Account {
    pool: Arc<MemoryPool>,
    id: u64,
    switch: Arc<CloseSwitch>,
    is_fast: AtomicBool,
    /// A connection has one place in the queue, however many streams it has.
    turn: tokio::sync::Mutex<()>,
}

impl Account {
    fn lane(&self) -> usize {
        self.is_fast.load(Relaxed).into()
    }

    /// Whether [`admit`](Self::admit) would wait.
    pub fn is_exhausted(&self) -> bool {
        let lane = &self.pool.lanes[self.lane()];
        self.pool.is_full(lane) || lane.turn.try_lock().is_err()
    }

    /// Charges memory that is already in use.
    pub fn charge(self: &Arc<Self>, bytes: usize) -> Charge {
        self.charge_to(self.lane(), bytes)
    }

    fn charge_to(self: &Arc<Self>, lane: usize, bytes: usize) -> Charge {
        self.pool.lanes[lane].usage.lock().bytes += bytes;
        Charge { account: Arc::clone(self), lane, bytes, transfer_started: None }
    }

    /// Waits until the pool has space, and charges it.
    pub async fn admit(self: &Arc<Self>, bytes: usize) -> Charge {
        if !self.is_exhausted() {
            return self.charge(bytes);
        }
        Box::pin(async {
            let _place = self.turn.lock().await;
            // The account may change lanes meanwhile, but only this one is known to have space.
            let index = self.lane();
            let lane = &self.pool.lanes[index];
            let _first = lane.turn.lock().await;
            while self.pool.is_full(lane) {
                self.pool.evict_stalled(lane);
                let _elapsed = timeout(EVICTION_INTERVAL, lane.released.notified()).await;
            }
            self.charge_to(index, bytes)
        })
        .await
    }

    /// Charges `bytes` of a response until the socket has accepted its `last` piece.
    pub fn sending(self: &Arc<Self>, bytes: usize, last: Bytes) -> Bytes {
        match bytes < MIN_CHARGED_BYTES {
            true => last,
            false => self.charge(bytes).in_transfer().attach(last),
        }
    }
}

/// Charged bytes, released on drop.
#[derive(Debug)]
pub struct Charge {
    account: Arc<Account>,
    lane: usize,
    bytes: usize,
    transfer_started: Option<Instant>,
}

impl Charge {
    fn lane(&self) -> &Lane {
        &self.account.pool.lanes[self.lane]
    }

    /// Replaces an estimate with the real size.
    pub fn resize(&mut self, bytes: usize) {
        let before = std::mem::replace(&mut self.bytes, bytes);
        let mut usage = self.lane().usage.lock();
        usage.bytes = usage.bytes - before + bytes;
        self.lane().released.notify_one();
    }

    /// From now on, it depends on the peer how long the memory is needed.
    #[must_use]
    pub fn in_transfer(mut self) -> Self {
        let (progressed_at, switch) = (Instant::now(), Arc::clone(&self.account.switch));
        if self.transfer_started.is_none() {
            self.transfer_started = Some(progressed_at);
            let new = Transfers { count: 0, progressed_at, switch };
            self.lane().usage.lock().transfers.entry(self.account.id).or_insert(new).count += 1;
        }
        self
    }

    /// Records that the peer has done its part.
    pub fn end_transfer(&mut self) {
        let Some(started) = self.transfer_started.take() else { return };
        let (now, id) = (Instant::now(), self.account.id);
        self.account.is_fast.store(now - started < FAST_TRANSFER, Relaxed);
        let mut usage = self.lane().usage.lock();
        match usage.transfers.get_mut(&id).filter(|it| it.count > 1) {
            Some(others) => (others.count, others.progressed_at) = (others.count - 1, now),
            None => drop(usage.transfers.remove(&id)),
        }
    }

    /// Keeps the charge until the last reference to `bytes` is dropped.
    pub fn attach(self, bytes: Bytes) -> Bytes {
        attach(self, bytes)
    }
}

impl Drop for Charge {
    fn drop(&mut self) {
        self.end_transfer();
        self.resize(0);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use futures::FutureExt as _;
    use std::pin::pin;

    fn accounts<const N: usize>() -> [Arc<Account>; N] {
        let pool = MemoryPools::new(200).responses;
        std::array::from_fn(|_| pool.account(&Arc::default()))
    }

    #[tokio::test(start_paused = true)]
    async fn waiters_are_admitted_in_turn_whatever_their_size() {
        let [a, b] = accounts();
        let (_small, mut large) = (a.admit(99).await, a.admit(1_000).await);
        let mut waiting = pin!(b.admit(1));
        assert!(waiting.as_mut().now_or_never().is_none());
        large.resize(0);
        assert!(a.is_exhausted(), "it would overtake");
        let _admitted = waiting.now_or_never().expect("99 of 100 are used");
        assert_eq!(a.pool.used(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_waiter_that_becomes_fast_does_not_overfill_the_pool() {
        let [a, b] = accounts();
        let transfers = [&a, &b].map(|it| it.charge(50).in_transfer());
        let mut waiters = [&a, &b].map(|it| it.admit(100).boxed());
        assert!(waiters.iter_mut().all(|it| it.now_or_never().is_none()));
        drop(transfers);
        let _admitted = waiters.map(|it| it.now_or_never());
        assert_eq!(a.pool.used(), 100);
    }

    #[tokio::test(start_paused = true)]
    async fn a_stalled_peer_delays_no_fast_one_and_is_closed_only_if_others_wait() {
        let [stalled, busy, fast, new] = accounts();
        drop(fast.charge(1).in_transfer());
        let _held = (stalled.charge(60).in_transfer(), busy.charge(60));
        tokio::time::advance(10 * STALLED_TRANSFER).await;
        assert!(fast.admit(1).now_or_never().is_some());
        assert_eq!(new.pool.evicted(), 0);
        assert!(new.admit(1).now_or_never().is_none());
        assert_eq!([&stalled, &busy].map(|it| it.switch.is_closed.load(Relaxed)), [true, false]);
    }
}
