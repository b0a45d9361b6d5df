//! The format of the journal. Each commit writes one frame. Numbers are big-endian.
//!
//! ```text
//! frame:  CRC-32C of the rest u32 · sequence u64 · length of the records u32 · records
//! append: 1 · name length u16 · log name · segment u64 · position u64 · length u32 · bytes
//! forget: 2 · name length u16 · log name
//! epochs: 3 · name length u16 · log name · length u32 · the checkpoint of leader epochs
//! ```

use crate::format::{batch_headers, check_batch};
use crate::log::torn::flipped_bit;
use bytes::{Buf as _, BufMut as _, Bytes};
use ottla_proto::Offset;

pub(super) const HEADER_BYTES: usize = 16;

const CRC_BYTES: usize = 4;
const APPEND: u8 = 1;
const FORGET: u8 = 2;
const EPOCHS: u8 = 3;

/// More than any release writes.
pub(super) const MAX_FRAME_BYTES: usize = 17 * 1024 * 1024;

/// The sequence and the total length that a header claims.
pub(super) fn peek(bytes: &[u8]) -> Option<(u64, usize)> {
    let mut fields = bytes.get(CRC_BYTES..HEADER_BYTES)?;
    Some((fields.get_u64(), HEADER_BYTES + fields.get_u32() as usize))
}

/// Builds a frame without copying the appended bytes.
#[derive(Default)]
pub(super) struct FrameBuilder<'a> {
    /// The fields of all records.
    fields: Vec<u8>,
    /// For each record, the end of its fields and the bytes that follow them.
    records: Vec<(usize, &'a [Bytes])>,
    header: [u8; HEADER_BYTES],
}

impl<'a> FrameBuilder<'a> {
    pub(super) fn append(
        &mut self,
        log: &str,
        segment: Offset,
        position: u64,
        chunks: &'a [Bytes],
    ) {
        self.start_record(APPEND, log);
        self.fields.put_u64(segment);
        self.fields.put_u64(position);
        self.fields.put_u32(chunks.iter().map(Bytes::len).sum::<usize>() as u32);
        self.records.push((self.fields.len(), chunks));
    }

    pub(super) fn forget(&mut self, log: &str) {
        self.start_record(FORGET, log);
        self.records.push((self.fields.len(), &[]));
    }

    pub(super) fn epochs(&mut self, log: &str, checkpoint: &'a Bytes) {
        self.start_record(EPOCHS, log);
        self.fields.put_u32(checkpoint.len() as u32);
        self.records.push((self.fields.len(), std::slice::from_ref(checkpoint)));
    }

    fn start_record(&mut self, kind: u8, log: &str) {
        self.fields.put_u8(kind);
        self.fields.put_u16(log.len() as u16);
        self.fields.put_slice(log.as_bytes());
    }

    /// Returns the frame in pieces.
    pub(super) fn finish(&mut self, sequence: u64) -> Vec<&[u8]> {
        let (mut pieces, mut start): (Vec<&[u8]>, _) = (vec![&[]], 0);
        for &(end, chunks) in &self.records {
            pieces.push(&self.fields[std::mem::replace(&mut start, end)..end]);
            pieces.extend(chunks.iter().map(|chunk| &chunk[..]));
        }
        let (mut checksum, covered) = self.header.split_at_mut(CRC_BYTES);
        let mut rest = &mut *covered;
        rest.put_u64(sequence);
        rest.put_u32(pieces.iter().map(|piece| piece.len()).sum::<usize>() as u32);
        let crc = crc32c::crc32c(covered);
        checksum.put_u32(pieces.iter().fold(crc, |crc, piece| crc32c::crc32c_append(crc, piece)));
        pieces[0] = &self.header;
        pieces
    }
}

pub(super) struct Frame<'a> {
    pub(super) sequence: u64,
    records: &'a [u8],
}

/// Bytes that belong at a position of a segment.
pub(super) struct Append<'a> {
    pub(super) segment: Offset,
    pub(super) position: u64,
    pub(super) bytes: &'a [u8],
}

impl Append<'_> {
    pub(super) fn end(&self) -> u64 {
        self.position.saturating_add(self.bytes.len() as u64)
    }
}

