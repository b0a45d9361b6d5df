//! A layer that counts and times unary calls. Reads and writes mostly use streams, so their
//! services count them instead.

use futures::TryFutureExt as _;
use futures::future::{BoxFuture, Either};
use ottla_broker::metrics::{RequestKind, RequestMetrics};
use ottla_proto::ApiError;
use std::sync::Arc;
use std::task::{Context, Poll};
use tokio::time::Instant;
use tonic::body::Body;
use tonic::{Code, Status};
use tower_service::Service;

/// Records the outcome and duration of each call in `metrics`.
#[derive(Clone)]
pub struct Timed<S> {
    pub inner: S,
    pub metrics: Arc<RequestMetrics>,
}

/// Classifies a call. Returns `None` if it is not counted here, such as an internal call.
fn kind(path: &str) -> Option<RequestKind> {
    let (service, method) = path.strip_prefix("/ottla.v1.")?.split_once('/')?;
    match (service, method) {
        ("LogService", "DeleteRecords" | "ImportBatches")
        | ("TransactionService", "AbortTransaction" | "PauseCommits")
        | ("BucketService", _)
        | ("TopicService" | "ClusterService" | "AccessService" | "MirrorService", _) => {
            Some(RequestKind::Admin)
        }
        ("LogService", "ListOffsets" | "DescribeLogs")
        | ("KeyService", "DescribeKeyIndex")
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
    S::Future: Send + 'static,
{
    type Response = http::Response<Body>;
    type Error = E;
    type Future = Either<S::Future, BoxFuture<'static, Result<Self::Response, E>>>;

    fn poll_ready(&mut self, context: &mut Context<'_>) -> Poll<Result<(), E>> {
        self.inner.poll_ready(context)
    }

    fn call(&mut self, request: http::Request<Body>) -> Self::Future {
        let Some(kind) = kind(request.uri().path()) else {
            return Either::Left(self.inner.call(request));
        };
        let (started, metrics) = (Instant::now(), Arc::clone(&self.metrics));
        Either::Right(Box::pin(self.inner.call(request).inspect_ok(move |response| {
            // A failed unary call has its status in the headers.
            match Status::from_header_map(response.headers()) {
                Some(status) if status.code() != Code::Ok => {
                    metrics.failed(kind, &ApiError::from_status(&status));
                }
                Some(_) | None => metrics.succeeded(kind, started.elapsed()),
            }
        })))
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
                    let is_elsewhere = ["Produce", "Fetch", "Append", "AppendMany", "ReadKey"]
                        .contains(&method.name());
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
