//! What compaction keeps of a batch. Pure: no file is read or written here.
//!
//! - An older record of a key goes.
//! - A tombstone's batch gets a delete horizon (`delete.retention.ms` from now) when it is
//!   first clean. The first compaction after the horizon removes the tombstone. The records
//!   that it deletes went before it.
//! - A record of an aborted transaction goes, and supersedes nothing.
//! - A transaction's marker stays while any record of the transaction does, then as a
//!   tombstone. Its producer's last batch stays.
//! - A record without a key stays.
//! - A batch of which all stays keeps its bytes; one of which some stays keeps base and last
//!   offset, epoch, producer, codec and kind. One of which nothing stays becomes part of a
//!   placeholder.
//!
//! The rules are those of Kafka's `LogCleaner` (KIP-534, KAFKA-14055), except for placeholders
//! and for records without a key, which Kafka removes. A batch that would grow past a size limit
//! with the horizon, or as re-encoded, stays as it is. Unlike in Kafka, no horizon passes while a
//! replica is out of sync: it would miss the tombstone, and revive the key if it became the leader.

use super::keymap::Cleaner;
use crate::format::{BatchHeader, Record};
use crate::log::Held;
use crate::log::compact::superseded::Superseded;
use crate::producers::AbortedTxn;
use ottla_proto::Offset;
use std::collections::{BTreeMap, HashMap, HashSet};

/// What stays of a batch.
#[derive(Debug, PartialEq, Eq)]
pub(super) enum Fate {
    /// The unchanged batch.
    Whole,
    /// These records. The second field is a new delete horizon; without one, the old one
    /// stays.
    Some(Vec<Record>, Option<i64>),
    /// Only the offsets.
    Nothing,
}

/// What the first pass found out about keys.
pub(super) enum Keys<'a> {
    /// The latest offset of each key.
    Latest(&'a Cleaner),
    /// The records that are superseded.
    Superseded(Superseded),
    /// Keys do not matter: only held records stay.
    Ignored(&'a Held),
}

impl Keys<'_> {
    /// Whether a later record has the same key.
    fn supersede(&self, key: &[u8], offset: Offset) -> bool {
        match self {
            Self::Latest(keys) => keys.latest(keys.hash(key)).is_some_and(|latest| latest > offset),
            Self::Superseded(records) => records.contains(offset),
            Self::Ignored(_) => false,
        }
    }
}

/// The input to one compaction's decisions.
pub(super) struct Rules<'a> {
    pub(super) now_ms: i64,
    pub(super) delete_retention_ms: u64,
    pub(super) keeps_tombstones: bool,
    /// The offset after the last batch from which an expired tombstone or marker was removed.
    pub(super) purged_to: Offset,
    /// Log start offset: nothing below can be read.
    pub(super) start: Offset,
    /// The keys from the first dirty offset up to here are known. Records from here on stay.
    pub(super) clean_to: Offset,
    pub(super) keys: Keys<'a>,
    pub(super) producers: LastBatches,
    pub(super) transactions: Transactions,
}

/// Where each idempotent producer's last batch of records ends. The producer's state may have
/// to be rebuilt from that batch and the markers after it.
#[derive(Debug, Default)]
pub(super) struct LastBatches(pub(super) BTreeMap<i64, Option<Offset>>);

impl LastBatches {
    pub(super) fn contain(&self, header: &BatchHeader) -> bool {
        let Some(last) = header.producer().and_then(|it| self.0.get(&it.id)) else {
            return false;
        };
        match header.is_control() {
            true => last.is_none_or(|last| header.last_offset() > last),
            false => *last == Some(header.last_offset()),
        }
    }
}

/// The transactions met so far, from the log start on.
#[derive(Debug, Default)]
pub(super) struct Transactions {
    /// Aborted transactions, by producer.
    aborted: HashMap<i64, Vec<AbortedTxn>>,
    /// Producers with records that stay since their last marker.
    with_data: HashSet<i64>,
    /// Batches were skipped, so any marker may belong to records that stay.
    pub(super) has_gap: bool,
}

impl Transactions {
    pub(super) fn new(aborted: Vec<AbortedTxn>) -> Self {
        let mut this = Self::default();
        for txn in aborted {
            this.aborted.entry(txn.producer_id).or_default().push(txn);
        }
        this
    }

    /// The transaction that a marker with this `header` aborts.
    pub(super) fn aborted_by(&self, header: &BatchHeader) -> Option<AbortedTxn> {
        let all = self.aborted.get(&header.producer_id).filter(|_| header.is_control())?;
        all.iter().find(|txn| txn.last_offset == header.last_offset()).copied()
    }

