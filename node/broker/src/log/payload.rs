//! Converts between plain records and record batches, so that a client in any language can use
//! Ottla without the batch format.

use bytes::{Bytes, BytesMut};
use ottla_commitlog::AbortedTxn;
use ottla_commitlog::format::{
    self, BatchHeader, BatchOptions, Compression, FormatError, NewRecord, ProducerSequence, Record,
    RecordHeader, ValidBatch,
};
use ottla_metadata::records::CompressionType;
use ottla_proto::v1::{self, ErrorReason, PayloadFormat, produce_request::Payload};
use ottla_proto::{ApiError, MAX_BATCH_BYTES, MAX_FETCH_BYTES};

/// The payload format that a reader requests.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Format {
    Records,
    Batches,
}

impl Format {
    pub fn of(number: i32) -> Result<Self, ApiError> {
        match PayloadFormat::try_from(number) {
            Ok(PayloadFormat::Unspecified | PayloadFormat::Records) => Ok(Self::Records),
            Ok(PayloadFormat::RecordBatches) => Ok(Self::Batches),
            Err(_) => Err(ApiError::invalid(format!("unknown payload format {number}"))),
        }
    }
}

/// Turns a produce payload into one validated batch. Records without a timestamp get `now_ms`.
pub(crate) fn batch(
    payload: Option<Payload>,
    producer: Option<v1::ProducerPlace>,
    in_transaction: bool,
    now_ms: i64,
) -> Result<ValidBatch, ApiError> {
    let bytes = match payload {
        Some(Payload::RecordBatch(bytes)) => BytesMut::from(ottla_commitlog::detach(bytes)),
        Some(Payload::Records(set)) => {
            let producer = producer.map(producer_sequence).transpose()?;
            let options =
                BatchOptions { producer, transactional: in_transaction, ..BatchOptions::default() };
            encode(set, &options, now_ms)?
        }
        None => {
            return Err(ApiError::invalid(
                "the request has no payload: set `records` or `record_batch`",
            ));
        }
    };
    let batch = ValidBatch::new(bytes, MAX_BATCH_BYTES).map_err(format_error)?;
    if batch.header().is_transactional() != in_transaction {
        let message =
            "a transactional id is required for transactional batches and not allowed for others";
        return Err(ApiError::invalid(message));
    }
    Ok(batch)
}

fn producer_sequence(given: v1::ProducerPlace) -> Result<ProducerSequence, ApiError> {
    let v1::ProducerPlace { producer_id: id, producer_epoch, base_sequence } = given;
    match i16::try_from(producer_epoch) {
        Ok(epoch) if id >= 0 && epoch >= 0 && base_sequence >= 0 => {
            Ok(ProducerSequence { id, epoch, base_sequence })
        }
        _ => {
            let message = "producer id, epoch and sequence must not be negative, and the epoch \
                           must be at most 32767";
            Err(ApiError::invalid(message))
        }
    }
}

pub(super) fn encode(
    set: v1::RecordSet,
    options: &BatchOptions,
    now_ms: i64,
) -> Result<BytesMut, ApiError> {
    if set.records.is_empty() {
        return Err(ApiError::invalid("`records` is empty"));
    }
    let mut records = Vec::with_capacity(set.records.len());
    for record in set.records {
        records.push(NewRecord {
            key: record.key,
            value: record.value,
            headers: record.headers.into_iter().map(header).collect(),
            timestamp_ms: record.timestamp_ms.unwrap_or(now_ms),
        });
    }
    format::encode_batch(&records, options).map_err(format_error)
}

/// Encodes a record as a consumer would fetch it.
pub(crate) fn encode_at_offset(record: v1::ConsumedRecord) -> Result<BytesMut, ApiError> {
    let v1::ConsumedRecord { offset, timestamp_ms, key, value, headers, .. } = record;
    let records = vec![v1::Record { key, value, headers, timestamp_ms: None }];
    let mut batch = encode(v1::RecordSet { records }, &BatchOptions::default(), timestamp_ms)?;
    // A batch starts with its base offset, which the CRC does not cover.
    batch[..size_of::<u64>()].copy_from_slice(&offset.to_be_bytes());
    Ok(batch)
}

fn header(header: v1::Header) -> RecordHeader {
    RecordHeader { name: header.name, value: header.value }
}

/// The codec of a topic's records; `None` leaves that to the producer.
pub(crate) fn codec(compression: CompressionType) -> Option<Compression> {
    Some(match compression {
        CompressionType::Producer => return None,
        CompressionType::Uncompressed => Compression::None,
        CompressionType::Gzip => Compression::Gzip,
        CompressionType::Snappy => Compression::Snappy,
        CompressionType::Lz4 => Compression::Lz4,
        CompressionType::Zstd => Compression::Zstd,
    })
}

/// Error metadata key for a batch that was corrupted in transit, so a retry may succeed.
pub const DAMAGED: &str = "damaged";

pub(crate) fn format_error(error: FormatError) -> ApiError {
    let reason = match error {
        FormatError::TooLarge { .. } => ErrorReason::RecordTooLarge,
        _ => ErrorReason::CorruptBatch,
    };
    let is_damaged = matches!(error, FormatError::Crc { .. });
    let error = ApiError::new(reason, error.to_string());
    if is_damaged { error.with(DAMAGED, true) } else { error }
}

