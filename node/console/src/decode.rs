//! Decodes the page's keys and values with the schema registry, which a browser cannot call.

use crate::guard::Guard;
use axum::body::to_bytes;
use axum::extract::{Request, State};
use axum::http::{StatusCode, header};
use axum::response::{IntoResponse as _, Response};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_access::{Operation, Resource};
use ottla_broker::auth::{Permission, Session};
use ottla_broker::{Broker, RequestContext};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason as R;
use ottla_schemas::{Decoder, RegistryClient};
use serde::{Deserialize, Serialize};
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::Mutex;
use tokio::time::{Instant, timeout};

const MAX_REQUEST_BYTES: usize = 8 * 1024 * 1024;
const MAX_ITEMS: usize = 2000;
/// Once a response has this size or has taken this long, the remaining items get an error.
const MAX_RESPONSE_BYTES: usize = 16 * 1024 * 1024;
const TIMEOUT: Duration = Duration::from_secs(10);

pub(super) struct DecodeState {
    pub(super) guard: Arc<Guard>,
    pub(super) broker: Arc<Broker>,
    /// Locked before a body is read, so that only one request is in memory.
    pub(super) decoder: Arc<Mutex<Option<Decoder>>>,
}

#[derive(Deserialize)]
struct DecodeRequest {
    topic: String,
    items: Vec<Item>,
}

/// A key or value and its schema header, both in base64.
#[derive(Deserialize)]
struct Item {
    data: String,
    header: Option<String>,
    /// The original topic of a dead letter.
    origin: Option<String>,
}

#[derive(Serialize)]
#[serde(rename_all = "lowercase")]
enum Outcome {
    /// As text, because JavaScript rounds large numbers.
    Json(String),
    Error(String),
}

pub(super) async fn handle(State(state): State<Arc<DecodeState>>, request: Request) -> Response {
    let error = match decode(&state, request).await {
        Ok(json) => return ([(header::CONTENT_TYPE, "application/json")], json).into_response(),
        Err(error) => error,
    };
    let status = match error.reason {
        R::InvalidRequest => StatusCode::BAD_REQUEST,
        R::AuthenticationFailed | R::AccessDenied => StatusCode::FORBIDDEN,
        _ => StatusCode::SERVICE_UNAVAILABLE,
    };
    (status, error.message).into_response()
}

async fn decode(state: &DecodeState, request: Request) -> Result<String, ApiError> {
    let (head, body) = request.into_parts();
    let session = head.extensions.get::<Arc<Session>>();
    let session = session.ok_or_else(|| internal("the request has no session"))?;
    state.guard.check_caller(&head.headers, session.has_certificate())?;
    let authorization = head.headers.get(header::AUTHORIZATION).map(|it| it.as_bytes());
    let principal = state.broker.authorizer().identify(session, authorization).await?;

    let mut decoder = Arc::clone(&state.decoder).lock_owned().await;
    let body = timeout(TIMEOUT, to_bytes(body, MAX_REQUEST_BYTES)).await.map_err(invalid)?;
    let DecodeRequest { topic, items } =
        serde_json::from_slice(&body.map_err(invalid)?).map_err(invalid)?;
    let permission = Permission::On(Operation::Read, Resource::topic(&topic));
    let context = state.broker.context(principal, "console", Some(session), None);
    context.authorize(&permission)?;
    if items.len() > MAX_ITEMS {
        return Err(invalid(format!("more than {MAX_ITEMS} items")));
    }
    let deadline = Instant::now() + TIMEOUT;
    let mut own = built_in(Arc::clone(&state.broker), context, deadline);
    let work = move || decode_items(decoder.as_mut().unwrap_or(&mut own), &topic, &items, deadline);
    let outcomes = tokio::task::spawn_blocking(work).await.map_err(internal)??;
    serde_json::to_string(&outcomes).map_err(internal)
}

/// Lives for one request, because its cache has what this user may read.
fn built_in(broker: Arc<Broker>, context: RequestContext, deadline: Instant) -> Decoder {
    let runtime = tokio::runtime::Handle::current();
    Decoder::new(RegistryClient::built_in(move |_, path, _| {
        let request = ottla_proto::v1::ReadRegistryRequest { path: path.to_owned() };
        match runtime.block_on(broker.call(&context, request, deadline)) {
            Err(error) if error.reason == R::AccessDenied => Ok((403, error.message)),
            response => Ok(response.map(|it| (it.status, it.body))?),
        }
    }))
}

fn decode_items(
    decoder: &mut Decoder,
    topic: &str,
    items: &[Item],
    deadline: Instant,
) -> Result<Vec<Option<Outcome>>, ApiError> {
    let mut bytes = 0;
    let outcome = |Item { data, header, origin }: &Item| {
        if bytes > MAX_RESPONSE_BYTES || Instant::now() > deadline {
            return Ok(Some(Outcome::Error("the request reached its size or time limit".into())));
        }
        let header = header.as_ref().map(|it| STANDARD.decode(it)).transpose().map_err(invalid)?;
        let decoded = decoder.decode(
            origin.as_deref().unwrap_or(topic),
            &STANDARD.decode(data).map_err(invalid)?,
            header.as_deref(),
        );
        let Some(Ok(text) | Err(text)) = &decoded else { return Ok(None) };
        bytes += text.len();
        Ok(decoded.map(|result| result.map_or_else(Outcome::Error, Outcome::Json)))
    };
    items.iter().map(outcome).collect()
}

fn invalid(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(R::InvalidRequest, format!("invalid request: {error}"))
}

fn internal(error: impl std::fmt::Display) -> ApiError {
    ApiError::new(R::Internal, error.to_string())
}
