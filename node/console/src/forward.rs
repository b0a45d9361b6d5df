//! Forwards a call to the node named in its header.
//!
//! This node authenticates the caller and passes on its name and address, so the other node
//! applies the caller's ACLs instead of granting this node's access.

use futures::future::BoxFuture;
use http::{HeaderMap, HeaderName, Version, header};
use ottla_broker::Broker;
use ottla_broker::auth::{Authorizer, Principal};
use ottla_grpc_api::GrpcPeers;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, CLIENT_ID_HEADER, NodeId};
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::body::Body;
use tonic::transport::Channel;
use tonic::{Code, Status};
use tower_service::Service;

/// The id of the target node.
const NODE_HEADER: &str = "ottla-node";

const FORWARDED_HEADERS: [HeaderName; 2] = [header::CONTENT_TYPE, header::TE];
const FORWARDED_GRPC_HEADERS: [&str; 2] = ["grpc-timeout", CLIENT_ID_HEADER];

#[derive(Clone)]
pub(super) struct Forward<S> {
    pub(super) inner: S,
    pub(super) broker: Arc<Broker>,
    pub(super) peers: Arc<GrpcPeers>,
}

impl<S> Forward<S> {
    /// Returns the channel to the target node, or `None` if the call is local.
    fn target(&self, headers: &HeaderMap) -> Result<Option<Channel>, ApiError> {
        let Some(named) = headers.get(NODE_HEADER) else { return Ok(None) };
        let unknown = || {
            let message = format!("{NODE_HEADER}: expected the id of a node of this cluster");
            ApiError::new(ErrorReason::InvalidRequest, message)
        };
        let node_id = named.to_str().ok().and_then(|text| text.parse().ok());
        let node_id = NodeId(node_id.ok_or_else(unknown)?);
        if node_id == self.broker.node_id() {
            return Ok(None);
        }
        let catalog = self.broker.catalog();
        let node = catalog.node(node_id).ok_or_else(unknown)?;
        self.peers.channel(node_id, &node.host, node.port).map(Some)
    }
}

impl<S> Service<http::Request<Body>> for Forward<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Future: Send + 'static,
    S::Error: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        match self.target(request.headers()) {
            Ok(None) => Box::pin(self.inner.call(request)),
            Ok(Some(channel)) => Box::pin(async move { Ok(forward(channel, request).await) }),
            Err(error) => Box::pin(std::future::ready(Ok(Status::from(error).into_http()))),
        }
    }
}

async fn forward(mut channel: Channel, request: http::Request<Body>) -> http::Response<Body> {
    let (mut parts, body) = request.into_parts();
    let named = FORWARDED_GRPC_HEADERS.map(HeaderName::from_static);
    let all = FORWARDED_HEADERS.into_iter().chain(named);
    let kept = all.filter_map(|name| Some((name.clone(), parts.headers.remove(&name)?)));
    let headers = kept.collect();
    (parts.headers, parts.version) = (headers, Version::HTTP_2);
    // Without access control there is no principal.
    if let Some(principal) = parts.extensions.get::<Arc<Principal>>() {
        let Ok(caller) = Authorizer::forwarding_header(principal).parse() else {
            return Status::internal("the caller cannot be forwarded").into_http();
        };
        parts.headers.insert(header::AUTHORIZATION, caller);
    }
    parts.extensions.clear();
    let response = async {
        std::future::poll_fn(|context| channel.poll_ready(context)).await?;
        channel.call(http::Request::from_parts(parts, body)).await
    };
    response.await.unwrap_or_else(|error| {
        let message = format!("the node cannot be reached: {error}");
        Status::new(Code::Unavailable, message).into_http()
    })
}