/// Maximum bytes of keys, values and headers per response, unless a single record is larger.
/// Decompressed records can be a thousand times the size of their batch.
const MAX_DECODED_BYTES: usize = MAX_FETCH_BYTES;

/// What a decoded record is assumed to take in a client, in addition to its contents.
const RECORD_OVERHEAD_BYTES: usize = 96;

/// A client's own limits on decoded records.
#[derive(Clone, Copy)]
pub(crate) struct DecodeLimits {
    pub(crate) records: u64,
    /// Includes the overhead of each record. The first record may exceed it.
    pub(crate) bytes: usize,
}

impl DecodeLimits {
    pub(crate) const NONE: Self = Self { records: u64::MAX, bytes: usize::MAX };
}

/// Whether any batch must be decompressed to read its records.
pub(crate) fn is_compressed(batches: &Bytes) -> bool {
    let has_codec = |header: &BatchHeader| header.compression() != Ok(Compression::None);
    format::batch_headers(batches).flatten().any(|(header, _)| has_codec(&header))
}

/// Decodes records starting at `from`, as far as they fit `limit` and a response, and skips
/// aborted transactions. Also returns the next offset to read.
pub(crate) fn records(
    batches: &Bytes,
    aborted: &[AbortedTxn],
    from: u64,
    limit: DecodeLimits,
) -> Result<(Vec<v1::ConsumedRecord>, u64), ApiError> {
    let mut records = Vec::new();
    let mut next = from;
    let mut bytes = 0;
    let corrupt = |error: FormatError| {
        ApiError::new(ErrorReason::Internal, format!("a stored batch cannot be read: {error}"))
    };
    for found in format::batch_headers(batches) {
        let (batch, range) = found.map_err(corrupt)?;
        // Transaction markers are not user records.
        let is_skipped = batch.is_control() || is_aborted(&batch, aborted);
        let slice = if is_skipped { Bytes::new() } else { batches.slice(range) };
        for record in format::decode_records(&slice) {
            let record = record.map_err(corrupt)?;
            if record.offset < from {
                continue;
            }
            bytes += length(&record);
            let overhead = RECORD_OVERHEAD_BYTES * (records.len() + 1);
            let is_full = bytes > MAX_DECODED_BYTES || bytes + overhead > limit.bytes;
            if records.len() as u64 == limit.records || is_full && !records.is_empty() {
                return Ok((records, next));
            }
            next = record.offset + 1;
            records.push(v1::ConsumedRecord {
                offset: record.offset,
                timestamp_ms: record.timestamp_ms,
                leader_epoch: batch.leader_epoch.0,
                key: record.key,
                value: record.value,
                headers: record
                    .headers
                    .into_iter()
                    .map(|h| v1::Header { name: h.name, value: h.value })
                    .collect(),
            });
        }
        next = next.max(batch.next_offset());
    }
    Ok((records, next))
}

pub(super) fn is_aborted(batch: &BatchHeader, aborted: &[AbortedTxn]) -> bool {
    batch.is_transactional() && aborted.iter().any(|it| it.contains(batch))
}

pub(super) fn length(record: &Record) -> usize {
    let length = |bytes: &Option<Bytes>| bytes.as_ref().map_or(0, Bytes::len);
    let header = |header: &RecordHeader| header.name.len() + length(&header.value);
    length(&record.key) + length(&record.value) + record.headers.iter().map(header).sum::<usize>()
}

/// Returns the number of records in the batches, and the next offset. Batches are sent whole, so
/// every record counts unless compaction removed it. The client counts the same way.
pub(crate) fn extent(batches: &Bytes, from: u64) -> Result<(u64, u64), ApiError> {
    let (mut records, mut next) = (0, from);
    for found in format::batch_headers(batches) {
        let (batch, _) = found.map_err(|error| {
            ApiError::new(ErrorReason::Internal, format!("a stored batch cannot be read: {error}"))
        })?;
        records += u64::from(batch.record_count);
        next = next.max(batch.next_offset());
    }
    Ok((records, next))
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A few kilobytes that decompress to many megabytes are split over several responses.
    #[test]
    fn highly_compressed_batch_spans_responses() {
        let value = Bytes::from(vec![b' '; 1_000_000]);
        let new = |_| NewRecord { value: Some(value.clone()), ..NewRecord::default() };
        let records: Vec<NewRecord> = (0..30).map(new).collect();
        let options = BatchOptions { compression: Compression::Zstd, ..BatchOptions::default() };
        let batch = format::encode_batch(&records, &options).expect("encodes").freeze();
        assert!(batch.len() < 100_000 && is_compressed(&batch));
        let (mut next, mut counts) = (0, Vec::new());
        while next < 30 {
            let (found, after) =
                super::records(&batch, &[], next, DecodeLimits::NONE).expect("decodes");
            assert_eq!((found[0].offset, next + found.len() as u64), (next, after));
            counts.push(found.len());
            next = after;
        }
        assert_eq!(counts, [8, 8, 8, 6]);
        for (bytes, count) in [(1, 1), (2_000_191, 1), (2_000_192, 2)] {
            let limits = DecodeLimits { bytes, ..DecodeLimits::NONE };
            assert_eq!(super::records(&batch, &[], 0, limits).expect("decodes").1, count);
        }
    }
}
