//! Groups, queues and producers fail over with their topics.

use super::{Side, TOPIC, mirroring, pair};
use crate::queue_edges::next;
use anyhow::ensure;
use ottla_chaos::process::wait_until;
use ottla_client::{Producer, ProducerOptions, ProducerRecord, v1};

#[tokio::test]
async fn a_commit_on_the_standby_is_kept_and_a_deleted_group_is_deleted() -> anyhow::Result<()> {
    let (source, target) = mirroring(1).await?;
    for group in ["moved", "deleted"] {
        source.commit(group, 0).await?;
        target.await_offset(group, Some(0)).await?;
    }
    target.commit("moved", 2).await?;
    source.commit("moved", 1).await?;
    source.cluster.ottla(&["group", "delete", "deleted"])?;
    let warnings = target.promote(false).await?.warnings.concat();
    assert!(warnings.contains("moved"), "{warnings}");
    assert_eq!([target.offset("moved").await?, target.offset("deleted").await?], [Some(2), None]);
    Ok(())
}

#[tokio::test]
async fn a_queue_keeps_its_options_and_bindings_while_a_worker_waits() -> anyhow::Result<()> {
    let (source, target) = pair().await?;
    source.cluster.create_topic(TOPIC, 1, &[]).await?;
    source.cluster.ottla(&["queue", "bind", "sms", TOPIC, "--routing-key", "sms"])?;
    source.cluster.ottla(&["queue", "set", "sms", "--lease", "77s"])?;
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_topic(TOPIC).await?;
    let mut waiting = target.client.work_queue(TOPIC).group("sms").open();
    let send = async |key: &'static str, value: &'static str| {
        source
            .send(TOPIC, ProducerRecord::keyed(key, value).with_header("ottla-routing-key", key))
            .await
    };
    send("sms", "done").await?;
    let mut jobs = source.client.work_queue(TOPIC).group("sms").open();
    next(&mut jobs).await?.accept().await?;
    jobs.close().await;
    send("mail", "other").await?;
    send("sms", "open").await?;
    let describe = async |side: &Side| side.client.admin().describe_share_group("sms").await;
    wait_until("the position is copied", async || {
        let queue = describe(&target).await?;
        ensure!(
            queue.partitions.iter().any(|it| it.start > 0) && target.end(TOPIC, 0).await? == 3,
            "{queue:?}"
        );
        Ok(())
    })
    .await?;
    target.promote(true).await?;
    assert_eq!(next(&mut waiting).await?.value_str(), "open");
    assert_eq!(describe(&target).await?.options, describe(&source).await?.options);
    Ok(())
}

#[tokio::test]
async fn a_deleted_topic_that_lags_holds_back_no_offsets() -> anyhow::Result<()> {
    let (source, target) = mirroring(1).await?;
    source.cluster.create_topic("tmp", 1, &[]).await?;
    source.write("tmp", 0, &["a"]).await?;
    target.await_values("tmp", 0, "0=a").await?;
    let options =
        ProducerOptions { transactional_id: Some("open".to_owned()), ..Default::default() };
    let producer = Producer::new(&source.client, options);
    let _open = producer.begin().await?;
    producer.send_and_wait("tmp", ProducerRecord::value("blocks")).await?;
    source.write("tmp", 0, &["waits"]).await?;
    source.commit("g", 1).await?;
    wait_until("the open transaction shows as lag", async || {
        let lag = target.describe().await?.lag.unwrap_or_default();
        ensure!(lag.records == Some(2) && lag.ms > Some(2_000), "{lag:?}");
        Ok(())
    })
    .await?;
    source.cluster.ottla(&["topic", "delete", "tmp", "--now"])?;
    target.await_offset("g", Some(1)).await
}

#[tokio::test]
async fn a_copy_starts_at_a_high_offset() -> anyhow::Result<()> {
    const START: u64 = 1 << 50;
    let (source, target) = pair().await?;
    source.cluster.create_topic(TOPIC, 1, &[]).await?;
    let request = v1::ImportBatchesRequest {
        topic: TOPIC.to_owned(),
        topic_id: source.cluster.describe(TOPIC).await?.topic_id,
        log_start_offset: START,
        from_offset: START,
        until_offset: START,
        ..Default::default()
    };
    source.client.admin().import_batches(request).await?;
    source.write(TOPIC, 0, &["a"]).await?;
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_values(TOPIC, 0, &format!("{START}=a")).await
}
