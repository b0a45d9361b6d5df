//! Jobs that wait for an earlier one with the same key.

use super::KeyHash;
use ottla_proto::Offset;
use std::collections::{BTreeSet, HashMap};

/// The open jobs of each key. The first of them may be worked on.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(super) struct Order(HashMap<KeyHash, BTreeSet<Offset>>);

impl Order {
    /// Adds a job, if it is not here. False: it waits for an earlier one.
    pub(super) fn enter(&mut self, key: Option<KeyHash>, offset: Offset) -> bool {
        let Some(key) = key else { return true };
        let open = self.0.entry(key).or_default();
        open.insert(offset);
        open.first() == Some(&offset)
    }

    /// Removes a job that is done. Returns the one that need not wait any more.
    pub(super) fn leave(&mut self, key: Option<KeyHash>, offset: Offset) -> Option<Offset> {
        let key = key?;
        let open = self.0.get_mut(&key)?;
        let was_first = open.first() == Some(&offset);
        open.remove(&offset);
        let next = open.first().copied();
        if next.is_none() {
            self.0.remove(&key);
        }
        next.filter(|_| was_first)
    }
}
