//! Resets and removes the queues of a group that has no workers.

use super::handlers::unknown_group;
use super::reads::discard_reads;
use super::{ShareShard, append};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{Queue, ShareRecord};
use crate::share::requests::{SetStart, Unsubscribe};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::sync::Arc;

impl ShareShard {
    pub(crate) fn set_start(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        request: SetStart,
    ) -> Result<(), ApiError> {
        self.check_no_workers(id)?;
        batch.check_capacity()?;
        self.reset_queues(batch, id, request)
    }

    pub(super) fn reset_queues(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        request: SetStart,
    ) -> Result<(), ApiError> {
        let (image, now) = (Arc::clone(&self.images.borrow()), self.clock.now());
        let mut partitions = request.partitions.iter().map(|(partition, _)| partition);
        if let Some(unknown) = partitions.find(|one| !image.partitions.contains_key(*one)) {
            let message = format!("partition {unknown} is unknown to the coordinator");
            return Err(ApiError::new(R::UnknownPartition, message));
        }
        if request.partitions.is_empty() {
            return Ok(());
        }
        request
            .partitions
            .iter()
            .for_each(|(partition, _)| discard_reads(&mut self.reading, &(id.clone(), *partition)));
        let entry = self.groups.entry(id.clone()).or_default();
        for (partition, start) in request.partitions {
            // Otherwise the topic's size would be inferred from the queues, and the partitions
            // after the last one would count as new and start at 0.
            if let Some(topic) = image.topics.get(&partition.topic) {
                entry.subscribe(&topic.name, topic.id, topic.partitions);
            }
            if !entry.group.has(partition) {
                let mut queue = Queue::begin(start, entry.group.options().of_queues(), now);
                queue.loss_epoch = image.losses.tail_epoch(partition);
                entry.group.add(partition, queue);
            }
            let changes = entry.group.queue(partition).map(|queue| queue.reset(start));
            if let Some(changes) = changes.filter(|changes| !changes.is_empty()) {
                // Atomic: without the new head, the removed jobs would count as done.
                let record = |change| ShareRecord::Queue(partition, change);
                append(batch, id, changes.into_iter().map(record));
                self.held_bytes -= entry.evict(partition);
            }
        }
        self.must_flush |= entry.sync_subscriptions(batch, id, &image, now);
        Ok(())
    }

    pub(crate) fn unsubscribe(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        request: Unsubscribe,
    ) -> Result<Vec<String>, ApiError> {
        self.check_no_workers(id)?;
        batch.check_capacity()?;
        let (image, now) = (Arc::clone(&self.images.borrow()), self.clock.now());
        let entry = self.groups.get_mut(id).ok_or_else(|| unknown_group(id))?;
        // Afterwards every queue has a subscription, even one that was loaded without.
        self.must_flush |= entry.sync_subscriptions(batch, id, &image, now);
        let mut removed = Vec::new();
        for name in request.topics {
            let Some(topic) = entry.topics.remove(&name) else { continue };
            if topic.is_stored {
                append(batch, id, [ShareRecord::Topic(name.clone(), None)]);
            }
            if entry.bindings.contains_key(&name) {
                entry.set(batch, id, [ShareRecord::Bindings(name.clone(), None)], self.clock.now());
            }
            removed.push(name);
        }
        let is_removed = |partition: &PartitionId| {
            let existing = image.topics.get(&partition.topic).map(|topic| &topic.name);
            let deleted = image.deleted.get(&partition.topic).map(|it| &it.topic.name);
            existing.or(deleted).is_some_and(|name| removed.contains(name))
        };
        self.remove_queues(batch, id, is_removed);
        // The first read of a partition would subscribe to its topic again.
        for (((group, partition), _), read) in &mut self.reading {
            if group == id && is_removed(partition) {
                read.from = None;
            }
        }
        Ok(removed)
    }
}
