//! A transactional producer, for both versions of the transaction protocol.

use super::client::{Client, Route, millis};
use super::ledger::Offsets;
use super::member::Generation;
use super::{OUTPUT, producer};
use ottla_commitlog::format::ProducerSequence;
use ottla_kafka::messages::*;
use std::collections::BTreeMap;
use std::time::Duration;

const INIT_PRODUCER_ID: i16 = 4;
const ADD_PARTITIONS_TO_TXN: i16 = 3;
const ADD_OFFSETS_TO_TXN: i16 = 3;

/// How often a TxnOffsetCommit gets no retry, while requests are held.
const GIVE_UP_PROBABILITY: f64 = 0.7;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Protocol {
    /// Java 3 and librdkafka: the client adds partitions, and keeps its epoch.
    V1,
    /// Java 4 (KIP-890): a write adds its partition, and EndTxn returns the next epoch.
    V2,
}

struct Versions {
    produce: i16,
    txn_offset_commit: i16,
    end_txn: i16,
}

impl Protocol {
    fn versions(self) -> Versions {
        match self {
            Self::V1 => Versions { produce: 10, txn_offset_commit: 3, end_txn: 3 },
            Self::V2 => Versions { produce: 13, txn_offset_commit: 5, end_txn: 5 },
        }
    }
}

/// Its transactional id is the name of its client.
pub(super) struct TransactionalProducer {
    pub(super) client: Client,
    pub(super) timeout: Duration,
    pub(super) protocol: Protocol,
    /// -1 until it is initialized, like the epoch.
    id: i64,
    epoch: i16,
    /// The next sequence number, by output partition.
    sequences: BTreeMap<i32, i32>,
    /// Whether the coordinator may know the current transaction.
    is_started: bool,
    /// Set at the start, and after a failed write under `V1` (KIP-360).
    needs_epoch: bool,
}

impl TransactionalProducer {
    pub(super) fn new(client: Client, protocol: Protocol, timeout: Duration) -> Self {
        let (sequences, is_started, needs_epoch) = (BTreeMap::new(), false, true);
        Self { client, timeout, protocol, id: -1, epoch: -1, sequences, is_started, needs_epoch }
    }

    /// Replaces the producer with a new instance, which fences it and aborts its transaction.
    pub(super) async fn restart(&mut self) -> anyhow::Result<()> {
        (self.id, self.epoch, self.is_started, self.needs_epoch) = (-1, -1, false, true);
        self.ensure_epoch().await
    }

    /// Sends InitProducerId, if the producer has no usable epoch.
    pub(super) async fn ensure_epoch(&mut self) -> anyhow::Result<()> {
        if !self.needs_epoch {
            return Ok(());
        }
        let request = InitProducerIdRequest {
            transactional_id: Some(self.client.name.clone()),
            transaction_timeout_ms: millis(self.timeout),
            producer_id: self.id,
            producer_epoch: self.epoch,
        };
        let init =
            self.client.call(Route::TransactionCoordinator, INIT_PRODUCER_ID, request).await?;
        self.set_epoch(init.producer_id, init.producer_epoch);
        Ok(())
    }

    fn set_epoch(&mut self, id: i64, epoch: i16) {
        (self.id, self.epoch, self.needs_epoch) = (id, epoch, false);
        self.sequences.clear();
    }

    /// Writes the transaction's batch for an output partition. Returns its base offset.
    pub(super) async fn send(&mut self, partition: i32, values: &[String]) -> anyhow::Result<u64> {
        // Stays set if a request below fails.
        self.needs_epoch = true;
        let name = self.client.name.clone();
        if self.protocol == Protocol::V1 {
            let request = AddPartitionsToTxnRequest {
                transactional_id: name.clone(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                topics: vec![TxnTopic { name: OUTPUT.to_owned(), partitions: vec![partition] }],
            };
            self.client.call(Route::TransactionCoordinator, ADD_PARTITIONS_TO_TXN, request).await?;
        }
        self.is_started = true;
        let next = self.sequences.entry(partition).or_default();
        let sequence = ProducerSequence { id: self.id, epoch: self.epoch, base_sequence: *next };
        *next += i32::try_from(values.len())?;
        let request = producer::request((OUTPUT, partition), Some(sequence), Some(name), values)?;
        let version = self.protocol.versions().produce;
        let response = self.client.call(Route::Leader(OUTPUT, partition), version, request).await?;
        self.needs_epoch = false;
        producer::base_offset(&response)
    }

    /// Returns `false` if the client gave up after a timeout, as librdkafka does. The transaction
    /// must then be aborted.
    pub(super) async fn send_offsets(
        &mut self,
        (group, generation): (&'static str, &Generation),
        (topic, offsets): (&str, &Offsets),
        metadata: &str,
    ) -> anyhow::Result<bool> {
        if self.protocol == Protocol::V1 {
            let request = AddOffsetsToTxnRequest {
                transactional_id: self.client.name.clone(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                group_id: group.to_owned(),
            };
            self.client.call(Route::TransactionCoordinator, ADD_OFFSETS_TO_TXN, request).await?;
        }
        self.is_started = true;
        let partitions = offsets.iter().map(|(&index, offset)| TxnOffsetCommitPartition {
            index,
            committed_offset: offset.cast_signed(),
            committed_metadata: Some(metadata.to_owned()),
            ..Default::default()
        });
        let topic = TxnOffsetCommitTopic {
            name: topic.to_owned(),
            partitions: partitions.collect(),
            ..Default::default()
        };
        let request = TxnOffsetCommitRequest {
            transactional_id: self.client.name.clone(),
            group_id: group.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id: generation.id,
            member_id: generation.member_id.clone(),
            group_instance_id: generation.instance_id.clone(),
            topics: vec![topic],
        };
        let version = self.protocol.versions().txn_offset_commit;
        let route = Route::GroupCoordinator(group);
        if self.client.context.holds_requests() && rand::random_bool(GIVE_UP_PROBABILITY) {
            return Ok(self.client.attempt(route, version, request).await?.is_some());
        }
        self.client.call(route, version, request).await.map(|_| true)
    }

    /// Commits or aborts.
    pub(super) async fn end(&mut self, committed: bool) -> anyhow::Result<()> {
        if self.is_started {
            let request = EndTxnRequest {
                transactional_id: self.client.name.clone(),
                producer_id: self.id,
                producer_epoch: self.epoch,
                committed,
            };
            let version = self.protocol.versions().end_txn;
            let ended = self.client.call(Route::TransactionCoordinator, version, request).await?;
            self.is_started = false;
            if self.protocol == Protocol::V2 {
                self.set_epoch(ended.producer_id, ended.producer_epoch);
            }
        }
        self.ensure_epoch().await
    }
}
