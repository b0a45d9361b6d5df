//! Turning tiered storage off, rotating keys, and wrong settings.

use super::{TIERED, TOPIC, files, options, read, start, tiering, until_offloaded, write};
use crate::queues::client;
use anyhow::ensure;
use ottla_chaos::process::{Cluster, wait_until};
use std::path::Path;

pub(super) fn with_keys(dir: &Path, name: &str, digits: &str) -> anyhow::Result<String> {
    let (file, new) = (dir.join(name), dir.join("new"));
    std::fs::write(
        &new,
        digits.chars().map(|digit| digit.to_string().repeat(64) + "\n").collect::<String>(),
    )?;
    std::fs::rename(new, &file)?;
    Ok(format!("{}remote_encryption_keys = {file:?}\n", options(dir)))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tiering_is_turned_off_only_with_a_choice() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    let alter = |option| cluster.ottla(&["topic", "alter", TOPIC, "--config", option]);
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    write(&client, TOPIC, 0..5).await?;
    until_offloaded(&client, TOPIC).await?;
    for (option, expected) in [
        ("remote.storage.enable=false", "remote.log.delete.on.disable"),
        ("cleanup.policy=compact", "cannot be compacted"),
    ] {
        let error = alter(option).unwrap_err().to_string();
        assert!(error.contains(expected), "{error}");
    }
    alter("remote.log.copy.disable=true")?;
    write(&client, TOPIC, 5..9).await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..9));
    assert_eq!(tiering(&client, TOPIC).await?.1.remote_end_offset, 5);
    alter("remote.log.delete.on.disable=true")?;
    alter("remote.storage.enable=false")?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(5..9));
    alter("remote.log.copy.disable=false")?;
    alter("remote.storage.enable=true")?;
    until_offloaded(&client, TOPIC).await?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(5..9));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_rotated_without_rewriting_records() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut cluster = Cluster::start_patient_with(1, &with_keys(dir.path(), "keys", "a")?).await?;
    let client = client(&cluster).await?;
    cluster.create_topic(TOPIC, 1, &TIERED).await?;
    write(&client, TOPIC, 0..9).await?;
    until_offloaded(&client, TOPIC).await?;
    let (objects, old) = (files(dir.path(), ".records"), tiering(&client, TOPIC).await?.1.key_id);
    for object in &objects {
        assert!(!String::from_utf8_lossy(&std::fs::read(object)?).contains("00000000"));
    }
    with_keys(dir.path(), "keys", "ba")?;
    wait_until("the new key is in use", async || {
        ensure!(tiering(&client, TOPIC).await?.1.key_id != old);
        Ok(())
    })
    .await?;
    cluster.node(1).stop()?;
    with_keys(dir.path(), "keys", "b")?;
    cluster.node(1).start()?;
    assert!(read(&cluster, TOPIC)?.into_iter().eq(0..9));
    assert_eq!(files(dir.path(), ".records"), objects);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn another_clusters_prefix_or_key_is_reported_and_nothing_is_written() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let mut owner = Cluster::start_patient_with(1, &with_keys(dir.path(), "keys", "a")?).await?;
    let writer = client(&owner).await?;
    owner.create_topic(TOPIC, 1, &TIERED).await?;
    write(&writer, TOPIC, 0..1).await?;
    until_offloaded(&writer, TOPIC).await?;
    owner.node(1).stop()?;
    let contents = || {
        files(&dir.path().join("bucket"), "")
            .into_iter()
            .map(|it| (std::fs::read(&it).ok(), it))
            .collect::<Vec<_>>()
    };
    let before = contents();
    for (key, expected) in
        [("a", "belongs to another cluster"), ("b", "not in remote_encryption_keys")]
    {
        let cluster = Cluster::start_patient_with(1, &with_keys(dir.path(), "other", key)?).await?;
        let client = client(&cluster).await?;
        cluster.create_topic(TOPIC, 1, &TIERED).await?;
        write(&client, TOPIC, 0..9).await?;
        wait_until("the problem is reported", async || {
            let (_, status) = tiering(&client, TOPIC).await?;
            ensure!(status.error.contains(expected), "{status:?}");
            let shown = cluster.ottla(&["bucket", "status"])?["problems"][0].to_string();
            ensure!(shown.contains("node 1: ") && shown.contains(expected), "{shown}");
            Ok(())
        })
        .await?;
        assert_eq!(tiering(&client, TOPIC).await?.1.local_start_offset, 0);
    }
    assert!(contents() == before);
    Ok(())
}
