//! Tracks the open connections of a port, and evicts one at the limit. See [`super`].

use super::budget::Budget;
use super::large::LargeBudgets;
use super::pool::{Account, CloseSwitch, MemoryPools};
use crate::auth::{Authorizer, Session};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, AtomicUsize, Ordering::Relaxed};
use tokio::time::Instant;

/// Limits of a port.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ConnectionLimits {
    pub connections: usize,
    /// Open requests and streams of one connection.
    pub requests: usize,
    /// Buffered bytes per connection and direction.
    pub bytes: u32,
}

/// The connections of a port.
#[derive(Debug)]
pub struct Connections {
    limits: ConnectionLimits,
    pub pools: MemoryPools,
    open: Mutex<Open>,
    /// A logical clock that advances whenever any connection receives data.
    activity: AtomicU64,
    closed: AtomicU64,
    refused: AtomicU64,
}

#[derive(Debug, Default)]
struct Open {
    next: u64,
    by_id: BTreeMap<u64, Arc<Connection>>,
}

#[derive(Debug)]
pub struct Connection {
    id: u64,
    pub(crate) accepted_at: Instant,
    registry: Arc<Connections>,
    /// The value of `Connections::activity` when data last arrived.
    activity: AtomicU64,
    switch: Arc<CloseSwitch>,
    requests: AtomicUsize,
    session: Arc<Session>,
    /// Set if the node closes the connection because the client is silent.
    pub timed_out: Arc<AtomicBool>,
    /// The budget for received bytes.
    pub incoming: Budget,
    /// The budget for bytes to send.
    pub outgoing: Budget,
    pub large: LargeBudgets,
    /// Its use of the node's pools.
    pub request_memory: Arc<Account>,
    pub response_memory: Arc<Account>,
}

/// Counts as an open request until dropped.
#[derive(Debug)]
pub struct OpenRequest(Arc<Connection>);

impl Drop for OpenRequest {
    fn drop(&mut self) {
        self.0.requests.fetch_sub(1, Relaxed);
    }
}

impl Connections {
    pub fn new(limits: ConnectionLimits, pools: MemoryPools) -> Arc<Self> {
        Arc::new(Self {
            limits,
            pools,
            open: Mutex::default(),
            activity: AtomicU64::new(0),
            closed: AtomicU64::new(0),
            refused: AtomicU64::new(0),
        })
    }

    pub fn count(&self) -> usize {
        self.open.lock().by_id.len()
    }

    /// Open requests and streams of all connections.
    pub fn requests(&self) -> usize {
        self.open.lock().by_id.values().map(|one| one.requests.load(Relaxed)).sum()
    }

    /// Connections evicted to admit new ones.
    pub fn closed(&self) -> u64 {
        self.closed.load(Relaxed)
    }

    /// Requests rejected because their connection was at its request limit.
    pub fn refused(&self) -> u64 {
        self.refused.load(Relaxed)
    }

    /// Closes the connections whose certificates are no longer valid. Blocks.
    pub fn close_untrusted(&self, authorizer: &Authorizer) {
        let all: Vec<_> = self.open.lock().by_id.values().cloned().collect();
        for connection in all.iter().filter(|one| one.session.has_lost_trust(authorizer)) {
            let certificate = connection.session.describe_certificate();
            tracing::info!("closing a connection: its {certificate} is no longer valid");
            connection.switch.close();
        }
    }

