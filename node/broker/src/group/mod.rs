//! Operations on consumer groups and their committed offsets.

mod admin;
mod commit;
mod lag;
mod lag_history;
mod members;
mod messages;
mod offsets;

pub use admin::{DescribeGroup, GroupDescription, GroupSummary, ListGroups};
pub use commit::{AddOffsets, CommitOffsets, CommitResult};
pub use lag::{Lag, Lags};
pub use members::{
    ClassicHeartbeat, ConsumerHeartbeat, CoordinatorKey, FindCoordinator, JoinGroup, LeaveGroup,
    SyncGroup,
};
pub use messages::topic_id;
pub use offsets::{DeleteOffsets, FetchOffsets};
pub use ottla_coordinator::group::consumer::{Assignor, Committer, MAX_OFFSET_METADATA_BYTES};
pub use ottla_coordinator::group::{CommittedBy, CoordinatorError, classic};

pub(crate) use lag::LagMeter;
pub(crate) use lag_history::LagHistory;
pub(crate) use members::default_session_ms;
pub(crate) use messages::check_group;
pub(crate) use ottla_coordinator::group::GroupCoordinator;

use crate::internal_topics;
use crate::operation::Call;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, GROUPS_TOPIC, PartitionId};
use tokio::time::timeout_at;

/// The partition that stores a group. The first call creates the topic.
pub(crate) async fn offsets_partition(
    call: Call<'_>,
    group: &str,
) -> Result<PartitionId, ApiError> {
    check_group(group)?;
    let image = internal_topics::ensure(&call.broker.metadata, GROUPS_TOPIC, call.deadline).await?;
    GroupCoordinator::partition_of(&image, group)
        .ok_or_else(|| ApiError::new(R::CoordinatorNotAvailable, "no groups exist yet"))
}

/// Awaits a request to this node's coordinator of a group, until the deadline.
async fn coordinate<T>(
    call: Call<'_>,
    group: &str,
    request: impl Future<Output = Result<T, CoordinatorError>>,
) -> Result<T, CoordinatorError> {
    offsets_partition(call, group).await?;
    let late =
        |_| ApiError::new(R::RequestTimedOut, "the group's coordinator did not respond in time");
    timeout_at(call.deadline, request).await.map_err(late)?
}
