//! Returns a former primary's log to the last offset at which it agrees with its successor.

use super::Log;
use crate::format::batch_headers;

use crate::{LogError, Rewind};
use ottla_proto::{LeaderEpoch, Offset};
use std::collections::BTreeMap;

const READ_BYTES: usize = 1024 * 1024;

impl Log {
    /// The first offset of each transaction that is open at `offset`, by its producer.
    ///
    /// # Errors
    /// As [`Log::producers_at`].
    pub fn transactions_at(&self, offset: Offset) -> Result<BTreeMap<i64, Offset>, LogError> {
        let (_, producers) = self.replay_producers(offset)?;
        Ok(producers.active().into_iter().filter_map(|it| Some((it.id, it.open_since?))).collect())
    }

    /// Plans to discard everything from `end` on, and the transactions that are open there. That can
    /// reopen earlier ones, so it also returns their markers, which must be appended again.
    ///
    /// # Errors
    /// `Io`, `Corrupt`, or `OutOfRange` if retention interferes.
    pub fn plan_rewind(
        &self,
        end: Offset,
        epoch: LeaderEpoch,
    ) -> Result<(Rewind, Vec<Vec<u8>>), LogError> {
        let (start, end) = (self.bounds().start, self.batch_start(end)?);
        let offset = self.transactions_at(end)?.into_values().fold(end, Offset::min);
        let (mut open, mut markers, mut next) = (self.transactions_at(offset)?, Vec::new(), offset);
        while offset > start && next < end && !open.is_empty() {
            let batches = self.read(next, Offset::MAX, READ_BYTES)?;
            next = end;
            for (header, range) in batch_headers(&batches).flatten() {
                next = header.next_offset();
                // Compaction may have emptied the marker.
                if header.is_control() && open.remove(&header.producer_id).is_some() {
                    markers.push((!header.is_placeholder()).then(|| batches[range].to_vec()));
                }
            }
        }
        Ok(match markers.into_iter().collect() {
            Some(markers) if offset > start && open.is_empty() => {
                (Rewind { epoch, offset, resets: false }, markers)
            }
            _ => (
                Rewind { epoch, offset: self.batch_start(end.min(start))?, resets: true },
                Vec::new(),
            ),
        })
    }

    fn batch_start(&self, offset: Offset) -> Result<Offset, LogError> {
        if offset < self.bounds().start {
            return Ok(offset);
        }
        let batch = self.read(offset, Offset::MAX, 1)?;
        Ok(batch_headers(&batch)
            .flatten()
            .next()
            .map_or(offset, |(it, _)| it.base_offset.min(offset)))
    }

    /// The configured rewind, if a replica in `epoch` has yet to apply it.
    #[must_use]
    pub fn pending_rewind(&self, epoch: LeaderEpoch) -> Option<Rewind> {
        let rewind = self.config().rewind.filter(|it| it.epoch <= epoch)?;
        (self.last_epoch() < Some(rewind.epoch) && self.bounds().end > rewind.offset)
            .then_some(rewind)
    }

    /// Sets the discarded records aside, and removes them.
    ///
    /// # Errors
    /// As [`Log::truncate_to`].
    pub fn rewind(
        &self,
        Rewind { offset, resets, .. }: Rewind,
        now_ms: i64,
    ) -> Result<(), LogError> {
        // An attempt that failed on damaged batches has already made the copy.
        if self.damage().iter().all(|damage| damage.diverges_at != Some(offset)) {
            self.set_aside_tail(offset, now_ms)?;
        }
        if resets || offset < self.bounds().start {
            self.reset_to(offset)
        } else {
            self.truncate_to(offset)
        }
    }
}
