//! A former primary becomes the copy, whatever has happened to its logs.

use super::{MIRROR, Side, TOPIC, assert_fails, mirroring, pair};
use crate::tiering;
use anyhow::{Context as _, ensure};
use ottla_chaos::process::{binary, ottla, wait_until};
use ottla_client::v1::{self, ErrorReason as R};
use ottla_client::{Producer, ProducerOptions, ProducerRecord};
use std::io::{BufRead as _, BufReader};
use std::process::{Command, Stdio};

/// Makes `old` the copy of `new`, and returns the warnings.
fn reverse(new: &Side, old: &Side) -> anyhow::Result<String> {
    let (other, own) =
        (old.cluster.bootstrap().join(","), new.as_source().bootstrap_servers.join(","));
    let command = [
        "mirror",
        "reverse",
        MIRROR,
        "--other-bootstrap",
        &other,
        "--kafka-address",
        &own,
        "--wait",
        "1m",
    ];
    Ok(new.cluster.ottla(&command)?["warnings"].to_string())
}

async fn saved(old: &Side) -> anyhow::Result<String> {
    let mut topics = old.client.admin().list_topics().await?.into_iter();
    let topic =
        topics.find(|it| it.name.starts_with("__unreplicated.t.")).context("nothing is saved")?;
    old.values(&topic.name, 0).await
}

fn transactional(side: &Side, id: &str) -> Producer {
    let options = ProducerOptions { transactional_id: Some(id.to_owned()), ..Default::default() };
    Producer::new(&side.client, options)
}

/// After one [`large`] record, a copy with these options pauses for minutes.
async fn throttle(copy: &Side) -> anyhow::Result<()> {
    Ok(copy.set_options(v1::MirrorOptions { bytes_per_second: 1024, ..Default::default() }).await?)
}

fn large(key: &'static str) -> ProducerRecord {
    ProducerRecord::keyed(key, Vec::from_iter(rand::random_iter::<u8>().take(200_000)))
}

async fn await_end(copy: &Side, end: u64) -> anyhow::Result<()> {
    wait_until("the copy has reached its end", async || {
        let found = copy.end(TOPIC, 0).await?;
        ensure!(found == end, "{found}");
        Ok(())
    })
    .await
}

