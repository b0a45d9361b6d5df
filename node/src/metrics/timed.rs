//! A layer around all services that counts and times unary calls.
//!
//! Not its job: writes and reads. Most come by streams, and the services count them.

use super::{Kind, Requests};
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
pub(crate) struct TimeLayer(pub(crate) Arc<Requests>);

impl<S> Layer<S> for TimeLayer {
    type Service = Timed<S>;

    fn layer(&self, service: S) -> Timed<S> {
        Timed { service, requests: Arc::clone(&self.0) }
    }
}

#[derive(Clone)]
pub(crate) struct Timed<S> {
    service: S,
    requests: Arc<Requests>,
}

/// The kind of a call. `None`: it is not counted here, such as calls between nodes.
fn kind(path: &str) -> Option<Kind> {
    let (service, method) = path.strip_prefix("/ottla.v1.")?.split_once('/')?;
    match (service, method) {
        ("LogService", "DeleteRecords")
        | ("TransactionService", "AbortTransaction" | "PauseCommits")
        | ("TopicService" | "ClusterService" | "AccessService", _) => Some(Kind::Admin),
        ("LogService", "ListOffsets")
        | ("MetadataService", "GetMetadata")
        | ("ProducerService", _) => Some(Kind::Metadata),
        ("ShareGroupService", "Work") => None,
        ("GroupService" | "ShareGroupService" | "TransactionService", _) => Some(Kind::Group),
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
    type Future = Answering<S::Future>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), E>> {
        self.service.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let counted = kind(request.uri().path()).map(|kind| Counted {
            kind,
            since: Instant::now(),
            requests: self.requests.clone(),
        });
        Answering { answer: self.service.call(request), counted }
    }
}

struct Counted {
    kind: Kind,
    since: Instant,
    requests: Arc<Requests>,
}

impl Counted {
    /// A unary call that fails has its status in the headers.
    fn answered(&self, response: &http::Response<Body>) {
        match Status::from_header_map(response.headers()) {
            Some(status) if status.code() != Code::Ok => {
                self.requests.failed(self.kind, &ApiError::from_status(&status));
            }
            Some(_) | None => self.requests.answered(self.kind, self.since.elapsed()),
        }
    }
}

/// A call in progress.
pub(crate) struct Answering<F> {
    answer: F,
    counted: Option<Counted>,
}

impl<F, E> Future for Answering<F>
where
    F: Future<Output = Result<http::Response<Body>, E>> + Unpin,
{
    type Output = F::Output;

    fn poll(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<F::Output> {
        let answer = ready!(Pin::new(&mut self.answer).poll(context));
        if let (Some(counted), Ok(response)) = (self.counted.take(), &answer) {
            counted.answered(response);
        }
        Poll::Ready(answer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use ottla_proto::FILE_DESCRIPTOR_SET;
    use prost::Message as _;
    use prost_types::FileDescriptorSet;

    /// Every unary call has a kind, also one that is added later.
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
