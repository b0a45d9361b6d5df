//! Reads records for a follower, or for a replica that repairs its log.

use crate::flow::MAX_WHOLE_BYTES;
use crate::local::Context;
use crate::local::state::session::{Read, Turn};
use crate::local::state::wire;
use bytes::Bytes;
use ottla_commitlog::format::batch_headers;
use ottla_commitlog::{Log, LogError, Salvaged};
use ottla_host::blocking;
use ottla_proto::Offset;
use ottla_proto::internal::v1::{ReadReplicaRequest, ReadReplicaResponse};
use std::sync::Arc;
use tonic::Status;

/// Small batches are joined into messages of at most this size. The allocator keeps megabytes per
/// thread for every size class of larger buffers.
const JOINED_BYTES: usize = 60 * 1024;

/// Does not wait for a disk.
pub(super) fn from_memory(turn: &Turn) -> Read {
    read(turn, |log, up_to| {
        let batches = log.read_hot(turn.next, up_to, turn.max_bytes.min(JOINED_BYTES))?;
        Ok(batches.filter(|batches| batches.len() <= MAX_WHOLE_BYTES))
    })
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
    let purge_horizon = log.purge_horizon();
    let records = |batches, next, more| Read::Records {
        batches,
        next,
        watermark,
        log_start,
        purge_horizon,
        more,
    };
    if turn.next >= status.log_end {
        return records(Bytes::new(), turn.next, false);
    }
    let batches = match from_log(log, status.log_end) {
        // The batches must belong to the horizon that is sent with them.
        Ok(Some(batches)) if log.purge_horizon() == purge_horizon => batches,
        Ok(_) => return Read::Deferred,
        // Either retention deleted records that the follower needs, or the log was reset
        // during the read because the leadership has ended.
        Err(LogError::OutOfRange { start, .. }) => {
            let leads = turn
                .partition
                .leading()
                .is_some_and(|now| now.leader_epoch == status.leader_epoch && turn.next < start);
            return if leads { Read::Gone } else { Read::Ended };
        }
        // The log reports damage once. The follower retries many times a second until the repair.
        Err(_) => return Read::Failed,
    };
    // A leader never truncates its log, so if it still leads, the records are valid.
    let still = turn.partition.leading().is_some_and(|now| now.leader_epoch == status.leader_epoch);
    match end_of(&batches) {
        _ if !still => Read::Ended,
        Some(next) => records(batches, next, next < status.log_end),
        None => records(Bytes::new(), turn.next, false),
    }
}

/// Reads in any role. The caller checks that the batches belong to its own history.
pub(super) async fn for_repair(
    context: &Context,
    request: &ReadReplicaRequest,
) -> Result<ReadReplicaResponse, Status> {
    let not_open = || Status::unavailable("the replica is not open");
    let partition = wire::partition_id(request.partition.as_ref())
        .and_then(|id| context.partition(id))
        .ok_or_else(not_open)?;
    let log_start = partition.state().borrow().status().ok_or_else(not_open)?.log_start;
    let log = Arc::clone(partition.log().ok_or_else(not_open)?);
    let ReadReplicaRequest { offset, max_bytes, producers, .. } = *request;
    let read = blocking(move || {
        let mut response = ReadReplicaResponse::default();
        if producers {
            let (at, state) = log.producers_at(offset)?;
            (response.producers_offset, response.producers) = (at, state.into());
        } else {
            let (compacted_to, purge_horizon) = (log.compacted_to(), log.purge_horizon());
            let read = log.read(offset, Offset::MAX, max_bytes as usize).map(Salvaged::Batches);
            match read.or_else(|_| log.salvage(offset, max_bytes as usize))? {
                Salvaged::Batches(batches) => response.batches = batches,
                Salvaged::HoleUntil(next) => response.next_offset = Some(next),
            }
            // Both hold even if a compaction or a repair has ended during the read.
            response.compacted_to = compacted_to.min(log.compacted_to());
            response.purge_horizon = purge_horizon.max(log.purge_horizon());
        }
        Ok(response)
    });
    let response = match read.await.map_err(|lost| Status::internal(lost.to_string()))? {
        Ok(response) => response,
        Err(LogError::OutOfRange { start, .. }) => {
            ReadReplicaResponse { next_offset: Some(start), ..Default::default() }
        }
        Err(LogError::Corrupt { .. }) => ReadReplicaResponse::default(),
        Err(error) => return Err(Status::unavailable(error.to_string())),
    };
    Ok(ReadReplicaResponse { log_start, ..response })
}

fn end_of(batches: &Bytes) -> Option<Offset> {
    batch_headers(batches).filter_map(Result::ok).last().map(|(header, _)| header.next_offset())
}
