//! The REST API: records, keys, jobs, and the administration of queues. Any node serves any request.

mod admin;
mod body;
mod conditions;
mod error;
mod jobs;
mod keys;
mod records;
mod registry;

use axum::Router;

use crate::hosts::AllowedHosts;
use axum::extract::{Path, Request, State};
use axum::middleware::{self, Next};
use axum::response::{IntoResponse as _, Response};
use axum::routing::{get, post, put};
use error::Failure;
use http::{HeaderMap, Method, StatusCode, header};
use ottla_broker::auth::Principal;
use ottla_broker::clients::Protocol;
use ottla_broker::connection::{Charge, Connection};
use ottla_broker::{Broker, RequestContext};
use ottla_proto::v1::ErrorReason as R;
use ottla_proto::{ApiError, CLIENT_ID_HEADER};
use serde::de::DeserializeOwned;

use std::sync::Arc;
use std::time::Duration;

use tokio_util::sync::CancellationToken;

/// Time to receive a body, and to execute a request apart from its wait for jobs.
const TIMEOUT: Duration = Duration::from_secs(30);

const JSON: &str = "application/json";
const OPENAPI: &str = include_str!("openapi.json");

struct Api {
    broker: Arc<Broker>,
    requires_certificate: bool,
    hosts: AllowedHosts,
    stop: CancellationToken,
}

/// An authenticated request with its parsed body.
struct Call<T> {
    context: RequestContext,
    headers: HeaderMap,
    body: T,
    connection: Arc<Connection>,
    /// The memory of the body.
    charge: Option<Charge>,
}

/// The server must add the `Arc<Connection>` to each request.
pub fn router(
    broker: Arc<Broker>,
    requires_certificate: bool,
    hosts: AllowedHosts,
    stop: CancellationToken,
) -> Router {
    let api = Arc::new(Api { broker, requires_certificate, hosts, stop });
    Router::new()
        .route("/v1/topics/{topic}/records", post(records::produce))
        .route("/v1/topics/{topic}/keys/{key}", get(keys::get).put(keys::write).delete(keys::write))
        .route("/v1/topics/{topic}/keys/{key}/history", get(keys::history).post(keys::append))
        .route("/v1/topics/{topic}", put(admin::create_topic))
        .route(
            "/v1/queues/{queue}",
            get(admin::describe).put(admin::configure).delete(admin::delete),
        )
        .route("/v1/queues/{queue}/bindings/{topic}", put(admin::bind))
        .route("/v1/queues/{queue}/take", post(jobs::take))
        .route("/v1/queues/{queue}/settle", post(jobs::settle))
        .route_layer(middleware::from_fn_with_state(Arc::clone(&api), reject_if_stale))
        .route("/v1/openapi.json", get(async || ([(header::CONTENT_TYPE, JSON)], OPENAPI)))
        .fallback(registry::handle)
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
    async fn authenticate(
        &self,
        parts: &http::request::Parts,
    ) -> Result<(RequestContext, Arc<Connection>), ApiError> {
        let (headers, connection) =
            (&parts.headers, parts.extensions.get::<Arc<Connection>>().cloned());
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let connection = connection
            .ok_or_else(|| ApiError::new(R::Internal, "the request has no connection"))?;
        let session = connection.session();
        // Otherwise any web page could use a node that its visitor can reach.
        if headers.contains_key(header::ORIGIN) {
            return Err(ApiError::new(R::AccessDenied, "the REST API does not serve browsers"));
        }
        // A page sends no `Origin` with a GET to its own name.
        self.hosts.check(headers)?;
        if self.requires_certificate && !session.has_certificate() {
            let message = "this port requires a client certificate (`tls_client_auth`)";
            return Err(ApiError::new(R::AccessDenied, message));
        }
        let authorizer = self.broker.authorizer();
        let [client_id, software] =
            [CLIENT_ID_HEADER, "user-agent"].map(|it| text(it).unwrap_or_default());
        let clients = self.broker.clients();
        let principal = match authorizer.is_disabled() {
            true => Principal::anonymous(),
            false => authorizer
                .identify(session, headers.get(header::AUTHORIZATION).map(|it| it.as_bytes()))
                .await
                .inspect_err(|error| {
                    clients
                        .identify(&session.client, Protocol::Rest, "", client_id, software)
                        .record_error(error)
                })?,
        };
        let context =
            self.broker.context(principal, client_id, Some(session), Some(Arc::clone(&connection)));
        Ok((context.of_client(clients, Protocol::Rest, software), connection))
    }

    async fn receive<T: DeserializeOwned>(&self, request: Request) -> Result<Call<T>, Failure> {
        let (parts, body) = request.into_parts();
        let (context, connection) = self.authenticate(&parts).await?;
        let headers = parts.headers;
        let text = |name: &str| headers.get(name).and_then(|value| value.to_str().ok());
        let media_type = text("content-type").and_then(|text| text.split(';').next());
        let is_json = media_type.is_some_and(|name| name.trim().eq_ignore_ascii_case(JSON))
            && text("content-encoding").is_none_or(|name| name.eq_ignore_ascii_case("identity"));
        if !is_json && matches!(parts.method, Method::POST | Method::PUT) {
            let error = ApiError::invalid(
                "expected `Content-Type: application/json`, without `Content-Encoding`",
            );
            return Err(Failure::with_status(StatusCode::UNSUPPORTED_MEDIA_TYPE, error));
        }
        let (body, charge) = body::read(body, &connection).await?;
        if !parts.method.is_safe()
            && parts.uri.path().split('/').nth(4) != Some("keys")
            && let Some(name) = conditions::HEADERS.into_iter().find(|it| headers.contains_key(it))
        {
            let message = format!(
                "this route does not support `{name}`. To append records conditionally, POST them to \
         /v1/topics/TOPIC/keys/KEY/history"
            );
            return Err(ApiError::invalid(message).into());
        }
        let json = body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(&body);
        let body = serde_json::from_slice(if json.is_empty() { b"{}" } else { json });
        let body = body.map_err(|error| ApiError::invalid(format!("invalid body: {error}")))?;
        Ok(Call { context, headers, body, connection, charge })
    }
}
