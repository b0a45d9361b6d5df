//! The state of a log's idempotent producers and their transactions.
//!
//! A pure function of the batches in the log. [`Producers`] gets every batch with a producer
//! id ([`Step`]), in order, and decides whether a new one may be appended ([`Verdict`]).
//! Rules: KIP-98, KIP-360, KIP-890.
//!
//! Not its job: files (`log/snapshots.rs`, `log/txn_index.rs`), and leadership.

mod aborted;
mod active;
mod early;
mod judge;
mod producer;
mod snapshot;
mod transactions;
mod window;

#[cfg(test)]
mod tests;

pub(crate) use aborted::ABORTED_TXN_LEN;
pub use aborted::AbortedTxn;
pub use active::ActiveProducer;
pub use judge::ProducerRefusal;
pub(crate) use judge::{Judge, Verdict};

use crate::format::BatchHeader;
use early::EarlyBatches;
use ottla_proto::Offset;
use producer::{Producer, Unsaved};
use std::collections::BTreeMap;
use transactions::Transactions;

/// Most producers that one log remembers: about 4 MiB of memory and 3 MiB of snapshot. Beyond
/// that, producers without an open transaction are forgotten, those with the oldest last batch
/// first. One that returns is unknown to the log.
pub const MAX_PRODUCERS: usize = 16 * 1024;

/// Number of producers that are forgotten at once, so that the search for the oldest is worth
/// it.
const EVICTED_AT_ONCE: usize = MAX_PRODUCERS / 16;

/// How long a silent producer is remembered, in milliseconds: Kafka's
/// `producer.id.expiration.ms`, a day.
pub const PRODUCER_EXPIRATION_MS: i64 = 24 * 60 * 60 * 1000;

/// The end of a transaction, from a control batch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Marker {
    /// Whether the transaction was committed.
    pub(crate) commit: bool,
    /// Epoch of the coordinator that wrote the marker.
    pub(crate) coordinator_epoch: i32,
}

/// The producer-related contents of a batch with a producer id.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Step {
    producer: i64,
    epoch: i16,
    /// First and last sequence; `None` for a marker.
    sequences: Option<(i32, i32)>,
    first: Offset,
    last: Offset,
    timestamp: i64,
    transactional: bool,
    marker: Option<Marker>,
}

impl Step {
    pub(crate) fn is_marker(&self) -> bool {
        self.marker.is_some()
    }

    /// `None` for a batch without a producer id. `marker` is the content of a control batch.
    pub(crate) fn of(header: &BatchHeader, marker: Option<Marker>) -> Option<Self> {
        let producer = header.producer()?;
        let last = window::advance(producer.base_sequence, header.last_offset_delta);
        let has_sequence = !header.is_control() && producer.base_sequence >= 0;
        Some(Self {
            producer: producer.id,
            epoch: producer.epoch,
            sequences: has_sequence.then_some((producer.base_sequence, last)),
            first: header.base_offset,
            last: header.last_offset(),
            timestamp: header.max_timestamp,
            // A batch that compaction emptied keeps its sequence, but its transaction ended
            // long ago.
            transactional: header.is_transactional() && header.record_count > 0,
            marker: marker.filter(|_| header.is_control()),
        })
    }
}

/// A producer, as its batches up to some offset left it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ProducerEntry {
    pub id: i64,
    pub epoch: i16,
    /// The sequence that its next batch must have.
    pub next_sequence: i32,
    /// Last offset of its last batch that is remembered.
    pub last_offset: Option<Offset>,
    /// First offset of its open transaction.
    pub open_since: Option<Offset>,
}

/// Every producer that a log remembers, and its transactions.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Producers {
    known: BTreeMap<i64, Producer>,
    transactions: Transactions,
    early: Unsaved<EarlyBatches>,
}

impl Producers {
    /// Whether no batch with a producer id has ever been seen.
    pub(crate) fn is_untouched(&self) -> bool {
        self.known.is_empty() && !self.has_seen_transactions()
    }

    /// Whether a transaction has ever been seen; if not, none was aborted.
    pub(crate) fn has_seen_transactions(&self) -> bool {
        self.transactions.seen()
    }

