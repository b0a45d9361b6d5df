//! Detects that the journal and a segment are from different histories of a log, which means that
//! one of them was replaced with an older copy.

use super::frame::Append;
use crate::format::{BatchHeader, check_batch};
use crate::vfs::VfsFile;
use ottla_proto::{MAX_BATCH_BYTES, Offset};
use std::io;

/// An intact batch of a segment, where the journal has other records from another epoch.
#[derive(Clone, Copy)]
pub(super) struct Conflict {
    pub(super) position: u64,
    pub(super) offset: Offset,
    /// The segment's batch has the higher epoch.
    pub(super) is_segment_newer: bool,
}

/// The first conflict between `append` and its segment.
pub(super) fn find(segment: &dyn VfsFile, append: &Append<'_>) -> io::Result<Option<Conflict>> {
    let mut stored = Vec::new();
    segment.read_at(append.position, append.bytes.len(), &mut stored)?;
    let header = |bytes: &[u8], at| BatchHeader::parse(bytes.get(at..)?).ok();
    let mut at = 0;
    while let (Some(journaled), Some(found)) = (header(append.bytes, at), header(&stored, at)) {
        // Within an epoch, only a failed write leaves other records. The CRC does not cover the
        // epoch, so a different epoch alone may be a flipped bit.
        if found.base_offset == journaled.base_offset
            && found.leader_epoch != journaled.leader_epoch
            && found.crc != journaled.crc
        {
            let (position, mut batch) = (append.position + at as u64, Vec::new());
            segment.read_at(position, found.total_len().min(MAX_BATCH_BYTES), &mut batch)?;
            if check_batch(&batch).is_ok() {
                let is_segment_newer = found.leader_epoch > journaled.leader_epoch;
                return Ok(Some(Conflict {
                    position,
                    offset: found.base_offset,
                    is_segment_newer,
                }));
            }
        }
        at += journaled.total_len();
    }
    Ok(None)
}
