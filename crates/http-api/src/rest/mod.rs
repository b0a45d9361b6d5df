//! The REST API: produce, take and settle. Any node serves any request.

mod error;
mod jobs;
mod records;

use axum::Router;
use axum::body::to_bytes;
use axum::extract::{Path, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post};
use error::Failure;
use http::{HeaderMap, StatusCode, header};
use ottla_broker::auth::{Principal, Session};
use ottla_broker::connection::{Budget, Reservation};
use ottla_broker::{Broker, RequestContext};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, CLIENT_ID_HEADER};
use serde::de::DeserializeOwned;
use serde_json::Value;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, timeout};
use tokio_util::sync::CancellationToken;

const MAX_BODY_BYTES: usize = 16 * 1024 * 1024;

/// Time to receive a body, and to execute a request apart from its wait for jobs.
const TIMEOUT: Duration = Duration::from_secs(30);

const JSON: &str = "application/json";
const OPENAPI: &str = include_str!("openapi.json");

struct Api {
    broker: Arc<Broker>,
    requires_certificate: bool,
    requests: Budget,
    responses: Budget,
    stop: CancellationToken,
}

/// An authenticated request with its parsed body.
struct Call<T> {
    context: RequestContext,
    headers: HeaderMap,
    body: T,
    reservation: Reservation,
}

/// The server must add the `Arc<Session>` of its connection to each request. Requests and
/// responses may each use `budget_bytes`.
pub fn router(
    broker: Arc<Broker>,
    requires_certificate: bool,
    budget_bytes: u32,
    stop: CancellationToken,
) -> Router {
    let (requests, responses) = (Budget::new(budget_bytes), Budget::new(budget_bytes));
    let api = Arc::new(Api { broker, requires_certificate, requests, responses, stop });
    let unknown = async || {
        let error = ApiError::invalid("unknown path or method; see GET /v1/openapi.json");
        Failure::with_status(StatusCode::NOT_FOUND, error)
    };
    Router::new()
        .route("/v1/topics/{topic}/records", post(records::produce))
        .route("/v1/queues/{queue}/take", post(jobs::take))
        .route("/v1/queues/{queue}/settle", post(jobs::settle))
        .route_layer(middleware::from_fn_with_state(Arc::clone(&api), reject_if_stale))
        .route("/v1/openapi.json", get(async || ([(header::CONTENT_TYPE, JSON)], OPENAPI)))
        .fallback(unknown)
        .with_state(api)
}

/// Also closes the connection, so that a load balancer selects another node for the retry.
async fn reject_if_stale(State(api): State<Arc<Api>>, request: Request, next: Next) -> Response {
    let error = match api.broker.check_not_stale() {
        Err(error) => error,
        Ok(()) => tokio::select! {
            biased;
            response = next.run(request) => return response,
            error = api.broker.abandon_if_stale() => ApiError::new(R::LeadershipLost, error.message),
        },
    };
    ([(header::CONNECTION, "close")], Failure::from(error)).into_response()
}

type Named = (State<Arc<Api>>, Path<String>);

impl Api {
    async fn receive<T: DeserializeOwned>(&self, request: Request) -> Result<Call<T>, Failure> {
        let (parts, body) = request.into_parts();
        let (headers, session) = (parts.headers, parts.extensions.get::<Arc<Session>>());
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let session =
            session.ok_or_else(|| ApiError::new(R::Internal, "the request has no session"))?;
        // Otherwise any web page could use a node that its visitor can reach.
        if headers.contains_key(header::ORIGIN) {
            return Err(
                ApiError::new(R::AccessDenied, "the REST API does not serve browsers").into()
            );
        }
        if self.requires_certificate && !session.has_certificate() {
            let message = "this port requires a client certificate (`tls_client_auth`)";
            return Err(ApiError::new(R::AccessDenied, message).into());
        }
        let authorizer = self.broker.authorizer();
        let principal = match authorizer.is_disabled() {
            true => Principal::anonymous(),
            false => {
                authorizer
                    .identify(session, headers.get(header::AUTHORIZATION).map(|it| it.as_bytes()))
                    .await?
            }
        };
        let media_type = text("content-type").and_then(|text| text.split(';').next());
        if !media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case(JSON)) {
            let error = ApiError::invalid("expected `Content-Type: application/json`");
            return Err(Failure::with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE, error));
        }
        let too_large = || {
            ApiError::new(
                R::RecordTooLarge,
                format!("a request has at most {MAX_BODY_BYTES} bytes"),
            )
        };
        let length = text("content-length").and_then(|text| text.parse().ok());
        let is_chunked = headers.contains_key(header::TRANSFER_ENCODING);
        let length = length.unwrap_or(if is_chunked { MAX_BODY_BYTES } else { 0 });
        if length > MAX_BODY_BYTES {
            return Err(too_large().into());
        }
        let overloaded = || ApiError::new(R::Overloaded, "too many requests are in flight");
        let reservation = self
            .requests
            .reserve_until(length, Instant::now() + TIMEOUT)
            .await
            .ok_or_else(overloaded)?;
        let late = |_| ApiError::invalid("the body did not arrive in time");
        let body = timeout(TIMEOUT + ottla_host::transfer_time(length), to_bytes(body, length))
            .await
            .map_err(late)?
            .map_err(|_| too_large())?;
        let reservation = reservation.release(length - body.len());
        let json = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        let body = serde_json::from_slice(if json.is_empty() { b"{}" } else { json });
        let body = body.map_err(|error| ApiError::invalid(format!("invalid body: {error}")))?;
        let client_id = text(CLIENT_ID_HEADER).unwrap_or_default();
        let context = self.broker.context(principal, client_id, Some(session), None);
        Ok(Call { context, headers, body, reservation })
    }

    /// The body counts against the budget until it is sent.
    async fn respond(&self, status: StatusCode, body: Value) -> Response {
        let mut text = body.to_string();
        drop(body);
        text.push('\n');
        let body = self.responses.reserve(text.len()).await.attach(text.into());
        (status, [(header::CONTENT_TYPE, JSON)], body).into_response()
    }
}
