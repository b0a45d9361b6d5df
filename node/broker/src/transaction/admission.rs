//! Admits a write to a partition only if the partition belongs to the write's transaction.

use super::ProducerIds;
use crate::forward::Router;
use ottla_commitlog::format::{Premise, ValidBatch};
use ottla_coordinator::transaction::{
    AddPartitions, Added, Describe, Producer, TransactionCoordinator, TransactionalId,
};
use ottla_coordinator::{Guard, Request};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use ottla_replication::Replicas;
use std::sync::Arc;
use tokio::time::Instant;

pub(crate) struct Transactions {
    pub(crate) router: Router<TransactionCoordinator>,
    pub(crate) replicas: Replicas,
    pub(crate) ids: Arc<ProducerIds>,
}

/// The transaction that a write belongs to.
#[derive(Clone, Debug)]
pub struct TransactionRef {
    pub id: TransactionalId,
    /// Whether the write adds its partition. Clients before KIP-890 add it beforehand.
    pub adds_partition: bool,
}

impl Transactions {
    /// Forwards a request that fences the current producer.
    ///
    /// A fencing token is optional. If a request without one waited while this node was frozen, the
    /// client's cancellation is queued right behind it. A read-only round trip lets that
    /// cancellation take effect first.
    pub(super) async fn fence<Q: Request<Coordinator = TransactionCoordinator>>(
        &self,
        id: &TransactionalId,
        request: Q,
        guard: Guard,
        deadline: Instant,
    ) -> Result<Q::Response, ApiError> {
        if guard == Guard::None
            && let Err(error) = self.router.send(id, Describe, deadline).await
            && error.reason != R::UnknownTransactionalId
        {
            return Err(error);
        }
        self.router.send(id, request, deadline).await
    }

    async fn add(
        &self,
        transaction: &TransactionRef,
        producer: Producer,
        id: PartitionId,
        deadline: Instant,
    ) -> Result<Added, ApiError> {
        let request = AddPartitions {
            producer,
            partitions: [id].into(),
            verify_only: !transaction.adds_partition,
            connected_at: None,
        };
        self.router.send(&transaction.id, request, deadline).await
    }

    /// Admits a transactional batch to a partition that this node leads. Only the first batch needs
    /// the coordinator. Fails if that rejects it, or if there is no leader or coordinator by the
    /// deadline.
    pub(crate) async fn admit(
        &self,
        (topic, partition): (&str, u32),
        batch: ValidBatch,
        transaction: &TransactionRef,
        deadline: Instant,
    ) -> Result<ValidBatch, ApiError> {
        let Some(producer) = batch.header().producer() else {
            let message = "a transactional batch must have a producer id";
            return Err(ApiError::invalid(message));
        };
        let producer = Producer { id: producer.id, epoch: producer.epoch };
        let read_state = || {
            let producer = (producer.id, producer.epoch);
            self.replicas.premise_of((topic, partition), producer, deadline)
        };
        let verify = |id| self.add(transaction, producer, id, deadline);
        let premise = verified_premise(read_state, verify).await?;
        Ok(batch.only_if(premise))
    }

    /// Adds a partition in which a group keeps its offsets. Returns when that was requested, and
    /// the epoch of the coordinator that responded.
    pub(crate) async fn admit_offsets(
        &self,
        id: PartitionId,
        producer: Producer,
        transaction: &TransactionRef,
        deadline: Instant,
    ) -> Result<(Instant, LeaderEpoch), ApiError> {
        loop {
            let asked_at = Instant::now();
            let added = self.add(transaction, producer, id, deadline).await?;
            if !added.waited {
                return Ok((asked_at, added.coordinator_epoch));
            }
        }
    }
}

/// Alternates between reading the partition's state and querying the coordinator, until the state
/// is unchanged across a query. A change means that a marker arrived, possibly for this
/// transaction.
async fn verified_premise<L, A>(
    read_state: impl Fn() -> L,
    verify: impl Fn(PartitionId) -> A,
) -> Result<Premise, ApiError>
where
    L: Future<Output = Result<(PartitionId, Premise), ApiError>>,
    A: Future<Output = Result<Added, ApiError>>,
{
    let (id, mut premise) = read_state().await?;
    while premise != Premise::Open {
        verify(id).await?;
        let before = std::mem::replace(&mut premise, read_state().await?.1);
        if premise == before {
            break;
        }
    }
    Ok(premise)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;
    use std::cell::{Cell, RefCell};
    use std::future::ready;

    /// Returns the final premise and the number of coordinator queries, given successive log
    /// states.
    async fn admitted(states: &[Premise]) -> (Premise, usize) {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let (states, queries) = (RefCell::new(states.iter()), Cell::new(0));
        let read_state = || ready(Ok((id, *states.borrow_mut().next().expect("it agreed before"))));
        let verify = |_| {
            queries.set(queries.get() + 1);
            ready(Ok(Added { waited: false, coordinator_epoch: LeaderEpoch(0) }))
        };
        let premise = verified_premise(read_state, verify).await.expect("allowed");
        assert!(states.into_inner().next().is_none(), "each look counts");
        (premise, queries.get())
    }

    #[tokio::test]
    async fn verifies_again_after_a_marker() {
        let (none, marker) = (Premise::Allowed(None), Premise::Allowed(Some(7)));
        assert_eq!(admitted(&[Premise::Open]).await, (Premise::Open, 0));
        assert_eq!(admitted(&[none, none]).await, (none, 1));
        assert_eq!(admitted(&[none, marker, marker]).await, (marker, 2));
        assert_eq!(admitted(&[none, Premise::Open]).await, (Premise::Open, 1));
    }
}
