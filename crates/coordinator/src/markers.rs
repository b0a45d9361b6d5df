//! Tells the partitions of a transaction how it ended.

use crate::transactions::{Prepared, Producer, TransactionalId};
use futures::future::BoxFuture;
use ottla_proto::{LeaderEpoch, PartitionId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Pause before partitions are told again that could not be told: most have no leader for a
/// moment.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The end of a transaction, for the partitions that it wrote to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// In whose name it is written. Its epoch fences all before.
    pub producer: Producer,
    /// The producer's epoch in the transaction.
    pub epoch: i16,
    /// Whether the transaction's records count.
    pub commit: bool,
    /// The leadership in which the coordinator has decided it.
    pub coordinator_epoch: LeaderEpoch,
}

/// The way to the leaders of partitions.
pub trait MarkerWriter: Send + Sync {
    /// Writes a marker. Returns the partitions that may not have it yet. One that does not exist
    /// any more needs none.
    fn write(
        &self,
        marker: Marker,
        partitions: BTreeSet<PartitionId>,
    ) -> BoxFuture<'_, BTreeSet<PartitionId>>;
}

/// The markers that one coordinator is writing. Dropped with it: the next one begins anew.
pub(crate) struct Marking {
    writer: Arc<dyn MarkerWriter>,
    coordinator_epoch: LeaderEpoch,
    tasks: JoinSet<(TransactionalId, Producer)>,
}

impl Marking {
    pub(crate) fn new(writer: Arc<dyn MarkerWriter>, coordinator_epoch: LeaderEpoch) -> Self {
        Self { writer, coordinator_epoch, tasks: JoinSet::new() }
    }

    pub(crate) fn begin(&mut self, id: TransactionalId, prepared: Prepared) {
        let Prepared { outcome, marker: producer, epoch, partitions: mut left } = prepared;
        let (commit, coordinator_epoch) = (outcome.is_commit(), self.coordinator_epoch);
        let marker = Marker { producer, epoch, commit, coordinator_epoch };
        let writer = Arc::clone(&self.writer);
        self.tasks.spawn(async move {
            loop {
                left = writer.write(marker, left).await;
                if left.is_empty() {
                    return (id, producer);
                }
                tokio::time::sleep(RETRY_BACKOFF).await;
            }
        });
    }

    /// The next transaction whose partitions have all been told, and in whose name.
    pub(crate) async fn next(&mut self) -> (TransactionalId, Producer) {
        match self.tasks.join_next().await {
            Some(done) => done.expect("writing markers does not panic"),
            None => std::future::pending().await,
        }
    }
}
