//! Operations on share groups: workers, their jobs, and the administration of queues.

mod admin;
mod batches;
mod dead_letter;
pub(crate) mod full;
mod leases;
mod members;
mod offsets;
mod recent;
mod records;
mod redrive;
pub(crate) mod retention;
mod routing;
mod subscription;
mod worker;

pub use admin::{DescribeShareGroup, ListShareGroups};
pub use batches::{AcquireBatches, AcquiredBatches, Acquisition};
pub use members::{
    AcknowledgeJobs, CheckShareGroup, JoinShareGroup, LeaveShareGroup, MemberKey, ReleaseJobs,
};
pub use offsets::{AlterShareOffsets, DeleteShareOffsets};
pub use ottla_coordinator::share::{
    Acknowledgement, AcquiredRecord, Leased, QueueOptions, Verdict,
};
pub use routing::{PushCheck, PushTarget, PushTargets};
pub use worker::{Leases, Settled, Worker};

pub(crate) use admin::{backlog, send};
pub(crate) use records::JobRecords;

use crate::forward::Router;
use ottla_coordinator::share::ShareCoordinator;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::collections::BTreeSet;

pub(crate) struct Shares {
    pub(crate) router: Router<ShareCoordinator>,
    pub(crate) records: JobRecords,
    pub(crate) redrives: redrive::RedriveLocks,
    pub(crate) full: full::FullTopics,
}

pub(crate) fn partition_of(
    image: &Image,
    topic: &str,
    index: u32,
) -> Result<PartitionId, ApiError> {
    let unknown = || ApiError::new(R::UnknownTopic, format!("topic {topic:?} does not exist"));
    let topic = image.topic_by_name(topic).ok_or_else(unknown)?;
    if index >= topic.partitions {
        let (name, count) = (&topic.name, topic.partitions);
        let message = format!("topic {name} has partitions 0 to {}, not {index}", count - 1);
        return Err(ApiError::new(R::UnknownPartition, message));
    }
    Ok(PartitionId { topic: topic.id, index })
}

/// An acknowledgement without a cause.
#[must_use]
pub fn acknowledgement(record: AcquiredRecord, verdict: Verdict) -> Acknowledgement {
    Acknowledgement { record, verdict, cause: String::new() }
}

/// The partitions of those topics that exist.
fn partitions_of<'a>(
    image: &Image,
    topics: impl IntoIterator<Item = &'a String>,
) -> BTreeSet<PartitionId> {
    let topics = topics.into_iter().filter_map(|name| image.topic_by_name(name));
    topics.flat_map(|topic| image.partitions_of(topic.id).map(|(id, _)| id)).collect()
}
