//! The client's errors. They differ by what the caller can do: retry or not, and whether a
//! write may have been applied.

use crate::HostPort;
use crate::backoff::Deadline;
use ottla_proto::conflict::Conflict;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, ERROR_DOMAIN, reason_name};
use std::sync::Arc;
use std::time::Duration;
use tonic::{Code, Status};
use tonic_types::StatusExt;

/// How tonic's message begins if an answer was not from a gRPC server.
const NO_GRPC: &str = "grpc-status header missing";

/// An error returned by the client.
///
/// Cloning is cheap, because every record in a failed batch gets a copy of the error.
#[derive(Clone, Debug, thiserror::Error)]
pub enum ClientError {
    /// A node responded with an error.
    #[error("{0}")]
    Api(Arc<ApiError>),

    /// The connection could not be established, so nothing was sent.
    #[error("cannot connect to {endpoint}: {message}")]
    Connect {
        /// The endpoint that was tried.
        endpoint: HostPort,
        /// The operating system's error message.
        message: String,
    },

    /// The connection was lost while a request was in flight.
    #[error("connection to {endpoint} lost: {message}")]
    Disconnected {
        /// The endpoint that was called.
        endpoint: HostPort,
        /// The transport's error message.
        message: String,
    },

    /// A node did not respond in time. A retry on another node may succeed.
    #[error("no response from {endpoint} within {}", humane(*.waited))]
    NoAnswer {
        /// The endpoint that was called.
        endpoint: HostPort,
        /// How long the client waited.
        waited: Duration,
    },

    /// The operation did not succeed before its deadline.
    #[error("{what} did not succeed within {}{}", humane(*.within), because(.last.as_deref()))]
    DeadlineExceeded {
        /// The operation that was attempted.
        what: String,
        /// The timeout that applied.
        within: Duration,
        /// Whether one of the attempts may have been applied.
        indefinite: bool,
        /// The last error before the deadline.
        last: Option<Box<ClientError>>,
    },

    /// The last attempt definitely failed, but an earlier one may have been applied.
    #[error("{0} (an earlier attempt may have been written)")]
    MaybeWritten(Box<ClientError>),

    /// The endpoint belongs to a different cluster than the one this client is connected to.
    #[error("{endpoint} belongs to cluster {found}, not to {expected}")]
    WrongCluster {
        /// The endpoint that responded.
        endpoint: HostPort,
        /// ID of the cluster this client is connected to.
        expected: String,
        /// ID of the endpoint's cluster.
        found: String,
    },

    /// A node's metadata is older than what this client has already seen.
    #[error("{endpoint} has stale metadata")]
    Stale {
        /// The endpoint that responded.
        endpoint: HostPort,
    },

    /// An argument or setting is invalid. Nothing was sent.
    #[error("{0}")]
    InvalidArgument(String),

    /// A node violated the protocol, for example by sending a malformed record batch.
    #[error("unexpected response: {0}")]
    UnexpectedAnswer(String),

    /// The producer was shut down or dropped before the record was sent.
    #[error("the producer is closed")]
    Closed,
}

impl ClientError {
    /// Returns `true` if the error is transient, so that a retry may succeed later or on another
    /// node.
    ///
    /// Returns `false` for `DeadlineExceeded`, because the client has already retried until the
    /// deadline.
    #[must_use]
    pub fn is_retriable(&self) -> bool {
        match self {
            Self::Api(error) => error.is_retriable(),
            Self::Connect { .. }
            | Self::Disconnected { .. }
            | Self::NoAnswer { .. }
            | Self::Stale { .. } => true,
            Self::MaybeWritten(error) => error.is_retriable(),
            Self::DeadlineExceeded { .. }
            | Self::WrongCluster { .. }
            | Self::InvalidArgument(_)
            | Self::UnexpectedAnswer(_)
            | Self::Closed => false,
        }
    }

