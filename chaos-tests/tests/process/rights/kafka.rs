//! Every request of Kafka's protocol, and logins.

use super::Needs::{Nothing, Right};
use super::{Caller, Guarded, NAME, Needs, PASSWORD, local};
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_chaos::kafka::Connection;
use ottla_host::Network;
use ottla_kafka::messages::*;
use ottla_kafka::{APIS, ErrorCode, Request};
use std::fmt::Debug;

/// A connection that has logged in with PLAIN.
pub(super) async fn log_in(
    network: &dyn Network,
    address: &str,
    user: &str,
    password: &str,
) -> anyhow::Result<(Connection, ErrorCode)> {
    let mut connection = Connection::open_over(network, address).await?;
    let code = connection.log_in(user, password).await?;
    Ok((connection, code))
}

/// The callers, each with its connection.
struct Callers {
    guarded: Guarded,
    nobody: Connection,
    eve: Connection,
    alice: Connection,
    node: Connection,
    asked: Vec<i16>,
}

impl Callers {
    /// Has each of them send the request, in its newest version.
    async fn ask<R: Request<Response: Debug>>(
        &mut self,
        request: R,
        needs: Needs,
    ) -> anyhow::Result<()> {
        for caller in Caller::ALL {
            self.guarded.prepare(caller, needs).await?;
            let connection = match caller {
                Caller::Nobody => &mut self.nobody,
                Caller::Eve => &mut self.eve,
                Caller::Alice | Caller::AliceRevoked => &mut self.alice,
                Caller::Node => &mut self.node,
            };
            let answer = connection.ask(R::API.newest_by_name(), &request).await?;
            let answer = format!("{answer:?}");
            let refused = answer.contains("AuthorizationFailed");
            let name = R::API.name;
            assert_eq!(!refused, caller.may(needs), "{caller:?} sends {name}, {needs:?}: {answer}");
        }
        self.asked.push(R::API.key);
        Ok(())
    }
}

