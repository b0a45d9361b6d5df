//! Elections that an operator requests, one partition at a time.

use super::balance::go_home;
use super::draft::Draft;
use super::log_reports::LogReports;
use super::partitions::{PartitionTarget, partition_change};
use super::topics::{partition_of, unknown_topic};
use super::{ElectLeader, Election, Reply};
use crate::image::{Image, Partition};
use crate::records::PartitionChanged;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, PartitionId};

/// No record is written if nothing changes, so the request can be repeated.
pub(super) fn elect(
    draft: &mut Draft,
    logs: &LogReports,
    request: &ElectLeader,
) -> Result<Reply, ApiError> {
    let image = draft.image();
    let topic = image.topic_by_name(&request.topic).ok_or_else(|| unknown_topic(&request.topic))?;
    let (id, partition) = partition_of(image, topic, request.partition)?;
    let name = format!("{}-{}", topic.name, id.index);
    match (request.election, logs.forced(image, id)) {
        (Election::Preferred, _) => draft.extend(preferred(image, id, &partition, &name)?),
        (Election::Unclean, Some(election)) => election.apply(draft, id),
        (Election::Unclean, None) => draft.extend(unclean(image, id, &partition, &name)?),
    }
    let after = Partition::clone(&draft.image().partitions[&id]);
    let changed = after != *partition;
    Ok(Reply::Elected { index: id.index, partition: after, changed })
}

/// Elects the first replica of the assignment, if it is in the ISR and can serve.
fn preferred(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    name: &str,
) -> Result<Option<PartitionChanged>, ApiError> {
    let first = partition.replicas.first().copied();
    if partition.leader.is_some() && partition.leader == first {
        return Ok(None);
    }
    go_home(image, id, partition).map(Some).ok_or_else(|| {
        let first = first.map_or_else(|| "none".to_owned(), |node| node.to_string());
        let message = format!(
            "node {first}, the preferred leader of {name}, cannot lead now: it is not in the ISR, \
             fenced, or has a full or failed disk"
        );
        ApiError::new(ErrorReason::LeaderNotAvailable, message)
    })
}

/// Elects a live replica without a comparison of logs. Only while there is no leader:
/// otherwise no record has to be given up.
fn unclean(
    image: &Image,
    id: PartitionId,
    partition: &Partition,
    name: &str,
) -> Result<Option<PartitionChanged>, ApiError> {
    if partition.leader.is_some() {
        return Ok(None);
    }
    let target = PartitionTarget { unclean: true, ..PartitionTarget::none(partition) };
    partition_change(image, id, partition, &target).map(Some).ok_or_else(|| {
        let message = format!(
            "no replica of {name} can lead, even with data loss: they are fenced, have lost their disk, or are still starting"
        );
        ApiError::new(ErrorReason::LeaderNotAvailable, message)
    })
}
