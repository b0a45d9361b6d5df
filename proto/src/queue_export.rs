//! The state of a work queue, as the requests that restore it. Backups and buckets store it.

use crate::redrive::{SPARE_OFFSETS, spare_offset};
use crate::v1::{self, JobState, RestoreShareGroupRequest as Request};
use std::ops::Range;

impl From<&Range<u64>> for v1::OffsetRange {
    fn from(range: &Range<u64>) -> Self {
        Self { start: range.start, end: range.end }
    }
}

impl v1::PartitionJobs {
    /// Whether the queue has yet to read the record at this offset.
    #[must_use]
    pub fn is_unread(&self, offset: u64) -> bool {
        offset >= self.next || self.gaps.iter().any(|gap| (gap.start..gap.end).contains(&offset))
    }
}

/// The first request has the options and bindings, and each of the others has jobs of one partition.
#[derive(Clone, Debug, Default)]
pub struct QueueExport(pub Vec<Request>);

impl QueueExport {
    /// Starts with the queue's options and bindings.
    #[must_use]
    pub fn new(name: &str, queue: &v1::DescribeShareGroupResponse) -> Self {
        let (options, bindings) = (queue.options.clone(), queue.bindings.clone());
        Self(vec![Request { group: name.to_owned(), options, bindings, ..Request::default() }])
    }

    /// Adds all pages of one partition's jobs.
    pub fn add_jobs(&mut self, topic: &str, partition: u32, pages: Vec<v1::ListJobsResponse>) {
        let group = self.0.first().map(|first| first.group.clone()).unwrap_or_default();
        // The queue reads on between pages. The page that covers its position fixes it.
        let next = pages.iter().find_map(|page| {
            let next = page.jobs.as_ref().map_or(0, |jobs| jobs.next);
            page.resume_offset.is_none_or(|end| end > next).then_some(next)
        });
        self.0.extend(pages.into_iter().enumerate().map(|(index, page)| Request {
            group: group.clone(),
            topic: topic.to_owned(),
            partition,
            jobs: Some(v1::PartitionJobs {
                next: next.unwrap_or(0),
                ..page.jobs.unwrap_or_default()
            }),
            append: index > 0,
            ..Request::default()
        }));
    }

    /// Renames topics, and drops those without a new name. Returns whether any jobs are left.
    pub fn select(&mut self, rename: impl Fn(&str) -> Option<String>) -> bool {
        let keep = |topic: &mut String| rename(topic).map(|name| *topic = name).is_some();
        self.0.retain_mut(|request| {
            request.bindings.retain_mut(|bindings| keep(&mut bindings.topic));
            for job in request.jobs.iter_mut().flat_map(|page| &mut page.jobs) {
                job.letter.take_if(|letter| !keep(&mut letter.topic));
            }
            request.jobs.is_none() || keep(&mut request.topic)
        });
        self.0.iter().any(|request| request.jobs.is_some())
    }

    /// Replaces each offset with that of the same record, and drops jobs without a record.
    /// `map` returns the restored offset of the first record at or after an offset.
    pub fn map_offsets(&mut self, mut map: impl FnMut(&str, u32, u64) -> u64) {
        for Request { bindings, topic, partition, jobs, .. } in &mut self.0 {
            for v1::TopicBindings { topic, earlier, .. } in bindings {
                for (partition, until) in
                    earlier.iter_mut().flat_map(|one| (0..).zip(&mut one.until))
                {
                    *until = map(topic, partition, *until);
                }
            }
            let Some(page) = jobs else { continue };
            let source = v1::PartitionJobs {
                next: page.next,
                gaps: page.gaps.clone(),
                ..Default::default()
            };
            page.next = map(topic, *partition, source.next);
            page.gaps.retain_mut(|gap| {
                gap.start = map(topic, *partition, gap.start);
                gap.end = map(topic, *partition, gap.end.min(source.next));
                gap.start < gap.end
            });
            let mut exists = |topic: &str, partition, offset: &mut u64| {
                let after = map(topic, partition, offset.saturating_add(1));
                *offset = map(topic, partition, *offset);
                after > *offset
            };
            page.jobs.retain_mut(|job| {
                job.letter.take_if(|it| !exists(&it.topic, it.partition, &mut it.offset));
                let has_record = job.offset < SPARE_OFFSETS
                    && source.is_unread(job.offset) == (job.state() == JobState::Cancelled)
                    && exists(topic, *partition, &mut job.offset);
                if let Some(letter) = job.letter.as_ref().filter(|_| !has_record) {
                    job.offset = spare_offset(letter.offset);
                }
                has_record || job.letter.is_some()
            });
            page.ids.retain_mut(|id| {
                id.offset < source.next && exists(topic, *partition, &mut id.offset)
            });
        }
    }

    /// The requests to send, in order. The sequence can be repeated after a failure.
    #[must_use]
    pub fn restore_sequence(&self) -> Vec<Request> {
        let Some((first, pages)) = self.0.split_first() else { return Vec::new() };
        // Until every partition has its position, these options would act on finished jobs.
        let inert = |options| v1::ShareGroupOptions {
            ttl_ms: None,
            max_length: None,
            idle_timeout_ms: None,
            ..options
        };
        let opening = Request { options: first.options.clone().map(inert), ..first.clone() };
        let closing = Request { bindings: Vec::new(), ..first.clone() };
        [opening].into_iter().chain(pages.iter().cloned()).chain([closing]).collect()
    }
}