#[tokio::test]
async fn every_kafka_request_needs_its_right() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let (eve, eve_is) = log_in(&*guarded.plain, &address, "eve", PASSWORD).await?;
    let (alice, alice_is) = log_in(&*guarded.plain, &address, "alice", PASSWORD).await?;
    assert_eq!([eve_is, alice_is], [ErrorCode::None; 2]);
    let mut callers = Callers {
        nobody: Connection::open_over(&*guarded.plain, &address).await?,
        node: Connection::open_over(&*guarded.node, &address).await?,
        eve,
        alice,
        guarded,
        asked: Vec::new(),
    };
    let name = || NAME.to_owned();
    let (topic, group) = (|op| Right(op, K::Topic), |op| Right(op, K::Group));
    let cluster = |operation| Right(operation, K::Cluster);

    // What anybody may ask. A login is tried below.
    callers.ask(ApiVersionsRequest::default(), Nothing).await?;
    callers.asked.extend([SaslHandshakeRequest::API.key, SaslAuthenticateRequest::API.key]);
    callers.ask(DescribeClusterRequest { endpoint_type: 1, ..Default::default() }, Nothing).await?;
    callers.ask(ListGroupsRequest::default(), Nothing).await?;

    let partitions = vec![ProducePartition::default()];
    let topics = vec![ProduceTopic { name: name(), partitions, ..Default::default() }];
    callers.ask(ProduceRequest { acks: -1, topics, ..Default::default() }, topic(O::Write)).await?;
    let partitions = vec![FetchPartition { max_bytes: 1, ..Default::default() }];
    let topics = vec![FetchTopic { name: name(), partitions, ..Default::default() }];
    callers
        .ask(FetchRequest { max_bytes: 1, topics, ..Default::default() }, topic(O::Read))
        .await?;
    let partitions = vec![ListOffsetsPartition { timestamp: -1, ..Default::default() }];
    let topics = vec![ListOffsetsTopic { name: name(), partitions }];
    let list = ListOffsetsRequest { topics, ..Default::default() };
    callers.ask(list, topic(O::Describe)).await?;
    let topics = Some(vec![MetadataTopicName { name: Some(name()), ..Default::default() }]);
    let metadata = MetadataRequest { topics, ..Default::default() };
    callers.ask(metadata, topic(O::Describe)).await?;
    let topics = vec![RequestedTopic { name: name() }];
    let describe = DescribeTopicPartitionsRequest { topics, ..Default::default() };
    callers.ask(describe, topic(O::Describe)).await?;
    let topics = vec![TxnTopic { name: name(), partitions: vec![0] }];
    callers.ask(DescribeProducersRequest { topics: topics.clone() }, topic(O::Read)).await?;
    let markers = vec![TxnMarker { topics, ..Default::default() }];
    callers.ask(WriteTxnMarkersRequest { markers }, cluster(O::Alter)).await?;
    callers.ask(DescribeQuorumRequest::default(), cluster(O::Describe)).await?;
    let topics = vec![EpochTopic { name: name(), partitions: vec![EpochPartition::default()] }];
    let epochs = OffsetForLeaderEpochRequest { topics, ..Default::default() };
    callers.ask(epochs, topic(O::Describe)).await?;
    callers
        .ask(
            InitProducerIdRequest { producer_id: -1, producer_epoch: -1, ..Default::default() },
            topic(O::Write),
        )
        .await?;
    let partitions = vec![DeleteRecordsPartition { index: 0, offset: 0 }];
    let topics = vec![DeleteRecordsTopic { name: name(), partitions }];
    let delete = DeleteRecordsRequest { topics, timeout_ms: 9_000 };
    callers.ask(delete, topic(O::Delete)).await?;

    let topics = vec![CreatableTopic {
        name: name(),
        num_partitions: 1,
        replication_factor: 1,
        ..Default::default()
    }];
    callers.ask(CreateTopicsRequest { topics, ..Default::default() }, topic(O::Create)).await?;
    let topics = vec![CreatePartitionsTopic { name: name(), count: 1, assignments: None }];
    let grow = CreatePartitionsRequest { topics, timeout_ms: 9_000, validate_only: true };
    callers.ask(grow, topic(O::Alter)).await?;
    let resource =
        DescribedResource { resource_type: 2, resource_name: name(), configuration_keys: None };
    let describe = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    callers.ask(describe, topic(O::DescribeConfigs)).await?;
    let resource = AlteredResource { resource_type: 2, resource_name: name(), configs: vec![] };
    let alter = AlterConfigsRequest { resources: vec![resource], validate_only: true };
    callers.ask(alter, topic(O::AlterConfigs)).await?;
    let resource = IncrementalResource { resource_type: 2, resource_name: name(), configs: vec![] };
    let alter = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: true };
    callers.ask(alter, topic(O::AlterConfigs)).await?;
    callers.ask(ListConfigResourcesRequest::default(), cluster(O::DescribeConfigs)).await?;
    let resource =
        DescribedResource { resource_type: 32, resource_name: name(), configuration_keys: None };
    let describe = DescribeConfigsRequest { resources: vec![resource], ..Default::default() };
    callers.ask(describe, group(O::DescribeConfigs)).await?;
    let resource =
        IncrementalResource { resource_type: 32, resource_name: name(), configs: vec![] };
    let alter = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: true };
    callers.ask(alter, group(O::AlterConfigs)).await?;

    let coordinator_keys = vec![name()];
    let find = FindCoordinatorRequest { coordinator_keys, ..Default::default() };
    callers.ask(find, group(O::Describe)).await?;
    // Of a topic that alice may always read.
    callers.guarded.allow("alice", O::Read, K::Topic, "read-by-alice").await?;
    let partitions = vec![OffsetCommitPartition::default()];
    let topics = vec![OffsetCommitTopic {
        name: "read-by-alice".to_owned(),
        partitions,
        ..Default::default()
    }];
    let commit = OffsetCommitRequest { group_id: name(), topics, ..Default::default() };
    callers.ask(commit, group(O::Read)).await?;
    let groups = vec![OffsetFetchGroup { group_id: name(), ..Default::default() }];
    callers.ask(OffsetFetchRequest { groups, ..Default::default() }, group(O::Describe)).await?;
    callers
        .ask(
            JoinGroupRequest { group_id: name(), session_timeout_ms: 1, ..Default::default() },
            group(O::Read),
        )
        .await?;
    callers
        .ask(HeartbeatRequest { group_id: name(), ..Default::default() }, group(O::Read))
        .await?;
    callers
        .ask(SyncGroupRequest { group_id: name(), ..Default::default() }, group(O::Read))
        .await?;
    callers
        .ask(LeaveGroupRequest { group_id: name(), ..Default::default() }, group(O::Read))
        .await?;
    let beat = ConsumerGroupHeartbeatRequest { group_id: name(), ..Default::default() };
    callers.ask(beat, group(O::Read)).await?;
    let describe = DescribeGroupsRequest { groups: vec![name()], ..Default::default() };
    callers.ask(describe, group(O::Describe)).await?;
    let describe = ConsumerGroupDescribeRequest { group_ids: vec![name()], ..Default::default() };
    callers.ask(describe, group(O::Describe)).await?;
    callers.ask(DeleteGroupsRequest { group_names: vec![name()] }, group(O::Delete)).await?;
    callers
        .ask(OffsetDeleteRequest { group_id: name(), ..Default::default() }, group(O::Delete))
        .await?;

    let beat = ShareGroupHeartbeatRequest {
        group_id: name(),
        member_id: name(),
        subscribed_topic_names: Some(Vec::new()),
        ..Default::default()
    };
    callers.ask(beat, group(O::Read)).await?;
    let describe = ShareGroupDescribeRequest { group_ids: vec![name()], ..Default::default() };
    callers.ask(describe, group(O::Describe)).await?;
    let (group_id, member_id) = (Some(name()), Some(name()));
    let fetch = ShareFetchRequest {
        group_id: group_id.clone(),
        member_id: member_id.clone(),
        ..Default::default()
    };
    callers.ask(fetch, group(O::Read)).await?;
    let share_session_epoch = 1;
    let acknowledge =
        ShareAcknowledgeRequest { group_id, member_id, share_session_epoch, ..Default::default() };
    callers.ask(acknowledge, group(O::Read)).await?;
    let groups = vec![ShareGroupOffsetsWanted { group_id: name(), topics: None }];
    callers.ask(DescribeShareGroupOffsetsRequest { groups }, group(O::Describe)).await?;
    let alter = AlterShareGroupOffsetsRequest { group_id: name(), topics: Vec::new() };
    callers.ask(alter, group(O::Read)).await?;
    let delete = DeleteShareGroupOffsetsRequest { group_id: name(), topics: Vec::new() };
    callers.ask(delete, group(O::Delete)).await?;

    let transactional_id = |operation| Right(operation, K::TransactionalId);
    callers.guarded.allow("alice", O::Write, K::Topic, "read-by-alice").await?;
    let topics = vec![TxnTopic { name: "read-by-alice".to_owned(), partitions: vec![0] }];
    let add = AddPartitionsToTxnRequest { transactional_id: name(), topics, ..Default::default() };
    callers.ask(add, transactional_id(O::Write)).await?;
    // Of a group that alice may always read.
    callers.guarded.allow("alice", O::Read, K::Group, "read-by-alice").await?;
    let group_id = || "read-by-alice".to_owned();
    let id = name();
    let add =
        AddOffsetsToTxnRequest { transactional_id: id, group_id: group_id(), ..Default::default() };
    callers.ask(add, transactional_id(O::Write)).await?;
    let end = EndTxnRequest { transactional_id: name(), ..Default::default() };
    callers.ask(end, transactional_id(O::Write)).await?;
    let partitions = vec![TxnOffsetCommitPartition::default()];
    let commit = TxnOffsetCommitRequest {
        transactional_id: name(),
        group_id: group_id(),
        topics: vec![TxnOffsetCommitTopic {
            name: "read-by-alice".to_owned(),
            partitions,
            ..Default::default()
        }],
        ..Default::default()
    };
    callers.ask(commit, transactional_id(O::Write)).await?;
    let describe = DescribeTransactionsRequest { transactional_ids: vec![name()] };
    callers.ask(describe, transactional_id(O::Describe)).await?;
    callers.ask(ListTransactionsRequest::default(), Nothing).await?;

    callers.ask(DescribeLogDirsRequest::default(), cluster(O::Describe)).await?;
    let one = vec![DescribableTopic { name: name(), partitions: vec![0] }];
    let elect = ElectLeadersRequest { topic_partitions: Some(one), ..Default::default() };
    callers.ask(elect, cluster(O::Alter)).await?;
    let partitions = vec![ReassignablePartition { index: 0, replicas: None }];
    let topics = vec![ReassignableTopic { name: name(), partitions }];
    let reassign = AlterPartitionReassignmentsRequest { topics, ..Default::default() };
    callers.ask(reassign, cluster(O::Alter)).await?;
    callers.ask(ListPartitionReassignmentsRequest::default(), cluster(O::Describe)).await?;
    callers.ask(DescribeClientQuotasRequest::default(), cluster(O::DescribeConfigs)).await?;
    let entity = QuotaEntity { entity_type: "client-id".to_owned(), name: Some(name()) };
    let entries = vec![AlteredQuotas { entity: vec![entity], ops: vec![] }];
    let alter = AlterClientQuotasRequest { entries, validate_only: true };
    callers.ask(alter, cluster(O::AlterConfigs)).await?;
    let any = DescribeAclsRequest {
        resource_type: 1,
        pattern_type: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    callers.ask(any, cluster(O::Describe)).await?;
    let create = CreateAclsRequest { creations: vec![AclCreation::default()] };
    callers.ask(create, cluster(O::Alter)).await?;
    let delete = DeleteAclsRequest { filters: vec![AclsFilter::default()] };
    callers.ask(delete, cluster(O::Alter)).await?;
    callers.ask(DescribeUserScramCredentialsRequest::default(), cluster(O::Describe)).await?;
    let deletions = vec![ScramCredentialDeletion { name: name(), mechanism: 1 }];
    let alter = AlterUserScramCredentialsRequest { deletions, ..Default::default() };
    callers.ask(alter, cluster(O::Alter)).await?;
    // Last, because who may, does.
    let topics = vec![DeletableTopic { name: Some(name()), ..Default::default() }];
    callers.ask(DeleteTopicsRequest { topics, ..Default::default() }, topic(O::Delete)).await?;

    callers.asked.sort_unstable();
    callers.asked.dedup();
    let all: Vec<i16> = APIS.iter().map(|api| api.key).collect();
    assert_eq!(callers.asked, all, "each request needs a line");
    Ok(())
}

