//! Kafka's admin APIs for the quorum, pages of partitions, and the offsets of share groups.

use crate::kafka_calls::{TOPIC, call, connect, produce};
use anyhow::ensure;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, wait_until};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, OrNull};

const GROUP: &str = "jobs";

#[tokio::test]
async fn the_quorum_and_fenced_brokers_are_described() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, KAFKA_LISTEN).await?;
    cluster.node(3).kill()?;
    let mut node = connect(&cluster, 1).await?;
    let partitions = vec![QuorumPartition { index: 0 }];
    let topics = vec![QuorumTopic { name: "__cluster_metadata".to_owned(), partitions }];
    let describe = DescribeQuorumRequest { topics };
    wait_until("node 3 is behind and fenced", async || {
        let found = node.ask(2, &describe).await?;
        ensure!(found.error_code == ErrorCode::None && found.nodes.len() == 3, "{found:?}");
        let quorum = &found.topics[0].partitions[0];
        let voters = quorum.current_voters.iter();
        let complete =
            voters.map(|one| (one.replica_id, one.log_end_offset >= quorum.high_watermark));
        ensure!(complete.eq([(1, true), (2, true), (3, false)]), "{quorum:?}");
        let all = [(1, false), (2, false), (3, true)];
        for (include_fenced_brokers, expected) in [(true, &all[..]), (false, &all[..2])] {
            let request = DescribeClusterRequest { include_fenced_brokers, ..Default::default() };
            let brokers = node.ask(2, &request).await?.brokers;
            let brokers: Vec<_> =
                brokers.iter().map(|one| (one.broker_id, one.is_fenced)).collect();
            ensure!(brokers == expected, "{brokers:?}");
        }
        Ok(())
    })
    .await?;
    Ok(())
}

#[tokio::test]
async fn pages_contain_each_partition_once() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
    cluster.create_topic("b", 2, &[]).await?;
    cluster.create_topic("a", 3, &[]).await?;
    let mut node = connect(&cluster, 1).await?;
    for response_partition_limit in 0..7 {
        let topics = ["b", "a"].map(|name| RequestedTopic { name: name.to_owned() }).to_vec();
        let mut request = DescribeTopicPartitionsRequest {
            topics,
            response_partition_limit,
            cursor: OrNull(None),
        };
        let mut all = Vec::new();
        loop {
            let page = node.ask(0, &request).await?;
            let before = all.len();
            for topic in page.topics {
                all.extend(
                    topic.partitions.iter().map(|one| format!("{}{}", topic.name, one.index)),
                );
            }
            assert!(i32::try_from(all.len() - before)? <= response_partition_limit.max(1));
            request.cursor = page.next_cursor;
            if request.cursor.0.is_none() {
                break;
            }
        }
        assert_eq!(all, ["a0", "a1", "a2", "b0", "b1"]);
    }
    Ok(())
}

async fn set_start(cluster: &Cluster, start_offset: i64) -> anyhow::Result<ErrorCode> {
    let partitions = vec![SharePartitionStart { partition_index: 0, start_offset }];
    let topics = vec![ShareTopicStarts { topic_name: TOPIC.to_owned(), partitions }];
    let request = AlterShareGroupOffsetsRequest { group_id: GROUP.to_owned(), topics };
    let (response, _) = call((cluster, &[1]), 0, &request, |r| r.error_code).await?;
    Ok(response.responses.first().map_or(response.error_code, |it| it.partitions[0].error_code))
}

async fn delete_offsets(cluster: &Cluster) -> anyhow::Result<ErrorCode> {
    let topics = vec![RequestedTopic { name: TOPIC.to_owned() }];
    let request = DeleteShareGroupOffsetsRequest { group_id: GROUP.to_owned(), topics };
    let (response, _) = call((cluster, &[1]), 0, &request, |r| r.error_code).await?;
    Ok(response.responses.first().map_or(response.error_code, |it| it.error_code))
}

/// The index and the start offset of each of the group's queues.
async fn starts(cluster: &Cluster) -> anyhow::Result<Vec<(i32, i64)>> {
    let groups = vec![ShareGroupOffsetsWanted { group_id: GROUP.to_owned(), topics: None }];
    let request = DescribeShareGroupOffsetsRequest { groups };
    let (response, _) = call((cluster, &[1]), 1, &request, |r| r.groups[0].error_code).await?;
    let queues = response.groups[0].topics.iter().flat_map(|topic| &topic.partitions);
    Ok(queues.map(|one| (one.partition_index, one.start_offset)).collect())
}

async fn restart(cluster: &mut Cluster) -> anyhow::Result<()> {
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    cluster.wait_healthy().await
}

#[tokio::test]
async fn share_group_offsets_are_reset_and_deleted_durably() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 2, &[]).await?;
    for _ in 0..5 {
        let code = |written: &ProduceResponse| written.topics[0].partitions[0].error_code;
        call((&cluster, &[1]), 11, &produce(TOPIC, 0, -1)?, code).await?;
    }
    assert_eq!(delete_offsets(&cluster).await?, ErrorCode::GroupIdNotFound);
    assert_eq!(set_start(&cluster, -1).await?, ErrorCode::None);
    assert_eq!(set_start(&cluster, 4).await?, ErrorCode::None);
    assert_eq!(starts(&cluster).await?, [(0, 4)], "partition 1 is not new, and has no queue yet");

    let mut member = connect(&cluster, 1).await?;
    let heartbeat = |member_epoch| ShareGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: "worker".to_owned(),
        member_epoch,
        rack_id: None,
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
    };
    assert_eq!(member.ask(1, &heartbeat(0)).await?.error_code, ErrorCode::None);
    assert_eq!(set_start(&cluster, 1).await?, ErrorCode::NonEmptyGroup);
    assert_eq!(delete_offsets(&cluster).await?, ErrorCode::NonEmptyGroup);
    assert_eq!(member.ask(1, &heartbeat(-1)).await?.error_code, ErrorCode::None);

    assert_eq!(set_start(&cluster, 1).await?, ErrorCode::None);
    restart(&mut cluster).await?;
    assert_eq!(starts(&cluster).await?[0], (0, 1));
    assert_eq!(delete_offsets(&cluster).await?, ErrorCode::None);
    restart(&mut cluster).await?;
    assert_eq!(starts(&cluster).await?, []);
    Ok(())
}
