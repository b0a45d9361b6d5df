//! A broker reports that the disk under some of its replicas failed.
//!
//! Its process still serves other replicas, so it is not fenced. The affected replicas leave
//! their ISRs and cannot lead until a new process of the broker has opened the disk: only then
//! is it known what the disk contains.

use super::brokers::current_broker;
use super::draft::Draft;
use super::partitions::change_partitions_where;
use super::{Reply, ReportOffline};
use crate::records::ReplicasOffline;
use ottla_proto::{ApiError, PartitionId};
use std::collections::BTreeSet;

/// Most replicas in one report. They go into one entry of the metadata log, with the changes
/// that follow.
pub const MAX_OFFLINE_REPLICAS: usize = 1000;

pub(super) fn report(draft: &mut Draft, request: &ReportOffline) -> Result<Reply, ApiError> {
    let ReportOffline { node_id, broker_epoch: epoch, partitions } = request;
    current_broker(draft.image(), *node_id, *epoch)?;
    if partitions.len() > MAX_OFFLINE_REPLICAS {
        let message = format!(
            "the report lists {} offline replicas, but the limit is {MAX_OFFLINE_REPLICAS}",
            partitions.len()
        );
        return Err(ApiError::invalid(message));
    }
    let image = draft.image();
    let news: BTreeSet<PartitionId> = partitions
        .iter()
        .filter(|id| image.partitions.get(*id).is_some_and(|p| p.replicas.contains(node_id)))
        .filter(|id| !image.is_offline(*node_id, **id))
        .copied()
        .collect();
    if news.is_empty() {
        return Ok(Reply::Done);
    }
    let partitions = news.iter().copied().collect();
    draft.push(ReplicasOffline { node_id: *node_id, epoch: *epoch, partitions });
    change_partitions_where(draft, None, |id, _| news.contains(&id));
    Ok(Reply::Done)
}
