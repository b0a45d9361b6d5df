//! Finds the intact batches around damaged ones, without relying on an index or a damaged header.

use super::segment::{Cursor, Segment};
use super::walk::SCAN_CHUNK_BYTES;
use super::{Log, Slot};
use crate::LogError;
use crate::format::{BatchHeader, HEADER_LEN, check_batch};
use crate::vfs::VfsFile;
use bytes::Bytes;
use ottla_proto::{MAX_BATCH_BYTES, Offset};
use std::ops::Range;
use std::path::Path;

/// The size of a batch with a transaction marker.
const MARKER_BYTES: usize = 78;

/// The base offset, length and leader epoch of a batch.
const PREFIX_BYTES: usize = 16;

/// Positions in a batch header.
const LENGTH_AT: usize = 8;
const EPOCH_BYTES: Range<usize> = 12..16;
const LAST_OFFSET_DELTA_AT: usize = 23;

/// What a damaged segment has at an offset.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Salvaged {
    /// Intact batches, starting with the one that contains the offset.
    Batches(Bytes),
    /// The segment has no intact batch before this later offset.
    HoleUntil(Offset),
}

impl Segment {
    pub(super) fn probe(&self) -> Probe<'_> {
        Probe { path: &self.path, file: &self.file, base: self.base }
    }
}

/// Looks for batches at arbitrary positions of a segment file.
pub(crate) struct Probe<'a> {
    pub(crate) path: &'a Path,
    pub(crate) file: &'a dyn VfsFile,
    pub(crate) base: Offset,
}

impl Probe<'_> {
    fn bytes_at(&self, position: u64, len: usize, size: u64) -> Result<Vec<u8>, LogError> {
        let (mut bytes, len) = (Vec::new(), len.min(size.saturating_sub(position) as usize));
        self.file
            .read_at(position, len, &mut bytes)
            .map_err(|error| LogError::io("read", self.path, error))?;
        Ok(bytes)
    }

    pub(super) fn header_at(
        &self,
        position: u64,
        size: u64,
    ) -> Result<Option<BatchHeader>, LogError> {
        let header = BatchHeader::parse(&self.bytes_at(position, HEADER_LEN, size)?).ok();
        Ok(header.filter(|header| header.total_len() <= MAX_BATCH_BYTES))
    }

    pub(super) fn intact_at(
        &self,
        position: u64,
        size: u64,
    ) -> Result<Option<(BatchHeader, Vec<u8>)>, LogError> {
        let Some(header) = self.header_at(position, size)? else { return Ok(None) };
        let bytes = self.bytes_at(position, header.total_len(), size)?;
        Ok(check_batch(&bytes).ok().map(|header| (header, bytes)))
    }

    /// Returns the first intact batch after a damaged one.
    ///
    /// A record's value may look like a batch, and no CRC covers a base offset. So the damaged header or
    /// the bytes that follow must confirm a candidate.
    pub(crate) fn next_intact(
        &self,
        damaged: Cursor,
        size: u64,
    ) -> Result<Option<Cursor>, LogError> {
        let announced = self.header_at(damaged.position, size)?.map(|header| Cursor {
            position: damaged.position + header.total_len() as u64,
            offset: damaged.offset.saturating_add(u64::from(header.last_offset_delta) + 1),
        });
        if let Some(next) = announced
            && self
                .intact_at(next.position, size)?
                .is_some_and(|(it, _)| it.base_offset == next.offset)
        {
            return Ok(announced);
        }
        let offsets = damaged.offset.saturating_add(1)..=self.base.saturating_add(i32::MAX as u64);
        for start in (damaged.position + HEADER_LEN as u64..size).step_by(SCAN_CHUNK_BYTES) {
            let chunk = self.bytes_at(start, SCAN_CHUNK_BYTES + HEADER_LEN - 1, size)?;
            for (position, window) in (start..).zip(chunk.windows(HEADER_LEN)) {
                if !BatchHeader::parse(window).is_ok_and(|it| offsets.contains(&it.base_offset)) {
                    continue;
                }
                let Some((header, bytes)) = self.intact_at(position, size)? else { continue };
                let after = self.bytes_at(position + bytes.len() as u64, PREFIX_BYTES, size)?;
                let is_last = after.is_empty() || after == [0; PREFIX_BYTES];
                if is_last || after.starts_with(&header.next_offset().to_be_bytes()) {
                    return Ok(Some(Cursor { position, offset: header.base_offset }));
                }
            }
        }
        Ok(None)
    }
}

impl Log {
    /// Reads about `max_bytes` for a repair. Unlike [`read`](Self::read), it reaches the batches that a
    /// damaged header hides.
    ///
    /// # Errors
    /// `OutOfRange`, `Io`.
    pub fn salvage(&self, from: Offset, max_bytes: usize) -> Result<Salvaged, LogError> {
        self.salvage_with(from, max_bytes, false)
    }

