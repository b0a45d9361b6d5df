//! Slow links are slow, not stuck.

use crate::kafka_calls::connect;
use crate::large_records::kafka_write;
use crate::network::in_a_world;
use crate::queues::client;
use crate::workload::{Load, WINDOW};
use anyhow::Context as _;
use bytes::Bytes;
use ottla_chaos::liveness::SLOW_BYTES_PER_SECOND;
use ottla_chaos::process::world::{CLIENTS, Conditions, World, address};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN};
use ottla_client::{Consumer, Producer, ProducerOptions, ProducerRecord};
use ottla_kafka::ErrorCode;
use std::time::Duration;
use tokio::time::timeout;

fn between_nodes(world: &World, change: impl Fn(&mut Conditions)) {
    (1..=3).for_each(|from| (1..=3).for_each(|to| world.line(address(from), address(to), &change)));
}

fn slow(line: &mut Conditions) {
    line.bytes_per_second = SLOW_BYTES_PER_SECOND;
}

/// A record that outlasts every fixed timeout of a minute, and three times its transfer time.
fn large_value() -> anyhow::Result<(Bytes, Duration)> {
    let bytes = std::env::var("OTTLA_SLOW_RECORD_BYTES").map_or(Ok(3_500_000), |it| it.parse())?;
    Ok((vec![7; bytes].into(), Duration::from_secs(3 * bytes as u64 / SLOW_BYTES_PER_SECOND)))
}

async fn start(world: &std::sync::Arc<World>, options: &str) -> anyhow::Result<Cluster> {
    let cluster = Cluster::start_in(world, 3, options).await?;
    cluster.create_topic("t", 2, &[("max.message.bytes", "65MiB")]).await?;
    Ok(cluster)
}

async fn write(cluster: &Cluster, value: &Bytes, delivery_timeout: Duration) -> anyhow::Result<()> {
    let options = ProducerOptions { delivery_timeout, ..ProducerOptions::default() };
    let record = ProducerRecord { partition: Some(0), ..ProducerRecord::value(value.clone()) };
    let written =
        Producer::new(&client(cluster).await?, options).send_and_wait("t", record).await?;
    assert_eq!(written.offset, Some(0));
    Ok(())
}

#[test]
#[ignore = "minutes: .ci/long faults"]
fn clients_transfer_a_large_record_at_50_kb_a_second() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let (cluster, (value, limit)) = (start(&world, KAFKA_LISTEN).await?, large_value()?);
        for node in (1..=3).map(address) {
            world.line(node, CLIENTS, slow);
            world.line(CLIENTS, node, slow);
        }
        let grpc = async {
            write(&cluster, &value, limit).await?;
            // The member's session must survive the download.
            let member = Consumer::builder(&client(&cluster).await?)
                .group("g")
                .subscribe(["t"])
                .manual_commit()
                .build()
                .await?;
            let read = timeout(limit, member.next_record()).await??.context("no record")?;
            assert!(read.value.as_ref() == Some(&value));
            member.commit().await?;
            anyhow::Ok(())
        };
        let kafka = async {
            let mut leader = connect(&cluster, cluster.leader("t", 1).await?).await?;
            let written = leader.ask(11, &kafka_write("t", 1, &value)?).await?;
            assert_eq!(written.topics[0].partitions[0].error_code, ErrorCode::None);
            Ok(())
        };
        tokio::try_join!(grpc, kafka).map(drop)
    })
}

#[test]
#[ignore = "minutes: .ci/long faults"]
fn replicas_copy_a_large_record_at_50_kb_a_second() -> anyhow::Result<()> {
    in_a_world(async |world| {
        // A saturated link queues packets for half a second in each direction.
        let (cluster, (value, limit)) = (start(&world, "").await?, large_value()?);
        between_nodes(&world, slow);
        write(&cluster, &value, limit).await?;
        cluster.wait_healthy().await
    })
}

#[test]
#[ignore = "minutes: .ci/long faults"]
fn the_quorum_is_stable_at_a_round_trip_of_300_ms() -> anyhow::Result<()> {
    in_a_world(async |world| {
        between_nodes(&world, |line| {
            (line.latency, line.jitter) = (Duration::from_millis(150), Duration::from_millis(15))
        });
        let mut cluster = Cluster::start_in(&world, 3, "network_round_trip_ms = 300\n").await?;
        let (load, admin) =
            (Load::start_retrying(&cluster).await?, client(&cluster).await?.admin());
        let before = admin.cluster_info().await?;
        for _ in 0..30 {
            load.acknowledged(WINDOW as u64).await?;
            let health = admin.cluster_health().await?;
            assert!(health.healthy, "{health:?}");
        }
        assert_eq!(admin.cluster_info().await?.controller_term, before.controller_term);
        let controller = before.controller_id.context("no controller")?;
        cluster.node(controller).pause()?;
        load.acknowledged(8 * WINDOW as u64).await?;
        cluster.node(controller).resume()?;
        cluster.wait_healthy().await?;
        assert_eq!(cluster.operate(&["check"])?["passed"], true);
        load.finish(cluster).await.map(drop)
    })
}
