//! Batches as a source stores them.

use crate::core::batches::Converted;
use bytes::Bytes;
use ottla_commitlog::format::{
    BatchHeader, BatchOptions, EndTxnMarker, NewRecord, ProducerSequence, Record, RecordHeader,
    TxnOutcome, check_batch, decode_records, encode_batch, encode_kept, encode_marker,
};
use ottla_proto::Offset;
use std::ops::Range;

pub(super) fn with_epoch(mut batch: Vec<u8>, epoch: i32) -> Vec<u8> {
    batch[12..16].copy_from_slice(&epoch.to_be_bytes());
    batch
}

fn at_offset(batch: &[u8], offset: Offset) -> Vec<u8> {
    [&offset.to_be_bytes()[..], &batch[8..]].concat()
}

pub(super) fn batch(offsets: Range<Offset>, options: &BatchOptions) -> Vec<u8> {
    let record = |offset: Offset| NewRecord {
        key: Some(format!("key-{offset}").into()),
        value: (offset % 5 != 4).then(|| "compressible ".repeat(8).into()),
        headers: vec![RecordHeader { name: "trace".into(), value: Some("7".into()) }],
        timestamp_ms: 1_000 + offset.cast_signed(),
    };
    let records: Vec<_> = offsets.clone().map(record).collect();
    at_offset(&encode_batch(&records, options).unwrap(), offsets.start)
}

pub(super) fn plain(offsets: Range<Offset>) -> Vec<u8> {
    batch(offsets, &BatchOptions::default())
}

pub(super) fn transactional(offsets: Range<Offset>, id: i64) -> Vec<u8> {
    let producer = Some(ProducerSequence { id, epoch: 3, base_sequence: 0 });
    batch(offsets, &BatchOptions { producer, transactional: true, ..BatchOptions::default() })
}

pub(super) fn marker(offset: Offset, producer_id: i64, kind: TxnOutcome) -> Vec<u8> {
    let marker = EndTxnMarker { kind, coordinator_epoch: 1 };
    at_offset(&encode_marker(&marker, producer_id, 3, 1_000), offset)
}

/// Removes all records but those at the offsets `kept`.
pub(super) fn compacted(batch: &[u8], kept: &[Offset]) -> Vec<u8> {
    let mut records = decode(batch);
    records.retain(|record| kept.contains(&record.offset));
    encode_kept(&BatchHeader::parse(batch).unwrap(), &records, None).unwrap().to_vec()
}

/// A message of format 0 or 1, with a null key. A compressed one has the offset of its last record.
pub(super) fn legacy(offset: Offset, magic: u8, value_bytes: u32) -> Vec<u8> {
    let mut message = vec![0, 0, 0, 0, magic, 0];
    if magic == 1 {
        message.extend(1_000_i64.to_be_bytes());
    }
    message.extend((-1_i32).to_be_bytes());
    message.extend(value_bytes.to_be_bytes());
    message.extend((0..value_bytes).map(|_| b'v'));
    let length = u32::try_from(message.len()).unwrap();
    [&offset.to_be_bytes()[..], &length.to_be_bytes()[..], &message[..]].concat()
}

pub(super) fn decode(batches: &[u8]) -> Vec<Record> {
    decode_records(&Bytes::copy_from_slice(batches)).map(Result::unwrap).collect()
}

/// Returns the records of a conversion, after checking what the local log requires: intact batches
/// without producers, which cover every offset from `position` on.
pub(super) fn copied(converted: &Converted, position: Offset) -> Vec<Record> {
    let start = converted.batches.first().and_then(|it| it.log_start()).filter(|_| position == 0);
    let position = start.unwrap_or(position);
    let mut next = position;
    for batch in &converted.batches {
        let header = check_batch(batch.as_bytes()).unwrap();
        assert!(batch.is_mirrored());
        assert_eq!((header.base_offset, header.producer()), (next, None));
        assert!(!header.is_transactional() && !header.is_control(), "{header:?}");
        next = header.next_offset();
    }
    assert_eq!(converted.end, next);
    assert!(next - position <= 1 << 31, "an append must fit into one segment");
    converted.batches.iter().flat_map(|batch| decode(batch.as_bytes())).collect()
}
