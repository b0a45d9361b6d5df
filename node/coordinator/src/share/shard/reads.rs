//! Reads ahead in the partitions of queues.

use super::{QueueId, ReadId, ReadInFlight, Scan, ShareShard};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{Queue, Selection, read_job};
use crate::share::jobs::{Read, ReadFrom};
use crate::share::requests::{Count, Describe, UNREADABLE_PREFIX};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, Offset, v1};
use prost::Message as _;
use std::collections::BTreeMap;
use tokio_util::sync::CancellationToken;

/// Aborts a queue's reads in flight. They are repeated if it still needs them.
pub(super) fn discard_reads(reading: &mut BTreeMap<ReadId, ReadInFlight>, queue_id: &QueueId) {
    for (_, read) in
        reading.range_mut((queue_id.clone(), Scan::New)..=(queue_id.clone(), Scan::Count))
    {
        read.from = None;
        read.abort.cancel();
    }
}

impl ShareShard {
    pub(crate) fn count(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        Count(partitions): Count,
    ) -> Result<v1::DescribeShareGroupResponse, ApiError> {
        for partition in partitions {
            let Some(entry) = self.groups.get_mut(id).filter(|entry| entry.group.has(partition))
            else {
                continue;
            };
            entry.counting.insert(partition);
            let read = self.reading.get(&((id.clone(), partition), Scan::New));
            match read.and_then(|read| read.hurry.as_ref()) {
                // That read has probably passed the records already.
                Some(hurry) => hurry.cancel(),
                None => entry.group.touch(partition),
            }
        }
        self.describe(batch, id, Describe)
    }

    /// Starts the reads that the queue needs, unless they are in flight.
    pub(super) fn read_ahead(&mut self, image: &Image, queue_id: &QueueId) {
        for scan in [Scan::Gaps, Scan::New, Scan::Count] {
            self.start_read(image, (queue_id.clone(), scan));
        }
    }

    fn start_read(&mut self, image: &Image, read_id: ReadId) {
        let ((ref id, partition), scan) = read_id;
        let Some(entry) = self.groups.get_mut(id) else { return };
        let retry = entry.group.look(partition).and_then(Queue::next_retry);
        if scan == Scan::Gaps && retry.is_none()
            || scan == Scan::Count && !entry.counting.contains(&partition)
            || self.reading.contains_key(&read_id)
        {
            return;
        }
        let (group, options) = (&entry.group, entry.group.options());
        let from = match group.look(partition) {
            _ if scan == Scan::Count => match group.next_to_count(partition) {
                Some(offset) => ReadFrom::Count(offset),
                None => {
                    entry.counting.remove(&partition);
                    return;
                }
            },
            None if !group.is_wanted(partition) => return,
            None if options.begins_at_end => ReadFrom::End,
            None if options.begin_within_ms > 0 => ReadFrom::Within(options.begin_within_ms),
            None => ReadFrom::Start,
            Some(queue) => {
                // Status would otherwise report a repaired or deleted gap until a worker connects.
                let is_wanted = scan == Scan::Gaps
                    || group.is_wanted(partition)
                    || entry.reads_unattended(image, partition);
                // Reading past a full cache means reading the records again on delivery.
                let is_worth_it = entry.cache.has_space(self.held_bytes)
                    || options.has_priorities
                    || options.limit.is_some()
                    || queue
                        .select(Selection { max_retries: Some(0), ..Selection::default() })
                        .is_none();
                if !(is_wanted && is_worth_it && group.wants_more(queue)) {
                    return;
                }
                match retry {
                    Some(gap) if scan == Scan::Gaps => ReadFrom::Gap(gap.start, gap.end),
                    Some(_) if !queue.may_pass_gaps() => return,
                    _ => ReadFrom::At(queue.next()),
                }
            }
        };
        let bindings = match entry.bound(image, partition) {
            Some(bound) if bound.compiled.is_none() => return,
            bound => bound.and_then(|bound| bound.compiled.clone()),
        };
        let hurry = bindings.as_ref().map(|_| CancellationToken::new());
        let read = self.jobs.read(partition, from, bindings, hurry.clone().unwrap_or_default());
        let abort = CancellationToken::new();
        let read = abort.clone().run_until_cancelled_owned(read);
        self.reading.insert(read_id.clone(), ReadInFlight { from: Some(from), hurry, abort });
        self.reads.spawn(async move { (read_id, read.await.unwrap_or(Ok(Read::default()))) });
    }