/// Nobody learns which users there are, and a login is over with its user.
#[tokio::test]
async fn a_wrong_login_is_told_once_and_hung_up_on() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    for (user, password) in [("alice", "wrong"), ("nobody", PASSWORD), ("alice", "")] {
        let (mut connection, code) = log_in(&*guarded.plain, &address, user, password).await?;
        assert_eq!(code, ErrorCode::SaslAuthenticationFailed, "{user}");
        connection.ask(0, &ApiVersionsRequest::default()).await.expect_err("it is closed");
    }
    let log = guarded.cluster.nodes()[0].log()?;
    assert_eq!(log.matches("refused: a login").count(), 2, "once a minute for each user");
    let (mut alice, _) = log_in(&*guarded.plain, &address, "alice", PASSWORD).await?;
    alice.ask(0, &ApiVersionsRequest::default()).await?;
    guarded.admin.delete_user("alice").await?;
    alice.ask(0, &ApiVersionsRequest::default()).await.expect_err("its user is gone");
    Ok(())
}

/// Who has not logged in is not listened to for long.
#[tokio::test]
async fn a_login_has_a_length() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let long = "x".repeat(100 * 1024);
    let (_, code) = log_in(&*guarded.plain, &address, "alice", &long).await?;
    assert_eq!(code, ErrorCode::SaslAuthenticationFailed, "as any other wrong password");
    let (_, code) = log_in(&*guarded.plain, &address, &long, PASSWORD).await?;
    assert_eq!(code, ErrorCode::SaslAuthenticationFailed, "as any other unknown user");
    let longer = long.repeat(6);
    let refused = log_in(&*guarded.plain, &address, "alice", &longer).await;
    assert!(refused.is_err(), "it is hung up on before the end");
    guarded.seen_by(&long).await.expect_err("too long for a header");
    guarded.seen_by("alice").await?;
    Ok(())
}

