//! Removes empty batches, at which some Kafka clients stop.

use bytes::{Bytes, BytesMut};
use ottla_commitlog::format::batch_headers;

#[derive(Debug, PartialEq, Eq)]
pub(super) struct Batches {
    /// The batches that contain records.
    pub(super) records: Bytes,
    /// The last batch, if it was empty.
    pub(super) empty_end: Option<Bytes>,
}

/// Removes the placeholders that compaction leaves. Clients accept gaps between offsets.
pub(super) fn without_placeholders(batches: Bytes) -> Batches {
    let found: Vec<_> = batch_headers(&batches).flatten().collect();
    let is_empty = |at: usize| found[at].0.record_count == 0;
    if !(0..found.len()).any(is_empty) {
        return Batches { records: batches, empty_end: None };
    }
    let mut records = BytesMut::new();
    for (header, range) in &found {
        if header.record_count > 0 {
            records.extend_from_slice(&batches[range.clone()]);
        }
    }
    let last = found.last().filter(|(header, _)| header.record_count == 0);
    let empty_end = last.map(|(_, range)| batches.slice(range.clone()));
    Batches { records: records.freeze(), empty_end }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_commitlog::format::{
        BatchOptions, NewRecord, Placeholder, TimestampType, encode_batch, encode_placeholder,
    };
    use ottla_proto::LeaderEpoch;

    #[test]
    fn removes_placeholders() {
        let record = NewRecord { value: Some("v".into()), ..NewRecord::default() };
        let batch = encode_batch(&[record], &BatchOptions::default()).expect("encodes").freeze();
        let empty = encode_placeholder(&Placeholder {
            base_offset: 1,
            last_offset: 8,
            leader_epoch: LeaderEpoch(0),
            max_timestamp_ms: 0,
            timestamp_type: TimestampType::CreateTime,
            producer: None,
            transactional: false,
            control: false,
        })
        .freeze();
        let both = |parts: &[&Bytes]| {
            Bytes::from(parts.iter().map(|p| &p[..]).collect::<Vec<_>>().concat())
        };
        let found = without_placeholders(both(&[&empty, &batch, &empty]));
        assert_eq!(found, Batches { records: batch.clone(), empty_end: Some(empty.clone()) });
        let found = without_placeholders(both(&[&empty, &batch]));
        assert_eq!(found, Batches { records: batch.clone(), empty_end: None });
        assert_eq!(without_placeholders(batch.clone()).records, batch);
    }
}
