//! Errors as HTTP responses.

use axum::response::{IntoResponse, Response};
use http::{HeaderValue, StatusCode, header};
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, reason_name};
use serde_json::{Value, json};
use tonic::Code;

pub(super) struct Failure {
    status: StatusCode,
    error: ApiError,
    /// Further fields of the body.
    details: Value,
}

impl Failure {
    pub(super) fn with_status(status: StatusCode, error: ApiError) -> Self {
        Self { status, error, details: json!({}) }
    }

    /// The first error of a request, with the results of all its items.
    pub(super) fn with_details(error: ApiError, details: Value) -> Self {
        Self { details, ..error.into() }
    }
}

impl From<ApiError> for Failure {
    fn from(error: ApiError) -> Self {
        let status = match error.code() {
            _ if error.reason == ErrorReason::RecordTooLarge => StatusCode::PAYLOAD_TOO_LARGE,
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

pub(super) fn to_json(error: &ApiError) -> Value {
    json!({
        "reason": reason_name(error.reason),
        "message": error.message,
        "retriable": error.is_retriable(),
        "indefinite": error.is_indefinite(),
    })
}

impl IntoResponse for Failure {
    fn into_response(mut self) -> Response {
        self.details["error"] = to_json(&self.error);
        let headers = [(header::CONTENT_TYPE, super::JSON)];
        let mut response = (self.status, headers, format!("{}\n", self.details)).into_response();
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
