//! The format of the journal. Each commit writes one frame. Numbers are big-endian.
//!
//! ```text
//! frame:  CRC-32C of the rest u32 · sequence u64 · length of the records u32 · records
//! append: 1 · name length u16 · log name · segment u64 · position u64 · length u32 · bytes
//! forget: 2 · name length u16 · log name
//! ```

use bytes::{Buf as _, BufMut as _, Bytes};
use ottla_proto::Offset;

pub(super) const HEADER_BYTES: usize = 16;

const CRC_BYTES: usize = 4;
const APPEND: u8 = 1;
const FORGET: u8 = 2;

pub(super) struct FrameBuilder(Vec<u8>);

impl FrameBuilder {
    /// Reuses the memory of an earlier frame.
    pub(super) fn new(mut buffer: Vec<u8>) -> Self {
        buffer.clear();
        buffer.resize(HEADER_BYTES, 0);
        Self(buffer)
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.len() == HEADER_BYTES
    }

    pub(super) fn append(&mut self, log: &str, segment: Offset, position: u64, chunks: &[Bytes]) {
        self.start_record(APPEND, log);
        self.0.put_u64(segment);
        self.0.put_u64(position);
        self.0.put_u32(chunks.iter().map(Bytes::len).sum::<usize>() as u32);
        chunks.iter().for_each(|chunk| self.0.put_slice(chunk));
    }

    pub(super) fn forget(&mut self, log: &str) {
        self.start_record(FORGET, log);
    }

    fn start_record(&mut self, kind: u8, log: &str) {
        self.0.put_u8(kind);
        self.0.put_u16(log.len() as u16);
        self.0.put_slice(log.as_bytes());
    }

    pub(super) fn finish(self, sequence: u64) -> Vec<u8> {
        let mut bytes = self.0;
        let length = (bytes.len() - HEADER_BYTES) as u32;
        let mut header = &mut bytes[CRC_BYTES..HEADER_BYTES];
        header.put_u64(sequence);
        header.put_u32(length);
        let crc = crc32c::crc32c(&bytes[CRC_BYTES..]);
        (&mut bytes[..CRC_BYTES]).put_u32(crc);
        bytes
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

    pub(super) fn len(&self) -> usize {
        HEADER_BYTES + self.records.len()
    }

    /// The name of each record's log, and its append; `None` for a forget record.
    pub(super) fn records(&self) -> impl Iterator<Item = (&'a str, Option<Append<'a>>)> {
        let mut rest = self.records;
        std::iter::from_fn(move || {
            let (kind, length) = (rest.try_get_u8().ok()?, rest.try_get_u16().ok()?);
            let log = std::str::from_utf8(rest.split_off(..usize::from(length))?).ok()?;
            if kind == FORGET {
                return Some((log, None));
            }
            let (segment, position) = (rest.try_get_u64().ok()?, rest.try_get_u64().ok()?);
            let length = rest.try_get_u32().ok()?;
            let bytes = rest.split_off(..length as usize)?;
            Some((log, Some(Append { segment, position, bytes })))
        })
    }
}
