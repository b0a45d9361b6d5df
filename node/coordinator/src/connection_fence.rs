//! Rejects requests that a producer has abandoned, where no epoch reveals this: the producer has
//! none yet, or keeps it across transactions.
//!
//! A client that times out closes its connection and retries on a new one, so an abandoned request
//! arrives on a connection that is older than the producer's latest, or older than this
//! coordinator. The first request on such a connection is rejected with a retriable error. Only a
//! client that is still there repeats it.

use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::collections::BTreeMap;
use tokio::time::Instant;

/// Beyond this many producers all are forgotten, which costs each one retry.
const MAX_PRODUCERS: usize = 10_000;

/// A connection is identified by the time at which this node accepted it.
pub(crate) struct ConnectionFence {
    /// What producers did before this time is unknown.
    since: Instant,
    producers: BTreeMap<i64, Connections>,
}

struct Connections {
    last_used: Instant,
    newest: Instant,
}

/// The request may have been abandoned. A retry on the same connection is accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the producer may have left this connection; retry")]
pub struct StaleConnection;

impl From<StaleConnection> for ApiError {
    fn from(error: StaleConnection) -> Self {
        Self::new(ErrorReason::CoordinatorNotAvailable, error.to_string())
    }
}

impl ConnectionFence {
    pub(crate) fn since(now: Instant) -> Self {
        Self { since: now, producers: BTreeMap::new() }
    }

    /// Checks a request and records its connection. `None` is a request that its epoch fences.
    pub(crate) fn check(
        &mut self,
        producer_id: i64,
        connection: Option<Instant>,
        now: Instant,
    ) -> Result<(), StaleConnection> {
        let is_current = connection.is_none_or(|it| self.record(producer_id, it, now));
        if is_current { Ok(()) } else { Err(StaleConnection) }
    }

    /// Records that a producer uses a connection. Returns whether it cannot have left it.
    pub(crate) fn record(&mut self, producer_id: i64, connection: Instant, now: Instant) -> bool {
        if self.producers.len() >= MAX_PRODUCERS && !self.producers.contains_key(&producer_id) {
            *self = Self::since(now);
        }
        let known = self.producers.get(&producer_id);
        let newest = known.map_or(self.since, |known| known.newest);
        let is_current =
            connection > newest || known.is_some_and(|known| known.last_used == connection);
        let connections = Connections { last_used: connection, newest: newest.max(connection) };
        self.producers.insert(producer_id, connections);
        is_current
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
    fn forgotten_producers_retry_once() {
        let start = Instant::now();
        let (connection, now) = (start + Duration::from_secs(1), start + Duration::from_secs(2));
        let mut fence = ConnectionFence::since(start);
        let mut check = |id: usize| fence.check(id as i64, Some(connection), now).is_ok();
        assert!((0..MAX_PRODUCERS).all(&mut check));
        assert_eq!([MAX_PRODUCERS, 0, 0].map(check), [false, false, true]);
        assert_eq!(fence.producers.len(), 2);
    }
}
