//! The errors of the group coordinator.

use super::classic::ClassicError;
use super::consumer::GroupError;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

/// Why a request about a group failed.
#[derive(Clone, Debug, thiserror::Error)]
pub enum CoordinatorError {
    /// The group rejected it, and nothing was changed.
    #[error(transparent)]
    Group(#[from] GroupError),
    /// A classic group rejected it, and nothing was changed.
    #[error(transparent)]
    Classic(#[from] ClassicError),
    /// This node cannot respond now. The error says where to retry, and whether the request may
    /// have been executed.
    #[error(transparent)]
    Api(#[from] ApiError),
}

impl From<CoordinatorError> for ApiError {
    fn from(error: CoordinatorError) -> Self {
        match error {
            CoordinatorError::Group(error) => error.into(),
            // Only Kafka clients cause these, and their adapter has an exact code for each.
            CoordinatorError::Classic(error) => {
                let reason = match error {
                    ClassicError::MemberIdRequired(_) | ClassicError::UnknownMember => {
                        R::UnknownMember
                    }
                    ClassicError::IllegalGeneration | ClassicError::RebalanceInProgress => {
                        R::StaleMemberEpoch
                    }
                    ClassicError::UnreleasedInstance => R::UnreleasedInstance,
                    ClassicError::FencedInstance => R::FencedInstance,
                    ClassicError::Full => R::GroupFull,
                    _ => R::InvalidRequest,
                };
                Self::new(reason, error.to_string())
            }
            CoordinatorError::Api(error) => error,
        }
    }
}

impl From<GroupError> for ApiError {
    fn from(error: GroupError) -> Self {
        let reason = match error {
            GroupError::Invalid(_) | GroupError::Overtaken { .. } => R::InvalidRequest,
            GroupError::InvalidPattern { .. } => R::InvalidSubscription,
            GroupError::UnknownGroup => R::UnknownGroup,
            GroupError::UnknownMember(_) => R::UnknownMember,
            GroupError::FencedMemberEpoch { .. } => R::FencedMemberEpoch,
            GroupError::StaleMemberEpoch { .. } => R::StaleMemberEpoch,
            GroupError::UnreleasedInstance { .. } => R::UnreleasedInstance,
            GroupError::FencedInstance { .. } => R::FencedInstance,
            GroupError::NotEmpty { .. } | GroupError::Incompatible(_) => R::GroupNotEmpty,
            GroupError::Rebalancing => R::CoordinatorNotAvailable,
            GroupError::Full { .. } | GroupError::TooLarge { .. } => R::GroupFull,
            GroupError::UnknownPartition { .. } => R::UnknownPartition,
            GroupError::MetadataTooLarge { .. } => R::OffsetMetadataTooLarge,
        };
        let api = Self::new(reason, error.to_string());
        match error {
            GroupError::FencedMemberEpoch { expected, got }
            | GroupError::StaleMemberEpoch { expected, got } => {
                api.with("expected", expected).with("got", got)
            }
            GroupError::UnknownPartition { topic, partition } => {
                api.with("topic", topic).with("partition", partition)
            }
            _ => api,
        }
    }
}
