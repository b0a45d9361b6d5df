//! What a restore returns after a flush, from a damaged bucket, and for an earlier time.

use super::recovery::until_reported;
use super::{TIERED, TOPIC, files, options, read, write};
use crate::queues::client;
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::{Client, v1};
use serde_json::json;
use std::path::Path;

/// A cluster that uploads small amounts only on request, and deletes no object.
async fn start(dir: &Path, nodes: u64) -> anyhow::Result<(Cluster, Client)> {
    let options = options(dir).replace("interval_ms = 200\n", "interval_ms = 600000\n");
    let options = options.replace("delay_ms = 1000\n", "delay_ms = 3600000\n");
    let cluster = Cluster::start_patient_with(nodes, &options).await?;
    let client = client(&cluster).await?;
    Ok((cluster, client))
}

/// Writes and flushes two records at a time. Returns the time of each recovery point.
async fn history(cluster: &Cluster, client: &Client) -> anyhow::Result<Vec<i64>> {
    cluster.create_topic(TOPIC, 1, &TIERED[..1]).await?;
    wait_until("the bucket is claimed", async || cluster.ottla(&["bucket", "flush"]).map(drop))
        .await?;
    let mut times = Vec::new();
    for end in [2, 4, 6] {
        write(client, TOPIC, end - 2..end).await?;
        cluster.ottla(&["group", "seek", "g", TOPIC, "--to", &(end - 1).to_string()])?;
        cluster.ottla(&["bucket", "flush"])?;
        let status = cluster.ottla(&["bucket", "status"])?;
        assert_eq!(status["topics"][0]["upload_lag_bytes"], 0, "{status}");
        let partition = &status["topics"][0]["partitions"][0];
        assert_eq!(partition["restorable_end_offset"], end, "{status}");
        assert_eq!(partition["restorable_group_offsets"], json!({ "g": end - 1 }), "{status}");
        times.push(status["recovery_point"]["catalog_time_ms"].as_i64().context("no time")?);
    }
    Ok(times)
}

