//! Jobs that wait for an earlier one with the same key.

use super::KeyHash;
use super::dense::DenseSet;
use ottla_proto::Offset;

/// The open jobs of each key. The first of them may be worked on.
#[derive(Clone, Debug, Default, PartialEq)]
pub(super) struct Order(DenseSet<(KeyHash, Offset)>);

impl Order {
    /// Adds a job, if it is not here. False: it waits for an earlier one.
    pub(super) fn enter(&mut self, key: Option<KeyHash>, offset: Offset) -> bool {
        let Some(key) = key else { return true };
        self.0.insert((key, offset), ());
        self.first(key) == Some(offset)
    }

    /// Removes a job that is done. Returns the one that need not wait any more.
    pub(super) fn leave(&mut self, key: Option<KeyHash>, offset: Offset) -> Option<Offset> {
        self.0.remove((key?, offset))?;
        self.first(key?).filter(|next| *next > offset)
    }

    fn first(&self, key: KeyHash) -> Option<Offset> {
        self.0.range((key, 0)..(key, Offset::MAX)).next().map(|((_, offset), ())| offset)
    }
}
