//! Intact nodes keep working while another is absent or half-connected.

use super::*;
use crate::network::in_a_world;
use ottla_chaos::process::world::address;
use ottla_proto::TRANSACTIONS_TOPIC;

#[tokio::test]
async fn two_of_three_nodes_lead_every_partition_after_a_crash() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(3, "election_wait_ms = 200\n").await?;
    let topics =
        [("a", "2", "1"), ("b", "2", "2"), ("c", "3", "1"), ("d", "3", "2"), ("e", "3", "3")];
    for (topic, factor, minimum) in topics {
        let minimum = format!("--config=min.insync.replicas={minimum}");
        cluster.ottla(&[
            "topic",
            "create",
            topic,
            "--partitions=3",
            "--replication-factor",
            factor,
            &minimum,
        ])?;
    }
    cluster.wait_healthy().await?;
    kill(&mut cluster, &[1, 2, 3])?;
    start(&mut cluster, &[1, 2])?;
    wait_until("every partition has a leader", async || {
        for (topic, ..) in topics {
            let partitions = cluster.describe(topic).await?.partitions;
            ensure!(
                partitions.iter().all(|it| it.leader_id.is_some() && !it.isr.contains(&3)),
                "{topic}: {partitions:?}"
            );
        }
        Ok(())
    })
    .await
}

fn port(cluster: &Cluster) -> Option<u16> {
    cluster.nodes()[0].address().rsplit_once(':')?.1.parse().ok()
}

#[test]
#[ignore = "minutes: .ci/long faults"]
fn a_voter_with_the_longest_log_that_cannot_connect_blocks_no_election() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let mut cluster = Cluster::start_in(&world, 3, "shutdown_timeout_ms = 1000\n").await?;
        cluster.create_topic(TOPIC, 1, &[]).await?;
        let controller =
            cluster.operate(&["info"])?["controller"].as_u64().context("no controller")?;
        let others = Vec::from_iter((1..=3).filter(|id| *id != controller));
        for id in others.iter().chain([&controller]) {
            cluster.node(*id).end().await?;
        }
        for id in others {
            world.line(address(controller), address(id), |line| line.blocked_port = port(&cluster));
        }
        start(&mut cluster, &[1, 2, 3])?;
        wait_until("writes succeed", async || write(&cluster, 0..1).await).await
    })
}

#[test]
#[ignore = "minutes: .ci/long faults"]
fn a_returning_node_that_cannot_reach_a_peer_is_sidelined_itself() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let mut cluster = Cluster::start_in(&world, 3, "").await?;
        cluster.create_topic(TOPIC, 1, &[]).await?;
        let controller =
            cluster.operate(&["info"])?["controller"].as_u64().context("no controller")?;
        let (peer, returning) = (controller % 3 + 1, (controller + 1) % 3 + 1);
        assign(&cluster, &[peer, controller, returning]).await?;
        kill(&mut cluster, &[returning])?;
        write(&cluster, 0..1).await?;
        world.line(address(returning), address(peer), |line| line.blocked_port = port(&cluster));
        start(&mut cluster, &[returning])?;
        until_condition(&cluster, "LINK_DOWN", "").await?;
        write(&cluster, 1..2).await?;
        assert_eq!(cluster.describe(TOPIC).await?.partitions[0].isr, [peer, controller]);
        Ok(())
    })
}

#[tokio::test]
async fn retention_by_size_needs_no_second_clock() -> anyhow::Result<()> {
    let mut cluster = Cluster::start_with(1, "log_retention_check_ms = 100\n").await?;
    cluster
        .create_topic(TOPIC, 1, &[("segment.bytes", "4096"), ("retention.bytes", "4096")])
        .await?;
    let learner = cluster.join()?;
    cluster.wait_healthy().await?;
    kill(&mut cluster, &[1, learner])?;
    start(&mut cluster, &[1])?;
    until_condition(&cluster, "NODE_DOWN", "nothing expires by age").await?;
    write(&cluster, 0..150).await?;
    wait_until("old records are deleted", async || {
        ensure!(read(&cluster)?.len() < 150);
        Ok(())
    })
    .await
}

#[tokio::test]
async fn stored_markers_take_constant_space_and_block_only_their_partition() -> anyhow::Result<()> {
    const TRANSACTIONS: usize = 100;
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic(TRANSACTIONS_TOPIC, 1, &[]).await?;
    cluster.ottla(&["topic", "create", TOPIC, "--partitions=2", "--replication-factor=1"])?;
    let (client, absent) = (client(&cluster).await?, cluster.leader(TOPIC, 0).await?);
    let record =
        |partition| ProducerRecord { partition: Some(partition), ..ProducerRecord::value("v") };
    let begin = async |index: usize, partitions: Range<u32>| {
        let producer = transactional(&client, &index.to_string());
        let transaction = producer.begin().await?;
        for partition in partitions {
            producer.send_and_wait(TOPIC, record(partition)).await?;
        }
        anyhow::Ok((producer, transaction))
    };
    let mut open =
        futures::future::try_join_all((0..TRANSACTIONS).map(|it| begin(it, 0..2))).await?;
    client.admin().delete_topic(TOPIC).await?;
    futures::future::try_join_all(open.iter_mut().map(|(_, it)| it.commit())).await?;
    // A producer is initialized once its predecessor's markers are stored.
    futures::future::try_join_all((0..TRANSACTIONS).map(|it| begin(it, 0..0))).await?;
    kill(&mut cluster, &[absent])?;
    let raft_log = read_all(&RealVfs, &cluster.node(absent).data_dir().join("metadata/log"))?;
    let bytes: usize = raft_log.values().map(|it| it.len()).sum();
    assert!(bytes < 1_000 * TRANSACTIONS, "{bytes}");

    cluster.ottla(&["topic", "restore", TOPIC])?;
    let (_producer, mut transaction) = begin(0, 1..2).await?;
    transaction.commit().await?;
    start(&mut cluster, &[absent])?;
    cluster.wait_healthy().await?;
    wait_until("all are committed", async || {
        ensure!(read(&cluster)?.len() == 2 * TRANSACTIONS + 1);
        Ok(())
    })
    .await
}
