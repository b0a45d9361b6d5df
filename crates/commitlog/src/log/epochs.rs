//! The start offset of each leader epoch: Kafka's `leader-epoch-checkpoint`.
//!
//! A text file: the version, the number of entries, one `epoch start-offset` per line, and in
//! version 1 a checksum. Epochs and offsets strictly increase, so every entry but the last has records. Rules:
//! KIP-101, KIP-279, KAFKA-10706, KAFKA-16541.

use super::EPOCHS_FILE;
use crate::checkpoint::{self, CheckpointError};
use crate::vfs::Vfs;
use crate::{LogConfig, LogError};
use ottla_proto::{LeaderEpoch, Offset};
use std::path::Path;

/// Followers diverge in the last epochs. The scrubber checks the older ones.
const CHECKED_BOUNDARIES: usize = 2;

/// The entries in order.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Epochs(Vec<(LeaderEpoch, Offset)>);

impl Epochs {
    pub(crate) fn len(&self) -> usize {
        self.0.len()
    }

    pub(crate) fn last(&self) -> Option<LeaderEpoch> {
        self.0.last().map(|(epoch, _)| *epoch)
    }

    /// All epochs with their start offsets, in order.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (LeaderEpoch, Offset)> {
        self.0.iter().copied()
    }

    pub(crate) fn start_of(&self, epoch: LeaderEpoch) -> Option<Offset> {
        self.0.iter().find(|(known, _)| *known == epoch).map(|(_, start)| *start)
    }

    /// The epoch of the record at `offset`.
    pub(crate) fn epoch_of(&self, offset: Offset) -> Option<LeaderEpoch> {
        let after = self.0.partition_point(|(_, start)| *start <= offset);
        after.checked_sub(1).map(|index| self.0[index].0)
    }

    /// Notes that `epoch` starts at `start`, if it is above the last epoch. Removes entries from
    /// `start` on, which are false then. Returns whether anything changed.
    pub(crate) fn assign(&mut self, epoch: LeaderEpoch, start: Offset) -> bool {
        if self.last() >= Some(epoch) {
            return false;
        }
        self.0.retain(|(_, known)| *known < start);
        self.0.push((epoch, start));
        true
    }

    /// Gives `epoch` to the offsets of all higher epochs. Returns whether there were any.
    pub(crate) fn lower_to(&mut self, epoch: LeaderEpoch) -> bool {
        let Some(&(_, start)) = self.0.iter().find(|(known, _)| *known > epoch) else {
            return false;
        };
        self.truncate_from(start);
        self.assign(epoch, start);
        true
    }

    /// Removes epochs that start at or after `end`. Returns whether anything changed.
    pub(crate) fn truncate_from(&mut self, end: Offset) -> bool {
        let before = self.0.len();
        self.0.retain(|(_, start)| *start < end);
        self.0.len() != before
    }

    /// Removes epochs that start after `end`, where the log has no records.
    pub(crate) fn truncate_beyond(&mut self, end: Offset) -> bool {
        self.truncate_from(end + 1)
    }

    /// Removes epochs that ended at or before `start`. The epoch that holds `start` begins
    /// there from now on.
    pub(crate) fn raise_start(&mut self, start: Offset) -> bool {
        let older = self.0.partition_point(|(_, known)| *known <= start);
        let Some(covering) = older.checked_sub(1) else {
            return false;
        };
        let changed = covering > 0 || self.0[covering].1 != start;
        self.0[covering].1 = start;
        self.0.drain(..covering);
        changed
    }

    /// The largest known epoch up to `epoch`, and where the next one starts (`None` for the
    /// last).
    pub(crate) fn end_of(&self, epoch: LeaderEpoch) -> Option<(LeaderEpoch, Option<Offset>)> {
        let after = self.0.partition_point(|(known, _)| *known <= epoch);
        let (known, _) = self.0.get(after.checked_sub(1)?)?;
        Some((*known, self.0.get(after).map(|(_, start)| *start)))
    }

    /// The offsets below `end` on both sides of the last changes of epoch.
    pub(crate) fn last_boundaries(&self, end: Offset) -> impl Iterator<Item = Offset> {
        let changes = self.0.iter().skip(1).rev().filter(move |(_, start)| *start <= end);
        let offsets = changes.take(CHECKED_BOUNDARIES).flat_map(|(_, start)| [start - 1, *start]);
        offsets.filter(move |offset| *offset < end)
    }

    /// The CRC of those offsets and their epochs.
    pub(crate) fn boundaries_crc(&self, end: Offset) -> u32 {
        let epoch = |offset| self.epoch_of(offset).map_or(0, |it| it.0.into());
        let numbers = self.last_boundaries(end.saturating_sub(1)).flat_map(|it| [it, epoch(it)]);
        numbers.fold(0, |crc, number| crc32c::crc32c_append(crc, &number.to_be_bytes()))
    }

    /// Whether the epoch of a record at `offset` is known.
    pub(crate) fn covers(&self, offset: Offset) -> bool {
        self.0.first().is_some_and(|(_, start)| *start <= offset)
    }

    /// Whether the entries agree with `seen`, the epochs of batches from its first offset to
    /// `end`.
    pub(crate) fn agree_with(&self, seen: &Self, end: Offset) -> bool {
        let Some((first, from)) = seen.0.first() else {
            return true;
        };
        let covering = self.0.iter().rfind(|(_, start)| start <= from);
        let changes = self.0.iter().filter(|(_, start)| start > from && *start < end);
        covering.map(|(epoch, _)| epoch) == Some(first) && changes.eq(seen.0.iter().skip(1))
    }

    /// The contents of the file, in the newest version that the log may write.
    pub(crate) fn encode_for(&self, config: &LogConfig) -> Vec<u8> {
        self.encode(config.writes_checksums).into_bytes()
    }

    pub(crate) fn encode(&self, has_checksum: bool) -> String {
        let mut text = format!("{}\n{}\n", u8::from(has_checksum), self.0.len());
        for (epoch, start) in &self.0 {
            text.push_str(&format!("{epoch} {start}\n"));
        }
        if has_checksum {
            text.push_str(&format!("{:08x}\n", crc32c::crc32c(text.as_bytes())));
        }
        text
    }

    /// `None` for anything but the exact output of [`Epochs::encode`].
    pub(crate) fn decode(bytes: &[u8]) -> Option<Self> {
        let mut lines = std::str::from_utf8(bytes).ok()?.lines();
        let has_checksum = lines.next()? == "1";
        let count: usize = lines.next()?.parse().ok()?;
        let mut entries: Vec<(LeaderEpoch, Offset)> = Vec::new();
        for line in lines.take(count) {
            let (epoch, start) = line.split_once(' ')?;
            let next = (LeaderEpoch(epoch.parse().ok()?), start.parse().ok()?);
            if entries.last().is_some_and(|last| last.0 >= next.0 || last.1 >= next.1) {
                return None;
            }
            entries.push(next);
        }
        Some(Self(entries)).filter(|epochs| epochs.encode(has_checksum).as_bytes() == bytes)
    }
}