    /// With `corrects_epochs`, a marker may be changed to agree with the checkpoint of epochs.
    pub(super) fn salvage_with(
        &self,
        from: Offset,
        max_bytes: usize,
        corrects_epochs: bool,
    ) -> Result<Salvaged, LogError> {
        match self.read_from_disk(from, max_bytes) {
            Err(LogError::Corrupt { .. }) => {}
            read => return read.map(Salvaged::Batches),
        }
        let (slot, end, start, generation) = {
            let state = self.state.read();
            let at = state.slot_of(from);
            let end = state.slots.get(at + 1).map_or(state.end, |next| next.segment.base);
            (state.slots[at].clone(), end, state.start, state.generation)
        };
        let segment = &slot.segment;
        let resumed =
            segment.salvaged.lock().filter(|(of, at)| *of == generation && at.offset <= from);
        let first = resumed.map_or(Cursor { position: 0, offset: segment.base }, |(_, at)| at);
        let (mut next, mut batches) = (segment.check_current().ok().map(|()| first), Vec::new());
        while let Some(at) =
            next.filter(|at| at.offset <= from || (1..max_bytes).contains(&batches.len()))
        {
            let Some((header, bytes)) = self.expected_batch(&slot, at, start, corrects_epochs)?
            else {
                next = if batches.is_empty() {
                    segment.probe().next_intact(at, slot.size)?
                } else {
                    None
                };
                continue;
            };
            *segment.salvaged.lock() = Some((generation, at));
            next = Some(Cursor {
                position: at.position + bytes.len() as u64,
                offset: header.next_offset(),
            });
            if header.next_offset() > from {
                batches.extend(bytes);
            }
        }
        Ok(match batches.is_empty() {
            true => Salvaged::HoleUntil(next.map_or(end, |at| at.offset.min(end))),
            false => Salvaged::Batches(batches.into()),
        })
    }

    /// Whether the damage at `offset` is evidently one batch, and has not the size of a marker.
    pub(super) fn hides_no_marker(&self, slot: &Slot, offset: Offset) -> Result<bool, LogError> {
        let Salvaged::HoleUntil(end) = self.salvage(offset, 1)? else { return Ok(false) };
        let (segment, last) = (&slot.segment, *slot.segment.salvaged.lock());
        let position = match last.filter(|(_, at)| at.offset < offset) {
            None if offset == segment.base => 0,
            Some((_, at))
                if let Some(header) = segment.probe().header_at(at.position, slot.size)?
                    && header.next_offset() == offset =>
            {
                at.position + header.total_len() as u64
            }
            _ => return Ok(false),
        };
        let next = segment.probe().next_intact(Cursor { position, offset }, slot.size)?;
        let len = next.map_or(slot.size, |it| it.position).saturating_sub(position);
        let header = segment.probe().bytes_at(position, HEADER_LEN, slot.size)?;
        let has =
            |at: usize, value: u64| header.get(at..at + 4) == Some(&(value as u32).to_be_bytes());
        // One flipped bit leaves either field intact.
        let is_one_batch = has(LENGTH_AT, len.wrapping_sub(LENGTH_AT as u64 + 4))
            || has(LAST_OFFSET_DELTA_AT, end - offset - 1);
        let is_cut_marker = len < MARKER_BYTES as u64 && next.is_none();
        Ok(is_one_batch && len != MARKER_BYTES as u64 && !is_cut_marker)
    }

    fn expected_batch(
        &self,
        slot: &Slot,
        at: Cursor,
        log_start: Offset,
        corrects_epochs: bool,
    ) -> Result<Option<(BatchHeader, Vec<u8>)>, LogError> {
        let fits = |header: &BatchHeader| {
            (at.offset..=at.offset.max(log_start)).contains(&header.base_offset)
                && self.confirms_epoch(header)
        };
        if let Some(found) =
            slot.segment.probe().intact_at(at.position, slot.size)?.filter(|(it, _)| fits(it))
        {
            return Ok(Some(found));
        }
        // A lost marker would cost its whole transaction. It is short enough for its CRC to correct a bit.
        let stored = slot.segment.probe().bytes_at(at.position, MARKER_BYTES, slot.size)?;
        let may_change = |bit: &usize| corrects_epochs || !EPOCH_BYTES.contains(&(bit / 8));
        Ok((0..8 * stored.len()).filter(may_change).find_map(|bit| {
            let mut bytes = stored.clone();
            bytes[bit / 8] ^= 1 << (bit % 8);
            let is_whole = |it: &BatchHeader| it.total_len() == MARKER_BYTES;
            Some((check_batch(&bytes).ok().filter(is_whole).filter(fits)?, bytes))
        }))
    }
}
