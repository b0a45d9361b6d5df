//! What follows from what has happened to queues in a turn.

use super::{HELD_BYTES, Letter, Place, RETRY_BACKOFF, Shard, Turn};
use crate::jobs::{DeadLetter, From};
use crate::share_request::ShareAnswer;
use crate::shares::{DeadLetters, Queue, What};
use futures::FutureExt as _;
use tokio::sync::oneshot;

/// Blocks that may differ from what is written before they are written without a request: some
/// hundred kilobytes.
const UNWRITTEN_BLOCKS: usize = 256;

/// Dead letters that are written at the same time. Beyond them each queue may write one, so that
/// a topic that takes none holds up no other queue.
const LETTERS_AT_ONCE: usize = 64;

/// In a dead letter whose workers died, took too long or gave no cause.
const NO_CAUSE: &str = "no worker accepted it, and no cause is known";

impl Shard {
    /// What follows from what has happened to queues: when they have to be looked at, records that
    /// are read, dead letters that are written, and what is to be remembered.
    pub(super) fn follow_up(&mut self, turn: &mut Turn) {
        let mut blocks = 0;
        let mut with_dead = Vec::new();
        for id in std::mem::take(&mut turn.active) {
            let Some(entry) = self.groups.get_mut(&id) else { continue };
            for partition in entry.group.touched() {
                let place = (id.clone(), partition);
                let queue = entry.group.look(partition);
                let next = queue.and_then(Queue::next_time);
                if let Some(before) = self.timed.remove(&place) {
                    self.times.remove(&(before, place.clone()));
                }
                if let Some(at) = next {
                    self.times.insert((at, place.clone()));
                    self.timed.insert(place.clone(), at);
                }
                blocks += queue.map_or(0, Queue::changed_blocks);
                let begin = match entry.group.options().begins_at_end {
                    true => From::End,
                    false => From::Start,
                };
                let has_room = self.held_bytes < HELD_BYTES
                    || entry.group.options().has_priorities
                    || queue.is_some_and(|queue| queue.ready() == 0);
                let from = match queue {
                    Some(queue) if queue.wants_more() && has_room => Some(From::At(queue.next())),
                    Some(_) => None,
                    None => Some(begin),
                };
                if let Some(from) = from.filter(|_| entry.group.is_wanted(partition))
                    && !self.reading.contains_key(&place)
                {
                    self.reading.insert(place.clone(), from);
                    let (read, place) = (self.jobs.read(partition, from), place.clone());
                    self.reads.spawn(async move { (place, read.await) });
                }
                if queue.is_some_and(|queue| queue.dead().next().is_some()) {
                    with_dead.push(place.clone());
                }
                self.unwritten.insert(place);
            }
        }
        with_dead.iter().for_each(|place| self.bury(turn, place));
        let is_urgent = turn.is_urgent || self.linger.is_over();
        if turn.answers.is_empty() && !is_urgent && blocks < UNWRITTEN_BLOCKS {
            return;
        }
        self.linger.end(&mut turn.answers);
        for (id, partition) in std::mem::take(&mut self.unwritten) {
            let Some(entry) = self.groups.get_mut(&id) else { continue };
            while let changes = entry.group.changes(partition)
                && !changes.is_empty()
            {
                turn.records
                    .add(&id, changes.into_iter().map(|change| What::Queue(partition, change)));
            }
        }
    }

    /// Has dead letters written for jobs that nobody could do.
    fn bury(&mut self, turn: &mut Turn, place: &Place) {
        let (id, partition) = place;
        let Some(entry) = self.groups.get_mut(id) else { return };
        let to = entry.group.options().dead_letters.clone();
        let dead: Vec<_> = match entry.group.look(*partition) {
            Some(queue) => queue.dead().take(LETTERS_AT_ONCE).collect(),
            None => return,
        };
        for (number, lease) in dead.into_iter().enumerate() {
            let key = (place.clone(), lease.offset);
            let has_room = number == 0 || self.letters.len() < LETTERS_AT_ONCE;
            if !has_room || !self.writing.insert(key) {
                continue;
            }
            let cause = entry.causes.get(&(*partition, lease.offset)).cloned();
            let cause = cause.unwrap_or_else(|| NO_CAUSE.to_owned());
            let written = match &to {
                DeadLetters::Dropped => std::future::ready(true).boxed(),
                to => self.jobs.bury(DeadLetter {
                    group: id.clone(),
                    partition: *partition,
                    lease,
                    cause,
                    to: to.clone(),
                }),
            };
            let place = place.clone();
            let offset = lease.offset;
            // The letter waits for the turn's commit. A replaced coordinator sees leases expire
            // whose jobs its successor has accepted.
            let (reply, committed) = oneshot::channel();
            turn.answers.replies.push((reply, Ok(ShareAnswer::Done)));
            self.letters.spawn(async move {
                let is_committed = matches!(committed.await, Ok(Ok(_)));
                if !is_committed {
                    tokio::time::sleep(RETRY_BACKOFF).await;
                }
                Letter { place, offset, is_written: is_committed && written.await }
            });
        }
    }

    /// A dead letter that is not written is tried again, by the options that the group has then.
    pub(super) fn has_tried(&mut self, turn: &mut Turn, letter: Letter) {
        let Letter { place, offset, is_written } = letter;
        self.writing.remove(&(place.clone(), offset));
        let (id, partition) = place;
        let Some(entry) = self.groups.get_mut(&id) else { return };
        turn.active.insert(id);
        if let Some(queue) = entry.group.queue(partition).filter(|_| is_written) {
            queue.buried(offset);
            entry.causes.remove(&(partition, offset));
            turn.is_urgent = true;
        }
    }
}
