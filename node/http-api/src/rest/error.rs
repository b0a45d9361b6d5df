//! Errors as HTTP responses.

use super::body::respond;
use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use ottla_broker::connection::Connection;
use ottla_broker::log::{HISTORY_INCOMPLETE, ID_REUSED};
use ottla_proto::conflict::{CURRENT_VERSION, Conflict};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, reason_name};
use serde_json::{Value, json};
use tonic::Code;

pub(super) struct Failure {
    status: StatusCode,
    error: ApiError,
}

impl Failure {
    pub(super) fn with_status(status: StatusCode, error: ApiError) -> Self {
        Self { status, error }
    }

    pub(super) fn apply(&self, mut response: Response) -> Response {
        *response.status_mut() = self.status;
        if let Some(wait) = self.error.retry_after {
            response.headers_mut().insert(header::RETRY_AFTER, (wait.as_secs() + 1).into());
        }
        if self.status == StatusCode::UNAUTHORIZED {
            let challenge = HeaderValue::from_static("Basic realm=\"ottla\"");
            response.headers_mut().insert(header::WWW_AUTHENTICATE, challenge);
        }
        response
    }
}

/// Lists the result of each item of a request. Also returns the first error.
pub(super) fn list_results(
    results: impl Iterator<Item = Result<Value, ApiError>>,
) -> (Value, Option<ApiError>) {
    let mut first = None;
    let mut failed = |error| {
        let item = json!({ "error": to_json(&error) });
        first.get_or_insert(error);
        item
    };
    (results.map(|result| result.unwrap_or_else(&mut failed)).collect(), first)
}

/// Responds with the result of each item, and with the status of the first error.
pub(super) fn respond_with_results(
    connection: &Connection,
    field: &str,
    results: impl Iterator<Item = Result<Value, ApiError>>,
) -> Response {
    let (list, first) = list_results(results);
    let mut body = Value::from_iter([(field, list)]);
    let Some(error) = first else { return respond(connection, &body) };
    body["error"] = to_json(&error);
    Failure::from(error).apply(respond(connection, &body))
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let status = match error.code() {
            _ if error.reason == ErrorReason::RecordTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
            _ if error.reason == ErrorReason::ConditionFailed => StatusCode::PRECONDITION_FAILED,
            _ if error.metadata.contains_key(ID_REUSED) => StatusCode::UNPROCESSABLE_ENTITY,
            Code::InvalidArgument | Code::OutOfRange => StatusCode::BAD_REQUEST,
            Code::Unauthenticated => StatusCode::UNAUTHORIZED,
            Code::PermissionDenied => StatusCode::FORBIDDEN,
            Code::NotFound => StatusCode::NOT_FOUND,
            Code::ResourceExhausted => StatusCode::TOO_MANY_REQUESTS,
            _ if error.is_retriable() || error.is_indefinite() => StatusCode::SERVICE_UNAVAILABLE,
            _ => StatusCode::CONFLICT,
        };
        Self::with_status(status, error)
    }
}

fn to_json(error: &ApiError) -> Value {
    let mut json = json!({
        "reason": reason_name(error.reason),
        "message": error.message,
        "retriable": error.is_retriable(),
        "indefinite": error.is_indefinite() || error.metadata.contains_key(HISTORY_INCOMPLETE),
    });
    if let Some(Conflict::Key { version, .. }) = error.conflict() {
        json[CURRENT_VERSION] = version.into();
    }
    json
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        let body = format!("{}\n", json!({ "error": to_json(&self.error) }));
        self.apply(([(header::CONTENT_TYPE, super::JSON)], body).into_response())
    }
}
