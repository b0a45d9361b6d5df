//! Reads records for a follower.

use crate::local::serve::session::{Read, Turn};
use bytes::Bytes;
use ottla_commitlog::format::batch_headers;
use ottla_commitlog::{Log, LogError};
use ottla_proto::Offset;

/// Small batches are joined into messages of at most this size. The allocator keeps megabytes per
/// thread for every size class of larger buffers.
const JOINED_BYTES: usize = 60 * 1024;

/// Does not wait for a disk.
pub(super) fn from_memory(turn: &Turn) -> Read {
    read(turn, |log, up_to| log.read_hot(turn.next, up_to, turn.max_bytes.min(JOINED_BYTES)))
}

/// Call on a blocking thread: this may wait for the disk.
pub(super) fn from_disk(turn: &Turn) -> Read {
    read(turn, |log, up_to| log.read(turn.next, up_to, turn.max_bytes).map(Some))
}

fn read(
    turn: &Turn,
    from_log: impl FnOnce(&Log, Offset) -> Result<Option<Bytes>, LogError>,
) -> Read {
    let (Some(status), Some(log)) = (turn.partition.leading(), turn.partition.log()) else {
        return Read::Ended;
    };
    if status.leader_epoch != turn.of.leader_epoch {
        return Read::Ended;
    }
    let (watermark, log_start) = (status.high_watermark, status.log_start);
    let records = |batches, next, more| Read::Records { batches, next, watermark, log_start, more };
    if turn.next >= status.log_end {
        return records(Bytes::new(), turn.next, false);
    }
    let batches = match from_log(log, status.log_end) {
        Ok(Some(batches)) => batches,
        Ok(None) => return Read::NotInMemory,
        // Either retention deleted records that the follower needs, or the log was reset
        // during the read because the leadership has ended.
        Err(LogError::OutOfRange { start, .. }) => {
            let leads = turn
                .partition
                .leading()
                .is_some_and(|now| now.leader_epoch == status.leader_epoch && turn.next < start);
            return if leads { Read::Gone } else { Read::Ended };
        }
        Err(error) => {
            tracing::error!(partition = %turn.id, %error, "failed to read records for a follower");
            if matches!(error, LogError::Corrupt { .. }) {
                turn.partition.is_damaged(&error);
            }
            return Read::Failed;
        }
    };
    // A leader never truncates its log, so if it still leads, the records are valid.
    let still = turn.partition.leading().is_some_and(|now| now.leader_epoch == status.leader_epoch);
    match end_of(&batches) {
        _ if !still => Read::Ended,
        Some(next) => records(batches, next, next < status.log_end),
        None => records(Bytes::new(), turn.next, false),
    }
}

fn end_of(batches: &Bytes) -> Option<Offset> {
    batch_headers(batches).filter_map(Result::ok).last().map(|(header, _)| header.next_offset())
}
