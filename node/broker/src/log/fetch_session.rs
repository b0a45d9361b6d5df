//! The partitions that a client fetches again and again, and which of them need reading.
//!
//! A partition that was read to its end is watched, and is not touched until it changes or the
//! client moves its position. So a fetch costs work only for active partitions.

use super::FetchParams;
use crate::Broker;
use crate::connection::Reservation;
use futures::future::{AbortHandle, Abortable, BoxFuture};
use futures::stream::FuturesUnordered;
use futures::{FutureExt as _, StreamExt as _};
use ottla_proto::{LeaderEpoch, Offset, TopicId};
use ottla_replication::ReplicaStatus;
use std::collections::{BTreeMap, BTreeSet, HashMap};

/// The memory of an entry and its watch, without the topic name.
const ENTRY_BYTES: usize = 600;

/// Identifies a partition within a session. Partitions are read in this order.
pub(super) type Slot = u64;

/// A topic's id or else its name, and a partition.
type Key = (Option<TopicId>, String, u32);

fn key(topic_id: Option<TopicId>, topic: &str, partition: u32) -> Key {
    (topic_id, topic_id.map_or(topic, |_| "").to_owned(), partition)
}

pub struct FetchPartition {
    /// With a topic id, each read looks up the name.
    pub params: FetchParams,
    pub leader_epoch: Option<LeaderEpoch>,
}

/// What a reader sees of a partition's state.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct ReplicaState {
    pub(super) epoch: LeaderEpoch,
    pub(super) log_start: Offset,
    pub(super) high_watermark: Offset,
}

pub(super) struct Entry {
    pub(super) partition: FetchPartition,
    /// The state in the last response.
    pub(super) reported: Option<ReplicaState>,
    watch: Option<Watch>,
}

/// Ends a watch when it is dropped.
struct Watch(AbortHandle);

impl Drop for Watch {
    fn drop(&mut self) {
        self.0.abort();
    }
}

#[derive(Default)]
pub struct FetchSession {
    slots: HashMap<Key, Slot>,
    entries: BTreeMap<Slot, Entry>,
    next_slot: Slot,
    /// The partitions to read next.
    pending: BTreeSet<Slot>,
    watches: FuturesUnordered<Abortable<BoxFuture<'static, Slot>>>,
    bytes: usize,
    /// The session's share of the cache, and its size.
    cached: Option<(Reservation, usize)>,
}

fn entry_bytes((id, topic, _): &Key) -> usize {
    const MAX_NAME_BYTES: usize = 249;
    ENTRY_BYTES + if id.is_some() { MAX_NAME_BYTES } else { 2 * topic.len() }
}

impl FetchSession {
    /// Adds a partition, or changes its parameters.
    pub fn update(&mut self, partition: FetchPartition) {
        let params = &partition.params;
        let key = key(params.topic_id, &params.topic, params.partition);
        let slot = *self.slots.entry(key).or_insert_with_key(|key| {
            self.bytes += entry_bytes(key);
            self.next_slot += 1;
            self.next_slot
        });
        let reported = self.entries.get(&slot).and_then(|entry| entry.reported);
        self.entries.insert(slot, Entry { partition, reported, watch: None });
        self.pending.insert(slot);
    }

    pub fn remove(&mut self, topic_id: Option<TopicId>, topic: &str, partition: u32) {
        let key = key(topic_id, topic, partition);
        if let Some(slot) = self.slots.remove(&key) {
            self.bytes -= entry_bytes(&key);
            self.entries.remove(&slot);
            self.pending.remove(&slot);
        }
    }

    /// Reserves the memory to keep the session after its next fetch. Returns false if the session
    /// is empty or the node's cache is full.
    pub fn cache(&mut self, broker: &Broker) -> bool {
        if self.cached.as_ref().is_none_or(|(_, bytes)| *bytes != self.bytes) {
            self.cached = None;
            if (1..=broker.fetch_sessions.bytes).contains(&self.bytes) {
                let reservation = broker.fetch_sessions.try_reserve(self.bytes);
                self.cached = reservation.map(|reservation| (reservation, self.bytes));
            }
        }
        self.is_cached()
    }

    pub(super) fn is_cached(&self) -> bool {
        self.cached.is_some()
    }

    pub(super) fn entry(&mut self, slot: Slot) -> &mut Entry {
        self.entries.get_mut(&slot).expect("slots do not change during a fetch")
    }

    /// Takes the partitions that are new, have changed, or were not read to their end.
    pub(super) fn take_pending(&mut self) -> BTreeSet<Slot> {
        // Unconstrained, because a cooperative yield would look like the last change.
        while tokio::task::unconstrained(self.changed()).now_or_never().is_some() {}
        std::mem::take(&mut self.pending)
    }

    /// Waits until a watched partition has become pending. Cancel safe.
    pub(super) async fn changed(&mut self) {
        while let Some(watched) = self.watches.next().await {
            if let Ok(slot) = watched {
                self.entry(slot).watch = None;
                self.pending.insert(slot);
                return;
            }
        }
        std::future::pending().await
    }

    /// Makes a partition pending once its state differs from `seen`.
    pub(super) fn watch(&mut self, broker: &Broker, slot: Slot, seen: ReplicaState) {
        let entry = self.entry(slot);
        if entry.watch.is_some() {
            return;
        }
        let FetchParams { topic, partition, .. } = &entry.partition.params;
        let follower = broker.replicas.follower(topic, *partition);
        let id = broker.catalog().partition_id(topic, *partition);

        let differs = move |now: &ReplicaStatus| {
            (now.leader_epoch, now.log_start, now.high_watermark)
                != (seen.epoch, seen.log_start, seen.high_watermark)
        };
        // The next read reports a replica that is gone.
        let changed = match (follower, id) {
            (Some(follower), _) => follower.wait_for(differs).map(move |()| slot).boxed(),
            (None, Some(id)) => {
                broker.replicas.until_readable(id, differs).map(move |()| slot).boxed()
            }
            (None, None) => std::future::ready(slot).boxed(),
        };
        let (handle, registration) = AbortHandle::new_pair();
        entry.watch = Some(Watch(handle));
        self.watches.push(Abortable::new(changed, registration));
    }

    /// Reads a partition again in the next fetch. One that returned records goes last, so that a
    /// byte limit starves none.
    pub(super) fn read_again(&mut self, mut slot: Slot, had_records: bool) {
        self.entry(slot).watch = None;
        if had_records && let Some(entry) = self.entries.remove(&slot) {
            self.pending.remove(&slot);
            self.next_slot += 1;
            slot = self.next_slot;
            let FetchParams { topic, topic_id, partition, .. } = &entry.partition.params;
            self.slots.insert(key(*topic_id, topic, *partition), slot);
            self.entries.insert(slot, entry);
        }
        self.pending.insert(slot);
    }
}
