//! Kafka's error codes. [`code`] maps an error independently of the request. Every response then
//! passes through [`for_response`], because clients accept different codes in each API and version.

#[cfg(test)]
mod tests;

use ottla_broker::group::CoordinatorError;
use ottla_broker::group::classic::ClassicError;
use ottla_broker::log::DAMAGED;
use ottla_kafka::{ErrorCode as E, Handling, handling};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;

pub(super) const HIDDEN_TOPICS: &str = "the group uses topics that the client may not describe";

pub(super) fn code(error: &ApiError) -> E {
    match error.reason {
        R::AuthenticationFailed => E::SaslAuthenticationFailed,
        R::AccessDenied => match error.metadata.get("resource").map(String::as_str) {
            Some("Topic") => E::TopicAuthorizationFailed,
            Some("Group") => E::GroupAuthorizationFailed,
            Some("TransactionalId") => E::TransactionalIdAuthorizationFailed,
            _ => E::ClusterAuthorizationFailed,
        },
        R::InvalidTopicName => E::InvalidTopic,
        R::InvalidPartitions => E::InvalidPartitions,
        R::InvalidReplicationFactor => E::InvalidReplicationFactor,
        R::InvalidReplicaAssignment => E::InvalidReplicaAssignment,
        R::InvalidConfig => E::InvalidConfig,
        R::InvalidAcks => E::InvalidRequiredAcks,
        R::RecordTooLarge => E::MessageTooLarge,
        // Clients retry this code.
        R::CorruptBatch if error.metadata.contains_key(DAMAGED) => E::CorruptMessage,
        R::InvalidRecord | R::CorruptBatch => E::InvalidRecord,
        R::InvalidTimestamp => E::InvalidTimestamp,
        R::TopicAlreadyExists => E::TopicAlreadyExists,
        R::OffsetOutOfRange => E::OffsetOutOfRange,
        R::UnknownTopic | R::UnknownPartition => E::UnknownTopicOrPartition,
        // Clients refresh their metadata and retry.
        R::NotLeader | R::LeadershipLost | R::ShuttingDown | R::NewLeaderElected => {
            E::NotLeaderOrFollower
        }
        R::NotController | R::ControllerNotAvailable => E::NotController,
        R::LeaderNotAvailable => E::LeaderNotAvailable,
        R::FencedLeaderEpoch => E::FencedLeaderEpoch,
        R::UnknownLeaderEpoch => E::UnknownLeaderEpoch,
        R::OffsetNotAvailable => E::OffsetNotAvailable,
        R::NotEnoughReplicas => E::NotEnoughReplicas,
        R::NotEnoughReplicasAfterAppend => E::NotEnoughReplicasAfterAppend,
        // Kafka has no overload code that makes all clients back off.
        R::RequestTimedOut | R::Overloaded => E::RequestTimedOut,
        R::PartitionOffline
        | R::KeyIndexUnavailable
        | R::DiskFull
        | R::RemoteStorageUnavailable => E::StorageError,
        R::RemoteObjectCorrupt => E::CorruptMessage,
        R::OutOfOrderSequence => E::OutOfOrderSequenceNumber,
        R::InvalidProducerEpoch => E::InvalidProducerEpoch,
        R::InvalidTransactionState => E::InvalidTxnState,
        // A timeout bumps the producer's epoch, as in Kafka.
        R::ProducerFenced | R::TransactionTimedOut => E::ProducerFenced,
        R::UnknownProducerId => E::InvalidProducerIdMapping,
        R::InvalidTransactionTimeout => E::InvalidTransactionTimeout,
        R::UnknownTransactionalId => E::TransactionalIdNotFound,
        R::FeatureLevelTooLow | R::UnsupportedFeatureLevel => E::UnsupportedVersion,
        R::ConsentRequired => E::PolicyViolation,
        R::NotCoordinator => E::NotCoordinator,
        R::CoordinatorNotAvailable => E::CoordinatorNotAvailable,
        R::UnknownGroup => E::GroupIdNotFound,
        R::UnknownMember => E::UnknownMemberId,
        R::FencedMemberEpoch => E::FencedMemberEpoch,
        R::StaleMemberEpoch => E::StaleMemberEpoch,
        R::UnreleasedInstance => E::UnreleasedInstanceId,
        R::FencedInstance => E::FencedInstanceId,
        R::GroupNotEmpty => E::NonEmptyGroup,
        R::GroupFull => E::GroupMaxSizeReached,
        R::JobNotLeased => E::InvalidRecordState,
        R::OffsetMetadataTooLarge => E::OffsetMetadataTooLarge,
        R::UnknownUser => E::ResourceNotFound,
        R::InvalidSubscription => E::InvalidRegularExpression,
        R::InvalidRequest
        | R::UnknownNode
        | R::TopicReadOnly
        | R::ConditionFailed
        | R::UnknownKey => E::InvalidRequest,
        _ if error.is_retriable() => E::RequestTimedOut,
        _ => E::UnknownServerError,
    }
}

