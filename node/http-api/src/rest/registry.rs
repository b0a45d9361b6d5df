//! Confluent's schema registry API, at every path that the REST API does not use.

use super::error::Failure;
use super::{Api, JSON, body};
use axum::extract::{Request, State};
use axum::response::{IntoResponse as _, Response};
use http::{StatusCode, header};
use ottla_proto::ApiError;
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_schemas::registry::{Error, MEDIA_TYPE};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Outlasts an election, and ends before clients give up.
const TIMEOUT: Duration = Duration::from_secs(15);

pub(super) async fn handle(State(api): State<Arc<Api>>, request: Request) -> Response {
    let path = request.uri().path();
    if path.starts_with("/v1/") && !path.starts_with("/v1/metadata/") {
        let error = ApiError::invalid("unknown path or method; see GET /v1/openapi.json");
        return Failure::with_status(StatusCode::NOT_FOUND, error).into_response();
    }
    let accepts_only_json = request.headers().get(header::ACCEPT).is_some_and(|it| it == JSON);
    let response = call(&api, request).await.unwrap_or_else(failure);
    ([(header::CONTENT_TYPE, if accepts_only_json { JSON } else { MEDIA_TYPE })], response)
        .into_response()
}

async fn call(api: &Api, request: Request) -> Result<Response, ApiError> {
    let (parts, body) = request.into_parts();
    let (context, connection) = api.authenticate(&parts).await?;
    let (body, _charge) = body::read(body, &connection).await?;
    let request = v1::CallRegistryRequest {
        method: parts.method.to_string(),
        path: parts.uri.path_and_query().map(ToString::to_string).unwrap_or_default(),
        body: String::from_utf8(body).map_err(|_| ApiError::invalid("the body is not UTF-8"))?,
    };
    let v1::CallRegistryResponse { status, body, .. } =
        api.broker.call(&context, request, Instant::now() + TIMEOUT).await?;
    Ok((status_code(status), connection.response_memory.sending(body.len(), body.into()))
        .into_response())
}

fn status_code(status: u32) -> StatusCode {
    u16::try_from(status)
        .ok()
        .and_then(|it| it.try_into().ok())
        .unwrap_or(StatusCode::INTERNAL_SERVER_ERROR)
}

fn failure(error: ApiError) -> Response {
    let code = match error.reason {
        R::InvalidRequest => 400,
        R::AuthenticationFailed => 401,
        R::AccessDenied => 40301,
        R::RecordTooLarge => 413,
        R::TopicReadOnly | R::FeatureLevelTooLow => 42205,
        _ => 50301,
    };
    let body = Error { code, message: error.message.clone() };
    // A load balancer then selects another node for the retry.
    let close = (body.status() == 503).then_some([(header::CONNECTION, "close")]);
    Failure::with_status(status_code(body.status()), error)
        .apply((close, body.body()).into_response())
}
