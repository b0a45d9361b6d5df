//! Keeps the queues of groups in sync with their topics, even while no worker runs.

use super::reads::discard_reads;
use super::{PendingFetch, ShareShard, append};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{Millis, Queue, ShareRecord, Subscription};
use crate::share::notices::Notice;
use crate::share::state::{Entry, Topic};
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::internal::v1::ShareBindingsValue;
use ottla_proto::{Offset, PartitionId, TopicId};
use std::collections::BTreeMap;
use std::sync::Arc;

impl ShareShard {
    /// Parks or removes the queues of deleted topics, and adds those of new partitions.
    pub(super) fn follow_topics(&mut self, batch: &mut WriteBatch) {
        let (image, now) = (Arc::clone(&self.images.borrow()), self.clock.now());
        for id in self.groups.keys().cloned().collect::<Vec<_>>() {
            // The newest image decides, because a topic may be missing from an older one.
            let newest = self.metadata.image();
            self.remove_queues(batch, &id, |queue| !newest.retains(queue.topic));
            self.update_parked(batch, &id, &image);
            self.rewind_queues(batch, &id, &image);
            if let Some(entry) = self.groups.get_mut(&id)
                && entry.sync_subscriptions(batch, &id, &image, now)
            {
                self.active.insert(id);
                self.must_flush = true;
            }
        }
        self.remove_empty_groups(batch);
    }

    /// Rewinds the queues whose partitions have lost their tails, because new records reuse the offsets.
    fn rewind_queues(&mut self, batch: &mut WriteBatch, id: &GroupId, image: &Image) {
        let Some(entry) = self.groups.get_mut(id) else { return };
        let due = entry
            .group
            .queues()
            .filter_map(|(of, queue)| Some((of, image.losses.reused_after(of, queue.loss_epoch)?)));
        for (partition, to) in Vec::from_iter(due) {
            tracing::warn!(group = %id, %partition, to, "rewinding a queue after a loss of records");
            discard_reads(&mut self.reading, &(id.clone(), partition));
            if let Some(bound) =
                entry.bound(image, partition).filter(|it| it.topic == Some(partition.topic))
            {
                // Replaced filters must not apply to the new records.
                let mut bindings = bound.bindings.clone();
                let ends = bindings
                    .earlier
                    .iter_mut()
                    .filter_map(|it| it.until.get_mut(partition.index as usize));
                ends.for_each(|until| *until = to.min(*until));
                let name = image.topics[&partition.topic].name.clone();
                let value = ShareBindingsValue {
                    topic_id: partition.topic.to_wire().into(),
                    bindings: Some(bindings),
                };
                entry.set(
                    batch,
                    id,
                    [ShareRecord::Bindings(name, Some(value.into()))],
                    self.clock.now(),
                );
            }
            if let Some(queue) = entry.group.queue(partition) {
                queue.rewind(to);
                queue.loss_epoch = image.losses.tail_epoch(partition);
            }
            entry.write_changes(batch, id, partition, image.feature_level);
            self.held_bytes -= entry.evict(partition);
            self.active.insert(id.clone());
        }
    }

    /// Parks the queues of deleted topics, and resumes those of restored ones.
    fn update_parked(&mut self, batch: &mut WriteBatch, id: &GroupId, image: &Image) {
        let Some(entry) = self.groups.get_mut(id) else { return };
        let queues = entry.group.queues().map(|(queue, _)| queue);
        for queue in queues.filter(|it| image.is_restorable(it.topic)).collect::<Vec<_>>() {
            entry.write_changes(batch, id, queue, image.feature_level);
            entry.parked.extend(entry.group.remove(queue).map(|parked| (queue, parked)));
            self.held_bytes -= entry.evict(queue);
        }
        let restored = entry.parked.extract_if(.., |it, _| image.topics.contains_key(&it.topic));
        let restored: Vec<_> = restored.collect();
        if restored.is_empty() {
            return;
        }
        for (partition, mut queue) in restored {
            queue.set_options(entry.group.options().of_queues(), self.clock.now());
            entry.group.add(partition, queue);
        }
        entry.topics_changed(batch);
        self.active.insert(id.clone());
    }

