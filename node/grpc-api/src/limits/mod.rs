//! Layers that limit the open requests and buffered bytes of each connection.

mod request;
mod response;
mod screen;
mod streaming;
#[cfg(test)]
mod tests;

pub use screen::Screened;
pub(crate) use screen::Screening;

use futures::future::BoxFuture;
use ottla_broker::connection::{Connection, Reservation};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use request::{Call, Incoming};
use response::{Encoded, Outgoing};
use std::sync::Arc;
use std::task::{Context, Poll};
use std::time::Duration;
use streaming::is_client_streaming;
use tonic::Status;
use tonic::body::Body;
use tower_service::Service;

/// The backoff for a client with too many open requests.
const RETRY_BACKOFF: Duration = Duration::from_millis(100);

/// A response that keeps its reservation until it is encoded.
pub(crate) fn with_reservation<T>(
    message: T,
    reservation: Option<Reservation>,
) -> tonic::Response<T> {
    let mut response = tonic::Response::new(message);
    if let Some(reservation) = reservation {
        response.extensions_mut().insert(Encoded::new(reservation));
    }
    response
}

/// Enforces the limits. Requests on unregistered connections bypass them.
#[derive(Clone, Debug)]
pub(crate) struct Limited<S>(pub(crate) S);

fn too_many_requests(most: usize) -> Status {
    let message = format!("this connection has reached its limit of {most} open requests");
    ApiError::new(ErrorReason::Overloaded, message)
        .with("max_requests_per_connection", most)
        .with_retry_after(RETRY_BACKOFF)
        .into()
}

impl<S> Service<http::Request<Body>> for Limited<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>>,
    S::Error: Send + 'static,
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = S::Error;
    type Future = BoxFuture<'static, Result<Self::Response, S::Error>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), S::Error>> {
        self.0.poll_ready(context)
    }

    fn call(&mut self, mut request: http::Request<Body>) -> Self::Future {
        let Some(connection) = request.extensions().get::<Arc<Connection>>().cloned() else {
            return Box::pin(self.0.call(request));
        };
        let Some(open) = connection.open_request() else {
            let rejection = too_many_requests(connection.max_requests()).into_http();
            return Box::pin(std::future::ready(Ok(rejection)));
        };
        request.extensions_mut().insert(Arc::clone(connection.session()));
        // Replication and the quorum must not wait for clients, and have limits of their own.
        let is_pooled = !request.uri().path().starts_with("/ottla.internal.");
        let call = Call::new(connection, open, is_pooled);
        let is_streaming = is_client_streaming(request.uri().path());
        let request =
            request.map(|body| Body::new(Incoming::new(body, call.clone(), is_streaming)));
        let pending = self.0.call(request);
        Box::pin(async move {
            let mut response = pending.await?;
            if !is_streaming {
                call.release_request();
            }
            let unencoded = response.extensions_mut().remove::<Encoded>();
            Ok(response.map(|body| Body::new(Outgoing::new(body, call, unencoded))))
        })
    }
}