async fn await_equal(copy: &Side, records: u64) -> anyhow::Result<()> {
    wait_until("the logs are equal", async || {
        let found = copy.cluster.ottla(&["mirror", "verify", MIRROR])?;
        ensure!(found["equal_records"] == records && found["pending_offsets"] == 0, "{found}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn an_unreplicated_tail_is_set_aside_on_every_replica() -> anyhow::Result<()> {
    let (mut old, new) = tokio::try_join!(Box::pin(Side::start(3)), Box::pin(Side::start(1)))?;
    old.cluster.create_topic(TOPIC, 2, &[("flush.messages", "5")]).await?;
    old.write(TOPIC, 0, &["a", "b"]).await?;
    old.write(TOPIC, 1, &["x"]).await?;
    new.mirror(&old, v1::MirrorOptions::default()).await?;
    await_equal(&new, 3).await?;
    new.set_paused(true).await?;
    old.write(TOPIC, 0, &["stranded"]).await?;
    new.promote(true).await?;
    new.write(TOPIC, 0, &["c", "d"]).await?;
    new.write(TOPIC, 1, &["y"]).await?;
    let id = old.cluster.describe(TOPIC).await?.topic_id;
    assert!(new.cluster.ottla(&["mirror", "verify", MIRROR]).is_err());

    let warnings = reverse(&new, &old)?;
    assert!(
        warnings.contains("t-0")
            && warnings.contains("offsets 2 to 2")
            && !warnings.contains("t-1"),
        "{warnings}"
    );
    await_equal(&old, 6).await?;
    assert_eq!(saved(&old).await?, "2=stranded");
    assert_eq!(old.cluster.describe(TOPIC).await?.topic_id, id);
    assert_fails(
        old.client.producer().send_and_wait(TOPIC, ProducerRecord::value("x")).await,
        R::TopicReadOnly,
    );

    old.cluster.wait_healthy().await?;
    let leader = old.cluster.leader(TOPIC, 0).await?;
    old.cluster.node(leader).kill()?;
    old.await_values(TOPIC, 0, "0=a 1=b 2=c 3=d").await
}

#[tokio::test]
async fn a_tail_that_is_only_in_the_bucket_is_set_aside() -> anyhow::Result<()> {
    let (_dir, cluster, client) = tiering::start(1).await?;
    let (old, new) = (Side { cluster, client }, Side::start(1).await?);
    old.cluster.create_topic(TOPIC, 1, &tiering::TIERED).await?;
    old.write(TOPIC, 0, &["a", "b"]).await?;
    new.mirror(&old, v1::MirrorOptions::default()).await?;
    await_equal(&new, 2).await?;
    new.set_paused(true).await?;
    old.write(TOPIC, 0, &["stranded", "too"]).await?;
    tiering::until_offloaded(&old.client, TOPIC).await?;
    new.promote(true).await?;
    new.write(TOPIC, 0, &["c"]).await?;
    reverse(&new, &old)?;
    await_equal(&old, 3).await?;
    tiering::until_offloaded(&old.client, TOPIC).await?;
    assert_eq!(old.values(TOPIC, 0).await?, "0=a 1=b 2=c");
    assert_eq!(saved(&old).await?, "2=stranded 3=too");
    old.cluster.ottla(&["bucket", "verify", "--deep"]).map(drop)
}

#[tokio::test]
async fn a_waiting_reversal_names_the_topic_with_a_partly_saved_tail() -> anyhow::Result<()> {
    let (dir, cluster, client) = tiering::start(1).await?;
    let (old, new) = (Side { cluster, client }, Side::start(1).await?);
    old.cluster.create_topic(TOPIC, 1, &tiering::TIERED).await?;
    old.write(TOPIC, 0, &["a", "b"]).await?;
    new.mirror(&old, v1::MirrorOptions::default()).await?;
    await_equal(&new, 2).await?;
    new.promote(true).await?;
    // The records are too large for their objects to be merged.
    for key in ["saved", "lost"] {
        old.send(TOPIC, large(key)).await?;
        tiering::until_offloaded(&old.client, TOPIC).await?;
    }
    let found = Command::new("find").arg(dir.path()).args(["-name", "*.records"]).output()?;
    std::fs::remove_file(String::from_utf8(found.stdout)?.lines().max().context("no object")?)?;

    let mut child = Command::new(binary()?)
        .args(["mirror", "reverse", MIRROR, "--wait", "1m"])
        .args(["--bootstrap", &new.cluster.bootstrap().join(",")])
        .args(["--other-bootstrap", &old.cluster.bootstrap().join(",")])
        .args(["--kafka-address", &new.as_source().bootstrap_servers.join(",")])
        .stderr(Stdio::piped())
        .spawn()?;
    let mut lines =
        BufReader::new(child.stderr.take().context("no pipe")?).lines().map_while(Result::ok);
    let line = lines.find(|it| it.contains("offsets 2 to 2 are saved in topic `__unreplicated.t."));
    child.kill()?;
    child.wait()?;
    assert!(line.context("the topic is not named")?.contains("waiting for up to 1m"));
    Ok(())
}

#[tokio::test]
async fn a_reversal_can_be_repeated_after_its_only_topic_is_copied_again() -> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    new.promote(true).await?;
    reverse(&new, &old)?;
    old.client.admin().delete_topic(TOPIC).await?;
    await_equal(&old, 2).await?;
    assert_eq!(reverse(&new, &old)?, "[]");
    new.write(TOPIC, 0, &["c"]).await?;
    await_equal(&old, 3).await
}

#[tokio::test]
async fn an_outage_outlasts_retention_and_only_the_old_primary_has_a_topic_and_a_group()
-> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    new.promote(true).await?;
    old.write(TOPIC, 0, &["stranded"]).await?;
    old.commit("lonely", 1).await?;
    old.cluster.create_topic("own", 1, &[]).await?;
    new.write(TOPIC, 0, &["c", "d", "e"]).await?;
    new.client.admin().delete_records(TOPIC, 0, Some(4)).await?;
    let warnings = reverse(&new, &old)?;
    assert!(warnings.contains("topic `own`") && warnings.contains("group `lonely`"), "{warnings}");
    old.await_values(TOPIC, 0, "4=e").await?;
    assert_eq!(saved(&old).await?, "0=a 1=b 2=stranded");
    Ok(())
}

#[tokio::test]
async fn only_selected_topics_without_any_copy_are_reported() -> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    let exclude_topics = vec!["excluded".to_owned()];
    new.set_options(v1::MirrorOptions { exclude_topics, ..Default::default() }).await?;
    new.promote(true).await?;
    for topic in ["own", "excluded", "copied"] {
        old.cluster.create_topic(topic, 1, &[]).await?;
    }
    let source = old.as_source().bootstrap_servers.join(",");
    new.cluster
        .ottla(&["mirror", "create", "second", "--source", &source, "--topics", "copied"])?;
    new.await_topic("copied").await?;
    let warnings = reverse(&new, &old)?;
    assert!(warnings.contains("its own topic `own`"), "{warnings}");
    assert_eq!(warnings.matches("its own topic").count(), 1, "{warnings}");
    Ok(())
}

