//! A producer's first batches to a partition stay in order when a later one arrives first.

use crate::kafka_calls::{TOPIC, call, connect, produce};
use anyhow::ensure;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla, wait_until};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::ProduceResponse;
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason, produce_request::Payload};

const PRODUCE: i16 = 11;

fn outcome(response: &ProduceResponse) -> (ErrorCode, i64) {
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.base_offset)
}

/// Sends a batch until its response is not retriable.
async fn write(cluster: &Cluster, node: u64, sequence: i32) -> anyhow::Result<(ErrorCode, i64)> {
    let (request, code) = (produce(TOPIC, 0, sequence)?, |it: &ProduceResponse| outcome(it).0);
    Ok(outcome(&call((cluster, &[node]), PRODUCE, &request, code).await?.0))
}

/// Sends a batch once, over gRPC.
async fn write_grpc(
    cluster: &Cluster,
    sequence: i32,
) -> anyhow::Result<Result<Option<u64>, ErrorReason>> {
    let batch = produce(TOPIC, 0, sequence)?.topics.remove(0).partitions.remove(0).records;
    let request = v1::ProduceRequest {
        topic: TOPIC.to_owned(),
        payload: batch.map(Payload::RecordBatch),
        ..Default::default()
    };
    Ok(match cluster.log_client(1)?.produce(request).await {
        Ok(response) => Ok(response.into_inner().base_offset),
        Err(status) => Err(ApiError::from_status(&status).reason),
    })
}

/// The Java client sends new batches to the new leader while earlier ones wait at the old one.
#[tokio::test]
async fn no_batch_overtakes_one_that_waits_at_a_frozen_leader() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let frozen = cluster.leader(TOPIC, 0).await?;
    let mut old = connect(&cluster, frozen).await?;
    cluster.node(frozen).pause()?;
    old.send(PRODUCE, &produce(TOPIC, 0, 0)?).await?;
    let mut leader = frozen;
    wait_until("another node leads", async || {
        leader = cluster.leader(TOPIC, 0).await?;
        ensure!(leader != frozen, "the frozen node still leads");
        Ok(())
    })
    .await?;
    // A record without a producer shows that the new leader accepts writes.
    assert_eq!(write(&cluster, leader, -1).await?, (ErrorCode::None, 0));

    let mut new = connect(&cluster, leader).await?;
    for sequence in 1..3 {
        let response = new.ask(PRODUCE, &produce(TOPIC, 0, sequence)?).await?;
        assert_eq!(outcome(&response), (ErrorCode::LeaderNotAvailable, -1), "{sequence}");
    }
    cluster.node(frozen).resume()?;
    for sequence in 0..3 {
        let expected = (ErrorCode::None, i64::from(sequence) + 1);
        assert_eq!(write(&cluster, leader, sequence).await?, expected);
    }
    Ok(())
}

#[tokio::test]
async fn grpc_writes_stay_in_order_after_a_restart_and_in_a_recreated_topic() -> anyhow::Result<()>
{
    const TOO_EARLY: Result<Option<u64>, ErrorReason> = Err(ErrorReason::LeaderNotAvailable);
    let mut cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    assert_eq!(write(&cluster, 1, -1).await?, (ErrorCode::None, 0));
    assert_eq!(write_grpc(&cluster, 1).await?, TOO_EARLY);

    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    assert_eq!(write(&cluster, 1, -1).await?, (ErrorCode::None, 1));
    assert_eq!(write_grpc(&cluster, 2).await?, TOO_EARLY);
    for (sequence, offset) in [(0, 2), (1, 3), (2, 4)] {
        assert_eq!(write_grpc(&cluster, sequence).await?, Ok(Some(offset)));
    }

    // The producer continues with sequence 3, and its next batch arrives first.
    ottla(&cluster.bootstrap(), &["topic", "delete", TOPIC, "--now"])?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    assert_eq!(write(&cluster, 1, -1).await?, (ErrorCode::None, 0));
    for (sequence, expected) in [(4, TOO_EARLY), (3, TOO_EARLY), (3, Ok(Some(1))), (4, Ok(Some(2)))]
    {
        assert_eq!(write_grpc(&cluster, sequence).await?, expected, "{sequence}");
    }
    Ok(())
}
