//! Tells whether two images belong to one history, however far apart their offsets are.

use super::Image;
use crate::records::HistoryExtended;
use imbl::OrdMap;
use ottla_proto::MetadataOffset;
use serde::{Deserialize, Serialize};

/// An image from before this many controller changes cannot be checked, and is replaced by a snapshot.
const MAX_ENTRIES: usize = 4096;

/// Limits a [`RecentHistory`] to 4 KB.
const RECENT_ENTRIES: usize = 256;

/// The id of each controller, by the offset after which it wrote.
pub type History = OrdMap<MetadataOffset, u64>;

/// Identifies an image.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Position {
    pub(crate) offset: MetadataOffset,
    /// Of the controller that wrote its last record. `None` below feature level 7.
    pub(crate) id: Option<u64>,
}

/// What another node needs to compare its image with this one.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(crate) struct RecentHistory {
    position: Position,
    /// Newest first.
    entries: Vec<(MetadataOffset, u64)>,
}

impl Position {
    /// `writer` is the id of the controller that wrote the same offset in another image.
    fn differs_from(self, writer: Option<u64>) -> bool {
        self.id.zip(writer).is_some_and(|(own, other)| own != other)
    }
}

impl Image {
    pub(crate) fn position(&self) -> Position {
        Position { offset: self.offset, id: self.history.get_max().map(|(_, id)| *id) }
    }

    pub(crate) fn recent_history(&self) -> RecentHistory {
        let entries = self.history.iter().rev().take(RECENT_ENTRIES).map(|(from, id)| (*from, *id));
        RecentHistory { position: self.position(), entries: entries.collect() }
    }

    /// Whether this image has reached the offset of another by different records.
    pub(crate) fn contradicts(&self, other: Position) -> bool {
        let writer = self.history.range(..other.offset).next_back().map(|(_, id)| *id);
        other.offset <= self.offset && other.differs_from(writer)
    }

    /// Whether neither image can result from the other.
    pub(crate) fn diverges_from(&self, other: &RecentHistory) -> bool {
        let writer = other.entries.iter().find(|(from, _)| *from < self.offset).map(|(_, id)| *id);
        self.contradicts(other.position)
            || (self.offset <= other.position.offset && self.position().differs_from(writer))
    }

    pub(super) fn replay_history(&mut self, record: HistoryExtended) {
        self.history.insert(record.from, record.id);
        if self.history.len() > MAX_ENTRIES {
            self.history = self.history.without_min().1;
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn image(offset: u64, entries: &[(u64, u64)]) -> Image {
        let history = entries.iter().map(|(from, id)| (MetadataOffset(*from), *id)).collect();
        Image { offset: MetadataOffset(offset), history, ..Image::default() }
    }

    #[test]
    fn only_a_fork_diverges() {
        let newest = image(30, &[(0, 1), (10, 2), (20, 3)]);
        for (other, diverges) in [
            (image(10, &[(0, 1)]), false),
            (image(11, &[(0, 1)]), true),
            (image(15, &[(0, 1), (10, 2)]), false),
            (image(15, &[(0, 1), (10, 7)]), true),
            (image(30, &[(0, 1), (10, 2), (20, 7)]), true),
            // Before the upgrade, and after an offline recovery.
            (image(5, &[]), false),
            (image(1_005, &[(1_000, 9)]), false),
        ] {
            assert_eq!(newest.diverges_from(&other.recent_history()), diverges, "{other:?}");
            assert_eq!(other.diverges_from(&newest.recent_history()), diverges, "{other:?}");
        }
    }
}
