//! The only form of errors on the wire: `google.rpc.Status` details of a unary call, or an
//! `ottla.v1.Error` inside a stream.

use crate::{LeaderEpoch, NodeId, v1};
use std::collections::HashMap;
use std::fmt;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::{ErrorDetails, StatusExt};
use v1::ErrorReason as R;

/// The `domain` of every `ErrorInfo` that Ottla sends.
pub const ERROR_DOMAIN: &str = "ottla.v1";

const LEADER_ID: &str = "leader_id";
const LEADER_EPOCH: &str = "leader_epoch";
const LEADER_ENDPOINT: &str = "leader_endpoint";
const INDEFINITE: &str = "indefinite";
const RETRIABLE: &str = "retriable";
const TOKEN_EXPIRED: &str = "token_expired";
const DRAINED: &str = "drained";
const FENCING_TOKEN: &str = "fencing_token";

/// An error as the caller sees it: a published reason, a message for people, and hints for a
/// retry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ApiError {
    /// The published reason, for programs.
    pub reason: R,
    /// What happened and what was expected, for people.
    pub message: String,
    /// Details of the error by name, such as the expected sequence number.
    pub metadata: HashMap<String, String>,
    /// The node to ask instead, if known.
    pub leader: Option<Leader>,
    /// Wait at least this long before a retry.
    pub retry_after: Option<Duration>,
}

/// The target of a redirect.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Leader {
    /// The leader's node id.
    pub node_id: NodeId,
    /// Its leader epoch; 0 for the controller.
    pub epoch: LeaderEpoch,
    /// Host of its gRPC service.
    pub host: String,
    /// Port of its gRPC service.
    pub port: u16,
}

impl ApiError {
    /// Creates an error with only a reason and a message.
    pub fn new(reason: R, message: impl Into<String>) -> Self {
        Self {
            reason,
            message: message.into(),
            metadata: HashMap::new(),
            leader: None,
            retry_after: None,
        }
    }

    /// Creates an `INVALID_REQUEST` error.
    pub fn invalid(message: impl Into<String>) -> Self {
        Self::new(R::InvalidRequest, message)
    }

    /// The error of a call whose token has expired. It can be repeated with a new token.
    #[must_use]
    pub fn token_expired() -> Self {
        let message = "the token has expired: retry with a new token";
        Self::new(R::AuthenticationFailed, message).with(TOKEN_EXPIRED, true)
    }

    /// Whether this is [`token_expired`](Self::token_expired).
    #[must_use]
    pub fn is_token_expired(&self) -> bool {
        self.reason == R::AuthenticationFailed && self.metadata.contains_key(TOKEN_EXPIRED)
    }

    /// Ends a produce stream at shutdown. Requests without a response were not written.
    #[must_use]
    pub fn drained() -> Self {
        Self::new(R::ShuttingDown, "the node is shutting down").with(DRAINED, true)
    }

    /// Whether this is [`drained`](Self::drained).
    #[must_use]
    pub fn is_drained(&self) -> bool {
        self.reason == R::ShuttingDown && self.metadata.contains_key(DRAINED)
    }

    /// The error of a call whose fencing token is stale. It can be repeated with `current`.
    #[must_use]
    pub fn fenced(current: u64) -> Self {
        let message = "the fencing token is stale: retry with the current one";
        Self::new(R::InvalidUpdateVersion, message).with(FENCING_TOKEN, current)
    }

    /// The current token, if this is [`fenced`](Self::fenced).
    #[must_use]
    pub fn fencing_token(&self) -> Option<u64> {
        self.metadata.get(FENCING_TOKEN)?.parse().ok()
    }

    /// Adds an entry to [`metadata`](Self::metadata).
    #[must_use]
    pub fn with(mut self, name: &str, value: impl fmt::Display) -> Self {
        self.metadata.insert(name.to_owned(), value.to_string());
        self
    }

    /// Sets the node to ask instead.
    #[must_use]
    pub fn with_leader(mut self, leader: Option<Leader>) -> Self {
        self.leader = leader;
        self
    }

    /// Sets the shortest wait before a retry.
    #[must_use]
    pub fn with_retry_after(mut self, wait: Duration) -> Self {
        self.retry_after = Some(wait);
        self
    }

