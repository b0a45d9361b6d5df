//! Which topics a mirror copies, with which options, and how fast.

use super::{Side, TOPIC, pair};
use anyhow::{Context as _, ensure};
use ottla_chaos::process::wait_until;
use ottla_client::{ConfigChange, ProducerRecord, StartPosition, TopicChange, v1};
use std::collections::HashMap;
use tokio::time::Instant;

fn one_option(name: &str, value: &str) -> HashMap<String, String> {
    HashMap::from([(name.to_owned(), value.to_owned())])
}

async fn option(side: &Side, name: &str) -> anyhow::Result<String> {
    let options = side.client.admin().describe_topic(TOPIC).await?.options;
    Ok(options.into_iter().find(|option| option.name == name).context("no such option")?.value)
}

/// Trap: the target's own defaults would delete history, and reject large batches.
#[tokio::test]
async fn selected_topics_follow_with_their_options_in_force() -> anyhow::Result<()> {
    let (source, target) = pair().await?;
    let admin = source.client.admin();
    let set = one_option("retention.ms", "-1");
    admin.alter_config(ConfigChange { set, ..Default::default() }).await?;
    let options = [("max.message.bytes", "11MiB"), ("flush.messages", "5")];
    source.cluster.create_topic(TOPIC, 1, &options).await?;
    for name in ["other", "t-excluded"] {
        source.cluster.create_topic(name, 1, &[]).await?;
    }
    source.write(TOPIC, 0, &["deleted before the mirror exists"]).await?;
    admin.delete_records(TOPIC, 0, Some(1)).await?;
    let large = ProducerRecord::keyed("large", vec![b'x'; 10 * 1024 * 1024]).with_header("h", "v");
    source.send(TOPIC, large).await?;
    source.send(TOPIC, ProducerRecord { timestamp_ms: Some(-5), ..Default::default() }).await?;

    let (topics, exclude_topics) = (vec!["t.*".to_owned()], vec![".*-excluded".to_owned()]);
    let selection = v1::MirrorOptions { topics, exclude_topics, ..Default::default() };
    target.mirror(&source, selection).await?;
    target.await_topic(TOPIC).await?;
    wait_until("the records are copied", async || {
        let start = target.client.offset_of(TOPIC, 0, StartPosition::Start).await?;
        let (end, mirror) = (target.end(TOPIC, 0).await?, target.describe().await?);
        ensure!((start, end) == (1, 3), "{start}..{end}: {mirror:?}");
        Ok(())
    })
    .await?;
    let is_equal = target.records(TOPIC, 0).await? == source.records(TOPIC, 0).await?;
    assert!(is_equal, "the records differ");
    assert_eq!(option(&target, "retention.ms").await?, "-1");
    assert_eq!(option(&target, "max.message.bytes").await?, (11 * 1024 * 1024).to_string());
    assert_eq!(option(&target, "flush.messages").await?, "5");

    let set = one_option("retention.ms", "86400000");
    admin.alter_topic(TOPIC, TopicChange { set, ..Default::default() }).await?;
    admin.create_partitions(TOPIC, 2, false).await?;
    source.cluster.create_topic("t-new", 1, &[]).await?;
    source.write(TOPIC, 1, &["x"]).await?;
    target.await_topic("t-new").await?;
    target.await_values(TOPIC, 1, "0=x").await?;
    assert_eq!(option(&target, "retention.ms").await?, "86400000");
    assert!(!target.has_topic("other").await? && !target.has_topic("t-excluded").await?);
    Ok(())
}

#[tokio::test]
async fn the_bandwidth_limit_holds_until_it_is_removed() -> anyhow::Result<()> {
    const BATCHES: u64 = 60;
    const BATCH_BYTES: usize = 8 * 1024;
    const BATCHES_PER_SECOND: u64 = 2;
    let (source, target) = pair().await?;
    source.cluster.create_topic(TOPIC, 1, &[]).await?;
    let producer = source.client.producer();
    for _ in 0..BATCHES {
        producer.send_and_wait(TOPIC, ProducerRecord::value(vec![b'x'; BATCH_BYTES])).await?;
    }
    let (started, bytes_per_second) = (Instant::now(), BATCHES_PER_SECOND * BATCH_BYTES as u64);
    target.mirror(&source, v1::MirrorOptions { bytes_per_second, ..Default::default() }).await?;
    target.await_topic(TOPIC).await?;
    wait_until("copying has started", async || {
        ensure!(target.end(TOPIC, 0).await? >= 3, "not yet");
        Ok(())
    })
    .await?;
    let mirror = target.describe().await?;
    let lag = mirror.lag.and_then(|lag| lag.records).context("the lag is unknown")?;
    let allowed = (started.elapsed().as_secs() + 2) * BATCHES_PER_SECOND;
    assert!((3..=allowed).contains(&(BATCHES - lag)), "at most {allowed} batches: {mirror:?}");

    target.set_options(v1::MirrorOptions::default()).await?;
    wait_until("the mirror has caught up", async || {
        let mirror = target.describe().await?;
        let lag = mirror.lag.and_then(|lag| lag.records);
        ensure!((lag, mirror.remaining_ms) == (Some(0), Some(0)), "{mirror:?}");
        Ok(())
    })
    .await?;
    assert_eq!(target.end(TOPIC, 0).await?, BATCHES);
    assert!(started.elapsed().as_secs() < BATCHES / BATCHES_PER_SECOND - 1, "it is still limited");
    Ok(())
}

/// A mirror takes a successful fetch at offset 0 as proof that the source starts there.
#[tokio::test]
async fn a_full_fetch_response_still_reports_deleted_offsets() -> anyhow::Result<()> {
    use ottla_kafka::ErrorCode;
    use ottla_kafka::messages::{FetchPartition, FetchRequest, FetchTopic};
    let source = super::Side::start(1).await?;
    source.cluster.create_topic(TOPIC, 2, &[]).await?;
    source.write(TOPIC, 0, &["fills the response"]).await?;
    source.write(TOPIC, 1, &["deleted", "kept"]).await?;
    source.client.admin().delete_records(TOPIC, 1, Some(1)).await?;
    let partitions =
        [0, 1].map(|index| FetchPartition { index, max_bytes: 1, ..Default::default() });
    let topics = vec![FetchTopic {
        name: TOPIC.to_owned(),
        partitions: partitions.into(),
        ..Default::default()
    }];
    let request = FetchRequest { max_bytes: 1, topics, ..Default::default() };
    let response = crate::kafka_calls::connect(&source.cluster, 1).await?.ask(12, &request).await?;
    assert_eq!(response.topics[0].partitions[1].error_code, ErrorCode::OffsetOutOfRange);
    Ok(())
}
