//! Conditional appends and reads by key. Random faults are in the simulation.

mod combinations;

use crate::plain::{ottla, succeeded};
use crate::queues::client;
use crate::tiering::{TIERED, files, start, until_offloaded};
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{Cluster, wait_until};
use ottla_client::v1::key_service_client::KeyServiceClient;
use ottla_client::v1::{self, ErrorReason as R};
use ottla_client::*;

const TOPIC: &str = "accounts";
const INDEXED: [(&str, &str); 2] = [("key.index", "true"), ("retention.ms", "-1")];
const COMPACTED: [(&str, &str); 5] = [
    ("cleanup.policy", "compact"),
    ("segment.bytes", "4096"),
    ("delete.retention.ms", "0"),
    ("min.cleanable.dirty.ratio", "0"),
    INDEXED[0],
];

fn record(key: &str, value: &str) -> ProducerRecord {
    ProducerRecord::keyed(key.to_owned(), value.to_owned())
}

async fn put(
    topic: &KeyedTopic,
    key: &str,
    value: &str,
    version: Option<u64>,
) -> Result<u64, ClientError> {
    let append = Append::new([record(key, value)]).expect_version(key.to_owned(), version);
    Ok(Box::pin(topic.append(append)).await?.last_offset)
}

/// The offsets of a key's records, which must be the same in both directions and all page sizes.
async fn history(topic: &KeyedTopic, key: &str) -> anyhow::Result<Vec<u64>> {
    let mut all = Vec::new();
    for (newest_first, max_records) in
        [(false, 1_000), (true, 1_000), (false, 1), (true, 1), (false, 3), (true, 3)]
    {
        let (mut next, mut offsets) =
            (Some(HistoryOptions { newest_first, from: None, max_records }), Vec::new());
        while let Some(options) = next {
            let page = Box::pin(topic.history(key.to_owned(), options)).await?;
            ensure!(
                page.records.len() <= max_records as usize
                    && page.records.iter().all(|it| it.key_str() == key)
            );
            offsets.extend(page.records.iter().map(|it| it.offset));
            next = page.next;
        }
        all.push(if newest_first { offsets.into_iter().rev().collect() } else { offsets });
    }
    ensure!(all.iter().all(|it| *it == all[0]), "{all:?}");
    Ok(all.remove(0))
}

#[track_caller]
fn assert_rejected<T: std::fmt::Debug>(result: Result<T, impl std::fmt::Display>, remedy: &str) {
    let error = format!("{:#}", result.unwrap_err());
    assert!(error.contains(remedy), "{error}");
}

#[track_caller]
fn conflict<T: std::fmt::Debug>(result: Result<T, ClientError>) -> Conflict {
    let error = result.unwrap_err();
    assert!(!error.is_indefinite() && !error.is_retriable(), "{error}");
    error.conflict().unwrap_or_else(|| panic!("{error}"))
}

fn alter(cluster: &Cluster, topic: &str, option: &str) -> anyhow::Result<serde_json::Value> {
    cluster.ottla(&["topic", "alter", topic, "--config", option])
}

async fn index_state(client: &Client, topic: &str) -> anyhow::Result<String> {
    let options = client.admin().describe_topic(topic).await?.options;
    Ok(options.into_iter().find(|it| it.name == "key.index").context("no such option")?.value)
}