/// The copy ends between the record of a committed transaction and its marker.
#[tokio::test]
async fn a_transaction_keeps_its_outcome_if_its_marker_is_in_the_tail() -> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    let (one, other) = (transactional(&old, "one"), transactional(&old, "other"));
    let (mut first, mut second) = (one.begin().await?, other.begin().await?);
    one.send_and_wait(TOPIC, ProducerRecord::value("copied")).await?;
    other.send_and_wait(TOPIC, ProducerRecord::value("stranded")).await?;
    first.commit().await?;
    new.await_values(TOPIC, 0, "0=a 1=b 2=copied").await?;
    new.promote(true).await?;
    second.commit().await?;
    new.write(TOPIC, 0, &["c", "d"]).await?;
    reverse(&new, &old)?;
    await_equal(&old, 5).await?;
    assert_eq!(saved(&old).await?, "3=stranded");
    Ok(())
}

/// The rewind removes the first transaction's marker, and the throttled copy does not reach it again.
#[tokio::test]
async fn a_promotion_during_a_rewind_leaves_no_transaction_open_even_after_a_crash()
-> anyhow::Result<()> {
    let (mut old, new) = mirroring(1).await?;
    let [one, two, three] = ["one", "two", "three"].map(|id| transactional(&old, id));
    let (mut first, mut second, mut third) =
        (one.begin().await?, two.begin().await?, three.begin().await?);
    for producer in [&one, &two, &two, &two] {
        producer.send_and_wait(TOPIC, large("k")).await?;
    }
    first.commit().await?;
    await_end(&new, 3).await?;
    three.send_and_wait(TOPIC, ProducerRecord::value("stranded")).await?;
    second.commit().await?;
    await_end(&new, 7).await?;
    throttle(&new).await?;
    new.promote(true).await?;
    third.commit().await?;
    reverse(&new, &old)?;
    let warnings = old.promote(true).await?.warnings.concat();
    old.cluster.node(1).kill()?;
    assert!(warnings.contains("a failback has truncated t-0 at offset 3"), "{warnings}");
    old.cluster.node(1).start()?;
    let mut transaction = one.begin().await?;
    one.send_and_wait(TOPIC, ProducerRecord::value("aborted")).await?;
    transaction.abort().await?;
    let mut jobs = old.client.work_queue(TOPIC).open();
    for offset in 0..3 {
        assert_eq!(crate::queue_edges::next(&mut jobs).await?.offset, offset);
    }
    Ok(())
}

/// Another replica may already have compacted the value that the tail replaces.
#[tokio::test]
async fn a_value_that_the_tail_replaces_is_copied_again() -> anyhow::Result<()> {
    let (old, new) = pair().await?;
    old.cluster.create_topic(TOPIC, 1, &[("cleanup.policy", "compact")]).await?;
    for key in ["kept", "replaced", "third", "fourth"] {
        old.send(TOPIC, large(key)).await?;
    }
    new.mirror(&old, v1::MirrorOptions::default()).await?;
    await_equal(&new, 4).await?;
    throttle(&new).await?;
    new.promote(true).await?;
    old.send(TOPIC, ProducerRecord::keyed("replaced", "stranded")).await?;
    reverse(&new, &old)?;
    assert!((1..=2).contains(&old.end(TOPIC, 0).await?), "the throttle allows one batch");
    old.set_options(v1::MirrorOptions::default()).await?;
    await_equal(&old, 4).await?;
    assert_eq!(saved(&old).await?, "4=stranded");
    Ok(())
}

