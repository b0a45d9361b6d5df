//! Keys together with queues, deletions, moves, backups and mirrors.

use super::*;
use crate::queue_edges::{JOBS, next, until_dead_letters};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_redrive_changes_no_history_and_needs_only_one_of_the_records() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(3).await?;
    cluster.create_topic(JOBS, 1, &INDEXED).await?;
    let topic = client.keys(JOBS);
    topic.append(Append::new([record("a", "100"), record("a", "-70")])).await?;
    for (round, deleted) in [(1, "jobs-dead"), (2, JOBS), (3, "")] {
        let mut jobs = client.work_queue(JOBS).open();
        for expected in [(0, "100"), (1, "-70")] {
            let job = next(&mut jobs).await?;
            assert_eq!(((job.offset, &*job.value_str()), job.deliveries), (expected, 1));
            job.reject("a bug").await?;
        }
        jobs.close().await;
        until_dead_letters(&client, 2 * round).await?;
        assert_eq!(cluster.ottla(&["queue", "redrive", JOBS])?["sent"], 2);
        if !deleted.is_empty() {
            assert_eq!(history(&topic, "a").await?, [0, 1]);
            client.admin().delete_records(deleted, 0, None).await?;
        }
    }
    assert_eq!(succeeded(ottla(&cluster, &["queue", "peek", JOBS], b"")?)?, b"100\n-70\n");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_incomplete_history_needs_a_snapshot_or_consent() -> anyhow::Result<()> {
    let (dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &INDEXED).await?;
    let topic = client.keys(TOPIC);
    topic.append(Append::new(["100", "-90", "50"].map(|it| record("a", it)))).await?;
    client.admin().delete_records(TOPIC, 0, Some(2)).await?;
    let balance = async |initial: i64, snapshot_version, allow_incomplete| {
        let (mut seen, options) = (0, FoldOptions { snapshot_version, allow_incomplete });
        let apply = |sum, event: &Record| anyhow::Ok(sum + event.value_str().parse::<i64>()?);
        let decide = |sum: &i64| {
            seen = *sum;
            Ok(Vec::new())
        };
        Box::pin(topic.update_from_history_with("a", initial, options, apply, decide)).await?;
        anyhow::Ok(seen)
    };
    assert_rejected(balance(0, None, false).await, "below offset 2");
    assert_rejected(balance(100, Some(0), false).await, "below offset 2");
    assert_rejected(balance(0, Some(3), true).await, "snapshot is newer");
    assert_eq!([balance(10, Some(1), false).await?, balance(0, None, true).await?], [60, 50]);
    let output = ottla(&cluster, &["get", TOPIC, "a", "--history"], b"")?;
    assert!(String::from_utf8(output.stderr)?.contains("may be incomplete"));
    let backup = dir.path().join("backup").display().to_string();
    cluster.ottla(&["backup", "create", &backup])?;
    cluster.ottla(&["backup", "restore", &backup, "--topic", TOPIC, "--as=copy"])?;
    assert_eq!(
        client.keys("copy").history("a", HistoryOptions::default()).await?.cleaned_offset,
        2
    );
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_move_and_a_restart_need_no_bucket() -> anyhow::Result<()> {
    let (dir, mut cluster, client) = start(3).await?;
    let configs =
        INDEXED.iter().chain(&TIERED).map(|&(name, value)| (name.into(), value.into())).collect();
    client
        .admin()
        .create_topic(NewTopic { replication_factor: 1, configs, ..NewTopic::new(TOPIC, 1) })
        .await?;
    let topic = client.keys(TOPIC);
    topic.append(Append::new((0..50_000).map(|it| record(&it.to_string(), "")))).await?;
    until_offloaded(&client, TOPIC).await?;
    // As in an outage, nothing more is uploaded or downloaded.
    for option in ["local.retention.ms=-2", "remote.log.copy.disable=true"] {
        alter(&cluster, TOPIC, option)?;
    }
    for object in files(&dir.path().join("bucket/topics"), ".records") {
        std::fs::remove_file(object)?;
    }
    let (old, new) = cluster.leader(TOPIC, 0).await.map(|it| (it, it % 3 + 1))?;
    client.admin().reassign(TOPIC, [(0, vec![new])].into(), false).await?;
    wait_until("the new replica leads", async || {
        ensure!(cluster.leader(TOPIC, 0).await? != old);
        Ok(())
    })
    .await?;
    for version in [7, 49_999] {
        let key = version.to_string();
        put(&topic, &key, "local", Some(version)).await?;
        cluster.node(new).kill()?;
        cluster.node(new).start()?;
        assert_eq!(topic.get(key).await?.context("no record")?.value_str(), "local");
    }
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_detected_partitioner_reaches_clients_and_an_existing_mirror() -> anyhow::Result<()> {
    let ((_dir, cluster, source), standby) = (start(1).await?, Cluster::start_patient(1).await?);
    cluster.create_topic(TOPIC, 6, &INDEXED[1..]).await?;
    for key in ["a", "b", "c", "d", "e"] {
        let partition = Some(ottla_proto::Partitioner::Fnv1a.partition(key.as_bytes(), 6));
        source
            .producer()
            .send_and_wait(TOPIC, ProducerRecord { partition, ..record(key, "") })
            .await?;
    }
    let (target, bootstrap_servers) =
        (client(&standby).await?, vec![cluster.nodes()[0].kafka_address()]);
    let source = Some(v1::MirrorSource { bootstrap_servers, ..Default::default() });
    target
        .admin()
        .create_mirror(v1::CreateMirrorRequest {
            name: "east".to_owned(),
            source,
            ..Default::default()
        })
        .await?;
    wait_until("the topic is mirrored", async || index_state(&target, TOPIC).await.map(drop))
        .await?;
    alter(&cluster, TOPIC, "key.index=true")?;
    succeeded(ottla(&cluster, &["produce", TOPIC, "--key-separator=:"], b"a:1\nb:1\nc:1\n")?)?;
    wait_until("the mirror serves keys", async || {
        ensure!(history(&target.keys(TOPIC), "c").await?.len() == 2);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_accepted_misplaced_key_does_not_fail_a_restore() -> anyhow::Result<()> {
    let (dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 2, &INDEXED[1..]).await?;
    for partition in 0..2 {
        client.keys(TOPIC).append(Append::new([record("a", "")]).expect_end(partition, 0)).await?;
    }
    for state in ["key.index=checking", "key.index=checked"] {
        alter(&cluster, TOPIC, state)?;
    }
    let backup = dir.path().join("backup").display().to_string();
    cluster.ottla(&["backup", "create", &backup])?;
    cluster.ottla(&["backup", "restore", &backup, "--topic", TOPIC, "--as=copy"])?;
    assert_eq!(index_state(&client, "copy").await?, "checking");
    alter(&cluster, "copy", "key.index=checked")?;
    assert_eq!(history(&client.keys("copy"), "a").await?, [0]);
    Ok(())
}
