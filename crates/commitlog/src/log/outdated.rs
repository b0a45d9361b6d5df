//! Detects a segment that was replaced by a version from before a truncation.
//!
//! Such a file has valid checksums, and only its leader epochs differ from the records that replaced
//! it. As in Raft, a batch with the right epoch confirms all earlier batches of its file. So the last
//! batch is compared with the checkpoint of epochs. If that was rebuilt from the batches, it confirms
//! nothing: a segment whose last epoch does not continue in the next one is then *unverified*, and a
//! repair replaces it with another copy. So is the last segment if the epoch changes within it,
//! because the journal is replayed there.

use super::segment::{Segment, UNVERIFIED, base_of};
use super::walk::LOOKUP_CHUNK_BYTES;
use super::{Log, Slot, evidence};
use crate::LogError;
use crate::format::BatchHeader;
use crate::vfs::Vfs;
use ottla_proto::Offset;
use std::path::Path;
use std::sync::atomic::Ordering::Relaxed;

pub(super) fn write_marker(vfs: &dyn Vfs, dir: &Path, base: Offset) -> Result<(), LogError> {
    evidence::create(vfs, dir, &format!("{base:020}.{UNVERIFIED}"))
}

impl Log {
    /// Blocks reads of the segments that have a marker among `names`.
    pub(super) fn load_unverified(&self, names: &[String]) {
        let slots = self.state.read().slots.clone();
        for base in names.iter().filter_map(|name| base_of(name, UNVERIFIED)) {
            if let Ok(at) = slots.binary_search_by_key(&base, |slot| slot.segment.base) {
                self.distrust(&slots[at].segment);
            }
        }
    }

    /// Marks the segment before `base`, whose only confirmation has turned out to be outdated.
    pub(super) fn mark_unverified_before(&self, base: Offset) -> Result<(), LogError> {
        let slots = self.state.read().slots.clone();
        let Some(slot) = slots.iter().rfind(|it| it.segment.base < base && it.size > 0) else {
            return Ok(());
        };
        self.distrust(&slot.segment);
        write_marker(self.vfs(), &self.dir, slot.segment.base)
    }

    /// Blocks reads of a segment until a repair has replaced it.
    pub(super) fn distrust(&self, segment: &Segment) {
        segment.is_outdated.store(true, Relaxed);
        if let Err(error) = segment.check_current() {
            self.note_corruption(&error);
        }
    }

    /// Fails unless a sealed segment reaches `end`, and ends with batches of this log's history.
    pub(super) fn check_complete(&self, slot: &Slot, end: Offset) -> Result<(), LogError> {
        let (segment, interval) = (&slot.segment, self.config().index_interval_bytes);
        segment.check_current()?;
        if segment.verified_end.load(Relaxed) == end {
            return Ok(());
        }
        let missing =
            || LogError::corrupt(&segment.path, slot.size, "its last records are missing");
        let start = self.bounds().start;
        let last = segment.locate_exactly(self.vfs(), end - 1, start, slot.size, interval)?;
        let (_, last) = last.ok_or_else(missing)?;
        // An older version can continue beyond the start of the next segment.
        let mut walker = segment.walk(last, slot.size, LOOKUP_CHUNK_BYTES);
        while let Some((header, position)) = walker.next_header()? {
            self.check_epoch(segment, &header, position)?;
        }
        segment.verified_end.store(end, Relaxed);
        Ok(())
    }

    /// Fails unless the batch at `position` belongs to this log's history.
    pub(super) fn check_epoch(
        &self,
        segment: &Segment,
        header: &BatchHeader,
        position: u64,
    ) -> Result<(), LogError> {
        if header.next_offset() <= self.bounds().end && self.confirms_epoch(header) {
            return Ok(());
        }
        let (offset, epoch) = (header.base_offset, header.leader_epoch);
        let reason = format!("the log has no offset {offset} in leader epoch {epoch}");
        Err(LogError::corrupt(&segment.path, position, reason))
    }
}