/// Otherwise anybody could have them hung up on.
#[tokio::test]
async fn strangers_make_room_and_not_who_has_logged_in() -> anyhow::Result<()> {
    const MOST: usize = 64;
    let guarded = Guarded::start_with(&format!("max_connections = {MOST}\n")).await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let (mut alice, _) = log_in(&*guarded.plain, &address, "alice", PASSWORD).await?;
    let mut strangers = Vec::new();
    for _ in 0..1000 {
        let mut stranger = Connection::open_over(&*guarded.plain, &address).await?;
        stranger.ask(0, &ApiVersionsRequest::default()).await?;
        strangers.push(stranger);
    }
    alice.ask(0, &ApiVersionsRequest::default()).await.expect("she was silent, and is known");
    let first = &mut strangers[0];
    first.ask(0, &ApiVersionsRequest::default()).await.expect_err("it has made room");
    Ok(())
}

#[tokio::test]
async fn anonymous_clients_may_send_large_requests_once_an_acl_admits_them() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    let request = crate::large_records::kafka_write(NAME, 0, &vec![7; 600_000].into())?;
    let write =
        async || Connection::open_over(&*guarded.plain, &address).await?.ask(11, &request).await;
    write().await.expect_err("the connection is closed");
    guarded.allow("ANONYMOUS", O::Write, K::Topic, NAME).await?;
    assert_eq!(write().await?.topics[0].partitions[0].error_code, ErrorCode::None);
    Ok(())
}
