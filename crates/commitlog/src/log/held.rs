//! The records that work queues protect from retention and compaction.

use ottla_proto::Offset;
use std::ops::Range;

/// Records that are still needed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Held {
    /// The first of them.
    pub from: Offset,
    /// Segments whose newest record is older than this many milliseconds are not protected.
    pub longest_ms: u64,
    /// Ranges above `from` that are not needed. Sorted and disjoint.
    pub finished: Vec<Range<Offset>>,
}

impl Held {
    /// All records from an offset on.
    #[must_use]
    pub const fn new(from: Offset, longest_ms: u64) -> Self {
        Self { from, longest_ms, finished: Vec::new() }
    }

    /// All that either needs.
    #[must_use]
    pub fn and(&self, other: &Self) -> Self {
        let from = self.from.min(other.from);
        let unneeded =
            |held: &Self| std::iter::once(from..held.from).chain(held.finished.clone()).peekable();
        let (mut ours, mut theirs, mut finished) = (unneeded(self), unneeded(other), Vec::new());
        while let (Some(one), Some(two)) = (ours.peek(), theirs.peek()) {
            let both = one.start.max(two.start)..one.end.min(two.end);
            _ = if one.end < two.end { ours.next() } else { theirs.next() };
            finished.extend(Some(both).filter(|both| !both.is_empty()));
        }
        Self { from, longest_ms: self.longest_ms.max(other.longest_ms), finished }
    }

    /// How many of these offsets are needed.
    pub(super) fn count(&self, offsets: &Range<Offset>) -> u64 {
        let (start, end) = (offsets.start.max(self.from), offsets.end);
        let first = self.finished.partition_point(|range| range.end <= start);
        let overlapping = self.finished[first..].iter().take_while(|range| range.start < end);
        let overlap =
            |range: &Range<Offset>| range.end.min(end).saturating_sub(range.start.max(start));
        end.saturating_sub(start).saturating_sub(overlapping.map(overlap).sum())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    fn held() -> impl Strategy<Value = Held> {
        prop::collection::btree_set(0..40_u64, 1..10).prop_map(|offsets| {
            let offsets = Vec::from_iter(offsets);
            let finished = offsets[1..].chunks_exact(2).map(|pair| pair[0]..pair[1]).collect();
            Held { from: offsets[0], longest_ms: 0, finished }
        })
    }

    proptest! {
        #[test]
        fn a_union_needs_what_either_needs(one in held(), other in held()) {
            let (both, mut total) = (one.and(&other), 0);
            for offset in (0..45).map(|offset| offset..offset + 1) {
                prop_assert_eq!(both.count(&offset), one.count(&offset).max(other.count(&offset)));
                total += both.count(&offset);
            }
            prop_assert_eq!(both.count(&(0..45)), total);
        }
    }
}