    /// Returns `true` if the failed write may have been applied, and `false` if it definitely was
    /// not.
    #[must_use]
    pub fn is_indefinite(&self) -> bool {
        match self {
            Self::Api(error) => error.is_indefinite(),
            Self::Disconnected { .. } | Self::NoAnswer { .. } | Self::MaybeWritten(_) => true,
            Self::UnexpectedAnswer(_) => true,
            Self::DeadlineExceeded { indefinite, .. } => *indefinite,
            Self::Connect { .. }
            | Self::WrongCluster { .. }
            | Self::Stale { .. }
            | Self::InvalidArgument(_)
            | Self::Closed => false,
        }
    }

    /// Returns the error that a node responded with, if any, including one wrapped in
    /// `DeadlineExceeded` or `MaybeWritten`.
    #[must_use]
    pub fn api(&self) -> Option<&ApiError> {
        match self {
            Self::Api(error) => Some(error),
            Self::DeadlineExceeded { last: Some(last), .. } | Self::MaybeWritten(last) => {
                last.api()
            }
            _ => None,
        }
    }

    /// Returns the error code that a node responded with, if any, including one wrapped in
    /// `DeadlineExceeded` or `MaybeWritten`.
    #[must_use]
    pub fn reason(&self) -> Option<ErrorReason> {
        self.api().map(|error| error.reason)
    }

    /// Returns a stable name for the error: the node's error code, or a client-side name such as
    /// `CONNECT_FAILED`.
    #[must_use]
    pub fn reason_name(&self) -> &'static str {
        match self {
            Self::Api(error) => reason_name(error.reason),
            Self::Connect { .. } => "CONNECT_FAILED",
            Self::Disconnected { .. } => "DISCONNECTED",
            Self::NoAnswer { .. } => "NO_ANSWER",
            Self::DeadlineExceeded { last: Some(last), .. } => last.reason_name(),
            Self::DeadlineExceeded { last: None, .. } => "TIMED_OUT",
            Self::MaybeWritten(error) => error.reason_name(),
            Self::WrongCluster { .. } => "WRONG_CLUSTER",
            Self::Stale { .. } => "STALE_METADATA",
            Self::InvalidArgument(_) => "INVALID_ARGUMENT",
            Self::UnexpectedAnswer(_) => "UNEXPECTED_ANSWER",
            Self::Closed => "CLOSED",
        }
    }

    /// Returns the minimum backoff before a retry, if the node specified one.
    #[must_use]
    pub fn retry_after(&self) -> Option<Duration> {
        self.api().and_then(|error| error.retry_after)
    }

    /// Returns `true` if this is an `Api` error with the given code.
    ///
    /// Unlike `reason`, this does not look inside `DeadlineExceeded` or `MaybeWritten`.
    #[must_use]
    pub fn is(&self, reason: ErrorReason) -> bool {
        matches!(self, Self::Api(error) if error.reason == reason)
    }

    /// Returns the current state if an append was rejected because of its conditions.
    #[must_use]
    pub fn conflict(&self) -> Option<Conflict> {
        self.api().filter(|_| !self.is_indefinite())?.conflict()
    }

    /// Whether the node does not know the topic or partition.
    pub(crate) fn is_unknown(&self) -> bool {
        self.is(ErrorReason::UnknownTopic) || self.is(ErrorReason::UnknownPartition)
    }

    /// Whether the node cannot be reached, so that another should be asked.
    pub(crate) fn is_transport(&self) -> bool {
        matches!(self, Self::Connect { .. } | Self::Disconnected { .. } | Self::NoAnswer { .. })
    }

    /// Converts a status. An error from an Ottla node keeps its reason; anything else is a
    /// connection error.
    pub(crate) fn from_status(status: &Status, endpoint: &HostPort) -> Self {
        if status.code() == Code::Unimplemented && status.message().starts_with(NO_GRPC) {
            return Self::UnexpectedAnswer(format!(
                "{endpoint} is an HTTP port, not a gRPC port; connect to the node's gRPC port (by \
                 default, gRPC is on 7401 and HTTP on 7501)"
            ));
        }
        let details = status.get_error_details();
        let ours = details.error_info().is_some_and(|info| info.domain == ERROR_DOMAIN);
        let of_the_connection = matches!(
            status.code(),
            Code::Unavailable
                | Code::Unknown
                | Code::Internal
                | Code::Cancelled
                | Code::Aborted
                | Code::DeadlineExceeded
        );
        if ours || !of_the_connection {
            return ApiError::from_status(status).into();
        }
        let mut message = status.message().to_owned();
        let mut cause = std::error::Error::source(status);
        while let Some(error) = cause {
            message = error.to_string();
            cause = error.source();
        }
        Self::Disconnected { endpoint: endpoint.clone(), message }
    }
}

