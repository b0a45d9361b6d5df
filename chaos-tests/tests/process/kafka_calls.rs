//! Single Kafka requests, sent to whichever node a test chooses.

use anyhow::ensure;
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_commitlog::format::{BatchOptions, NewRecord, ProducerSequence, encode_batch};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, Handling, Request, handling};

pub(crate) const TOPIC: &str = "t";

/// A connection that the node has accepted.
pub(crate) async fn connect(cluster: &Cluster, node: u64) -> anyhow::Result<Connection> {
    let node = cluster.nodes().iter().find(|known| known.id() == node).expect("a node");
    let mut connection = Connection::open(&node.kafka_address()).await?;
    connection.ask(3, &ApiVersionsRequest::default()).await?;
    Ok(connection)
}

/// Sends a request to `nodes` in turn, for as long as real clients would retry it. Returns the
/// response and the node that sent it.
pub(crate) async fn call<R: Request>(
    (cluster, nodes): (&Cluster, &[u64]),
    version: i16,
    request: &R,
    code: impl Fn(&R::Response) -> ErrorCode,
) -> anyhow::Result<(R::Response, u64)> {
    let (mut nodes, mut decided) = (nodes.iter().cycle(), None);
    wait_until(R::API.name, async || {
        let node = *nodes.next().expect("a node");
        let response = connect(cluster, node).await?.ask(version, request).await?;
        let code = code(&response);
        ensure!(handling(R::API.key, version, code) != Handling::Retry, "{code:?}");
        decided = Some((response, node));
        Ok(())
    })
    .await?;
    Ok(decided.expect("waited for"))
}

/// One record with acks=all, from an idempotent producer unless `base_sequence` is negative.
pub(crate) fn produce(
    topic: &str,
    index: i32,
    base_sequence: i32,
) -> anyhow::Result<ProduceRequest> {
    let producer =
        (base_sequence >= 0).then_some(ProducerSequence { id: 7, epoch: 0, base_sequence });
    let record = NewRecord { value: Some("v".into()), ..NewRecord::default() };
    let batch = encode_batch(&[record], &BatchOptions { producer, ..BatchOptions::default() })?;
    let partitions = vec![ProducePartition { index, records: Some(batch.freeze()) }];
    let topics = vec![ProduceTopic { name: topic.to_owned(), partitions, ..Default::default() }];
    Ok(ProduceRequest { acks: -1, timeout_ms: 30_000, topics, ..Default::default() })
}
