//! What Kafka's own tools ask of a cluster, beside reading and writing.

use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, Node, wait_until};
use ottla_commitlog::format::{BatchOptions, NewRecord, encode_batch};
use ottla_kafka::messages::*;
use ottla_kafka::{Double, ErrorCode};

const TOPIC: &str = "orders";

async fn cluster() -> anyhow::Result<(Cluster, Vec<Connection>)> {
    let cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    let mut nodes = Vec::new();
    for address in cluster.nodes().iter().map(Node::kafka_address) {
        nodes.push(Connection::open(&address).await?);
    }
    Ok((cluster, nodes))
}

/// Creates the topic, with its partitions where they are wanted, and waits until every node knows
/// it: a node that does not yet answers as to a topic that does not exist.
async fn create(nodes: &mut [Connection], places: &[&[i32]]) -> anyhow::Result<()> {
    let assignment = |(index, nodes): (usize, &&[i32])| ReplicaAssignment {
        partition_index: index as i32,
        broker_ids: nodes.to_vec(),
    };
    let topic = CreatableTopic {
        name: TOPIC.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        assignments: places.iter().enumerate().map(assignment).collect(),
        ..CreatableTopic::default()
    };
    let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let created = nodes[0].ask(7, &create).await?;
    anyhow::ensure!(created.topics[0].error_code == ErrorCode::None, "{created:?}");
    for node in nodes {
        wait_until("the node knows the topic", async || {
            let told = partitions(node).await?;
            anyhow::ensure!(told.len() == places.len(), "{told:?}");
            Ok(())
        })
        .await?;
    }
    Ok(())
}

async fn partitions(node: &mut Connection) -> anyhow::Result<Vec<MetadataPartition>> {
    let name = MetadataTopicName { name: Some(TOPIC.to_owned()), ..Default::default() };
    let ask = MetadataRequest { topics: Some(vec![name]), ..MetadataRequest::default() };
    Ok(node.ask(12, &ask).await?.topics.remove(0).partitions)
}

#[tokio::test]
async fn replicas_are_placed_moved_and_lead() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[1, 2], &[2, 3]]).await?;
    let node = &mut nodes[0];
    let replicas = |all: &[MetadataPartition]| -> Vec<_> {
        all.iter().map(|one| (one.replica_nodes.clone(), one.leader_id)).collect()
    };
    assert_eq!(replicas(&partitions(node).await?), [(vec![1, 2], 1), (vec![2, 3], 2)]);

    let reassign = |index, replicas| {
        let partitions = vec![ReassignablePartition { index, replicas }];
        let topics = vec![ReassignableTopic { name: TOPIC.to_owned(), partitions }];
        AlterPartitionReassignmentsRequest { topics, timeout_ms: 10_000, ..Default::default() }
    };
    let codes = async |node: &mut Connection, index, replicas| {
        let told = node.ask(0, &reassign(index, replicas)).await?;
        anyhow::Ok(told.responses[0].partitions[0].error_code)
    };
    for (replicas, code) in
        [(vec![2], ErrorCode::InvalidReplicationFactor), (vec![2, 3], ErrorCode::None)]
    {
        let request = AlterPartitionReassignmentsRequest {
            allow_replication_factor_change: false,
            ..reassign(1, Some(replicas))
        };
        assert_eq!(node.ask(1, &request).await?.responses[0].partitions[0].error_code, code);
    }
    assert_eq!(codes(node, 0, Some(vec![3, 2])).await?, ErrorCode::None);
    assert_eq!(codes(node, 0, Some(vec![9])).await?, ErrorCode::InvalidReplicaAssignment);
    assert_eq!(codes(node, 7, Some(vec![1])).await?, ErrorCode::UnknownTopicOrPartition);
    assert_eq!(codes(node, 1, None).await?, ErrorCode::NoReassignmentInProgress);
    wait_until("the replica has moved", async || {
        let moving = node.ask(0, &ListPartitionReassignmentsRequest::default()).await?;
        anyhow::ensure!(moving.topics.is_empty(), "{moving:?}");
        Ok(())
    })
    .await?;
    assert_eq!(partitions(node).await?[0].replica_nodes, [3, 2]);

    // The first replica leads by now, or is elected.
    let elect = |topic_partitions| ElectLeadersRequest { topic_partitions, ..Default::default() };
    node.ask(2, &elect(None)).await?;
    assert_eq!(partitions(node).await?[0].leader_id, 3);
    let one = DescribableTopic { name: TOPIC.to_owned(), partitions: vec![0] };
    let again = node.ask(2, &elect(Some(vec![one]))).await?;
    assert_eq!(again.results[0].partitions[0].error_code, ErrorCode::ElectionNotNeeded);
    Ok(())
}

