//! A delayed request has no effect on a later lease.

use super::client;
use super::workers::{ShareSession, WorkStream};
use crate::plain::offset_of;
use crate::queue_edges::{JOBS, next, one_node, send, until_dead_letters};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, ottla as operate, wait_until};
use ottla_client::{Client, ProducerRecord};
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::ShareGroupHeartbeatRequest;
use ottla_proto::ApiError;
use ottla_proto::internal::v1 as wire;
use ottla_proto::v1::{self, ErrorReason as R, Verdict};
use std::time::Duration;
use v1::share_group_service_client::ShareGroupServiceClient;
use wire::share_coordinator_service_client::ShareCoordinatorServiceClient;

/// Three nodes and a queue with one job. Also returns the queue's coordinator.
async fn three_nodes() -> anyhow::Result<(Cluster, Client, u64)> {
    let cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    operate(&cluster.bootstrap(), &["queue", "set", JOBS, "--lease", "10m"])?;
    let client = client(&cluster).await?;
    send(&client, ProducerRecord::value("job")).await?;
    let coordinator = client.admin().describe_share_group(JOBS).await?.coordinator_id;
    Ok((cluster, client, coordinator))
}

async fn worker_at(cluster: &mut Cluster, node: u64) -> anyhow::Result<WorkStream> {
    WorkStream::open(cluster.node(node).channel()?, JOBS).await
}

#[tokio::test]
async fn a_repeated_return_does_not_end_the_next_lease() -> anyhow::Result<()> {
    let (mut cluster, client, coordinator) = three_nodes().await?;
    let mut first = worker_at(&mut cluster, coordinator % 3 + 1).await?;
    let returned = first.take(1).await?.remove(0);
    assert_eq!(first.settle(&returned, Verdict::Return).await?, None);
    let job = next(&mut client.work_queue(JOBS).open()).await?;
    assert_eq!(first.settle(&returned, Verdict::Return).await?, Some(R::JobNotLeased));
    Ok(job.accept().await?)
}

#[tokio::test]
async fn a_settlement_without_a_lease_id_does_not_reach_a_recreated_topic() -> anyhow::Result<()> {
    let (mut cluster, client) = one_node().await?;
    send(&client, ProducerRecord::value("old")).await?;
    let mut first = worker_at(&mut cluster, 1).await?;
    let old = v1::SharedJob { lease_id: 0, ..first.take(1).await?.remove(0) };
    client.admin().delete_topic(JOBS).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    send(&client, ProducerRecord::value("new")).await?;
    let job = next(&mut client.work_queue(JOBS).open()).await?;
    assert_eq!(first.settle(&old, Verdict::Accept).await?, Some(R::JobNotLeased));
    Ok(job.accept().await?)
}

/// A node that resumes forwards the extensions of an abandoned stream, and then its end.
#[tokio::test]
async fn an_abandoned_stream_does_not_take_its_lease_back() -> anyhow::Result<()> {
    let (mut cluster, client, coordinator) = three_nodes().await?;
    let mut abandoned = worker_at(&mut cluster, coordinator % 3 + 1).await?;
    let job = abandoned.take(1).await?.remove(0);
    let mut current = worker_at(&mut cluster, coordinator).await?;
    assert_eq!(current.settle(&job, Verdict::Extend).await?, None);
    abandoned.settle(&job, Verdict::Extend).await?;
    drop(abandoned);
    wait_until("the abandoned stream has left", async || {
        let workers = client.admin().describe_share_group(JOBS).await?.workers;
        anyhow::ensure!(workers.len() == 1, "{workers:?}");
        Ok(())
    })
    .await?;
    assert_eq!(current.settle(&job, Verdict::Accept).await?, None);
    Ok(())
}

