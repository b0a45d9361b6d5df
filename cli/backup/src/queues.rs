//! Work queues in a backup: their options, bindings and unfinished jobs.

use crate::manifest::QueueEntry;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::v1::{self, ErrorReason, RestoreShareGroupRequest as Request};
use ottla_client::{Admin, ClientError};
use ottla_proto::queue_export::QueueExport;
use prost::Message as _;
use std::collections::BTreeSet;

#[derive(Debug)]
pub struct Queue {
    pub name: String,
    pub(crate) has_push: bool,
    pub(crate) export: QueueExport,
    /// The topics that were exported. Not stored in the backup.
    topic_ids: BTreeSet<(String, Bytes)>,
}

/// The names of all queues. A release without queues has none.
pub(crate) async fn names(admin: &Admin) -> Result<Vec<String>, ClientError> {
    match admin.list_share_groups().await {
        Err(error) if error.is(ErrorReason::FeatureLevelTooLow) => Ok(Vec::new()),
        listed => Ok(listed?.into_iter().map(|queue| queue.group).collect()),
    }
}

impl Queue {
    /// Reads a queue's jobs in these topics.
    pub(crate) async fn export(
        admin: &Admin,
        name: &str,
        topics: &BTreeSet<&str>,
    ) -> Result<Self, ClientError> {
        let mut found = admin.describe_share_group(name).await?;
        found.partitions.retain(|it| topics.contains(&*it.topic));
        let (export, topic_ids) = admin.export_share_group(name, &found).await?;
        Ok(Self { name: name.to_owned(), has_push: found.push.is_some(), export, topic_ids })
    }

    /// See [`QueueExport::select`].
    pub(crate) fn select(
        &mut self,
        rename: impl Fn(&str) -> Option<String>,
        warn: impl FnOnce(String),
    ) -> bool {
        let pages =
            self.export.0.iter().filter(|it| rename(&it.topic).is_some()).flat_map(|it| &it.jobs);
        let mut letters = pages.flat_map(|page| &page.jobs).flat_map(|job| &job.letter);
        if letters.any(|it| rename(&it.topic).is_none()) {
            warn(format!(
                "queue {} has redriven jobs, but their dead-letter topic is not included: those whose \
             original was deleted are omitted",
                self.name
            ));
        }
        self.export.select(rename)
    }

    /// Whether a topic was re-created after the export.
    pub(crate) fn is_outdated(&self, topics: &[v1::TopicMetadata]) -> bool {
        let has_other_id = |(name, id): &(String, Bytes)| {
            topics.iter().any(|topic| topic.name == *name && topic.topic_id != *id)
        };
        self.topic_ids.iter().any(has_other_id)
    }

    pub(crate) fn to_entry(&self) -> QueueEntry {
        let requests = self.export.0.iter().map(|one| STANDARD.encode(one.encode_to_vec()));
        QueueEntry {
            queue: self.name.clone(),
            has_push: self.has_push,
            requests: requests.collect(),
        }
    }

    pub(crate) fn from_entry(entry: &QueueEntry) -> anyhow::Result<Self> {
        let name = entry.queue.clone();
        let decode = |text: &String| {
            anyhow::Ok(Request {
                group: name.clone(),
                ..Request::decode(&*STANDARD.decode(text)?)?
            })
        };
        let requests = entry.requests.iter().map(decode).collect::<Result<_, _>>();
        let requests = requests.with_context(|| format!("queue {name} in the manifest"))?;
        Ok(Self {
            name,
            has_push: entry.has_push,
            export: QueueExport(requests),
            topic_ids: BTreeSet::new(),
        })
    }

    /// Can be repeated after a failure.
    pub(crate) async fn restore(&self, admin: &Admin) -> Result<(), ClientError> {
        for request in self.export.restore_sequence() {
            admin.restore_share_group(request).await?;
        }
        Ok(())
    }
}
