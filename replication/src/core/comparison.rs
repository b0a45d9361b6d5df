//! Compares the records of two replicas, which may be compacted to different degrees.

use ottla_proto::Offset;
use ottla_proto::internal::v1::{HashRecordsResponse, RecordHash};
use std::collections::{BTreeMap, BTreeSet};

/// About 8 MB. Further differences are not tracked until compaction explains some of these.
const MAX_DIFFERENCES: usize = 100_000;

/// Both sides are added in the order of their offsets.
#[derive(Default)]
pub(crate) struct Comparison {
    /// For each key whose last record is not on both sides: the offset of its value on each side.
    unmatched: BTreeMap<u64, [Option<Offset>; 2]>,
    /// The first offset at which the sides have different records.
    conflict: Option<Offset>,
}

/// Returns the side that keeps a transaction open `now`, although it has all records with which the other
/// side had ended it `earlier`.
pub(crate) fn blocked_side(
    earlier: &[HashRecordsResponse; 2],
    now: &[HashRecordsResponse; 2],
) -> Option<usize> {
    (0..2).find(|&side| {
        let (own, other) = (&now[side], &earlier[1 - side]);
        own.high_watermark >= other.high_watermark
            && own.last_stable_offset < other.last_stable_offset
    })
}

impl Comparison {
    /// Adds all records of the same range of offsets.
    pub(crate) fn add(&mut self, sides: [&[RecordHash]; 2]) {
        let mut pairs = BTreeMap::<Offset, [Option<&RecordHash>; 2]>::new();
        for (side, records) in sides.into_iter().enumerate() {
            records.iter().for_each(|it| pairs.entry(it.offset).or_default()[side] = Some(it));
        }
        for (offset, pair) in pairs {
            match pair {
                [Some(one), Some(other)] if one != other => _ = self.conflict.get_or_insert(offset),
                [Some(both), Some(_)] => _ = both.key.map(|key| self.unmatched.remove(&key)),
                [Some(record), None] => self.add_unmatched(0, record),
                [None, Some(record)] => self.add_unmatched(1, record),
                [None, None] => {}
            }
        }
    }

    fn add_unmatched(&mut self, side: usize, record: &RecordHash) {
        let Some(key) = record.key else { return };
        let mut values = self.unmatched.remove(&key).unwrap_or_default();
        values[side] = record.value.map(|_| record.offset);
        if values != [None; 2] && self.unmatched.len() < MAX_DIFFERENCES {
            self.unmatched.insert(key, values);
        }
    }

    /// Returns the offsets of records that only one side serves, with that side. Keys count only if
    /// both logs were added up to their ends.
    pub(crate) fn differences(&self, is_complete: bool) -> BTreeSet<(Offset, usize)> {
        let keys = self.unmatched.values().filter(|_| is_complete);
        let values = keys.flat_map(|sides| (0..2).filter_map(|side| Some((sides[side]?, side))));
        values.chain(self.conflict.map(|offset| (offset, 0))).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lagging_replica_is_not_blocked() {
        let at = |last_stable_offset, high_watermark| HashRecordsResponse {
            last_stable_offset,
            high_watermark,
            ..Default::default()
        };
        let earlier = [at(5, 8), at(9, 9)];
        assert_eq!(blocked_side(&earlier, &earlier), None);
        assert_eq!(blocked_side(&earlier, &[at(9, 12), at(13, 13)]), None);
        assert_eq!(blocked_side(&earlier, &[at(5, 9), at(9, 9)]), Some(0));
    }

    /// Each character is an offset: a value of that key, its tombstone in upper case, or `.` for none.
    fn differences(one: &str, other: &str) -> Vec<(Offset, usize)> {
        let [one, other] = [one, other].map(|log| {
            let records = (0..).zip(log.bytes()).filter(|(_, it)| *it != b'.');
            Vec::from_iter(records.map(|(offset, it)| RecordHash {
                offset,
                key: Some(it.to_ascii_lowercase().into()),
                value: it.is_ascii_lowercase().then_some(0),
            }))
        });
        let mut comparison = Comparison::default();
        comparison.add([&one, &other]);
        Vec::from_iter(comparison.differences(true))
    }

    #[test]
    fn compaction_is_no_difference_but_a_revived_key_is() {
        assert_eq!(differences("abaB", "..aB"), []);
        assert_eq!(differences("abaB", "..a."), []);
        assert_eq!(differences("aba.", "..a."), [(1, 0)]);
        assert_eq!(differences("..aB", "aba."), [(1, 1)]);
        assert_eq!(differences("ab", "ac"), [(1, 0)]);
    }
}
