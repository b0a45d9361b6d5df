//! What all services share.

use crate::deadline;
use ottla_broker::auth::{Principal, Session};
use ottla_broker::clients::Protocol;
use ottla_broker::{Broker, Dispatch, RequestContext, with_fencing_token};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, CLIENT_ID_HEADER, FENCING_TOKEN_HEADER};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::mpsc;
use tokio::time::Instant;
use tokio_stream::wrappers::ReceiverStream;
use tokio_util::sync::CancellationToken;
use tonic::{Request, Response, Status};

pub(crate) type Reply<T> = Result<Response<T>, Status>;
pub(crate) type ResponseStream<T> = ReceiverStream<Result<T, Status>>;
pub(crate) type ResponseSender<T> = mpsc::Sender<Result<T, Status>>;

/// Implements every gRPC service.
#[derive(Clone)]
pub(crate) struct Api {
    pub(crate) broker: Arc<Broker>,
    /// Ends all streams when the node stops.
    pub(crate) stop: CancellationToken,
}

impl Api {
    pub(crate) fn context<T>(&self, request: &Request<T>) -> RequestContext {
        let extensions = request.extensions();
        let principal = extensions.get::<Arc<Principal>>().cloned();
        let (client_id, software) = client_labels(request.metadata().as_ref());
        let context = self.broker.context(
            principal.unwrap_or_else(Principal::anonymous),
            client_id,
            extensions.get::<Arc<Session>>().map(|session| &**session),
            extensions.get().cloned(),
        );
        // Without access control, only this distinguishes a node from a client.
        let is_node = client_id.is_empty() && software.starts_with("ottla/");
        if is_node {
            context
        } else {
            context.of_client(self.broker.clients(), Protocol::Grpc, software)
        }
    }

    /// Translates a request into an operation, and runs it.
    pub(crate) async fn run<T, O, E>(
        &self,
        request: Request<T>,
        translate: impl FnOnce(T) -> Result<O, ApiError>,
    ) -> Result<O::Response, ApiError>
    where
        O: Dispatch<E>,
        E: From<ApiError> + Into<ApiError> + Clone,
    {
        let deadline = deadline::of_caller(request.metadata());
        self.run_until(deadline, request, translate).await
    }

    pub(crate) async fn run_until<T, O, E>(
        &self,
        deadline: Instant,
        request: Request<T>,
        translate: impl FnOnce(T) -> Result<O, ApiError>,
    ) -> Result<O::Response, ApiError>
    where
        O: Dispatch<E>,
        E: From<ApiError> + Into<ApiError> + Clone,
    {
        let token = fencing_token(request.metadata())?;
        let (context, operation) = (self.context(&request), translate(request.into_inner())?);
        let result =
            with_fencing_token(token, self.broker.call(&context, operation, deadline)).await;
        result.map_err(|error| context.redirect(error.into()))
    }

    /// Runs `task` until it ends, the client is gone or the node stops. An error ends the stream.
    /// At shutdown, the task has `grace` to end by itself.
    pub(crate) fn stream<
        T: Send + 'static,
        F: Future<Output = Result<(), Status>> + Send + 'static,
    >(
        &self,
        capacity: usize,
        grace: Duration,
        task: impl FnOnce(ResponseSender<T>) -> F,
    ) -> ResponseStream<T> {
        let (sender, receiver) = mpsc::channel(capacity);
        let (task, stop) = (task(sender.clone()), self.stop.clone());
        tokio::spawn(async move {
            let stopped = async {
                stop.cancelled().await;
                tokio::time::sleep(grace).await
            };
            let result = tokio::select! {
                result = task => result,
                () = stopped => Err(shutting_down()),
                () = sender.closed() => return,
            };
            if let Err(status) = result {
                // Fails if the client is gone.
                drop(sender.send(Err(status)).await);
            }
        });
        ReceiverStream::new(receiver)
    }
}

/// The client id and the user agent of a request.
pub(crate) fn client_labels(headers: &http::HeaderMap) -> (&str, &str) {
    let text = |name| headers.get(name).and_then(|it| it.to_str().ok()).unwrap_or_default();
    (text(CLIENT_ID_HEADER), text("user-agent"))
}

pub(crate) fn shutting_down() -> Status {
    ApiError::new(ErrorReason::ShuttingDown, "the node is shutting down").into()
}

/// Implements a service. The calls in brackets are operations as they are, and need no code.
macro_rules! service {
    ($service:path; [$($method:ident($request:ty) -> $response:ty;)*] $($rest:tt)*) => {
        #[tonic::async_trait]
        impl $service for crate::service::Api {
            $(async fn $method(&self, request: tonic::Request<$request>) -> crate::service::Reply<$response> {
                Ok(tonic::Response::new(self.run(request, Ok).await?))
            })*
            $($rest)*
        }
    };
}
pub(crate) use service;

fn fencing_token(headers: &tonic::metadata::MetadataMap) -> Result<Option<u64>, ApiError> {
    let Some(value) = headers.get(FENCING_TOKEN_HEADER) else { return Ok(None) };
    let token = value.to_str().ok().and_then(|text| text.parse().ok());
    token.map(Some).ok_or_else(|| {
        ApiError::invalid(format!("the header `{FENCING_TOKEN_HEADER}` must be a decimal number"))
    })
}
