//! Takes in the jobs that are read from the log.

use super::{Open, Queue, State};
use crate::share::core::kept::block_of;
use crate::share::core::timing::Time;
use crate::share::core::{Death, KeyHash, Millis, Timing};
use ottla_proto::Offset;
use std::ops::Range;

/// While a queue has gaps, it keeps up to this many ids beyond their window: a gap may have repeats.
const IDS_FOR_GAPS: usize = 10_000;

/// A record that is to be worked on.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Job {
    /// Where it is in the log.
    pub offset: Offset,
    pub key: Option<KeyHash>,
    /// Not before this time.
    pub due: Option<Millis>,
    pub timing: Timing,
    /// Hash of the id that its sender gave it, and when it was sent.
    pub id: Option<(u128, Millis)>,
    /// Set if a header is malformed.
    pub invalid: Option<Death>,
}

impl Queue {
    /// Whether more jobs are to be read: not for a few at a time.
    #[must_use]
    pub fn wants_more(&self) -> bool {
        self.fresh.len() <= self.options.max_waiting / 2
            && self.behind < self.options.max_behind
            && self.open.len() < self.options.max_open
    }

    /// The jobs and ids in memory.
    #[must_use]
    pub fn tracked(&self) -> usize {
        // Only a read frees these, so they must not prevent it.
        let for_gaps = if self.gaps.is_empty() { 0 } else { IDS_FOR_GAPS };
        self.open.len() + self.repeats.len().saturating_sub(for_gaps) + self.cancelled.len()
    }

    /// Takes jobs in that were read from the log, up to `end`. Offsets without one, such as those of
    /// aborted transactions, are done.
    pub fn read(&mut self, jobs: impl IntoIterator<Item = Job>, end: Offset, now: Millis) {
        self.admit(jobs, self.end..end, now);
    }

    /// Takes in the jobs of a successful [retry](Self::next_retry).
    pub fn read_gap(
        &mut self,
        jobs: impl IntoIterator<Item = Job>,
        offsets: Range<Offset>,
        now: Millis,
    ) {
        self.retry_from = offsets.end;
        self.admit(jobs, offsets.start..offsets.end.min(self.end), now);
        if self.options.is_ordered {
            self.reorder();
        }
    }

    fn admit(&mut self, jobs: impl IntoIterator<Item = Job>, offsets: Range<Offset>, now: Millis) {
        let mut log_time = 0;
        for Job { offset, key, due, timing, id, invalid } in jobs {
            log_time = id.map_or(log_time, |(_, sent)| sent.min(now));
            // A partly stored write can leave open jobs beyond the stored end.
            let is_known = !self.is_unread(offset) || self.open.get(offset).is_some();
            if !offsets.contains(&offset) || is_known || self.take_cancelled(offset) {
                continue;
            }
            if offset >= self.end {
                self.census.remove(offset);
            }
            let invalid = invalid
                .or(timing.has_invalid_priority(&self.options).then_some(Death::InvalidPriority));
            let state = match (invalid, due) {
                (Some(death), _) => State::dead(death),
                _ if self.is_repeated(offset, id, now) => continue,
                (None, Some(due)) if due > now => State::Later(Time::new(due)),
                (None, _) => State::Ready,
            };
            self.insert(offset, Open { deliveries: 0, is_suspect: false, key, timing, state });
        }
        self.mark_read(offsets);
        if self.end >= self.census.until {
            self.census = Default::default();
        }
        self.forget_ids(log_time, now);
    }

    /// Forgets the ids that cannot match a job sent at `log_time`. That is the current time only at
    /// the end of the log: a repeat may wait there for longer than the window.
    pub fn forget_ids(&mut self, log_time: Millis, now: Millis) {
        if !self.gaps.is_empty() && self.repeats.len() < IDS_FOR_GAPS {
            return;
        }
        let window = self.options.repeats_ms.into();
        let forgotten =
            self.repeats.forget(log_time.saturating_sub(window), now.saturating_sub(window));
        for (offset, id, sent) in forgotten {
            match self.open.get(offset) {
                Some(_) => self.repeats.retire(offset, (id, sent)),
                None => _ = self.changed.insert(block_of(offset)),
            }
        }
    }

    /// Counts records that are not jobs of this queue.
    pub fn count_skipped(&mut self, skipped: u64, unparsable: u64, redriven_for_others: u64) {
        self.totals.skipped += skipped;
        self.totals.unparsable += unparsable;
        self.totals.redriven_for_others += redriven_for_others;
    }

    /// Counts a job as a duplicate, or else remembers its id.
    pub(super) fn is_repeated(
        &mut self,
        offset: Offset,
        id: Option<(u128, Millis)>,
        now: Millis,
    ) -> bool {
        let Some(id) = id else { return false };
        if self.options.repeats_ms == 0 {
            self.repeats.retire(offset, id);
            return false;
        }
        let is_repeated = self.repeats.is_repeated(offset, id, self.options.repeats_ms.into(), now);
        self.totals.duplicates += u64::from(is_repeated);
        is_repeated
    }
}