/// [`code`] for a topic that may have been requested by id.
pub(super) fn of_topic(error: &ApiError, is_by_id: bool) -> E {
    if is_by_id && error.reason == R::UnknownTopic { E::UnknownTopicId } else { code(error) }
}

/// The code and the message of an optional error.
pub(super) fn code_and_message(error: Option<ApiError>) -> (E, Option<String>) {
    error.map_or((E::None, None), |error| (code(&error), Some(error.message)))
}

/// A response with the code and the message of an error, and defaults otherwise.
macro_rules! failed {
    ($response:ident, $error:expr) => {{
        let (error_code, error_message) = $crate::errors::code_and_message(Some($error));
        $response { error_code, error_message, ..Default::default() }
    }};
}
pub(super) use failed;

/// The code to send for `code` in this API and version: itself if clients handle it properly, or
/// else the closest one that they do.
pub(super) fn for_response(api_key: i16, version: i16, code: E) -> E {
    const RETRIES: &[E] = &[
        E::LeaderNotAvailable,
        E::NotLeaderOrFollower,
        E::CoordinatorNotAvailable,
        E::CoordinatorLoadInProgress,
    ];
    let (worst, substitutes): (Handling, &[E]) = match code {
        E::NotLeaderOrFollower
        | E::LeaderNotAvailable
        | E::FencedLeaderEpoch
        | E::UnknownLeaderEpoch
        | E::OffsetNotAvailable
        | E::NotEnoughReplicas
        | E::NotEnoughReplicasAfterAppend
        | E::RequestTimedOut
        | E::StorageError
        | E::NotController
        | E::NotCoordinator
        | E::CoordinatorNotAvailable
        | E::CoordinatorLoadInProgress
        // The login expired during the request. The retry has to authenticate again.
        | E::SaslAuthenticationFailed => (Handling::Retry, RETRIES),
        E::UnknownTopicOrPartition | E::UnknownServerError => (Handling::Report, RETRIES),
        E::ProducerFenced | E::InvalidProducerIdMapping => {
            (Handling::Fatal, &[E::ProducerFenced, E::InvalidProducerEpoch])
        }
        E::StaleMemberEpoch | E::FencedMemberEpoch => (Handling::Fatal, &[E::IllegalGeneration]),
        E::FencedInstanceId => (Handling::Fatal, &[E::UnknownMemberId]),
        E::UnknownMemberId => (Handling::Fatal, &[E::ShareSessionNotFound]),
        E::NonEmptyGroup => (Handling::Fatal, &[E::GroupIdNotFound, E::UnknownMemberId]),
        E::InvalidGroupId => (Handling::Fatal, &[E::InvalidRequest]),
        E::GroupMaxSizeReached => {
            (Handling::Fatal, &[E::InvalidCommitOffsetSize, E::ShareSessionLimitReached])
        }
        _ => return code,
    };
    let mut candidates = [code].into_iter().chain(substitutes.iter().copied());
    candidates.find(|code| handling(api_key, version, *code) <= worst).unwrap_or(code)
}

/// [`code`] for a coordinator: clients know nothing of the partition behind it.
pub(super) fn of_coordinator(error: &ApiError) -> E {
    match code(error) {
        E::NotLeaderOrFollower | E::NotCoordinator => E::NotCoordinator,
        // Too few nodes have started to create its topic.
        E::InvalidReplicationFactor => E::CoordinatorNotAvailable,
        _ if error.is_retriable() => E::CoordinatorNotAvailable,
        other => other,
    }
}

/// [`code`] for a group coordinator.
pub(super) fn of_group(error: &CoordinatorError) -> E {
    match error {
        CoordinatorError::Classic(error) => classic(error),
        CoordinatorError::Group(error) => code(&error.clone().into()),
        // The rest of the request has been validated.
        CoordinatorError::Api(error) if error.reason == R::InvalidRequest => E::InvalidGroupId,
        CoordinatorError::Api(error) => of_coordinator(error),
    }
}

pub(super) fn classic(error: &ClassicError) -> E {
    match error {
        ClassicError::MemberIdRequired(_) => E::MemberIdRequired,
        ClassicError::UnknownMember => E::UnknownMemberId,
        ClassicError::IllegalGeneration => E::IllegalGeneration,
        ClassicError::RebalanceInProgress => E::RebalanceInProgress,
        ClassicError::InconsistentProtocol | ClassicError::Incompatible(_) => {
            E::InconsistentGroupProtocol
        }
        ClassicError::UnreleasedInstance => E::CoordinatorNotAvailable,
        ClassicError::FencedInstance => E::FencedInstanceId,
        ClassicError::InvalidSessionTimeout(_) => E::InvalidSessionTimeout,
        ClassicError::Full => E::GroupMaxSizeReached,
    }
}
