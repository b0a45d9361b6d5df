//! Ids of jobs, to know one that is sent again.

use super::Millis;
use super::dense::DenseMap;
use itertools::Itertools as _;
use ottla_proto::Offset;
use std::collections::BTreeMap;

/// Ids that are remembered: some 100 MB. Older ones are forgotten first.
const MOST: usize = 1_000_000;

/// Ids of the last jobs.
#[derive(Clone, Debug, Default)]
pub(super) struct Repeats {
    /// When each job that counts was sent.
    sent: BTreeMap<(u128, Offset), Millis>,
    by_offset: BTreeMap<Offset, Seen>,
    /// The ids of open jobs that are outside the window, and when they were sent. A longer window
    /// applies to them.
    retired: DenseMap<Offset, ([u8; 16], Millis)>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    id: u128,
    sent: Millis,
    /// When this coordinator read or loaded it.
    at: Millis,
}

impl Repeats {
    /// Whether another job with this id was sent within `window`. If none was, this one is
    /// remembered.
    pub(super) fn is_repeated(
        &mut self,
        offset: Offset,
        (id, sent): (u128, Millis),
        window: Millis,
        now: Millis,
    ) -> bool {
        let earlier = self.sent.range((id, 0)..=(id, offset)).next_back();
        // A job in a gap is read after later ones.
        let later = self.sent.range((id, offset)..=(id, Offset::MAX)).next();
        if earlier.is_some_and(|(_, time)| sent.saturating_sub(*time) < window)
            || later.is_some_and(|(_, time)| time.abs_diff(sent) < window)
        {
            return true;
        }
        self.remember(offset, id, sent, now);
        false
    }

    pub(super) fn remember(&mut self, offset: Offset, id: u128, sent: Millis, now: Millis) {
        self.sent.insert((id, offset), sent);
        self.by_offset.insert(offset, Seen { id, sent, at: now });
    }

    /// Forgets the ids that are old both by the log's time and by the clock: producers' timestamps
    /// need not be in order. Returns them.
    pub(super) fn forget(
        &mut self,
        sent_before: Millis,
        seen_before: Millis,
    ) -> Vec<(Offset, u128, Millis)> {
        let mut gone = Vec::new();
        while let Some((&offset, seen)) = self.by_offset.first_key_value()
            && (seen.sent < sent_before && seen.at < seen_before || self.by_offset.len() > MOST)
        {
            gone.push((offset, seen.id, seen.sent));
            self.release(offset);
        }
        gone
    }

    pub(super) fn retire(&mut self, offset: Offset, (id, sent): (u128, Millis)) {
        self.retired.insert(offset, (id.to_be_bytes(), sent));
    }

    /// The job at this offset is no longer open.
    pub(super) fn close(&mut self, offset: Offset) {
        self.retired.remove(offset);
    }

    /// Frees the id of the job at this offset.
    pub(super) fn release(&mut self, offset: Offset) {
        if let Some(Seen { id, .. }) = self.by_offset.remove(&offset) {
            self.sent.remove(&(id, offset));
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_offset.len()
    }

    pub(super) fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.by_offset.keys().copied()
    }

    /// The ids at these offsets, in ascending order.
    pub(super) fn within(
        &self,
        offsets: std::ops::Range<Offset>,
    ) -> impl Iterator<Item = (Offset, u128, Millis)> {
        let retired = self.retired.range(offsets.clone());
        let retired = retired.map(|(offset, (id, sent))| (offset, u128::from_be_bytes(id), sent));
        self.by_offset
            .range(offsets)
            .map(|(offset, seen)| (*offset, seen.id, seen.sent))
            .merge(retired)
    }
}
