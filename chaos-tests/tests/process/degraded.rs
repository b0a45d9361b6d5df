//! Nodes that are partly broken give up their roles, and health names the cause. The simulation and the
//! nemesis check how long that takes.

use crate::kafka_calls::{TOPIC, connect};
use crate::network::in_a_world;
use crate::plain::{fetch, ottla, produce, record};
use crate::queues::client;
use anyhow::{Context as _, ensure};
use futures::future::try_join_all;
use ottla_chaos::liveness::Degradation;
use ottla_chaos::process::{Cluster, Degraded, KAFKA_LISTEN, wait_until};
use ottla_client::ProducerRecord;
use ottla_proto::health::*;
use ottla_proto::v1;

pub(crate) async fn until_reported(cluster: &Cluster, condition: &Condition) -> anyhow::Result<()> {
    let admin = client(cluster).await?.admin();
    wait_until(condition.name, async || {
        let health = admin.cluster_health().await?;
        ensure!(
            !health.healthy && health.conditions.iter().any(|it| it.name == condition.name),
            "{health:?}"
        );
        Ok(())
    })
    .await?;
    let output = ottla(cluster, &["cluster", "health"], b"")?;
    ensure!(
        output.status.code() == Some(1)
            && str::from_utf8(&output.stdout)?.contains(condition.remedy),
        "{output:?}"
    );
    Ok(())
}

fn controller_steps_aside(fault: Degradation, condition: &Condition) -> anyhow::Result<()> {
    in_a_world(async |world| {
        let cluster = Cluster::start_in(&world, 3, KAFKA_LISTEN).await?;
        cluster.create_topic(TOPIC, 3, &[]).await?;
        let producer = client(&cluster).await?.producer();
        let record =
            |index| ProducerRecord { partition: Some(index), ..ProducerRecord::value("v") };
        let write =
            || try_join_all((0..3).map(|index| producer.send_and_wait(TOPIC, record(index))));
        write().await?;
        let target = cluster.operate(&["info"])?["controller"].as_u64().context("no controller")?;
        let idle = connect(&cluster, target).await?;
        let degraded = Degraded::start(&world, cluster.members(), fault, target)?;
        write().await?;
        assert!(idle.gets_hung_up_on(&[]).await?);
        wait_until("the others take over", async || {
            let partitions = cluster.describe(TOPIC).await?.partitions;
            ensure!(
                partitions.iter().all(|it| it.isr.len() == 2 && !it.isr.contains(&target)),
                "{partitions:?}"
            );
            for node in cluster.members() {
                let ready = node.get("/readyz").await;
                ensure!(ready.is_ok() == (node.id() != target), "{ready:?}");
            }
            Ok(())
        })
        .await?;

        until_reported(&cluster, condition).await?;
        let failed = cluster.operate(&["check"]).expect_err("a node does not work");
        assert!(failed.to_string().contains("the node is fenced"), "{failed}");
        drop(degraded);
        cluster.wait_healthy().await?;
        assert_eq!(cluster.operate(&["check"])?["passed"], true);
        for listing in [["topic", "list"], ["group", "list"]] {
            assert!(!cluster.ottla(&listing)?.to_string().contains("ottla-check"));
        }
        assert!(write().await?.iter().all(|written| written.offset == Some(2)));
        Ok(())
    })
}

#[test]
fn a_node_with_a_hung_disk_steps_aside() -> anyhow::Result<()> {
    controller_steps_aside(Degradation::HungDisk, &DISK_STALLED)
}

#[test]
fn an_isolated_node_steps_aside() -> anyhow::Result<()> {
    controller_steps_aside(Degradation::Isolated, &NODE_FENCED)
}

#[test]
fn a_node_with_a_blocked_port_steps_aside() -> anyhow::Result<()> {
    controller_steps_aside(Degradation::InboundBlocked, &LINK_DOWN)
}

#[test]
fn completely_full_disks_are_unhealthy_but_ready_and_can_be_freed() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let options = "disk_refuse_free_bytes = 8388608\nsession_timeout_ms = 60000\n";
        let mut cluster = Cluster::start_in(&world, 3, options).await?;
        let value =
            || record(v1::Record { value: Some(vec![7; 1_000_000].into()), ..Default::default() });
        let remedies: [&[&str]; 3] = [
            &["delete", "a"],
            &["delete-records", "b", "--before=end"],
            &["alter", "c", "--config=retention.ms=1"],
        ];
        for remedy in remedies {
            let topic = remedy[1];
            cluster.create_topic(topic, 1, &[]).await?;
            for _ in 0..12 {
                produce(&cluster, cluster.leader(topic, 0).await?, topic, value()).await?;
            }
            wait_until("the space is reserved", async || {
                for node in cluster.members() {
                    ensure!(node.data_dir().join("reserved-space").metadata()?.len() == 2 << 20);
                }
                Ok(())
            })
            .await?;
            for id in 1..=3 {
                // Otherwise the ballast could take the released space too, and the node would need a restart.
                let node = cluster.node(id);
                node.pause()?;
                node.disk()?.fill()?;
                node.resume()?;
            }
            until_reported(&cluster, &DISK_FULL).await?;
            for node in cluster.members() {
                node.get("/readyz").await?;
            }
            // The leadership moves to a node with free space until the last one reports its disk.
            wait_until("the records are readable", async || {
                let leader = cluster.leader(topic, 0).await?;
                assert!(!fetch(&cluster, leader, topic, 0).await?.is_empty());
                Ok(())
            })
            .await?;
            cluster.ottla(&[&["topic"], remedy].concat())?;
            cluster.wait_healthy().await.with_context(|| format!("{remedy:?}"))?;
            cluster.members().try_for_each(|node| node.disk()?.free())?;
        }
        Ok(())
    })
}

#[test]
fn every_condition_has_an_alert_and_a_runbook() {
    let (rules, runbooks) = (
        include_str!("../../../deploy/alerts/ottla.rules.yml"),
        include_str!("../../../docs/runbooks.md"),
    );
    for Condition { name, alert, .. } in CONDITIONS {
        assert!(
            rules.contains(&format!("alert: {alert}\n"))
                && runbooks.contains(&format!("## {alert}\n")),
            "{alert}"
        );
        assert!(
            include_str!("../../../docs/operate/health.md").contains(&format!("`{name}`")),
            "{name}"
        );
    }
}

#[tokio::test]
async fn the_check_deletes_only_what_checks_have_left() -> anyhow::Result<()> {
    let cluster = Cluster::start_patient(1).await?;
    let [abandoned, running] = [1, u64::MAX].map(|time| format!("ottla-check-{time}-{:032}", 7));
    let kept = ["ottla-check-1-orders", &running];
    for name in kept.into_iter().chain([&*abandoned]) {
        cluster.create_topic(name, 1, &[("deletion.protection", "false")]).await?;
    }
    cluster.operate(&["config", "--set=deletion.protection=true"])?;
    cluster.operate(&["check"])?;
    let topics = client(&cluster).await?.admin().list_topics().await?;
    assert_eq!(
        Vec::from_iter(topics.iter().map(|it| &it.name).filter(|it| !it.starts_with("__"))),
        kept
    );
    Ok(())
}
