//! Transactions, whichever node coordinates them: asks their coordinators, and lets no batch into a
//! partition whose transaction does not have that partition.
//!
//! Not its job: what a coordinator decides (`ottla_coordinator::transactions`).

use crate::internal_topics;
use crate::leaders::Leaders;
use crate::producer_ids::ProducerIds;
use ottla_commitlog::format::{Premise, ValidBatch};
use ottla_coordinator::transactions::{Producer, TransactionError, TransactionalId};
use ottla_coordinator::{
    TransactionAnswer, TransactionCoordinator, TransactionRefusal, TransactionRequest,
};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Leader, LeaderEpoch, PartitionId, TRANSACTIONS_TOPIC};
use ottla_replication::Replicas;
use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep, timeout_at};

/// Pause before a coordinator is asked again: mostly another node takes over.
const ASK_AGAIN: Duration = Duration::from_millis(20);

#[derive(Clone)]
pub(crate) struct Transactions {
    pub(crate) metadata: Metadata,
    pub(crate) replicas: Replicas,
    pub(crate) coordinator: TransactionCoordinator,
    pub(crate) leaders: Arc<Leaders>,
    pub(crate) ids: Arc<ProducerIds>,
}

/// The transaction that a batch comes with.
#[derive(Clone, Debug)]
pub(crate) struct Membership {
    pub(crate) id: TransactionalId,
    /// Whether its partition is added with it. Kafka's older clients do so before.
    pub(crate) adds: bool,
}

impl Membership {
    /// What the coordinator is asked before this partition is written to.
    fn question(&self, producer: Producer, partition: PartitionId) -> TransactionRequest {
        let to = BTreeSet::from([partition]);
        match self.adds {
            true => TransactionRequest::Add(producer, to),
            false => TransactionRequest::Check(producer, to),
        }
    }
}

impl Transactions {
    /// Sends a request to the coordinator of a transactional id, and retries until the deadline.
    /// Only for requests that are harmless when late: they read, or their producer epoch belongs
    /// to a single transaction.
    ///
    /// # Errors
    /// The transaction's refusal, or at the deadline why there was no answer.
    pub(crate) async fn ask(
        &self,
        id: &TransactionalId,
        request: TransactionRequest,
        deadline: Instant,
    ) -> Result<TransactionAnswer, ApiError> {
        internal_topics::existing(&self.metadata, TRANSACTIONS_TOPIC, deadline).await?;
        loop {
            let answer = match self.ask_here(id, request.clone(), deadline).await {
                Err(ApiError { reason: R::NotCoordinator, leader: Some(coordinator), .. }) => {
                    self.ask_at(&coordinator, id, request.clone(), deadline).await
                }
                answer => answer,
            };
            match answer {
                Err(error) if error.is_retriable() && Instant::now() + ASK_AGAIN < deadline => {
                    tracing::debug!(%id, %error, "the coordinator is asked again");
                    sleep(ASK_AGAIN).await;
                }
                answer => return answer,
            }
        }
    }

    /// [`ask`](Self::ask) for a request that fences whichever producer is current.
    ///
    /// If such a request waited while this node was frozen, the client's cancellation is queued
    /// right behind it. A read-only round trip lets that cancellation take effect first.
    ///
    /// # Errors
    /// As above.
    pub(crate) async fn fence(
        &self,
        id: &TransactionalId,
        request: TransactionRequest,
        deadline: Instant,
    ) -> Result<TransactionAnswer, ApiError> {
        match self.ask(id, TransactionRequest::Get, deadline).await {
            Err(error) if error.reason != R::UnknownTransactionalId => Err(error),
            _ => self.ask(id, request, deadline).await,
        }
    }

    /// Decides a request once, if this node is the coordinator.
    ///
    /// # Errors
    /// As above, and NOT_COORDINATOR.
    pub(crate) async fn ask_here(
        &self,
        id: &TransactionalId,
        mut request: TransactionRequest,
        deadline: Instant,
    ) -> Result<TransactionAnswer, ApiError> {
        loop {
            // `timeout_at` polls once, however late it is.
            if Instant::now() >= deadline {
                let message = "the request expired before it reached the coordinator";
                return Err(ApiError::new(R::RequestTimedOut, message));
            }
            let answer = timeout_at(deadline, self.coordinator.ask(id, request.clone())).await;
            let refusal = match answer {
                Ok(Ok(answer)) => return Ok(answer),
                Ok(Err(TransactionRefusal::Transaction(refusal))) => refusal,
                Ok(Err(TransactionRefusal::Node(error))) => return Err(error),
                Err(_) => {
                    let message = "the coordinator did not answer in time: the transaction before \
                                   may wait for a partition without a leader";
                    return Err(ApiError::new(R::RequestTimedOut, message));
                }
            };
            match (refusal, &mut request) {
                (
                    TransactionError::NeedsProducerId,
                    TransactionRequest::Init(_, fresh) | TransactionRequest::End(_, fresh),
                ) if fresh.is_none() => *fresh = Some(self.ids.next(deadline).await?),
                (refusal, _) => return Err(refused(&refusal)),
            }
        }
    }

    async fn ask_at(
        &self,
        coordinator: &Leader,
        id: &TransactionalId,
        request: TransactionRequest,
        deadline: Instant,
    ) -> Result<TransactionAnswer, ApiError> {
        let mut request = tonic::Request::new(request.encode(id));
        request.set_timeout(deadline.saturating_duration_since(Instant::now()));
        let mut client = self.leaders.transactions(coordinator)?;
        let mut images = self.replicas.images();
        let is_replaced = |image: &Arc<Image>| {
            let place = TransactionCoordinator::partition_of(image, id);
            let leader = place.and_then(|place| image.partitions.get(&place)?.leader);
            leader != Some(coordinator.node_id)
        };
        // A frozen coordinator would keep the caller waiting until the deadline.
        let answer = tokio::select! {
            biased;
            answer = client.coordinate(request) => answer,
            _ = images.wait_for(is_replaced) => {
                return Err(ApiError::new(R::LeadershipLost, "the coordinator was replaced"));
            }
        };
        let answer = answer.map_err(|status| match ApiError::from_status(&status) {
            // The connection broke.
            ApiError { reason: R::Internal, message, .. } => {
                ApiError::new(R::CoordinatorNotAvailable, message)
            }
            error => error,
        })?;
        TransactionAnswer::decode(answer.into_inner())
    }