#[tokio::test]
async fn logs_epochs_and_offsets_are_told() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[2, 1]]).await?;
    let record = NewRecord { value: Some("v".into()), ..NewRecord::default() };
    let batch = encode_batch(&[record], &BatchOptions::default())?;
    let partitions = vec![ProducePartition { index: 0, records: Some(batch.freeze()) }];
    let topics = vec![ProduceTopic { name: TOPIC.to_owned(), partitions, ..Default::default() }];
    let write = ProduceRequest { acks: -1, timeout_ms: 30_000, topics, ..Default::default() };
    let written = nodes[1].ask(11, &write).await?;
    assert_eq!(written.topics[0].partitions[0].error_code, ErrorCode::None);

    let ask = DescribeLogDirsRequest { topics: None };
    for (node, has_it) in nodes.iter_mut().zip([true, true, false]) {
        let told = node.ask(4, &ask).await?;
        let logs = told.results[0].topics.iter().find(|topic| topic.name == TOPIC);
        assert_eq!(logs.is_some_and(|logs| logs.partitions[0].size > 60), has_it, "{told:?}");
        assert!(told.results[0].total_bytes > told.results[0].usable_bytes);
    }

    let end_of = |leader_epoch, current_leader_epoch| {
        let partition = EpochPartition { index: 0, current_leader_epoch, leader_epoch };
        let topic = EpochTopic { name: TOPIC.to_owned(), partitions: vec![partition] };
        OffsetForLeaderEpochRequest { topics: vec![topic], ..Default::default() }
    };
    let mut told = Vec::new();
    for (epoch, current) in [(0, 0), (7, -1), (0, 7)] {
        let end = nodes[1].ask(4, &end_of(epoch, current)).await?;
        let end = &end.topics[0].partitions[0];
        told.push((end.error_code, end.leader_epoch, end.end_offset));
    }
    let unknown = (ErrorCode::UnknownLeaderEpoch, -1, -1);
    assert_eq!(told, [(ErrorCode::None, 0, 1), (ErrorCode::None, -1, -1), unknown]);
    Ok(())
}

#[tokio::test]
async fn quotas_and_options_are_set() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    let entity = |name: Option<&str>| {
        vec![QuotaEntity { entity_type: "client-id".to_owned(), name: name.map(str::to_owned) }]
    };
    let set = |name, value, remove| {
        let key = "producer_byte_rate".to_owned();
        let ops = vec![QuotaOperation { key, value: Double(value), remove }];
        let entries = vec![AlteredQuotas { entity: entity(name), ops }];
        AlterClientQuotasRequest { entries, validate_only: false }
    };
    let mut told = Vec::new();
    for (name, value, remove) in
        [(Some("a"), 2_048.0, false), (None, 4_096.0, false), (Some("a"), 1.0, false)]
    {
        told.push(nodes[0].ask(1, &set(name, value, remove)).await?.entries[0].error_code);
    }
    assert_eq!(told, [ErrorCode::None; 3]);
    let all = DescribeClientQuotasRequest::default();
    let found = nodes[0].ask(1, &all).await?.entries.expect("no error");
    let rate = |entry: &QuotaEntry| (entry.entity[0].name.clone(), entry.values[0].value.0);
    let found: Vec<_> = found.iter().map(rate).collect();
    assert_eq!(found, [(None, 4_096.0), (Some("a".to_owned()), 1_024.0)], "the lowest rate");

    // As `kafka-configs --entity-type brokers --entity-default` does.
    let config = |name: &str, value: &str| IncrementalConfig {
        name: name.to_owned(),
        config_operation: 0,
        value: Some(value.to_owned()),
    };
    // The last two as `kafka-reassign-partitions --throttle` does.
    let configs = vec![
        config("num.partitions", "5"),
        config("log.retention.ms", "60000"),
        config("leader.replication.throttled.rate", "1000000"),
        config("follower.replication.throttled.rate", "1000000"),
    ];
    let resource = IncrementalResource { resource_type: 4, resource_name: String::new(), configs };
    let alter = IncrementalAlterConfigsRequest { resources: vec![resource], validate_only: false };
    let altered = nodes[0].ask(1, &alter).await?;
    assert_eq!(altered.responses[0].error_code, ErrorCode::None, "{altered:?}");
    let topic = CreatableTopic {
        name: TOPIC.to_owned(),
        num_partitions: -1,
        replication_factor: -1,
        ..CreatableTopic::default()
    };
    let create = CreateTopicsRequest { topics: vec![topic], ..CreateTopicsRequest::default() };
    let created = nodes[0].ask(7, &create).await?.topics.remove(0);
    let retention = created.configs.into_iter().flatten().find(|one| one.name == "retention.ms");
    assert_eq!(created.num_partitions, 5);
    assert_eq!(retention.and_then(|one| one.value).as_deref(), Some("60000"));
    Ok(())
}

