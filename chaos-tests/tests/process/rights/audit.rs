//! Destructive operations are audited, whichever port they come through.

use super::{Guarded, NAME, local};
use ottla_chaos::kafka::Connection;
use ottla_kafka::messages::*;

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
