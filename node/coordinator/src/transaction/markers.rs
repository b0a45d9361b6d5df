//! Writes the markers that end a transaction in its partitions.

use crate::transaction::core::{Prepared, Producer, TransactionalId};
use futures::future::BoxFuture;
use ottla_proto::{LeaderEpoch, PartitionId};
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::task::JoinSet;

/// Backoff before a marker is retried. Usually its partition is briefly without a leader.
const RETRY_BACKOFF: Duration = Duration::from_millis(50);

/// The end of a transaction, for the partitions that it wrote to.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Marker {
    /// The producer in the marker. Its epoch fences all earlier ones.
    pub producer: Producer,
    /// The producer's epoch in the transaction.
    pub epoch: i16,
    /// Whether the transaction is committed.
    pub commit: bool,
    /// The leader epoch of the coordinator that writes the marker.
    pub coordinator_epoch: LeaderEpoch,
}

/// Sends markers to the leaders of partitions.
pub trait MarkerWriter: Send + Sync {
    /// Writes a marker. Returns the partitions that may not have it yet. A deleted partition
    /// needs none.
    fn write(
        &self,
        marker: Marker,
        partitions: BTreeSet<PartitionId>,
    ) -> BoxFuture<'_, BTreeSet<PartitionId>>;
}

/// The markers that one shard is writing. They are cancelled with it, and the next one starts over.
pub(crate) struct MarkerTasks {
    writer: Arc<dyn MarkerWriter>,
    coordinator_epoch: LeaderEpoch,
    tasks: JoinSet<(TransactionalId, Producer)>,
}

impl MarkerTasks {
    pub(crate) fn new(writer: Arc<dyn MarkerWriter>, coordinator_epoch: LeaderEpoch) -> Self {
        Self { writer, coordinator_epoch, tasks: JoinSet::new() }
    }

    pub(crate) fn start(&mut self, id: TransactionalId, prepared: Prepared) {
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

    /// Waits for a transaction whose markers are all written. Returns the producer in them.
    pub(crate) async fn next(&mut self) -> (TransactionalId, Producer) {
        match self.tasks.join_next().await {
            Some(done) => done.expect("writing markers does not panic"),
            None => std::future::pending().await,
        }
    }
}
