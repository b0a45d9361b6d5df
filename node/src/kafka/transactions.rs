//! Transactions. Kafka's older clients add partitions before they write to them; newer ones leave
//! that to the first write, and learn their next epoch when a transaction ends (KIP-890).

use super::committed::commit;
use super::errors::{code, of_coordinator, refused};
use super::{Call, Kafka, WITHIN};
use crate::internal_topics;
use crate::services::check_write;
use crate::transactions::Membership;
use ottla_access::{Operation, Resource, ResourceKind};
use ottla_coordinator::classic::Member;
use ottla_coordinator::groups::{Committer, GroupId};
use ottla_coordinator::transactions::{
    End, Init, Outcome, Producer, State, Transaction, TransactionalId,
};
use ottla_coordinator::{
    CommittedBy, Refusal, Request, TransactionAnswer, TransactionCoordinator, TransactionRequest,
};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{PartitionId, TRANSACTIONS_TOPIC};
use std::collections::{BTreeMap, BTreeSet};
use std::time::{SystemTime, UNIX_EPOCH};
use tokio::time::Instant;

/// From this version of Produce on the first batch adds its partition to the transaction.
pub(super) const PRODUCE_ADDS: i16 = 12;

/// The same for the commit of offsets.
const COMMIT_ADDS: i16 = 5;

/// From this version on the end of a transaction gives the producer its next epoch.
const END_BUMPS: i16 = 5;

impl Kafka {
    /// Decides a request on this node, once, or rejects it. It is never forwarded: the client may
    /// have retried it elsewhere long ago, and it would take effect in the next transaction.
    async fn coordinate(
        &self,
        id: &str,
        request: TransactionRequest,
    ) -> Result<TransactionAnswer, ErrorCode> {
        let deadline = Instant::now() + WITHIN;
        let topic = internal_topics::existing(&self.context.metadata, TRANSACTIONS_TOPIC, deadline);
        topic.await.map_err(|error| of_coordinator(&error))?;
        let bumps = matches!(request, TransactionRequest::End(End { bumps: true, .. }, _));
        let answer = self.transactions.ask_here(&id.into(), request, deadline).await;
        answer.map_err(|error| match error.reason {
            // To Kafka this is a retry of the timeout's abort, with the wrong outcome (KIP-890).
            ErrorReason::TransactionTimedOut if bumps => ErrorCode::InvalidTxnState,
            _ => of_coordinator(&error),
        })
    }

    /// The partition whose leader coordinates a transactional id.
    pub(super) async fn place_of_transactions(
        &self,
        call: &Call,
        id: &str,
    ) -> Result<PartitionId, ErrorCode> {
        let allowed = call.caller.may(Operation::Describe, Resource::transactional_id(id));
        allowed.map_err(|error| code(&error))?;
        let deadline = Instant::now() + WITHIN;
        let metadata = &self.context.metadata;
        let image = internal_topics::existing(metadata, TRANSACTIONS_TOPIC, deadline).await;
        let image = image.map_err(|error| of_coordinator(&error))?;
        let place = TransactionCoordinator::partition_of(&image, id);
        place.ok_or(ErrorCode::CoordinatorNotAvailable)
    }

    pub(super) async fn init_producer_id(
        &self,
        call: &Call,
        request: InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        match self.producer(call, request).await {
            Ok(Producer { id, epoch }) => InitProducerIdResponse {
                producer_id: id,
                producer_epoch: epoch,
                ..Default::default()
            },
            Err(error_code) => InitProducerIdResponse { error_code, ..Default::default() },
        }
    }

    async fn producer(
        &self,
        call: &Call,
        request: InitProducerIdRequest,
    ) -> Result<Producer, ErrorCode> {
        let InitProducerIdRequest { producer_id: id, producer_epoch: epoch, .. } = request;
        // An id and its epoch go together, and an empty name is none.
        let is_half = (id < 0) != (epoch < 0);
        if is_half || request.transactional_id.as_deref() == Some("") {
            return Err(ErrorCode::InvalidRequest);
        }
        let Some(name) = request.transactional_id else {
            let allowed = call.caller.may_with_any(Operation::Write, ResourceKind::Topic);
            allowed.map_err(|error| code(&error))?;
            let id = self.transactions.ids.next(Instant::now() + WITHIN).await;
            let id = id.map_err(|error| of_coordinator(&error))?;
            return Ok(Producer { id, epoch: 0 });
        };
        check_write(&call.caller, &name).map_err(|error| code(&error))?;
        let timeout_ms = u32::try_from(request.transaction_timeout_ms).unwrap_or_default();
        let expected = (id >= 0).then_some(Producer { id, epoch });
        let init = TransactionRequest::Init(Init { timeout_ms, expected }, None);
        match self.coordinate(&name, init).await? {
            TransactionAnswer::Producer(producer) => Ok(producer),
            _ => Err(ErrorCode::UnknownServerError),
        }
    }

