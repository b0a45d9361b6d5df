//! Where a former primary's log is cut, and which of its records must be saved first.

use ottla_proto::Offset;
use std::ops::Range;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Divergence {
    /// The logs are equal below this offset.
    pub(crate) cut: Offset,
    /// The local records from this offset on may be the only copy.
    pub(crate) own_from: Offset,
}

/// An offset at which the logs differ.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Difference {
    pub(crate) offset: Offset,
    pub(crate) batch_start: Offset,
    pub(crate) has_local_record: bool,
}

impl Divergence {
    /// Adds the next difference. Returns whether later ones can still matter.
    pub(crate) fn add(&mut self, difference: Difference, is_compacted: bool) -> bool {
        self.cut = self.cut.min(difference.batch_start);
        // Before a common record, compaction explains what the source lacks.
        if difference.has_local_record && !is_compacted {
            self.own_from = self.own_from.min(difference.offset);
        }
        !is_compacted && difference.offset < self.own_from
    }
}

#[derive(Clone, Debug)]
pub(crate) struct Evidence {
    /// The stable offsets of the local log.
    pub(crate) local: Range<Offset>,
    pub(crate) source_start: Offset,
    /// The source has copied nothing from this offset on.
    pub(crate) promoted: Offset,
    /// Whether the feature level allows a rewind.
    pub(crate) can_rewind: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Action {
    Keep,
    Stop,
    /// Save the records from this offset on, and then cut the log.
    SaveAndRewind(Offset),
}

impl Evidence {
    /// The offsets at which both logs can have the same record.
    pub(crate) fn shared(&self) -> Range<Offset> {
        self.local.start.max(self.source_start).min(self.promoted)..self.promoted
    }

    /// Returns the offset up to which the log stays, and what happens to the rest.
    pub(crate) fn decide(
        &self,
        Divergence { mut cut, mut own_from }: Divergence,
    ) -> (Offset, Action) {
        // Without a common record, nothing shows that the source ever had those that it has deleted.
        if own_from <= self.shared().start && self.local.start < self.source_start {
            (cut, own_from) = (self.local.start, self.local.start);
        }
        let action = if cut >= self.local.end {
            Action::Keep
        } else if self.can_rewind {
            Action::SaveAndRewind(own_from.max(self.local.start))
        } else {
            Action::Stop
        };
        (cut, action)
    }
}

#[cfg(test)]
mod tests {
    use super::Action::*;
    use super::*;

    #[test]
    fn records_are_saved_unless_the_source_is_known_to_have_had_them() {
        let decide = |source_start, can_rewind, cut, own_from| {
            Evidence { local: 10..50, source_start, promoted: 50, can_rewind }
                .decide(Divergence { cut, own_from })
        };
        assert_eq!(decide(0, true, 50, 50), (50, Keep));
        assert_eq!(decide(0, true, 40, 42), (40, SaveAndRewind(42)));
        assert_eq!(decide(0, false, 40, 42), (40, Stop));
        assert_eq!(decide(20, true, 40, 21), (40, SaveAndRewind(21)));
        assert_eq!(decide(20, true, 40, 20), (10, SaveAndRewind(10)));
        assert_eq!(decide(10, true, 50, 10), (50, Keep));

        let add = |has_local_record, is_compacted| {
            let mut found = Divergence { cut: 50, own_from: 40 };
            let continues = found
                .add(Difference { offset: 32, batch_start: 30, has_local_record }, is_compacted);
            (found.cut, found.own_from, continues)
        };
        assert_eq!(add(true, false), (30, 32, false));
        assert_eq!(add(false, false), (30, 40, true));
        assert_eq!(add(true, true), (30, 40, false));
    }
}
