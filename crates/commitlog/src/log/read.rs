//! Reads: positioned reads of shared files, outside every lock. How far a file may be read is
//! looked up once per read.

use super::segment::Segment;
use super::walk::WalkedBatch;
use super::{Log, Slot};
use crate::LogError;
use crate::format::{BatchHeader, TimestampType, batch_headers, check_batch, decode_records};
use crate::vfs::VfsFile as _;
use bytes::Bytes;
use ottla_proto::Offset;
use std::ops::Range;

/// Most bytes that one read returns, unless a single batch is larger. It keeps a caller without a
/// limit from loading a whole segment into memory.
const MAX_READ_BYTES: usize = 2 * ottla_proto::MAX_FETCH_BYTES;

/// The segments that a read uses; valid while the generation stays the same.
struct View {
    slots: Vec<Slot>,
    start: Offset,
    end: Offset,
    generation: u64,
}

impl View {
    /// The error for a gap. Even a compacted log has a batch for every offset.
    fn missing(&self, offset: Offset) -> LogError {
        let slot =
            self.slots.iter().rfind(|slot| slot.segment.base <= offset).unwrap_or(&self.slots[0]);
        let reason = format!("offset {offset} is missing from this file, or was in a lost one");
        LogError::corrupt(&slot.segment.path, slot.size, reason)
    }
}

impl Log {
    /// Whole batches from the one that holds `from` on, without any that has an offset at or
    /// above `up_to`. Returns about `max_bytes`, but at least one batch if there is one,
    /// however large. Empty if there is none, as at the log end. The first batch may begin
    /// below `from`.
    ///
    /// # Errors
    /// `OutOfRange` for a `from` below the log start or above the log end; `Io`; `Corrupt`.
    /// None of them takes the log offline.
    pub fn read(&self, from: Offset, up_to: Offset, max_bytes: usize) -> Result<Bytes, LogError> {
        let read = self.consistently(from, 1, |view| {
            let limit = up_to.min(view.end);
            if from < limit
                && let Some(bytes) = self.tail.read(from, limit, max_bytes.min(MAX_READ_BYTES))
            {
                return Ok(bytes);
            }
            self.read_slot(view, from..limit, max_bytes)
        });
        if let Err(error @ (LogError::Corrupt { .. } | LogError::Io { .. })) = &read
            && !error.is_transient()
        {
            self.record_damage(from, error);
        }
        read
    }

    /// Reads one segment, bypassing the cache of recent records.
    pub(super) fn read_from_disk(&self, from: Offset, max_bytes: usize) -> Result<Bytes, LogError> {
        self.consistently(from, 1, |view| self.read_slot(view, from..view.end, max_bytes))
    }

    /// Reads only from memory, for a caller that must not wait for a disk. `None` if
    /// the records are not in memory.
    ///
    /// # Errors
    /// `OutOfRange`.
    pub fn read_hot(
        &self,
        from: Offset,
        up_to: Offset,
        max_bytes: usize,
    ) -> Result<Option<Bytes>, LogError> {
        self.consistently(from, 0, |view| {
            let limit = up_to.min(view.end);
            if from >= limit {
                return Ok(Some(Bytes::new()));
            }
            Ok(self.tail.read_if_held(from, limit, max_bytes.min(MAX_READ_BYTES)))
        })
    }

    /// The first record below `up_to` whose timestamp is at least `timestamp_ms`: its offset
    /// and timestamp. Compares the largest timestamp of each segment, then searches one
    /// segment by its indexes. (Timestamps need not ascend, so a binary search over segments
    /// is not possible.)
    ///
    /// # Errors
    /// `Io`, `Corrupt`.
    pub fn offset_for_timestamp(
        &self,
        timestamp_ms: i64,
        up_to: Offset,
    ) -> Result<Option<(Offset, i64)>, LogError> {
        let start = self.bounds().start;
        let found = self.consistently(start, usize::MAX, |view| {
            let limit = up_to.min(view.end);
            for (index, slot) in view.slots.iter().enumerate() {
                if let Some(found) = self.find_timestamp(slot, timestamp_ms, start, limit)? {
                    return Ok(Some(found));
                }
                // A lost record may have been the match.
                if let Some(next) = view.slots.get(index + 1).filter(|_| slot.segment.base < limit)
                {
                    self.check_complete(slot, next.segment.base)?;
                }
            }
            Ok(None)
        });
        match found {
            // Records were deleted since the start was read.
            Err(LogError::OutOfRange { .. }) if self.bounds().start > start => {
                self.offset_for_timestamp(timestamp_ms, up_to)
            }
            found => found,
        }
    }

