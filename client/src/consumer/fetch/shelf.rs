//! The buffer between readers and application. Tracks for each partition what was read, handed
//! out, processed and committed.
//!
//! Not its job: reading, committing, and choosing the partitions.

use crate::consumer::ConsumerError;
use crate::consumer::events::News;
use crate::consumer::fetch::batch::{Credit, ReadBatch};
use crate::consumer::fetch::slot::{Credits, Phase, Shelved, Slot};
use crate::consumer::types::{ConsumedBatch, ConsumerEvent, TopicPartition};
use ottla_commitlog::format::Record;
use ottla_proto::{PartitionId, TopicId};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use tokio::task::AbortHandle;

/// One assignment of a partition. If it is assigned again, the generation differs.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Held {
    pub(crate) partition: TopicPartition,
    pub(crate) generation: u64,
}

/// An offset to commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) struct Progress {
    pub(crate) held: Held,
    pub(crate) offset: u64,
}

/// The batch that was handed out last.
struct Handed {
    held: Held,
    feed: u64,
    next_offset: u64,
}

/// What the application asks for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Wants {
    /// Records and events.
    Events,
    /// Only records.
    Records,
}

/// What the application gets.
pub(crate) enum Given {
    Error(ConsumerError),
    Event(ConsumerEvent),
    Batch(ConsumedBatch),
}

/// Buffers and positions of all partitions of a consumer.
#[derive(Default)]
pub(crate) struct Shelf {
    slots: BTreeMap<TopicPartition, Slot>,
    turn: VecDeque<TopicPartition>,
    news: News,
    generations: u64,
    handed: Option<Handed>,
    /// Revocations that were reported. They are released when the application asks again.
    shown: Vec<Held>,
}

impl Shelf {
    /// Adds an assigned partition. Reading begins with [`Self::begin`].
    pub(crate) fn add(&mut self, partition: TopicPartition, id: Option<PartitionId>) -> Held {
        self.generations += 1;
        let generation = self.generations;
        let slot = Slot { id, generation, ..Slot::default() };
        // It may replace one of a deleted topic with the same name.
        if let Some(mut former) = self.slots.insert(partition.clone(), slot) {
            former.clear();
            self.turn.retain(|other| *other != partition);
        }
        Held { partition, generation }
    }

    /// Whether no start position was set yet.
    pub(crate) fn is_open(&self, held: &Held) -> bool {
        let slot = self.slots.get(&held.partition);
        slot.is_some_and(|slot| slot.generation == held.generation && slot.feed == 0)
    }

    /// Prepares a new reader. Without a `position`, the reader reports it later. `None` if the
    /// partition is no longer held.
    pub(crate) fn begin(
        &mut self,
        held: &Held,
        position: Option<u64>,
        committed: Option<u64>,
    ) -> Option<(u64, Option<TopicId>, Arc<Credits>)> {
        let slot = self.slot(held).filter(|slot| slot.phase == Phase::Reading)?;
        slot.clear();
        slot.feed += 1;
        slot.credits = Arc::default();
        (slot.position, slot.processed) = (position, position);
        if committed.is_some() {
            slot.committed = committed;
        }
        Some((slot.feed, slot.id.map(|id| id.topic), Arc::clone(&slot.credits)))
    }

    pub(crate) fn reads(&mut self, held: &Held, feed: u64, reader: AbortHandle) {
        match self.slot(held).filter(|slot| slot.feed == feed) {
            Some(slot) => slot.reader = Some(reader),
            None => reader.abort(),
        }
    }

    /// Records where a reader begins. Returns false if the reader is obsolete.
    pub(crate) fn begins_at(&mut self, held: &Held, feed: u64, position: u64) -> bool {
        let Some(slot) = self.slot(held).filter(|slot| slot.feed == feed) else { return false };
        (slot.position, slot.processed) = (Some(position), Some(position));
        true
    }

    /// Records the id of the topic being read, because another may get its name later.
    pub(crate) fn is_of(&mut self, held: &Held, feed: u64, topic: TopicId) {
        let index = held.partition.partition;
        if let Some(slot) = self.slot(held).filter(|slot| slot.feed == feed) {
            slot.id = Some(PartitionId { topic, index });
        }
    }

    /// Adds records from a reader. Returns false if the reader is obsolete.
    pub(crate) fn put(&mut self, held: &Held, feed: u64, batch: ReadBatch, credit: Credit) -> bool {
        let Some(slot) = self.slot(held).filter(|slot| slot.feed == feed) else { return false };
        let (next_offset, high_watermark) = (batch.next_offset, batch.high_watermark);
        if batch.records.is_empty() {
            slot.credits.give(credit);
            self.skip(held, feed, next_offset);
            return true;
        }
        let records = batch.records.into_iter();
        slot.shelved.push_back(Shelved { records, next_offset, high_watermark, credit });
        self.queue(&held.partition);
        true
    }

