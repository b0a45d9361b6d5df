//! Evicted records together with other features, and at the size limits.

use super::{
    TIERED, TOPIC, files, kafka_fetch, options, read, start, until_offloaded, value, write,
};
use crate::plain::{fetch, ottla, succeeded};
use crate::queues::client;
use anyhow::ensure;
use bytes::Bytes;
use futures::TryStreamExt as _;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{Client, Producer, ProducerOptions, ProducerRecord, StartPosition, v1};
use ottla_kafka::ErrorCode;
use std::collections::BTreeSet;

/// The numbers that [`write_transactions`] commits.
fn committed() -> impl Iterator<Item = u64> {
    (0..12).chain(24..36)
}

/// Commits, aborts and commits. Each transaction spans several objects.
async fn write_transactions(client: &Client) -> anyhow::Result<()> {
    let transactional_id = Some("writer".to_owned());
    let options = ProducerOptions { transactional_id, ..ProducerOptions::default() };
    let producer = Producer::new(client, options);
    for (numbers, commits) in [(0..12, true), (12..24, false), (24..36, true)] {
        let mut transaction = producer.begin().await?;
        for number in numbers {
            producer.send_and_wait(TOPIC, ProducerRecord::value(value(number))).await?;
        }
        if commits { transaction.commit().await? } else { transaction.abort().await? }
    }
    wait_until("the three markers are written", async || {
        ensure!(client.offset_of(TOPIC, 0, StartPosition::End).await? == 39);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn search_backup_and_mirrors_see_only_committed_evicted_records() -> anyhow::Result<()> {
    let (dir, cluster, source) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    write_transactions(&source).await?;
    until_offloaded(&source, TOPIC).await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(committed()));

    let (topic, text) = (TOPIC.to_owned(), "001".into());
    let request = v1::SearchRequest { topic, text, until: Some(39), ..Default::default() };
    let responses: Vec<_> =
        cluster.log_client(1)?.search(request).await?.into_inner().try_collect().await?;
    let found = responses.iter().flat_map(|it| &it.records).map(|record| record.offset);
    assert_eq!(found.collect::<Vec<_>>(), [1, 10, 11]);

    // The other cluster has no bucket.
    let other = Cluster::start_patient(1).await?;
    let backup = dir.path().join("backup").display().to_string();
    succeeded(ottla(&cluster, &["backup", "create", &backup], b"")?)?;
    let error = other.ottla(&["backup", "restore", &backup]).unwrap_err();
    assert!(error.to_string().contains("has no bucket"), "{error}");
    let restore = ["backup", "restore", &backup, "--config", "remote.storage.enable=false"];
    succeeded(ottla(&other, &restore, b"")?)?;
    assert!(read(&other, TOPIC)?.into_iter().eq(committed()));

    // A mirror that is itself tiered.
    let (_dir, standby, target) = start(1).await?;
    for (name, value) in TIERED {
        standby.ottla(&["cluster", "config", "--set", &format!("{name}={value}")])?;
    }
    let bootstrap_servers = vec![cluster.nodes()[0].kafka_address()];
    let source = Some(v1::MirrorSource { bootstrap_servers, ..Default::default() });
    let request = v1::CreateMirrorRequest { name: "east".to_owned(), source, ..Default::default() };
    let warnings = target.admin().create_mirror(request).await?.warnings.concat();
    assert!(warnings.contains("the sizes omit the source's tiered storage"), "{warnings}");
    wait_until("the mirror has caught up", async || {
        ensure!(target.offset_of(TOPIC, 0, StartPosition::End).await? == 39);
        Ok(())
    })
    .await?;
    until_offloaded(&target, TOPIC).await?;
    assert!(read(&standby, TOPIC)?.into_iter().eq(committed()));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_may_be_larger_than_an_object_and_the_cache() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let options = options(dir.path()) + "remote_cache_bytes = 8388608\n";
    let cluster = Cluster::start_patient_with(1, &options).await?;
    let client = client(&cluster).await?;
    let configs = [TIERED[0], TIERED[1], TIERED[2], ("max.message.bytes", "13MiB")];
    cluster.create_topic(TOPIC, 1, &configs).await?;
    // Reading ahead to the small record must not evict the large one.
    let values = [vec![b'a'; 12 << 20], vec![b'b'], vec![b'c'; 12 << 20]].map(Bytes::from);
    for value in &values {
        client.producer().send_and_wait(TOPIC, ProducerRecord::value(value.clone())).await?;
    }
    until_offloaded(&client, TOPIC).await?;
    assert_eq!(kafka_fetch(&cluster, &[TOPIC]).await?, [(ErrorCode::None, true)]);
    for (offset, value) in (0..).zip(&values) {
        assert!(fetch(&cluster, 1, TOPIC, offset).await?[0].value.as_ref() == Some(value));
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn five_nodes_restart_while_a_topic_is_re_created_and_grows() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(5).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    write(&client, TOPIC, 100..110).await?;
    until_offloaded(&client, TOPIC).await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(100..110), "now they are cached");
    client.admin().delete_topic(TOPIC).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    for node in 1..=5 {
        if node == 3 {
            cluster.ottla(&["topic", "alter", TOPIC, "--partitions", "3"])?;
        }
        cluster.node(node).stop()?;
        write(&super::client(&cluster).await?, TOPIC, 10 * (node - 1)..10 * node).await?;
        cluster.node(node).start()?;
        cluster.wait_healthy().await?;
    }
    until_offloaded(&client, TOPIC).await?;
    let found = read(&cluster, TOPIC)?;
    assert_eq!((found.len(), BTreeSet::from_iter(found)), (50, (0..50).collect()));
    assert_eq!(cluster.ottla(&["bucket", "verify", "--deep"])?["problems"], serde_json::json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn diverged_records_are_set_aside_after_the_leader_evicted_their_offsets()
-> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(3).await?;
    let create = ["topic", "create", TOPIC, "--partitions=1", "--replication-factor=2"];
    cluster.ottla(&[&create[..], &["--config=min.insync.replicas=1"]].concat())?;
    write(&client, TOPIC, 0..1).await?;
    let first = cluster.leader(TOPIC, 0).await?;
    let replicas = cluster.describe(TOPIC).await?.partitions.remove(0).replicas;
    let second = replicas.into_iter().find(|node| *node != first).expect("two replicas");
    cluster.node(second).kill()?;
    write(&client, TOPIC, 777..778).await?;
    cluster.node(first).kill()?;
    cluster.node(second).start()?;
    wait_until("the lagging replica leads", async || {
        cluster.ottla(&["topic", "elect", TOPIC, "--partition=0", "--unclean"])?;
        ensure!(cluster.describe(TOPIC).await?.partitions[0].leader_id == Some(second));
        Ok(())
    })
    .await?;
    for (name, value) in TIERED.into_iter().rev() {
        cluster.ottla(&["topic", "alter", TOPIC, "--config", &format!("{name}={value}")])?;
    }
    write(&client, TOPIC, 1..12).await?;
    until_offloaded(&client, TOPIC).await?;

    cluster.node(first).start()?;
    cluster.wait_healthy().await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..12));
    let kept = files(&cluster.node(first).data_dir().join("set-aside"), ".log");
    let kept = kept.iter().map(std::fs::read).collect::<Result<Vec<_>, _>>()?.concat();
    assert!(String::from_utf8_lossy(&kept).contains(&value(777)));
    Ok(())
}