#[tokio::test]
async fn a_delayed_fetch_or_leave_does_not_release_the_jobs_of_a_share_session()
-> anyhow::Result<()> {
    let (mut cluster, _, coordinator) = three_nodes().await?;
    let (topic, leader) = (cluster.describe(JOBS).await?, cluster.leader(JOBS, 0).await?);
    let partitions =
        vec![wire::PartitionList { topic_id: topic.topic_id.clone(), partitions: vec![0] }];
    let connection = Connection::open(&cluster.node(leader).kafka_address()).await?;
    let mut session = ShareSession::new(connection, topic);
    assert_eq!(session.take().await?, [0]);

    // What a former leader forwards for the first fetch of an earlier session.
    let take = wire::ShareTake {
        join: None,
        lease_id: 0,
        member_id: ShareSession::MEMBER.to_owned(),
        most: 1,
        wait_ms: 100,
        has_none_of: partitions.clone(),
        partitions,
        metadata_offset: 1,
    };
    let request = Some(wire::share_request::Request::Take(take));
    let request = wire::ShareRequest { group: JOBS.to_owned(), request, ..Default::default() };
    ShareCoordinatorServiceClient::new(cluster.node(coordinator).channel()?).share(request).await?;

    let leave = ShareGroupHeartbeatRequest {
        group_id: JOBS.to_owned(),
        member_id: ShareSession::MEMBER.to_owned(),
        member_epoch: -1,
        ..Default::default()
    };
    let mut other = Connection::open(&cluster.node(coordinator % 3 + 1).kafka_address()).await?;
    assert_eq!(other.ask(1, &leave).await?.error_code, ErrorCode::None);
    assert_eq!(session.fetch(Some(0)).await?.0.acknowledge_error_code, ErrorCode::None);
    Ok(())
}

/// When it resumes, the frozen coordinator finds the job's last lease expired.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_replaced_coordinator_writes_no_dead_letter_for_an_accepted_job() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, "session_timeout_ms = 3000\n").await?;
    for topic in [JOBS, "jobs-dead"] {
        cluster.create_topic(topic, 1, &[]).await?;
    }
    operate(
        &cluster.bootstrap(),
        &["queue", "set", JOBS, "--lease", "8s", "--max-deliveries", "1"],
    )?;
    let client = client(&cluster).await?;
    let coordinator = client.admin().describe_share_group(JOBS).await?.coordinator_id;
    let mut worker = worker_at(&mut cluster, coordinator % 3 + 1).await?;
    send(&client, ProducerRecord::value("accepted")).await?;
    let job = worker.take(1).await?.remove(0);
    send(&client, ProducerRecord::value("rejected").deliver_after(Duration::from_secs(8))).await?;
    cluster.node(coordinator).pause()?;
    assert_eq!(worker.settle(&job, Verdict::Accept).await?, None);
    let job = worker.take(1).await?.remove(0);
    assert_eq!(worker.settle(&job, Verdict::Reject).await?, None);
    until_dead_letters(&client, 1).await?;
    cluster.node(coordinator).resume()?;
    cluster.wait_healthy().await?;
    let leader = cluster.leader("jobs-dead", 0).await?;
    assert_eq!(offset_of(&cluster, leader, "jobs-dead", v1::OffsetPosition::Latest).await?, 1);
    Ok(())
}

#[tokio::test]
async fn an_abandoned_change_has_no_effect_after_a_later_one() -> anyhow::Result<()> {
    let (mut cluster, client, coordinator) = three_nodes().await?;
    let mut node = ShareGroupServiceClient::new(cluster.node(coordinator % 3 + 1).channel()?);
    let name = || JOBS.to_owned();
    let purge = |fencing_token| v1::CancelJobsRequest {
        group: name(),
        topic: name(),
        fencing_token,
        ..Default::default()
    };
    let status = node.cancel_jobs(purge(Some(0))).await.expect_err("0 is never valid");
    let fencing_token = ApiError::from_status(&status).fencing_token();
    client.admin().cancel_jobs(JOBS, JOBS, None).await?;
    send(&client, ProducerRecord::value("later")).await?;

    let reset = v1::AlterShareGroupRequest {
        group: name(),
        replace: true,
        fencing_token,
        ..Default::default()
    };
    let delete = v1::DeleteShareGroupRequest { group: name(), fencing_token };
    for status in [
        node.cancel_jobs(purge(fencing_token)).await.expect_err("purged"),
        node.alter_share_group(reset).await.expect_err("altered"),
        node.delete_share_group(delete).await.expect_err("deleted"),
    ] {
        assert_eq!(ApiError::from_status(&status).reason, R::InvalidUpdateVersion);
    }
    assert_eq!(next(&mut client.work_queue(JOBS).open()).await?.value_str(), "later");
    Ok(())
}
