//! Errors about certificates, with causes that an administrator can act on.

use std::io;
use std::path::{Path, PathBuf};

/// Why a file cannot be used.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{}: {message}", path.display())]
pub struct TlsError {
    /// The file.
    pub path: PathBuf,
    /// What is wrong with it, and what was expected.
    pub message: String,
}

impl TlsError {
    pub(crate) fn new(path: &Path, message: impl ToString) -> Self {
        Self { path: path.to_owned(), message: message.to_string() }
    }
}

pub(crate) const SUPPORTED_KEYS: &str = "RSA (2048 to 4096 bits), P-256, P-384 and Ed25519";

/// Adds advice to the errors that rustls reports only by the name of an enum variant.
pub(crate) fn explain(error: &rustls::Error) -> String {
    let advice = match format!("{error:?}") {
        text if text.contains("UnsupportedCertVersion") => {
            return "X.509 version 1 is not supported; issue the certificate with extensions, as \
                    `openssl x509 -req -extfile` does"
                .to_owned();
        }
        text if text.contains("UnsupportedSignatureAlgorithm") => {
            format!("supported keys are {SUPPORTED_KEYS}, with SHA-256 or stronger")
        }
        text if text.contains("CaUsedAsEndEntity") => {
            "a CA certificate cannot identify a node or a client".to_owned()
        }
        text if text.contains("UnknownIssuer") || text.contains("BadSignature") => {
            "the issuer is not a trusted CA, or an intermediate certificate is missing".to_owned()
        }
        _ => return error.to_string(),
    };
    format!("{error} ({advice})")
}

/// The cause of a failed handshake, unless the connection itself failed.
pub(crate) fn handshake_cause(error: &io::Error) -> Option<String> {
    error.get_ref()?.downcast_ref().map(explain)
}