fn transactional(client: &Client) -> Producer {
    Producer::new(
        client,
        ProducerOptions { transactional_id: Some("writer".to_owned()), ..Default::default() },
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn all_conditions_hold_or_nothing_is_written() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &[INDEXED[1], ("max.message.bytes", "13MiB")]).await?;
    let (topic, both) = (client.keys(TOPIC), || Append::new([record("a", "1"), record("b", "1")]));
    assert_eq!(topic.append(both().expect_end(0, 0)).await?.last_offset, 1);
    assert_eq!(conflict(topic.append(both().expect_end(0, 0)).await), Conflict::End(2));
    assert_rejected(topic.get("a").await, "key.index=true");

    alter(&cluster, TOPIC, "key.index=true")?;
    let expecting = |key: &'static str, version| {
        topic.append(both().expect_version("a", Some(0)).expect_version(key, version))
    };
    assert_eq!(
        conflict(expecting("b", None).await),
        Conflict::Key { condition: 1, version: Some(1) }
    );
    assert_eq!(
        conflict(expecting("c", Some(u64::MAX)).await),
        Conflict::Key { condition: 1, version: None }
    );
    assert_eq!(expecting("b", Some(1)).await?.base_offset, 2);

    let deleted =
        topic.append(Append::new([ProducerRecord::default().with_key("a")])).await?.last_offset;
    assert_rejected(cluster.ottla(&["get", TOPIC, "a"]), "deleted at version 4");
    assert_eq!(
        conflict(put(&topic, "a", "", None).await),
        Conflict::Key { condition: 0, version: Some(deleted) }
    );
    let creators =
        futures::future::join_all((0..300).map(|_| put(&topic, "a", "new", Some(deleted)))).await;
    assert_eq!(Vec::from_iter(creators.into_iter().flatten()), [5]);
    let get =
        ["get", TOPIC, "YQ==", "--base64", "--history", "--reverse", "--max=3", "--output=%o=%v "];
    assert_eq!(succeeded(ottla(&cluster, &get, b"")?)?, b"5=new 4= 2=1 ");

    for (version, bytes) in [(5, 12 << 20), (6, 700_000), (7, 700_000)] {
        put(&topic, "a", &"x".repeat(bytes), Some(version)).await?;
    }
    assert_rejected(put(&topic, "a", &"x".repeat(15 << 20), Some(8)).await, "RECORD_TOO_LARGE");
    assert_eq!(history(&topic, "a").await?, [0, 2, 4, 5, 6, 7, 8]);

    client.admin().delete_records(TOPIC, 0, Some(8)).await?;
    assert_eq!((history(&topic, "a").await?, put(&topic, "b", "", None).await?), (vec![8], 9));
    cluster.ottla(&["topic", "delete", TOPIC])?;
    cluster.create_topic(TOPIC, 1, &INDEXED).await?;
    assert_rejected(put(&topic, "c", "", None).await, "created again");
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn what_would_break_a_history_is_rejected() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    assert_rejected(
        cluster.ottla(&["topic", "create", TOPIC, "--config=key.index=true"]),
        "key.expiry.enable",
    );
    cluster.create_topic(TOPIC, 7, &INDEXED).await?;
    for option in
        ["cleanup.policy=compact", "retention.bytes=1", "unclean.leader.election.enable=true"]
    {
        assert_rejected(alter(&cluster, TOPIC, option), "with key.index");
        assert_rejected(cluster.ottla(&["cluster", "config", "--set", option]), "with key.index");
    }
    assert_rejected(cluster.ottla(&["cluster", "config", "--set=key.index=true"]), "each topic");
    assert_rejected(client.admin().create_partitions(TOPIC, 8, false).await, "new topic");
    let misplaced =
        ProducerRecord { partition: Some((partition_for_key(b"a", 7) + 1) % 7), ..record("a", "") };
    assert_rejected(client.producer().send_and_wait(TOPIC, misplaced).await, "murmur2_random");
    let scattered = Append::new(["a", "b", "c"].map(|key| record(key, "")));
    assert_rejected(client.keys(TOPIC).append(scattered).await, "spans partitions");
    let producer = transactional(&client);
    let _transaction = producer.begin().await?;
    assert_rejected(producer.send_and_wait(TOPIC, record("a", "")).await, "conditional append");
    assert_eq!(succeeded(ottla(&cluster, &["consume", TOPIC, "--until=end"], b"")?)?, b"");
    alter(&cluster, TOPIC, "key.expiry.enable=true")?;
    alter(&cluster, TOPIC, "retention.bytes=1").map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_existing_topic_is_checked_before_its_keys_are_served() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(3).await?;
    cluster.create_topic(TOPIC, 2, &[INDEXED[1], ("key.partitioner", "murmur2")]).await?;
    let (topic, other) = (client.keys(TOPIC), 1 - partition_for_key(b"a", 2));
    let filler = || Append::new(vec![ProducerRecord::value(vec![0; 2_000]); 200]);
    topic.append(filler().expect_end(other, 0)).await?;
    topic.append(Append::new([record("a", "misplaced")]).expect_end(other, 200)).await?;
    assert_rejected(alter(&cluster, TOPIC, "key.index=true"), "offset 200");
    assert_eq!(index_state(&client, TOPIC).await?, "false");

    // Now the sample misses it.
    topic.append(filler().expect_end(other, 201)).await?;
    let producer = transactional(&client);
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(TOPIC, record("a", "aborted")).await?;
    transaction.abort().await?;
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(TOPIC, record("a", "committed")).await?;
    assert_rejected(alter(&cluster, TOPIC, "key.index=true"), "had a transaction");
    alter(&cluster, TOPIC, "key.index=checking")?;
    assert_rejected(put(&topic, "a", "", None).await, "offset 200");
    wait_until("health warns", async || {
        let health = cluster.ottla(&["cluster", "health"])?.to_string();
        ensure!(
            health.contains("key.index=checked") && health.contains("cannot serve keys"),
            "{health}"
        );
        Ok(())
    })
    .await?;
    client.admin().delete_records(TOPIC, other, Some(201)).await?;
    assert_eq!(index_state(&client, TOPIC).await?, "checking");
    transaction.commit().await?;
    wait_until("the check has passed", async || {
        ensure!(index_state(&client, TOPIC).await? == "true" && history(&topic, "a").await? == [2]);
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_retry_and_a_read_are_right_after_a_leader_froze() -> anyhow::Result<()> {
    let mut cluster = Cluster::start(3).await?;
    cluster.create_topic(TOPIC, 1, &INDEXED).await?;
    let (client, old) = (client(&cluster).await?, cluster.leader(TOPIC, 0).await?);
    let topic = client.keys(TOPIC);
    let request = v1::AppendRequest {
        topic: TOPIC.to_owned(),
        records: vec![v1::Record { key: Some("a".into()), ..Default::default() }],
        conditions: vec![v1::KeyCondition { key: "a".into(), version: None }],
        producer: Some(v1::ProducerPlace { producer_id: 1 << 40, ..Default::default() }),
        any_node: true,
        ..Default::default()
    };
    let (mut frozen, mut other) = (
        KeyServiceClient::new(cluster.node(old).channel()?),
        KeyServiceClient::new(cluster.node(old % 3 + 1).channel()?),
    );
    assert_eq!(frozen.append(request.clone()).await?.into_inner().base_offset, 0);
    cluster.node(old).pause()?;
    assert_eq!(put(&topic, "a", "newer", Some(0)).await?, 1);
    assert_eq!(other.append(request).await?.into_inner().base_offset, 0);
    let read =
        v1::ReadKeyRequest { topic: TOPIC.to_owned(), key: "a".into(), ..Default::default() };
    let (result, resumed) =
        tokio::join!(biased; frozen.read_key(read), async { cluster.node(old).resume() });
    match result {
        Ok(response) => assert_eq!(response.into_inner().version, Some(1)),
        Err(status) => assert!(ApiError::from_status(&status).is_retriable(), "{status}"),
    }
    assert_eq!(history(&topic, "a").await?, [0, 1]);
    resumed
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn compaction_keeps_versions_until_a_tombstone_is_gone() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic(TOPIC, 1, &COMPACTED).await?;
    let topic = client.keys(TOPIC);
    topic
        .append(Append::new([
            record("a", "1"),
            record("b", "1"),
            record("a", "2"),
            ProducerRecord::default().with_key("b"),
        ]))
        .await?;
    assert_eq!(history(&topic, "b").await?, [1, 3]);
    wait_until("the tombstone is gone", async || {
        topic.update("filler", |_| anyhow::Ok(vec![ProducerRecord::value(vec![0; 4_096])])).await?;
        ensure!(topic.get("b").await?.is_none());
        Ok(())
    })
    .await?;
    assert_eq!(history(&topic, "a").await?, [2]);
    assert_eq!(
        conflict(put(&topic, "b", "", Some(3)).await),
        Conflict::Key { condition: 0, version: None }
    );
    put(&topic, "b", "", None).await?;
    put(&topic, "a", "", Some(2)).await?;
    Ok(())
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn evicted_keys_survive_a_move_damage_a_backup_and_a_mirror() -> anyhow::Result<()> {
    let (dir, mut cluster, source) = start(3).await?;
    let configs =
        INDEXED.iter().chain(&TIERED).map(|&(name, value)| (name.into(), value.into())).collect();
    source
        .admin()
        .create_topic(NewTopic { replication_factor: 1, configs, ..NewTopic::new(TOPIC, 2) })
        .await?;
    let (topic, partition) = (source.keys(TOPIC), partition_for_key(b"a", 2));
    for offset in 0..20_u64 {
        put(&topic, "a", &"x".repeat(1_000), offset.checked_sub(1)).await?;
    }
    let check = async |topic: &KeyedTopic| {
        ensure!(history(topic, "a").await?.into_iter().eq(0..20));
        Ok(())
    };
    until_offloaded(&source, TOPIC).await?;
    let new = cluster.leader(TOPIC, partition).await? % 3 + 1;
    source.admin().reassign(TOPIC, [(partition, vec![new])].into(), false).await?;
    let data = cluster.node(new).data_dir();
    wait_until("the new replica leads, and has written its index", async || {
        ensure!(
            cluster.leader(TOPIC, partition).await? == new && !files(&data, ".keys").is_empty()
        );
        Ok(())
    })
    .await?;
    check(&topic).await?;
    cluster.node(new).kill()?;
    for path in files(&data, ".keys") {
        std::os::unix::fs::FileExt::write_all_at(
            &std::fs::File::options().write(true).open(path)?,
            b"damage",
            2_050,
        )?;
    }
    let verified = ottla(&cluster, &["log", "verify", &data.display().to_string()], b"")?;
    assert!(String::from_utf8(verified.stdout)?.contains(".keys"));
    let (bucket, hidden) = (dir.path().join("bucket/topics"), dir.path().join("hidden"));
    std::fs::rename(&bucket, &hidden)?;
    cluster.node(new).start()?;
    let channel = cluster.node(new).channel()?;
    wait_until("health reports the index", async || {
        // A lookup finds the damage.
        let read =
            v1::ReadKeyRequest { topic: TOPIC.to_owned(), key: "a".into(), ..Default::default() };
        ensure!(KeyServiceClient::new(channel.clone()).read_key(read).await.is_err());
        let health = String::from_utf8(ottla(&cluster, &["cluster", "health"], b"")?.stdout)?;
        ensure!(health.contains("cannot index its keys"), "{health}");
        Ok(())
    })
    .await?;
    std::fs::rename(&hidden, &bucket)?;
    assert_eq!(
        conflict(put(&topic, "a", "", None).await),
        Conflict::Key { condition: 0, version: Some(19) }
    );
    check(&topic).await?;

    let (standby, backup) =
        (Cluster::start_patient(1).await?, dir.path().join("backup").display().to_string());
    let target = client(&standby).await?;
    succeeded(ottla(&cluster, &["backup", "create", &backup], b"")?)?;
    succeeded(ottla(
        &standby,
        &[
            "backup",
            "restore",
            &backup,
            "--topic",
            TOPIC,
            "--as=copy",
            "--config=remote.storage.enable=false",
        ],
        b"",
    )?)?;
    check(&target.keys("copy")).await?;

    let bootstrap_servers = vec![cluster.nodes()[0].kafka_address()];
    let source = Some(v1::MirrorSource { bootstrap_servers, ..Default::default() });
    target
        .admin()
        .create_mirror(v1::CreateMirrorRequest {
            name: "east".to_owned(),
            source,
            ..Default::default()
        })
        .await?;
    let mirrored = target.keys(TOPIC);
    wait_until("the mirror has caught up", async || check(&mirrored).await).await?;
    assert!(put(&mirrored, "a", "", Some(19)).await.unwrap_err().is(R::TopicReadOnly));
    target
        .admin()
        .promote_mirror(v1::PromoteMirrorRequest { name: "east".to_owned(), ..Default::default() })
        .await?;
    assert_eq!(put(&mirrored, "a", "", Some(19)).await?, 20);

    alter(&cluster, TOPIC, "key.index=false")?;
    wait_until("the index is deleted", async || {
        ensure!(files(&data, ".keys").is_empty());
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn dead_letters_go_to_the_partitions_of_their_keys() -> anyhow::Result<()> {
    let (_dir, cluster, client) = start(1).await?;
    cluster.create_topic("jobs", 1, &[]).await?;
    cluster.create_topic("jobs-dead", 7, &INDEXED).await?;
    client.keys("jobs").append(Append::new(["a", "b", "c"].map(|key| record(key, "")))).await?;
    cluster.ottla(&["queue", "set", "jobs", "--max-deliveries=1"])?;
    ottla(&cluster, &["queue", "work", "jobs", "--max=3", "--", "false"], b"")?;
    wait_until("all letters are found", async || {
        for key in ["a", "b", "c"] {
            ensure!(client.keys("jobs-dead").get(key).await?.is_some(), "{key}");
        }
        Ok(())
    })
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_returning_replica_does_not_revive_a_deleted_key() -> anyhow::Result<()> {
    let (_dir, mut cluster, client) = start(3).await?;
    cluster.create_topic(TOPIC, 1, &COMPACTED).await?;
    let (topic, away) = (client.keys(TOPIC), cluster.leader(TOPIC, 0).await? % 3 + 1);
    put(&topic, "a", "deleted", None).await?;
    cluster.node(away).stop()?;
    topic.append(Append::new([ProducerRecord::default().with_key("a")])).await?;
    // The first compaction sets the tombstone's horizon, and the others find it passed.
    for _ in 0..3 {
        let fill = || topic.append(Append::new([record("filler", &"x".repeat(4_096))]));
        let offset = fill().await?.last_offset;
        wait_until("the filler is compacted", async || {
            fill().await?;
            ensure!(
                topic.history("filler", HistoryOptions::default()).await?.records[0].offset
                    > offset
            );
            Ok(())
        })
        .await?;
    }
    cluster.node(away).start()?;
    client.admin().with_consent().reassign(TOPIC, [(0, vec![away])].into(), false).await?;
    wait_until("the replica leads", async || {
        ensure!(cluster.leader(TOPIC, 0).await? == away);
        Ok(())
    })
    .await?;
    assert_eq!(topic.get("a").await?.and_then(|it| it.value), None);
    assert!(!topic.history("filler", HistoryOptions::default()).await?.is_complete);
    Ok(())
}
