//! Transactions. Older clients add partitions before they write to them. Newer ones leave that to
//! the first write, and get a new epoch when a transaction ends (KIP-890).
//!
//! No request is forwarded: the client may have retried it elsewhere long ago, and it would take
//! effect in the next transaction.

use super::errors::{code, of_coordinator, of_group};
use super::{Handler, group_by_topic, group_name, int32, partition_index, unique};
use ottla_broker::group::classic::Member;
use ottla_broker::group::{AddOffsets, CommittedBy, Committer};
use ottla_broker::transaction::{
    AddPartitions, DescribeTransaction, End, EndTransaction, Init, InitTransactions,
    ListTransactions, Producer, TransactionRef,
};
use ottla_broker::{Routing, now_ms};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::v1::{self, ErrorReason, TransactionState};

/// From this version of Produce, the first batch adds its partition to the transaction.
pub(super) const PRODUCE_ADDS_PARTITION_VERSION: i16 = 12;

/// From this version of TxnOffsetCommit, the commit adds the offsets partition.
const COMMIT_ADDS_PARTITION_VERSION: i16 = 5;

/// From this version of EndTxn, ending a transaction bumps the producer's epoch.
const END_BUMPS_EPOCH_VERSION: i16 = 5;

impl Handler {
    pub(super) async fn init_producer_id(
        &self,
        request: InitProducerIdRequest,
    ) -> InitProducerIdResponse {
        match self.producer(request).await {
            Ok(Producer { id, epoch }) => InitProducerIdResponse {
                producer_id: id,
                producer_epoch: epoch,
                ..Default::default()
            },
            Err(error_code) => {
                InitProducerIdResponse { error_code, producer_epoch: -1, ..Default::default() }
            }
        }
    }

    async fn producer(&self, request: InitProducerIdRequest) -> Result<Producer, ErrorCode> {
        let InitProducerIdRequest { producer_id: id, producer_epoch: epoch, .. } = request;
        // The id and epoch must be set together, and an empty transactional id is invalid.
        let is_partial = (id < 0) != (epoch < 0);
        if is_partial || request.transactional_id.as_deref() == Some("") {
            return Err(ErrorCode::InvalidRequest);
        }
        let result = match request.transactional_id {
            None => self
                .call(v1::InitProducerIdRequest {})
                .await
                .map(|new| Producer { id: new.producer_id, epoch: 0 }),
            Some(name) => {
                let timeout_ms = u32::try_from(request.transaction_timeout_ms).unwrap_or_default();
                let init =
                    Init { timeout_ms, expected: (id >= 0).then_some(Producer { id, epoch }) };
                let (id, routing) = (name.into(), Routing::Local);
                self.call(InitTransactions { id, init, fencing_token: None, routing }).await
            }
        };
        result.map_err(|error| of_coordinator(&error))
    }

    pub(super) async fn add_partitions(
        &self,
        request: AddPartitionsToTxnRequest,
    ) -> AddPartitionsToTxnResponse {
        let partitions = request.topics.iter().flat_map(|topic| {
            topic.partitions.iter().map(|index| (topic.name.clone(), partition_index(*index)))
        });
        let add = AddPartitions {
            id: request.transactional_id.into(),
            producer: Producer { id: request.producer_id, epoch: request.producer_epoch },
            partitions: partitions.collect(),
        };
        // The code of the partitions without an error of their own.
        let (errors, others) = match self.call(add).await {
            Ok(errors) if errors.iter().any(Option::is_some) => {
                (errors, ErrorCode::OperationNotAttempted)
            }
            Ok(errors) => (errors, ErrorCode::None),
            Err(error) => (Vec::new(), of_coordinator(&error)),
        };
        let mut errors = errors.into_iter();
        let mut result = |partition_index| AddedPartition {
            partition_index,
            partition_error_code: errors.next().flatten().map_or(others, |error| code(&error)),
        };
        let topic = |TxnTopic { name, partitions }| AddedTopic {
            name,
            results_by_partition: partitions.into_iter().map(&mut result).collect(),
        };
        AddPartitionsToTxnResponse {
            throttle_time_ms: 0,
            results_by_topic: request.topics.into_iter().map(topic).collect(),
        }
    }

    pub(super) async fn add_offsets(
        &self,
        request: AddOffsetsToTxnRequest,
    ) -> AddOffsetsToTxnResponse {
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let add = AddOffsets {
            id: request.transactional_id.into(),
            producer,
            group: group_name(&request.group_id),
        };
        let error_code =
            self.call(add).await.err().map_or(ErrorCode::None, |error| of_group(&error.into()));
        AddOffsetsToTxnResponse { throttle_time_ms: 0, error_code }
    }

    pub(super) async fn commit_in_transaction(
        &self,
        request: TxnOffsetCommitRequest,
    ) -> TxnOffsetCommitResponse {
        let (id, instance_id, generation) =
            (request.member_id, request.group_instance_id, request.generation_id);
        let committer = match id.is_empty() && generation < 0 {
            true => CommittedBy::Consumer(Committer::Producer),
            false => CommittedBy::Member(Member { id, instance_id, generation }),
        };
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let transaction = TransactionRef {
            id: request.transactional_id.into(),
            adds_partition: self.version >= COMMIT_ADDS_PARTITION_VERSION,
        };
        let topics = request.topics.into_iter().map(|topic| {
            let partitions = topic.partitions.into_iter().map(|one| OffsetCommitPartition {
                index: one.index,
                committed_offset: one.committed_offset,
                committed_leader_epoch: one.committed_leader_epoch,
                committed_metadata: one.committed_metadata,
                ..Default::default()
            });
            OffsetCommitTopic {
                name: topic.name,
                topic_id: topic.topic_id,
                partitions: partitions.collect(),
            }
        });
        let topics = self
            .commit::<TxnOffsetCommitRequest>(
                request.group_id,
                committer,
                Some((producer, transaction)),
                0,
                topics.collect(),
            )
            .await;
        let topic = |CommittedTopic { name, topic_id, partitions }| TxnCommittedTopic {
            name,
            topic_id,
            partitions,
        };
        TxnOffsetCommitResponse {
            throttle_time_ms: 0,
            topics: topics.into_iter().map(topic).collect(),
        }
    }

