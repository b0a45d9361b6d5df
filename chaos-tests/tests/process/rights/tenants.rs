//! Work that a node does for a user stays within that user's permissions, and hides other names.

use super::{Guarded, NAME};
use crate::queue_edges::{PATIENCE, next};
use anyhow::Context as _;
use ottla_access::{Operation as O, ResourceKind as K};
use ottla_chaos::process::wait_until;
use ottla_client::v1::ErrorReason as R;
use ottla_client::{Consumer, OffsetReset, ProducerRecord};
use tokio::time::timeout;

const HIDDEN: &str = "theirs";

impl Guarded {
    async fn with_hidden_topic() -> anyhow::Result<Self> {
        let guarded = Self::start().await?;
        let topic = ottla_client::NewTopic { name: HIDDEN.to_owned(), ..Default::default() };
        guarded.admin.create_topic(topic).await?;
        for topic in [HIDDEN, NAME] {
            guarded.client.producer().send_and_wait(topic, ProducerRecord::value("job")).await?;
        }
        guarded.allow("alice", O::Read, K::Topic, NAME).await?;
        guarded.allow("alice", O::All, K::Group, "*").await?;
        Ok(guarded)
    }
}

#[tokio::test]
async fn a_pattern_matches_only_visible_topics() -> anyhow::Result<()> {
    let guarded = Guarded::with_hidden_topic().await?;
    let alice = guarded.client_as("alice").await?;
    let consumer = Consumer::builder(&alice).group("g").subscribe_pattern("t.*");
    let consumer = consumer.reset(OffsetReset::Earliest).build().await?;
    let next_topic = async || {
        anyhow::Ok(
            timeout(PATIENCE, consumer.next_batch()).await??.context("a batch")?.partition.topic,
        )
    };
    assert_eq!(&*next_topic().await?, NAME);
    assert!(!format!("{:?}", guarded.admin.describe_group("g").await?).contains(HIDDEN));
    guarded.allow("alice", O::Read, K::Topic, HIDDEN).await?;
    assert_eq!(&*next_topic().await?, HIDDEN);
    Ok(())
}

#[tokio::test]
async fn descriptions_omit_hidden_topics() -> anyhow::Result<()> {
    let guarded = Guarded::with_hidden_topic().await?;
    let consumer = Consumer::builder(&guarded.client).group("g").subscribe([NAME, HIDDEN]);
    let consumer = consumer.reset(OffsetReset::Earliest).build().await?;
    let mut jobs = guarded.client.work_queue(NAME).and_topic(HIDDEN).group("q").open();
    for _ in 0..2 {
        timeout(PATIENCE, consumer.next_record()).await??;
        next(&mut jobs).await?.accept().await?;
    }
    consumer.commit().await?;
    for (admin, sees) in [(guarded.admin_as("alice").await?, false), (guarded.client.admin(), true)]
    {
        let group = format!("{:?}", admin.describe_group("g").await?);
        let queue = format!("{:?}", admin.describe_share_group("q").await?);
        for text in [group, queue] {
            assert!(text.contains("\"t\"") && text.contains(HIDDEN) == sees, "{text}");
        }
    }
    Ok(())
}

#[tokio::test]
async fn a_dead_letter_waits_for_its_workers_permission() -> anyhow::Result<()> {
    let guarded = Guarded::with_hidden_topic().await?;
    let alice = guarded.client_as("alice").await?;
    next(&mut alice.work_queue(NAME).open()).await?.reject("poison").await?;
    let node = &guarded.cluster.nodes()[0];
    for (missing, operation) in [("Write", O::Write), ("Create", O::Create)] {
        wait_until("the denial is audited", async || {
            anyhow::ensure!(node.log()?.contains(&format!("refused: {missing} topic `t-dead`")));
            Ok(())
        })
        .await?;
        assert!(
            guarded.admin.describe_topic("t-dead").await.is_err_and(|it| it.is(R::UnknownTopic))
        );
        guarded.allow("alice", operation, K::Topic, "t-dead").await?;
    }
    wait_until("the letter is written", async || {
        let group = guarded.admin.describe_share_group(NAME).await?.group.unwrap_or_default();
        anyhow::ensure!(group.dead_letters == 1, "{group:?}");
        Ok(())
    })
    .await
}

#[tokio::test]
async fn dead_letters_cannot_be_diverted_to_a_readable_topic() -> anyhow::Result<()> {
    let guarded = Guarded::with_hidden_topic().await?;
    guarded.admin.subscribe_share_group("q", [HIDDEN]).await?;
    guarded.allow("alice", O::Write, K::Topic, NAME).await?;
    let dead_letter_topic = Some(NAME.to_owned());
    let options = ottla_client::v1::ShareGroupOptions { dead_letter_topic, ..Default::default() };
    let altered = guarded.admin_as("alice").await?.alter_share_group("q", options, false).await;
    let error = altered.expect_err("she may not read its jobs");
    assert!(error.is(R::AccessDenied) && !error.to_string().contains(HIDDEN), "{error}");
    Ok(())
}