    /// Whether the same call may succeed later, or on another node.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        matches!(
            self.reason,
            R::UnknownTopic
                | R::UnknownPartition
                | R::NotLeader
                | R::NotController
                | R::LeaderNotAvailable
                | R::ControllerNotAvailable
                | R::FencedLeaderEpoch
                | R::UnknownLeaderEpoch
                | R::OffsetNotAvailable
                | R::NotEnoughReplicas
                | R::NotEnoughReplicasAfterAppend
                | R::RequestTimedOut
                | R::LeadershipLost
                | R::PartitionOffline
                | R::DiskFull
                | R::Overloaded
                | R::ShuttingDown
                | R::InvalidUpdateVersion
                | R::IneligibleReplica
                | R::MembershipChangeRunning
                | R::LearnerBehind
                | R::TooFewVoters
                | R::NotCoordinator
                | R::CoordinatorNotAvailable
                | R::BrokerNotRegistered
                | R::RemoteStorageUnavailable
                | R::KeyIndexUnavailable
        ) || self.is_token_expired()
    }

    /// The error for a change that has a consequence. `remedy` says how to consent.
    #[must_use]
    pub fn needs_consent(consequence: &str, remedy: &str) -> Self {
        let message = format!("this change needs consent, because {consequence}. {remedy}");
        Self::new(R::ConsentRequired, message).with("consequence", consequence)
    }

    /// What a change that needs consent would do.
    #[must_use]
    pub fn consequence(&self) -> Option<&str> {
        self.metadata.get("consequence").map(String::as_str)
    }

    /// Whether the write may have been applied. If this is false, it certainly was not.
    #[must_use]
    pub fn is_indefinite(&self) -> bool {
        matches!(
            self.reason,
            R::NotEnoughReplicasAfterAppend
                | R::RequestTimedOut
                | R::LeadershipLost
                | R::Internal
                | R::Unspecified
        ) || self.is_of_before()
    }

    /// Whether a batch was refused because its sequence number is behind the producer's last
    /// one. It may be a late duplicate of a batch that the node no longer remembers.
    fn is_of_before(&self) -> bool {
        let number = |name| self.metadata.get(name).and_then(|text| text.parse::<i64>().ok());
        let (Some(expected), Some(got)) = (number("expected"), number("got")) else { return false };
        // Sequence numbers wrap around after 2^31 - 1.
        let ahead = (expected - got).rem_euclid(1 << 31);
        self.reason == R::OutOfOrderSequence && got >= 0 && (1..1 << 30).contains(&ahead)
    }

    /// The gRPC status code, for generic clients.
    #[must_use]
    pub fn code(&self) -> Code {
        match self.reason {
            R::InvalidRequest
            | R::InvalidTopicName
            | R::InvalidPartitions
            | R::InvalidReplicationFactor
            | R::InvalidConfig
            | R::InvalidAcks
            | R::InvalidRecord
            | R::InvalidTimestamp
            | R::InvalidReplicaAssignment
            | R::RecordTooLarge
            | R::CorruptBatch
            | R::InvalidSubscription
            | R::InvalidTransactionTimeout
            | R::OffsetMetadataTooLarge => Code::InvalidArgument,
            R::TopicAlreadyExists | R::UserAlreadyExists | R::MirrorAlreadyExists => {
                Code::AlreadyExists
            }
            R::AuthenticationFailed => Code::Unauthenticated,
            R::AccessDenied => Code::PermissionDenied,
            R::OffsetOutOfRange => Code::OutOfRange,
            R::UnknownTopic
            | R::UnknownPartition
            | R::UnknownNode
            | R::UnknownUser
            | R::UnknownTransactionalId
            | R::UnknownMirror
            | R::UnknownKey
            | R::UnknownGroup => Code::NotFound,
            R::RequestTimedOut => Code::DeadlineExceeded,
            R::LeadershipLost | R::FencedLeaderEpoch | R::InvalidUpdateVersion => Code::Aborted,
            R::Overloaded | R::DiskFull | R::GroupFull => Code::ResourceExhausted,
            R::WrongCluster
            | R::StaleBrokerEpoch
            | R::DuplicateBrokerRegistration
            | R::IneligibleReplica
            | R::BlankDiskOfKnownVoter
            | R::NodeRemoved
            | R::MembershipChangeRunning
            | R::LearnerBehind
            | R::TooFewVoters
            | R::NodeInUse
            | R::UnsupportedFeatureLevel
            | R::FeatureLevelTooLow
            | R::ConsentRequired
            | R::OutOfOrderSequence
            | R::InvalidProducerEpoch
            | R::TransactionCoordinatorFenced
            | R::InvalidTransactionState
            | R::ProducerFenced
            | R::UnknownProducerId
            | R::TransactionTimedOut
            | R::UnknownMember
            | R::FencedMemberEpoch
            | R::StaleMemberEpoch
            | R::UnreleasedInstance
            | R::FencedInstance
            | R::GroupNotEmpty
            | R::JobNotLeased
            | R::TopicReadOnly
            | R::MirrorNotReady
            | R::SourceUnavailable
            | R::ConditionFailed
            | R::NewLeaderElected => Code::FailedPrecondition,
            R::NotLeader
            | R::NotController
            | R::LeaderNotAvailable
            | R::ControllerNotAvailable
            | R::UnknownLeaderEpoch
            | R::OffsetNotAvailable
            | R::NotEnoughReplicas
            | R::NotEnoughReplicasAfterAppend
            | R::PartitionOffline
            | R::NotCoordinator
            | R::CoordinatorNotAvailable
            | R::BrokerNotRegistered
            | R::RemoteStorageUnavailable
            | R::KeyIndexUnavailable
            | R::ShuttingDown => Code::Unavailable,
            R::RemoteObjectCorrupt => Code::DataLoss,
            R::Internal | R::Unspecified => Code::Internal,
        }
    }

    /// Extracts the error from a status.
    ///
    /// A status without Ottla's details comes from elsewhere: a broken connection, a deadline,
    /// another program. It becomes `REQUEST_TIMED_OUT` for a deadline or a cancelled call, and
    /// `INTERNAL` in most other cases. Both are indefinite. Two codes say that the call was
    /// refused, so they are definite: `InvalidArgument` becomes `INVALID_REQUEST`, and
    /// `Unimplemented` becomes `FEATURE_LEVEL_TOO_LOW`.
    #[must_use]
    pub fn from_status(status: &Status) -> Self {
        let details = status.get_error_details();
        let reason = details
            .error_info()
            .filter(|info| info.domain == ERROR_DOMAIN)
            .and_then(|info| R::from_str_name(&format!("ERROR_REASON_{}", info.reason)));
        let Some(reason) = reason else {
            let reason = match status.code() {
                Code::DeadlineExceeded | Code::Cancelled => R::RequestTimedOut,
                Code::InvalidArgument => R::InvalidRequest,
                Code::Unimplemented => {
                    let message = "the node does not support this call: it runs an older release";
                    return Self::new(R::FeatureLevelTooLow, message);
                }
                _ => R::Internal,
            };
            return Self::new(reason, format!("{:?}: {}", status.code(), status.message()));
        };
        let mut metadata = details.error_info().map(|i| i.metadata.clone()).unwrap_or_default();
        metadata.remove(INDEFINITE);
        metadata.remove(RETRIABLE);
        let leader = take_leader(&mut metadata);
        Self {
            reason,
            message: status.message().to_owned(),
            metadata,
            leader,
            retry_after: details.retry_info().and_then(|r| r.retry_delay),
        }
    }
}

