//! Compares part of a partition with the source, record by record.

use crate::Result;
use crate::core::acls::hash;
use crate::reader::{Input, LocalPartition, Pair, Pairs, Reader};
use crate::source::SourcePartition;
use ottla_proto::Offset;
use ottla_proto::v1::{self, RecordComparison};
use tokio::time::Instant;

/// About 2 MB.
const MAX_RECORDS: usize = 100_000;

/// `local` must be opened first, so that it does not end after the source.
pub(crate) async fn run(
    local: &LocalPartition<'_>,
    mut source: SourcePartition,
    offset: Offset,
    pause_at: Instant,
) -> Result<v1::VerifyMirrorResponse> {
    let (here, there) = (local.status.log_start..local.stable_end, source.offsets.clone());
    let mut response = v1::VerifyMirrorResponse {
        is_compacted: local.log.config().cleanup.compact,
        deleted_offsets: here.start.saturating_sub(there.start),
        pending_offsets: there.end.saturating_sub(here.end.max(there.start)),
        retained_offsets: there.start.min(here.end).saturating_sub(here.start),
        log_start_offset: here.start,
        ..Default::default()
    };
    let from = offset.max(here.start).max(there.start);
    // A record that is not copied yet may have replaced one that is.
    let until = if response.is_compacted { there.end } else { there.end.min(here.end) };
    let mut pairs = Pairs([
        Reader::new(Input::Local(local), from..here.end),
        Reader::new(Input::Source(&mut source), from..until),
    ]);
    while let Some(Pair { offset, local, source, .. }) = pairs.next().await? {
        let result = match (&local, &source) {
            (_, None) => RecordComparison::OnlyHere,
            (None, _) if offset >= here.end => RecordComparison::Pending,
            (None, _) => RecordComparison::OnlyAtSource,
            _ if local == source => RecordComparison::Equal,
            _ => RecordComparison::Different,
        };
        response.equal_records += u64::from(result == RecordComparison::Equal);
        if let Some(record) =
            local.or(source).filter(|_| response.is_compacted || result != RecordComparison::Equal)
        {
            let (key_hash, is_tombstone) =
                (hash(&record.key.unwrap_or_default()), record.value.is_none());
            response.records.push(v1::ComparedRecord {
                offset,
                result: result.into(),
                key_hash,
                is_tombstone,
            });
        }
        if response.records.len() >= MAX_RECORDS || Instant::now() >= pause_at {
            response.resume_offset = Some(offset + 1);
            break;
        }
    }
    Ok(response)
}
