//! The transactional ids of this node, and the way to the task that decides about each.

use crate::markers::MarkerWriter;
use crate::open::Open;
use crate::shards::{self, Shards};
use crate::transaction_shard::{
    self as shard, Asked, Operation, TransactionAnswer, TransactionRefusal, TransactionRequest,
};
use crate::transactions::{OpenTransactions, Transaction, TransactionOptions, TransactionalId};
use ottla_metadata::image::Image;
use ottla_proto::v1::CommitProgress;
use ottla_proto::{PartitionId, TRANSACTIONS_TOPIC};
use ottla_replication::Replicas;
use std::sync::Arc;
use tokio::time::Instant;

/// The coordinator of the transactional ids whose partitions this node leads.
#[derive(Clone)]
pub struct TransactionCoordinator {
    shards: Arc<Shards<Asked>>,
    open: Open,
}

impl TransactionCoordinator {
    /// Starts to follow which partitions this node hosts. Must be called within a tokio
    /// runtime.
    #[must_use]
    pub fn start(
        replicas: Replicas,
        options: TransactionOptions,
        markers: Arc<dyn MarkerWriter>,
    ) -> Self {
        let (on, open) = (replicas.clone(), Open::default());
        let shown = open.clone();
        let run = move |id, mailbox| {
            let (markers, shown) = (Arc::clone(&markers), shown.clone());
            shard::run(on.clone(), id, options, markers, shown, mailbox)
        };
        Self { shards: Shards::start(replicas, TRANSACTIONS_TOPIC, run), open }
    }

    /// Ends all tasks. Requests that still wait are answered with an error.
    pub async fn shutdown(&self) {
        self.shards.shutdown().await;
    }

    /// The partition that a transactional id belongs to; `None` while the topic does not exist.
    #[must_use]
    pub fn partition_of(image: &Image, id: &str) -> Option<PartitionId> {
        shards::partition_of(image, TRANSACTIONS_TOPIC, id)
    }

    /// Asks about one transactional id. Waits while transactions are loaded, and until the last
    /// one of this id is complete, so the caller sets a deadline.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, with the node that is; `COORDINATOR_NOT_AVAILABLE`; `OVERLOADED`; the
    /// refusal of the transaction.
    pub async fn ask(
        &self,
        id: &TransactionalId,
        request: TransactionRequest,
    ) -> Result<TransactionAnswer, TransactionRefusal> {
        let of = Operation::Request(Arc::clone(id), request);
        self.shards
            .ask(self.shards.place(id)?, |reply| Asked { of, has_waited: false, reply })
            .await
    }

    /// The open ones of this node, as of the last second.
    #[must_use]
    pub fn open(&self) -> OpenTransactions {
        self.open.sum()
    }

    /// Delays the end of this node's transactions. Returns the progress of each partition whose
    /// leadership is confirmed.
    pub async fn pause_commits(&self, until: Instant) -> Vec<CommitProgress> {
        let pause = |reply| Asked { of: Operation::PauseUntil(until), has_waited: false, reply };
        let asked = self.shards.led().into_iter().map(|id| self.shards.ask(id, pause));
        let progress = |answer| match answer {
            Ok(TransactionAnswer::Paused(progress)) => Some(progress),
            _ => None,
        };
        futures::future::join_all(asked).await.into_iter().filter_map(progress).collect()
    }

    /// All that this node coordinates, by name.
    pub async fn list(&self) -> Vec<(TransactionalId, Transaction)> {
        let asked = self.shards.led().into_iter().map(|id| {
            self.shards.ask(id, |reply| Asked { of: Operation::List, has_waited: false, reply })
        });
        let answers = futures::future::join_all(asked).await;
        let all = answers.into_iter().filter_map(|answer| match answer {
            Ok(TransactionAnswer::Transactions(all)) => Some(all),
            Ok(_) => None,
            Err(TransactionRefusal::Transaction(_) | TransactionRefusal::Node(_)) => None,
        });
        let mut all: Vec<_> = all.flatten().collect();
        all.sort_unstable_by(|(one, _), (other, _)| one.cmp(other));
        all
    }
}
