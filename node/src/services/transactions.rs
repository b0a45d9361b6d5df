//! `TransactionService`: ends transactions, and shows them.

use super::Context;
use crate::access::Caller;
use crate::deadline;
use crate::transactions::{Transactions, unexpected};
use ottla_access::{Operation, Resource};
use ottla_coordinator::transactions::{End, Init, Producer, State, Transaction, TransactionalId};
use ottla_coordinator::{TransactionAnswer, TransactionCoordinator, TransactionRequest};
use ottla_proto::v1::transaction_service_server::TransactionService;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, PartitionId, TRANSACTIONS_TOPIC};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, timeout_at};
use tonic::{Request, Response, Status};

/// How long a transaction may take whose producer does not say, as in Kafka's clients.
const DEFAULT_TIMEOUT_MS: u32 = 60_000;

/// Well below the request timeouts of clients, so that a pause only delays their commits.
const MAX_PAUSE_MS: u32 = 5_000;

pub(crate) struct TransactionCalls {
    pub(crate) context: Context,
    pub(crate) transactions: Transactions,
}

/// A producer as it names itself. An epoch that cannot be is nobody's.
pub(crate) fn producer(named: Option<v1::ProducerIdentity>) -> Result<Producer, ApiError> {
    let missing = || ApiError::new(R::InvalidRequest, "the request names no producer");
    let v1::ProducerIdentity { producer_id: id, producer_epoch } = named.ok_or_else(missing)?;
    Ok(Producer { id, epoch: i16::try_from(producer_epoch).unwrap_or(-1) })
}

pub(crate) fn identity(producer: Producer) -> v1::ProducerIdentity {
    v1::ProducerIdentity { producer_id: producer.id, producer_epoch: producer.epoch.into() }
}

/// Refuses callers that may not write in the name of a transactional id.
pub(crate) fn check_write(caller: &Caller, id: &str) -> Result<(), ApiError> {
    caller.may(Operation::Write, Resource::transactional_id(id))
}

fn state(transaction: &Transaction) -> v1::TransactionState {
    let ended = |commit, committed, aborted| if commit { committed } else { aborted };
    match &transaction.state {
        State::Empty => v1::TransactionState::Empty,
        State::Ongoing { .. } => v1::TransactionState::Ongoing,
        State::Prepare(prepared) => ended(
            prepared.outcome.is_commit(),
            v1::TransactionState::PrepareCommit,
            v1::TransactionState::PrepareAbort,
        ),
        State::Complete(outcome) => ended(
            outcome.is_commit(),
            v1::TransactionState::CompleteCommit,
            v1::TransactionState::CompleteAbort,
        ),
    }
}

fn listed(id: &TransactionalId, transaction: &Transaction) -> v1::ListedTransaction {
    let since_ms = match transaction.state {
        State::Ongoing { since_ms, .. } => Some(since_ms),
        _ => None,
    };
    v1::ListedTransaction {
        transactional_id: id.to_string(),
        producer: Some(identity(transaction.producer)),
        state: state(transaction).into(),
        since_ms,
    }
}

/// The partitions that a transaction has written to, until they know its outcome.
pub(crate) fn partitions(transaction: &Transaction) -> BTreeSet<PartitionId> {
    match &transaction.state {
        State::Ongoing { partitions, .. } => partitions.clone(),
        State::Prepare(prepared) => prepared.partitions.clone(),
        State::Empty | State::Complete(_) => BTreeSet::new(),
    }
}

#[tonic::async_trait]
impl TransactionService for TransactionCalls {
    async fn init_transactions(
        &self,
        request: Request<v1::InitTransactionsRequest>,
    ) -> Result<Response<v1::InitTransactionsResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let caller = self.context.caller(&request);
        let v1::InitTransactionsRequest { transactional_id, timeout_ms, expected } =
            request.into_inner();
        check_write(&caller, &transactional_id)?;
        let timeout_ms = if timeout_ms == 0 { DEFAULT_TIMEOUT_MS } else { timeout_ms };
        let expected = expected.map(|expected| producer(Some(expected))).transpose()?;
        let request = TransactionRequest::Init(Init { timeout_ms, expected }, None);
        match self.transactions.fence(&transactional_id.into(), request, deadline).await? {
            TransactionAnswer::Producer(first) => Ok(Response::new(v1::InitTransactionsResponse {
                header: self.context.header(),
                producer: Some(identity(first)),
            })),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn end_transaction(
        &self,
        request: Request<v1::EndTransactionRequest>,
    ) -> Result<Response<v1::EndTransactionResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let caller = self.context.caller(&request);
        let v1::EndTransactionRequest { transactional_id, producer: named, commit } =
            request.into_inner();
        check_write(&caller, &transactional_id)?;
        let end = End { producer: producer(named)?, commit, bumps: true };
        let request = TransactionRequest::End(end, None);
        match self.transactions.ask(&transactional_id.into(), request, deadline).await? {
            TransactionAnswer::Producer(next) => Ok(Response::new(v1::EndTransactionResponse {
                header: self.context.header(),
                producer: Some(identity(next)),
            })),
            other => Err(unexpected(&other).into()),
        }
    }

