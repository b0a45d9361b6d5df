//! Verifies segments against the disk, and records the damage that this or any read finds.

use super::segment::base_of;
use super::{Bounds, Log, Slot};
use crate::LogError;
use crate::format::{BatchHeader, batch_headers};
use crate::vfs::VfsFile as _;
use bytes::Bytes;
use ottla_proto::Offset;
use std::collections::BTreeSet;
use std::io::ErrorKind::NotFound;

/// Linux evicts a folio only if the range covers all of it.
const MAX_FOLIO_BYTES: u64 = 2 * 1024 * 1024;

/// A damaged segment.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Damage {
    /// An unreadable offset, or the start of the segment.
    pub offset: Offset,
    pub reason: String,
    /// A truncation to this offset waits for the repair. No other replica has the later batches.
    pub diverges_at: Option<Offset>,
}

/// One step of a scrub.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Scrubbed {
    /// Where to continue.
    pub next: Offset,
    pub bytes: u64,
}

fn next_offset(batches: &[u8]) -> Option<Offset> {
    batch_headers(batches).filter_map(Result::ok).last().map(|(header, _)| header.next_offset())
}

impl Log {
    /// Verifies about `max_bytes` from `from` on. Records damage, and skips the rest of its segment.
    /// Returns `None` at the end of the log.
    pub fn scrub(&self, from: Offset, max_bytes: usize) -> Option<Scrubbed> {
        let Bounds { start, end, .. } = self.bounds();
        let from = Some(from.max(start)).filter(|from| *from < end)?;
        let locate = || {
            let state = self.state.read();
            let at = state.slot_of(from);
            (state.slots[at].clone(), state.slots.get(at + 1).map(|next| next.segment.base))
        };
        let verify = |slot: &Slot, sealed_at: Option<Offset>| {
            if from == slot.segment.base.max(start) {
                self.check_file(slot)?;
            }
            let batches = self.read_from_disk(from, max_bytes)?;
            if let Some(end) = sealed_at.filter(|end| next_offset(&batches) >= Some(*end)) {
                self.check_complete(slot, end)?;
            }
            Ok(batches)
        };
        let (slot, sealed_at) = locate();
        // A truncation or compaction may have interfered, so only a second failure counts.
        let verified = verify(&slot, sealed_at).or_else(|_| {
            let _shape = self.shape.lock();
            let (slot, sealed_at) = locate();
            verify(&slot, sealed_at)
        });
        let batches = verified.unwrap_or_else(|error| {
            if !matches!(error, LogError::OutOfRange { .. })
                && !error.is_transient()
                && self.offline_reason().is_none()
            {
                self.record_damage(from, &error);
            }
            Bytes::new()
        });
        if from == start {
            self.scrub_checkpoints();
        }
        if from == slot.segment.base.max(start) {
            self.scrub_derived(&slot);
            // With tiered storage, the key index starts before the local log.
            self.scrub_key_index(if from == start { 0 } else { from }..sealed_at.unwrap_or(end));
        }
        let next = next_offset(&batches).or(sealed_at).unwrap_or(end);
        self.evict_scrubbed(&slot, next, batches.len() as u64);
        Some(Scrubbed { next, bytes: batches.len() as u64 })
    }

    /// Keeps a pass over terabytes from displacing what consumers read from the page cache.
    fn evict_scrubbed(&self, slot: &Slot, next: Offset, bytes: u64) {
        let interval = self.config().index_interval_bytes;
        if bytes > 0
            && let Ok(found) = slot.segment.locate(self.vfs(), next, slot.size, interval)
        {
            let end = found.map_or(slot.size, |(_, position)| position);
            slot.segment.file.evict(end.saturating_sub(bytes + MAX_FOLIO_BYTES)..end);
        }
    }

    /// The last offset of each sealed segment. Scrubbing these finds lost and shortened files.
    #[must_use]
    pub fn segment_ends(&self) -> Vec<Offset> {
        self.state.read().slots[1..].iter().map(|slot| slot.segment.base - 1).collect()
    }

    /// The base offsets of segments whose files seem to be gone, unless that is known already.
    /// Scrubbing these rules out a concurrent deletion or compaction.
    #[must_use]
    pub fn missing_segments(&self) -> Vec<Offset> {
        let mut bases: BTreeSet<Offset> = {
            let state = self.state.read();
            state.slots.iter().filter(|slot| slot.size > 0).map(|slot| slot.segment.base).collect()
        };
        let names = match self.vfs().list(&self.dir) {
            Err(error) if error.kind() != NotFound => return Vec::new(),
            names => names.unwrap_or_default(),
        };
        let present = names.iter().filter_map(|name| base_of(name, "log"));
        for base in present.chain(self.damage.lock().keys().copied()) {
            bases.remove(&base);
        }
        Vec::from_iter(bases)
    }

    /// An open file stays readable after it was removed or replaced, and from the page cache.
    fn check_file(&self, slot: &Slot) -> Result<(), LogError> {
        let path = &slot.segment.path;
        // Best effort.
        let _ = slot.segment.file.drop_clean_cache();
        let written = slot.segment.file.cached_from().map_or(slot.size, |it| it.min(slot.size));
        match self.vfs().open_read_only(path).and_then(|file| file.len()) {
            Ok(len) if len < written => Err(LogError::corrupt(path, len, "the file ends early")),
            Err(error) if error.kind() == NotFound => {
                Err(LogError::corrupt(path, 0, "the file is missing"))
            }
            _ => Ok(()),
        }
    }

    /// Whether a batch's leader epoch, which no CRC covers, agrees with this log's checkpoint.
    pub(super) fn confirms_epoch(&self, header: &BatchHeader) -> bool {
        // The checkpoint may be what is wrong, and only a replica can be repaired.
        if !self.is_replica {
            return true;
        }
        let state = self.state.read();
        [header.base_offset, header.last_offset()]
            .into_iter()
            .filter(|offset| (state.start..state.end).contains(offset))
            .all(|offset| state.epochs.epoch_of(offset) == Some(header.leader_epoch))
    }

    /// The segments that wait for a [repair](Self::start_repair), in order.
    #[must_use]
    pub fn damage(&self) -> Vec<Damage> {
        let mut damage = self.damage.lock();
        if !damage.is_empty() {
            let state = self.state.read();
            damage.retain(|base, it| {
                it.offset = it.offset.max(state.start);
                it.offset < state.end && state.slots[state.slot_of(it.offset)].segment.base == *base
            });
        }
        damage.values().cloned().collect()
    }

    /// Records the damage if `error` says that a segment is corrupt. Returns whether it does.
    pub fn note_corruption(&self, error: &LogError) -> bool {
        let LogError::Corrupt { path, .. } = error else { return false };
        let base = path.file_name().and_then(|name| base_of(name.to_str()?, "log"));
        base.inspect(|base| self.record_damage(*base, error)).is_some()
    }

    pub(super) fn record_damage(&self, offset: Offset, error: &dyn std::fmt::Display) {
        let base = {
            let state = self.state.read();
            state.slots[state.slot_of(offset)].segment.base
        };
        self.damage.lock().entry(base).or_insert_with(|| {
            tracing::error!(offset, %error, "SEGMENT_DAMAGED: a segment needs repair");
            Damage { offset, reason: error.to_string(), diverges_at: None }
        });
    }
}
