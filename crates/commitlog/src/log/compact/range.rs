//! Which part of a log to compact, how urgent that is, and in which groups of segments.

use crate::log::{Log, MAX_SEGMENT_BYTES, Slot};
use crate::{LogConfig, LogError};
use ottla_proto::Offset;

/// The part of a log that waits for compaction.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Dirtiness {
    /// Bytes in compacted segments.
    pub clean_bytes: u64,
    /// Bytes in finished segments that can be compacted now and are not yet.
    pub dirty_bytes: u64,
    /// `dirty_bytes` as a share of both, in thousandths.
    pub ratio_permille: u16,
    /// `max.compaction.lag.ms` has passed for a dirty record: the ratio does not matter.
    pub overdue: bool,
    /// [`Log::compact`] should be called now.
    pub due: bool,
}

/// The finished segments that one compaction reads.
pub(super) struct Range {
    /// From the log start to the last dirty segment that may be compacted.
    pub(super) slots: Vec<Slot>,
    /// Everything below this offset was compacted before.
    pub(super) clean_to: Offset,
    /// The offset after the last segment.
    pub(super) end: Offset,
    pub(super) start: Offset,
    pub(super) generation: u64,
}

impl Range {
    pub(super) fn ends_at(&self, index: usize) -> Offset {
        self.slots.get(index + 1).map_or(self.end, |next| next.segment.base)
    }
}

impl Log {
    /// How much there is to compact below `up_to` (the high watermark). Cheap: uses what is
    /// known of segments and reads no records.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn dirty(&self, now_ms: i64, up_to: Offset) -> Result<Dirtiness, LogError> {
        let config = self.config();
        if !config.cleanup.compact {
            return Ok(Dirtiness::default());
        }
        let range = self.cleanable(&config, now_ms, up_to)?;
        let mut found = Dirtiness::default();
        for (index, slot) in range.slots.iter().enumerate() {
            if range.ends_at(index) <= range.clean_to {
                found.clean_bytes += slot.size;
            } else {
                found.dirty_bytes += slot.size;
                found.overdue |= overdue(slot, &config, now_ms)?;
            }
        }
        let active = self.state.read().active().clone();
        let waits = overdue(&active, &config, now_ms)?;
        found.overdue |= waits;
        let all = found.clean_bytes + found.dirty_bytes;
        found.ratio_permille =
            (found.dirty_bytes * 1000).checked_div(all).map_or(0, |share| share as u16);
        let enough = found.dirty_bytes > 0
            && (found.overdue || found.ratio_permille >= config.min_dirty_permille);
        found.due = !self.state.read().uncleanable && (enough || waits);
        Ok(found)
    }

    /// The finished segments that may be compacted now: below `up_to`, below every open
    /// transaction, and old enough.
    pub(super) fn cleanable(
        &self,
        config: &LogConfig,
        now_ms: i64,
        up_to: Offset,
    ) -> Result<Range, LogError> {
        let up_to = self.last_stable_offset(up_to);
        let state = self.state.read();
        state.check_online()?;
        let clean_to = state.clean_to.max(state.start);
        let active = state.active().segment.base;
        let mut range = Range {
            slots: state.slots[..state.slots.len() - 1].to_vec(),
            clean_to,
            end: active,
            start: state.start,
            generation: state.generation,
        };
        drop(state);
        let mut keep = 0;
        while keep < range.slots.len() && range.ends_at(keep) <= up_to {
            if range.ends_at(keep) > clean_to
                && self.too_young(&range.slots[keep], config, now_ms)?
            {
                break;
            }
            keep += 1;
        }
        range.end = range.slots.get(keep).map_or(range.end, |next| next.segment.base);
        range.slots.truncate(keep);
        Ok(range)
    }

    /// Finishes the active segment if one of its records is overdue, since only finished
    /// segments are compacted.
    pub(super) fn roll_if_overdue(&self, config: &LogConfig, now_ms: i64) -> Result<(), LogError> {
        let _writer = self.writer.lock();
        let active = self.state.read().active().clone();
        if overdue(&active, config, now_ms)? {
            self.roll()?;
        }
        Ok(())
    }

    /// Kafka's rule: a segment waits until its newest record is old enough.
    pub(super) fn too_young(
        &self,
        slot: &Slot,
        config: &LogConfig,
        now_ms: i64,
    ) -> Result<bool, LogError> {
        let lag = config.min_compaction_lag_ms;
        Ok(lag > 0 && !self.has_expired(slot, now_ms, lag - 1)?)
    }
}

pub(super) fn overdue(slot: &Slot, config: &LogConfig, now_ms: i64) -> Result<bool, LogError> {
    let Some(lag) = config.max_compaction_lag_ms else {
        return Ok(false);
    };
    let first = slot.segment.first_timestamp(slot.size)?;
    Ok(first.is_some_and(|first| first >= 0 && first < now_ms.saturating_sub_unsigned(lag)))
}

/// Groups of neighbouring segments that fit into one, so that small remainders are merged, as
/// in Kafka. Each is a range of indexes.
pub(super) fn groups(
    range: &Range,
    clean_to: Offset,
    config: &LogConfig,
) -> Vec<std::ops::Range<usize>> {
    let most_bytes = config.segment_bytes.min(MAX_SEGMENT_BYTES);
    let per_entry = u64::from(config.index_interval_bytes) + 1;
    let most_indexed = per_entry.saturating_mul(u64::from(config.max_index_entries));
    let mut groups: Vec<std::ops::Range<usize>> = Vec::new();
    let mut bytes = 0;
    for (index, slot) in range.slots.iter().enumerate() {
        // From `clean_to` on no record is known to be superseded.
        if slot.segment.base >= clean_to {
            break;
        }
        bytes += slot.size;
        let fits = |first: usize| {
            let base = range.slots[first].segment.base;
            bytes <= most_bytes.min(most_indexed) && range.ends_at(index) - base <= i32::MAX as u64
        };
        match groups.last_mut().filter(|group| fits(group.start)) {
            Some(group) => group.end = index + 1,
            None => {
                groups.push(index..index + 1);
                bytes = slot.size;
            }
        }
    }
    groups
}
