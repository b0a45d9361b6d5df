//! The cut: the topics, group offsets and high watermarks at which a backup ends.

use crate::barrier::without_commits;
use crate::manifest::{GroupEntry, OffsetEntry};
use crate::queues;
use crate::selection::Selection;
use anyhow::Context as _;
use bytes::Bytes;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_client::{Client, ClientError, StartPosition, v1};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{SCHEMAS_TOPIC, is_internal_topic};
use std::collections::BTreeSet;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// Commits are paused during these requests, so many are in flight.
const CONCURRENT_REQUESTS: usize = 64;

const MIN_BACKOFF: Duration = Duration::from_millis(100);

pub(crate) struct Cut {
    pub(crate) topics: Vec<v1::TopicMetadata>,
    /// In the order of [`partitions`].
    pub(crate) high_watermarks: Vec<u64>,
    pub(crate) groups: Vec<GroupEntry>,
    /// Whether the selection leaves out any topic or group.
    pub(crate) is_partial: bool,
    /// Why commits were not paused, so that the cut may split transactions.
    pub(crate) not_paused: Option<&'static str>,
}

impl Cut {
    /// Takes a cut that splits no transaction, if the cluster lets this client pause commits.
    pub(crate) async fn take(
        client: &Client,
        selection: &Selection,
        timeout: Duration,
    ) -> anyhow::Result<Self> {
        let started = Instant::now();
        let reason = loop {
            let attempt = Instant::now();
            let error =
                match without_commits(&client.admin(), Self::read(client, selection, None)).await {
                    Ok(cut) => return Ok(cut),
                    Err(error) => error,
                };
            match error.downcast_ref().and_then(ClientError::reason) {
                Some(R::FeatureLevelTooLow) => break "a node runs an older release",
                Some(R::AccessDenied) => {
                    break "pausing requires the Alter permission on the cluster";
                }
                // Leaves at least half of the time to producers.
                _ if started.elapsed() < timeout => sleep(attempt.elapsed().max(MIN_BACKOFF)).await,
                _ => {
                    return Err(
                        error.context("no consistent cut (--no-pause backs up without one)")
                    );
                }
            }
        };
        Self::read(client, selection, Some(reason)).await
    }

    /// Reads the group offsets first, so that the records they follow, and the output written
    /// before they were committed, are below the high watermarks.
    pub(crate) async fn read(
        client: &Client,
        selection: &Selection,
        not_paused: Option<&'static str>,
    ) -> anyhow::Result<Self> {
        let admin = client.admin();
        let listed = admin.list_groups().await?;
        let queues = queues::names(&admin).await?;
        let groups = listed.iter().map(|group| &*group.group);
        let (names, _) = selection.groups(groups, queues.iter().map(String::as_str))?;
        let offsets = concurrently(names.iter().map(async |group| {
            let described = admin.describe_group(group).await;
            anyhow::Ok(described.with_context(|| format!("group {group}"))?.offsets)
        }))
        .await?;
        let (topics, omits_topics) = topics(client, selection).await?;
        let ends = partitions(&topics)
            .map(|(topic, index)| client.offset_of(&topic.name, index, StartPosition::End));
        let mut high_watermarks = concurrently(ends).await?;
        // Last, so that the cut has the schema of every record.
        if let Some(index) = partitions(&topics).position(|(topic, _)| topic.name == SCHEMAS_TOPIC)
        {
            high_watermarks[index] =
                Box::pin(client.offset_of(SCHEMAS_TOPIC, 0, StartPosition::End)).await?;
        }
        let ids = topics.iter().map(|topic| &topic.topic_id).collect();
        let groups = names
            .iter()
            .zip(offsets)
            .filter_map(|(group, offsets)| group_entry(group, offsets, &ids))
            .collect();
        let is_partial = omits_topics || names.len() < listed.len();
        Ok(Self { topics, high_watermarks, groups, is_partial, not_paused })
    }
}

/// The selected topics, and whether there are others.
pub(crate) async fn topics(
    client: &Client,
    selection: &Selection,
) -> anyhow::Result<(Vec<v1::TopicMetadata>, bool)> {
    let admin = client.admin();
    let listed = admin.list_topics().await?;
    let names =
        Vec::from_iter(listed.iter().map(|it| &*it.name).filter(|name| !is_internal_topic(name)));
    let mut selected = selection.topics(names.iter().copied())?;
    if names.contains(&SCHEMAS_TOPIC) && !selected.contains(&SCHEMAS_TOPIC) {
        let probe = Box::pin(client.fetch(SCHEMAS_TOPIC, 0, 0, 1, Duration::ZERO)).await;
        selected.extend((!probe.is_err_and(|it| it.is(R::AccessDenied))).then_some(SCHEMAS_TOPIC));
    }
    // A backup without the topic could replace the one that is being restored.
    if let Some(topic) =
        listed.iter().find(|it| it.restore.is_some() && selected.contains(&&*it.name))
    {
        anyhow::bail!(
            "topic {} is being restored: finish that, or select the other topics with --topic",
            topic.name
        );
    }
    let described = concurrently(selected.iter().map(|name| admin.describe_topic(name))).await?;
    Ok((described.into_iter().map(|one| one.topic).collect(), selected.len() < names.len()))
}

pub(crate) fn partitions(
    topics: &[v1::TopicMetadata],
) -> impl Iterator<Item = (&v1::TopicMetadata, u32)> {
    topics.iter().flat_map(|topic| topic.partitions.iter().map(move |one| (topic, one.partition)))
}

async fn concurrently<T, E>(
    requests: impl Iterator<Item = impl Future<Output = Result<T, E>>>,
) -> Result<Vec<T>, E> {
    stream::iter(requests).buffered(CONCURRENT_REQUESTS).try_collect().await
}

/// A group's offsets in these topics, if it has any.
fn group_entry(
    group: &str,
    committed: Vec<v1::CommittedOffset>,
    topic_ids: &BTreeSet<&Bytes>,
) -> Option<GroupEntry> {
    let entry = |v1::CommittedOffset { topic, partition, offset, metadata, .. }| OffsetEntry {
        topic,
        partition,
        offset,
        metadata,
    };
    let selected = committed.into_iter().filter(|at| topic_ids.contains(&at.topic_id));
    let mut offsets: Vec<OffsetEntry> = selected.map(entry).collect();
    offsets.sort_by(|a, b| (&a.topic, a.partition).cmp(&(&b.topic, b.partition)));
    (!offsets.is_empty()).then(|| GroupEntry { group: group.to_owned(), offsets })
}
