//! Applies a consumer's filter to stored batches.

use super::payload::is_aborted;
use bytes::{Bytes, BytesMut};
use ottla_commitlog::AbortedTxn;
use ottla_commitlog::format::{FormatError, batch_headers, decode_records, encode_kept};
use ottla_filter::{Filter, Match};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, Offset};

/// Scanning stops at this many decompressed bytes, so that one response takes bounded time.
const MAX_SCANNED_BYTES: usize = 16 * 1024 * 1024;

/// Returns batches with only the matching records, at their offsets, and the next offset to read.
/// Transaction markers stay, and aborted records do not.
pub(super) fn select(
    filter: &Filter,
    batches: &Bytes,
    aborted: &[AbortedTxn],
    from: Offset,
) -> Result<(Bytes, Offset), ApiError> {
    let select = || -> Result<_, FormatError> {
        let (mut selected, mut next, mut scanned) = (BytesMut::new(), from, 0);
        for found in batch_headers(batches) {
            let (header, range) = found?;
            let batch = batches.slice(range);
            if header.is_control() {
                selected.extend_from_slice(&batch);
            } else if !is_aborted(&header, aborted) {
                let mut records = Vec::new();
                for record in decode_records(&batch) {
                    let record = record?;
                    scanned += size_of_val(&record) + super::payload::length(&record);
                    if record.offset >= from && filter.matches(&record) == Match::Yes {
                        records.push(record);
                    }
                }
                match records.len() {
                    0 => {}
                    all if all == header.record_count as usize => {
                        selected.extend_from_slice(&batch)
                    }
                    _ => selected.extend_from_slice(&encode_kept(&header, &records, None)?),
                }
            }
            next = next.max(header.next_offset());
            if scanned >= MAX_SCANNED_BYTES {
                break;
            }
        }
        Ok((selected.freeze(), next))
    };
    select().map_err(|error| {
        ApiError::new(ErrorReason::Internal, format!("cannot filter a batch: {error}"))
    })
}
