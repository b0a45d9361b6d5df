//! The bucket keeps its records when its `owner` object, the metadata or a replica is lost.

use super::restore::until_cataloged;
use super::{TIERED, TOPIC, files, options, read, start, tiering, until_offloaded, value, write};
use crate::queues::client;
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, Node, binary, wait_until};
use ottla_client::{Client, NewTopic, Producer, ProducerOptions, ProducerRecord};
use std::fs;
use std::ops::Range;
use std::path::{Path, PathBuf};

pub(super) async fn until_reported(cluster: &Cluster, expected: &str) -> anyhow::Result<()> {
    wait_until(expected, async || {
        let problems = cluster.ottla(&["bucket", "status"])?["problems"].to_string();
        ensure!(problems.contains(expected), "{problems}");
        Ok(())
    })
    .await
}

pub(super) async fn until_deleted(objects: &[PathBuf]) -> anyhow::Result<()> {
    ensure!(!objects.is_empty());
    wait_until("the objects are deleted", async || {
        ensure!(!objects.iter().any(|object| object.exists()));
        Ok(())
    })
    .await
}

fn put(path: &Path, bytes: &[u8]) -> anyhow::Result<()> {
    fs::create_dir_all(path.parent().context("a parent")?)?;
    Ok(fs::write(path, bytes)?)
}

