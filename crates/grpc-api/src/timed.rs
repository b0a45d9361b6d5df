//! A layer that counts and times unary calls. Reads and writes mostly use streams, so their
//! services count them instead.

use ottla_broker::metrics::{RequestKind, RequestMetrics};
use ottla_proto::ApiError;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, ready};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};
use tower_layer::Layer;
use tower_service::Service;

/// Wraps a service in [`Timed`], for `tonic::transport::Server::layer`.
#[derive(Clone)]
pub struct TimeLayer(pub Arc<RequestMetrics>);

impl<S> Layer<S> for TimeLayer {
    type Service = Timed<S>;

    fn layer(&self, service: S) -> Timed<S> {
        Timed { service, metrics: Arc::clone(&self.0) }
    }
}

#[derive(Clone)]
pub struct Timed<S> {
    service: S,
    metrics: Arc<RequestMetrics>,
}

/// Classifies a call. Returns `None` if it is not counted here, such as an internal call.
fn kind(path: &str) -> Option<RequestKind> {
    let (service, method) = path.strip_prefix("/ottla.v1.")?.split_once('/')?;
    match (service, method) {
        ("LogService", "DeleteRecords")
        | ("TransactionService", "AbortTransaction" | "PauseCommits")
        | ("TopicService" | "ClusterService" | "AccessService", _) => Some(RequestKind::Admin),
        ("LogService", "ListOffsets")
        | ("MetadataService", "GetMetadata")
        | ("ProducerService", _) => Some(RequestKind::Metadata),
        ("ShareGroupService", "Work") => None,
        ("GroupService" | "ShareGroupService" | "TransactionService", _) => {
            Some(RequestKind::Group)
        }
        _ => None,
    }
}

impl<S, E> Service<http::Request<Body>> for Timed<S>
where
    S: Service<http::Request<Body>, Response = http::Response<Body>, Error = E>,
    S::Future: Unpin,
{
    type Response = http::Response<Body>;
    type Error = E;
    type Future = TimedResponse<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), E>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let timer = kind(request.uri().path()).map(|kind| Timer {
            kind,
            started: Instant::now(),
            metrics: self.metrics.clone(),
        });
        TimedResponse { inner: self.service.call(request), timer }
    }
}

struct Timer {
    kind: RequestKind,
    started: Instant,
    metrics: Arc<RequestMetrics>,
}

impl Timer {
    /// Records the outcome. A failed unary call has its status in the headers.
    fn record(&self, response: &http::Response<Body>) {
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != Code::Ok => {
                self.metrics.failed(self.kind, &ApiError::from_status(&status));
            }
            Some(_) | None => self.metrics.succeeded(self.kind, self.started.elapsed()),
        }
    }
}

/// A call in progress.
pub struct TimedResponse<F> {
    inner: F,
    timer: Option<Timer>,
}

impl<F, E> Future for TimedResponse<F>
where
    F: Future<Output = Result<http::Response<Body>, E>> + Unpin,
{
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let result = ready!(Pin::new(&mut self.inner).poll(context));
        if let (Some(timer), Ok(response)) = (self.timer.take(), &result) {
            timer.record(response);
        }
        Poll::Ready(result)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::FILE_DESCRIPTOR_SET;
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    /// Every unary call has a kind, including calls added later.
    #[test]
    fn every_call_of_a_client_is_counted_once() {
        let set = FileDescriptorSet::decode(FILE_DESCRIPTOR_SET).expect("compiled in");
        let mut calls = 0;
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    let path = format!("/{}.{}/{}", file.package(), service.name(), method.name());
                    let is_stream = method.client_streaming() || method.server_streaming();
                    let is_elsewhere =
                        ["/ottla.v1.LogService/Produce", "/ottla.v1.LogService/Fetch"]
                            .contains(&&*path);
                    let is_internal = file.package() != "ottla.v1";
                    let is_here = !(is_stream || is_elsewhere || is_internal);
                    assert_eq!(kind(&path).is_some(), is_here, "{path}");
                    calls += u32::from(is_here);
                }
            }
        }
        assert!(calls > 20, "{calls}");
    }
}
