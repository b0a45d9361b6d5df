//! A bit for each offset of a log: whether a later record has the same key.

use super::range::Range;
use ottla_proto::Offset;

/// The records that a later record with the same key supersedes.
pub(super) struct Superseded {
    start: Offset,
    pub(super) bits: Vec<u64>,
}

impl Superseded {
    pub(super) fn of(range: &Range) -> Self {
        let words = (range.end - range.start).div_ceil(64);
        let words = usize::try_from(words).expect("the memory for it was counted");
        Self { start: range.start, bits: vec![0; words] }
    }

    pub(super) fn insert(&mut self, offset: Offset) {
        let at = offset - self.start;
        self.bits[(at / 64) as usize] |= 1 << (at % 64);
    }

    pub(super) fn contains(&self, offset: Offset) -> bool {
        let Some(at) = offset.checked_sub(self.start) else { return false };
        self.bits.get((at / 64) as usize).is_some_and(|word| word & (1 << (at % 64)) != 0)
    }
}