async fn offload(client: &Client, numbers: Range<u64>) -> anyhow::Result<()> {
    write(client, TOPIC, numbers).await?;
    until_offloaded(client, TOPIC).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_an_empty_prefix_is_claimed_and_its_owner_is_repaired() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let [other, owner] = ["bucket/other/file", "bucket/owner"].map(|name| dir.path().join(name));
    put(&other, b"")?;
    let cluster = Cluster::start_patient_with(1, &options(dir.path())).await?;
    until_reported(&cluster, "is not empty, it has `other/file`").await?;
    fs::remove_file(other)?;
    assert!(files(dir.path(), "").is_empty());
    until_cataloged(dir.path()).await?;

    let client = client(&cluster).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    for number in 0..3 {
        if number < 2 {
            fs::remove_file(&owner)?
        } else {
            fs::write(&owner, "x")?
        }
        wait_until("the owner is rewritten", async || {
            ensure!(fs::read(&owner)?.len() > 1);
            Ok(())
        })
        .await?;
        offload(&client, number..number + 1).await?;
    }
    assert_eq!(read(&cluster, TOPIC)?, [0, 1, 2]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_bucket_without_its_owner_is_restored_and_keeps_foreign_objects() -> anyhow::Result<()> {
    let (dir, mut lost, old) = start(1).await?;
    let bucket = dir.path().join("bucket");
    lost.create_topic(TOPIC, 1, &TIERED).await?;
    offload(&old, 0..9).await?;
    until_cataloged(dir.path()).await?;
    lost.node(1).stop()?;
    fs::remove_file(bucket.join("owner"))?;
    let catalogs = files(&bucket.join("catalogs"), "");
    let unknown_topic = format!("topics/{}/0/1-1.records", "7".repeat(32));
    let foreign = ["catalogs/iceberg/table.json", &unknown_topic].map(|name| bucket.join(name));
    foreign.iter().try_for_each(|path| put(path, b""))?;
    let before = files(&bucket, "");

    let mut new = Cluster::start_patient_with(1, &options(dir.path())).await?;
    until_reported(&new, "belongs to another cluster").await?;
    assert_eq!(files(&bucket, ""), before);
    new.ottla(&["bucket", "restore", "--force"])?;
    until_deleted(&catalogs[..1]).await?;
    assert!(read(&new, TOPIC)?.into_iter().eq(0..9));
    assert!(foreign.iter().all(|path| path.exists()));
    let log = new.nodes()[0].log()?;
    assert!(log.contains("newer catalogs exist") && log.contains("of an unknown topic"), "{log}");

    // The replaced cluster finds its manifests, but must not take the bucket back.
    new.node(1).stop()?;
    fs::remove_file(bucket.join("owner"))?;
    lost.node(1).start()?;
    until_reported(&lost, "belongs to another cluster").await?;
    assert!(!bucket.join("owner").exists());
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_earlier_catalog_proves_the_deletion_of_a_topic() -> anyhow::Result<()> {
    let (dir, mut cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    offload(&client, 0..1).await?;
    until_cataloged(dir.path()).await?;
    let objects = files(dir.path(), ".records");
    cluster.ottla(&["topic", "delete", TOPIC, "--now"])?;
    cluster.node(1).stop()?;
    cluster.node(1).start()?;
    until_deleted(&objects).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_return_to_a_disk_snapshot_stops_deletion_until_it_is_resolved() -> anyhow::Result<()> {
    const STOPPED: &str =
        "deleting objects: the bucket has catalogs outside this cluster's history";
    let (dir, mut cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    offload(&client, 0..5).await?;
    cluster.node(1).stop()?;
    let data = cluster.nodes()[0].data_dir().to_path_buf();
    // With the manifests, which the default delete delay would keep.
    let saved = [files(&data, ""), files(dir.path(), ".manifest")].concat();
    let snapshot: Vec<_> = saved.into_iter().map(|path| (fs::read(&path), path)).collect();
    let shared = files(dir.path(), ".records");
    cluster.node(1).start()?;
    offload(&client, 100..101).await?;
    until_cataloged(dir.path()).await?;
    cluster.node(1).stop()?;
    let mut abandoned = files(dir.path(), ".records");
    abandoned.retain(|object| !shared.contains(object));
    fs::remove_dir_all(&data)?;
    snapshot.into_iter().try_for_each(|(bytes, path)| put(&path, &bytes?))?;
    let before = files(dir.path(), "");

    // By the second start, offsets, versions and registrations have overtaken the other history.
    for numbers in [5..30, 30..31] {
        cluster.node(1).start()?;
        // A client ignores metadata that is older than what it has seen.
        offload(&crate::queues::client(&cluster).await?, numbers).await?;
        until_reported(&cluster, STOPPED).await?;
        cluster.node(1).stop()?;
    }
    assert!(before.iter().all(|object| object.exists()));

    cluster.node(1).start()?;
    fs::rename(dir.path().join("bucket/catalogs"), dir.path().join("discarded"))?;
    until_deleted(&abandoned).await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..31));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_stale_survivor_recovers_the_uploads_that_it_missed() -> anyhow::Result<()> {
    for policy in ["delete", "compact"] {
        let (dir, mut cluster, old) = start(3).await?;
        let configs = [TIERED[0], ("cleanup.policy", policy), ("min.insync.replicas", "1")];
        cluster.create_topic(TOPIC, 1, &configs).await?;
        upload_keys(&old, 0..5).await?;
        cluster.node(1).stop()?;
        let known = files(dir.path(), ".manifest");
        cluster.node(2).stop()?;
        cluster.node(2).start()?;
        upload_keys(&old, 5..20).await?;
        until_deleted(&known).await?;
        until_cataloged(dir.path()).await?;
        (2..=3).try_for_each(|id| cluster.node(id).kill())?;
        let catalogs = files(&dir.path().join("bucket/catalogs"), "");

        offline(cluster.node(1), &["recover-quorum"])?;
        cluster.node(1).start()?;
        wait_until("all uploaded records are readable", async || {
            ensure!(read(&cluster, TOPIC)?.into_iter().eq(0..20));
            Ok(())
        })
        .await?;
        // Garbage collection needs a second clock.
        fs::remove_dir_all(cluster.node(2).data_dir())?;
        offline(cluster.node(2), &["format", "--join"])?;
        cluster.node(2).start()?;
        until_deleted(&catalogs[..1]).await?;
        upload_keys(&client(&cluster).await?, 20..22).await?;
    }
    Ok(())
}

fn offline(node: &Node, args: &[&str]) -> anyhow::Result<()> {
    let mut command = std::process::Command::new(binary()?);
    command.arg("node").args(args).arg("--config").arg(node.config_file());
    crate::plain::succeeded(command.output()?).map(drop)
}

async fn upload_keys(client: &Client, numbers: Range<u64>) -> anyhow::Result<()> {
    for number in numbers.clone() {
        let record = ProducerRecord::keyed(number.to_string(), value(number));
        client.producer().send_and_wait(TOPIC, record).await?;
    }
    wait_until("everything is uploaded", async || {
        ensure!(tiering(client, TOPIC).await?.1.remote_end_offset == numbers.end);
        Ok(())
    })
    .await
}

/// Uploads 20 offsets, and elects a replica with a few. Returns the former leader, which is down.
async fn elect_uncleanly(
    cluster: &mut Cluster,
    client: &Client,
    has_open_transaction: bool,
) -> anyhow::Result<u64> {
    let configs = [
        ("unclean.leader.election.enable", "true"),
        ("min.insync.replicas", "1"),
        ("cleanup.policy", "compact"),
        TIERED[0],
    ];
    let configs = configs.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let topic = NewTopic { configs, replication_factor: 2, ..NewTopic::new(TOPIC, 1) };
    client.admin().create_topic(topic).await?;
    upload_keys(client, 0..3).await?;
    let leader = cluster.leader(TOPIC, 0).await?;
    let replicas = cluster.describe(TOPIC).await?.partitions.remove(0).replicas;
    let follower = replicas.into_iter().find(|node| *node != leader).context("a follower")?;
    if has_open_transaction {
        let transactional_id = Some("writer".to_owned());
        let options = ProducerOptions { transactional_id, ..ProducerOptions::default() };
        let producer = Producer::new(client, options);
        let mut transaction = producer.begin().await?;
        producer.send_and_wait(TOPIC, ProducerRecord::keyed("3", value(3))).await?;
        cluster.node(follower).stop()?;
        transaction.commit().await?;
        upload_keys(client, 5..20).await?;
    } else {
        cluster.node(follower).stop()?;
        upload_keys(client, 3..20).await?;
    }
    cluster.node(leader).kill()?;
    cluster.node(follower).start()?;
    Ok(leader)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_compacted_topic_is_downloaded_after_an_unclean_election() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(3).await?;
    let former = elect_uncleanly(&mut cluster, &client, false).await?;
    // These writes wait for the download.
    upload_keys(&client, 20..22).await?;
    cluster.node(former).start()?;
    cluster.wait_healthy().await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..22));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long faults"]
async fn a_copy_that_conflicts_with_the_new_leader_is_kept_and_reported() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(3).await?;
    elect_uncleanly(&mut cluster, &client, true).await?;
    until_reported(&cluster, "The bucket's copy is kept").await?;
    until_reported(&cluster, "stalled partitions: 1").await?;
    assert_eq!(tiering(&client, TOPIC).await?.1.remote_end_offset, 20);
    Ok(())
}