    /// All that are known, by id.
    pub(crate) fn entries(&self) -> impl Iterator<Item = ProducerEntry> {
        self.known.iter().map(|(id, producer)| ProducerEntry {
            id: *id,
            epoch: producer.epoch,
            next_sequence: producer.next_sequence(),
            last_offset: producer.last_offset(),
            open_since: producer.open_since(),
        })
    }

    /// Whether a producer has a transaction of this epoch open.
    pub(crate) fn is_open(&self, producer: i64, epoch: i16) -> bool {
        let known = self.known.get(&producer);
        known.is_some_and(|known| known.epoch == epoch && !known.is_idle())
    }

    /// The last marker of a producer, if one has come since this log was opened.
    pub(crate) fn last_marker(&self, producer: i64) -> Option<Offset> {
        self.known.get(&producer)?.last_marker.0
    }

    /// Updates the state by a batch that is in the log, even if it breaks the rules
    /// (KAFKA-6003). Returns the transaction that it aborted.
    pub(crate) fn apply(&mut self, step: &Step) -> Option<AbortedTxn> {
        let new = !self.known.contains_key(&step.producer);
        if new && let Some(early) = &mut self.early.0 {
            early.remove(step.producer);
        }
        if new && self.known.len() >= MAX_PRODUCERS {
            self.evict();
        }
        let producer = self.known.entry(step.producer).or_insert_with(|| Producer::new(step.epoch));
        let was_open = producer.open_since();
        producer.apply(step);
        match (was_open, producer.open_since()) {
            (None, Some(first)) => self.transactions.begin(first, step.producer),
            (Some(first), None) => {
                let marker = step.marker?;
                let stable = self.transactions.end(first, step.producer, step.last);
                return (!marker.commit).then_some(AbortedTxn {
                    producer_id: step.producer,
                    first_offset: first,
                    last_offset: step.last,
                    last_stable_offset: stable,
                });
            }
            _ => {}
        }
        None
    }

    /// Remembers a batch that was rejected as [too early](ProducerRefusal::TooEarly), to recognize
    /// its retry.
    pub(crate) fn note_early(&mut self, producer: i64, epoch: i16, sequence: i32) {
        if !self.known.contains_key(&producer) {
            self.early.0.get_or_insert_default().insert(producer, epoch, sequence);
        }
    }

    /// Where the last batch of records of each producer ends, if known.
    pub(crate) fn last_offsets(&self) -> BTreeMap<i64, Option<Offset>> {
        self.known.iter().map(|(id, producer)| (*id, producer.last_offset())).collect()
    }

    /// The first offset, if any, that readers of committed transactions must not reach at this
    /// high watermark.
    pub(crate) fn first_unstable(&self, high_watermark: Offset) -> Option<Offset> {
        self.transactions.first_unstable(high_watermark)
    }

    /// Forgets producers without an open transaction that have been silent for
    /// [`PRODUCER_EXPIRATION_MS`], both by this node's clock and by their records' timestamps.
    /// Returns how many.
    pub(crate) fn expire(&mut self, now_ms: i64) -> usize {
        let before = self.known.len();
        let oldest = now_ms.saturating_sub(PRODUCER_EXPIRATION_MS);
        self.known.retain(|_, producer| {
            producer.silent_since.0.get_or_insert(now_ms);
            !producer.is_expired(oldest)
        });
        before - self.known.len()
    }

    /// Whether [`Producers::expire`] would change anything.
    pub(crate) fn any_to_look_at(&self, now_ms: i64) -> bool {
        let oldest = now_ms.saturating_sub(PRODUCER_EXPIRATION_MS);
        let new = |producer: &Producer| producer.silent_since.0.is_none();
        self.known.values().any(|producer| new(producer) || producer.is_expired(oldest))
    }

    fn evict(&mut self) {
        let idle = self.known.iter().filter(|(_, producer)| producer.is_idle());
        let mut oldest: Vec<(Option<Offset>, i64)> =
            idle.map(|(id, producer)| (producer.last_offset(), *id)).collect();
        oldest.sort_unstable();
        for (_, id) in oldest.into_iter().take(EVICTED_AT_ONCE) {
            self.known.remove(&id);
        }
    }
}
