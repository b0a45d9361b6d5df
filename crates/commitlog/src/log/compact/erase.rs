//! Removes deleted bytes that neither retention nor compaction would reach in a bounded time: records
//! below the log start in the first segment, and the old values and tombstones of a quiet log.

use super::decide::{Keys, LastBatches, Rules, Transactions};
use super::range::overdue;
use super::{Cleaner, Compacted, CompactionEnd, Pace, Stop};
use crate::format::{Record, decode_records};
use crate::log::walk::WalkedBatch;
use crate::log::{Held, Log, Slot};
use crate::{LogConfig, LogError};
use bytes::Bytes;
use ottla_proto::Offset;
use std::ops::ControlFlow;

/// How long after `min.compaction.lag.ms` a record is overdue, without `max.compaction.lag.ms`.
const DEFAULT_DEADLINE_MS: u64 = 7 * 24 * 60 * 60 * 1000;

impl Log {
    /// The base offset of the first segment, if that is below the log start.
    #[must_use]
    pub fn deleted_from(&self) -> Option<Offset> {
        let state = self.state.read();
        Some(state.slots[0].segment.base).filter(|base| *base < state.start)
    }

    /// Rewrites the first segment without its records below the log start. Returns false if it must
    /// be repeated, because that segment has records from `up_to` on or of an open transaction, or
    /// because the log has changed meanwhile.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub fn erase_deleted(
        &self,
        up_to: Offset,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<bool, LogError> {
        let _one_at_a_time = self.cleaning.lock();
        {
            let _writer = self.writer.lock();
            let (active, start) = {
                let state = self.state.read();
                (state.active().clone(), state.start)
            };
            if active.segment.base < start && active.size > 0 {
                self.roll()?;
            }
        }
        let any_age = LogConfig { min_compaction_lag_ms: 0, ..self.config() };
        let range = self.cleanable(&any_age, crate::UNKNOWN_TIME, up_to)?;
        let Some(first) = range.slots.first() else { return Ok(self.deleted_from().is_none()) };
        let mut run = || -> Result<CompactionEnd, Stop> {
            if !has_records_below(first, range.start)? {
                return Ok(CompactionEnd::Nothing);
            }
            self.check_complete(first, range.ends_at(0))?;
            let rest = Held::new(range.start, 0);
            let mut rules = Rules {
                now_ms: crate::UNKNOWN_TIME,
                delete_retention_ms: 0,
                keeps_tombstones: true,
                purged_to: 0,
                start: range.start,
                clean_to: range.start,
                keys: Keys::Ignored(&rest),
                producers: LastBatches(self.state.read().producers.last_offsets()),
                transactions: Transactions::new(
                    self.aborted_transactions(range.start, range.ends_at(0))?,
                ),
            };
            let done = &mut Compacted::default();
            Ok(match self.replace_group(&range, 0..1, &mut rules, &mut Pace(pace), done)? {
                true => CompactionEnd::Done,
                false => CompactionEnd::Overtaken,
            })
        };
        let result = run();
        Ok(matches!(self.conclude(&range, result)?, CompactionEnd::Nothing | CompactionEnd::Done))
    }

    /// The offset below which the log is compacted.
    #[must_use]
    pub fn clean_to(&self) -> Offset {
        let state = self.state.read();
        state.clean_to.max(state.start)
    }

    /// Whether the oldest record that awaits compaction has passed its deadline.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn is_compaction_overdue(&self, now_ms: i64) -> Result<bool, LogError> {
        let (config, clean_to) = (self.config_with_deadline(), self.clean_to());
        let (slot, is_active) = {
            let state = self.state.read();
            if !config.cleanup.compact || clean_to >= state.end {
                return Ok(false);
            }
            let index = state.slot_of(clean_to);
            (state.slots[index].clone(), index + 1 == state.slots.len())
        };
        Ok(overdue(&slot, &config, now_ms)?
            && (is_active || !self.too_young(&slot, &config, now_ms)?))
    }

    /// Like [`compact`](Self::compact), but includes the active segment if that has passed its deadline.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub fn compact_overdue(
        &self,
        now_ms: i64,
        up_to: Offset,
        cleaner: &mut Cleaner,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Compacted, LogError> {
        self.roll_if_overdue(&self.config_with_deadline(), now_ms)?;
        self.compact(now_ms, up_to, cleaner, pace)
    }

    fn config_with_deadline(&self) -> LogConfig {
        let config = self.config();
        let default = config.min_compaction_lag_ms.saturating_add(DEFAULT_DEADLINE_MS);
        LogConfig {
            max_compaction_lag_ms: config.max_compaction_lag_ms.or(Some(default)),
            ..config
        }
    }

    /// The earliest time at which a tombstone may be removed. Reads the compacted part of the log.
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn first_tombstone_horizon(
        &self,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Option<i64>, LogError> {
        let (slots, start, clean_to) = {
            let state = self.state.read();
            (state.slots.clone(), state.start, state.clean_to)
        };
        let mut first: Option<i64> = None;
        for slot in slots.iter().take_while(|slot| slot.segment.base < clean_to) {
            let mut walker = slot.segment.scan(slot.size, start);
            while let Some(batch) = walker.next_batch()? {
                if pace(batch.bytes.len() as u64).is_break() {
                    return Ok(first);
                }
                let horizon = batch.header.delete_horizon_ms();
                let is_tombstone = |it: &Record| it.key.is_some() && it.value.is_none();
                if horizon.is_some_and(|it| first.is_none_or(|first| it < first))
                    && data(slot, &batch)?.iter().any(is_tombstone)
                {
                    first = horizon;
                }
            }
        }
        Ok(first)
    }

    /// Removes the expired tombstones of the compacted part, which [`compact`](Self::compact) does only
    /// when there are new records. Returns false if that part reaches beyond `up_to`, or has changed.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub fn purge_tombstones(
        &self,
        now_ms: i64,
        up_to: Offset,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<bool, LogError> {
        let _one_at_a_time = self.cleaning.lock();
        let config = self.config();
        let range = self.cleanable(&config, now_ms, up_to.min(self.clean_to()))?;
        if !config.cleanup.compact || config.keeps_tombstones || range.end != range.clean_to {
            return Ok(false);
        }
        let (cleaner, done) = (&mut Cleaner::new(0), &mut Compacted::default());
        let result = self.run(&config, now_ms, &range, cleaner, &mut Pace(pace), done);
        Ok(self.conclude(&range, result)? == CompactionEnd::Done)
    }
}

fn has_records_below(slot: &Slot, start: Offset) -> Result<bool, LogError> {
    let mut walker = slot.segment.scan(slot.size, start);
    while let Some(batch) = walker.next_batch()?.filter(|it| it.header.base_offset < start) {
        if data(slot, &batch)?.first().is_some_and(|record| record.offset < start) {
            return Ok(true);
        }
    }
    Ok(false)
}

/// The records of a batch, unless it is a marker.
fn data(slot: &Slot, batch: &WalkedBatch<'_>) -> Result<Vec<Record>, LogError> {
    if batch.header.is_control() || batch.header.is_placeholder() {
        return Ok(Vec::new());
    }
    let records = decode_records(&Bytes::copy_from_slice(batch.bytes)).collect::<Result<_, _>>();
    records.map_err(|error| LogError::corrupt(&slot.segment.path, batch.position, error))
}