/// The recorded epochs; `None` if there are none that can be read.
pub(super) fn read_epochs(vfs: &dyn Vfs, dir: &Path) -> Result<Option<Epochs>, LogError> {
    match checkpoint::read_plain(vfs, &dir.join(EPOCHS_FILE)) {
        Ok(bytes) => Ok(bytes.and_then(|bytes| Epochs::decode(&bytes))),
        Err(CheckpointError::Garbage { .. }) => Ok(None),
        Err(CheckpointError::Io { path, source }) => Err(LogError::io("read", &path, source)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn epochs(entries: &[(u32, u64)]) -> Epochs {
        Epochs(entries.iter().map(|(epoch, start)| (LeaderEpoch(*epoch), *start)).collect())
    }

    #[test]
    fn kafkas_text() {
        let text = "0\n2\n1 0\n7 42\n";
        assert_eq!(epochs(&[(1, 0), (7, 42)]).encode(false), text);
        assert_eq!(Epochs::decode(text.as_bytes()), Some(epochs(&[(1, 0), (7, 42)])));
        for bad in [
            "",
            "0",
            "0\n",
            "1\n0\n",
            "0\n1\n",
            "0\n1\n1 0",
            "0\n2\n1 0\n",
            "0\n2\n2 0\n1 5\n",
            "0\n2\n1 5\n2 5\n",
            "0\n1\n-1 0\n",
            "0\n1\n1 0\n\n",
            "0\n1\n01 0\n",
            "\u{0}\u{0}",
        ] {
            assert_eq!(Epochs::decode(bad.as_bytes()), None, "{bad:?}");
        }
    }

    #[test]
    fn the_checksum_reveals_any_flipped_bit() {
        let known = epochs(&[(1, 0), (7, 42)]);
        let text = known.encode(true).into_bytes();
        assert_eq!(Epochs::decode(&text), Some(known));
        for bit in 0..8 * text.len() {
            let mut damaged = text.clone();
            damaged[bit / 8] ^= 1 << (bit % 8);
            assert_eq!(Epochs::decode(&damaged), None, "bit {bit}");
        }
    }

    #[test]
    fn a_new_epoch_removes_what_is_not_older() {
        let mut known = epochs(&[(1, 0), (2, 10)]);
        assert!(!known.assign(LeaderEpoch(2), 15));
        assert!(known.assign(LeaderEpoch(5), 10));
        assert_eq!(known, epochs(&[(1, 0), (5, 10)]));
    }

    #[test]
    fn ends() {
        let known = epochs(&[(2, 5), (4, 10)]);
        assert_eq!(known.end_of(LeaderEpoch(1)), None);
        assert_eq!(known.end_of(LeaderEpoch(3)), Some((LeaderEpoch(2), Some(10))));
        assert_eq!(known.end_of(LeaderEpoch(9)), Some((LeaderEpoch(4), None)));
    }

    #[test]
    fn truncation_from_both_ends() {
        let mut known = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(!known.truncate_beyond(20));
        assert!(known.truncate_from(20));
        assert!(known.raise_start(12));
        assert_eq!(known, epochs(&[(2, 12)]));
        assert!(!known.raise_start(12));
    }

    #[test]
    fn agreement_is_exact() {
        let known = epochs(&[(1, 0), (2, 10), (3, 20)]);
        assert!(known.agree_with(&epochs(&[(1, 5), (2, 10)]), 20));
        assert!(!known.agree_with(&epochs(&[(1, 5)]), 20));
        assert!(!known.agree_with(&epochs(&[(2, 5), (3, 20)]), 25));
        assert!(known.agree_with(&Epochs::default(), 20));
    }
}
