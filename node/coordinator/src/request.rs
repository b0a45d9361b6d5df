//! Typed requests that any node can forward to their coordinator.

use crate::records::UnreadableRecord;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, PartitionId};
use std::sync::Arc;
use tokio::time::Instant;

/// A coordinator that accepts requests from other nodes.
pub trait Coordinator: Clone + Send + Sync + 'static {
    /// The topic that stores its state.
    const TOPIC: &'static str;
    type WireRequest: Send;
    type WireResponse: Send;

    /// Returns the partition of a key, or `None` while the topic does not exist.
    #[must_use]
    fn partition_of(image: &Image, key: &str) -> Option<PartitionId> {
        crate::runtime::partition_of(image, Self::TOPIC, key)
    }

    /// Executes a request that another node has forwarded.
    ///
    /// # Errors
    /// `INVALID_REQUEST` if it cannot be decoded; otherwise as [`Request::execute`].
    fn serve(
        &self,
        request: Self::WireRequest,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::WireResponse, ApiError>> + Send;
}

/// A request about one key: a transactional id or a share group.
pub trait Request: Clone + Send + Sync + 'static {
    type Coordinator: Coordinator;
    type Response: Send;

    /// Executes the request once, on this node.
    ///
    /// # Errors
    /// `NOT_COORDINATOR`, with the node that is; `COORDINATOR_NOT_AVAILABLE`; `OVERLOADED`;
    /// `REQUEST_TIMED_OUT`; the error of the transaction or group.
    fn execute(
        self,
        coordinator: &Self::Coordinator,
        key: &Arc<str>,
        deadline: Instant,
    ) -> impl Future<Output = Result<Self::Response, ApiError>> + Send;

    /// Encodes the request for [`Coordinator::serve`] on another node.
    fn encode(
        self,
        key: &str,
        deadline: Instant,
    ) -> <Self::Coordinator as Coordinator>::WireRequest;

    /// Decodes that node's response.
    ///
    /// # Errors
    /// The response is malformed, or belongs to another kind of request.
    fn decode(
        response: <Self::Coordinator as Coordinator>::WireResponse,
    ) -> Result<Self::Response, ApiError>;
}

/// Implements the types and `execute` of a [`Request`]: the coordinator's method runs the handler.
macro_rules! executed_by {
    ($coordinator:ident::$method:ident($handler:expr) -> $response:ty) => {
        type Coordinator = $coordinator;
        type Response = $response;

        async fn execute(
            self,
            coordinator: &$coordinator,
            key: &std::sync::Arc<str>,
            deadline: tokio::time::Instant,
        ) -> std::result::Result<$response, ottla_proto::ApiError> {
            coordinator.$method(key, deadline, self, $handler).await
        }
    };
}
pub(crate) use executed_by;

/// Implements [`Request::decode`] for the one answer that the request can have.
macro_rules! answered_by {
    ($answer:pat => $result:expr) => {
        fn decode(
            response: <Self::Coordinator as $crate::Coordinator>::WireResponse,
        ) -> std::result::Result<Self::Response, ottla_proto::ApiError> {
            match response.answer {
                $answer => $result,
                other => Err($crate::request::unexpected(&other)),
            }
        }
    };
}
pub(crate) use answered_by;

pub(crate) fn malformed(error: UnreadableRecord) -> ApiError {
    ApiError::invalid(format!("incompatible message between nodes: {error}"))
}

pub(crate) fn unexpected(response: &impl std::fmt::Debug) -> ApiError {
    ApiError::new(R::Internal, format!("unexpected response from the coordinator: {response:?}"))
}
