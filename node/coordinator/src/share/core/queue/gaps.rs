//! Gaps: offsets that a queue has passed because the bucket could not serve them. They stay unread,
//! and are retried while the jobs after them are delivered.

use super::Queue;
use crate::share::core::Millis;
use ottla_proto::Offset;
use ottla_proto::redrive::SPARE_OFFSETS;
use std::ops::Range;

/// Gaps are stored with every change of the queue's position. At the limit, it waits for the bucket.
pub(in crate::share::core) const MAX_GAPS: usize = 256;

/// A failure that is shorter than this reorders no jobs.
const PASS_AFTER_MS: Millis = 5_000;

impl Queue {
    pub fn gaps(&self) -> impl Iterator<Item = &Range<Offset>> {
        self.gaps.iter()
    }

    /// The parts of gaps within some offsets.
    pub(in crate::share::core) fn gaps_within(
        &self,
        offsets: Range<Offset>,
    ) -> impl Iterator<Item = Range<Offset>> {
        let clipped =
            self.gaps().map(move |gap| gap.start.max(offsets.start)..gap.end.min(offsets.end));
        clipped.filter(|gap| !gap.is_empty())
    }

    #[must_use]
    pub fn first_unread(&self) -> Offset {
        self.gaps.first().map_or(self.end, |gap| gap.start)
    }

    pub(in crate::share::core) fn is_unread(&self, offset: Offset) -> bool {
        (self.end..SPARE_OFFSETS).contains(&offset) || self.gaps.contains(&offset)
    }

    /// Whether records after a gap may be read. A gap can hide an earlier job of any key.
    #[must_use]
    pub fn may_pass_gaps(&self) -> bool {
        !self.options.is_ordered
    }

    fn may_add_gap(&self) -> bool {
        self.may_pass_gaps() && self.gaps.len() < MAX_GAPS
    }

    /// The records from [`Self::next`] to `until` are unreadable.
    pub fn read_failed(&mut self, until: Offset, now: Millis) {
        let since = *self.failing_since.get_or_insert(now);
        if now >= since + PASS_AFTER_MS && self.may_add_gap() && self.end < until {
            self.gaps.insert(self.end..until);
            (self.end, self.census) = (until, Default::default());
        }
    }

    /// The offsets to retry next. Retries move through the gaps, because any part may be readable.
    #[must_use]
    pub fn next_retry(&self) -> Option<Range<Offset>> {
        let later = match self.may_add_gap() {
            true => self.gaps_within(self.retry_from..Offset::MAX).next(),
            // A read from the start of a gap cannot split it.
            false => self
                .gaps()
                .find(|gap| self.may_pass_gaps() && gap.start >= self.retry_from)
                .cloned(),
        };
        later.or_else(|| self.gaps.first().cloned())
    }

    /// The records of a retry are unreadable up to `until`.
    pub fn retry_failed(&mut self, until: Offset) {
        self.retry_from = until;
    }

    /// Returns how many of the offsets were unread, and not cancelled.
    pub(super) fn mark_read(&mut self, offsets: Range<Offset>) -> u64 {
        if offsets.is_empty() {
            return 0;
        }
        let in_gaps: u64 = self.gaps_within(offsets.clone()).map(|gap| gap.end - gap.start).sum();
        let mut unread = in_gaps + offsets.end.saturating_sub(self.end);
        if in_gaps > 0 {
            self.gaps.remove(offsets.clone());
        }
        if self.end < offsets.end {
            (self.end, self.failing_since) = (offsets.end, None);
        }
        while let Some(&offset) = self.cancelled.range(offsets.clone()).next() {
            unread = unread.saturating_sub(self.take_cancelled(offset).into());
        }
        unread
    }
}
