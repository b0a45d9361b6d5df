//! Quotas throttle workers on both ports, and fail none of their requests.

use crate::queue_edges::{JOBS, next, send};
use crate::queues::client;
use crate::queues::workers::{ShareSession, WorkStream};
use ottla_chaos::kafka::Connection;
use ottla_chaos::process::{Cluster, KAFKA_LISTEN};
use ottla_client::{Client, ClientOptions, ProducerRecord, v1};
use ottla_kafka::ErrorCode;

/// Two jobs, each worth minutes of the quota. The returned client has no quota.
async fn backlog() -> anyhow::Result<(Cluster, Client)> {
    let free = ClientOptions::default().client_id;
    let quotas = format!("*:consumer_byte_rate=1024,{free}:consumer_byte_rate=0");
    let options = format!("{KAFKA_LISTEN}client_quotas = {quotas:?}\n");
    let cluster = Cluster::start_patient_with(1, &options).await?;
    cluster.create_topic(JOBS, 1, &[]).await?;
    let client = client(&cluster).await?;
    for _ in 0..2 {
        send(&client, ProducerRecord::value(vec![b'x'; 200_000])).await?;
    }
    Ok((cluster, client))
}

async fn another_worker_gets_the_second_job(client: &Client) -> anyhow::Result<()> {
    let job = next(&mut client.work_queue(JOBS).open()).await?;
    assert_eq!((job.offset, job.deliveries), (1, 1));
    Ok(())
}

#[tokio::test]
async fn a_quota_throttles_a_work_stream() -> anyhow::Result<()> {
    let (mut cluster, client) = backlog().await?;
    let mut worker = WorkStream::open(cluster.node(1).channel()?, JOBS).await?;
    let jobs = worker.take(10).await?;
    assert_eq!(jobs.len(), 1);
    assert_eq!(worker.settle(&jobs[0], v1::Verdict::Accept).await?, None);
    another_worker_gets_the_second_job(&client).await
}

#[tokio::test]
async fn a_quota_throttles_share_fetch() -> anyhow::Result<()> {
    let (mut cluster, client) = backlog().await?;
    let connection = Connection::open(&cluster.node(1).kafka_address()).await?;
    let mut session = ShareSession::new(connection, cluster.describe(JOBS).await?);
    assert_eq!(session.take().await?, [0]);
    let (partition, throttle_ms) = session.fetch(Some(0)).await?;
    assert_eq!([partition.error_code, partition.acknowledge_error_code], [ErrorCode::None; 2]);
    assert!(partition.records.is_empty() && throttle_ms > 60_000, "{throttle_ms}");
    another_worker_gets_the_second_job(&client).await
}