#[tokio::test]
async fn records_that_were_deleted_during_the_outage_are_reported() -> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    new.promote(true).await?;
    new.client.admin().delete_records(TOPIC, 0, Some(1)).await?;
    let warnings = reverse(&new, &old)?;
    assert!(
        warnings.contains("t-0: the source has deleted the records below offset 1"),
        "{warnings}"
    );
    Ok(())
}

#[tokio::test]
async fn records_that_only_the_old_primary_has_deleted_are_reported() -> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    new.promote(true).await?;
    old.client.admin().delete_records(TOPIC, 0, Some(1)).await?;
    let warnings = reverse(&new, &old)?;
    assert!(warnings.contains("t-0: offsets 0 to 0 were deleted here"), "{warnings}");
    Ok(())
}

#[tokio::test]
async fn either_log_may_start_within_a_batch_of_the_tail() -> anyhow::Result<()> {
    for (deleter, copied, tail) in [(0, "2=c 3=d 4=e", "4=z"), (1, "4=e", "0=a 1=b 2=x 3=y 4=z")] {
        let (old, new) = mirroring(1).await?;
        new.promote(true).await?;
        for (side, batch) in [(&old, b"x\ny\nz\n"), (&new, b"c\nd\ne\n")] {
            let output =
                crate::plain::ottla(&side.cluster, &["produce", TOPIC, "--partition", "0"], batch)?;
            crate::plain::succeeded(output)?;
        }
        [&old, &new][deleter].client.admin().delete_records(TOPIC, 0, Some(4)).await?;
        reverse(&new, &old)?;
        old.await_values(TOPIC, 0, copied).await?;
        assert_eq!(saved(&old).await?, tail);
    }
    Ok(())
}

#[tokio::test]
async fn a_primary_returns_from_an_older_disk_image() -> anyhow::Result<()> {
    let (mut old, new) = mirroring(1).await?;
    let (dir, producer) = (old.cluster.node(1).data_dir(), transactional(&old, "one"));
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(TOPIC, ProducerRecord::value("committed")).await?;
    old.cluster.node(1).kill()?;
    let image = dir.with_extension("image");
    ensure!(Command::new("cp").arg("-a").args([&dir, &image]).status()?.success());
    old.cluster.node(1).start()?;
    transaction.commit().await?;
    await_equal(&new, 3).await?;
    old.write(TOPIC, 0, &["c", "d", "e"]).await?;
    await_equal(&new, 6).await?;
    old.cluster.node(1).kill()?;
    new.promote(true).await?;

    std::fs::remove_dir_all(&dir)?;
    std::fs::rename(&image, &dir)?;
    old.cluster.node(1).start()?;
    old.cluster.wait_healthy().await?;
    old.client = crate::queues::client(&old.cluster).await?;
    old.write(TOPIC, 0, &["forgotten"]).await?;
    // This aborts the transaction that is open in the image.
    drop(transactional(&old, "one").begin().await?);
    reverse(&new, &old)?;
    await_equal(&old, 6).await?;
    assert_eq!(saved(&old).await?, "3=forgotten");
    Ok(())
}

#[tokio::test]
async fn a_key_that_was_deleted_during_the_outage_stays_deleted() -> anyhow::Result<()> {
    let (old, new) = pair().await?;
    let options =
        [("cleanup.policy", "compact"), ("segment.ms", "50"), ("min.cleanable.dirty.ratio", "0")];
    old.cluster.create_topic(TOPIC, 1, &options).await?;
    for key in ["kept", "deleted", "last"] {
        old.send(TOPIC, ProducerRecord::keyed(key, key)).await?;
    }
    new.mirror(&old, v1::MirrorOptions::default()).await?;
    await_equal(&new, 3).await?;
    new.promote(true).await?;
    new.cluster.ottla(&["topic", "alter", TOPIC, "--config", "delete.retention.ms=1"])?;
    new.send(TOPIC, ProducerRecord { key: Some("deleted".into()), ..Default::default() }).await?;
    let has_key = async |side: &Side| {
        anyhow::Ok(side.records(TOPIC, 0).await?.iter().any(|it| it.key == Some("deleted".into())))
    };
    wait_until("the tombstone is removed", async || {
        new.send(TOPIC, ProducerRecord::keyed("clock", "v")).await?;
        ensure!(!has_key(&new).await?);
        Ok(())
    })
    .await?;
    new.cluster.ottla(&["topic", "alter", TOPIC, "--config", "delete.retention.ms=86400000"])?;
    reverse(&new, &old)?;
    reverse(&old, &new)?;
    assert!(!has_key(&old).await? && old.values(TOPIC, 0).await?.starts_with("0=kept 2=last "));
    Ok(())
}