/// As Terraform and MirrorMaker do: they set or delete every option, and read the result back.
#[tokio::test]
async fn every_described_option_can_be_set_and_deleted() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[1]]).await?;
    let node = &mut nodes[0];
    let defaults = topic_options(node).await?;
    let find = |name: &str| defaults.iter().find(|one| one.name == name).expect("described");
    assert_eq!(defaults.len(), 47, "Kafka's options, and ten of Ottla's own");
    assert_eq!(find("min.insync.replicas").value.as_deref(), Some("1"));
    let documentation = find("preallocate").documentation.as_deref();
    assert!(documentation.is_some_and(|text| text.starts_with("Has no effect")));

    // SET makes the topic the source, and DELETE the default.
    for (config_operation, config_source) in [(0, 1), (1, 5)] {
        let change = |one: &Config| IncrementalConfig {
            name: one.name.clone(),
            config_operation,
            value: one.value.clone(),
        };
        let configs = defaults.iter().map(change).collect();
        let resource_name = TOPIC.to_owned();
        let resources = vec![IncrementalResource { resource_type: 2, resource_name, configs }];
        let alter = IncrementalAlterConfigsRequest { resources, validate_only: false };
        let altered = node.ask(1, &alter).await?;
        assert_eq!(altered.responses[0].error_code, ErrorCode::None, "{altered:?}");
        let expected: Vec<_> =
            defaults.iter().map(|one| Config { config_source, ..one.clone() }).collect();
        assert_eq!(topic_options(node).await?, expected);
    }
    Ok(())
}

async fn topic_options(node: &mut Connection) -> anyhow::Result<Vec<Config>> {
    let resource_name = TOPIC.to_owned();
    let resource = DescribedResource { resource_type: 2, resource_name, configuration_keys: None };
    let describe = DescribeConfigsRequest {
        resources: vec![resource],
        include_synonyms: false,
        include_documentation: true,
    };
    Ok(node.ask(4, &describe).await?.results.remove(0).configs)
}

/// Clients send this request to any one node, whichever coordinates the group.
#[tokio::test]
async fn every_node_lists_all_config_resources() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[1, 2], &[1, 2]]).await?;
    commit(&mut nodes).await?;
    for node in &mut nodes {
        let list = ListConfigResourcesRequest { resource_types: vec![2, 4, 16, 32] };
        let listed = node.ask(1, &list).await?.config_resources;
        let mut found: Vec<_> =
            listed.iter().map(|one| (one.resource_type, one.resource_name.as_str())).collect();
        found.retain(|(_, name)| !name.starts_with("__"));
        assert_eq!(found, [(2, TOPIC), (4, "1"), (4, "2"), (4, "3"), (32, "g")]);
        assert_eq!(node.ask(0, &list).await?, ListConfigResourcesResponse::default());
    }
    Ok(())
}

