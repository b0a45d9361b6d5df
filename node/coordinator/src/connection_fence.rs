//! Rejects requests that a client has abandoned, where no epoch reveals this: a producer or a static
//! group member is just starting, or a producer keeps its epoch across transactions.
//!
//! A client that times out closes its connection and retries on a new one, so an abandoned request
//! arrives on a connection that is older than the client's latest, or older than this
//! coordinator. The first request on such a connection is rejected with a retriable error. Only a
//! client that is still there repeats it.

use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::collections::BTreeMap;
use std::hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher};
use tokio::time::Instant;

/// Beyond this many clients all are forgotten, which costs each one retry.
const MAX_CLIENTS: usize = 10_000;

/// Most successors of one client whose retries are awaited at once.
const MAX_REJECTED_TAKEOVERS: usize = 16;

/// A connection is identified by the time at which this node accepted it, and a client by its
/// producer id or [`instance_key`].
pub(crate) struct ConnectionFence {
    /// What clients did before this time is unknown.
    since: Instant,
    clients: BTreeMap<i64, Connections>,
}

struct Connections {
    last_used: Option<Instant>,
    newest: Instant,
    /// The connections on which a successor may retry, latest first.
    rejected_takeovers: Vec<Instant>,
}

/// The request may have been abandoned. A retry on the same connection is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the client may have left this connection; retry")]
pub struct StaleConnection;

impl From<StaleConnection> for ApiError {
    fn from(error: StaleConnection) -> Self {
        Self::new(ErrorReason::CoordinatorNotAvailable, error.to_string())
    }
}

/// Identifies a static member in a fixed size. A collision costs at most a retry.
pub(crate) fn instance_key(group: &str, instance: &str) -> i64 {
    BuildHasherDefault::<DefaultHasher>::new().hash_one((group, instance)).cast_signed()
}

impl ConnectionFence {
    pub(crate) fn since(now: Instant) -> Self {
        Self { since: now, clients: BTreeMap::new() }
    }

    /// Checks a request and records its connection. `None` is a request that its epoch fences.
    pub(crate) fn check(
        &mut self,
        client_key: i64,
        connection: Option<Instant>,
        now: Instant,
    ) -> Result<(), StaleConnection> {
        let Some(connection) = connection else { return Ok(()) };
        let known = self.connections(client_key, now);
        let is_current = known.is_current(connection);
        known.record(connection);
        if is_current { Ok(()) } else { Err(StaleConnection) }
    }

    /// Checks a request that would replace a client. It may come from a successor, so the
    /// client's own requests in the meantime must not make its retry fail.
    pub(crate) fn check_takeover(
        &mut self,
        client_key: i64,
        connection: Instant,
        now: Instant,
    ) -> Result<(), StaleConnection> {
        let known = self.connections(client_key, now);
        if known.is_current(connection) || known.rejected_takeovers.contains(&connection) {
            self.record_start(client_key, connection, now);
            return Ok(());
        }
        known.rejected_takeovers.truncate(MAX_REJECTED_TAKEOVERS - 1);
        known.rejected_takeovers.insert(0, connection);
        Err(StaleConnection)
    }

    /// Records the connection of a new client. It may have abandoned the retry of an earlier
    /// rejection, so those are forgotten.
    pub(crate) fn record_start(&mut self, client_key: i64, connection: Instant, now: Instant) {
        let known = self.connections(client_key, now);
        known.rejected_takeovers.clear();
        known.record(connection);
    }

    fn connections(&mut self, client_key: i64, now: Instant) -> &mut Connections {
        if self.clients.len() >= MAX_CLIENTS && !self.clients.contains_key(&client_key) {
            *self = Self::since(now);
        }
        let unknown =
            Connections { last_used: None, newest: self.since, rejected_takeovers: vec![] };
        self.clients.entry(client_key).or_insert(unknown)
    }
}

impl Connections {
    fn is_current(&self, connection: Instant) -> bool {
        connection > self.newest || self.last_used == Some(connection)
    }

    fn record(&mut self, connection: Instant) {
        self.last_used = Some(connection);
        self.newest = self.newest.max(connection);
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::time::Duration;

    /// Whether each request is accepted, by a coordinator that started at second 10.
    fn accepted(connections: &[u64]) -> Vec<bool> {
        let origin = Instant::now();
        let at = |second| origin + Duration::from_secs(second);
        let mut fence = ConnectionFence::since(at(10));
        connections.iter().map(|&one| fence.check(7, Some(at(one)), at(99)).is_ok()).collect()
    }

    #[test]
    fn newer_connections_are_accepted() {
        assert_eq!(accepted(&[11, 11, 12, 12]), [true; 4]);
    }

    #[test]
    fn a_connection_older_than_the_coordinator_needs_a_retry() {
        assert_eq!(accepted(&[9, 9, 9]), [false, true, true]);
    }

    #[test]
    fn every_abandoned_connection_is_rejected() {
        assert_eq!(accepted(&[13, 11, 12, 13, 13]), [true, false, false, false, true]);
    }

    #[test]
    fn successors_on_old_connections_succeed_beside_a_busy_producer() {
        let origin = Instant::now();
        let at = |second| origin + Duration::from_secs(second);
        let mut fence = ConnectionFence::since(at(10));
        fence.record_start(7, at(13), at(99));
        for successor in [11, 12] {
            assert_eq!(fence.check_takeover(7, at(successor), at(99)), Err(StaleConnection));
            assert_eq!(fence.check(7, Some(at(13)), at(99)), Ok(()));
        }
        assert_eq!(fence.check_takeover(7, at(11), at(99)), Ok(()));
        // The producer on 11 may be the client that has abandoned its retry on 12.
        assert_eq!(fence.check_takeover(7, at(12), at(99)), Err(StaleConnection));
        assert_eq!(fence.check_takeover(7, at(12), at(99)), Ok(()));
    }

    #[test]
    fn forgotten_producers_retry_once() {
        let start = Instant::now();
        let (connection, now) = (start + Duration::from_secs(1), start + Duration::from_secs(2));
        let mut fence = ConnectionFence::since(start);
        let mut check = |id: usize| fence.check(id as i64, Some(connection), now).is_ok();
        assert!((0..MAX_CLIENTS).all(&mut check));
        assert_eq!([MAX_CLIENTS, 0, 0].map(check), [false, false, true]);
        assert_eq!(fence.clients.len(), 2);
    }
}
