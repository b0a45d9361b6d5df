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
    let change = match request.election {
        Election::Preferred => preferred(image, id, &partition, &name)?,
        Election::Unclean => unclean(image, logs, id, &partition, &name)?,
    };
    let changed = change.is_some();
    draft.extend(change);
    let after = Partition::clone(&draft.image().partitions[&id]);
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
             fenced, or lost its disk"
        );
        ApiError::new(ErrorReason::LeaderNotAvailable, message)
    })
}

/// Elects the live replica with the best log, whatever it lacks. Only while there is no leader:
/// otherwise no record has to be given up.
fn unclean(
    image: &Image,
    logs: &LogReports,
    id: PartitionId,
    partition: &Partition,
    name: &str,
) -> Result<Option<PartitionChanged>, ApiError> {
    if partition.leader.is_some() {
        return Ok(None);
    }
    let winner = logs.forced_winner(image, id, partition);
    let target = PartitionTarget { unclean: true, winner, ..PartitionTarget::none(partition) };
    partition_change(image, id, partition, &target).map(Some).ok_or_else(|| {
        let message = format!(
            "no replica of {name} can lead, even with data loss: all are fenced or lost their disk"
        );
        ApiError::new(ErrorReason::LeaderNotAvailable, message)
    })
}
