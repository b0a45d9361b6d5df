//! The work that follows from changes to queues: timers, read-ahead, dead letters and writes.

use super::{DeadLetterAttempt, HELD_BYTES, QueueId, ShareShard, append};
use crate::runtime::WriteBatch;
use crate::share::core::{DeadLetters, Queue, ShareRecord};
use crate::share::jobs::{DeadLetter, ReadFrom};
use futures::FutureExt as _;
use ottla_proto::ApiError;
use std::time::Duration;
use tokio::sync::oneshot;

/// Changed blocks that are written even if no response waits for them: a few hundred kilobytes.
const UNWRITTEN_BLOCKS: usize = 256;

/// Dead letters in flight. Beyond this each queue may still write one, so that an unavailable
/// topic blocks no other queue.
const CONCURRENT_DEAD_LETTERS: usize = 64;

/// Backoff before a dead letter is retried whose batch did not commit.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// The cause in a dead letter whose workers died, timed out or reported none.
const NO_CAUSE: &str = "no worker accepted it, and no cause is known";

impl ShareShard {
    /// Updates the timers of changed queues, starts their reads and dead letters, and adds their
    /// changes to the batch if anything waits for them.
    pub(super) fn follow_up(&mut self, batch: &mut WriteBatch) {
        let mut blocks = 0;
        let mut with_dead = Vec::new();
        for id in std::mem::take(&mut self.active) {
            let Some(entry) = self.groups.get_mut(&id) else { continue };
            for partition in entry.group.touched() {
                let queue_id = (id.clone(), partition);
                let queue = entry.group.look(partition);
                let next = queue.and_then(Queue::next_time);
                if let Some(before) = self.timed.remove(&queue_id) {
                    self.times.remove(&(before, queue_id.clone()));
                }
                if let Some(at) = next {
                    self.times.insert((at, queue_id.clone()));
                    self.timed.insert(queue_id.clone(), at);
                }
                blocks += queue.map_or(0, Queue::changed_blocks);
                let start = match entry.group.options().begins_at_end {
                    true => ReadFrom::End,
                    false => ReadFrom::Start,
                };
                let has_capacity = self.held_bytes < HELD_BYTES
                    || entry.group.options().has_priorities
                    || queue.is_some_and(|queue| queue.ready() == 0);
                let from = match queue {
                    Some(queue) if queue.wants_more() && has_capacity => {
                        Some(ReadFrom::At(queue.next()))
                    }
                    Some(_) => None,
                    None => Some(start),
                };
                if let Some(from) = from.filter(|_| entry.group.is_wanted(partition))
                    && !self.reading.contains_key(&queue_id)
                {
                    self.reading.insert(queue_id.clone(), Some(from));
                    let (read, queue_id) = (self.jobs.read(partition, from), queue_id.clone());
                    self.reads.spawn(async move { (queue_id, read.await) });
                }
                if queue.is_some_and(|queue| queue.dead().next().is_some()) {
                    with_dead.push(queue_id.clone());
                }
                self.unwritten.insert(queue_id);
            }
        }
        with_dead.iter().for_each(|queue_id| self.dead_letter(batch, queue_id));
        let must_flush = std::mem::take(&mut self.must_flush) || self.linger.is_over();
        if batch.responses.is_empty() && !must_flush && blocks < UNWRITTEN_BLOCKS {
            return;
        }
        self.linger.flush(batch);
        for (id, partition) in std::mem::take(&mut self.unwritten) {
            let Some(entry) = self.groups.get_mut(&id) else { continue };
            while let changes = entry.group.changes(partition)
                && !changes.is_empty()
            {
                append(
                    batch,
                    &id,
                    changes.into_iter().map(|change| ShareRecord::Queue(partition, change)),
                );
            }
        }
    }

    /// Starts writing the dead letters of a queue.
    fn dead_letter(&mut self, batch: &mut WriteBatch, queue_id: &QueueId) {
        let (id, partition) = queue_id;
        let Some(entry) = self.groups.get_mut(id) else { return };
        let to = entry.group.options().dead_letters.clone();
        let dead: Vec<_> = match entry.group.look(*partition) {
            Some(queue) => queue.dead().take(CONCURRENT_DEAD_LETTERS).collect(),
            None => return,
        };
        for (number, lease) in dead.into_iter().enumerate() {
            let key = (queue_id.clone(), lease.offset);
            let has_capacity = number == 0 || self.letters.len() < CONCURRENT_DEAD_LETTERS;
            if !has_capacity || !self.writing.insert(key) {
                continue;
            }
            let cause = entry.causes.get(&(*partition, lease.offset)).cloned();
            let cause = cause.unwrap_or_else(|| NO_CAUSE.to_owned());
            let written = match &to {
                DeadLetters::Dropped => std::future::ready(true).boxed(),
                to => self.jobs.dead_letter(DeadLetter {
                    group: id.clone(),
                    partition: *partition,
                    lease,
                    cause,
                    to: to.clone(),
                    workers: entry.users.clone(),
                }),
            };
            let queue_id = queue_id.clone();
            let offset = lease.offset;
            // The letter waits for the batch to commit: a replaced coordinator sees leases expire
            // on jobs that its successor has accepted.
            let (reply, committed) = oneshot::channel();
            batch.respond(reply, Ok::<_, ApiError>(()));
            self.letters.spawn(async move {
                let is_committed = matches!(committed.await, Ok(Ok(())));
                if !is_committed {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                DeadLetterAttempt { queue_id, offset, is_written: is_committed && written.await }
            });
        }
    }

    /// Completes a dead letter. One that failed is retried with the group's current options.
    pub(super) fn on_dead_letter(&mut self, attempt: DeadLetterAttempt) {
        let DeadLetterAttempt { queue_id, offset, is_written } = attempt;
        self.writing.remove(&(queue_id.clone(), offset));
        let (id, partition) = queue_id;
        let Some(entry) = self.groups.get_mut(&id) else { return };
        self.active.insert(id);
        if let Some(queue) = entry.group.queue(partition).filter(|_| is_written) {
            queue.dead_lettered(offset);
            entry.causes.remove(&(partition, offset));
            self.must_flush = true;
        }
    }
}
