//! Counts the jobs that a queue has not read yet, so that delayed jobs and records that match no
//! binding do not look like a backlog. Nothing of it is stored.

use super::{Job, Queue};
use crate::share::core::Millis;
use crate::share::core::dense::DenseMap;
use ottla_proto::{Offset, v1};
use std::ops::Range;

/// Counting reads the records, so it stops this far ahead of the queue.
const MAX_JOBS: u64 = 1_000_000;
const MAX_BYTES: u64 = 1 << 30;

#[derive(Clone, Debug, Default)]
pub(super) struct Census {
    /// The counts cover the offsets from the queue's position up to this one.
    pub(super) until: Offset,
    jobs: u64,
    /// An estimate.
    bytes: u64,
    /// When each delayed job is due.
    delayed: DenseMap<Offset, Millis>,
    first_ready: Option<Offset>,
}

impl Census {
    pub(super) fn cancel(&mut self, offset: Offset) {
        match self.delayed.get(offset) {
            // It is unknown whether the record was counted as a job.
            None if offset < self.until => *self = Self::default(),
            _ => self.remove(offset),
        }
    }

    /// The queue has read a job.
    pub(super) fn remove(&mut self, offset: Offset) {
        if offset < self.until && self.jobs > 0 {
            self.bytes -= self.bytes / self.jobs;
            self.jobs -= 1;
            self.delayed.remove(offset);
            self.first_ready.take_if(|first| *first <= offset);
        }
    }
}

impl Queue {
    fn counted_until(&self) -> Offset {
        self.census.until.max(self.end)
    }

    /// The counted jobs that take memory.
    #[must_use]
    pub fn counted_delayed(&self) -> usize {
        self.census.delayed.len()
    }

    /// Where counting continues, unless it has reached its limit.
    #[must_use]
    pub fn next_to_count(&self) -> Option<Offset> {
        (self.census.jobs < MAX_JOBS && self.census.bytes < MAX_BYTES).then(|| self.counted_until())
    }

    /// Counts the jobs at these offsets, each with the size of its record.
    pub fn count(
        &mut self,
        jobs: impl IntoIterator<Item = (Job, usize)>,
        offsets: Range<Offset>,
        now: Millis,
    ) {
        let (from, census) = (self.counted_until(), &mut self.census);
        if !offsets.contains(&from) {
            return;
        }
        for (Job { offset, due, .. }, bytes) in jobs {
            if offset >= from && !self.cancelled.contains(&offset) {
                census.jobs += 1;
                census.bytes += bytes as u64;
                match due.filter(|due| *due > now) {
                    Some(due) => census.delayed.insert(offset, due),
                    None => _ = census.first_ready.get_or_insert(offset),
                }
            }
        }
        census.until = offsets.end;
    }

    /// The offsets and counts of the public API.
    #[must_use]
    pub fn describe(&self, now: Millis) -> v1::SharePartition {
        let [waiting, leased, later, dead] = self.counts().map(|count| count as u64);
        let delayed = self.census.delayed.iter().filter(|(_, due)| *due > now).count() as u64;
        let counted = self.cancelled.range(self.end..self.counted_until()).count();
        v1::SharePartition {
            start: self.start(),
            next: self.end,
            counted_until: self.counted_until(),
            ready: waiting + self.census.jobs.saturating_sub(delayed),
            leased,
            later: later + delayed,
            dead,
            unread: self.gaps().map(|gap| gap.end - gap.start).sum(),
            first_ready: self.first_waiting().or(self.census.first_ready),
            cancelled: (self.cancelled.len() - counted) as u64,
            ..Default::default()
        }
    }
}
