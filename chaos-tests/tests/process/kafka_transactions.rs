//! Transactions of Kafka clients that keep their producer epoch, with requests that arrive late.

use crate::kafka_calls::{TOPIC, call, connect};
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, PATIENCE, wait_until};
use ottla_chaos::transfers;
use ottla_client::{Client, ClientOptions, HostPort, IsolationLevel};
use ottla_commitlog::format::{BatchOptions, NewRecord, ProducerSequence, encode_batch};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, encode_request};
use ottla_proto::v1;
use std::time::Duration;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::time::timeout;

pub(crate) const ID: &str = "ann";

pub(crate) struct Producer {
    pub(crate) cluster: Cluster,
    /// The nodes that are not frozen.
    nodes: Vec<u64>,
    pub(crate) id: i64,
    pub(crate) epoch: i16,
    sequence: i32,
}

pub(crate) fn init_request(transaction_timeout_ms: i32) -> InitProducerIdRequest {
    let transactional_id = Some(ID.to_owned());
    InitProducerIdRequest { transactional_id, transaction_timeout_ms, ..Default::default() }
}

fn produce_code(response: &ProduceResponse) -> ErrorCode {
    response.topics[0].partitions[0].error_code
}

pub(crate) fn commit_code(response: &TxnOffsetCommitResponse) -> ErrorCode {
    response.topics[0].partitions[0].error_code
}

impl Producer {
    pub(crate) fn new(cluster: Cluster, nodes: u64) -> Self {
        Self { cluster, nodes: (1..=nodes).collect(), id: -1, epoch: -1, sequence: 0 }
    }

    pub(crate) async fn start(nodes: u64) -> anyhow::Result<Self> {
        let cluster = Cluster::start_with(nodes, KAFKA_LISTEN).await?;
        cluster.create_topic(TOPIC, 1, &[]).await?;
        let mut producer = Self::new(cluster, nodes);
        producer.init(600_000).await?;
        Ok(producer)
    }

    fn live(&self) -> (&Cluster, &[u64]) {
        (&self.cluster, &self.nodes)
    }

    async fn init(&mut self, timeout_ms: i32) -> anyhow::Result<()> {
        let (init, _) = call(self.live(), 4, &init_request(timeout_ms), |r| r.error_code).await?;
        ensure!(init.error_code == ErrorCode::None, "{init:?}");
        (self.id, self.epoch, self.sequence) = (init.producer_id, init.producer_epoch, 0);
        Ok(())
    }

    pub(crate) fn add_partition_request(&self) -> AddPartitionsToTxnRequest {
        AddPartitionsToTxnRequest {
            transactional_id: ID.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            topics: vec![TxnTopic { name: TOPIC.to_owned(), partitions: vec![0] }],
        }
    }

    async fn add_partition(&self) -> anyhow::Result<()> {
        let request = self.add_partition_request();
        let code = |response: &AddPartitionsToTxnResponse| {
            response.results_by_topic[0].results_by_partition[0].partition_error_code
        };
        let (added, _) = call(self.live(), 3, &request, code).await?;
        ensure!(code(&added) == ErrorCode::None, "{added:?}");
        Ok(())
    }

