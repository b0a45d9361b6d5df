//! Static members of classic groups, through restarts and with requests that arrive late.

use crate::kafka_calls::{TOPIC, call, connect};
use bytes::Bytes;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN};
use ottla_kafka::messages::*;
use ottla_kafka::{ErrorCode, encode_request};

const GROUP: &str = "billing";

const MIB: usize = 1 << 20;

type Nodes<'a> = (&'a Cluster, &'a [u64]);

/// A static member starts, with `padding` bytes after its topic in the subscription.
fn join_request(padding: usize) -> JoinGroupRequest {
    let metadata = [&[0, 0, 0, 0, 0, 1, 0, 1], TOPIC.as_bytes(), &vec![0; padding]].concat().into();
    JoinGroupRequest {
        group_id: GROUP.to_owned(),
        session_timeout_ms: 300_000,
        group_instance_id: Some("a".to_owned()),
        protocol_type: "consumer".to_owned(),
        protocols: vec![JoinGroupProtocol { name: "range".to_owned(), metadata }],
        ..Default::default()
    }
}

async fn join(nodes: Nodes<'_>, padding: usize) -> anyhow::Result<JoinGroupResponse> {
    Ok(call(nodes, 9, &join_request(padding), |r| r.error_code).await?.0)
}

async fn sync(
    nodes: Nodes<'_>,
    member: &JoinGroupResponse,
    bytes: usize,
) -> anyhow::Result<(ErrorCode, usize)> {
    let (member_id, assignment) = (member.member_id.clone(), Bytes::from(vec![7; bytes]));
    let request = SyncGroupRequest {
        group_id: GROUP.to_owned(),
        generation_id: member.generation_id,
        member_id: member_id.clone(),
        assignments: vec![SyncGroupAssignment { member_id, assignment }],
        ..Default::default()
    };
    let (synced, _) = call(nodes, 5, &request, |r| r.error_code).await?;
    Ok((synced.error_code, synced.assignment.len()))
}

async fn commit(nodes: Nodes<'_>, member: &JoinGroupResponse) -> anyhow::Result<ErrorCode> {
    let partitions = vec![OffsetCommitPartition::default()];
    let request = OffsetCommitRequest {
        group_id: GROUP.to_owned(),
        generation_id_or_member_epoch: member.generation_id,
        member_id: member.member_id.clone(),
        topics: vec![OffsetCommitTopic {
            name: TOPIC.to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
    Ok(code(&call(nodes, 8, &request, code).await?.0))
}

#[tokio::test]
async fn a_classic_group_survives_a_rolling_restart() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let all = [1, 2, 3];
    let member = join((&cluster, &all), 8).await?;
    assert_eq!(sync((&cluster, &all), &member, 5).await?, (ErrorCode::None, 5));
    for node in all {
        cluster.node(node).stop()?;
        assert_eq!(commit((&cluster, &all), &member).await?, ErrorCode::None);
        cluster.node(node).start()?;
        cluster.wait_healthy().await?;
    }
    let restarted = join((&cluster, &all), 4).await?;
    assert_eq!(restarted.generation_id, member.generation_id);
    assert_eq!(sync((&cluster, &all), &restarted, 0).await?, (ErrorCode::None, 5));
    assert_eq!(commit((&cluster, &all), &member).await?, ErrorCode::UnknownMemberId);
    Ok(())
}

#[tokio::test]
async fn a_late_join_on_an_open_connection_fences_nobody() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let nodes = (&cluster, &[1][..]);
    // The first `stale` is older than the coordinator, and the second only than the member.
    for _ in 0..2 {
        let stale = connect(&cluster, 1).await?;
        let member = join(nodes, 8).await?;
        assert_eq!(sync(nodes, &member, 5).await?.0, ErrorCode::None);
        assert!(stale.gets_hung_up_on(&encode_request(1, 9, &join_request(8))).await?);
        assert_eq!(commit(nodes, &member).await?, ErrorCode::None);
        // Only a successor reconnects.
        assert_eq!(join(nodes, 8).await?.error_code, ErrorCode::None);
        assert_eq!(commit(nodes, &member).await?, ErrorCode::UnknownMemberId);
    }
    Ok(())
}

#[tokio::test]
async fn a_classic_group_is_stored_at_its_size_limits() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
    let nodes = (&cluster, &[1][..]);
    assert_eq!(join(nodes, 2 * MIB).await?.error_code, ErrorCode::GroupMaxSizeReached);
    let member = join(nodes, 2 * MIB - 1024).await?;
    assert_eq!(sync(nodes, &member, 4 * MIB + 1).await?, (ErrorCode::GroupMaxSizeReached, 0));
    assert_eq!(sync(nodes, &member, 4 * MIB).await?, (ErrorCode::None, 4 * MIB));
    // Rewrites both in one batch.
    let member = join(nodes, 2 * MIB - 1024).await?;
    cluster.node(1).kill()?;
    cluster.node(1).start()?;
    let nodes = (&cluster, &[1][..]);
    assert_eq!(sync(nodes, &member, 0).await?, (ErrorCode::None, 4 * MIB));

    let (group_id, member_id) = (GROUP.to_owned(), member.member_id);
    let leave = LeaveGroupRequest { group_id, member_id, ..Default::default() };
    call(nodes, 2, &leave, |r| r.error_code).await?;
    assert_eq!(join(nodes, 0).await?.generation_id, member.generation_id + 2);
    Ok(())
}