    pub(super) async fn add_partitions(
        &self,
        call: &Call,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        let image = self.image();
        let may_write = |topic: &str| {
            let allowed = call.caller.may(Operation::Write, Resource::topic(topic));
            allowed.map_err(|error| code(&error))
        };
        let mut places = BTreeSet::new();
        let mut outcomes = BTreeMap::new();
        for topic in &request.topics {
            let allowed = may_write(&topic.name);
            for index in &topic.partitions {
                let place = super::committed::place(&image, &topic.name, *index);
                let place = place.ok_or(ErrorCode::UnknownTopicOrPartition);
                let outcome = allowed.and(place).map(|place| places.insert(place));
                outcomes.insert((topic.name.clone(), *index), outcome.err());
            }
        }
        let allowed = check_write(&call.caller, &request.transactional_id);
        let all = if let Err(error) = allowed {
            Some(code(&error))
        } else if outcomes.values().any(Option::is_some) {
            // All of them, or none.
            None
        } else {
            let Producer { id, epoch } = producer(request.producer_id, request.producer_epoch);
            let add = TransactionRequest::Add(Producer { id, epoch }, places);
            let added = self.coordinate(&request.transactional_id, add).await;
            Some(added.err().unwrap_or_default())
        };
        let outcome = |name: &String, index: i32| {
            let own = outcomes.get(&(name.clone(), index)).copied().flatten();
            all.or(own).unwrap_or(ErrorCode::OperationNotAttempted)
        };
        let topic = |TxnTopic { name, partitions }| {
            let result = |index| AddedPartition {
                partition_index: index,
                partition_error_code: outcome(&name, index),
            };
            let results_by_partition = partitions.into_iter().map(result).collect();
            AddedTopic { results_by_partition, name }
        };
        let results_by_topic = request.topics.into_iter().map(topic).collect();
        AddPartitionsToTxnResponse { throttle_time_ms: 0, results_by_topic }
    }

    /// Adds the partition in which a group keeps its offsets.
    pub(super) async fn add_offsets(
        &self,
        call: &Call,
        request: AddOffsetsToTxnRequest,
    ) -> AddOffsetsToTxnResponse {
        let added = async {
            check_write(&call.caller, &request.transactional_id).map_err(|error| code(&error))?;
            let group = Resource::group(&request.group_id);
            call.caller.may(Operation::Read, group).map_err(|error| code(&error))?;
            let place = self.groups.place(&request.group_id, Instant::now() + WITHIN).await;
            let places = BTreeSet::from([place.map_err(|error| refused(&Refusal::Node(error)))?]);
            let producer = producer(request.producer_id, request.producer_epoch);
            let add = TransactionRequest::Add(producer, places);
            self.coordinate(&request.transactional_id, add).await
        };
        let error_code = added.await.err().unwrap_or_default();
        AddOffsetsToTxnResponse { throttle_time_ms: 0, error_code }
    }

    pub(super) async fn commit_in_transaction(
        &self,
        call: &Call,
        request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let image = self.image();
        let mut commits = Vec::new();
        let mut topics = Vec::new();
        for topic in request.topics {
            let allowed = call.caller.may(Operation::Read, Resource::topic(&topic.name));
            let allowed = allowed.map_err(|error| code(&error));
            let mut partitions = Vec::new();
            for asked in topic.partitions {
                let index = asked.index;
                let asked = OffsetCommitPartition {
                    index,
                    committed_offset: asked.committed_offset,
                    committed_leader_epoch: asked.committed_leader_epoch,
                    committed_metadata: asked.committed_metadata,
                };
                let commit = allowed.and_then(|()| commit(&image, &topic.name, asked));
                let error_code = commit.as_ref().err().copied().unwrap_or_default();
                commits.extend(commit);
                partitions.push(TxnCommittedPartition { index, error_code });
            }
            topics.push(TxnCommittedTopic { name: topic.name, partitions });
        }
        let group = GroupId::from(request.group_id.as_str());
        let (id, generation) = (request.member_id, request.generation_id);
        let by = if id.is_empty() && generation < 0 {
            CommittedBy::Consumer(Committer::Producer)
        } else {
            let instance_id = request.group_instance_id;
            CommittedBy::Member(Member { id, instance_id, generation })
        };
        let committed = async {
            check_write(&call.caller, &request.transactional_id)?;
            let deadline = Instant::now() + WITHIN;
            let place = self.groups.place(&group, deadline).await?;
            self.groups.coordinator.check(&group)?;
            let adds = call.version >= COMMIT_ADDS;
            let of = Membership { id: request.transactional_id.into(), adds };
            let of = (producer(request.producer_id, request.producer_epoch), of);
            let place = (place, &group);
            let commit = self.groups.in_transaction(place, by, of, commits, deadline).await?;
            let right = (call, Operation::Read);
            self.ask(right, &group, Request::CommitIn(commit), WITHIN).await.map(drop)
        };
        if let Err(error) = committed.await {
            let error_code = refused(&error);
            for partition in topics.iter_mut().flat_map(|topic| &mut topic.partitions) {
                partition.error_code = error_code;
            }
        }
        TxnOffsetCommitResponse { throttle_time_ms: 0, topics }
    }

