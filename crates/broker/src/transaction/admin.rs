//! Lists, describes, aborts and pauses transactions.

use crate::Routing;
use crate::operation::{Call, Operation};
use ottla_access::Resource;
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::transaction::{
    Abort, Describe, State, Transaction, TransactionCoordinator, TransactionalId,
};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, TRANSACTIONS_TOPIC};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Well below the request timeouts of clients, so that a pause only delays their commits.
const MAX_PAUSE_MS: u32 = 5_000;

impl Operation for v1::ListTransactionsRequest {
    type Response = v1::ListTransactionsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let all = call.broker.transactions.router.coordinator.list().await;
        let visible =
            all.iter().filter(|(id, _)| call.context.can_describe(Resource::transactional_id(id)));
        let transactions = visible.map(|(id, transaction)| listed(id, transaction)).collect();
        Ok(v1::ListTransactionsResponse { header: call.broker.header(), transactions })
    }
}

pub struct DescribeTransaction {
    pub id: TransactionalId,
    pub routing: Routing,
}

impl Operation for DescribeTransaction {
    type Response = v1::DescribeTransactionResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let found = call
            .broker
            .transactions
            .router
            .route(self.routing, &self.id, Describe, call.deadline)
            .await?;
        let catalog = call.broker.catalog();
        let partitions = match &found.state {
            State::Ongoing { partitions, .. } => partitions,
            State::Prepare(prepared) => &prepared.partitions,
            State::Empty | State::Complete(_) => &BTreeSet::new(),
        };
        let partitions = partitions.iter().filter_map(|id| {
            let topic = catalog.topic_by_id(id.topic)?.name.clone();
            let is_visible = call.context.can_see_topic(&topic);
            is_visible.then_some(v1::TransactionPartition { topic, partition: id.index })
        });
        let coordinator = TransactionCoordinator::partition_of(&catalog.0, &self.id);
        Ok(v1::DescribeTransactionResponse {
            header: call.broker.header(),
            transaction: Some(listed(&self.id, &found)),
            timeout_ms: found.timeout_ms,
            partitions: partitions.collect(),
            coordinator_id: coordinator
                .and_then(|id| catalog.leader(id))
                .map_or(0, |node| node.node_id.0),
        })
    }
}

impl Operation for v1::AbortTransactionRequest {
    type Response = v1::AbortTransactionResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        call.broker.transactions.fence(&self.transactional_id.into(), Abort, call.deadline).await?;
        Ok(v1::AbortTransactionResponse { header: call.broker.header() })
    }
}

impl Operation for v1::PauseCommitsRequest {
    type Response = v1::PauseCommitsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let Self { pause_ms } = self;
        if pause_ms > MAX_PAUSE_MS {
            let message = format!("the pause is {pause_ms} ms, expected at most {MAX_PAUSE_MS}");
            return Err(ApiError::invalid(message));
        }
        let until = Instant::now() + Duration::from_millis(pause_ms.into());
        let paused = timeout_at(
            call.deadline,
            call.broker.transactions.router.coordinator.pause_commits(until),
        );
        let late = |_| ApiError::new(R::RequestTimedOut, "a coordinator did not respond in time");
        let partitions = paused.await.map_err(late)?;
        let image = call.broker.metadata.current_image(call.deadline).await?;
        let partition_count =
            image.topic_by_name(TRANSACTIONS_TOPIC).map_or(0, |topic| topic.partitions);
        Ok(v1::PauseCommitsResponse { header: call.broker.header(), partition_count, partitions })
    }
}

fn state(transaction: &Transaction) -> v1::TransactionState {
    use v1::TransactionState as S;
    match &transaction.state {
        State::Empty => S::Empty,
        State::Ongoing { .. } => S::Ongoing,
        State::Prepare(prepared) if prepared.outcome.is_commit() => S::PrepareCommit,
        State::Prepare(_) => S::PrepareAbort,
        State::Complete(outcome) if outcome.is_commit() => S::CompleteCommit,
        State::Complete(_) => S::CompleteAbort,
    }
}

fn listed(id: &TransactionalId, transaction: &Transaction) -> v1::ListedTransaction {
    let since_ms = match transaction.state {
        State::Ongoing { since_ms, .. } => Some(since_ms),
        _ => None,
    };
    v1::ListedTransaction {
        transactional_id: id.to_string(),
        producer: Some(v1::ProducerIdentity {
            producer_id: transaction.producer.id,
            producer_epoch: transaction.producer.epoch.into(),
        }),
        state: state(transaction).into(),
        since_ms,
    }
}