    /// The first record at or above `from` and below `up_to`: its offset, and the timestamp of
    /// the first record of its batch, or the largest one if the batch has no other.
    /// Transaction markers do not count. Reads headers, and the records only of a batch that
    /// is skipped or that compaction has partly removed.
    ///
    /// # Errors
    /// `OutOfRange` as for [`read`](Self::read); `Io`, `Corrupt`.
    pub fn timestamp_from(
        &self,
        from: Offset,
        up_to: Offset,
    ) -> Result<Option<(Offset, i64)>, LogError> {
        self.consistently(from, usize::MAX, |view| {
            let limit = up_to.min(view.end);
            let interval = self.config().index_interval_bytes;
            let mut next = from;
            for slot in &view.slots {
                let segment = &slot.segment;
                let mut walker = segment.walk_near(self.vfs(), from, slot.size, interval)?;
                while next < limit
                    && let Some((header, position)) = walker.next_header()?
                {
                    if header.last_offset() < next {
                        continue;
                    }
                    if header.base_offset > next {
                        return Err(view.missing(next));
                    }
                    if !header.is_control()
                        && let Some(offset) = first_left(segment, &header, position, next)?
                    {
                        return Ok((offset < limit).then(|| (offset, first_timestamp(&header))));
                    }
                    // Callers never return to these offsets, so the header must be intact.
                    check_batch(&bytes_of(segment, &header, position)?)
                        .map_err(|error| LogError::corrupt(&segment.path, position, error))?;
                    next = header.next_offset();
                }
                if next >= limit {
                    return Ok(None);
                }
            }
            Err(view.missing(next))
        })
    }

    /// Runs `body` on the segments from the one that holds `from` on, at most `slots` of them.
    /// Repeats it if the log was truncated meanwhile.
    fn consistently<T>(
        &self,
        from: Offset,
        slots: usize,
        body: impl Fn(&View) -> Result<T, LogError>,
    ) -> Result<T, LogError> {
        loop {
            let view = {
                let state = self.state.read();
                if from < state.start || from > state.end {
                    let (start, end) = (state.start, state.end);
                    return Err(LogError::OutOfRange { requested: from, start, end });
                }
                let first = state.slot_of(from);
                let slots = state.slots.iter().skip(first).take(slots).cloned().collect();
                View { slots, start: state.start, end: state.end, generation: state.generation }
            };
            let result = body(&view);
            if !self.was_overtaken(view.generation, &view.slots, &result) {
                return result;
            }
        }
    }

    /// Whether a read of `slots` must be repeated, because the log has changed under it.
    pub(super) fn was_overtaken<T>(
        &self,
        generation: u64,
        slots: &[Slot],
        result: &Result<T, LogError>,
    ) -> bool {
        let state = self.state.read();
        let is_gone = |slot: &Slot| {
            !std::sync::Arc::ptr_eq(
                &slot.segment,
                &state.slots[state.slot_of(slot.segment.base)].segment,
            )
        };
        state.generation != generation || (result.is_err() && slots.iter().any(is_gone))
    }

