//! Appends batches at their own offsets to a topic that is not a mirror. Restores use it.

use crate::Result;
use crate::core::batches::{Conversion, MAX_SPAN, first_offset};
use crate::reader::{Input, LocalPartition, Pairs};
use ottla_commitlog::MAX_OFFSET;
use ottla_commitlog::format::ValidBatch;
use ottla_host::blocking;
use ottla_proto::{ApiError, PartitionId, v1};
use ottla_replication::{Acks, ProduceOptions, Replicas};
use tokio::time::Instant;

/// Returns the end of the log.
///
/// # Errors
/// This node does not lead the partition, or it has other records.
pub async fn import(
    replicas: &Replicas,
    id: PartitionId,
    request: v1::ImportBatchesRequest,
    deadline: Instant,
) -> Result<u64> {
    let v1::ImportBatchesRequest {
        topic,
        log_start_offset: start,
        until_offset: until,
        record_batches: records,
        ..
    } = request;
    if ![start, request.from_offset, until, MAX_OFFSET].is_sorted() {
        return Err(ApiError::invalid("the offsets are out of order, or too large"));
    }
    if let Some(Err(error)) =
        ottla_commitlog::format::batch_headers(&records).find(|it| it.is_err())
    {
        return Err(ApiError::invalid(format!("the batches are malformed: {error}")));
    }
    let local = LocalPartition::open(replicas, &topic, id)?.settled()?;
    let (mut position, from) =
        (local.stable_end, first_offset(&records).unwrap_or(until).min(request.from_offset));
    let conflict = |offset| {
        ApiError::invalid(format!(
            "{topic}-{} differs at offset {offset}, so a client has written to it: delete the topic, and start again",
            id.index
        )).with("differs_at", offset)
    };
    if position < from && (position > 0 || from > start) {
        return Err(conflict(position));
    }
    let overlap = from.max(local.status.log_start)..position.min(until);
    let mut pairs = Pairs::new(&local, Input::Batches(records.clone()), overlap);
    while let Some(pair) = pairs.next().await? {
        if pair.local != pair.source
            && (pair.local.is_some() || !local.log.config().cleanup.compact)
        {
            return Err(conflict(pair.offset));
        }
    }
    let options = ProduceOptions {
        leader_epoch: Some(local.status.leader_epoch),
        ..ProduceOptions::new(Acks::All, deadline)
    };
    while position < until {
        let (records, fetch_offset) = (records.clone(), from.max(position));
        let convert = move || {
            Conversion {
                position,
                fetch_offset,
                source_end: fetch_offset,
                records: &records,
                aborted: &[],
                skips_unsupported: false,
            }
            .run()
        };
        let mut converted =
            blocking(convert).await.map_err(|it| ApiError::invalid(it.to_string()))?;
        if let Some(obstacle) = converted.obstacle {
            return Err(ApiError::invalid(obstacle.to_string()));
        }
        if converted.batches.is_empty() {
            converted.end = until.min(position + MAX_SPAN);
            converted.batches.push(ValidBatch::mirrored_gap(position..converted.end, -1));
        }
        let mut tickets = Vec::new();
        for batch in converted.batches {
            tickets.push(
                replicas.produce(&topic, id.index, batch.into_imported(), options.clone()).await?,
            );
        }
        for ticket in tickets {
            ticket.wait().await?;
        }
        position = converted.end;
    }
    if start > local.status.log_start {
        Box::pin(replicas.delete_records(&topic, id.index, Some(start), deadline)).await?;
    }
    Ok(position)
}
