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
    by_offset: BTreeMap<Offset, (u128, Millis)>,
}

impl Repeats {
    /// Whether another job with this id was sent within `window` before. If none was, this one is
    /// remembered.
    pub(super) fn is_repeated(
        &mut self,
        offset: Offset,
        id: u128,
        sent: Millis,
        window: Millis,
    ) -> bool {
        let before = self.sent.get(&id);
        if before.is_some_and(|before| sent.saturating_sub(*before) < window) {
            return true;
        }
        self.remember(offset, id, sent);
        false
    }

    pub(super) fn remember(&mut self, offset: Offset, id: u128, sent: Millis) {
        self.sent.insert(id, sent);
        self.by_offset.insert(offset, (id, sent));
    }

    /// Forgets ids that say nothing any more about a job that is sent now. Returns where they were.
    pub(super) fn forget(&mut self, sent_before: Millis) -> Vec<Offset> {
        let mut gone = Vec::new();
        while let Some((offset, (id, sent))) = self.by_offset.first_key_value()
            && (*sent < sent_before || self.by_offset.len() > MOST)
        {
            let (offset, id, sent) = (*offset, *id, *sent);
            self.by_offset.remove(&offset);
            if self.sent.get(&id) == Some(&sent) {
                self.sent.remove(&id);
            }
            gone.push(offset);
        }
        gone
    }

    pub(super) fn offsets(&self) -> impl Iterator<Item = Offset> {
        self.by_offset.keys().copied()
    }

    /// Those of these offsets.
    pub(super) fn within(
        &self,
        offsets: std::ops::Range<Offset>,
    ) -> impl Iterator<Item = (Offset, u128, Millis)> {
        self.by_offset.range(offsets).map(|(offset, (id, sent))| (*offset, *id, *sent))
    }
}
