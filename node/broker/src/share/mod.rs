//! Operations on share groups: workers, their jobs, and the administration of queues.

mod admin;
mod backlog;
mod batches;
mod claim;
mod dead_letter;
mod feed;
pub(crate) mod full;
mod job;
mod leases;
mod members;
mod offsets;
mod ordered;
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
pub use claim::ClaimKey;
pub use members::{
    AcknowledgeJobs, CheckShareGroup, JoinShareGroup, LeaveShareGroup, MemberKey, ReleaseJobs,
};
pub use offsets::{AlterShareOffsets, DeleteShareOffsets};
pub use ottla_coordinator::share::{
    Acknowledgement, AcquiredRecord, Leased, QueueOptions, Selection, Verdict,
};
pub use routing::{PushCheck, PushTarget, PushTargets};
pub use worker::{Leases, Settled, Worker};

pub(crate) use admin::{backlog, send};
pub(crate) use ordered::busy_ordered_queues;
pub(crate) use records::JobRecords;

use crate::forward::Router;
use crate::log::partition_of;
use ottla_coordinator::share::ShareCoordinator;
use ottla_metadata::image::Image;
use ottla_metadata::records::FeatureLevel;
use ottla_proto::{ApiError, PartitionId, v1};
use std::collections::BTreeSet;

pub(crate) struct Shares {
    pub(crate) router: Router<ShareCoordinator>,
    pub(crate) records: JobRecords,
    pub(crate) redrives: redrive::RedriveLocks,
    pub(crate) full: full::FullTopics,
    pub(crate) followed: subscription::FollowedTopics,
}

/// An acknowledgement without a cause.
#[must_use]
pub fn acknowledgement(record: AcquiredRecord, verdict: Verdict) -> Acknowledgement {
    Acknowledgement { record, verdict, cause: String::new(), lease_ms: None }
}

fn require_level_6(image: &Image, what: &str) -> Result<(), ApiError> {
    if image.feature_level >= FeatureLevel::JOB_TIMING {
        return Ok(());
    }
    let message = format!("{what} require feature level 6: run `ottla cluster features --upgrade`");
    Err(ApiError::new(v1::ErrorReason::FeatureLevelTooLow, message))
}

/// The partitions of those topics that exist.
fn partitions_of<'a>(
    image: &Image,
    topics: impl IntoIterator<Item = &'a String>,
) -> BTreeSet<PartitionId> {
    let topics = topics.into_iter().filter_map(|name| image.topic_by_name(name));
    topics.flat_map(|topic| image.partitions_of(topic.id).map(|(id, _)| id)).collect()
}
