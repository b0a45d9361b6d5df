//! Certificates and keys as people save them: files of PEM.

use rustls::pki_types::pem::PemObject as _;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use std::path::{Path, PathBuf};

/// Where the certificates of a process are.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct TlsFiles {
    /// Certificates of the authorities that vouch for the other end.
    pub ca: PathBuf,
    /// What this end shows. A client may have nothing to show.
    pub own: Option<OwnFiles>,
}

/// What one end of a connection shows to the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct OwnFiles {
    /// The certificate, followed by those between it and the authority, if there are any.
    pub certificate: PathBuf,
    /// Its private key.
    pub key: PathBuf,
}

/// Why certificates cannot be used.
#[derive(Debug, thiserror::Error)]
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

/// The content of the files, as it was read. No `Debug`: one of them is a secret.
#[derive(PartialEq, Eq)]
pub(crate) struct Texts {
    ca: String,
    own: Option<(String, String)>,
}

/// What they say.
pub(crate) struct Parts {
    pub(crate) ca: Vec<CertificateDer<'static>>,
    pub(crate) own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
}

impl TlsFiles {
    /// Blocks.
    pub(crate) fn read(&self) -> Result<Texts, TlsError> {
        let own = match &self.own {
            Some(own) => Some((read(&own.certificate)?, read(&own.key)?)),
            None => None,
        };
        Ok(Texts { ca: read(&self.ca)?, own })
    }

    pub(crate) fn parse(&self, texts: &Texts) -> Result<Parts, TlsError> {
        let own = match self.own.as_ref().zip(texts.own.as_ref()) {
            Some((files, (certificate, text))) => {
                Some((certificates(&files.certificate, certificate)?, key(&files.key, text)?))
            }
            None => None,
        };
        Ok(Parts { ca: certificates(&self.ca, &texts.ca)?, own })
    }
}

/// Reads certificates of authorities. Blocks.
///
/// # Errors
/// The file cannot be read, or has none.
pub fn authorities(path: &Path) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    certificates(path, &read(path)?)
}

fn read(path: &Path) -> Result<String, TlsError> {
    let bytes = std::fs::read(path).map_err(|error| TlsError::new(path, error))?;
    // The binary form of both begins with an ASN.1 sequence.
    if bytes.starts_with(&[0x30]) && !bytes.is_ascii() {
        let message = "expected PEM, found DER: `openssl x509 -inform der -in FILE` (for a key, \
                       `openssl pkey`) writes PEM";
        return Err(TlsError::new(path, message));
    }
    ottla_input::decode(bytes).map_err(|error| TlsError::new(path, error))
}

fn certificates(path: &Path, text: &str) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|error| TlsError::new(path, error))?;
    if found.is_empty() {
        let message = "expected a certificate, which begins with -----BEGIN CERTIFICATE-----";
        return Err(TlsError::new(path, message));
    }
    Ok(found)
}

fn key(path: &Path, text: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let message = if text.contains("ENCRYPTED") {
            "the key is encrypted, and there is nobody to ask for its password: `openssl pkey \
             -in FILE` writes it without"
        } else {
            "expected a private key, which begins with -----BEGIN PRIVATE KEY-----"
        };
        TlsError::new(path, message)
    })
}