impl From<ApiError> for ClientError {
    fn from(error: ApiError) -> Self {
        Self::Api(Arc::new(error))
    }
}

fn because(last: Option<&ClientError>) -> String {
    last.map(|error| format!(": {error}")).unwrap_or_default()
}

fn humane(duration: Duration) -> String {
    format!("{:.1} s", duration.as_secs_f64())
}

/// The underlying error: a timeout alone explains nothing.
pub(crate) fn obstacle(error: ClientError, last: Option<ClientError>) -> ClientError {
    match error {
        ClientError::DeadlineExceeded { last: Some(inner), .. } => *inner,
        ClientError::DeadlineExceeded { last: None, .. } => last.unwrap_or(error),
        error => error,
    }
}

pub(crate) fn timed_out(
    what: &str,
    deadline: Deadline,
    indefinite: bool,
    last: Option<ClientError>,
) -> ClientError {
    ClientError::DeadlineExceeded {
        what: what.to_owned(),
        within: deadline.within(),
        indefinite,
        last: last.map(Box::new),
    }
}

pub(crate) fn lost(endpoint: &HostPort, why: &str) -> ClientError {
    ClientError::Disconnected { endpoint: endpoint.clone(), message: why.to_owned() }
}

pub(crate) fn unknown_topic(topic: &str) -> ClientError {
    ApiError::new(ErrorReason::UnknownTopic, format!("topic {topic:?} does not exist")).into()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn endpoint() -> HostPort {
        HostPort::new("localhost", 7401)
    }

    #[test]
    fn a_status_with_our_details_keeps_its_reason() {
        let error = ApiError::new(ErrorReason::NotEnoughReplicas, "1 of 2 in sync");
        let read = ClientError::from_status(&error.into(), &endpoint());
        assert_eq!(read.reason(), Some(ErrorReason::NotEnoughReplicas));
        assert!(read.is_retriable() && !read.is_indefinite());
    }

    #[test]
    fn a_foreign_status_is_a_broken_connection_and_indefinite() {
        for code in [Code::Unavailable, Code::Unknown, Code::Internal, Code::DeadlineExceeded] {
            let read = ClientError::from_status(&Status::new(code, "gone"), &endpoint());
            assert!(matches!(read, ClientError::Disconnected { .. }), "{code:?}");
            assert!(read.is_retriable() && read.is_indefinite(), "{code:?}");
        }
        let read = ClientError::from_status(&Status::unimplemented("no such call"), &endpoint());
        assert!(!read.is_retriable());
    }

    /// A timed-out call reports the error that held it up.
    #[test]
    fn a_deadline_names_its_last_error() {
        let last = ApiError::new(ErrorReason::LeaderNotAvailable, "orders-0 has no leader").into();
        let error = ClientError::DeadlineExceeded {
            what: "produce".to_owned(),
            within: Duration::from_millis(1500),
            indefinite: false,
            last: Some(Box::new(last)),
        };
        assert_eq!(error.reason_name(), "LEADER_NOT_AVAILABLE");
        assert_eq!(
            error.to_string(),
            "produce did not succeed within 1.5 s: LEADER_NOT_AVAILABLE: orders-0 has no leader"
        );
    }
}
