//! Lists, describes, aborts and pauses transactions.

use crate::listing::list_partitions;
use crate::operation::{Call, Operation};
use crate::{Broker, Routing};
use ottla_access::Resource;
use ottla_coordinator::Coordinator as _;
use ottla_coordinator::Guard;
use ottla_coordinator::transaction::{
    Abort, Describe, State, Transaction, TransactionCoordinator, TransactionalId,
};
use ottla_metadata::image::Image;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, Leader, PartitionId, TRANSACTIONS_TOPIC};
use ottla_replication::leader_in;
use regex::{Regex, RegexBuilder};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};

/// Well below the request timeouts of clients, so that a pause only delays their commits.
const MAX_PAUSE_MS: u32 = 5_000;

/// Largest compiled pattern. Usual ones are hundreds of times smaller.
const MAX_PATTERN_BYTES: usize = 256 * 1024;

impl Operation for v1::ListTransactionsRequest {
    type Response = v1::ListTransactionsResponse;

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let (transactions, coverage) = ListTransactions { pattern: None }.execute(call).await?;
        Ok(v1::ListTransactionsResponse {
            header: call.broker.header(),
            transactions,
            coverage: Some(coverage),
        })
    }
}

/// Lists the transactional ids that this node coordinates and the caller may describe.
pub struct ListTransactions {
    /// A regular expression that the whole id must match.
    pub pattern: Option<String>,
}

impl Operation for ListTransactions {
    type Response = (Vec<v1::ListedTransaction>, v1::Coverage);

    async fn execute(self, call: Call<'_>) -> Result<Self::Response, ApiError> {
        let pattern = self.pattern.as_deref().map(compile).transpose()?;
        let (mut all, coverage) = list_local(call.broker, call.deadline).await?;
        all.retain(|one| {
            let id = &one.transactional_id;
            call.context.can_describe(Resource::transactional_id(id))
                && pattern.as_ref().is_none_or(|pattern| pattern.is_match(id))
        });
        Ok((all, coverage))
    }
}

fn compile(pattern: &str) -> Result<Regex, ApiError> {
    RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(MAX_PATTERN_BYTES)
        .build()
        .map_err(|error| ApiError::new(R::InvalidSubscription, format!("invalid pattern: {error}")))
}

/// Lists all transactional ids that this node coordinates, sorted.
pub(super) async fn list_local(
    broker: &Broker,
    deadline: Instant,
) -> Result<(Vec<v1::ListedTransaction>, v1::Coverage), ApiError> {
    let list = |id| broker.transactions.router.coordinator.list(id);
    let (lists, coverage) =
        list_partitions((&broker.metadata, broker.node_id), TRANSACTIONS_TOPIC, deadline, list)
            .await?;
    let mut all: Vec<_> = lists.iter().flatten().map(|(id, one)| listed(id, one)).collect();
    all.sort_unstable_by(|a, b| a.transactional_id.cmp(&b.transactional_id));
    Ok((all, coverage))
}

/// Returns the partitions of the transaction coordinators, with their leaders.
pub(super) fn coordinators(image: &Image) -> Vec<(PartitionId, Option<Leader>)> {
    let Some(topic) = image.topic_by_name(TRANSACTIONS_TOPIC) else { return Vec::new() };
    image.partitions_of(topic.id).map(|(id, _)| (id, leader_in(image, id))).collect()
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
        let (id, guard) = (self.transactional_id.into(), Guard::from_token(self.fencing_token));
        call.broker.transactions.fence(&id, Abort { guard }, guard, call.deadline).await?;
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
