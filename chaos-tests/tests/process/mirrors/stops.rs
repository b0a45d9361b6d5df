//! Changes at the source that a mirror cannot follow stop the partition, with an error.

use super::{MIRROR, Side, TOPIC, assert_fails, mirroring, pair};
use crate::plain::{ottla, succeeded};
use anyhow::{Context as _, ensure};
use ottla_chaos::process::wait_until;
use ottla_client::v1::{self, ErrorReason as R, MirrorState};
use ottla_client::{NewTopic, ProducerRecord, StartPosition};

/// Trap: the source deletes records before they are copied.
#[tokio::test]
async fn an_overtaken_partition_stops_until_the_loss_is_accepted() -> anyhow::Result<()> {
    let (source, mut target) = mirroring(2).await?;
    target.set_paused(true).await?;
    source.write(TOPIC, 0, &["lost", "lost", "c"]).await?;
    source.client.admin().delete_records(TOPIC, 0, Some(4)).await?;
    target.set_paused(false).await?;
    let error = target.await_state(MirrorState::Stopped).await?;
    assert!(error.contains("offsets 2 to 3") && error.contains("--accept-loss"), "{error}");
    assert!(assert_fails(target.promote(false).await, R::MirrorNotReady).contains("stopped"));

    // The partition stays stopped through a restart, and the other one continues.
    target.cluster.node(1).kill()?;
    target.cluster.node(1).start()?;
    target.cluster.wait_healthy().await?;
    source.write(TOPIC, 1, &["x"]).await?;
    target.await_values(TOPIC, 1, "0=x").await?;
    assert_eq!(target.await_state(MirrorState::Stopped).await?, error);
    let stopped = r#"ottla_mirror_partitions{mirror="east",state="stopped"} 1"#;
    wait_until("the metrics show the stopped partition", async || {
        ensure!(target.cluster.nodes()[0].get("/metrics").await?.contains(stopped), "not yet");
        Ok(())
    })
    .await?;

    target.accept_loss().await?;
    target.await_values(TOPIC, 0, "0=a 1=b 4=c").await?;
    target.await_state(MirrorState::Copying).await?;
    target.set_options(v1::MirrorOptions { follow_deletes: true, ..Default::default() }).await?;
    target.await_values(TOPIC, 0, "4=c").await?;
    assert_eq!(target.client.offset_of(TOPIC, 0, StartPosition::Start).await?, 4);
    Ok(())
}

#[tokio::test]
async fn a_skip_into_a_batch_copies_no_deleted_record() -> anyhow::Result<()> {
    let (source, target) = mirroring(1).await?;
    target.set_paused(true).await?;
    succeeded(ottla(&source.cluster, &["produce", TOPIC, "--partition", "0"], b"x\ny\nc\n")?)?;
    source.client.admin().delete_records(TOPIC, 0, Some(4)).await?;
    target.set_paused(false).await?;
    target.await_state(MirrorState::Stopped).await?;
    target.accept_loss().await?;
    target.await_values(TOPIC, 0, "0=a 1=b 4=c").await?;
    assert_eq!(target.describe().await?.warnings.concat().matches("offsets 2 to 3").count(), 1);

    let verify = ["mirror", "verify", MIRROR];
    let text = String::from_utf8(succeeded(ottla(&target.cluster, &verify, b"")?)?)?;
    assert!(text.contains("t-0: offsets 0 to 3, which the source has deleted"), "{text}");
    assert_eq!(target.cluster.ottla(&verify)?["retained_ranges"][0]["last_offset"], 3);
    Ok(())
}

