//! Maps offsets of the old partition to offsets of the restored one.
//!
//! Restored records keep their order and are numbered from 0, without the gaps that compaction
//! and deleted records left. So an offset becomes the number of records before it, and a group
//! reads the same record next.

use bytes::{BufMut as _, Bytes, BytesMut};
use ottla_commitlog::format::{BatchHeader, FormatError, Record, decode_records, encode_kept};
use std::collections::BTreeSet;

/// The new offsets of those that were asked for.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mapping {
    /// Records below it are not restored.
    from: u64,
    /// The old offsets, sorted.
    offsets: Vec<u64>,
    /// The new offsets of those that the batches have passed.
    mapped: Vec<u64>,
    records: u64,
}

impl Mapping {
    pub(crate) fn new(from: u64, offsets: impl IntoIterator<Item = u64>) -> Self {
        let offsets = BTreeSet::from_iter(offsets).into_iter().collect();
        Self { from, offsets, ..Self::default() }
    }

    /// Adds the next batch of the partition. Returns how many of its records count.
    pub(crate) fn pass(&mut self, header: &BatchHeader, batch: &Bytes) -> Result<u64, String> {
        let pending = &self.offsets[self.mapped.len()..];
        let passed = &pending[..pending.partition_point(|offset| *offset < header.next_offset())];
        let mut present = Vec::new();
        if has_records(header) && !passed.is_empty() {
            for record in decode_records(batch) {
                let offset = record.map_err(|error| error.to_string())?.offset;
                present.extend((offset >= self.from).then_some(offset));
            }
        }
        let before = |offset: &u64| self.records + present.partition_point(|at| at < offset) as u64;
        self.mapped.extend(passed.iter().map(before));
        let records = records_from(header, batch, self.from)?;
        self.records += records;
        Ok(records)
    }

    pub(crate) fn get(&self, offset: u64) -> Option<u64> {
        let index = self.offsets.binary_search(&offset).ok()?;
        Some(self.mapped.get(index).copied().unwrap_or(self.records))
    }
}

/// How many records of a batch have offsets of at least `from`. Decodes the batch only if it has
/// gaps and `from` is inside it.
pub(crate) fn records_from(header: &BatchHeader, batch: &Bytes, from: u64) -> Result<u64, String> {
    let (first, end) = (header.base_offset.max(from), header.next_offset());
    if !has_records(header) || first >= end {
        return Ok(0);
    }
    let records = u64::from(header.record_count);
    if first == header.base_offset {
        return Ok(records);
    }
    let is_without_gaps = records == header.next_offset() - header.base_offset;
    if is_without_gaps {
        return Ok(end - first);
    }
    let mut count = 0;
    for record in decode_records(batch) {
        let offset = record.map_err(|error| error.to_string())?.offset;
        count += u64::from((first..end).contains(&offset));
    }
    Ok(count)
}

/// Appends a batch's records from offset `from` on, with consecutive offsets that start at `next`.
/// Returns the offset after them.
pub(crate) fn renumber(
    (header, batch): (&BatchHeader, &Bytes),
    from: u64,
    next: u64,
    out: &mut BytesMut,
) -> Result<u64, FormatError> {
    let count = u64::from(header.record_count);
    if header.base_offset >= from && count == header.next_offset() - header.base_offset {
        // The CRC does not cover the base offset.
        out.put_u64(next);
        out.put_slice(&batch[size_of::<u64>()..]);
        return Ok(next + count);
    }
    let mut records = decode_records(batch).collect::<Result<Vec<_>, _>>()?;
    records.retain(|it| it.offset >= from);
    records.iter_mut().zip(next..).for_each(|(record, offset)| record.offset = offset);
    encode(header, &records, out)?;
    Ok(next + records.len() as u64)
}

fn encode(
    original: &BatchHeader,
    records: &[Record],
    out: &mut BytesMut,
) -> Result<(), FormatError> {
    let Some(first) = records.first() else { return Ok(()) };
    let header = BatchHeader {
        base_offset: first.offset,
        last_offset_delta: records.len() as u32 - 1,
        ..*original
    };
    match encode_kept(&header, records, None) {
        // The producer may have compressed better.
        Err(FormatError::TooLarge { .. }) if records.len() > 1 => {
            records.chunks(records.len() / 2).try_for_each(|half| encode(original, half, out))
        }
        encoded => encoded.map(|it| out.put(it)),
    }
}

/// Whether it has records of a producer, and not only control records or a placeholder.
pub(crate) fn has_records(header: &BatchHeader) -> bool {
    !header.is_placeholder() && !header.is_control()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches::tests::{batch, placeholder};

    fn map(from: u64, batches: &[Bytes], wanted: &[u64]) -> Vec<u64> {
        let mut mapping = Mapping::new(from, wanted.iter().copied());
        for batch in batches {
            let header = BatchHeader::parse(batch).expect("a header");
            mapping.pass(&header, batch).expect("a batch");
        }
        wanted.iter().map(|offset| mapping.get(*offset).expect("asked for")).collect()
    }

    #[test]
    fn without_gaps_the_start_is_taken_away() {
        let batches = [batch(10, &[0, 1, 2]), batch(13, &[0]), batch(14, &[0, 1])];
        assert_eq!(map(10, &batches, &[3, 10, 12, 13, 14, 16, 99]), [0, 0, 2, 3, 4, 6, 6]);
    }

    /// Compaction removed 11, 13 to 19, and 21.
    #[test]
    fn gaps_within_and_between_batches_do_not_count() {
        let batches = [batch(10, &[0, 2]), placeholder(13, 19), batch(20, &[0, 2, 3])];
        let wanted = [10, 11, 12, 13, 16, 20, 21, 22, 23, 24];
        assert_eq!(map(10, &batches, &wanted), [0, 1, 1, 2, 2, 2, 3, 3, 4, 5]);
    }

    /// Records deleted in the middle of a batch are not restored.
    #[test]
    fn what_is_below_the_start_does_not_count() {
        let full = [batch(10, &[0, 1, 2, 3]), batch(14, &[0])];
        assert_eq!(map(12, &full, &[10, 12, 13, 14, 15]), [0, 0, 1, 2, 3]);
        let with_gaps = [batch(10, &[0, 2, 4]), batch(15, &[0])];
        assert_eq!(map(12, &with_gaps, &[12, 13, 14, 15, 16]), [0, 1, 1, 2, 3]);
    }
}