    pub(super) async fn end_transaction(
        &self,
        call: &Call,
        request: EndTxnRequest,
    ) -> EndTxnResponse {
        let failed = |error_code| EndTxnResponse { error_code, ..Default::default() };
        if let Err(error) = check_write(&call.caller, &request.transactional_id) {
            return failed(code(&error));
        }
        let producer = producer(request.producer_id, request.producer_epoch);
        let end = End { producer, commit: request.committed, bumps: call.version >= END_BUMPS };
        let end = TransactionRequest::End(end, None);
        match self.coordinate(&request.transactional_id, end).await {
            Ok(TransactionAnswer::Producer(Producer { id, epoch })) => {
                EndTxnResponse { producer_id: id, producer_epoch: epoch, ..Default::default() }
            }
            Ok(_) => failed(ErrorCode::UnknownServerError),
            Err(error_code) => failed(error_code),
        }
    }

    pub(super) async fn describe_transactions(
        &self,
        call: &Call,
        request: DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let mut transaction_states = Vec::new();
        for id in super::once(request.transactional_ids) {
            let allowed = call.caller.may(Operation::Describe, Resource::transactional_id(&id));
            let found = match allowed.map_err(|error| code(&error)) {
                Ok(()) => self.coordinate(&id, TransactionRequest::Get).await,
                Err(error_code) => Err(error_code),
            };
            transaction_states.push(match found {
                Ok(TransactionAnswer::Transaction(found)) => described(&self.image(), id, &found),
                found => DescribedTransaction {
                    error_code: found.err().unwrap_or(ErrorCode::UnknownServerError),
                    transactional_id: id,
                    ..Default::default()
                },
            });
        }
        DescribeTransactionsResponse { throttle_time_ms: 0, transaction_states }
    }

    pub(super) async fn list_transactions(
        &self,
        call: &Call,
        request: ListTransactionsRequest,
    ) -> ListTransactionsResponse {
        let ListTransactionsRequest { state_filters, producer_id_filters, duration_filter } =
            request;
        let (known, unknown_state_filters): (Vec<_>, Vec<_>) =
            state_filters.into_iter().partition(|name| STATES.contains(&name.as_str()));
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default().as_millis();
        let is_old = |transaction: &Transaction| match (duration_filter, &transaction.state) {
            (..0, _) => true,
            (least, State::Ongoing { since_ms, .. }) => {
                now.saturating_sub(u128::from(*since_ms)) > u128::from(least.unsigned_abs())
            }
            _ => false,
        };
        let is_wanted = |id: &TransactionalId, transaction: &Transaction| {
            (known.is_empty() || known.iter().any(|name| name == state(transaction)))
                && (producer_id_filters.is_empty()
                    || producer_id_filters.contains(&transaction.producer.id))
                && is_old(transaction)
                && call.caller.sees(Resource::transactional_id(id))
        };
        let all = self.transactions.coordinator.list().await;
        let all = all.into_iter().filter(|(id, transaction)| is_wanted(id, transaction));
        // A state that nobody knows has no transactions.
        let is_empty = known.is_empty() && !unknown_state_filters.is_empty();
        let all = all.filter(|_| !is_empty).map(|(id, transaction)| ListedTransaction {
            transactional_id: id.to_string(),
            producer_id: transaction.producer.id,
            transaction_state: state(&transaction).to_owned(),
        });
        let transaction_states = all.collect();
        ListTransactionsResponse { transaction_states, unknown_state_filters, ..Default::default() }
    }
}

fn producer(id: i64, epoch: i16) -> Producer {
    Producer { id, epoch }
}

/// Kafka's names.
const STATES: [&str; 6] =
    ["Empty", "Ongoing", "PrepareCommit", "PrepareAbort", "CompleteCommit", "CompleteAbort"];

fn state(transaction: &Transaction) -> &'static str {
    let [empty, ongoing, prepare_commit, prepare_abort, complete_commit, complete_abort] = STATES;
    match &transaction.state {
        State::Empty => empty,
        State::Ongoing { .. } => ongoing,
        State::Prepare(prepared) if prepared.outcome.is_commit() => prepare_commit,
        State::Prepare(_) => prepare_abort,
        State::Complete(Outcome::Commit) => complete_commit,
        State::Complete(Outcome::Abort | Outcome::Timeout) => complete_abort,
    }
}

fn described(image: &Image, id: String, found: &Transaction) -> DescribedTransaction {
    let partitions = crate::services::partitions_of(found);
    let topics = super::groups::by_topic(image, partitions.iter());
    let topic = |(name, partitions)| TxnTopic { name, partitions };
    DescribedTransaction {
        error_code: ErrorCode::None,
        transactional_id: id,
        transaction_state: state(found).to_owned(),
        transaction_timeout_ms: i32::try_from(found.timeout_ms).unwrap_or(i32::MAX),
        transaction_start_time_ms: match found.state {
            State::Ongoing { since_ms, .. } => i64::try_from(since_ms).unwrap_or(-1),
            _ => -1,
        },
        producer_id: found.producer.id,
        producer_epoch: found.producer.epoch,
        topics: topics.into_iter().map(topic).collect(),
    }
}