async fn offset(client: &Client) -> anyhow::Result<u64> {
    Ok(client.admin().describe_group("g").await?.offsets[0].offset)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_clean_shutdown_makes_the_bucket_complete() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut old, client) = start(dir.path(), 3).await?;
    history(&old, &client).await?;
    write(&client, TOPIC, 6..9).await?;
    old.ottla(&["group", "seek", "g", TOPIC, "--to", "8"])?;
    assert_eq!(old.ottla(&["bucket", "status"])?["topics"][0]["offsets_at_risk"], 3);
    old.node(1).stop()?;
    drop(old);
    let (new, client) = start(dir.path(), 1).await?;
    new.ottla(&["bucket", "restore", "--force"])?;
    assert!(read(&new, TOPIC)?.into_iter().eq(0..9));
    assert_eq!(offset(&client).await?, 8);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_shutdown_after_a_failed_check_of_the_bucket_flushes_or_warns() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (bucket, unmounted) = (dir.path().join("bucket"), dir.path().join("unmounted"));
    let (mut old, client) = start(dir.path(), 1).await?;
    history(&old, &client).await?;
    write(&client, TOPIC, 6..9).await?;
    old.node(1).kill()?;
    std::fs::rename(&bucket, &unmounted)?;
    std::fs::create_dir(&bucket)?;
    for recovers in [false, true] {
        old.node(1).start()?;
        assert!(read(&old, TOPIC)?.into_iter().eq(0..9));
        until_reported(&old, "is not the bucket that this cluster has uploaded to").await?;
        if recovers {
            std::fs::rename(&unmounted, &bucket)?;
        }
        old.node(1).stop()?;
        let log = old.node(1).log()?;
        assert!(recovers || log.contains("the bucket may be incomplete at shutdown"), "{log}");
    }
    let (new, _) = start(dir.path(), 1).await?;
    new.ottla(&["bucket", "restore", "--force"])?;
    assert!(read(&new, TOPIC)?.into_iter().eq(0..9));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_restore_falls_back_to_what_is_intact_and_says_so() -> anyhow::Result<()> {
    for (place, kind, said) in [
        ("topics", ".manifest", "offsets 4 to 5 of events-0"),
        ("topics", ".records", "offsets 4 to 5 of events-0"),
        ("catalogs", "", "later changes"),
    ] {
        let dir = tempfile::tempdir()?;
        let (mut old, client) = start(dir.path(), 1).await?;
        history(&old, &client).await?;
        old.node(1).kill()?;
        let newest =
            files(&dir.path().join("bucket").join(place), kind).pop().context("no object")?;
        std::fs::write(newest, "truncated")?;
        // The second cluster is restored from the first restored one.
        for end in [4, 5] {
            let (mut new, client) = start(dir.path(), 1).await?;
            let report = new.ottla(&["bucket", "restore", "--force"])?["not_restored"].to_string();
            assert!(
                if end == 4 { report.contains(said) } else { report == "[]" },
                "{kind}: {report}"
            );
            assert_eq!(offset(&client).await?, 4);
            write(&client, TOPIC, end..end + 1).await?;
            assert!(read(&new, TOPIC)?.into_iter().eq(0..=end));
            new.node(1).stop()?;
        }
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_topic_or_a_cluster_returns_to_an_earlier_time() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut old, client) = start(dir.path(), 3).await?;
    let times = history(&old, &client).await?;
    let exists = old.ottla(&["bucket", "restore", "--topic", TOPIC]).unwrap_err().to_string();
    assert!(exists.contains("--as"), "{exists}");
    old.ottla(&["topic", "delete", TOPIC, "--now"])?;
    old.ottla(&["bucket", "flush"])?;
    let request = v1::RestoreBucketTopicRequest {
        topic: TOPIC.to_owned(),
        new_name: "earlier".to_owned(),
        as_of_ms: Some(times[0]),
        ..Default::default()
    };
    client.admin().restore_bucket_topic(request.clone()).await?;
    assert_eq!(read(&old, "earlier")?, [0, 1]);
    for _ in 0..2 {
        old.ottla(&["bucket", "restore", "--topic", TOPIC])?;
        old.ottla(&["bucket", "flush"])?;
    }
    let other_time = v1::RestoreBucketTopicRequest { new_name: TOPIC.to_owned(), ..request };
    assert!(client.admin().restore_bucket_topic(other_time).await.is_err());
    write(&client, TOPIC, 6..7).await?;
    assert!(read(&old, TOPIC)?.into_iter().eq(0..7));
    (1..=3).try_for_each(|node| old.node(node).kill())?;

    let (new, client) = start(dir.path(), 1).await?;
    let too_early = new.ottla(&["bucket", "restore", "--as-of", "2020-01-01T00:00Z"]).unwrap_err();
    assert!(too_early.to_string().contains("the oldest is"), "{too_early}");
    let request =
        v1::RestoreClusterRequest { force: true, as_of_ms: Some(times[1]), ..Default::default() };
    client.admin().restore_cluster(request).await?;
    assert_eq!((read(&new, TOPIC)?, offset(&client).await?), (vec![0, 1, 2, 3], 3));
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leaderless_topic_is_in_the_status_and_a_flush_waits_for_it() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut cluster, client) = start(dir.path(), 3).await?;
    let create = ["topic", "create", TOPIC, "--partitions=1", "--replication-factor=1"];
    cluster.ottla(&[&create[..], &["--config=remote.storage.enable=true"]].concat())?;
    wait_until("the bucket is claimed", async || cluster.ottla(&["bucket", "flush"]).map(drop))
        .await?;
    write(&client, TOPIC, 0..2).await?;
    let leader = cluster.leader(TOPIC, 0).await?;
    cluster.node(leader).kill()?;
    let admin = client.admin();
    let flush = tokio::spawn(async move { admin.flush_bucket().await });
    until_reported(&cluster, "1 partition without a leader").await?;
    let status = cluster.ottla(&["bucket", "status"])?;
    let [topic] = &status["topics"].as_array().context("no topics")?[..] else {
        panic!("{status}")
    };
    assert_eq!((&topic["topic"], &topic["offsets_at_risk"]), (&json!(TOPIC), &json!(null)));
    cluster.node(leader).start()?;
    assert_eq!(flush.await??, [""; 0]);
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_leader_with_too_few_replicas_reports_what_is_not_uploaded() -> anyhow::Result<()> {
    let dir = tempfile::tempdir()?;
    let (mut cluster, client) = start(dir.path(), 3).await?;
    cluster.create_topic(TOPIC, 1, &[TIERED[0], ("min.insync.replicas", "3")]).await?;
    write(&client, TOPIC, 0..2).await?;
    wait_until("the bucket is claimed", async || cluster.ottla(&["bucket", "flush"]).map(drop))
        .await?;
    let leader = cluster.leader(TOPIC, 0).await?;
    write(&client, TOPIC, 2..3).await?;
    cluster.node(leader).kill()?;
    wait_until("the new leader reports its lag", async || {
        let status = cluster.ottla(&["bucket", "status"])?;
        anyhow::ensure!(status["topics"][0]["upload_lag_bytes"].as_u64() > Some(0), "{status}");
        Ok(())
    })
    .await?;
    let status = cluster.ottla(&["bucket", "status"])?;
    // The count is known only if the last high watermark reached the followers before the kill.
    let is_unknown = status["problems"].to_string().contains("without a confirmed end offset");
    let expected = json!((!is_unknown).then_some(1));
    assert_eq!(status["topics"][0]["offsets_at_risk"], expected, "{status}");
    Ok(())
}