/// As a consumer with `group.protocol=consumer` does when it is closed.
#[tokio::test]
async fn a_member_leaves_without_a_subscription() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[1, 2]]).await?;
    let find = FindCoordinatorRequest { key: "g".to_owned(), ..FindCoordinatorRequest::default() };
    let coordinator = nodes[0].ask(1, &find).await?;
    let node = &mut nodes[usize::try_from(coordinator.node_id)? - 1];
    let beat = |member_epoch, topics: &[&str]| ConsumerGroupHeartbeatRequest {
        group_id: "g".to_owned(),
        member_id: "one".to_owned(),
        member_epoch,
        rebalance_timeout_ms: 10_000,
        subscribed_topic_names: Some(topics.iter().map(|topic| (*topic).to_owned()).collect()),
        topic_partitions: Some(vec![]),
        ..ConsumerGroupHeartbeatRequest::default()
    };
    wait_until("the member has joined", async || {
        let joined = node.ask(1, &beat(0, &[TOPIC])).await?;
        anyhow::ensure!(joined.error_code == ErrorCode::None, "{joined:?}");
        Ok(())
    })
    .await?;
    let left = node.ask(1, &beat(-1, &[])).await?;
    assert_eq!((left.error_code, left.member_epoch), (ErrorCode::None, -1));
    let ask =
        ConsumerGroupDescribeRequest { group_ids: vec!["g".to_owned()], ..Default::default() };
    let group = node.ask(1, &ask).await?.groups.remove(0);
    assert!(group.members.is_empty(), "{group:?}");
    Ok(())
}

#[tokio::test]
async fn committed_offsets_are_deleted() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[1, 2], &[1, 2]]).await?;
    let coordinator = commit(&mut nodes).await?;
    let node = &mut nodes[coordinator];
    let partitions = [1, 9].map(|index| OffsetDeletePartition { index }).into();
    let topics = vec![OffsetDeleteTopic { name: TOPIC.to_owned(), partitions }];
    let deleted = node.ask(0, &OffsetDeleteRequest { group_id: "g".to_owned(), topics }).await?;
    let codes: Vec<_> = deleted.topics[0].partitions.iter().map(|one| one.error_code).collect();
    assert_eq!(codes, [ErrorCode::None, ErrorCode::UnknownTopicOrPartition]);
    assert_eq!(committed(node).await?, [(0, 7)]);
    Ok(())
}

/// A consumer may ask the former coordinator just after a change. Told NOT_COORDINATOR, one with
/// librdkafka would not read its partitions until they are assigned anew.
#[tokio::test]
async fn every_node_tells_what_is_committed() -> anyhow::Result<()> {
    let (_cluster, mut nodes) = cluster().await?;
    create(&mut nodes, &[&[1, 2], &[1, 2]]).await?;
    commit(&mut nodes).await?;
    for node in &mut nodes {
        assert_eq!(committed(node).await?, [(0, 7), (1, 7)]);
    }
    Ok(())
}

/// Commits offset 7 of both partitions for the group `g`. Returns where its coordinator is.
async fn commit(nodes: &mut [Connection]) -> anyhow::Result<usize> {
    let find = FindCoordinatorRequest { key: "g".to_owned(), ..FindCoordinatorRequest::default() };
    let coordinator = usize::try_from(nodes[0].ask(1, &find).await?.node_id)? - 1;
    let partition =
        |index| OffsetCommitPartition { index, committed_offset: 7, ..Default::default() };
    let partitions = vec![partition(0), partition(1)];
    let commit = OffsetCommitRequest {
        group_id: "g".to_owned(),
        topics: vec![OffsetCommitTopic {
            name: TOPIC.to_owned(),
            partitions,
            ..Default::default()
        }],
        ..OffsetCommitRequest::default()
    };
    wait_until("the coordinator is there", async || {
        let committed = nodes[coordinator].ask(8, &commit).await?;
        let code = committed.topics[0].partitions[1].error_code;
        anyhow::ensure!(code == ErrorCode::None, "{code:?}");
        Ok(())
    })
    .await?;
    Ok(coordinator)
}

/// The partitions with committed offsets, and these.
async fn committed(node: &mut Connection) -> anyhow::Result<Vec<(i32, i64)>> {
    let fetch = OffsetFetchRequest { group_id: "g".to_owned(), topics: None, ..Default::default() };
    let told = node.ask(7, &fetch).await?;
    anyhow::ensure!(told.error_code == ErrorCode::None, "{:?}", told.error_code);
    let partitions = told.topics.iter().flat_map(|topic| &topic.partitions);
    Ok(partitions.map(|one| (one.index, one.committed_offset)).collect())
}