    /// Lets a batch of a transaction into its partition, which this node leads. From the first one
    /// on the partition knows the transaction, and nobody has to be asked.
    ///
    /// # Errors
    /// The refusal of the transaction; no leader, or no coordinator, by the deadline.
    pub(crate) async fn admit(
        &self,
        (topic, partition): (&str, u32),
        batch: ValidBatch,
        of: &Membership,
        deadline: Instant,
    ) -> Result<ValidBatch, ApiError> {
        let Some(producer) = batch.header().producer() else {
            let message = "a batch in a transaction has a producer id";
            return Err(ApiError::new(R::InvalidRequest, message));
        };
        let producer = Producer { id: producer.id, epoch: producer.epoch };
        let look = || {
            let producer = (producer.id, producer.epoch);
            self.replicas.premise_of((topic, partition), producer, deadline)
        };
        let ask = |id| self.ask(&of.id, of.question(producer, id), deadline);
        let premise = agreed(look, ask).await?;
        Ok(batch.only_if(premise))
    }

    /// Adds a partition in which a group keeps its offsets. Returns when that was requested, and
    /// the epoch of the coordinator that responded.
    ///
    /// # Errors
    /// As [`ask`](Self::ask).
    pub(crate) async fn admit_offsets(
        &self,
        id: PartitionId,
        producer: Producer,
        of: &Membership,
        deadline: Instant,
    ) -> Result<(Instant, LeaderEpoch), ApiError> {
        loop {
            let asked_at = Instant::now();
            match self.ask(&of.id, of.question(producer, id), deadline).await? {
                TransactionAnswer::Added { waited: true, .. } => {}
                TransactionAnswer::Added { coordinator_epoch, .. } => {
                    return Ok((asked_at, coordinator_epoch));
                }
                other => return Err(unexpected(&other)),
            }
        }
    }
}

/// Looks at a partition's log and asks the transaction's coordinator in turn, until the answer is
/// about what the log says. Otherwise a marker came meanwhile, perhaps of this transaction.
async fn agreed<L, A>(
    look: impl Fn() -> L,
    ask: impl Fn(PartitionId) -> A,
) -> Result<Premise, ApiError>
where
    L: Future<Output = Result<(PartitionId, Premise), ApiError>>,
    A: Future<Output = Result<TransactionAnswer, ApiError>>,
{
    let (id, mut premise) = look().await?;
    while premise != Premise::Open {
        ask(id).await?;
        let before = std::mem::replace(&mut premise, look().await?.1);
        if premise == before {
            break;
        }
    }
    Ok(premise)
}

/// The coordinator returned a response of the wrong kind.
pub(crate) fn unexpected(answer: &TransactionAnswer) -> ApiError {
    ApiError::new(R::Internal, format!("unexpected response from the coordinator: {answer:?}"))
}

fn refused(refusal: &TransactionError) -> ApiError {
    let reason = match refusal {
        TransactionError::Invalid(_) => R::InvalidRequest,
        TransactionError::InvalidTimeout { .. } => R::InvalidTransactionTimeout,
        TransactionError::UnknownId => R::UnknownTransactionalId,
        TransactionError::Full { .. } => R::Overloaded,
        TransactionError::UnknownProducer => R::UnknownProducerId,
        TransactionError::Fenced => R::ProducerFenced,
        TransactionError::TimedOut => R::TransactionTimedOut,
        TransactionError::NotOngoing(_) | TransactionError::NotAdded => R::InvalidTransactionState,
        // The coordinator keeps such requests, and this node has given it an id.
        TransactionError::Concurrent | TransactionError::NeedsProducerId => R::Internal,
    };
    ApiError::new(reason, refusal.to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::TopicId;
    use std::cell::{Cell, RefCell};
    use std::future::ready;

    /// What a batch is let in with, and how often the coordinator was asked, when the log says
    /// this at one look after the other.
    async fn admitted(looks: &[Premise]) -> (Premise, usize) {
        let id = PartitionId { topic: TopicId::from_wire(&[7; 16]).expect("an id"), index: 0 };
        let (looks, asked) = (RefCell::new(looks.iter()), Cell::new(0));
        let look = || ready(Ok((id, *looks.borrow_mut().next().expect("it agreed before"))));
        let ask = |_| {
            asked.set(asked.get() + 1);
            ready(Ok(TransactionAnswer::Added { waited: false, coordinator_epoch: LeaderEpoch(0) }))
        };
        let premise = agreed(look, ask).await.expect("allowed");
        assert!(looks.into_inner().next().is_none(), "each look counts");
        (premise, asked.get())
    }

    #[tokio::test]
    async fn what_the_coordinator_allowed_before_a_marker_is_asked_again() {
        let (none, marker) = (Premise::Allowed(None), Premise::Allowed(Some(7)));
        assert_eq!(admitted(&[Premise::Open]).await, (Premise::Open, 0));
        assert_eq!(admitted(&[none, none]).await, (none, 1));
        assert_eq!(admitted(&[none, marker, marker]).await, (marker, 2));
        assert_eq!(admitted(&[none, Premise::Open]).await, (Premise::Open, 1));
    }
}
