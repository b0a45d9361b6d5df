//! Retention: deletes the oldest segments by age and by size. The rules are Kafka's: those
//! whose largest timestamp is more than `retention.ms` ago, and those after which
//! `retention.bytes` are left.
//!
//! A record dated in the future keeps its segment, and all after it, until that time and
//! `retention.ms` have passed. So `message.timestamp.after.max.ms` bounds how far ahead a
//! topic accepts dates.
//!
//! Not its job: which offsets may be deleted at all (the caller's high watermark), and when to
//! run.

use super::{Held, Log, Slot};
use crate::{LogError, Retention};
use ottla_proto::Offset;

/// Most segments deleted by one call. Removing a large file can take milliseconds, and a
/// truncation waits meanwhile.
const MAX_SEGMENTS_PER_CALL: usize = 32;

/// The result of [`Log::retain`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Retained {
    /// Number of segments deleted.
    pub segments: u32,
    /// Their size.
    pub bytes: u64,
    /// There is more to delete: call again.
    pub more: bool,
    /// The oldest segment's largest timestamp (ms), if it is in the future. As in Kafka, the
    /// segment is not deleted for its age until that time and `retention.ms` have passed. An
    /// operator should be told.
    pub future_timestamp_ms: Option<i64>,
}

/// What may be deleted.
struct Plan {
    /// The first offset that stays.
    start: Offset,
    segments: usize,
    /// The active segment is deleted too.
    active: bool,
    bytes: u64,
    future_timestamp_ms: Option<i64>,
}

impl Log {
    /// The offset below which [`Log::retain_by`] would delete records.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn retained_from(
        &self,
        retention: Retention,
        now_ms: i64,
        up_to: Offset,
        held: Option<&Held>,
    ) -> Result<Offset, LogError> {
        let (slots, end) = {
            let state = self.state.read();
            (state.slots.clone(), state.end)
        };
        Ok(self.plan(retention, now_ms, &slots, (end, up_to), held)?.start)
    }

    /// The first offset that compaction must not reach.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn first_held(&self, now_ms: i64, held: &Held) -> Result<Offset, LogError> {
        let slots = self.state.read().slots.clone();
        let mut first = held.from;
        for pair in slots.windows(2).filter(|pair| pair[1].segment.base > held.from) {
            if !self.has_expired(&pair[0], now_ms, held.longest_ms)? {
                break;
            }
            first = pair[1].segment.base;
        }
        Ok(first)
    }

    /// Deletes the oldest segments by `retention.ms` and `retention.bytes`, if
    /// `cleanup.policy` has `delete`. Only whole segments that are synced and below `up_to`
    /// (the high watermark), at most 32 per call. If the active segment is to be deleted too,
    /// it is finished first. The log start offset is durable before a file is removed.
    ///
    /// # Errors
    /// `DiskFull` (the next call does what is left), `Io`, `Offline`, `Corrupt`.
    pub fn retain(&self, now_ms: i64, up_to: Offset) -> Result<Retained, LogError> {
        self.retain_but(now_ms, up_to, None)
    }

    /// The same, but for records that somebody still needs.
    ///
    /// # Errors
    /// As [`retain`](Self::retain).
    pub fn retain_but(
        &self,
        now_ms: i64,
        up_to: Offset,
        held: Option<&Held>,
    ) -> Result<Retained, LogError> {
        let config = self.config();
        if !config.cleanup.delete {
            return Ok(Retained::default());
        }
        let retention = Retention { ms: config.retention_ms, bytes: config.retention_bytes };
        self.retain_by(retention, now_ms, up_to, held)
    }

    /// The same, with other limits than those of the log's configuration.
    ///
    /// # Errors
    /// As [`retain`](Self::retain).
    pub fn retain_by(
        &self,
        retention: Retention,
        now_ms: i64,
        up_to: Offset,
        held: Option<&Held>,
    ) -> Result<Retained, LogError> {
        let (slots, end, generation) = {
            let state = self.state.read();
            state.check_online()?;
            (state.slots.clone(), state.end, state.generation)
        };
        let plan = self.plan(retention, now_ms, &slots, (end, up_to), held)?;
        let mut done = Retained {
            future_timestamp_ms: plan.future_timestamp_ms,
            more: plan.segments == MAX_SEGMENTS_PER_CALL,
            ..Retained::default()
        };
        if plan.segments == 0 {
            return Ok(done);
        }
        let writer = self.writer.lock();
        let stale = {
            let state = self.state.read();
            // The log was truncated, or has grown, since it was examined. Only the active
            // segment can exist with all its records deleted.
            state.generation != generation
                || state.start > plan.start
                || (state.start == plan.start && !plan.active)
                || (plan.active && state.end != end)
        };
        if stale {
            done.more = true;
            return Ok(done);
        }
        if plan.active {
            self.roll()?;
        }
        self.raise_start(writer, plan.start)?;
        (done.segments, done.bytes) = (plan.segments as u32, plan.bytes);
        tracing::info!(
            dir = %self.dir.display(), segments = plan.segments, bytes = plan.bytes,
            start = plan.start, "retention deleted segments"
        );
        Ok(done)
    }

    fn plan(
        &self,
        retention: Retention,
        now_ms: i64,
        slots: &[Slot],
        (end, up_to): (Offset, Offset),
        held: Option<&Held>,
    ) -> Result<Plan, LogError> {
        let mut plan =
            Plan { start: 0, segments: 0, active: false, bytes: 0, future_timestamp_ms: None };
        let total: u64 = slots.iter().map(|slot| slot.size).sum();
        let mut excess = retention.bytes.map(|keep| total.saturating_sub(keep));
        for (index, slot) in slots.iter().enumerate().take(MAX_SEGMENTS_PER_CALL) {
            let next = slots.get(index + 1).map(|next| next.segment.base);
            let ends_at = next.unwrap_or(end);
            if slot.size == 0 || ends_at > up_to {
                break;
            }
            let too_much = excess.is_some_and(|excess| slot.size <= excess);
            if let Some(held) = held.filter(|held| ends_at > held.from)
                && !self.has_expired(slot, now_ms, held.longest_ms)?
            {
                break;
            }
            if !too_much && !self.is_beyond(slot, now_ms, retention.ms)? {
                let newest =
                    slot.segment.stored_largest_timestamp(self.vfs(), slot.size)?.flatten();
                plan.future_timestamp_ms =
                    newest.filter(|newest| *newest > now_ms && now_ms != crate::UNKNOWN_TIME);
                break;
            }
            if !too_much && ends_at > self.bounds().start {
                // A segment whose end is lost or corrupt looks older than it is.
                match self.read_from_disk(ends_at - 1, 1) {
                    Err(LogError::OutOfRange { .. }) => break,
                    Err(_) if plan.segments > 0 => break,
                    last => drop(last?),
                }
            }
            excess = excess.map(|excess| excess.saturating_sub(slot.size));
            plan.start = ends_at;
            plan.segments += 1;
            plan.active = next.is_none();
            plan.bytes += slot.size;
        }
        Ok(plan)
    }

    /// Whether a segment has expired, if records expire at all.
    pub(super) fn is_beyond(
        &self,
        slot: &Slot,
        now_ms: i64,
        keep_ms: Option<u64>,
    ) -> Result<bool, LogError> {
        keep_ms.map_or(Ok(false), |keep_ms| self.has_expired(slot, now_ms, keep_ms))
    }
}
