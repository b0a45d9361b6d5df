//! A response that a node cannot complete is an error, never a shorter list.

use crate::degraded::until_reported;
use crate::kafka_calls::{TOPIC, connect};
use crate::network::in_a_world;
use crate::queues::client;
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, KAFKA_LISTEN, finished_segments, flip_a_bit, wait_until};
use ottla_client::v1;
use ottla_kafka::ErrorCode;
use ottla_kafka::messages::*;
use ottla_proto::GROUPS_TOPIC;
use ottla_proto::health::COORDINATOR_STUCK;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};

fn offset(partition: u32) -> v1::OffsetCommit {
    v1::OffsetCommit { topic: TOPIC.to_owned(), partition, ..Default::default() }
}

async fn kafka_listing(cluster: &Cluster) -> anyhow::Result<ErrorCode> {
    Ok(connect(cluster, 1).await?.ask(4, &ListGroupsRequest::default()).await?.error_code)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn listings_are_complete_or_fail() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(3, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    let admin = client(&cluster).await?.admin();
    for group in 0..32 {
        admin.commit_offsets(&group.to_string(), vec![offset(0)]).await?;
    }
    let is_over = AtomicBool::new(false);
    let list = async {
        while !is_over.load(Relaxed) {
            assert_eq!(admin.list_groups().await?.len(), 32);
        }
        anyhow::Ok(())
    };
    let restart = async {
        for node in 1..=3 {
            cluster.node(node).end().await?;
            cluster.node(node).start()?;
            cluster.wait_healthy().await?;
        }
        is_over.store(true, Relaxed);
        Ok(())
    };
    tokio::try_join!(list, restart)?;
    [2, 3].into_iter().try_for_each(|node| cluster.node(node).kill())?;
    assert_eq!(kafka_listing(&cluster).await?, ErrorCode::CoordinatorNotAvailable);
    Ok(())
}

#[tokio::test]
async fn an_unreadable_coordinator_log_fails_listings_and_health() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_patient_with(1, KAFKA_LISTEN).await?;
    cluster.create_topic(TOPIC, 1, &[]).await?;
    cluster.create_topic(GROUPS_TOPIC, 1, &[("segment.bytes", "65536")]).await?;
    let admin = client(&cluster).await?.admin();
    for group in 0..40 {
        admin
            .commit_offsets(
                &group.to_string(),
                vec![v1::OffsetCommit { metadata: "m".repeat(4_000), ..offset(0) }],
            )
            .await?;
    }
    cluster.node(1).stop()?;
    flip_a_bit(finished_segments(cluster.node(1))?.iter().min().context("no segment")?, 10_000)?;
    cluster.node(1).start()?;
    until_reported(&cluster, &COORDINATOR_STUCK).await?;
    assert_eq!(kafka_listing(&cluster).await?, ErrorCode::CoordinatorNotAvailable);
    let backup = cluster.dir().join("backup").display().to_string();
    let failed = cluster
        .ottla(&["backup", "create", &backup, "--timeout=5s"])
        .expect_err("it would lack groups");
    assert!(failed.to_string().contains("cannot list all of __consumer_offsets"), "{failed}");
    Ok(())
}

#[tokio::test]
async fn a_coordinators_log_stays_short() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(1).await?;
    cluster.create_topic(TOPIC, 50, &[]).await?;
    let admin = client(&cluster).await?.admin();
    for round in 0..100 {
        let commit =
            |index| v1::OffsetCommit { metadata: format!("{round:4000}"), ..offset(index) };
        admin.commit_offsets("g", (0..50).map(commit).collect()).await?;
    }
    wait_until("20 MB of commits are compacted", async || {
        let bytes = admin.cluster_info().await?.data_directories[0].log_bytes();
        ensure!((200_000..5_000_000).contains(&bytes), "{bytes} bytes");
        Ok(())
    })
    .await
}

/// The node's hung disk keeps it from learning of the new partition.
#[test]
fn offsets_of_partitions_that_a_node_does_not_know_are_returned() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let cluster = Cluster::start_in(
            &world,
            3,
            &format!("{KAFKA_LISTEN}network_round_trip_ms = 500\ndisk_timeout_ms = 0\n"),
        )
        .await?;
        let controller =
            cluster.operate(&["info"])?["controller"].as_u64().context("no controller")?;
        let (admin, stale) = (client(&cluster).await?.admin(), controller % 3 + 1);
        let on_controller = |name| (ottla_client::NewTopic::new(name, 1), vec![vec![controller]]);
        let (topic, replicas) = on_controller(GROUPS_TOPIC);
        admin.create_assigned_topic(topic, replicas).await?;
        cluster.wait_healthy().await?;
        let _frozen = cluster.nodes()[stale as usize - 1].disk()?.freeze()?;
        let address = ottla_client::HostPort::parse_list(
            &cluster.nodes()[controller as usize - 1].address(),
        )?;
        let admin = ottla_client::Client::connect(&address, Default::default()).await?.admin();
        let (topic, replicas) = on_controller(TOPIC);
        admin.create_assigned_topic(topic, replicas).await?;
        admin.commit_offsets("g", vec![offset(0)]).await?;
        let topics = Some(vec![OffsetFetchTopic {
            name: TOPIC.to_owned(),
            partition_indexes: vec![0],
            ..Default::default()
        }]);
        let request = OffsetFetchRequest { group_id: "g".to_owned(), topics, ..Default::default() };
        let fetched = connect(&cluster, stale).await?.ask(7, &request).await?;
        assert_eq!(fetched.topics[0].partitions[0].committed_offset, 0, "{fetched:?}");
        Ok(())
    })
}
