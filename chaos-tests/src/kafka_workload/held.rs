//! Requests that a proxy holds until after their client has timed out and reconnected.

use crate::kafka::Connection;
use ottla_kafka::messages::*;
use ottla_kafka::{Api, Request, encode_request};
use std::time::Duration;
use tokio::time::timeout;

/// The APIs that are held, how often, and the API before which a late request does most harm.
const HELD_APIS: [(Api, f64, Api); 7] = [
    (InitProducerIdRequest::API, 0.2, EndTxnRequest::API),
    (AddPartitionsToTxnRequest::API, 0.03, FetchRequest::API),
    (AddOffsetsToTxnRequest::API, 0.03, FetchRequest::API),
    (TxnOffsetCommitRequest::API, 0.3, TxnOffsetCommitRequest::API),
    (EndTxnRequest::API, 0.05, ProduceRequest::API),
    (OffsetCommitRequest::API, 0.2, OffsetFetchRequest::API),
    (JoinGroupRequest::API, 0.1, HeartbeatRequest::API),
];

/// How often a held request is released just before that API, and before any other.
const RELEASE_PROBABILITIES: (f64, f64) = (0.6, 0.03);

const MAX_HELD: usize = 4;

/// How long the node has for a released request before it sees the close.
const CLOSE_DELAY: Duration = Duration::from_millis(200);

/// One client's held requests, each with the key of the API that tends to release it.
#[derive(Default)]
pub(super) struct HeldRequests(Vec<(i16, Connection, Vec<u8>)>);

impl HeldRequests {
    /// Randomly holds a request, and keeps its connection. Otherwise returns the connection.
    pub(super) fn hold<R: Request>(
        &mut self,
        connection: Connection,
        version: i16,
        request: &R,
    ) -> Option<Connection> {
        let row = HELD_APIS.iter().find(|row| row.0 == R::API && rand::random_bool(row.1));
        let Some((_, _, trigger)) = row.filter(|_| self.0.len() < MAX_HELD) else {
            return Some(connection);
        };
        self.0.push((trigger.key, connection, encode_request(0, version, request)));
        None
    }

    /// Delivers some of the held requests, before the client sends an `R`.
    pub(super) async fn release_before<R: Request>(&mut self) {
        let (triggered, other) = RELEASE_PROBABILITIES;
        let is_due = |(key, ..): &mut (i16, _, _)| {
            rand::random_bool(if *key == R::API.key { triggered } else { other })
        };
        let due: Vec<_> = self.0.extract_if(.., is_due).collect();
        for (_, mut connection, bytes) in due {
            let deliver = async {
                connection.send_bytes(&bytes).await?;
                connection.frame().await
            };
            // Nobody reads the response.
            drop(timeout(CLOSE_DELAY, deliver).await);
        }
    }
}
