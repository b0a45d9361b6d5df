//! A layer that authenticates requests, and restricts the internal services to nodes.

use crate::service::client_labels;
use futures::future::BoxFuture;
use ottla_broker::Broker;
use ottla_broker::auth::{NodeAuth, Session};
use ottla_broker::clients::Protocol;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::sync::Arc;
use std::task::{Context, Poll};
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

/// The path prefix of the internal services.
const INTERNAL_PREFIX: &str = "/ottla.internal.";

/// Adds the principal to each request's extensions.
#[derive(Clone)]
pub struct Identified<S> {
    pub inner: S,
    pub broker: Arc<Broker>,
}

impl<S> Service<http::Request<Body>> for Identified<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>> + Clone + Send + 'static,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let session = request.extensions().get::<Arc<Session>>().cloned();
        let is_internal = request.uri().path().starts_with(INTERNAL_PREFIX);
        if is_internal && session.as_ref().is_some_and(|it| it.listener().nodes == NodeAuth::Never)
        {
            let message = "nodes communicate only through the default listener";
            let status = Status::from(ApiError::new(ErrorReason::AccessDenied, message));
            return Box::pin(async move { Ok(status.into_http()) });
        }
        // Health checks and reflection are open to everybody.
        let is_open =
            self.broker.authorizer().is_disabled() || request.uri().path().starts_with("/grpc.");
        let Some(session) = session.filter(|_| !is_open) else {
            return Box::pin(self.inner.call(request));
        };
        let broker = Arc::clone(&self.broker);
        // Call the instance that was polled ready, not its clone.
        let replacement = self.inner.clone();
        let mut inner = std::mem::replace(&mut self.inner, replacement);
        Box::pin(async move {
            let authorizer = broker.authorizer();
            let header = request.headers().get(http::header::AUTHORIZATION);
            let header = header.map(|header| header.as_bytes().to_vec());
            let principal = authorizer.identify(&session, header.as_deref()).await;
            let principal = principal.and_then(|principal| {
                if is_internal {
                    authorizer.authorize_node(&session, &principal, request.uri().path())?;
                }
                Ok(principal)
            });
            match principal {
                Ok(principal) => {
                    request.extensions_mut().insert(principal);
                    inner.call(request).await
                }
                Err(error) => {
                    let (id, software) = client_labels(request.headers());
                    broker
                        .clients()
                        .identify(&session.client, Protocol::Grpc, "", id, software)
                        .record_error(&error);
                    Ok(Status::from(error).into_http())
                }
            }
        })
    }
}
