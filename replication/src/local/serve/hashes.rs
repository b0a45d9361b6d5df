//! Hashes the committed records of a replica, for a comparison with another.

use crate::local::state::partition::Partition;
use ottla_commitlog::format::{batch_headers, decode_records};
use ottla_commitlog::{Log, LogError};
use ottla_host::blocking;
use ottla_proto::Offset;
use ottla_proto::internal::v1::{HashRecordsResponse, RecordHash};
use std::sync::Arc;
use twox_hash::XxHash3_64;

/// About 1 MB. Compressed batches can have many more records.
const MAX_RECORDS: usize = 32_768;

/// Returns `None` if the replica is not open, or is damaged there.
pub(crate) async fn read(
    partition: &Partition,
    offset: Offset,
    max_bytes: u32,
) -> Option<HashRecordsResponse> {
    let (log, committed) = (Arc::clone(partition.log()?), partition.committed()?);
    blocking(move || hash(&log, offset, committed, max_bytes as usize)).await.ok()?.ok()
}

fn hash(
    log: &Log,
    offset: Offset,
    committed: Offset,
    max_bytes: usize,
) -> Result<HashRecordsResponse, LogError> {
    let (start_offset, stable) =
        (offset.max(log.bounds().start), log.last_stable_offset(committed));
    let batches = log.read(start_offset, stable, max_bytes)?;
    let headers = batch_headers(&batches).collect::<Result<Vec<_>, _>>()?;
    let end_offset = headers.last().map_or(start_offset, |(header, _)| header.next_offset());
    let (aborted, mut records) = (log.aborted_transactions(start_offset, end_offset)?, Vec::new());
    let response = |records, end_offset| HashRecordsResponse {
        records,
        start_offset,
        end_offset,
        last_stable_offset: stable,
        high_watermark: committed,
    };
    for (header, range) in headers {
        if header.is_control() || aborted.iter().any(|it| it.contains(&header)) {
            continue;
        }
        for record in decode_records(&batches.slice(range)) {
            let record = record?;
            if records.len() == MAX_RECORDS {
                return Ok(response(records, record.offset));
            }
            let [key, value] =
                [record.key, record.value].map(|it| it.as_deref().map(XxHash3_64::oneshot));
            records.extend((record.offset >= start_offset).then_some(RecordHash {
                offset: record.offset,
                key,
                value,
            }));
        }
    }
    Ok(response(records, end_offset))
}
