//! What applications find after a promotion.

use super::{MIRROR, Side, TOPIC, assert_fails, mirroring, pair};
use crate::kafka_calls::{connect, produce};
use crate::queue_edges::next;
use anyhow::ensure;
use futures::FutureExt as _;
use ottla_chaos::process::wait_until;
use ottla_client::v1::{self, ErrorReason as R};
use ottla_client::{
    IsolationLevel, Producer, ProducerOptions, ProducerRecord, StartPosition, TopicChange,
};
use ottla_kafka::ErrorCode;

const GROUP: &str = "billing";

/// Sends the first batch of producer 7 through the Kafka port, and returns the error and the offset.
async fn first_batch(side: &Side) -> anyhow::Result<(ErrorCode, i64)> {
    let response = connect(&side.cluster, 1).await?.ask(11, &produce(TOPIC, 0, 0)?).await?;
    let partition = &response.topics[0].partitions[0];
    Ok((partition.error_code, partition.base_offset))
}

/// Returns once the target has tried to copy the source's current group offsets. Each cycle creates
/// topics before it copies offsets, and the first may have read the offsets earlier.
async fn await_offset_cycle(source: &Side, target: &Side) -> anyhow::Result<()> {
    for name in ["cycle-1", "cycle-2", "cycle-3"] {
        source.cluster.create_topic(name, 1, &[]).await?;
        target.await_topic(name).await?;
    }
    Ok(())
}

/// Traps: both clusters may use the same producer ids, and a committed leader epoch of the source would
/// stall Java's consumer.
#[tokio::test]
async fn producer_ids_and_leader_epochs_are_not_copied() -> anyhow::Result<()> {
    let (source, target) = pair().await?;
    source.cluster.create_topic(TOPIC, 1, &[("retention.ms", "-1")]).await?;
    assert_eq!(first_batch(&source).await?, (ErrorCode::None, 0));
    target.mirror(&source, v1::MirrorOptions::default()).await?;
    target.await_values(TOPIC, 0, "0=v").await?;

    let (admin, producer) = (target.client.admin(), target.client.producer());
    assert_ne!(first_batch(&target).await?.0, ErrorCode::None);
    assert_fails(producer.send_and_wait(TOPIC, ProducerRecord::value("x")).await, R::TopicReadOnly);
    assert_fails(admin.delete_records(TOPIC, 0, None).await, R::TopicReadOnly);
    assert_fails(admin.create_partitions(TOPIC, 2, false).await, R::TopicReadOnly);
    let change = TopicChange { unset: vec!["retention.ms".to_owned()], ..Default::default() };
    assert_fails(admin.alter_topic(TOPIC, change).await, R::TopicReadOnly);
    assert_fails(admin.delete_mirror(MIRROR).await, R::InvalidRequest);

    let commit = v1::OffsetCommit {
        topic: TOPIC.to_owned(),
        offset: 1,
        leader_epoch: Some(57),
        metadata: "kept".to_owned(),
        ..Default::default()
    };
    let earlier = v1::OffsetCommit { offset: 0, ..commit.clone() };
    source.client.admin().commit_offsets(GROUP, vec![earlier]).await?;
    target.await_offset(GROUP, Some(0)).await?;
    // The promotion must not miss the last commit.
    source.client.admin().commit_offsets(GROUP, vec![commit]).await?;
    assert_eq!(target.promote(false).await?.topics.len(), 1);
    let offsets = target.offsets_of(GROUP).await?;
    let offsets: Vec<_> =
        offsets.iter().map(|it| (it.offset, it.leader_epoch, it.metadata.as_str())).collect();
    assert_eq!(offsets, [(1, None, "kept")]);
    assert_eq!(first_batch(&target).await?, (ErrorCode::None, 1));

    admin.delete_mirror(MIRROR).await?;
    assert_fails(admin.describe_mirrors(MIRROR, false).await, R::UnknownMirror);
    assert_eq!(target.values(TOPIC, 0).await?, "0=v 1=v");
    Ok(())
}

/// Traps: an open transaction has no coordinator at the target, and a group's offset could get there
/// before the output of its work.
#[tokio::test]
async fn an_open_transaction_holds_back_its_records_and_group_offsets() -> anyhow::Result<()> {
    const OUTPUT: &str = "output";
    let (source, target) = mirroring(1).await?;
    source.cluster.create_topic(OUTPUT, 1, &[]).await?;
    let transactional_id = Some("writer".to_owned());
    let options = ProducerOptions { transactional_id, ..ProducerOptions::default() };
    let producer = Producer::new(&source.client, options);
    let mut transaction = producer.begin().await?;
    producer.send_and_wait(OUTPUT, ProducerRecord::value("aborted")).await?;
    source.write(OUTPUT, 0, &["result"]).await?;
    let commit = v1::OffsetCommit { topic: TOPIC.to_owned(), offset: 2, ..Default::default() };
    source.client.admin().commit_offsets(GROUP, vec![commit]).await?;

    await_offset_cycle(&source, &target).await?;
    assert_eq!(target.values(OUTPUT, 0).await?, "");
    assert!(target.offsets_of(GROUP).await?.is_empty());
    let error = assert_fails(target.promote(false).await, R::MirrorNotReady);
    assert!(error.contains("output-0") && error.contains("transaction"), "{error}");

    transaction.abort().await?;
    drop(transaction);
    target.await_offset(GROUP, Some(2)).await?;
    assert_eq!(target.values(OUTPUT, 0).await?, "1=result");

    let _open = producer.begin().await?;
    producer.send_and_wait(OUTPUT, ProducerRecord::value("open")).await?;
    assert!(!target.promote(true).await?.warnings.is_empty());
    let offset = target.send(OUTPUT, ProducerRecord::value("new")).await?;
    let (end, committed) = (StartPosition::End, IsolationLevel::ReadCommitted);
    assert_eq!(target.client.offset_seen(OUTPUT, 0, end, committed).await?, offset + 1);
    assert_eq!(target.values(OUTPUT, 0).await?, format!("1=result {offset}=new"));
    Ok(())
}

#[tokio::test]
async fn a_queue_continues_at_its_position_only_after_the_promotion() -> anyhow::Result<()> {
    let (source, target) = mirroring(1).await?;
    let queue = async || {
        let described = target.client.admin().describe_share_group(TOPIC).await?;
        let partition = described.partitions.first();
        anyhow::Ok((partition.map(|it| (it.start, it.ready + it.leased)), described.workers.len()))
    };
    let mut jobs = source.client.work_queue(TOPIC).open();
    for _ in 0..2 {
        next(&mut jobs).await?.accept().await?;
    }
    drop(jobs);
    wait_until("the position is copied", async || {
        let found = queue().await?;
        ensure!(found == (Some((2, 0)), 0), "{found:?}");
        Ok(())
    })
    .await?;

    let mut jobs = target.client.work_queue(TOPIC).open();
    wait_until("the target has a worker", async || {
        ensure!(queue().await?.1 == 1, "not yet");
        Ok(())
    })
    .await?;
    source.write(TOPIC, 0, &["c"]).await?;
    target.await_values(TOPIC, 0, "0=a 1=b 2=c").await?;
    assert_eq!(queue().await?.0, Some((2, 0)));
    assert!(jobs.next().now_or_never().is_none(), "a job was delivered before the promotion");
    target.promote(true).await?;
    assert_eq!(next(&mut jobs).await?.value_str(), "c");
    Ok(())
}
