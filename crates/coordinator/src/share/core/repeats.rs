//! Ids of jobs, to know one that is sent again.

use super::Millis;
use ottla_proto::Offset;
use std::collections::{BTreeMap, HashMap};

/// Ids that are remembered: some 100 MB. Older ones are forgotten first.
const MOST: usize = 1_000_000;

/// Ids of the last jobs.
#[derive(Clone, Debug, Default)]
pub(super) struct Repeats {
    /// When the last job with an id was sent that counts.
    sent: HashMap<u128, Millis>,
    by_offset: BTreeMap<Offset, Seen>,
}

#[derive(Clone, Copy, Debug)]
struct Seen {
    id: u128,
    sent: Millis,
    /// When this coordinator read or loaded it.
    at: Millis,
}

impl Repeats {
    /// Whether another job with this id was sent within `window` before. If none was, this one is
    /// remembered.
    pub(super) fn is_repeated(
        &mut self,
        offset: Offset,
        (id, sent): (u128, Millis),
        window: Millis,
        now: Millis,
    ) -> bool {
        let before = self.sent.get(&id);
        if before.is_some_and(|before| sent.saturating_sub(*before) < window) {
            return true;
        }
        self.remember(offset, id, sent, now);
        false
    }

    pub(super) fn remember(&mut self, offset: Offset, id: u128, sent: Millis, now: Millis) {
        self.sent.insert(id, sent);
        self.by_offset.insert(offset, Seen { id, sent, at: now });
    }

    /// Forgets the ids that are old both by the log's time and by the clock: producers' timestamps
    /// need not be in order. Returns where they were.
    pub(super) fn forget(&mut self, sent_before: Millis, seen_before: Millis) -> Vec<Offset> {
        let mut gone = Vec::new();
        while let Some((&offset, seen)) = self.by_offset.first_key_value()
            && (seen.sent < sent_before && seen.at < seen_before || self.by_offset.len() > MOST)
        {
            self.release(offset);
            gone.push(offset);
        }
        gone
    }

    /// Frees the id of the job at this offset.
    pub(super) fn release(&mut self, offset: Offset) {
        if let Some(Seen { id, sent, .. }) = self.by_offset.remove(&offset)
            && self.sent.get(&id) == Some(&sent)
        {
            self.sent.remove(&id);
        }
    }

    pub(super) fn len(&self) -> usize {
        self.by_offset.len()
    }

    pub(super) fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.by_offset.keys().copied()
    }

    /// Those of these offsets.
    pub(super) fn within(
        &self,
        offsets: std::ops::Range<Offset>,
    ) -> impl Iterator<Item = (Offset, u128, Millis)> {
        self.by_offset.range(offsets).map(|(offset, seen)| (*offset, seen.id, seen.sent))
    }
}
