//! Retention behind a held record. The log start cannot pass that record, so the segments that
//! retention would delete are rewritten with only their held records.

use super::decide::{Keys, LastBatches, Rules, Transactions};
use super::range::{Range, groups};
use super::{Compacted, CompactionEnd, Pace, Stop};
use crate::log::{Held, Log};
use crate::{LogConfig, LogError};
use ottla_proto::Offset;
use std::collections::BTreeMap;
use std::ops::ControlFlow;

/// For each rewritten segment, by base offset, the number of offsets that were held then.
pub(in crate::log) type Thinned = BTreeMap<Offset, u64>;

impl Log {
    /// Removes the records below `up_to` that are beyond retention and not held. A segment is
    /// rewritten only if at least half of its remaining offsets are finished. Does nothing during a
    /// compaction.
    ///
    /// # Errors
    /// As [`compact`](Self::compact).
    pub fn thin(
        &self,
        now_ms: i64,
        up_to: Offset,
        held: &Held,
        pace: &mut dyn FnMut(u64) -> ControlFlow<()>,
    ) -> Result<Compacted, LogError> {
        let (config, mut done) = (self.config(), Compacted::default());
        // Removing a key's newer record would revive an older one.
        let applies = config.key_index.is_none()
            && config.cleanup.delete
            && !held.finished.is_empty()
            && !self.state.read().uncleanable;
        let Some(mut thinned) = self.cleaning.try_lock().filter(|_| applies) else {
            return Ok(done);
        };
        self.roll_if_finished(&config, now_ms, held)?;
        let range = self.beyond_retention(&config, now_ms, up_to)?;
        thinned.retain(|base, _| range.slots.iter().any(|slot| slot.segment.base == *base));
        let mut run = || -> Result<CompactionEnd, Stop> {
            let mut rules = Rules {
                now_ms,
                delete_retention_ms: config.delete_retention_ms,
                keeps_tombstones: config.keeps_tombstones,
                purged_to: 0,
                start: range.start,
                clean_to: range.end,
                keys: Keys::Ignored(held),
                producers: LastBatches(self.state.read().producers.last_offsets()),
                transactions: Transactions::new(self.aborted_transactions(range.start, range.end)?),
            };
            for group in groups(&range, range.end, &config) {
                let offsets = range.slots[group.start].segment.base..range.ends_at(group.end - 1);
                let (all, needed) = (offsets.end - offsets.start, held.count(&offsets));
                let before = thinned.get(&offsets.start).copied().unwrap_or(all);
                let shrinks = before > 0 && 2 * needed <= before;
                // Merging keeps the number of files low.
                if !shrinks && (group.len() == 1 || 2 * needed > all) {
                    rules.transactions.has_gap = true;
                    continue;
                }
                if !self.replace_group(&range, group, &mut rules, &mut Pace(pace), &mut done)? {
                    return Ok(CompactionEnd::Overtaken);
                }
                thinned.insert(offsets.start, needed);
            }
            Ok(CompactionEnd::Done)
        };
        if range.slots.is_empty() {
            return Ok(Compacted::default());
        }
        let result = run();
        done.end = self.conclude(&range, result)?;
        Ok(done)
    }

    /// Finishes the active segment if it has expired and is mostly finished.
    fn roll_if_finished(
        &self,
        config: &LogConfig,
        now_ms: i64,
        held: &Held,
    ) -> Result<(), LogError> {
        let _writer = self.writer.lock();
        let (active, end) = {
            let state = self.state.read();
            (state.active().clone(), state.end)
        };
        let segment = &active.segment;
        if active.size == 0 || 2 * held.count(&(segment.base..end)) > end - segment.base {
            return Ok(());
        }
        if self.is_beyond(&active, now_ms, config.retention_ms)? {
            self.roll()?;
        }
        Ok(())
    }

    /// The finished segments that retention would delete if nothing were held.
    fn beyond_retention(
        &self,
        config: &LogConfig,
        now_ms: i64,
        up_to: Offset,
    ) -> Result<Range, LogError> {
        let total: u64 = self.state.read().slots.iter().map(|slot| slot.size).sum();
        let mut excess = config.retention_bytes.map_or(0, |keep| total.saturating_sub(keep));
        let any_age = LogConfig { min_compaction_lag_ms: 0, ..*config };
        let mut range = self.cleanable(&any_age, now_ms, up_to)?;
        let mut count = 0;
        for slot in &range.slots {
            if slot.size > excess && !self.is_beyond(slot, now_ms, config.retention_ms)? {
                break;
            }
            excess = excess.saturating_sub(slot.size);
            count += 1;
        }
        range.end = range.slots.get(count).map_or(range.end, |next| next.segment.base);
        range.slots.truncate(count);
        Ok(range)
    }
}