    /// Whether `header` belongs to the data of an aborted transaction.
    pub(super) fn aborts(&self, header: &BatchHeader) -> bool {
        !header.is_control()
            && self
                .aborted
                .get(&header.producer_id)
                .is_some_and(|all| all.iter().any(|txn| txn.contains(header)))
    }
}

impl Rules<'_> {
    /// What stays of a batch with records. Batches must be passed in order, from the log start
    /// on. `records` is called only if the records matter.
    pub(super) fn judge<E>(
        &mut self,
        header: &BatchHeader,
        records: impl FnOnce() -> Result<Vec<Record>, E>,
    ) -> Result<Fate, E> {
        // A placeholder cannot carry a marker's state, since a marker has no sequence.
        let ends_producer = header.is_control() && self.producers.contain(header);
        let fate = if header.last_offset() < self.start && !ends_producer {
            Fate::Nothing
        } else if header.is_control() {
            self.judge_marker(header, records)?
        } else if header.base_offset >= self.clean_to {
            Fate::Whole
        } else if header.last_offset() < self.clean_to && self.transactions.aborts(header) {
            Fate::Nothing
        } else if let Keys::Ignored(held) = self.keys {
            judge_held(held, header, records)?
        } else {
            self.judge_data(header, records()?)
        };
        if fate != Fate::Whole && self.passed(header) {
            self.purged_to = header.next_offset();
        }
        if header.is_transactional() && !header.is_control() && fate != Fate::Nothing {
            self.transactions.with_data.insert(header.producer_id);
        }
        Ok(fate)
    }

    fn judge_data(&self, header: &BatchHeader, mut records: Vec<Record>) -> Fate {
        let before = records.len();
        let dead = self.passed(header);
        records.retain(|record| self.keeps(record, dead));
        let horizon =
            (self.may_stamp(header) && records.iter().any(is_tombstone)).then(|| self.horizon());
        match records.len() {
            0 => Fate::Nothing,
            left if left == before && horizon.is_none() => Fate::Whole,
            _ => Fate::Some(records, horizon),
        }
    }

    /// Whether a record of a data batch stays. `dead`: the batch's delete horizon has passed.
    fn keeps(&self, record: &Record, dead: bool) -> bool {
        if record.offset >= self.clean_to {
            return true;
        }
        let Some(key) = &record.key else {
            // A compacted log accepts none, but there may be some from before it was
            // compacted. They supersede nothing and are superseded by nothing.
            return record.offset >= self.start;
        };
        let is_latest = !self.keys.supersede(key, record.offset);
        record.offset >= self.start && is_latest && !(dead && is_tombstone(record))
    }

    /// A marker goes when its transaction has had no records for the length of the horizon, so
    /// that readers never meet records of unknown outcome. It stays while it is its producer's
    /// last batch.
    fn judge_marker<E>(
        &mut self,
        header: &BatchHeader,
        records: impl FnOnce() -> Result<Vec<Record>, E>,
    ) -> Result<Fate, E> {
        let has_data =
            self.transactions.with_data.remove(&header.producer_id) || self.transactions.has_gap;
        if has_data || header.last_offset() >= self.clean_to || self.producers.contain(header) {
            return Ok(Fate::Whole);
        }
        if self.passed(header) {
            return Ok(Fate::Nothing);
        }
        Ok(match self.may_stamp(header) {
            true => Fate::Some(records()?, Some(self.horizon())),
            false => Fate::Whole,
        })
    }

    fn passed(&self, header: &BatchHeader) -> bool {
        !self.keeps_tombstones
            && header.delete_horizon_ms().is_some_and(|horizon| self.now_ms >= horizon)
    }

    /// Only for a batch that is clean as a whole: before that, records that a tombstone
    /// deletes may still be read.
    fn may_stamp(&self, header: &BatchHeader) -> bool {
        self.now_ms != crate::UNKNOWN_TIME
            && header.delete_horizon_ms().is_none()
            && header.last_offset() < self.clean_to
    }

    fn horizon(&self) -> i64 {
        self.now_ms.saturating_add_unsigned(self.delete_retention_ms)
    }
}

fn judge_held<E>(
    held: &Held,
    header: &BatchHeader,
    records: impl FnOnce() -> Result<Vec<Record>, E>,
) -> Result<Fate, E> {
    let offsets = header.base_offset..header.next_offset();
    Ok(match held.count(&offsets) {
        0 => Fate::Nothing,
        all if all == offsets.end - offsets.start => Fate::Whole,
        _ => {
            let mut records = records()?;
            records.retain(|record| held.count(&(record.offset..record.offset + 1)) > 0);
            match records.len() {
                0 => Fate::Nothing,
                left if left == header.record_count as usize => Fate::Whole,
                _ => Fate::Some(records, None),
            }
        }
    })
}

fn is_tombstone(record: &Record) -> bool {
    record.key.is_some() && record.value.is_none()
}
