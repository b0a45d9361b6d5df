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
mod unreadable;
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
use crate::log::partition_of;
use ottla_coordinator::share::ShareCoordinator;
use ottla_metadata::image::Image;
use ottla_proto::PartitionId;
use std::collections::BTreeSet;

pub(crate) struct Shares {
    pub(crate) router: Router<ShareCoordinator>,
    pub(crate) records: JobRecords,
    pub(crate) redrives: redrive::RedriveLocks,
    pub(crate) full: full::FullTopics,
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
