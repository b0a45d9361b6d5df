//! The handle to the transactions that this node coordinates.

use super::core::{
    OpenTransactions, Transaction, TransactionError, TransactionOptions, TransactionalId,
};
use super::markers::MarkerWriter;
use super::open::Open;
use super::requests::Guarded;
use super::shard::{Attempt, Context, Handler, TransactionShard};
use crate::runtime::Runtime;
use futures::future::BoxFuture;
use ottla_metadata::Metadata;
use ottla_proto::v1::{CommitProgress, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId};
use ottla_replication::Replicas;
use std::sync::Arc;
use tokio::time::{Instant, timeout_at};

/// Allocates producer ids.
pub trait ProducerIdSource: Send + Sync {
    /// Returns an id that no producer has had.
    fn next(&self, deadline: Instant) -> BoxFuture<'_, Result<i64, ApiError>>;
}

/// The coordinator of the transactional ids whose partitions this node leads.
#[derive(Clone)]
pub struct TransactionCoordinator {
    runtime: Arc<Runtime<TransactionShard>>,
    producer_ids: Arc<dyn ProducerIdSource>,
    open: Open,
}

impl TransactionCoordinator {
    /// Starts the coordinator. Must be called within a Tokio runtime.
    #[must_use]
    pub fn start(
        replicas: Replicas,
        metadata: Metadata,
        options: TransactionOptions,
        markers: Arc<dyn MarkerWriter>,
        producer_ids: Arc<dyn ProducerIdSource>,
    ) -> Self {
        let open = Open::default();
        let clock = metadata.clock();
        let context = Context {
            images: metadata.images(),
            clock: clock.clone(),
            options,
            markers,
            open: open.clone(),
        };
        let runtime = Runtime::start(replicas, clock.clone(), context);
        Self { runtime, producer_ids, open }
    }

    /// Describes the partitions that repeatedly fail to load or write.
    #[must_use]
    pub fn stuck(&self) -> Vec<String> {
        self.runtime.stuck()
    }

    /// Stops all tasks. Pending requests fail.
    pub async fn shutdown(&self) {
        self.runtime.shutdown().await;
    }

    /// Returns this node's open transactions, as of the last second.
    #[must_use]
    pub fn open(&self) -> OpenTransactions {
        self.open.sum()
    }

    /// Delays the end of this node's transactions. Returns the progress of each partition whose
    /// leadership is confirmed.
    pub async fn pause_commits(&self, until: Instant) -> Vec<CommitProgress> {
        self.runtime.call_all(move |shard, batch, reply| shard.pause(batch, until, reply)).await
    }

    /// Returns the transactional ids of one partition. Waits while it is loading.
    ///
    /// # Errors
    /// This node does not coordinate it, or cannot confirm that it does.
    pub async fn list(
        &self,
        id: PartitionId,
    ) -> Result<Vec<(TransactionalId, Transaction)>, ApiError> {
        self.runtime.call(id, TransactionShard::list).await
    }

    /// Executes a request, and repeats it with a new producer id if it needs one.
    pub(super) async fn call<Q: Guarded + Clone + Send + 'static, T: Send + 'static>(
        &self,
        id: &TransactionalId,
        deadline: Instant,
        request: Q,
        handler: Handler<Q, T>,
    ) -> Result<T, ApiError> {
        let mut fresh_id = None;
        loop {
            // `timeout_at` polls once, however late it is.
            if Instant::now() >= deadline {
                let message = "the request expired before it reached the coordinator";
                return Err(ApiError::new(R::RequestTimedOut, message));
            }
            let attempt =
                Attempt { id: Arc::clone(id), request: request.clone(), fresh_id, waited: false };
            let call =
                self.runtime.call(self.runtime.partition(id)?, move |shard, batch, reply| {
                    shard.attempt(batch, attempt, handler, reply);
                });
            let Ok(result) = timeout_at(deadline, call).await else {
                let message = "the coordinator did not respond in time: the previous transaction \
                               may be waiting for a partition without a leader";
                return Err(ApiError::new(R::RequestTimedOut, message));
            };
            match result? {
                Err(TransactionError::NeedsProducerId) if fresh_id.is_none() => {}
                result => return Ok(result?),
            }
            fresh_id = Some(self.producer_ids.next(deadline).await?);
        }
    }
}
