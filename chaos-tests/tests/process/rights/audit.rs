//! The audit log has every change, whichever port it comes through, and users cannot erase it.

use super::kafka::log_in;
use super::{Guarded, NAME, acl, local};
use crate::queue_edges::PATIENCE;
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::v1::{self, ErrorReason as R};
use ottla_client::{PartitionReader, ReaderOptions, StartPosition, TopicChange};
use ottla_kafka::messages::*;
use ottla_proto::AUDIT_TOPIC;
use std::time::Duration;
use tokio::time::timeout;

#[tokio::test]
async fn deletions_are_audited_on_both_ports() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let (admin, node) = (&guarded.admin, &guarded.cluster.nodes()[0]);
    admin.delete_records(NAME, 0, None).await?;
    admin.delete_group("grpc").await.expect_err("there is no such group");
    admin.subscribe_share_group("queue", [NAME]).await?;
    admin.cancel_jobs("queue", NAME, None).await?;
    admin.delete_share_group("queue").await?;

    let mut kafka = Connection::open_over(&*guarded.node, &local(&node.kafka_address())?).await?;
    let partitions = vec![DeleteRecordsPartition { index: 0, offset: 0 }];
    let topics = vec![DeleteRecordsTopic { name: NAME.to_owned(), partitions }];
    kafka.ask(2, &DeleteRecordsRequest { topics, timeout_ms: 30_000 }).await?;
    kafka.ask(0, &OffsetDeleteRequest { group_id: "kafka".into(), ..Default::default() }).await?;
    kafka.ask(2, &DeleteGroupsRequest { group_names: vec!["kafka".into()] }).await?;

    let log = node.log()?;
    let entries = |parts: &[&str]| {
        let audited = log.lines().filter(|line| line.contains("ottla_audit"));
        audited.filter(|line| parts.iter().all(|part| line.contains(part))).count()
    };
    assert_eq!(entries(&["DeleteRecordsRequest", "done"]), 2, "one for each port in\n{log}");
    for parts in [
        &["DeleteGroupRequest", "grpc", "UNKNOWN_GROUP"][..],
        &["DeleteGroupRequest", "kafka"],
        &["DeleteOffsets", "kafka"],
        // Once each: the request that only fetches a fencing token is not audited.
        &["CancelJobsRequest", "queue"],
        &["DeleteShareGroupRequest", "queue"],
    ] {
        assert_eq!(entries(parts), 1, "{parts:?} in\n{log}");
    }
    Ok(())
}

#[tokio::test]
async fn the_topic_names_every_acl_reset_and_guessed_user() -> anyhow::Result<()> {
    let guarded = Guarded::start().await?;
    let acls = (0..600).map(|number| acl("bob", O::Read, K::Topic, &format!("orders-{number}")));
    guarded.admin.alter_acls(acls.collect(), vec![]).await?;
    let offset = v1::OffsetCommit { topic: NAME.to_owned(), ..Default::default() };
    for _ in 0..3 {
        guarded.admin.commit_offsets("standalone", vec![offset.clone()]).await?;
    }
    let address = local(&guarded.cluster.nodes()[0].kafka_address())?;
    for user in ["hunter2", "alice", "eve"] {
        log_in(&*guarded.plain, &address, user, "wrong").await?;
    }

    let (start, options) = (StartPosition::Start, ReaderOptions::default());
    let mut reader = PartitionReader::open(&guarded.client, AUDIT_TOPIC, 0, start, options).await?;
    let (mut actions, mut guessed) = (String::new(), Vec::new());
    while guessed.len() < 3 {
        let batch = timeout(PATIENCE, reader.next_batch()).await??;
        for record in batch.into_iter().flat_map(|batch| batch.records) {
            let event: serde_json::Value =
                serde_json::from_slice(&record.value.unwrap_or_default())?;
            let action = event["action"].as_str().unwrap_or_default();
            guessed.extend(action.starts_with("a login").then(|| event["user"].clone()));
            actions += action;
        }
    }
    assert_eq!(actions.matches("allow bob: Read on topic `orders-").count(), 600);
    assert_eq!(actions.matches("CommitOffsets { group: \"standalone\"").count(), 1);
    assert_eq!(guessed, ["ANONYMOUS", "alice", "eve"]);

    guarded.allow("alice", O::All, K::Topic, "*").await?;
    let alice = guarded.admin_as("alice").await?;
    let set = [("retention.ms".to_owned(), "1".to_owned())].into();
    let altered =
        alice.alter_topic(AUDIT_TOPIC, TopicChange { set, ..Default::default() }).await.map(drop);
    let deleted = alice.delete_records(AUDIT_TOPIC, 0, None).await.map(drop);
    assert!(
        [altered, deleted].iter().all(|it| it.as_ref().is_err_and(|it| it.is(R::AccessDenied)))
    );
    Ok(())
}

#[tokio::test]
async fn a_change_whose_caller_disconnects_is_audited() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic(NAME, 1, &[]).await?;
    [2, 3].into_iter().try_for_each(|node| cluster.node(node).pause())?;
    let node = &cluster.nodes()[0];
    let mut client = v1::topic_service_client::TopicServiceClient::new(node.channel()?);
    let deletion =
        client.delete_topic(v1::DeleteTopicRequest { name: NAME.to_owned(), ..Default::default() });
    timeout(Duration::from_secs(2), deletion).await.expect_err("there is no majority");
    wait_until("the change is audited", async || {
        let is_entry = |line: &str| line.contains("DeleteTopicRequest") && line.contains("unknown");
        anyhow::ensure!(node.log()?.lines().any(is_entry));
        Ok(())
    })
    .await
}
