//! The runtime's access to a partition of a coordinator's topic.

use super::not_coordinator;
use bytes::Bytes;
use futures::FutureExt as _;
use futures::future::BoxFuture;
use ottla_commitlog::format::ValidBatch;
use ottla_host::ClusterClock;
use ottla_proto::{ApiError, LeaderEpoch, Offset, PartitionId};
use ottla_replication::{Acks, FetchOptions, Isolation, LocalPartition, ProduceOptions, Replicas};
use std::time::Duration;
use tokio::sync::watch;
use tokio::time::Instant;

/// Bytes per read: tens of thousands of records.
const READ_BYTES: usize = 1024 * 1024;

/// A timeout reloads the partition. So this exceeds a commit on slow disks or links, and the time in
/// which a lagging follower leaves the ISR. Requests have their own deadlines.
const COMMIT_TIMEOUT: Duration = Duration::from_secs(30);

/// Completes when a write is committed or leadership is confirmed.
pub(super) type Confirmation = BoxFuture<'static, Result<(), ApiError>>;

/// A trait, so that tests can decide the outcome of each read and write.
pub(super) trait PartitionWriter: Send + Sync {
    /// Returns `None` once this node no longer hosts the partition.
    fn watch(&self) -> Option<watch::Receiver<LocalPartition>>;

    /// Returns the error that redirects a request to the current coordinator.
    fn not_coordinator(&self) -> ApiError;

    /// The timestamp for new records.
    fn now_ms(&self) -> i64;

    /// Reads committed batches.
    fn read(&self, offset: Offset) -> BoxFuture<'_, Result<Bytes, ApiError>>;

    /// Appends a batch if the epoch is current. After an error, it is not in the log.
    fn append(
        &self,
        epoch: LeaderEpoch,
        batch: ValidBatch,
    ) -> BoxFuture<'_, Result<Confirmation, ApiError>>;

    fn confirm_leadership(&self, epoch: LeaderEpoch) -> Confirmation;
}

pub(super) struct ReplicaWriter {
    pub(super) replicas: Replicas,
    pub(super) clock: ClusterClock,
    pub(super) topic: &'static str,
    pub(super) id: PartitionId,
}

impl PartitionWriter for ReplicaWriter {
    fn watch(&self) -> Option<watch::Receiver<LocalPartition>> {
        self.replicas.watch(self.id)
    }

    fn not_coordinator(&self) -> ApiError {
        not_coordinator(&self.replicas, self.id)
    }

    fn now_ms(&self) -> i64 {
        self.clock.now_ms()
    }

    fn read(&self, offset: Offset) -> BoxFuture<'_, Result<Bytes, ApiError>> {
        let options = FetchOptions {
            topic: self.topic,
            partition: self.id.index,
            offset,
            max_bytes: READ_BYTES,
            wait: Duration::ZERO,
            allow_follower: false,
            isolation: Isolation::ReadUncommitted,
        };
        let fetch = self.replicas.fetch(options, std::future::ready(Ok(())));
        fetch.map(|fetched| Ok(fetched?.batches)).boxed()
    }

    fn append(
        &self,
        epoch: LeaderEpoch,
        batch: ValidBatch,
    ) -> BoxFuture<'_, Result<Confirmation, ApiError>> {
        let options = ProduceOptions {
            leader_epoch: Some(epoch),
            ..ProduceOptions::new(Acks::All, Instant::now() + COMMIT_TIMEOUT)
        };
        Box::pin(async move {
            let ticket = self.replicas.produce(self.topic, self.id.index, batch, options).await?;
            Ok(async move { ticket.wait().await.map(drop) }.boxed())
        })
    }

    fn confirm_leadership(&self, epoch: LeaderEpoch) -> Confirmation {
        let (replicas, id) = (self.replicas.clone(), self.id);
        Box::pin(async move { replicas.still_leads(id, epoch).await })
    }
}