    fn read_slot(
        &self,
        view: &View,
        wanted: Range<Offset>,
        max_bytes: usize,
    ) -> Result<Bytes, LogError> {
        let slot = &view.slots[0];
        let segment = &slot.segment;
        let Range { start: from, end: limit } = wanted;
        if from >= limit {
            return Ok(Bytes::new());
        }
        segment.check_current()?;
        let interval = self.config().index_interval_bytes;
        let found = segment.locate_exactly(self.vfs(), from, view.start, slot.size, interval)?;
        let (first, position) = found.ok_or_else(|| view.missing(from))?;
        if first.base_offset > from || first.last_offset() >= view.end {
            let (base, last) = (first.base_offset, first.last_offset());
            let reason = format!("found offsets {base} to {last} while looking for {from}");
            return Err(LogError::corrupt(&segment.path, position, reason));
        }
        if first.last_offset() >= limit {
            return Ok(Bytes::new());
        }
        let left = usize::try_from(slot.size - position).unwrap_or(usize::MAX);
        let want = max_bytes.min(MAX_READ_BYTES).max(first.total_len()).min(left);
        let mut buffer = Vec::new();
        segment
            .file
            .read_at(position, want, &mut buffer)
            .map_err(|error| LogError::io("read", &segment.path, error))?;
        let bytes = Bytes::from(buffer);
        let (mut take, mut next) = (0, first.base_offset);
        for batch in batch_headers(&bytes) {
            match batch {
                // A batch with a wrong offset, epoch or CRC is an error only for a reader that
                // asks for it. Another replica may have it.
                Ok((header, range))
                    if header.base_offset == next
                        && header.last_offset() < limit
                        && self.confirms_epoch(&header)
                        && check_batch(&bytes[range.clone()]).is_ok() =>
                {
                    (take, next) = (range.end, header.next_offset());
                }
                // Above the limit, or cut off at the end of what was read.
                _ => break,
            }
        }
        if take == 0 {
            let reason = match check_batch(&bytes) {
                Ok(header) if !self.confirms_epoch(&header) => {
                    let epoch = header.leader_epoch;
                    format!("leader epoch {epoch} of offset {from} contradicts the checkpoint")
                }
                Ok(_) => "the batch changed while it was being read".to_owned(),
                Err(error) => error.to_string(),
            };
            return Err(LogError::corrupt(&segment.path, position, reason));
        }
        Ok(bytes.slice(..take))
    }
}

impl Log {
    /// The first record in `slot` with at least that timestamp, if it is within
    /// `start..limit`.
    fn find_timestamp(
        &self,
        slot: &Slot,
        timestamp_ms: i64,
        start: Offset,
        limit: Offset,
    ) -> Result<Option<(Offset, i64)>, LogError> {
        let (vfs, segment) = (self.vfs(), &slot.segment);
        let interval = self.config().index_interval_bytes;
        if self.largest_timestamp(slot)? < Some(timestamp_ms) {
            return Ok(None);
        }
        let from = segment.offset_near_timestamp(vfs, timestamp_ms, slot.size, interval)?;
        let mut walker = segment.walk_near(vfs, from.max(start), slot.size, interval)?;
        // The index has confirmed the offset of any batch that it points to.
        let indexed = walker.peek()?.filter(|_| walker.position() > 0);
        let first = indexed.map_or(segment.base, |header| header.base_offset);
        let mut walker = walker.checking_offsets(first, start);
        while let Some(WalkedBatch { header, position, bytes }) = walker.next_batch()? {
            if header.base_offset >= limit {
                return Ok(None);
            }
            let corrupt = |error| LogError::corrupt(&segment.path, position, error);
            // The caller never returns to a skipped batch, so its header must be intact.
            check_batch(bytes).map_err(corrupt)?;
            if header.max_timestamp < timestamp_ms || header.last_offset() < start {
                continue;
            }
            for record in decode_records(&Bytes::copy_from_slice(bytes)) {
                let record = record.map_err(corrupt)?;
                if record.offset >= limit {
                    return Ok(None);
                }
                if record.offset >= start && record.timestamp_ms >= timestamp_ms {
                    return Ok(Some((record.offset, record.timestamp_ms)));
                }
            }
        }
        Ok(None)
    }
}

/// The first remaining record at or above `from` in a batch that ends there or later.
fn first_left(
    segment: &Segment,
    header: &BatchHeader,
    position: u64,
    from: Offset,
) -> Result<Option<Offset>, LogError> {
    let covers = header.next_offset() - header.base_offset;
    match u64::from(header.record_count) {
        0 => return Ok(None),
        count if count == covers => return Ok(Some(header.base_offset.max(from))),
        _ => {}
    }
    for record in decode_records(&bytes_of(segment, header, position)?) {
        let record = record.map_err(|error| LogError::corrupt(&segment.path, position, error))?;
        if record.offset >= from {
            return Ok(Some(record.offset));
        }
    }
    Ok(None)
}

/// Reads a whole batch.
fn bytes_of(segment: &Segment, header: &BatchHeader, position: u64) -> Result<Bytes, LogError> {
    let mut buffer = Vec::new();
    segment
        .file
        .read_at(position, header.total_len(), &mut buffer)
        .map_err(|error| LogError::io("read", &segment.path, error))?;
    Ok(buffer.into())
}

/// The base timestamp, unless its field holds something else.
fn first_timestamp(header: &BatchHeader) -> i64 {
    let at_append = header.timestamp_type() == TimestampType::LogAppendTime;
    if at_append || header.delete_horizon_ms().is_some() {
        header.max_timestamp
    } else {
        header.base_timestamp
    }
}
