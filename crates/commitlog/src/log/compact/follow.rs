//! A follower whose log ends within a placeholder of the leader.
//!
//! A replica that fell behind may end inside a run of batches that the leader has replaced by
//! one placeholder. No batch begins at its log end, so it takes the rest of the placeholder.

use crate::format::{BatchHeader, Placeholder, encode_placeholder};
use bytes::{Bytes, BytesMut};
use ottla_proto::Offset;
use std::ops::Range;

/// `batches`, described by `headers`, without the part of a leading placeholder that lies
/// below `end`. `None` if they do not start that way.
pub(in crate::log) fn rest_of_placeholder(
    batches: &Bytes,
    headers: &mut [BatchHeader],
    end: Offset,
) -> Option<Bytes> {
    let first = headers.first_mut()?;
    if first.base_offset >= end {
        return None;
    }
    let rest = part_of_placeholder(first, end..first.next_offset())?;
    let behind = batches.slice(first.total_len()..);
    *first = BatchHeader::parse(&rest).expect("just encoded");
    let mut all = rest;
    all.extend_from_slice(&behind);
    Some(all.freeze())
}

/// A placeholder for some of the offsets of `whole`. `None` if that batch cannot be split.
pub(super) fn part_of_placeholder(whole: &BatchHeader, part: Range<Offset>) -> Option<BytesMut> {
    // A placeholder with a producer's state covers exactly one batch.
    (whole.is_placeholder() && whole.producer().is_none() && !part.is_empty()).then(|| {
        encode_placeholder(&Placeholder {
            base_offset: part.start,
            last_offset: part.end - 1,
            leader_epoch: whole.leader_epoch,
            max_timestamp_ms: whole.max_timestamp,
            timestamp_type: whole.timestamp_type(),
            producer: None,
            transactional: false,
            control: false,
        })
    })
}
