//! Aborts the transaction that a producer has open in a partition, on behalf of an operator.
//!
//! A marker that bypasses the coordinator would split a transaction that can still commit. So the
//! coordinator aborts a live transaction in all its partitions, and a marker is written directly
//! only for a hanging one: its producer epoch is fenced, or no coordinator knows its producer.

use super::admin::{coordinators, list_local};
use crate::Broker;
use crate::operation::{Call, Operation};
use ottla_commitlog::ActiveProducer;
use ottla_coordinator::Guard;
use ottla_coordinator::transaction::{
    Abort, Describe, Marker, Producer, State, Transaction, TransactionalId,
};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::{self, ErrorReason as R, TransactionState};
use ottla_proto::{ApiError, LeaderEpoch, PartitionId};
use std::collections::BTreeSet;
use tokio::time::{Instant, timeout_at};

/// Ends a producer's open transaction in a partition that this node leads. Only aborts are allowed.
#[derive(Debug)]
pub struct WriteTxnMarker<'a> {
    pub topic: &'a str,
    pub partition: u32,
    pub producer: Producer,
    pub commit: bool,
}

impl Operation for WriteTxnMarker<'_> {
    type Response = ();

    async fn execute(self, Call { broker, deadline, .. }: Call<'_>) -> Result<(), ApiError> {
        let Self { topic, partition, producer, commit } = self;
        if commit {
            return Err(ApiError::invalid("only a coordinator can commit a transaction"));
        }
        let (partition, producers) = broker.replicas.producers(topic, partition, deadline).await?;
        let Some(found) = producers.into_iter().find(|one| one.id == producer.id) else {
            return Ok(());
        };
        if found.epoch != producer.epoch {
            let message =
                format!("the producer's epoch is {}, not {}", found.epoch, producer.epoch);
            return Err(ApiError::new(R::InvalidProducerEpoch, message));
        }
        if found.open_since.is_none() {
            return Ok(());
        }
        // Read first: the listing is only known to be complete if the level was raised before it.
        let level = broker.metadata.image().feature_level;
        for id in candidates(broker, producer, deadline).await? {
            let transaction = broker.transactions.router.send(&id, Describe, deadline).await?;
            if is_live(&transaction, producer, partition)? {
                return abort_live(broker, &id, deadline).await;
            }
        }
        if level < FeatureLevel::COMPLETE_TRANSACTION_LISTS {
            let message = "aborting a hanging transaction requires feature level 5";
            return Err(ApiError::new(R::FeatureLevelTooLow, message));
        }
        broker.markers.write_to(abort_marker(&found), partition).await
    }
}

pub(super) fn abort_marker(found: &ActiveProducer) -> Marker {
    // A higher epoch than that of the last marker could fence the producer's coordinator.
    let coordinator_epoch = LeaderEpoch(u32::try_from(found.coordinator_epoch).unwrap_or(0));
    let producer = Producer { id: found.id, epoch: found.epoch };
    Marker { producer, epoch: producer.epoch, commit: false, coordinator_epoch }
}

/// Returns true if a producer's open transaction in a partition is the one that a coordinator has
/// as ongoing, and false if that coordinator can never commit it.
///
/// # Errors
/// `INVALID_TRANSACTION_STATE` if neither is certain.
pub(super) fn is_live(
    transaction: &Transaction,
    producer: Producer,
    partition: PartitionId,
) -> Result<bool, ApiError> {
    let current = transaction.producer;
    let problem = match &transaction.state {
        State::Prepare(prepared) if prepared.marker.id == producer.id => {
            "the coordinator is already completing the transaction"
        }
        _ if current.id != producer.id || current.epoch > producer.epoch => return Ok(false),
        State::Ongoing { partitions, .. }
            if current == producer && partitions.contains(&partition) =>
        {
            return Ok(true);
        }
        // Its next transaction could reach the partition before the marker, with the same epoch.
        _ => "the producer is still active; fence it first",
    };
    Err(ApiError::new(R::InvalidTransactionState, problem))
}