    /// Registers a connection. The caller must remove it with [`Connection::unregister`].
    pub fn add(self: &Arc<Self>, session: Session) -> Arc<Connection> {
        let mut open = self.open.lock();
        while open.by_id.len() >= self.limits.connections.max(1) {
            // Evict unauthenticated connections first.
            let priority = |(_, one): &(&u64, &Arc<Connection>)| {
                (one.session.is_authenticated(), one.activity.load(Relaxed))
            };
            let Some((&victim, _)) = open.by_id.iter().min_by_key(priority) else { break };
            if let Some(victim) = open.by_id.remove(&victim) {
                victim.switch.close();
                self.closed.fetch_add(1, Relaxed);
            }
        }
        let id = open.next;
        open.next += 1;
        let switch = Arc::default();
        let connection = Arc::new(Connection {
            id,
            accepted_at: Instant::now(),
            registry: Arc::clone(self),
            activity: AtomicU64::new(self.activity.fetch_add(1, Relaxed)),
            request_memory: self.pools.requests.account(&switch),
            response_memory: self.pools.responses.account(&switch),
            switch,
            requests: AtomicUsize::new(0),
            session: Arc::new(session),
            timed_out: Arc::default(),
            incoming: Budget::new(self.limits.bytes),
            outgoing: Budget::new(self.limits.bytes),
            large: LargeBudgets::new(self.limits.bytes),
        });
        open.by_id.insert(id, Arc::clone(&connection));
        connection
    }
}

impl Connection {
    pub fn session(&self) -> &Arc<Session> {
        &self.session
    }

    /// Whether the node ended the connection, so that the client may still be running.
    pub(crate) fn was_closed_by_node(&self) -> bool {
        self.timed_out.load(Relaxed) || self.switch.is_closed.load(Relaxed)
    }

    /// Records that data was received.
    pub(super) fn touch(&self) {
        self.activity.store(self.registry.activity.fetch_add(1, Relaxed), Relaxed);
    }

    /// Whether the node has closed the connection. Registers `reader` to be woken when it does.
    pub(super) fn is_closed(&self, reader: &std::task::Waker) -> bool {
        self.switch.waker.register(reader);
        self.switch.is_closed.load(Relaxed)
    }

    pub(super) fn unregister(&self) {
        self.registry.open.lock().by_id.remove(&self.id);
    }

    /// Returns `None` if the connection is at its request limit.
    pub fn open_request(self: &Arc<Self>) -> Option<OpenRequest> {
        let request = OpenRequest(Arc::clone(self));
        if self.requests.fetch_add(1, Relaxed) < self.registry.limits.requests {
            return Some(request);
        }
        self.registry.refused.fetch_add(1, Relaxed);
        None
    }

    pub fn max_requests(&self) -> usize {
        self.registry.limits.requests
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn limits(connections: usize) -> ConnectionLimits {
        ConnectionLimits { connections, requests: 2, bytes: 100 }
    }

    fn session() -> Session {
        Session::new(
            ottla_host::Peer::Open,
            std::net::Ipv4Addr::LOCALHOST.into(),
            Default::default(),
        )
    }

    fn closed(connection: &Connection) -> bool {
        connection.is_closed(futures::task::noop_waker_ref())
    }

    #[test]
    fn evicts_the_longest_idle_connection() {
        let registry = Connections::new(limits(3), MemoryPools::new(usize::MAX));
        let connections: Vec<_> = (0..3).map(|_| registry.add(session())).collect();
        connections[0].touch();
        let fourth = registry.add(session());
        assert_eq!(
            connections.iter().map(|one| closed(one)).collect::<Vec<_>>(),
            [false, true, false]
        );
        // A new connection counts as active.
        let fifth = registry.add(session());
        assert!(closed(&connections[2]) && !closed(&connections[0]) && !closed(&fourth));
        assert_eq!((registry.count(), registry.closed()), (3, 2));
        fifth.unregister();
        fifth.unregister();
        assert_eq!(registry.count(), 2);
        assert!(!closed(&registry.add(session())) && !closed(&connections[0]));
    }

    #[test]
    fn limits_open_requests() {
        let registry = Connections::new(limits(1), MemoryPools::new(usize::MAX));
        let connection = registry.add(session());
        let first = connection.open_request().expect("one");
        let _second = connection.open_request().expect("two");
        assert!(connection.open_request().is_none());
        assert!(connection.open_request().is_none(), "who is refused does not count");
        assert_eq!(registry.requests(), 2);
        drop(first);
        assert!(connection.open_request().is_some());
        assert_eq!(registry.refused(), 2);
    }
}