    /// Advances over records that a filter removed, once those before them are processed.
    fn skip(&mut self, held: &Held, feed: u64, next_offset: u64) {
        let Some(slot) =
            self.slots.get_mut(&held.partition).filter(|slot| slot.phase == Phase::Reading)
        else {
            return;
        };
        if let Some(last) = slot.shelved.back_mut() {
            last.next_offset = next_offset;
            return;
        }
        slot.position = Some(next_offset);
        match self.handed.as_mut().filter(|handed| handed.held == *held && handed.feed == feed) {
            Some(handed) => handed.next_offset = next_offset,
            None => slot.processed = Some(next_offset),
        }
    }

    fn slot(&mut self, held: &Held) -> Option<&mut Slot> {
        self.slots.get_mut(&held.partition).filter(|slot| slot.generation == held.generation)
    }

    fn queue(&mut self, partition: &TopicPartition) {
        let Some(slot) = self.slots.get_mut(partition) else { return };
        if slot.may_be_taken() && !std::mem::replace(&mut slot.queued, true) {
            self.turn.push_back(partition.clone());
        }
    }

    pub(crate) fn event(&mut self, event: ConsumerEvent) {
        self.news.event(event);
    }

    pub(crate) fn error(&mut self, error: ConsumerError) {
        self.news.error(error);
    }

    /// Called when the application asks for more. The last batch now counts as processed.
    /// Returns the partitions whose revocation it was told of, which can now be released.
    pub(crate) fn asked(&mut self) -> Vec<Held> {
        if let Some(handed) = self.handed.take()
            && let Some(slot) = self.slot(&handed.held).filter(|slot| slot.feed == handed.feed)
        {
            slot.processed = Some(handed.next_offset);
        }
        std::mem::take(&mut self.shown)
    }

    /// Returns the next error, event, or batch of at most `most` records (if `records` allows
    /// it), in this order of precedence. Also returns partitions that can be released.
    pub(crate) fn give(
        &mut self,
        wants: Wants,
        most: usize,
        records: bool,
    ) -> (Option<Given>, Vec<Held>) {
        let mut back = Vec::new();
        if let Some(error) = self.news.next_error() {
            return (Some(Given::Error(error)), back);
        }
        while let Some(event) = self.news.next_event() {
            let stops = match &event {
                ConsumerEvent::Revoking(partitions) => self.stopping(partitions),
                _ => Vec::new(),
            };
            if wants == Wants::Events {
                self.shown = stops;
                return (Some(Given::Event(event)), back);
            }
            back.extend(stops);
            if let ConsumerEvent::Gone(partition) = event
                && self.slots.is_empty()
            {
                return (Some(Given::Error(ConsumerError::NothingLeft(partition))), back);
            }
        }
        let batch = if records { self.take(most) } else { None };
        (batch.map(Given::Batch), back)
    }

    fn stopping(&self, partitions: &[TopicPartition]) -> Vec<Held> {
        let held = |partition: &TopicPartition| {
            let slot = self.slots.get(partition).filter(|slot| slot.phase == Phase::Stopping)?;
            Some(Held { partition: partition.clone(), generation: slot.generation })
        };
        partitions.iter().filter_map(held).collect()
    }

    fn take(&mut self, most: usize) -> Option<ConsumedBatch> {
        loop {
            let partition = self.turn.pop_front()?;
            let Some(slot) = self.slots.get_mut(&partition) else { continue };
            slot.queued = false;
            if !slot.may_be_taken() {
                continue;
            }
            slot.merge_small_reads(most);
            let shelved = slot.shelved.front_mut().expect("there is something");
            let records: Vec<Record> = shelved.records.by_ref().take(most.max(1)).collect();
            let high_watermark = shelved.high_watermark;
            let is_done = shelved.records.len() == 0;
            let next_offset = match records.last() {
                Some(last) if !is_done => last.offset + 1,
                _ => shelved.next_offset,
            };
            slot.position = Some(next_offset);
            let held = Held { partition: partition.clone(), generation: slot.generation };
            self.handed = Some(Handed { held, feed: slot.feed, next_offset });
            if is_done {
                slot.credits.give(shelved.credit);
                slot.shelved.pop_front();
            }
            if slot.may_be_taken() {
                slot.queued = true;
                // A batch is handed out completely before the next partition's turn.
                if is_done {
                    self.turn.push_back(partition.clone());
                } else {
                    self.turn.push_front(partition.clone());
                }
            }
            return Some(ConsumedBatch { partition, records, next_offset, high_watermark });
        }
    }

    /// Stops reading revoked partitions, and queues the event that tells the application.
    /// Returns those that are not held.
    pub(crate) fn stop(&mut self, ids: &[PartitionId]) -> Vec<PartitionId> {
        let (mut shown, mut unknown) = (Vec::new(), ids.to_vec());
        for (partition, slot) in &mut self.slots {
            let Some(id) = slot.id.filter(|id| ids.contains(id)) else { continue };
            unknown.retain(|other| *other != id);
            slot.clear();
            slot.phase = Phase::Stopping;
            shown.push(partition.clone());
        }
        if !shown.is_empty() {
            self.event(ConsumerEvent::Revoking(shown));
        }
        unknown
    }

