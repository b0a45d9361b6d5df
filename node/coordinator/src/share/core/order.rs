//! Jobs that wait for an earlier one with the same key.

use super::KeyHash;
use super::dense::DenseSet;
use ottla_proto::Offset;
use ottla_proto::redrive::SPARE_OFFSETS;
use std::collections::BTreeMap;

/// The open jobs of each key. The first of them may be worked on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Order {
    /// The bit of spare offsets is inverted, so that redriven jobs come first.
    jobs: DenseSet<(KeyHash, Offset)>,
    /// Jobs that stay first, even if one with a lower offset enters.
    pinned: BTreeMap<KeyHash, Offset>,
}

impl Order {
    /// Adds a job, if it is not here. False: it waits for an earlier one.
    pub(super) fn enter(&mut self, key: Option<KeyHash>, offset: Offset) -> bool {
        let Some(key) = key else { return true };
        self.jobs.insert((key, offset ^ SPARE_OFFSETS), ());
        self.first(key) == Some(offset)
    }

    /// Removes a job that is done. Returns the one that need not wait any more.
    pub(super) fn leave(&mut self, key: Option<KeyHash>, offset: Offset) -> Option<Offset> {
        let key = key?;
        self.jobs.remove((key, offset ^ SPARE_OFFSETS))?;
        if self.pinned.get(&key) == Some(&offset) {
            self.pinned.remove(&key);
        }
        self.first(key)
    }

    pub(super) fn pin(&mut self, key: KeyHash, offset: Offset) {
        self.pinned.insert(key, offset);
    }

    /// The state from which entering all jobs again reproduces this order.
    pub(super) fn only_pins(&self) -> Self {
        Self { pinned: self.pinned.clone(), ..Self::default() }
    }

    pub(super) fn first(&self, key: KeyHash) -> Option<Offset> {
        let lowest =
            || Some(self.jobs.range((key, 0)..(key, Offset::MAX)).next()?.0.1 ^ SPARE_OFFSETS);
        self.pinned.get(&key).copied().or_else(lowest)
    }
}