/// The published name of a reason: the name in the .proto file without its prefix.
#[must_use]
pub fn reason_name(reason: R) -> &'static str {
    reason.as_str_name().trim_start_matches("ERROR_REASON_")
}

fn take_leader(metadata: &mut HashMap<String, String>) -> Option<Leader> {
    let node_id = NodeId(metadata.remove(LEADER_ID)?.parse().ok()?);
    let epoch = LeaderEpoch(metadata.remove(LEADER_EPOCH)?.parse().ok()?);
    let endpoint = metadata.remove(LEADER_ENDPOINT)?;
    let (host, port) = endpoint.rsplit_once(':')?;
    Some(Leader { node_id, epoch, host: host.to_owned(), port: port.parse().ok()? })
}

impl fmt::Display for ApiError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", reason_name(self.reason), self.message)
    }
}

impl std::error::Error for ApiError {}

impl From<ApiError> for Status {
    fn from(error: ApiError) -> Self {
        let mut metadata = error.metadata.clone();
        metadata.insert(RETRIABLE.to_owned(), error.is_retriable().to_string());
        metadata.insert(INDEFINITE.to_owned(), error.is_indefinite().to_string());
        if let Some(leader) = &error.leader {
            metadata.insert(LEADER_ID.to_owned(), leader.node_id.to_string());
            metadata.insert(LEADER_EPOCH.to_owned(), leader.epoch.to_string());
            metadata.insert(LEADER_ENDPOINT.to_owned(), format!("{}:{}", leader.host, leader.port));
        }
        let mut details = ErrorDetails::new();
        details.set_error_info(reason_name(error.reason), ERROR_DOMAIN, metadata);
        if let Some(wait) = error.retry_after {
            details.set_retry_info(Some(wait));
        }
        Status::with_error_details(error.code(), error.message, details)
    }
}

