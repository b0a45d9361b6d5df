//! Reads ahead in the partitions of queues.

use super::{QueueId, ShareShard};
use crate::runtime::WriteBatch;
use crate::share::core::{Queue, read_job};
use crate::share::jobs::{Read, ReadFrom};
use crate::share::requests::UNREADABLE_PREFIX;
use ottla_metadata::image::Image;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

impl ShareShard {
    /// Starts a read, if the queue needs one and none is in flight.
    pub(super) fn read_ahead(&mut self, image: &Image, queue_id: &QueueId) {
        let (id, partition) = (&queue_id.0, queue_id.1);
        let Some(entry) = self.groups.get(id).filter(|_| !self.reading.contains_key(queue_id))
        else {
            return;
        };
        let (group, options) = (&entry.group, entry.group.options());
        let from = match group.look(partition) {
            None if !group.is_wanted(partition) => return,
            None if options.begins_at_end => ReadFrom::End,
            None => ReadFrom::Start,
            Some(queue) => {
                let is_wanted =
                    group.is_wanted(partition) || entry.reads_unattended(image, partition);
                // Reading past a full cache means reading the records again on delivery.
                let is_worth_it = entry.cache.has_space(self.held_bytes)
                    || options.has_priorities
                    || options.limit.is_some()
                    || queue.first_rank().is_none();
                if !(is_wanted && is_worth_it && group.wants_more(queue)) {
                    return;
                }
                ReadFrom::At(queue.next())
            }
        };
        let bindings = match entry.bound(image, partition) {
            Some(bound) if bound.compiled.is_none() => return,
            bound => bound.and_then(|bound| bound.compiled.clone()),
        };
        self.reading.insert(queue_id.clone(), Some(from));
        let (read, queue_id) = (self.jobs.read(partition, from, bindings), queue_id.clone());
        self.reads.spawn(async move { (queue_id, read.await) });
    }

    /// Makes the result of a read in flight invalid. The read is repeated when it completes.
    pub(super) fn discard_read(&mut self, queue_id: &QueueId) {
        if let Some(read) = self.reading.get_mut(queue_id) {
            *read = None;
        }
    }

    pub(super) fn on_read(
        &mut self,
        batch: &mut WriteBatch,
        queue_id: &QueueId,
        read: Result<Read, ApiError>,
    ) {
        let requested = self.reading.remove(queue_id).flatten();
        let (id, partition, now) = (&queue_id.0, queue_id.1, self.clock.now());
        let Some(entry) = self.groups.get_mut(id) else { return };
        self.active.insert(id.clone());
        entry.group.touch(partition);
        let read = match read {
            Ok(read) => read,
            Err(error) => {
                if let (
                    R::RemoteStorageUnavailable | R::RemoteObjectCorrupt,
                    Some(ReadFrom::At(offset)),
                ) = (error.reason, requested)
                {
                    entry.read_problem =
                        Some((partition, offset, format!("{UNREADABLE_PREFIX}{}", error.message)));
                }
                return tracing::debug!(group = %id, %partition, %error, "retrying a read of jobs");
            }
        };
        match (requested, entry.group.look(partition).map(Queue::next)) {
            (Some(ReadFrom::At(offset)), Some(unread)) if offset <= unread => {}
            (Some(ReadFrom::Start | ReadFrom::End), None) => {
                let image = std::sync::Arc::clone(&self.images.borrow());
                let Some(topic) = image.topics.get(&partition.topic) else { return };
                if entry.subscribe(&topic.name, topic.id, topic.partitions) {
                    entry.sync_subscriptions(batch, id, &image, now);
                }
                entry.add_queue(&image, partition, read.from, now);
                self.must_flush = true;
                return;
            }
            // The queue was deleted or created during the read. Using the result would skip jobs.
            _ => return,
        }
        let options = entry.group.options();
        let jobs = read.records.iter().filter_map(|record| read_job(record, id, options, now));
        let jobs: Vec<_> = jobs.collect();
        let Some(queue) = entry.group.queue(partition) else { return };
        let lost = if queue.next() < read.log_start { queue.truncated(read.log_start) } else { 0 };
        queue.count_skipped(read.skipped, read.unparsable);
        queue.read(jobs, read.next, now);
        if read.is_at_end {
            queue.forget_ids(now, now);
        }
        self.held_bytes +=
            entry.cache.add((partition, queue), read.records, read.skipped, self.held_bytes);
        if lost > 0 {
            tracing::warn!(group = %id, %partition, lost, "unfinished jobs were deleted from the log");
            self.held_bytes -= entry.evict(partition);
        }
    }
}