pub(super) async fn abort_live(
    broker: &Broker,
    id: &TransactionalId,
    deadline: Instant,
) -> Result<(), ApiError> {
    broker.transactions.router.send(id, Abort { guard: Guard::None }, deadline).await?;
    let outcome = broker.transactions.router.send(id, Describe, deadline).await?.state.outcome();
    if outcome.is_some_and(|outcome| outcome.is_commit()) {
        let message = "the transaction was committed before it could be aborted";
        return Err(ApiError::new(R::InvalidTransactionState, message));
    }
    Ok(())
}

/// Queries all coordinators for the transactional ids that may belong to a producer.
pub(super) async fn candidates(
    broker: &Broker,
    producer: Producer,
    deadline: Instant,
) -> Result<Vec<TransactionalId>, ApiError> {
    let unavailable = |message: &str| ApiError::new(R::CoordinatorNotAvailable, message);
    let image = broker.metadata.current_image(deadline).await?;
    let before = coordinators(&image);
    let (mut queried, mut ids) = (BTreeSet::new(), Vec::new());
    for (_, leader) in &before {
        let leader = leader.as_ref().ok_or_else(|| unavailable("a coordinator is offline"))?;
        if !queried.insert(leader.node_id) {
            continue;
        }
        let listed = if leader.node_id == broker.node_id {
            list_local(broker, deadline).await?.0
        } else {
            let (request, timeout) = (v1::ListTransactionsRequest {}, deadline - Instant::now());
            let response = broker.peers.list_transactions(leader, request, timeout);
            match timeout_at(deadline, response).await {
                Ok(Ok(response)) => response.transactions,
                Ok(Err(error)) => return Err(unavailable(&error.message)),
                Err(_) => return Err(unavailable("a coordinator did not respond in time")),
            }
        };
        for one in listed {
            // A commit that exhausts the epochs is listed with the next producer id.
            if one.state() == TransactionState::PrepareCommit
                || one.producer.is_some_and(|listed| listed.producer_id == producer.id)
            {
                ids.push(TransactionalId::from(one.transactional_id));
            }
        }
    }
    // A partition that moved between two queries may be in neither response.
    let image = broker.metadata.current_image(deadline).await?;
    if coordinators(&image) != before {
        return Err(unavailable("a coordinator has changed"));
    }
    Ok(ids)
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_coordinator::transaction::{Outcome, Prepared};
    use ottla_proto::TopicId;

    #[test]
    fn a_transaction_hangs_only_if_it_can_never_commit() {
        let topic = TopicId::from_wire(&[7; 16]).expect("an id");
        let partition = |index| PartitionId { topic, index };
        let producer = |id, epoch| Producer { id, epoch };
        let ongoing = |index| State::Ongoing { partitions: [partition(index)].into(), since_ms: 0 };
        let committing = |marker| {
            let partitions = [partition(0)].into();
            State::Prepare(Prepared { outcome: Outcome::Commit, marker, epoch: 3, partitions })
        };
        let (live, hanging, rejected) = (Some(true), Some(false), None);
        for (current, state, expected) in [
            (producer(1, 3), ongoing(0), live),
            (producer(1, 3), ongoing(1), rejected),
            (producer(1, 3), State::Complete(Outcome::Commit), rejected),
            (producer(1, 2), ongoing(0), rejected),
            (producer(1, 4), committing(producer(1, 4)), rejected),
            (producer(2, 0), committing(producer(1, 4)), rejected),
            (producer(1, 4), State::Empty, hanging),
            (producer(1, 4), ongoing(0), hanging),
            (producer(2, 4), committing(producer(2, 4)), hanging),
        ] {
            let transaction = Transaction {
                producer: current,
                previous: None,
                timeout_ms: 1,
                changed_at_ms: 0,
                state,
            };
            let found = is_live(&transaction, producer(1, 3), partition(0)).ok();
            assert_eq!(found, expected, "{transaction:?}");
        }
    }
}