impl From<ApiError> for v1::Error {
    fn from(error: ApiError) -> Self {
        Self {
            reason: error.reason.into(),
            retriable: error.is_retriable(),
            indefinite: error.is_indefinite(),
            message: error.message,
            metadata: error.metadata,
            leader: error.leader.map(|leader| v1::LeaderHint {
                node_id: leader.node_id.0,
                leader_epoch: leader.epoch.0,
                endpoint: Some(v1::Endpoint { host: leader.host, port: leader.port.into() }),
            }),
            retry_after_ms: error
                .retry_after
                .map(|wait| u32::try_from(wait.as_millis()).unwrap_or(u32::MAX)),
        }
    }
}

impl From<v1::Error> for ApiError {
    fn from(error: v1::Error) -> Self {
        let leader = error.leader.and_then(|hint| {
            let endpoint = hint.endpoint?;
            Some(Leader {
                node_id: NodeId(hint.node_id),
                epoch: LeaderEpoch(hint.leader_epoch),
                host: endpoint.host,
                port: u16::try_from(endpoint.port).ok()?,
            })
        });
        Self {
            // A reason that this release does not know is treated as indefinite.
            reason: R::try_from(error.reason).unwrap_or(R::Unspecified),
            message: error.message,
            metadata: error.metadata,
            leader,
            retry_after: error.retry_after_ms.map(|ms| Duration::from_millis(ms.into())),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn sample(reason: R) -> ApiError {
        ApiError::new(reason, "node 2 does not lead orders-0")
            .with("partition", 0)
            .with_retry_after(Duration::from_millis(250))
            .with_leader(Some(Leader {
                node_id: NodeId(3),
                epoch: LeaderEpoch(7),
                host: "::1".to_owned(),
                port: 7403,
            }))
    }

    /// Every published reason survives both wire forms, with all details.
    #[test]
    fn every_reason_round_trips() {
        let known: Vec<R> = (0..200).filter_map(|n| R::try_from(n).ok()).collect();
        assert!(known.len() > 30);
        for reason in known {
            let error = sample(reason);
            assert_eq!(ApiError::from_status(&Status::from(error.clone())), error);
            assert_eq!(ApiError::from(v1::Error::from(error.clone())), error);
        }
    }

    /// A batch that is sent again after many others may already be in the log.
    #[test]
    fn a_sequence_of_before_is_indefinite() {
        let refused = |expected: i32, got: i32| {
            let error = ApiError::new(R::OutOfOrderSequence, "").with("expected", expected);
            error.with("got", got).is_indefinite()
        };
        assert!(refused(8, 0) && refused(2, i32::MAX));
        assert!(!refused(1, 5) && !refused(0, 3) && !refused(i32::MAX, 1) && !refused(0, -1));
    }

    /// A status of unknown origin never claims that a write was not applied.
    #[test]
    fn foreign_status_is_indefinite() {
        for code in [Code::Unavailable, Code::Unknown, Code::DeadlineExceeded, Code::Cancelled] {
            assert!(ApiError::from_status(&Status::new(code, "gone")).is_indefinite(), "{code:?}");
        }
    }
}
