//! Administrative requests that wait in a frozen node while the metadata changes.

use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla};
use ottla_kafka::messages::*;
use ottla_kafka::{Double, ErrorCode};

fn quota(client_id: &str) -> AlterClientQuotasRequest {
    let name = Some(client_id.to_owned());
    let entity = vec![QuotaEntity { entity_type: "client-id".to_owned(), name }];
    let key = "producer_byte_rate".to_owned();
    let ops = vec![QuotaOperation { key, value: Double(1e6), remove: false }];
    AlterClientQuotasRequest { entries: vec![AlteredQuotas { entity, ops }], validate_only: false }
}

/// The node resumes with a stale image. What it derives from that must not undo or miss the
/// changes that were made meanwhile.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_resumed_node_does_not_act_on_stale_metadata() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    let old = cluster.create_topic("orders", 1, &[]).await?;
    cluster.create_topic("kept", 1, &[]).await?;
    cluster.wait_healthy().await?;
    let connect = async |node: usize| {
        let mut connection = Connection::open(&cluster.nodes()[node - 1].kafka_address()).await?;
        connection.ask(3, &ApiVersionsRequest::default()).await?;
        anyhow::Ok(connection)
    };
    let (mut topics, mut quotas) = (connect(3).await?, connect(3).await?);
    let (mut acls, mut configs) = (connect(3).await?, connect(3).await?);
    let mut live = connect(1).await?;
    let node_1 = [cluster.nodes()[0].address()];

    cluster.node(3).pause()?;
    let by_id = vec![DeletableTopic { name: None, topic_id: old.topic_id[..].try_into()? }];
    let delete = DeleteTopicsRequest { topics: by_id, timeout_ms: 20_000, ..Default::default() };
    topics.send(6, &delete).await?;
    quotas.send(1, &quota("late")).await?;

    assert_eq!(live.ask(6, &delete).await?.responses[0].error_code, ErrorCode::None);
    ottla(&node_1, &["topic", "create", "orders"])?;
    ottla(&node_1, &["topic", "alter", "kept", "--config", "retention.ms=1000"])?;
    assert_eq!(live.ask(1, &quota("early")).await?.entries[0].error_code, ErrorCode::None);
    let creations = vec![AclCreation {
        resource_type: 2,
        resource_name: "kept".to_owned(),
        pattern_type: 3,
        principal: "User:ann".to_owned(),
        host: "*".to_owned(),
        operation: 3,
        permission_type: 3,
    }];
    let created = live.ask(2, &CreateAclsRequest { creations }).await?;
    assert_eq!(created.results[0].error_code, ErrorCode::None);

    let any = AclsFilter {
        resource_type: 1,
        pattern_type: 1,
        operation: 1,
        permission_type: 1,
        ..Default::default()
    };
    acls.send(2, &DeleteAclsRequest { filters: vec![any] }).await?;
    let defaults =
        AlteredResource { resource_type: 2, resource_name: "kept".to_owned(), configs: Vec::new() };
    configs
        .send(1, &AlterConfigsRequest { resources: vec![defaults], validate_only: false })
        .await?;
    cluster.node(3).resume()?;

    let deleted = topics.answer::<DeleteTopicsRequest>(6).await?;
    quotas.answer::<AlterClientQuotasRequest>(1).await?;
    let revoked = acls.answer::<DeleteAclsRequest>(2).await?;
    configs.answer::<AlterConfigsRequest>(1).await?;
    cluster.wait_healthy().await?;
    let in_force = live.ask(1, &DescribeClientQuotasRequest::default()).await?.entries;
    let checks = [
        ("the deletion failed", deleted.responses[0].error_code != ErrorCode::None),
        ("the new topic exists", cluster.describe("orders").await.is_ok()),
        ("both quotas are set", in_force.is_some_and(|entries| entries.len() == 2)),
        ("the ACL is deleted", revoked.filter_results[0].matching_acls.len() == 1),
        ("the option is reset", cluster.describe("kept").await?.configs.is_empty()),
    ];
    assert!(checks.iter().all(|(_, holds)| *holds), "{checks:?}");
    Ok(())
}
