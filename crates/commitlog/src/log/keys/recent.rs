//! Checks conditions in the order of the log.
//!
//! The index has only committed records, and lags. A leader covers the rest of its log with a table of
//! the keys that it has written recently. It may forget them at any time: an append that depends on
//! them is then retried once the index has caught up.

use crate::format::{KeyCondition, KeyHash, ValidBatch};
use crate::shared::Usage;
use crate::{KeySpace, ProducerRefusal, Shared};
use ottla_proto::{LeaderEpoch, Offset};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::ops::Range;

/// For all logs of a node.
const MAX_BYTES: usize = 16 * 1024 * 1024;

/// Including the tree's overhead.
const ENTRY_BYTES: usize = 48;

/// A hash table's large reallocations would fragment the heap.
type Versions = BTreeMap<KeyHash, Offset>;

/// The last record of every key in `offsets`.
pub(in crate::log) struct Recent {
    epoch: LeaderEpoch,
    offsets: Range<Offset>,
    versions: Versions,
    usage: Usage,
}

impl Recent {
    /// The first offset from which the table covers a log that ends at `end`.
    pub(super) fn horizon(table: Option<&Self>, epoch: LeaderEpoch, end: Offset) -> Offset {
        table
            .filter(|it| it.epoch == epoch && it.offsets.end == end)
            .map_or(end, |it| it.offsets.start)
    }

    /// The same for a caller that races with appends.
    pub(super) fn start_in(&self, epoch: LeaderEpoch) -> Option<Offset> {
        (self.epoch == epoch).then_some(self.offsets.start)
    }

    pub(super) fn is_large(&self) -> bool {
        self.usage.exceeds_share(MAX_BYTES / 2)
    }

    /// Returns whether it still covers any offset.
    pub(super) fn forget_below(&mut self, offset: Offset) -> bool {
        self.offsets.start = offset.clamp(self.offsets.start, self.offsets.end);
        self.versions.retain(|_, version| *version >= offset);
        self.usage.set(self.versions.len() * ENTRY_BYTES);
        !self.offsets.is_empty()
    }
}

/// Checks the batches of one append, each after those before it. The table changes only in `commit`,
/// because the append may still fail.
pub(in crate::log) struct KeyAdmission<'a> {
    recent: &'a Mutex<Option<Recent>>,
    space: Option<KeySpace>,
    epoch: LeaderEpoch,
    accepted: Versions,
    /// The end of the last accepted batch whose keys are unknown.
    unknown_to: Offset,
}

impl<'a> KeyAdmission<'a> {
    pub(in crate::log) fn new(
        recent: &'a Mutex<Option<Recent>>,
        space: Option<KeySpace>,
        epoch: LeaderEpoch,
    ) -> Self {
        Self { recent, space, epoch, accepted: Versions::default(), unknown_to: 0 }
    }

    /// `batch` has the offsets that it would get. `log_end` is the end before this append.
    #[inline]
    pub(in crate::log) fn check(
        &self,
        batch: &ValidBatch,
        log_end: Offset,
    ) -> Option<ProducerRefusal> {
        // The index was enabled while the batch was queued.
        if let Some(space) = self.space
            && batch.keys.as_ref().and_then(|it| it.partitions) != Some(space.partitions)
            && !(batch.is_mirrored() || batch.header().is_control())
        {
            return Some(ProducerRefusal::StaleKeys);
        }
        let (conditions, end) = (batch.conditions()?, batch.header().base_offset);
        if conditions.epoch != self.epoch {
            return Some(ProducerRefusal::StaleKeys);
        }
        if conditions.end.is_some_and(|expected| expected != end) {
            return Some(ProducerRefusal::EndConflict { end });
        }
        (0..).zip(&conditions.keys).find_map(|(index, key)| self.check_key(index, key, log_end))
    }

    fn check_key(
        &self,
        condition: u32,
        key: &KeyCondition,
        log_end: Offset,
    ) -> Option<ProducerRefusal> {
        let recent = self.recent.lock();
        let horizon = Recent::horizon(recent.as_ref(), self.epoch, log_end);
        if self.space.is_none() || key.indexed_to < horizon.max(self.unknown_to) {
            return Some(ProducerRefusal::StaleKeys);
        }
        let appended = || {
            recent
                .as_ref()?
                .versions
                .get(&key.hash)
                .filter(|it| (key.indexed_to..log_end).contains(it))
        };
        let version = self.accepted.get(&key.hash).or_else(appended).copied().or(key.indexed);
        (version != key.expected).then_some(ProducerRefusal::KeyConflict { condition, version })
    }

    #[inline]
    pub(in crate::log) fn accept(&mut self, batch: &ValidBatch) {
        let header = batch.header();
        match batch.keys.as_ref().and_then(|it| it.hashes.as_ref()) {
            Some(hashes) if self.accepted.len() + hashes.len() < MAX_BYTES / ENTRY_BYTES / 4 => {
                self.accepted.extend(
                    hashes
                        .iter()
                        .map(|(delta, hash)| (*hash, header.base_offset + u64::from(*delta))),
                );
            }
            _ => self.unknown_to = header.next_offset(),
        }
    }

    /// Records the accepted batches, which are now at `offsets`.
    #[inline]
    pub(in crate::log) fn commit(self, shared: &Shared, offsets: Range<Offset>) {
        if self.space.is_none() {
            return;
        }
        let mut table = self.recent.lock();
        table.take_if(|it| it.epoch != self.epoch || it.offsets.end != offsets.start);
        let recent = table.get_or_insert_with(|| Recent {
            epoch: self.epoch,
            offsets: offsets.clone(),
            versions: Versions::default(),
            usage: Usage::of(&shared.keys.recent),
        });
        recent.offsets = recent.offsets.start.max(self.unknown_to)..offsets.end;
        recent.versions.extend(self.accepted);
        recent.usage.set(recent.versions.len() * ENTRY_BYTES);
        table.take_if(|it| it.usage.exceeds_share(MAX_BYTES));
    }
}