    fn produce_request(&mut self, value: &'static str) -> anyhow::Result<ProduceRequest> {
        let Self { id, epoch, sequence: base_sequence, .. } = *self;
        self.sequence += 1;
        let producer = Some(ProducerSequence { id, epoch, base_sequence });
        let options = BatchOptions { producer, transactional: true, ..Default::default() };
        let record = NewRecord { value: Some(value.into()), ..Default::default() };
        let records = Some(encode_batch(&[record], &options)?.freeze());
        let partitions = vec![ProducePartition { index: 0, records }];
        Ok(ProduceRequest {
            transactional_id: Some(ID.to_owned()),
            acks: -1,
            timeout_ms: 20_000,
            topics: vec![ProduceTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }],
        })
    }

    pub(crate) async fn send(&mut self, value: &'static str) -> anyhow::Result<()> {
        self.add_partition().await?;
        let request = self.produce_request(value)?;
        let (written, _) = call(self.live(), 9, &request, produce_code).await?;
        ensure!(produce_code(&written) == ErrorCode::None, "{written:?}");
        Ok(())
    }

    pub(crate) fn commit_request(&self, committed_offset: i64) -> TxnOffsetCommitRequest {
        let partitions = vec![TxnOffsetCommitPartition { committed_offset, ..Default::default() }];
        TxnOffsetCommitRequest {
            transactional_id: ID.to_owned(),
            group_id: ID.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            generation_id: -1,
            topics: vec![TxnOffsetCommitTopic {
                name: TOPIC.to_owned(),
                partitions,
                ..Default::default()
            }],
            ..Default::default()
        }
    }

    pub(crate) fn add_offsets_request(&self) -> AddOffsetsToTxnRequest {
        AddOffsetsToTxnRequest {
            transactional_id: ID.to_owned(),
            producer_id: self.id,
            producer_epoch: self.epoch,
            group_id: ID.to_owned(),
        }
    }

    pub(crate) async fn add_offsets(&self) -> anyhow::Result<()> {
        let (added, _) =
            call(self.live(), 3, &self.add_offsets_request(), |r| r.error_code).await?;
        ensure!(added.error_code == ErrorCode::None, "{added:?}");
        Ok(())
    }

    pub(crate) async fn send_offset(&self, offset: i64) -> anyhow::Result<()> {
        self.add_offsets().await?;
        let (sent, _) = call(self.live(), 3, &self.commit_request(offset), commit_code).await?;
        ensure!(commit_code(&sent) == ErrorCode::None, "{sent:?}");
        Ok(())
    }

    pub(crate) fn end_request(&self, committed: bool) -> EndTxnRequest {
        let (producer_id, producer_epoch) = (self.id, self.epoch);
        EndTxnRequest { transactional_id: ID.to_owned(), producer_id, producer_epoch, committed }
    }

    pub(crate) async fn end(&self, version: i16, commit: bool) -> anyhow::Result<ErrorCode> {
        let request = self.end_request(commit);
        Ok(call(self.live(), version, &request, |r| r.error_code).await?.0.error_code)
    }

    async fn coordinator(&self) -> anyhow::Result<u64> {
        let find = FindCoordinatorRequest { key: ID.to_owned(), key_type: 1, ..Default::default() };
        Ok(call(self.live(), 3, &find, |r| r.error_code).await?.0.node_id.try_into()?)
    }

    fn freeze(&mut self, node: u64) -> anyhow::Result<()> {
        self.nodes.retain(|live| *live != node);
        self.cluster.node(node).pause()
    }

    fn thaw(&mut self, node: u64) -> anyhow::Result<()> {
        self.nodes.push(node);
        self.cluster.node(node).resume()
    }

    async fn committed(&self) -> anyhow::Result<Vec<String>> {
        let nodes = HostPort::parse_list(&self.cluster.bootstrap().join(","))?;
        let client = Client::connect(&nodes, ClientOptions::default()).await?;
        let values = transfers::values(&client, TOPIC, 0, IsolationLevel::ReadCommitted);
        let values = timeout(PATIENCE, values).await.context("a transaction hangs")?;
        Ok(values?.into_values().collect())
    }
}

#[tokio::test]
async fn requests_that_waited_in_a_frozen_coordinator_are_rejected() -> anyhow::Result<()> {
    let mut producer = Producer::start(3).await?;
    producer.send("first").await?;
    let frozen = producer.coordinator().await?;
    let mut stale = connect(&producer.cluster, frozen).await?;
    producer.freeze(frozen)?;
    stale.send(3, &producer.end_request(true)).await?;
    stale.send(4, &init_request(60_000)).await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    producer.send("debit").await?;
    producer.thaw(frozen)?;
    assert_ne!(stale.answer::<EndTxnRequest>(3).await?.error_code, ErrorCode::None);
    assert_ne!(stale.answer::<InitProducerIdRequest>(4).await?.error_code, ErrorCode::None);
    producer.send("credit").await?;
    assert_eq!(producer.end(3, false).await?, ErrorCode::None);
    assert_eq!(producer.committed().await?, ["first"]);
    Ok(())
}

