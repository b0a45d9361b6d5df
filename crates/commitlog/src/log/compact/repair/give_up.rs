//! Replaces batches that no copy has, once their loss is accepted.
//!
//! Without its marker, a transaction would share the outcome of its producer's next one. So if a hole may
//! hide markers, its first offsets abort the open transactions. A placeholder takes the rest.

use super::Repair;
use crate::format::{
    BatchHeader, EndTxnMarker, Placeholder, TimestampType, TxnOutcome, ValidBatch, batch_headers,
    encode_marker, encode_placeholder,
};
use crate::log::segment::log_path;
use crate::log::{Log, salvage};
use crate::{ActiveProducer, LogError, Salvaged};
use bytes::BytesMut;
use ottla_proto::Offset;
use std::ops::Range;

/// Tells these markers from a coordinator's.
const TIMESTAMP_MS: i64 = 0;

/// Whether a batch is one of those that were given up, rather than their replacement.
pub(super) fn is_given_up(header: &BatchHeader, holes: &[Range<Offset>]) -> bool {
    let is_replacement =
        header.is_placeholder() || (header.is_control() && header.max_timestamp == TIMESTAMP_MS);
    !is_replacement && holes.iter().any(|hole| hole.contains(&header.base_offset))
}

impl Log {
    /// Finds batches that were given up while this replica was away. Their segments are copied to
    /// `set-aside`, and count as damaged, so that a repair makes the replicas equal again.
    ///
    /// # Errors
    /// `DiskFull`, `Io`.
    pub fn set_aside_given_up(&self, holes: &[Range<Offset>], now_ms: i64) -> Result<(), LogError> {
        let slots = self.state.read().slots.clone();
        for (index, slot) in slots.iter().enumerate() {
            let (base, end) =
                (slot.segment.base, slots.get(index + 1).map_or(Offset::MAX, |it| it.segment.base));
            let firsts = holes
                .iter()
                .filter(|it| it.start < end && base < it.end)
                .map(|it| it.start.max(base));
            let mut headers = firsts
                .filter_map(|at| BatchHeader::parse(&self.read(at, Offset::MAX, 1).ok()?).ok());
            let is_damaged = self.damage.lock().contains_key(&base);
            if !is_damaged && let Some(header) = headers.find(|it| is_given_up(it, holes)) {
                let copy = log_path(&salvage::tail_dir(&self.dir, now_ms), base);
                salvage::copy(self.vfs(), &slot.segment.file, 0..slot.size, &copy)?;
                self.record_damage(header.base_offset, &"it has records whose loss was accepted");
            }
        }
        Ok(())
    }
}

impl Repair {
    /// Makes the repair accept only replacements at these offsets.
    pub fn exclude(&mut self, holes: Vec<Range<Offset>>) {
        self.holes = holes;
    }

    /// The transactions whose marker may be in the hole at the next offset.
    fn undecided(&self) -> Result<Vec<ActiveProducer>, LogError> {
        let mut open = self.replay(&mut drop)?.active();
        open.retain(|it| it.open_since.is_some());
        if !open.is_empty() && self.log.hides_no_marker(&self.old, self.remaining.start)? {
            open.clear();
        }
        Ok(open)
    }

    /// How far the hole at the next offset must reach, to have an offset for each abort marker.
    ///
    /// # Errors
    /// `Io`; `Corrupt` for other damage.
    pub fn min_hole_end(&self) -> Result<Offset, LogError> {
        let (mut end, needed) =
            (self.remaining.start, self.remaining.start + self.undecided()?.len() as u64);
        while end < needed.min(self.remaining.end) {
            end = match self.log.salvage(end, 1)? {
                Salvaged::HoleUntil(next) => next.min(needed),
                Salvaged::Batches(batches) => batch_headers(&batches)
                    .next()
                    .transpose()?
                    .map_or(needed, |(it, _)| it.next_offset()),
            };
        }
        Ok(end)
    }

    /// Replaces the next offsets below `end`. Returns false if their leader epochs are unknown, or if
    /// they are too few for the markers.
    ///
    /// # Errors
    /// As [`append`](Self::append).
    pub fn give_up(&mut self, end: Offset) -> Result<bool, LogError> {
        let mut undecided = self.undecided()?;
        while let Some(Range { start, .. }) = self.remaining().filter(|it| it.start < end) {
            let Some(epoch) = self.log.epoch_of(start).and_then(|it| self.log.end_of_epoch(it))
            else {
                return Ok(false);
            };
            let batch = match undecided.pop() {
                Some(producer) => {
                    let mut marker = ValidBatch::marker(abort_marker(&producer))?;
                    marker.stamp(start, epoch.epoch);
                    BytesMut::from(marker.as_bytes())
                }
                None => encode_placeholder(&Placeholder {
                    base_offset: start,
                    last_offset: end
                        .min(epoch.end_offset)
                        .clamp(start + 1, start + i32::MAX as u64)
                        - 1,
                    leader_epoch: epoch.epoch,
                    max_timestamp_ms: TIMESTAMP_MS,
                    timestamp_type: TimestampType::CreateTime,
                    producer: None,
                    transactional: false,
                    control: false,
                }),
            };
            if self.append(&batch.freeze(), false)? == 0 {
                return Ok(false);
            }
        }
        // At the log end, the leader can still append the other markers.
        Ok(undecided.is_empty() || self.remaining.start < end || end == self.log.bounds().end)
    }
}

fn abort_marker(producer: &ActiveProducer) -> BytesMut {
    let marker = EndTxnMarker {
        kind: TxnOutcome::Abort,
        coordinator_epoch: producer.coordinator_epoch.max(0),
    };
    encode_marker(&marker, producer.id.max(0), producer.epoch.max(0), TIMESTAMP_MS)
}
