//! Work queues in a backup: their options, bindings and unfinished jobs.

use super::check::Checked;
use super::manifest::QueueEntry;
use anyhow::Context as _;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use ottla_client::v1::{self, ErrorReason, JobState, RestoreShareGroupRequest as Request};
use ottla_client::{Admin, ClientError};
use prost::Message as _;
use std::collections::BTreeSet;

/// A queue, as the requests that restore it. The first has the options and bindings, and each of
/// the others has jobs of one partition.
#[derive(Debug)]
pub(super) struct Queue {
    pub(super) name: String,
    pub(super) has_push: bool,
    requests: Vec<Request>,
    /// The topics that were exported. Not stored in the backup.
    topic_ids: BTreeSet<(String, Bytes)>,
}

/// The names of all queues. A release without queues has none.
pub(super) async fn names(admin: &Admin) -> Result<Vec<String>, ClientError> {
    match admin.list_share_groups().await {
        Err(error) if error.is(ErrorReason::FeatureLevelTooLow) => Ok(Vec::new()),
        listed => Ok(listed?.into_iter().map(|queue| queue.group).collect()),
    }
}

impl Queue {
    /// Reads a queue's jobs in these topics.
    pub(super) async fn export(
        admin: &Admin,
        name: &str,
        topics: &BTreeSet<&str>,
    ) -> Result<Self, ClientError> {
        let found = admin.describe_share_group(name).await?;
        let (mut pages, mut topic_ids) = (Vec::new(), BTreeSet::new());
        let request = Request { group: name.to_owned(), ..Request::default() };
        for one in found.partitions.iter().filter(|one| topics.contains(&*one.topic)) {
            let (topic, partition) = (one.topic.clone(), one.partition);
            let (mut listed, mut next, mut resume) = (Vec::new(), None, Some(0));
            while let Some(offset) = resume {
                let page = v1::ListJobsRequest {
                    group: name.to_owned(),
                    topic: topic.clone(),
                    partition,
                    offset,
                };
                let page = admin.list_jobs(page).await?;
                let jobs = page.jobs.unwrap_or_default();
                resume = page.resume_offset;
                // The queue reads on meanwhile. The page that covers its position fixes it.
                next = next.or(resume.is_none_or(|end| end > jobs.next).then_some(jobs.next));
                topic_ids.insert((topic.clone(), page.topic_id));
                listed.push(jobs);
            }
            pages.extend(listed.into_iter().enumerate().map(|(index, jobs)| {
                let jobs = Some(v1::PartitionJobs { next: next.unwrap_or(0), ..jobs });
                Request {
                    topic: topic.clone(),
                    partition,
                    jobs,
                    append: index > 0,
                    ..request.clone()
                }
            }));
        }
        let first = Request { options: found.options, bindings: found.bindings, ..request };
        let requests = [first].into_iter().chain(pages).collect();
        Ok(Self { name: name.to_owned(), has_push: found.push.is_some(), requests, topic_ids })
    }

    /// Whether a topic was re-created after the export.
    pub(super) fn is_outdated(&self, topics: &[v1::TopicMetadata]) -> bool {
        let has_other_id = |(name, id): &(String, Bytes)| {
            topics.iter().any(|topic| topic.name == *name && topic.topic_id != *id)
        };
        self.topic_ids.iter().any(has_other_id)
    }

    /// Renames topics, and drops those without a new name. Returns whether any is left.
    pub(super) fn select(&mut self, rename: impl Fn(&str) -> Option<String>) -> bool {
        let keep = |topic: &mut String| rename(topic).map(|name| *topic = name).is_some();
        self.requests.retain_mut(|request| {
            request.bindings.retain_mut(|bindings| keep(&mut bindings.topic));
            request.jobs.is_none() || keep(&mut request.topic)
        });
        self.requests.iter().any(|request| request.jobs.is_some())
    }

    pub(super) fn to_entry(&self) -> QueueEntry {
        let requests = self.requests.iter().map(|one| STANDARD.encode(one.encode_to_vec()));
        QueueEntry {
            queue: self.name.clone(),
            has_push: self.has_push,
            requests: requests.collect(),
        }
    }

    pub(super) fn from_entry(entry: &QueueEntry) -> anyhow::Result<Self> {
        let name = entry.queue.clone();
        let decode = |text: &String| {
            anyhow::Ok(Request {
                group: name.clone(),
                ..Request::decode(&*STANDARD.decode(text)?)?
            })
        };
        let requests = entry.requests.iter().map(decode).collect::<Result<_, _>>();
        let requests = requests.with_context(|| format!("queue {name} in the manifest"))?;
        Ok(Self { name, has_push: entry.has_push, requests, topic_ids: BTreeSet::new() })
    }

    /// Replaces each offset with that of the same record, and drops jobs without a record.
    /// `map` returns the number of restored records before an offset.
    pub(super) fn map_offsets(&mut self, mut map: impl FnMut(&str, u32, u64) -> u64) {
        for Request { bindings, topic, partition, jobs, .. } in &mut self.requests {
            for v1::TopicBindings { topic, earlier, .. } in bindings {
                for (partition, until) in
                    earlier.iter_mut().flat_map(|one| (0..).zip(&mut one.until))
                {
                    *until = map(topic, partition, *until);
                }
            }
            let Some(page) = jobs else { continue };
            let next = page.next;
            page.next = map(topic, *partition, next);
            let mut exists = |offset: &mut u64| {
                let after = map(topic, *partition, offset.saturating_add(1));
                *offset = map(topic, *partition, *offset);
                after > *offset
            };
            page.jobs.retain_mut(|job| {
                (job.offset < next) != (job.state() == JobState::Cancelled)
                    && exists(&mut job.offset)
            });
            page.ids.retain_mut(|id| id.offset < next && exists(&mut id.offset));
        }
    }

    /// The offsets that [`Self::translate`] needs.
    pub(super) fn offsets(&self) -> Vec<(String, u32, u64)> {
        let mut offsets = Vec::new();
        let requests = self.requests.clone();
        let mut copy =
            Self { name: String::new(), has_push: false, requests, topic_ids: BTreeSet::new() };
        copy.map_offsets(|topic, partition, offset| {
            offsets.push((topic.to_owned(), partition, offset));
            offset
        });
        offsets
    }

    pub(super) fn translate(&mut self, checked: &Checked) {
        self.map_offsets(|topic, partition, offset| {
            checked.offset(topic, partition, offset).unwrap_or(0)
        });
    }

    /// Can be repeated after a failure.
    pub(super) async fn restore(&self, admin: &Admin) -> Result<(), ClientError> {
        let Some((first, pages)) = self.requests.split_first() else { return Ok(()) };
        // Until every partition has its position, these options would act on finished jobs.
        let inert = |options| v1::ShareGroupOptions {
            ttl_ms: None,
            max_length: None,
            idle_timeout_ms: None,
            ..options
        };
        admin
            .restore_share_group(Request {
                options: first.options.clone().map(inert),
                ..first.clone()
            })
            .await?;
        for page in pages {
            admin.restore_share_group(page.clone()).await?;
        }
        admin.restore_share_group(Request { bindings: Vec::new(), ..first.clone() }).await
    }
}