#[tokio::test]
async fn a_revoked_acl_stays_revoked_after_two_swaps() -> anyhow::Result<()> {
    let (east, west) = pair().await?;
    east.cluster.create_topic(TOPIC, 1, &[]).await?;
    for user in ["alice", "bob"] {
        east.cluster.ottla(&["acl", "add", user, "read", "--topic", TOPIC])?;
    }
    west.mirror(&east, v1::MirrorOptions { acls: true, ..Default::default() }).await?;
    west.await_topic(TOPIC).await?;
    reverse(&west, &east)?;
    west.cluster.ottla(&["acl", "remove", "bob", "read", "--topic", TOPIC])?;
    reverse(&east, &west)?;
    // The first cluster still has its promoted mirror after the next disaster.
    west.promote(true).await?;
    assert!(reverse(&east, &west).unwrap_err().to_string().contains("promoted after this one"));
    for side in [east, west] {
        let acls = side.cluster.ottla(&["acl", "list"])?.to_string();
        assert!(acls.contains("alice") && !acls.contains("bob"), "{acls}");
    }
    Ok(())
}

#[tokio::test]
async fn a_rollback_appends_each_new_record_once_and_moves_the_groups() -> anyhow::Result<()> {
    let (old, new) = mirroring(1).await?;
    new.promote(false).await?;
    let producer = transactional(&new, "one");
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(TOPIC, ProducerRecord::value("aborted")).await?;
    transaction.abort().await?;
    new.write(TOPIC, 0, &["c"]).await?;
    let offset = new.send(TOPIC, ProducerRecord::value("d")).await?;
    new.commit("late", offset).await?;
    new.commit("early", 1).await?;
    for appended in [2, 0] {
        let bootstrap = new.cluster.bootstrap();
        let run = || {
            ottla(&bootstrap, &["mirror", "rollback", MIRROR]).unwrap()["records"].as_u64().unwrap()
        };
        let both = std::thread::scope(|scope| {
            [scope.spawn(run), scope.spawn(run)].map(|it| it.join().unwrap())
        });
        assert_eq!(both[0] + both[1], appended);
        assert_eq!(old.values(TOPIC, 0).await?, "0=a 1=b 2=c 3=d");
        assert_eq!([old.offset("early").await?, old.offset("late").await?], [Some(1), Some(3)]);
    }
    old.write(TOPIC, 0, &["foreign"]).await?;
    new.write(TOPIC, 0, &["e"]).await?;
    assert!(new.cluster.ottla(&["mirror", "rollback", MIRROR]).is_err());
    new.cluster.ottla(&["mirror", "rollback", MIRROR, "--force"])?;
    assert_eq!(old.values(TOPIC, 0).await?, "0=a 1=b 2=c 3=d 4=foreign 5=e");
    Ok(())
}

#[tokio::test]
async fn a_rollback_continues_after_either_side_has_deleted_the_promoted_end() -> anyhow::Result<()>
{
    let (old, new) = mirroring(1).await?;
    new.promote(false).await?;
    let roll_back =
        || anyhow::Ok(new.cluster.ottla(&["mirror", "rollback", MIRROR])?["records"].take());
    new.write(TOPIC, 0, &["c", "d"]).await?;
    assert_eq!(roll_back()?, 2);
    for (side, start, value) in [(&old, 3, "e"), (&new, 4, "f")] {
        side.client.admin().delete_records(TOPIC, 0, Some(start)).await?;
        new.write(TOPIC, 0, &[value]).await?;
        assert_eq!(roll_back()?, 1);
    }
    assert_eq!(old.values(TOPIC, 0).await?, "3=d 4=e 5=f");
    Ok(())
}
