//! A read-only view of the producers of a log.

use super::Producers;
use ottla_proto::Offset;

/// A producer that a log remembers.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ActiveProducer {
    pub id: i64,
    pub epoch: i16,
    /// The sequence of its last record in this epoch.
    pub last_sequence: Option<i32>,
    /// The timestamp of its last batch or marker, in milliseconds.
    pub last_timestamp: i64,
    /// The coordinator epoch of its last marker; -1 before the first.
    pub coordinator_epoch: i32,
    /// The first offset of its open transaction.
    pub open_since: Option<Offset>,
}

impl Producers {
    /// Returns all producers, sorted by id.
    pub(crate) fn active(&self) -> Vec<ActiveProducer> {
        let all = self.known.iter().map(|(id, producer)| ActiveProducer {
            id: *id,
            epoch: producer.epoch,
            last_sequence: producer.window.last().map(|batch| batch.last_sequence),
            last_timestamp: producer.last_timestamp,
            coordinator_epoch: producer.coordinator_epoch,
            open_since: producer.open_since,
        });
        all.collect()
    }
}