    fn on_unreadable(
        &mut self,
        (id, partition): &QueueId,
        from: Option<ReadFrom>,
        error: &ApiError,
    ) {
        let (level, now) = (self.images.borrow().feature_level, self.clock.now());
        let Some(ReadFrom::At(offset) | ReadFrom::Gap(offset, _)) = from else { return };
        let Some(entry) = self.groups.get_mut(id) else { return };
        entry.read_problem =
            Some((*partition, offset, format!("{UNREADABLE_PREFIX}{}", error.message)));
        let field = |name| error.metadata.get(name).and_then(|it| it.parse::<Offset>().ok());
        let Some((queue, local_start)) =
            entry.group.queue(*partition).zip(field("local_start_offset"))
        else {
            return;
        };
        let until = field("unreadable_until").map_or(local_start, |it| it.min(local_start));
        match from {
            Some(ReadFrom::Gap(..)) => queue.retry_failed(until),
            _ if level < FeatureLevel::DISASTER_RECOVERY => {}
            _ if error.reason == R::RemoteObjectCorrupt => queue.read_failed(until, now),
            // New jobs must not wait until every object has failed.
            _ => queue.read_failed(local_start, now),
        }
    }

    pub(super) fn on_read(
        &mut self,
        batch: &mut WriteBatch,
        read_id: &ReadId,
        read: Result<Read, ApiError>,
    ) {
        let (queue_id, requested) =
            (&read_id.0, self.reading.remove(read_id).and_then(|read| read.from));
        let image = self.image();
        let (id, partition, now) = (&queue_id.0, queue_id.1, self.clock.now());
        let Some(entry) = self.groups.get_mut(id) else { return };
        self.active.insert(id.clone());
        entry.group.touch(partition);
        let is_counted = match (requested, &read) {
            (Some(ReadFrom::At(_) | ReadFrom::Count(_)), Ok(read)) if read.is_at_end => true,
            (Some(ReadFrom::Count(offset)), read) => {
                !read.as_ref().is_ok_and(|read| read.next > offset)
            }
            _ => false,
        };
        if is_counted {
            entry.counting.remove(&partition);
        }
        let read = match read {
            Ok(read) => read,
            Err(error) => {
                if matches!(error.reason, R::RemoteStorageUnavailable | R::RemoteObjectCorrupt) {
                    self.on_unreadable(queue_id, requested, &error);
                }
                return tracing::debug!(group = %id, %partition, %error, "retrying a read of jobs");
            }
        };
        let Some(topic) = image.topics.get(&partition.topic) else { return };
        let offset = match (requested, entry.group.look(partition).map(Queue::next)) {
            (Some(ReadFrom::At(offset) | ReadFrom::Gap(offset, _)), Some(unread))
                if offset <= unread =>
            {
                offset
            }
            (Some(ReadFrom::Count(offset)), Some(_)) => offset,
            (Some(ReadFrom::Start | ReadFrom::End | ReadFrom::Within(_)), None) => {
                if entry.subscribe(&topic.name, topic.id, topic.partitions) {
                    entry.sync_subscriptions(batch, id, &image, now);
                }
                entry.add_queue(&image, partition, read.from, now);
                self.must_flush = true;
                return;
            }
            // The queue was deleted or created during the read. Using the result would skip jobs.
            _ => return,
        };
        entry
            .read_problem
            .take_if(|(of, at, _)| *of == partition && (offset..read.next).contains(at));
        let (keep_ms, is_wanted) =
            (entry.group.options().keep_ms, entry.group.is_wanted(partition));
        let job = |record| read_job(record, (id, &topic.name), keep_ms, now);
        let Some(queue) = entry.group.queue(partition) else { return };
        let lost = if offset.min(queue.next()) < read.log_start {
            queue.truncated(read.log_start)
        } else {
            0
        };
        if read_id.1 == Scan::Count {
            let jobs =
                read.records.iter().filter_map(|record| Some((job(record)?, record.encoded_len())));
            queue.count(jobs, offset..read.next, now);
        } else {
            let jobs: Vec<_> = read.records.iter().filter_map(job).collect();
            queue.count_skipped(
                read.skipped,
                read.unparsable,
                (read.records.len() - jobs.len()) as u64,
            );
            match read_id.1 {
                Scan::Gaps => queue.read_gap(jobs, offset..read.next, now),
                _ => queue.read(jobs, read.next, now),
            }
            if read.is_at_end && read_id.1 == Scan::New {
                queue.forget_ids(now, now);
            }
            // The shared part of the cache is for queues that have workers.
            if is_wanted || entry.cache.has_own_space() {
                self.held_bytes += entry.cache.add(
                    (partition, queue),
                    read.records,
                    read.skipped,
                    self.held_bytes,
                );
            }
        }
        if lost > 0 {
            tracing::warn!(group = %id, %partition, lost, "unfinished jobs were deleted from the log");
            self.held_bytes -= entry.evict(partition);
        }
    }
}