    pub(super) fn remove_empty_groups(&mut self, batch: &mut WriteBatch) {
        let empty = self.groups.iter().filter(|(_, entry)| entry.is_empty());
        for id in empty.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove_group(batch, &id);
        }
    }

    /// Removes the temporary groups that have been unused for their idle timeout.
    pub(super) fn remove_idle_groups(&mut self, batch: &mut WriteBatch) {
        let (now, mut idle) = (self.clock.now(), Vec::new());
        for (id, Entry { group, idle_since, push, .. }) in &mut self.groups {
            let timeout = group.options().idle_timeout_ms;
            let has_leases = || group.queues().any(|(_, queue)| queue.counts()[1] > 0);
            if timeout == 0 || push.is_some() || group.members().next().is_some() || has_leases() {
                *idle_since = None;
            } else if now.saturating_sub(*idle_since.get_or_insert(now)) >= timeout {
                idle.push(id.clone());
            }
        }
        for id in idle {
            tracing::info!(group = %id, "deleting an idle queue");
            self.delete_group(batch, &id);
        }
    }

    /// Removes a group with its queues and settings.
    pub(super) fn remove_group(&mut self, batch: &mut WriteBatch, id: &GroupId) {
        self.remove_queues(batch, id, |_| true);
        let Some(entry) = self.groups.remove(id) else { return };
        if entry.notice != Notice::default() {
            self.board.publish(id, &Notice::default());
        }
        let options = entry.has_options().then_some(ShareRecord::Options(None));
        let topics = entry.topics.into_iter().filter(|(_, topic)| topic.is_stored);
        let bindings = entry.bindings.into_keys().chain(entry.parked_bindings.into_keys());
        let settings = topics
            .map(|(name, _)| ShareRecord::Topic(name, None))
            .chain(bindings.map(|name| ShareRecord::Bindings(name, None)))
            .chain(entry.push.map(|_| ShareRecord::Push(None)))
            .chain(entry.limit_set_by.map(|_| ShareRecord::LimitSetBy(None)));
        append(batch, id, settings.chain(options));
    }

    pub(super) fn remove_queues(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        which: impl Fn(&PartitionId) -> bool,
    ) {
        let Some(entry) = self.groups.get_mut(id) else { return };
        let queues: Vec<_> = entry
            .group
            .queues()
            .map(|(queue, _)| queue)
            .chain(entry.parked.keys().copied())
            .filter(which)
            .collect();
        for queue in queues {
            discard_reads(&mut self.reading, &(id.clone(), queue));
            entry.counting.remove(&queue);
            let removed = entry.group.remove(queue).or_else(|| entry.parked.remove(&queue));
            for block in removed.map(Queue::forget).unwrap_or_default() {
                append(batch, id, [ShareRecord::Queue(queue, block)]);
            }
            append(batch, id, [ShareRecord::Forgotten(queue)]);
            self.unwritten.remove(&(id.clone(), queue));
            self.held_bytes -= entry.evict(queue);
        }
    }
}

impl Entry<PendingFetch> {
    /// Adds a partition's queue, unless it exists. It starts at `at`, or at 0 if the partition is
    /// newer than the subscription to its topic.
    pub(super) fn add_queue(&mut self, image: &Image, id: PartitionId, at: Offset, now: Millis) {
        if self.group.has(id) || self.parked.contains_key(&id) {
            return;
        }
        let topic = image.topics.get(&id.topic).and_then(|topic| self.topics.get(&topic.name));
        let at = if topic.is_some_and(|topic| topic.subscription.predates(id)) { 0 } else { at };
        let mut queue = Queue::begin(at, self.group.options().of_queues(), now);
        queue.loss_epoch = image.losses.tail_epoch(id);
        self.group.add(id, queue);
    }

    /// Subscribes to a topic. Returns false, and changes nothing, if the name is subscribed to.
    pub(super) fn subscribe(&mut self, name: &str, topic: TopicId, partitions: u32) -> bool {
        let is_new = !self.topics.contains_key(name);
        if is_new {
            let subscription = Subscription { topic, partitions };
            self.topics.insert(name.to_owned(), Topic { subscription, is_stored: false });
        }
        is_new
    }

    /// Stores new subscriptions, and adds queues for the partitions that are newer than them.
    /// Returns whether it added any.
    pub(super) fn sync_subscriptions(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        image: &Image,
        now: Millis,
    ) -> bool {
        self.sync_bindings(batch, id, image, now);
        // Without a subscription, as below feature level 5, a topic's last queue gives its size.
        let mut sizes = BTreeMap::new();
        sizes.extend(self.group.queues().map(|(id, _)| (id.topic, id.index.saturating_add(1))));
        for (topic, partitions) in sizes {
            if let Some(found) = image.topics.get(&topic) {
                self.subscribe(&found.name, topic, partitions);
            }
        }
        let mut added = Vec::new();
        for (name, Topic { subscription, is_stored }) in &mut self.topics {
            if !*is_stored && image.feature_level >= FeatureLevel::QUEUE_TOPICS {
                *is_stored = true;
                append(batch, id, [ShareRecord::Topic(name.clone(), Some(*subscription))]);
            }
            let Some(topic) = image.topic_by_name(name) else { continue };
            let partitions = image.partitions_of(topic.id).map(|(id, _)| id);
            added
                .extend(partitions.filter(|id| subscription.predates(*id) && !self.group.has(*id)));
        }
        if added.iter().any(|partition| partition.index == 0) {
            self.topics_changed(batch);
        }
        added.iter().for_each(|partition| self.add_queue(image, *partition, 0, now));
        !added.is_empty()
    }
}
