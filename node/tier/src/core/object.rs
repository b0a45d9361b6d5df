//! An object of records: sealed blocks of whole batches, followed by their sealed index.

use super::cipher::Cipher;
use super::manifest::{Entry, merged};
use bytes::Bytes;
use ottla_commitlog::AbortedTxn;
use ottla_commitlog::format::{batch_headers, decode_records};
use ottla_metadata::records::{ObjectId, ObjectSpan};
use ottla_proto::Offset;
use serde::{Deserialize, Serialize};
use std::ops::Range;

/// The unit of downloads. A larger batch is a block of its own.
pub(crate) const BLOCK_BYTES: usize = 1024 * 1024;

/// The same with a key index, whose reads need one batch each.
const INDEXED_BLOCK_BYTES: usize = 64 * 1024;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Block {
    pub(crate) position: u64,
    pub(crate) span: ObjectSpan,
}

#[derive(Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Index {
    pub(crate) blocks: Vec<Block>,
    /// The producer, first offset and marker of each aborted transaction that overlaps the object.
    /// So a committed read needs no other object.
    aborted: Vec<(i64, Offset, Offset)>,
}

impl Index {
    /// The blocks from the one that holds `offset` on.
    pub(crate) fn blocks_from(&self, offset: Offset) -> &[Block] {
        &self.blocks[self.blocks.partition_point(|block| block.span.until <= offset)..]
    }

    pub(crate) fn memory(&self) -> usize {
        size_of_val(&self.blocks[..]) + size_of_val(&self.aborted[..])
    }

    pub(crate) fn aborted(&self, offsets: &Range<Offset>) -> Vec<AbortedTxn> {
        // Only the local index uses the last stable offset.
        let all = self.aborted.iter().map(|&(producer_id, first_offset, last_offset)| AbortedTxn {
            producer_id,
            first_offset,
            last_offset,
            last_stable_offset: 0,
        });
        all.filter(|it| it.touches(offsets.start, offsets.end)).collect()
    }
}

pub(crate) struct ObjectBuilder {
    id: ObjectId,
    name: String,
    cipher: Cipher,
    parts: Vec<Bytes>,
    index: Index,
    /// The offset after the last block.
    pub(crate) until: Offset,
    pub(crate) bytes: u64,
}

impl ObjectBuilder {
    pub(crate) fn new(id: ObjectId, name: String, cipher: Cipher, from: Offset) -> Self {
        Self { id, name, cipher, parts: Vec::new(), index: Index::default(), until: from, bytes: 0 }
    }

    /// Adds the batches of a topic with a key index, as several blocks.
    pub(crate) fn push_indexed(&mut self, batches: &Bytes) {
        let mut start = 0;
        for (_, range) in batch_headers(batches).flatten() {
            if start < range.start && range.end - start > INDEXED_BLOCK_BYTES {
                self.push(batches.slice(start..range.start));
                start = range.start;
            }
        }
        self.push(batches.slice(start..));
    }

    /// Adds a block. Its first batch may start below [`Self::until`].
    pub(crate) fn push(&mut self, batches: Bytes) {
        let (from, position) = (self.until, self.bytes);
        let (mut first_timestamp, mut max_timestamp) = (None, -1);
        for (header, _) in batch_headers(&batches).flatten() {
            self.until = header.next_offset();
            first_timestamp.get_or_insert(header.max_timestamp);
            max_timestamp = max_timestamp.max(header.max_timestamp);
        }
        self.append(batches);
        let (until, bytes) = (self.until, self.bytes - position);
        let first_timestamp = first_timestamp.unwrap_or(-1);
        let span = ObjectSpan { from, until, bytes, first_timestamp, max_timestamp };
        self.index.blocks.push(Block { position, span });
    }

    /// Returns the object's entry and contents, or `None` if it has no blocks.
    pub(crate) fn finish(mut self, aborted: &[AbortedTxn]) -> Option<(Entry, Vec<Bytes>)> {
        let span = merged(self.index.blocks.iter().map(|block| block.span))?;
        self.index.aborted =
            aborted.iter().map(|it| (it.producer_id, it.first_offset, it.last_offset)).collect();
        let index_position = self.bytes;
        self.append(super::encode(&self.index).into());
        let span = ObjectSpan { bytes: self.bytes, ..span };
        Some((
            Entry { id: self.id, span, objects: 1, index_position, cipher: self.cipher },
            self.parts,
        ))
    }

    fn append(&mut self, data: Bytes) {
        for part in self.cipher.seal((&self.name, self.bytes), data) {
            self.bytes += part.len() as u64;
            self.parts.push(part);
        }
    }
}

/// Selects about `max_bytes` of the batches that hold `offsets`, and at least one. Also returns the
/// offset after them.
pub(crate) fn select(block: &Bytes, offsets: &Range<Offset>, max_bytes: usize) -> (Bytes, Offset) {
    let (mut taken, mut next): (Option<Range<usize>>, _) = (None, offsets.start);
    for (header, range) in batch_headers(block).flatten() {
        if header.next_offset() <= offsets.start {
            continue;
        }
        let start = taken.as_ref().map_or(range.start, |taken| taken.start);
        if taken.is_some() && (header.base_offset >= offsets.end || range.end - start > max_bytes) {
            break;
        }
        (taken, next) = (Some(start..range.end), header.next_offset());
    }
    let taken = block.slice(taken.unwrap_or_default());
    // A small slice would keep the whole block in memory.
    (if 2 * taken.len() < block.len() { Bytes::copy_from_slice(&taken) } else { taken }, next)
}

/// Finds the first record in `offsets` that is not older than a time.
pub(crate) fn find_time(
    block: &Bytes,
    offsets: &Range<Offset>,
    timestamp_ms: i64,
) -> Result<Option<(Offset, i64)>, String> {
    for (header, range) in batch_headers(block).flatten() {
        if header.max_timestamp < timestamp_ms || header.next_offset() <= offsets.start {
            continue;
        }
        for record in decode_records(&block.slice(range)) {
            let record = record.map_err(|error| error.to_string())?;
            if offsets.contains(&record.offset) && record.timestamp_ms >= timestamp_ms {
                return Ok(Some((record.offset, record.timestamp_ms)));
            }
        }
    }
    Ok(None)
}

/// The largest timestamp of the records in `offsets`.
pub(crate) fn max_time(block: &Bytes, offsets: &Range<Offset>) -> Option<i64> {
    let of_batch = |(_, range): (_, Range<usize>)| {
        let batch = block.slice(range);
        let records = decode_records(&batch).flatten().filter(|it| offsets.contains(&it.offset));
        records.map(|record| record.timestamp_ms).max()
    };
    batch_headers(block).flatten().filter_map(of_batch).max()
}

/// Joins the small reads of a busy disk, because each block later costs a request to the store.
/// `read` also returns the limit that it has applied.
pub(crate) fn read_block<E>(
    mut from: Offset,
    mut left: usize,
    read: impl Fn(Offset, usize) -> Result<(Bytes, usize), E>,
) -> Result<Bytes, E> {
    let mut parts = Vec::new();
    while left > 0 {
        let (batches, step) = read(from, left)?;
        let last = batch_headers(&batches).flatten().last();
        let Some((last, _)) = last.filter(|_| parts.is_empty() || batches.len() <= left) else {
            break;
        };
        (from, left) = (last.next_offset(), left.saturating_sub(step.max(batches.len())));
        parts.push(batches);
    }
    Ok(if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() })
}