/// The frozen node is still the coordinator afterwards.
#[tokio::test]
async fn a_request_on_a_closed_connection_is_dropped() -> anyhow::Result<()> {
    let mut producer = Producer::start(1).await?;
    producer.send("debit").await?;
    let address = producer.cluster.node(1).kafka_address();
    let mut stale = tokio::net::TcpStream::connect(address).await?;
    producer.freeze(1)?;
    stale.write_all(&encode_request(1, 3, &producer.end_request(false))).await?;
    stale.shutdown().await?;
    producer.thaw(1)?;
    assert_eq!(stale.read_to_end(&mut Vec::new()).await?, 0);
    producer.send("credit").await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    assert_eq!(producer.committed().await?, ["debit", "credit"]);
    Ok(())
}

/// The network delivers a request late, and the close of its connection later still.
#[tokio::test]
async fn a_late_end_on_an_open_connection_is_rejected() -> anyhow::Result<()> {
    let mut producer = Producer::start(1).await?;
    producer.send("first").await?;
    let stale = connect(&producer.cluster, 1).await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    producer.send("debit").await?;
    assert!(stale.gets_hung_up_on(&encode_request(1, 3, &producer.end_request(true))).await?);
    producer.send("credit").await?;
    assert_eq!(producer.end(3, false).await?, ErrorCode::None);
    assert_eq!(producer.committed().await?, ["first"]);
    Ok(())
}

