//! Produce requests of one connection overlap, and still take effect in order.

use crate::kafka_calls::{call, connect, produce};
use anyhow::ensure;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla, wait_until};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;

/// Node 1 leads `all`, which needs three replicas, and `alone`, which has one.
async fn cluster() -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    create(&cluster, "all", vec![1, 2, 3]).await?;
    create(&cluster, "alone", vec![1]).await?;
    Ok(cluster)
}

/// Creates a topic and waits until it has a leader.
async fn create(cluster: &Cluster, name: &str, broker_ids: Vec<i32>) -> anyhow::Result<()> {
    let value = Some(broker_ids.len().to_string());
    let topic = CreatableTopic {
        name: name.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: vec![ReplicaAssignment { partition_index: 0, broker_ids }],
        configs: vec![TopicConfig { name: "min.insync.replicas".to_owned(), value }],
    };
    let create = CreateTopicsRequest { topics: vec![topic], ..Default::default() };
    call((cluster, &[1]), 7, &create, |created| created.topics[0].error_code).await?;
    assert_eq!(end_offset(cluster, name).await?, 0);
    Ok(())
}

fn list_end(topic: &str) -> ListOffsetsRequest {
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: topic.to_owned(), partitions }];
    ListOffsetsRequest { topics, ..Default::default() }
}

async fn end_offset(cluster: &Cluster, topic: &str) -> anyhow::Result<i64> {
    let code = |listed: &ListOffsetsResponse| listed.topics[0].partitions[0].error_code;
    let (listed, _) = call((cluster, &[1, 2]), 7, &list_end(topic), code).await?;
    Ok(listed.topics[0].partitions[0].offset)
}

fn outcome(response: &ProduceResponse) -> (ErrorCode, i64) {
    let partition = &response.topics[0].partitions[0];
    (partition.error_code, partition.base_offset)
}

#[tokio::test]
async fn writes_overlap_and_other_requests_wait_for_them() -> anyhow::Result<()> {
    let mut cluster = cluster().await?;
    let mut client = connect(&cluster, 1).await?;
    cluster.node(3).pause()?;
    for sequence in 0..5 {
        client.send(11, &produce("all", 0, sequence)?).await?;
    }
    client.send(11, &produce("alone", 0, 0)?).await?;
    client.send(7, &list_end("all")).await?;
    wait_until("the last write is committed before the first", async || {
        ensure!(end_offset(&cluster, "alone").await? == 1, "not yet");
        Ok(())
    })
    .await?;
    assert_eq!(end_offset(&cluster, "all").await?, 0);
    cluster.node(3).resume()?;
    for offset in [0, 1, 2, 3, 4, 0] {
        assert_eq!(outcome(&client.answer::<ProduceRequest>(11).await?), (ErrorCode::None, offset));
    }
    assert_eq!(client.answer::<ListOffsetsRequest>(7).await?.topics[0].partitions[0].offset, 5);
    Ok(())
}

/// The first batch is rejected only at the partition, when the second is already queued.
#[tokio::test]
async fn no_batch_overtakes_one_that_is_about_to_be_rejected() -> anyhow::Result<()> {
    let mut cluster = cluster().await?;
    cluster.node(3).kill()?;
    wait_until("the ISR is too small", async || {
        let probe = ProduceRequest { timeout_ms: 100, ..produce("all", 0, -1)? };
        let (code, _) = outcome(&connect(&cluster, 1).await?.ask(11, &probe).await?);
        ensure!(code == ErrorCode::NotEnoughReplicas, "{code:?}");
        Ok(())
    })
    .await?;
    let requests = [produce("all", 0, 0)?, ProduceRequest { acks: 1, ..produce("all", 0, 1)? }];
    let frames = requests.iter().map(|request| ottla_kafka::encode_request(7, 11, request));
    let mut client = connect(&cluster, 1).await?;
    client.send_bytes(&frames.flatten().collect::<Vec<u8>>()).await?;
    for expected in [ErrorCode::NotEnoughReplicas, ErrorCode::LeaderNotAvailable] {
        assert_eq!(outcome(&client.answer::<ProduceRequest>(11).await?), (expected, -1));
    }
    Ok(())
}

/// After `OUT_OF_ORDER_SEQUENCE_NUMBER`, librdkafka would resend all its batches in a new epoch.
#[tokio::test]
async fn a_gap_after_a_rejected_batch_is_retriable() -> anyhow::Result<()> {
    let mut cluster = cluster().await?;
    let mut client = connect(&cluster, 1).await?;
    cluster.node(3).kill()?;
    wait_until("the ISR is too small", async || {
        let probe = ProduceRequest { timeout_ms: 100, ..produce("all", 0, -1)? };
        let (code, _) = outcome(&client.ask(11, &probe).await?);
        ensure!(code == ErrorCode::NotEnoughReplicas, "{code:?}");
        Ok(())
    })
    .await?;
    for (sequence, acks, expected) in [
        (0, 1, ErrorCode::None),
        (1, -1, ErrorCode::NotEnoughReplicas),
        (2, 1, ErrorCode::LeaderNotAvailable),
        (1, 1, ErrorCode::None),
        (2, 1, ErrorCode::None),
        // This client never resends sequence 3, so the gap is real.
        (3, -1, ErrorCode::NotEnoughReplicas),
        (4, 1, ErrorCode::LeaderNotAvailable),
        (4, 1, ErrorCode::OutOfOrderSequenceNumber),
    ] {
        let request = ProduceRequest { acks, ..produce("all", 0, sequence)? };
        assert_eq!(outcome(&client.ask(11, &request).await?).0, expected, "{sequence}");
    }
    Ok(())
}

/// The new partition does not know the producer, and the connection still remembers the rejection.
/// `OUT_OF_ORDER_SEQUENCE_NUMBER` would be fatal for librdkafka.
#[tokio::test]
async fn an_old_rejection_does_not_block_a_recreated_topic() -> anyhow::Result<()> {
    let cluster = cluster().await?;
    let mut client = connect(&cluster, 1).await?;
    let mut send = async |sequence| {
        anyhow::Ok(outcome(&client.ask(11, &produce("moved", 0, sequence)?).await?))
    };
    create(&cluster, "moved", vec![2]).await?;
    assert_eq!(send(0).await?, (ErrorCode::NotLeaderOrFollower, -1));
    for sequence in 0..2 {
        let code = |response: &ProduceResponse| outcome(response).0;
        let (response, _) =
            call((&cluster, &[2]), 11, &produce("moved", 0, sequence)?, code).await?;
        assert_eq!(outcome(&response), (ErrorCode::None, sequence.into()));
    }
    ottla(&cluster.bootstrap(), &["topic", "delete", "moved", "--now"])?;
    create(&cluster, "moved", vec![1]).await?;
    for sequence in [2, 3] {
        assert_eq!(send(sequence).await?, (ErrorCode::LeaderNotAvailable, -1));
    }
    assert_eq!(send(2).await?, (ErrorCode::None, 0));
    assert_eq!(send(3).await?, (ErrorCode::None, 1));
    Ok(())
}
