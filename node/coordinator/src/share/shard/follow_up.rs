//! The work that follows from changes to queues: timers, read-ahead, dead letters and writes.

use super::{PendingFetch, ShareShard, append};
use crate::group::consumer::GroupId;
use crate::runtime::WriteBatch;
use crate::share::core::{Change, Queue, ShareRecord};
use crate::share::state::Entry;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::PartitionId;

/// Changed blocks that are written even if no response waits for them: a few hundred kilobytes.
const UNWRITTEN_BLOCKS: usize = 256;

impl ShareShard {
    /// Updates the timers of changed queues, starts their reads and dead letters, and adds their
    /// changes to the batch if anything waits for them.
    pub(super) fn follow_up(&mut self, batch: &mut WriteBatch) {
        let (image, mut blocks) = (self.image(), 0);
        for id in std::mem::take(&mut self.active) {
            let Some(entry) = self.groups.get_mut(&id) else { continue };
            // After the deliveries, so that only jobs that no worker wants count as waiting.
            if entry.group.shed() {
                entry.group.note_ready(self.clock.now());
            }
            let notice = entry.current_notice(&image);
            if notice != entry.notice {
                self.board.publish(&id, &notice);
                entry.notice = notice;
            }
            for partition in entry.group.touched() {
                let queue_id = (id.clone(), partition);
                self.write_dead_letters(batch, &queue_id);
                self.read_ahead(&image, &queue_id);
                let queue = self.groups.get(&id).and_then(|entry| entry.group.look(partition));
                if ottla_host::checks_invariants() {
                    queue.into_iter().for_each(Queue::check_invariants);
                }
                blocks += queue.map_or(0, Queue::changed_blocks);
                if let Some(before) = self.timed.remove(&queue_id) {
                    self.times.remove(&(before, queue_id.clone()));
                }
                if let Some(at) = queue.and_then(Queue::next_time) {
                    self.times.insert((at, queue_id.clone()));
                    self.timed.insert(queue_id.clone(), at);
                }
                self.unwritten.insert(queue_id);
            }
        }
        let must_flush = std::mem::take(&mut self.must_flush) || self.linger.is_over();
        if batch.responses.is_empty() && !must_flush && blocks < UNWRITTEN_BLOCKS {
            return;
        }
        self.linger.flush(batch);
        for (id, partition) in std::mem::take(&mut self.unwritten) {
            if let Some(entry) = self.groups.get_mut(&id) {
                entry.write_changes(batch, &id, partition, image.feature_level);
            }
        }
    }
}

impl Entry<PendingFetch> {
    /// Adds all changes of a queue to the batch.
    pub(super) fn write_changes(
        &mut self,
        batch: &mut WriteBatch,
        id: &GroupId,
        partition: PartitionId,
        level: FeatureLevel,
    ) {
        let is_ordered = self.group.options().queue.is_ordered;
        let Some(queue) = self.group.untouched(partition) else { return };
        let record =
            |change: Change| ShareRecord::Queue(partition, change.at_level(level, is_ordered));
        while let changes = queue.changes()
            && !changes.is_empty()
        {
            append(batch, id, changes.into_iter().map(record));
        }
    }
}
