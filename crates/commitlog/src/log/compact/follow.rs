//! A follower whose log ends within a placeholder of the leader.
//!
//! A replica that fell behind may end inside a run of batches that the leader has replaced by
//! one placeholder. No batch begins at its log end, so it takes the rest of the placeholder.

use crate::format::{BatchHeader, Placeholder, encode_placeholder};
use bytes::Bytes;
use ottla_proto::Offset;

/// `batches`, described by `headers`, without the part of a leading placeholder that lies
/// below `end`. `None` if they do not start that way.
pub(in crate::log) fn rest_of_placeholder(
    batches: &Bytes,
    headers: &mut [BatchHeader],
    end: Offset,
) -> Option<Bytes> {
    let first = headers.first_mut()?;
    // A placeholder with a producer's state covers exactly one batch.
    let plain = first.is_placeholder() && first.producer().is_none();
    if !plain || first.base_offset >= end || first.last_offset() < end {
        return None;
    }
    let rest = encode_placeholder(&Placeholder {
        base_offset: end,
        last_offset: first.last_offset(),
        leader_epoch: first.leader_epoch,
        max_timestamp_ms: first.max_timestamp,
        timestamp_type: first.timestamp_type(),
        producer: None,
        transactional: false,
        control: false,
    });
    let behind = batches.slice(first.total_len()..);
    *first = BatchHeader::parse(&rest).expect("just encoded");
    let mut all = rest;
    all.extend_from_slice(&behind);
    Some(all.freeze())
}