pub(super) enum Record<'a> {
    Append(Append<'a>),
    Forget,
    Epochs(&'a [u8]),
}

impl<'a> Frame<'a> {
    /// The frame at the start of `bytes`, if it is intact and its sequence is acceptable.
    pub(super) fn parse(bytes: &'a [u8], accepts: impl Fn(u64) -> bool) -> Option<Self> {
        let mut header = bytes.get(..HEADER_BYTES)?;
        let (crc, sequence, length) = (header.get_u32(), header.get_u64(), header.get_u32());
        if !accepts(sequence) {
            return None;
        }
        let frame = bytes.get(..HEADER_BYTES + length as usize)?;
        (crc32c::crc32c(&frame[CRC_BYTES..]) == crc)
            .then(|| Self { sequence, records: &frame[HEADER_BYTES..] })
    }

    /// The second frame of a file whose first has one corrupt field, and its position. A frame that
    /// was only torn is followed by nothing or by stale frames, which do not match its header.
    pub(super) fn after_corrupt_first(bytes: &'a [u8]) -> Option<(usize, Self)> {
        let mut header =
            bytes.get(..HEADER_BYTES).filter(|header| **header != [0; HEADER_BYTES])?;
        let (crc, sequence, length) = (header.get_u32(), header.get_u64(), header.get_u32());
        let end = HEADER_BYTES + length as usize;
        (HEADER_BYTES..bytes.len()).find_map(|at| {
            let is_next = |found: u64| found == sequence.wrapping_add(1);
            let frame = Self::parse(&bytes[at..], |found| at == end || is_next(found))?;
            let records = &bytes[HEADER_BYTES..at];
            let fields = [
                &frame.sequence.wrapping_sub(1).to_be_bytes()[..],
                &(records.len() as u32).to_be_bytes(),
                records,
            ];
            let confirms_crc = || fields.into_iter().fold(0, crc32c::crc32c_append) == crc;
            ((at == end && is_next(frame.sequence)) || confirms_crc()).then_some((at, frame))
        })
    }

    /// Corrects the frame at the start of `bytes`, if one flipped bit explains why it is invalid. A
    /// damaged last frame is otherwise indistinguishable from an unfinished write.
    pub(super) fn correct(bytes: &mut [u8], accepts: impl Fn(u64) -> bool) -> bool {
        let Some(mut header) = bytes.get(..HEADER_BYTES) else { return false };
        let (crc, _, length) = (header.get_u32(), header.get_u64(), header.get_u32());
        let covered = CRC_BYTES..HEADER_BYTES + length as usize;
        let by_crc = bytes.get(covered.clone()).and_then(|it| match crc32c::crc32c(it) ^ crc {
            difference if difference.is_power_of_two() => {
                Some(difference.swap_bytes().ilog2() as usize)
            }
            difference => flipped_bit(difference, covered),
        });
        let of_length = 8 * (HEADER_BYTES - size_of::<u32>())..8 * HEADER_BYTES;
        by_crc.into_iter().chain(of_length).any(|bit| {
            bytes[bit / 8] ^= 1 << (bit % 8);
            // Other damage matches some bit by chance, but then fails the CRC of a batch.
            let is_intact = Frame::parse(bytes, &accepts).is_some_and(|it| it.has_intact_batches());
            bytes[bit / 8] ^= u8::from(!is_intact) << (bit % 8);
            is_intact
        })
    }

    fn has_intact_batches(&self) -> bool {
        self.records().all(|(_, record)| {
            let Record::Append(Append { bytes, .. }) = record else { return true };
            batch_headers(bytes)
                .all(|it| it.is_ok_and(|(_, range)| check_batch(&bytes[range]).is_ok()))
        })
    }

    pub(super) fn len(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// Each record, with the name of its log.
    pub(super) fn records(&self) -> impl Iterator<Item = (&'a str, Record<'a>)> {
        let mut rest = self.records;
        std::iter::from_fn(move || {
            let (kind, length) = (rest.try_get_u8().ok()?, rest.try_get_u16().ok()?);
            let log = std::str::from_utf8(rest.split_off(..usize::from(length))?).ok()?;
            if kind == FORGET {
                return Some((log, Record::Forget));
            }
            if kind == EPOCHS {
                let length = rest.try_get_u32().ok()?;
                return Some((log, Record::Epochs(rest.split_off(..length as usize)?)));
            }
            let (segment, position) = (rest.try_get_u64().ok()?, rest.try_get_u64().ok()?);
            let length = rest.try_get_u32().ok()?;
            let bytes = rest.split_off(..length as usize)?;
            Some((log, Record::Append(Append { segment, position, bytes })))
        })
    }
}