    async fn list_transactions(
        &self,
        request: Request<v1::ListTransactionsRequest>,
    ) -> Result<Response<v1::ListTransactionsResponse>, Status> {
        let caller = self.context.caller(&request);
        let all = self.transactions.coordinator.list().await;
        let seen = all.iter().filter(|(id, _)| caller.sees(Resource::transactional_id(id)));
        let transactions = seen.map(|(id, transaction)| listed(id, transaction)).collect();
        let header = self.context.header();
        Ok(Response::new(v1::ListTransactionsResponse { header, transactions }))
    }

    async fn describe_transaction(
        &self,
        request: Request<v1::DescribeTransactionRequest>,
    ) -> Result<Response<v1::DescribeTransactionResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let id = Resource::transactional_id(&request.get_ref().transactional_id);
        self.context.caller(&request).may(Operation::Describe, id)?;
        let id: TransactionalId = request.into_inner().transactional_id.into();
        let answer = self.transactions.ask(&id, TransactionRequest::Get, deadline).await?;
        let TransactionAnswer::Transaction(found) = answer else {
            return Err(unexpected(&answer).into());
        };
        let image = self.context.metadata.image();
        let partitions = partitions(&found).into_iter().filter_map(|at| {
            let topic = image.topics.get(&at.topic)?.name.clone();
            Some(v1::TransactionPartition { topic, partition: at.index })
        });
        let place = TransactionCoordinator::partition_of(&image, &id);
        let leader = place.and_then(|place| image.partitions.get(&place)?.leader);
        Ok(Response::new(v1::DescribeTransactionResponse {
            header: self.context.header(),
            transaction: Some(listed(&id, &found)),
            timeout_ms: found.timeout_ms,
            partitions: partitions.collect(),
            coordinator_id: leader.map_or(0, |leader| leader.0),
        }))
    }

    async fn pause_commits(
        &self,
        request: Request<v1::PauseCommitsRequest>,
    ) -> Result<Response<v1::PauseCommitsResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        self.context.caller(&request).may(Operation::Alter, Resource::CLUSTER)?;
        let pause_ms = request.get_ref().pause_ms;
        if pause_ms > MAX_PAUSE_MS {
            let message = format!("a pause of {pause_ms} ms, expected at most {MAX_PAUSE_MS}");
            return Err(ApiError::new(R::InvalidRequest, message).into());
        }
        let until = Instant::now() + Duration::from_millis(pause_ms.into());
        let paused = timeout_at(deadline, self.transactions.coordinator.pause_commits(until));
        let late = |_| ApiError::new(R::RequestTimedOut, "a coordinator did not respond in time");
        let partitions = paused.await.map_err(late)?;
        let image = self.context.metadata.current_image(deadline).await?;
        let partition_count =
            image.topic_by_name(TRANSACTIONS_TOPIC).map_or(0, |topic| topic.partitions);
        let header = self.context.header();
        Ok(Response::new(v1::PauseCommitsResponse { header, partition_count, partitions }))
    }

    async fn abort_transaction(
        &self,
        request: Request<v1::AbortTransactionRequest>,
    ) -> Result<Response<v1::AbortTransactionResponse>, Status> {
        let deadline = deadline::of(request.metadata(), 0);
        let caller = self.context.caller(&request);
        caller.may(Operation::Alter, Resource::CLUSTER)?;
        let request = request.into_inner();
        let id: TransactionalId = request.transactional_id.as_str().into();
        let aborted = self.transactions.fence(&id, TransactionRequest::Abort, deadline).await;
        caller.audit(&format!("{request:?}"), &aborted);
        aborted?;
        Ok(Response::new(v1::AbortTransactionResponse { header: self.context.header() }))
    }
}
