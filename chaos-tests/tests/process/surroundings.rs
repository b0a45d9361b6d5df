//! Nodes and their surroundings: probes, terminals, and callers that do not wait.

use crate::alarms::wrapper;
use crate::plain::{ottla, succeeded};
use futures::stream;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_proto::v1::{self, ErrorReason as R, produce_stream_response::Outcome};
use tonic_health::pb::HealthCheckRequest;
use tonic_health::pb::health_check_response::ServingStatus;
use tonic_health::pb::health_client::HealthClient;

/// The answer of `grpc.health.v1`.
async fn serves(cluster: &Cluster, node: usize) -> anyhow::Result<bool> {
    let mut client = HealthClient::new(cluster.nodes()[node - 1].channel()?);
    let answer = client.check(HealthCheckRequest::default()).await?.into_inner();
    Ok(answer.status() == ServingStatus::Serving)
}

/// Every probe is right from its first answer on.
#[tokio::test]
async fn a_node_without_a_quorum_serves_nobody_and_says_so() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(3).await?;
    assert!(serves(&cluster, 1).await?);
    for node in 1..=3 {
        cluster.node(node).kill()?;
    }
    cluster.node(1).start()?;
    wait_until("it answers", async || serves(&cluster, 1).await.map(drop)).await?;
    assert!(!serves(&cluster, 1).await?);
    let refused = cluster.nodes()[0].get("/readyz").await.expect_err("it is not ready");
    assert!(format!("{refused:#}").contains("not registered"), "{refused:#}");
    cluster.node(2).start()?;
    wait_until("two are a majority", async || {
        anyhow::ensure!(serves(&cluster, 1).await?, "not yet");
        cluster.nodes()[0].get("/readyz").await.map(drop)
    })
    .await
}

#[tokio::test]
async fn a_closed_terminal_stops_a_node_in_order() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient(1).await?;
    // The program that started this test may have had it ignore the signal, which child
    // processes inherit.
    let attached = wrapper(&cluster, "exec env --default-signal=HUP")?;
    let node = cluster.node(1);
    node.stop()?;
    node.runs(&attached);
    node.start()?;
    cluster.wait_healthy().await?;
    let node = cluster.node(1);
    node.hang_up()?;
    let status = node.ended().await?;
    assert!(status.success(), "{status}");
    let log = node.log()?;
    assert!(log.contains("SIGHUP: stopping") && log.contains("node stopped cleanly"), "{log}");
    Ok(())
}

fn small(correlation_id: u64) -> v1::ProduceStreamRequest {
    let record = v1::Record { value: Some("5".into()), ..Default::default() };
    let request = v1::ProduceRequest {
        topic: "t".to_owned(),
        payload: Some(crate::plain::record(record)),
        ..Default::default()
    };
    v1::ProduceStreamRequest { correlation_id, request: Some(request) }
}

/// A follower is paused, and a client goes on writing without waiting. Writes beyond the limit
/// are refused, and the connection stays.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn who_does_not_wait_is_refused_and_not_cut_off() -> anyhow::Result<()> {
    const SENT: u64 = 50_000;
    const MOST: u64 = 4_096;
    let (mut cluster, leader, follower) = crate::plain::start_with_paused_follower("").await?;
    let mut client = cluster.log_client(leader)?;
    let requests = stream::iter((0..SENT).map(small));
    let mut answers = client.produce_stream(requests).await?.into_inner();
    let mut refused = 0;
    while refused < SENT - MOST {
        let answer = answers.message().await?.and_then(|answer| answer.outcome);
        match answer {
            Some(Outcome::Error(error)) if error.reason() == R::Overloaded => refused += 1,
            other => panic!("expected a refusal: {other:?}"),
        }
    }
    cluster.node(follower).resume()?;
    for _ in 0..MOST {
        let answer = answers.message().await?.and_then(|answer| answer.outcome);
        assert!(matches!(answer, Some(Outcome::Response(_))), "{answer:?}");
    }
    Ok(())
}

/// A hundred megabytes in a few compressed kilobytes: with the defaults they are read in
/// parts.
#[tokio::test]
async fn what_is_packed_well_is_read_with_the_defaults() -> anyhow::Result<()> {
    const LINES: usize = 100;
    let cluster = Cluster::start_patient(1).await?;
    cluster.create_topic("spaces", 1, &[]).await?;
    let line = " ".repeat(1_000_000) + "\n";
    let produce = ["produce", "spaces", "--compression", "zstd"];
    succeeded(ottla(&cluster, &produce, line.repeat(LINES).as_bytes())?)?;
    let (mut offset, mut read) = (0, 0);
    while read < LINES {
        let request = v1::FetchRequest { topic: "spaces".to_owned(), offset, ..Default::default() };
        let answer = cluster.log_client(1)?.fetch(request).await?.into_inner();
        let Some(v1::fetch_response::Payload::Records(set)) = answer.payload else {
            anyhow::bail!("records were asked for");
        };
        assert!((1..=9).contains(&set.records.len()), "{} at once", set.records.len());
        read += set.records.len();
        offset = answer.next_offset;
    }
    assert_eq!(offset, LINES as u64);
    Ok(())
}