    /// The application no longer polls, so it cannot be told of revocations. Returns all
    /// partitions that were waiting for that.
    pub(crate) fn give_up_telling(&mut self) -> Vec<Held> {
        let mut held = Vec::new();
        for (partition, slot) in &mut self.slots {
            if slot.phase == Phase::Stopping {
                slot.phase = Phase::Releasing;
                held.push(Held { partition: partition.clone(), generation: slot.generation });
            }
        }
        held
    }

    /// Marks partitions as being released. Returns their processed offsets that are not
    /// committed yet.
    pub(crate) fn release(&mut self, held: &[Held]) -> Vec<Progress> {
        let mut all = Vec::new();
        for held in held {
            let Some(slot) = self.slot(held) else { continue };
            slot.phase = Phase::Releasing;
            if let Some(offset) = slot.processed.filter(|at| slot.committed != Some(*at)) {
                all.push(Progress { held: held.clone(), offset });
            }
        }
        all
    }

    /// Removes partitions and returns their ids.
    pub(crate) fn remove(&mut self, held: &[Held]) -> Vec<PartitionId> {
        let mut ids = Vec::new();
        for held in held {
            if self.slot(held).is_none() {
                continue;
            }
            if let Some(mut slot) = self.slots.remove(&held.partition) {
                slot.clear();
                ids.extend(slot.id);
            }
            self.turn.retain(|other| *other != held.partition);
        }
        ids
    }

    /// Drops partitions that another member may own by now, and reports them as lost.
    pub(crate) fn lose(&mut self, ids: &[PartitionId]) {
        let is_it = |slot: &Slot| slot.id.is_some_and(|id| ids.contains(&id));
        let lost: Vec<Held> = self.all().filter(|(_, slot)| is_it(slot)).map(|(h, _)| h).collect();
        self.remove(&lost);
        if !lost.is_empty() {
            let partitions = lost.into_iter().map(|held| held.partition).collect();
            self.event(ConsumerEvent::Lost(partitions));
        }
    }

    fn all(&self) -> impl Iterator<Item = (Held, &Slot)> {
        self.slots.iter().map(|(partition, slot)| {
            (Held { partition: partition.clone(), generation: slot.generation }, slot)
        })
    }

    /// All assigned partitions, including those being released.
    pub(crate) fn held(&self) -> Vec<Held> {
        self.all().map(|(held, _)| held).collect()
    }

    /// The partitions being read.
    pub(crate) fn assignment(&self) -> Vec<TopicPartition> {
        let read = self.slots.iter().filter(|(_, slot)| slot.phase == Phase::Reading);
        read.map(|(partition, _)| partition.clone()).collect()
    }

    /// The partition's id, if known.
    pub(crate) fn id(&self, held: &Held) -> Option<PartitionId> {
        self.slots.get(&held.partition).filter(|slot| slot.generation == held.generation)?.id
    }

    pub(crate) fn find(&self, partition: &TopicPartition) -> Option<Held> {
        let slot = self.slots.get(partition)?;
        Some(Held { partition: partition.clone(), generation: slot.generation })
    }

    pub(crate) fn is_held(&self, held: &Held) -> bool {
        let slot = self.slots.get(&held.partition);
        slot.is_some_and(|slot| slot.generation == held.generation)
    }

    pub(crate) fn position(&self, partition: &TopicPartition) -> Option<u64> {
        self.slots.get(partition)?.position
    }

    /// Processed offsets that are not committed.
    pub(crate) fn processed(&self) -> Vec<Progress> {
        self.progress(|slot| slot.processed)
    }

    /// Offsets that were handed out and are not committed.
    pub(crate) fn handed_out(&self) -> Vec<Progress> {
        self.progress(|slot| slot.position)
    }

    fn progress(&self, at: impl Fn(&Slot) -> Option<u64>) -> Vec<Progress> {
        let news = |(held, slot): (Held, &Slot)| {
            let offset = at(slot).filter(|at| slot.committed != Some(*at))?;
            (slot.phase != Phase::Releasing).then_some(Progress { held, offset })
        };
        self.all().filter_map(news).collect()
    }

    /// Resets the processed offsets to the committed ones.
    pub(crate) fn forget(&mut self) {
        self.handed = None;
        for slot in self.slots.values_mut() {
            slot.processed = slot.committed;
        }
    }

    /// Sets the processed offsets, as given by the application.
    pub(crate) fn process(&mut self, progress: &[Progress]) {
        for Progress { held, offset } in progress {
            if let Some(slot) = self.slot(held) {
                slot.processed = Some(*offset);
            }
        }
    }

    pub(crate) fn committed(&mut self, progress: &[Progress]) {
        for Progress { held, offset } in progress {
            if let Some(slot) = self.slot(held) {
                slot.committed = Some(*offset);
            }
        }
    }

    /// Returns false if the partition is not assigned.
    pub(crate) fn pause(&mut self, partition: &TopicPartition, paused: bool) -> bool {
        let Some(slot) = self.slots.get_mut(partition) else { return false };
        slot.paused = paused;
        self.queue(partition);
        true
    }
}
