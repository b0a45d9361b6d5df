//! A lost cluster is restored from its encrypted bucket.

use super::settings::with_keys;
use super::{TIERED, TOPIC, files, options, read, start, tiering, until_offloaded, value, write};
use crate::queue_edges::{JOBS, next};
use crate::queues::client;
use anyhow::ensure;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::ProducerRecord;
use ottla_proto::SCHEMAS_TOPIC;
use serde_json::json;
use std::path::Path;

const TABLE: &str = "table";

/// Each catalog is written from the state after its predecessor was stored.
pub(super) async fn until_cataloged(dir: &Path) -> anyhow::Result<()> {
    let newest = || files(&dir.join("bucket/catalogs"), "").pop();
    for _ in 0..3 {
        let known = newest();
        wait_until("the next catalog is stored", async || {
            ensure!(newest() != known);
            Ok(())
        })
        .await?;
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_bucket_alone_restores_a_cluster() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let options = with_keys(dir.path(), "keys", "a")?;
    let mut lost = Cluster::start_patient_with(1, &options).await?;
    let old = client(&lost).await?;
    let password = dir.path().join("password");
    std::fs::write(&password, "a long password")?;
    lost.ottla(&["user", "create", "alice", "--new-password-file", &password.to_string_lossy()])?;
    lost.ottla(&["acl", "add", "alice", "read", "--topic", TOPIC])?;
    lost.create_topic(TOPIC, 1, &TIERED).await?;
    lost.create_topic(JOBS, 1, &TIERED).await?;
    lost.create_topic(TABLE, 1, &[TIERED[0], TIERED[2], ("cleanup.policy", "compact")]).await?;
    lost.create_topic("local", 1, &[("retention.ms", "12345678")]).await?;
    write(&old, TOPIC, 0..20).await?;
    old.admin().delete_records(TOPIC, 0, Some(2)).await?;
    write(&old, JOBS, 0..4).await?;
    write(&old, "local", 0..3).await?;
    for number in 0..40 {
        let record = ProducerRecord::value(value(number)).with_key((number % 2).to_string());
        old.producer().send_and_wait(TABLE, record).await?;
    }
    for (topic, offset) in [(TOPIC, "7"), ("local", "3")] {
        lost.ottla(&["group", "seek", "readers", topic, "--to", offset])?;
    }
    let mut jobs = old.work_queue(JOBS).open();
    let (done, open) = (next(&mut jobs).await?, next(&mut jobs).await?);
    let later = next(&mut jobs).await?;
    tokio::try_join!(done.accept(), later.accept())?;
    for topic in [TOPIC, JOBS] {
        until_offloaded(&old, topic).await?;
    }
    wait_until("the table is copied", async || {
        ensure!(tiering(&old, TABLE).await?.1.remote_end_offset == 40);
        Ok(())
    })
    .await?;

    let new = Cluster::start_patient_with(3, &options).await?;
    let error = new.ottla(&["bucket", "restore"]).unwrap_err().to_string();
    assert!(error.contains("may still be running"), "{error}");
    until_cataloged(dir.path()).await?;
    wait_until("the positions are stored", async || {
        let report = new.ottla(&["bucket", "restore", "--dry-run"])?;
        ensure!([&report["groups"], &report["queues"]] == [1, 1], "{report}");
        Ok(())
    })
    .await?;
    lost.node(1).kill()?;
    drop((open, jobs));
    let report = new.ottla(&["bucket", "restore", "--force"])?;
    assert_eq!(report["not_restored"], json!(["the records of topic local, which was not tiered"]));
    assert_eq!([&report["topics"], &report["users"]], [4, 1]);

    let client = client(&new).await?;
    write(&client, TOPIC, 20..25).await?;
    until_offloaded(&client, TOPIC).await?;
    assert!(read(&new, TOPIC)?.into_iter().eq(2..25));
    let leader = new.leader(TOPIC, 0).await?;
    assert_eq!(
        crate::plain::fetch(&new, leader, TOPIC, 7).await?[0].value.as_deref(),
        Some(value(7).as_bytes())
    );
    assert!(read(&new, TABLE)?.ends_with(&[38, 39]));
    let written =
        client.producer().send_and_wait(TABLE, ProducerRecord::value("0").with_key("0")).await?;
    assert_eq!(written.offset, Some(40));
    let offsets = client.admin().describe_group("readers").await?.offsets;
    let mut offsets: Vec<_> = offsets.iter().map(|it| (&*it.topic, it.offset)).collect();
    offsets.sort_unstable();
    assert_eq!(offsets, [(TOPIC, 7), ("local", 0)], "lowered to the restored end");
    let mut jobs = client.work_queue(JOBS).open();
    for number in [1, 3] {
        assert_eq!(next(&mut jobs).await?.value_str(), value(number));
    }
    assert!(new.ottla(&["topic", "describe", "local"])?.to_string().contains("12345678"));
    assert!(new.ottla(&["acl", "list"])?.to_string().contains("alice"));
    assert_eq!(new.ottla(&["bucket", "verify", "--deep"])?["problems"], json!([]));
    let error = new.ottla(&["bucket", "restore"]).unwrap_err().to_string();
    assert!(error.contains("already belongs to this cluster"), "{error}");
    Ok(())
}

/// Each topic has one object for each of its three records, and loses a different one.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_object_of_a_compacted_topic_is_discarded_only_on_request() -> anyhow::Result<()> {
    let (dir, mut lost, old) = start(1).await?;
    let topics = [("middle", 1), ("last", 2)];
    for (topic, number) in topics {
        let before = files(dir.path(), ".records");
        lost.create_topic(topic, 1, &[TIERED[0], ("cleanup.policy", "compact")]).await?;
        for offset in 0..3 {
            let record = ProducerRecord::keyed(offset.to_string(), value(offset));
            old.producer().send_and_wait(topic, record).await?;
            wait_until("the record is copied", async || {
                ensure!(tiering(&old, topic).await?.1.remote_end_offset == offset + 1);
                Ok(())
            })
            .await?;
        }
        let mut objects = files(dir.path(), ".records");
        objects.retain(|object| !before.contains(object));
        std::fs::remove_file(&objects[number])?;
    }
    until_cataloged(dir.path()).await?;
    lost.node(1).kill()?;

    let new = Cluster::start_patient_with(1, &options(dir.path())).await?;
    let client = client(&new).await?;
    let report = new.ottla(&["bucket", "restore", "--force"])?["not_restored"].to_string();
    let remedy = "topic delete-records middle --partition 0 --before 2";
    assert!(report.contains(remedy) && report.contains("offsets 2 to 2 of last-0"), "{report}");
    new.ottla(&remedy.split(' ').collect::<Vec<_>>())?;
    for (topic, end, expected) in [("middle", 3, &[2, 3][..]), ("last", 2, &[0, 1, 3])] {
        let record = ProducerRecord::keyed("3", value(3));
        wait_until("the partition is writable", async || {
            assert_eq!(
                client.producer().send_and_wait(topic, record.clone()).await?.offset,
                Some(end)
            );
            Ok(())
        })
        .await?;
        assert_eq!(read(&new, topic)?, expected);
    }
    assert_eq!(new.ottla(&["bucket", "verify", "--deep"])?["problems"], json!([]));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_lost_object_of_the_registry_costs_only_its_own_schemas() -> anyhow::Result<()> {
    let (dir, mut lost, old) = start(1).await?;
    let mut ends = Vec::new();
    for name in ["a", "b", "c"] {
        crate::schemas::register(&old, name, name).await?;
        lost.ottla(&["bucket", "flush"])?;
        ends.push(tiering(&old, SCHEMAS_TOPIC).await?.1.remote_end_offset);
    }
    lost.node(1).kill()?;
    std::fs::remove_file(&files(dir.path(), ".records")[1])?;

    let new = Cluster::start_patient_with(3, &options(dir.path())).await?;
    let report = new.ottla(&["bucket", "restore", "--force"]);
    assert!(format!("{report:?}").contains(&format!("--before {}", ends[1])), "{report:?}");
    let admin = client(&new).await?.admin();
    admin.delete_records(SCHEMAS_TOPIC, 0, Some(ends[1])).await?;
    assert_eq!(admin.call_registry("GET", "/subjects", "").await?.body, r#"["a-value","c-value"]"#);
    wait_until("the copy is replaced", async || {
        new.ottla(&["bucket", "verify", "--deep"]).map(drop)
    })
    .await
}
