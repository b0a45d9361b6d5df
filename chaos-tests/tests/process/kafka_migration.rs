//! A group that migrates between the classic and the consumer protocol, through failovers.

use crate::kafka_calls::{TOPIC, call};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN};
use ottla_kafka::messages::*;
use ottla_kafka::{AssignedTopic, ConsumerAssignment, ConsumerMetadata, ErrorCode};

const GROUP: &str = "billing";

const NODES: &[u64] = &[1, 2, 3];

/// A static member with an eager assignor.
#[derive(Clone, Default)]
struct Classic {
    id: String,
    generation: i32,
    is_leader: bool,
}

impl Classic {
    /// Joins, assigns both partitions to itself if it leads, and returns its partitions.
    async fn rejoin(&mut self, cluster: &Cluster) -> anyhow::Result<Vec<i32>> {
        let topics = vec![TOPIC.to_owned()];
        let metadata = ConsumerMetadata { version: 3, topics, ..Default::default() }.encode();
        let join = JoinGroupRequest {
            group_id: GROUP.to_owned(),
            session_timeout_ms: 300_000,
            member_id: self.id.clone(),
            group_instance_id: Some("a".to_owned()),
            protocol_type: "consumer".to_owned(),
            protocols: vec![JoinGroupProtocol { name: "range".to_owned(), metadata }],
            ..Default::default()
        };
        let (joined, _) = call((cluster, NODES), 9, &join, |r| r.error_code).await?;
        assert_eq!(joined.error_code, ErrorCode::None);
        self.is_leader = joined.leader == joined.member_id;
        (self.id, self.generation) = (joined.member_id, joined.generation_id);

        let topics = vec![AssignedTopic { name: TOPIC.to_owned(), partitions: vec![0, 1] }];
        let assignment = ConsumerAssignment { topics, ..Default::default() }.encode();
        let own = SyncGroupAssignment { member_id: self.id.clone(), assignment };
        let sync = SyncGroupRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            assignments: if self.is_leader { vec![own] } else { Vec::new() },
            ..Default::default()
        };
        let (synced, _) = call((cluster, NODES), 5, &sync, |r| r.error_code).await?;
        assert_eq!(synced.error_code, ErrorCode::None);
        let topics = ConsumerAssignment::decode(synced.assignment)?.topics;
        Ok(topics.into_iter().flat_map(|topic| topic.partitions).collect())
    }

    /// Returns the response's code, and the coordinator.
    async fn heartbeat(&self, cluster: &Cluster) -> anyhow::Result<(ErrorCode, u64)> {
        let request = HeartbeatRequest {
            group_id: GROUP.to_owned(),
            generation_id: self.generation,
            member_id: self.id.clone(),
            group_instance_id: Some("a".to_owned()),
        };
        let (response, node) = call((cluster, NODES), 4, &request, |r| r.error_code).await?;
        Ok((response.error_code, node))
    }
}

/// Sends a heartbeat of the member `new`. Returns its epoch, and its partitions if they changed.
async fn heartbeat(cluster: &Cluster, member_epoch: i32) -> anyhow::Result<(i32, Vec<i32>)> {
    let request = ConsumerGroupHeartbeatRequest {
        group_id: GROUP.to_owned(),
        member_id: "new".to_owned(),
        member_epoch,
        subscribed_topic_names: Some(vec![TOPIC.to_owned()]),
        topic_partitions: Some(Vec::new()),
        ..Default::default()
    };
    let (response, _) = call((cluster, NODES), 1, &request, |r| r.error_code).await?;
    assert_eq!(response.error_code, ErrorCode::None, "{:?}", response.error_message);
    let topics = response.assignment.0.into_iter().flat_map(|all| all.topic_partitions);
    Ok((response.member_epoch, topics.flat_map(|topic| topic.partitions).collect()))
}

async fn commit(
    cluster: &Cluster,
    member: &str,
    epoch: i32,
    index: i32,
) -> anyhow::Result<ErrorCode> {
    let partitions = vec![OffsetCommitPartition { index, ..Default::default() }];
    let request = OffsetCommitRequest {
        group_id: GROUP.to_owned(),
        generation_id_or_member_epoch: epoch,
        member_id: member.to_owned(),
        topics: vec![OffsetCommitTopic {
            name: TOPIC.to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    let code = |response: &OffsetCommitResponse| response.topics[0].partitions[0].error_code;
    Ok(code(&call((cluster, NODES), 9, &request, code).await?.0))
}

/// Returns the code of ConsumerGroupDescribe, and the sorted types of the members.
async fn describe(cluster: &Cluster) -> anyhow::Result<(ErrorCode, Vec<i8>)> {
    let request =
        ConsumerGroupDescribeRequest { group_ids: vec![GROUP.to_owned()], ..Default::default() };
    let (response, _) = call((cluster, NODES), 1, &request, |r| r.groups[0].error_code).await?;
    let group = &response.groups[0];
    let mut types: Vec<i8> = group.members.iter().map(|member| member.member_type).collect();
    types.sort_unstable();
    Ok((group.error_code, types))
}

#[tokio::test]
async fn a_group_migrates_in_both_directions_through_failovers() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 2, &[]).await?;
    let mut old = Classic::default();
    assert_eq!(old.rejoin(&cluster).await?, [0, 1]);

    let (epoch, partitions) = heartbeat(&cluster, 0).await?;
    assert!(partitions.is_empty(), "the classic member still owns {partitions:?}");
    let (code, coordinator) = old.heartbeat(&cluster).await?;
    assert_eq!(code, ErrorCode::RebalanceInProgress);
    cluster.node(coordinator).kill()?;
    assert_eq!(commit(&cluster, &old.id, old.generation, 0).await?, ErrorCode::None);
    let stale = old.clone();
    let kept = old.rejoin(&cluster).await?;
    let (epoch, moved) = heartbeat(&cluster, epoch).await?;
    assert_eq!((kept.len(), moved.len(), kept[0] + moved[0], old.is_leader), (1, 1, 1, false));
    assert_eq!(describe(&cluster).await?, (ErrorCode::None, vec![CLASSIC_MEMBER, CONSUMER_MEMBER]));
    assert_eq!(commit(&cluster, &old.id, old.generation, kept[0]).await?, ErrorCode::None);
    assert_eq!(commit(&cluster, "new", epoch, moved[0]).await?, ErrorCode::None);
    let code = commit(&cluster, &stale.id, stale.generation, moved[0]).await?;
    assert_eq!(code, ErrorCode::IllegalGeneration);
    cluster.node(coordinator).start()?;
    cluster.wait_healthy().await?;

    heartbeat(&cluster, -1).await?;
    assert_eq!(old.rejoin(&cluster).await?, [0, 1]);
    let (code, coordinator) = old.heartbeat(&cluster).await?;
    assert_eq!(code, ErrorCode::RebalanceInProgress);
    cluster.node(coordinator).kill()?;
    assert_eq!((old.rejoin(&cluster).await?, old.is_leader), (vec![0, 1], true));
    assert_eq!(describe(&cluster).await?, (ErrorCode::GroupIdNotFound, Vec::new()));
    assert_eq!(commit(&cluster, "new", epoch, moved[0]).await?, ErrorCode::UnknownMemberId);
    Ok(())
}
