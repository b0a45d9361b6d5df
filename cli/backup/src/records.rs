//! Counts the records of a batch that belong to a backup.

use bytes::Bytes;
use ottla_commitlog::format::{BatchHeader, decode_records};

/// Returns false for control batches and placeholders.
pub(crate) fn has_records(header: &BatchHeader) -> bool {
    !header.is_placeholder() && !header.is_control()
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::batches::tests::{batch, placeholder};

    #[test]
    fn records_below_the_start_do_not_count() {
        let count = |batch: Bytes, from| {
            records_from(&BatchHeader::parse(&batch).unwrap(), &batch, from).unwrap()
        };
        assert_eq!([9, 12, 14].map(|from| count(batch(10, &[0, 1, 2, 3]), from)), [4, 2, 0]);
        assert_eq!([10, 11, 13].map(|from| count(batch(10, &[0, 2, 4]), from)), [3, 2, 1]);
        assert_eq!(count(placeholder(13, 19), 0), 0);
    }
}
