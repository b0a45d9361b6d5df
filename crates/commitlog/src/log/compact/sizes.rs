//! The sizes of a replica's compacted segments.
//!
//! An older version of such a segment has valid checksums, but brings back records whose tombstones
//! or abort markers are removed later. Its size reveals it.

use crate::log::Log;
use crate::{LogError, checkpoint};
use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;

pub(crate) const SIZES_FILE: &str = "compacted-segments";

impl Log {
    /// After a compaction. The caller holds `shape`.
    pub(in crate::log) fn record_sizes(&self) {
        if !self.is_replica {
            return;
        }
        let bytes: Vec<u8> = {
            let state = self.state.read();
            let clean = &state.slots[..state.slot_of(state.clean_to.max(state.start))];
            let sizes = clean.iter().flat_map(|slot| [slot.segment.base, slot.size]);
            [state.clean_to].into_iter().chain(sizes).flat_map(u64::to_be_bytes).collect()
        };
        if let Err(error) =
            checkpoint::write_atomically(self.vfs(), &self.dir.join(SIZES_FILE), &bytes)
        {
            tracing::warn!(dir = %self.dir.display(), %error, "failed to record segment sizes");
        }
    }

    /// Before a compacted segment changes. The caller holds `shape`.
    pub(super) fn forget_sizes(&self) -> Result<(), LogError> {
        if !self.is_replica {
            return Ok(());
        }
        self.remove_durably(SIZES_FILE).map_err(|error| self.offline(error))
    }

    /// Treats the segments that start below `end` as outdated, so that repairs replace them entirely.
    pub fn mark_outdated(&self, end: ottla_proto::Offset) {
        let slots = self.state.read().slots.clone();
        for slot in slots[..slots.len() - 1].iter().filter(|slot| slot.segment.base < end) {
            slot.segment.is_outdated.store(true, Relaxed);
            self.record_damage(
                slot.segment.base,
                &"it may have records that other replicas have deleted",
            );
        }
    }

    /// Records the segments whose size has changed as damaged.
    pub(in crate::log) fn find_outdated(&self) -> Result<(), LogError> {
        let (slots, clean_to) = {
            let state = self.state.read();
            (state.slots.clone(), state.clean_to)
        };
        let read = || checkpoint::read(self.vfs(), &self.dir.join(SIZES_FILE)).ok().flatten();
        let Some(bytes) = (clean_to > 0).then(read).flatten() else { return Ok(()) };
        let mut numbers = bytes.as_chunks().0.iter().copied().map(u64::from_be_bytes);
        // The file itself is outdated, or an older release has compacted the log since.
        if numbers.next() < Some(clean_to) {
            return Ok(());
        }
        let sizes: BTreeMap<_, _> =
            std::iter::from_fn(|| numbers.next().zip(numbers.next())).collect();
        for slot in &slots[..slots.len() - 1] {
            if sizes.get(&slot.segment.base).is_some_and(|size| *size != slot.size) {
                self.distrust(&slot.segment);
                self.mark_suspect("a compacted segment has changed")?;
            }
        }
        Ok(())
    }
}
