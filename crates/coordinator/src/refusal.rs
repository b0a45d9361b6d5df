//! Why a coordinator does not carry out a request.

use crate::classic::ClassicError;
use crate::groups::GroupError;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use ottla_replication::Replicas;

/// Why a request was not carried out.
#[derive(Debug)]
pub enum Refusal {
    /// The group refuses it, and nothing was changed.
    Group(GroupError),
    /// The same for a classic group.
    Classic(ClassicError),
    /// This node cannot answer now. The error says where to ask, and whether the request may
    /// have been carried out.
    Node(ApiError),
}

impl From<ApiError> for Refusal {
    fn from(error: ApiError) -> Self {
        Self::Node(error)
    }
}

impl From<ClassicError> for Refusal {
    fn from(error: ClassicError) -> Self {
        Self::Classic(error)
    }
}

impl From<GroupError> for Refusal {
    fn from(error: GroupError) -> Self {
        Self::Group(error)
    }
}

/// The error that names the coordinator, if another node is known to be that.
pub(crate) fn not_coordinator(replicas: &Replicas, id: PartitionId) -> ApiError {
    let Some(leader) = replicas.leader_elsewhere(id) else {
        return not_available("there is no coordinator at the moment");
    };
    let message = format!("node {} is the coordinator", leader.node_id);
    ApiError::new(R::NotCoordinator, message).with_leader(Some(leader))
}

pub(crate) fn not_available(message: &str) -> ApiError {
    ApiError::new(R::CoordinatorNotAvailable, message)
}
