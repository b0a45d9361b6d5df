//! Confluent's error codes.

use crate::problem::shorten;
use std::fmt::Display;

const MAX_MESSAGE_BYTES: usize = 8 * 1024;

pub(super) type Result<T> = std::result::Result<T, Error>;

/// The first three digits are the HTTP status.
#[derive(Clone, Copy)]
pub(super) enum Code {
    BadRequest = 400,
    UnknownRoute = 404,
    WrongMethod = 405,
    Incompatible = 409,
    TooLarge = 413,
    Denied = 40301,
    SubjectNotFound = 40401,
    VersionNotFound = 40402,
    SchemaNotFound = 40403,
    SubjectSoftDeleted = 40404,
    SubjectNotSoftDeleted = 40405,
    VersionSoftDeleted = 40406,
    VersionNotSoftDeleted = 40407,
    ConfigNotFound = 40408,
    ModeNotFound = 40409,
    InvalidSchema = 42201,
    InvalidVersion = 42202,
    InvalidCompatibility = 42203,
    InvalidMode = 42204,
    NotPermitted = 42205,
    Referenced = 42206,
    InvalidSubject = 42208,
}

impl Code {
    pub(super) fn with(self, message: impl Display) -> Error {
        Error { code: self as u32, message: shorten(message.to_string(), MAX_MESSAGE_BYTES) }
    }
}

#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{message}")]
pub struct Error {
    pub code: u32,
    pub message: String,
}

impl Error {
    pub(super) fn invalid_schema(reason: impl Display) -> Self {
        Code::InvalidSchema.with(format_args!("Invalid schema: {reason:#}"))
    }

    pub(super) fn unknown_subject(subject: &str) -> Self {
        Code::SubjectNotFound.with(format_args!("Subject '{subject}' not found."))
    }

    pub(super) fn unknown_schema(id: impl Display) -> Self {
        Code::SchemaNotFound.with(format_args!("Schema {id} not found"))
    }

    pub(super) fn unsupported(feature: &str) -> Self {
        Code::NotPermitted.with(format_args!("Ottla's registry does not support {feature}"))
    }

    #[must_use]
    pub fn status(&self) -> u32 {
        if self.code < 1_000 { self.code } else { self.code / 100 }
    }

    #[must_use]
    pub fn body(&self) -> String {
        serde_json::json!({ "error_code": self.code, "message": self.message }).to_string()
    }
}