/// Trap: the new topic has other records at the same offsets.
#[tokio::test]
async fn a_deletion_is_not_copied_and_a_recreated_topic_stops() -> anyhow::Result<()> {
    let (source, target) = mirroring(1).await?;
    source.client.admin().delete_topic(TOPIC).await?;
    assert!(!target.await_state(MirrorState::Retrying).await?.is_empty());
    assert_fails(target.promote(false).await, R::MirrorNotReady);

    target.set_paused(true).await?;
    source.cluster.create_topic(TOPIC, 1, &[]).await?;
    source.write(TOPIC, 0, &["x", "y", "z"]).await?;
    target.set_paused(false).await?;
    let error = target.await_state(MirrorState::Stopped).await?;
    assert!(error.contains("created again"), "{error}");
    assert_fails(target.accept_loss().await, R::InvalidRequest);
    assert_eq!(target.values(TOPIC, 0).await?, "0=a 1=b");

    target.client.admin().delete_topic(TOPIC).await?;
    target.await_values(TOPIC, 0, "0=x 1=y 2=z").await
}

/// Trap: the source removes a tombstone before it is copied, so its key would remain.
#[tokio::test]
async fn a_partition_that_may_have_missed_a_tombstone_stops() -> anyhow::Result<()> {
    let (source, target) = pair().await?;
    let options = [
        ("cleanup.policy", "compact"),
        ("delete.retention.ms", "200"),
        ("min.cleanable.dirty.ratio", "0"),
        ("segment.ms", "1"),
    ];
    source.cluster.create_topic(TOPIC, 1, &options).await?;
    source.send(TOPIC, ProducerRecord::keyed("deleted", "a")).await?;
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_values(TOPIC, 0, "0=a").await?;
    target.set_paused(true).await?;
    source.send(TOPIC, ProducerRecord::default().with_key("deleted")).await?;
    wait_until("the tombstone is removed", async || {
        source.send(TOPIC, ProducerRecord::keyed("other", "b")).await?;
        ensure!(source.records(TOPIC, 0).await?.iter().all(|it| it.offset > 1), "it is there");
        Ok(())
    })
    .await?;

    target.set_paused(false).await?;
    let error = target.await_state(MirrorState::Stopped).await?;
    assert!(error.contains("delete.retention.ms"), "{error}");
    assert_eq!(target.end(TOPIC, 0).await?, 1);
    target.accept_loss().await?;
    wait_until("the rest is copied", async || {
        ensure!(target.end(TOPIC, 0).await? == source.end(TOPIC, 0).await?, "not yet");
        Ok(())
    })
    .await
}

/// Trap: the source loses records that were copied, and reuses their offsets. Only the leader epoch
/// shows it, because its log is longer than the copy by then.
#[tokio::test]
async fn an_unclean_election_at_the_source_stops_the_partition() -> anyhow::Result<()> {
    let (mut source, target) =
        tokio::try_join!(Box::pin(Side::start(3)), Box::pin(Side::start(1)))?;
    let options = [("min.insync.replicas", "1"), ("unclean.leader.election.enable", "true")];
    let configs = options.map(|(name, value)| (name.to_owned(), value.to_owned())).into();
    let topic = NewTopic { replication_factor: 2, configs, ..NewTopic::new(TOPIC, 1) };
    let partition = source.client.admin().create_topic(topic).await?.partitions.remove(0);
    let leader = partition.leader_id.context("no leader")?;
    let follower = *partition.replicas.iter().find(|it| **it != leader).context("one replica")?;
    source.write(TOPIC, 0, &["kept"]).await?;
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_values(TOPIC, 0, "0=kept").await?;

    source.cluster.node(follower).kill()?;
    source.write(TOPIC, 0, &["lost"]).await?;
    target.await_values(TOPIC, 0, "0=kept 1=lost").await?;
    target.set_paused(true).await?;
    source.cluster.node(leader).kill()?;
    source.cluster.node(follower).start()?;
    assert_eq!(source.cluster.leader(TOPIC, 0).await?, follower);
    source.write(TOPIC, 0, &["other", "more"]).await?;
    assert_eq!(source.values(TOPIC, 0).await?, "0=kept 1=other 2=more");

    target.set_paused(false).await?;
    let error = target.await_state(MirrorState::Stopped).await?;
    assert!(error.contains("offsets 1 to 1"), "{error}");
    assert_eq!(target.values(TOPIC, 0).await?, "0=kept 1=lost");
    Ok(())
}
