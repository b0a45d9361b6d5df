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

/// Most successors of one producer whose retries are awaited at once.
const MAX_REJECTED_INITS: usize = 16;

/// A connection is identified by the time at which this node accepted it.
pub(crate) struct ConnectionFence {
    /// What producers did before this time is unknown.
    since: Instant,
    producers: BTreeMap<i64, Connections>,
}

struct Connections {
    last_used: Option<Instant>,
    newest: Instant,
    /// The connections on which a successor may retry, latest first.
    rejected_inits: Vec<Instant>,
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
        let Some(connection) = connection else { return Ok(()) };
        let known = self.connections(producer_id, now);
        let is_current = known.is_current(connection);
        known.record(connection);
        if is_current { Ok(()) } else { Err(StaleConnection) }
    }

    /// Checks a request that would replace a producer. It may come from a successor, so the
    /// producer's own requests in the meantime must not make its retry fail.
    pub(crate) fn check_init(
        &mut self,
        producer_id: i64,
        connection: Instant,
        now: Instant,
    ) -> Result<(), StaleConnection> {
        let known = self.connections(producer_id, now);
        if known.is_current(connection) || known.rejected_inits.contains(&connection) {
            self.record_init(producer_id, connection, now);
            return Ok(());
        }
        known.rejected_inits.truncate(MAX_REJECTED_INITS - 1);
        known.rejected_inits.insert(0, connection);
        Err(StaleConnection)
    }

    /// Records the connection of a new producer. It may have abandoned the retry of an earlier
    /// rejection, so those are forgotten.
    pub(crate) fn record_init(&mut self, producer_id: i64, connection: Instant, now: Instant) {
        let known = self.connections(producer_id, now);
        known.rejected_inits.clear();
        known.record(connection);
    }

    fn connections(&mut self, producer_id: i64, now: Instant) -> &mut Connections {
        if self.producers.len() >= MAX_PRODUCERS && !self.producers.contains_key(&producer_id) {
            *self = Self::since(now);
        }
        let unknown = Connections { last_used: None, newest: self.since, rejected_inits: vec![] };
        self.producers.entry(producer_id).or_insert(unknown)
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
        fence.record_init(7, at(13), at(99));
        for successor in [11, 12] {
            assert_eq!(fence.check_init(7, at(successor), at(99)), Err(StaleConnection));
            assert_eq!(fence.check(7, Some(at(13)), at(99)), Ok(()));
        }
        assert_eq!(fence.check_init(7, at(11), at(99)), Ok(()));
        // The producer on 11 may be the client that has abandoned its retry on 12.
        assert_eq!(fence.check_init(7, at(12), at(99)), Err(StaleConnection));
        assert_eq!(fence.check_init(7, at(12), at(99)), Ok(()));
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