#[tokio::test]
async fn a_late_init_on_an_open_connection_fences_nobody() -> anyhow::Result<()> {
    let cluster = Cluster::start_with(1, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let mut producer = Producer::new(cluster, 1);
    // The first `stale` is older than the coordinator, and the second only than the producer.
    for value in ["new id", "known id"] {
        let stale = connect(&producer.cluster, 1).await?;
        producer.init(600_000).await?;
        assert!(stale.gets_hung_up_on(&encode_request(1, 4, &init_request(600_000))).await?);
        producer.send(value).await?;
        assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    }
    let mut busy = connect(&producer.cluster, 1).await?;
    busy.ask(3, &producer.add_partition_request()).await?;
    let mut successor = connect(&producer.cluster, 1).await?;
    busy.ask(3, &producer.add_partition_request()).await?;
    busy.ask(9, &producer.produce_request("aborted")?).await?;
    assert_eq!(successor.ask(4, &init_request(600_000)).await?.error_code, ErrorCode::None);
    assert_eq!(producer.end(3, true).await?, ErrorCode::ProducerFenced);
    assert_eq!(producer.committed().await?, ["new id", "known id"]);
    Ok(())
}

#[tokio::test]
async fn a_late_offset_commit_on_an_open_connection_is_rejected() -> anyhow::Result<()> {
    let producer = Producer::start(1).await?;
    let stale = connect(&producer.cluster, 1).await?;
    producer.send_offset(1).await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    producer.send_offset(2).await?;
    assert!(stale.gets_hung_up_on(&encode_request(1, 3, &producer.commit_request(1))).await?);
    producer.send_offset(3).await
}

/// On the gRPC port any node forwards to the coordinator.
#[tokio::test]
async fn a_cancelled_grpc_init_fences_nobody() -> anyhow::Result<()> {
    let mut producer = Producer::start(3).await?;
    let frozen = producer.coordinator().await? % 3 + 1;
    let mut stale = producer.cluster.transaction_client(frozen)?;
    let describe = v1::DescribeTransactionRequest { transactional_id: ID.to_owned() };
    stale.describe_transaction(describe.clone()).await?;
    producer.freeze(frozen)?;
    let init =
        v1::InitTransactionsRequest { transactional_id: ID.to_owned(), ..Default::default() };
    assert!(timeout(Duration::from_millis(200), stale.init_transactions(init)).await.is_err());
    producer.init(600_000).await?;
    producer.send("debit").await?;
    producer.thaw(frozen)?;
    stale.describe_transaction(describe).await?;
    producer.send("credit").await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    Ok(())
}

#[tokio::test]
async fn a_recreated_topic_fails_only_the_open_transaction() -> anyhow::Result<()> {
    let mut producer = Producer::start(1).await?;
    producer.send("deleted").await?;
    let mut leader = connect(&producer.cluster, 1).await?;
    let topic_names = vec![TOPIC.to_owned()];
    let delete = DeleteTopicsRequest { topic_names, timeout_ms: 20_000, ..Default::default() };
    leader.ask(4, &delete).await?;
    producer.cluster.create_topic(TOPIC, 1, &[]).await?;
    let rejected = leader.ask(9, &producer.produce_request("rejected")?).await?;
    assert_eq!(produce_code(&rejected), ErrorCode::InvalidTxnState);
    assert_eq!(producer.end(3, false).await?, ErrorCode::None);
    producer.add_partition().await?;
    // The new partition does not know the producer, so it accepts only the retry.
    let next = producer.produce_request("next")?;
    assert_eq!(produce_code(&leader.ask(9, &next).await?), ErrorCode::LeaderNotAvailable);
    let written = leader.ask(9, &next).await?;
    assert_eq!(produce_code(&written), ErrorCode::None);
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    assert_eq!(producer.committed().await?, ["next"]);
    Ok(())
}

#[tokio::test]
async fn a_timed_out_transaction_fails_with_the_codes_of_each_version() -> anyhow::Result<()> {
    let mut producer = Producer::start(1).await?;
    producer.init(1).await?;
    wait_until("the transaction times out", async || {
        producer.add_partition().await.err().map(drop).context("still open")
    })
    .await?;
    let late = producer.produce_request("late")?;
    let (written, _) = call(producer.live(), 12, &late, produce_code).await?;
    assert_eq!(produce_code(&written), ErrorCode::InvalidProducerEpoch);
    assert_eq!(producer.end(1, true).await?, ErrorCode::InvalidProducerEpoch);
    assert_eq!(producer.end(3, true).await?, ErrorCode::ProducerFenced);
    assert_eq!(producer.end(5, true).await?, ErrorCode::InvalidTxnState);
    assert_eq!(producer.end(5, false).await?, ErrorCode::None);
    Ok(())
}

/// The marker names one partition, but the coordinator aborts the whole transaction.
#[tokio::test]
async fn an_operator_finds_and_aborts_a_live_transaction() -> anyhow::Result<()> {
    let mut producer = Producer::start(3).await?;
    producer.send("first").await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    producer.send("debit").await?;
    let topics = vec![TxnTopic { name: TOPIC.to_owned(), partitions: vec![0] }];
    let describe = DescribeProducersRequest { topics: topics.clone() };
    let code = |found: &DescribeProducersResponse| found.topics[0].partitions[0].error_code;
    let (found, _) = call(producer.live(), 0, &describe, code).await?;
    let active = &found.topics[0].partitions[0].active_producers[0];
    let state = (active.producer_id, active.last_sequence, active.current_txn_start_offset);
    assert_eq!(state, (producer.id, 1, 2));

    let coordinator = [producer.coordinator().await?];
    for (pattern, code, count) in [
        ("a.n", ErrorCode::None, 1),
        ("a", ErrorCode::None, 0),
        ("(", ErrorCode::InvalidRegularExpression, 0),
    ] {
        let transactional_id_pattern = Some(pattern.to_owned());
        let list = ListTransactionsRequest { transactional_id_pattern, ..Default::default() };
        let (listed, _) =
            call((&producer.cluster, &coordinator), 2, &list, |r| r.error_code).await?;
        assert_eq!((listed.error_code, listed.transaction_states.len()), (code, count));
    }

    for (producer_epoch, committed, expected) in [
        (producer.epoch, true, ErrorCode::InvalidRequest),
        (producer.epoch + 1, false, ErrorCode::InvalidProducerEpoch),
        (producer.epoch, false, ErrorCode::None),
    ] {
        let marker = TxnMarker {
            producer_id: producer.id,
            producer_epoch,
            committed,
            topics: topics.clone(),
            coordinator_epoch: i32::MAX,
            ..Default::default()
        };
        let write = WriteTxnMarkersRequest { markers: vec![marker] };
        let code = |r: &WriteTxnMarkersResponse| r.markers[0].topics[0].partitions[0].error_code;
        assert_eq!(code(&call(producer.live(), 1, &write, code).await?.0), expected);
    }
    assert_eq!(producer.end(3, true).await?, ErrorCode::ProducerFenced);
    producer.init(600_000).await?;
    producer.send("next").await?;
    assert_eq!(producer.end(3, true).await?, ErrorCode::None);
    wait_until("the commit is visible", async || {
        let committed = producer.committed().await?;
        ensure!(committed == ["first", "next"], "{committed:?}");
        Ok(())
    })
    .await?;
    Ok(())
}