    pub(super) async fn end_transaction(&self, request: EndTxnRequest) -> EndTxnResponse {
        let (id, bumps) =
            (request.transactional_id.into(), self.version >= END_BUMPS_EPOCH_VERSION);
        let producer = Producer { id: request.producer_id, epoch: request.producer_epoch };
        let end = Ok(End { producer, commit: request.committed, bumps });
        let error_code = match self.call(EndTransaction { id, end, routing: Routing::Local }).await
        {
            Ok(Producer { id, epoch }) => {
                return EndTxnResponse {
                    producer_id: id,
                    producer_epoch: epoch,
                    ..Default::default()
                };
            }
            // To Kafka this is a retry of the timeout's abort, with the wrong outcome (KIP-890).
            Err(error) if bumps && error.reason == ErrorReason::TransactionTimedOut => {
                ErrorCode::InvalidTxnState
            }
            Err(error) => of_coordinator(&error),
        };
        EndTxnResponse { error_code, ..Default::default() }
    }

    pub(super) async fn describe_transactions(
        &self,
        request: DescribeTransactionsRequest,
    ) -> DescribeTransactionsResponse {
        let mut transaction_states = Vec::new();
        for id in unique(request.transactional_ids) {
            let describe = DescribeTransaction { id: id.as_str().into(), routing: Routing::Local };
            transaction_states.push(match self.call(describe).await {
                Ok(found) => described(found),
                Err(error) => DescribedTransaction {
                    error_code: of_coordinator(&error),
                    transactional_id: id,
                    ..Default::default()
                },
            });
        }
        DescribeTransactionsResponse { throttle_time_ms: 0, transaction_states }
    }

    pub(super) async fn list_transactions(
        &self,
        request: ListTransactionsRequest,
    ) -> ListTransactionsResponse {
        let ListTransactionsRequest {
            state_filters: states,
            producer_id_filters: producers,
            duration_filter,
            transactional_id_pattern,
        } = request;
        let pattern = transactional_id_pattern.filter(|pattern| !pattern.is_empty());
        let all = match self.call(ListTransactions { pattern }).await {
            Ok((all, _)) => all,
            Err(error) => {
                return ListTransactionsResponse {
                    error_code: of_coordinator(&error),
                    ..Default::default()
                };
            }
        };
        let is_old = |since_ms: u64| now_ms().saturating_sub_unsigned(since_ms) > duration_filter;
        let old =
            all.into_iter().filter(|one| duration_filter < 0 || one.since_ms.is_some_and(is_old));
        let listed = old.map(|one| ListedTransaction {
            transaction_state: state(one.state()).to_owned(),
            producer_id: one.producer.unwrap_or_default().producer_id,
            transactional_id: one.transactional_id,
        });
        let matching = listed.filter(|one| {
            (states.is_empty() || states.contains(&one.transaction_state))
                && (producers.is_empty() || producers.contains(&one.producer_id))
        });
        let unknown = states.iter().filter(|name| STATES.iter().all(|(_, known)| known != name));
        ListTransactionsResponse {
            transaction_states: matching.collect(),
            unknown_state_filters: unknown.cloned().collect(),
            ..Default::default()
        }
    }
}

/// Kafka's names of the states.
const STATES: [(TransactionState, &str); 6] = [
    (TransactionState::Empty, "Empty"),
    (TransactionState::Ongoing, "Ongoing"),
    (TransactionState::PrepareCommit, "PrepareCommit"),
    (TransactionState::PrepareAbort, "PrepareAbort"),
    (TransactionState::CompleteCommit, "CompleteCommit"),
    (TransactionState::CompleteAbort, "CompleteAbort"),
];

fn state(state: TransactionState) -> &'static str {
    STATES.iter().find(|(known, _)| *known == state).map_or("Unknown", |(_, name)| name)
}

fn described(found: v1::DescribeTransactionResponse) -> DescribedTransaction {
    let transaction = found.transaction.unwrap_or_default();
    let producer = transaction.producer.unwrap_or_default();
    let topics =
        group_by_topic(found.partitions.into_iter().map(|one| (one.topic, int32(one.partition))));
    DescribedTransaction {
        error_code: ErrorCode::None,
        transaction_state: state(transaction.state()).to_owned(),
        transactional_id: transaction.transactional_id,
        transaction_timeout_ms: int32(found.timeout_ms),
        transaction_start_time_ms: transaction
            .since_ms
            .and_then(|ms| i64::try_from(ms).ok())
            .unwrap_or(-1),
        producer_id: producer.producer_id,
        producer_epoch: i16::try_from(producer.producer_epoch).unwrap_or(-1),
        topics: topics.map(|(name, partitions)| TxnTopic { name, partitions }).collect(),
    }
}
