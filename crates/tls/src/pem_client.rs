//! TLS for connections to another cluster, with certificates that are given as text.

use crate::errors::{explain, handshake_cause};
use crate::files::{certificates, key};
use crate::{TlsError, cryptography};
use ottla_host::Stream;
use rustls::pki_types::{CertificateDer, ServerName};
use rustls::{ClientConfig, RootCertStore};
use std::io;
use std::path::Path;
use std::sync::Arc;
use tokio_rustls::TlsConnector;

pub struct PemClient {
    config: Arc<ClientConfig>,
    /// The given CAs and those of the system, for HTTPS.
    http_roots: Vec<CertificateDer<'static>>,
}

impl PemClient {
    /// An empty `ca` selects the system's CAs, and an empty `certificate` presents none. Blocks.
    ///
    /// # Errors
    /// A text is not valid PEM, or the key does not belong to the certificate.
    pub fn new(ca: &str, certificate: &str, private_key: &str) -> Result<Self, TlsError> {
        let (ca_name, own_name) = (Path::new("the CA"), Path::new("the client certificate"));
        let mut http_roots = rustls_native_certs::load_native_certs().certs;
        let mut roots = RootCertStore::empty();
        if ca.is_empty() {
            roots.add_parsable_certificates(http_roots.iter().cloned());
        } else {
            for root in certificates(ca_name, ca)? {
                roots.add(root.clone()).map_err(|error| TlsError::new(ca_name, explain(&error)))?;
                http_roots.push(root);
            }
        }
        let invalid = |error: rustls::Error| TlsError::new(own_name, explain(&error));
        let config = ClientConfig::builder_with_provider(cryptography())
            .with_safe_default_protocol_versions()
            .map_err(invalid)?
            .with_root_certificates(roots);
        let config = if certificate.is_empty() {
            config.with_no_client_auth()
        } else {
            let chain = certificates(own_name, certificate)?;
            let key = key(Path::new("the client key"), private_key)?;
            config.with_client_auth_cert(chain, key).map_err(invalid)?
        };
        Ok(Self { config: Arc::new(config), http_roots })
    }

    /// Performs the handshake, in which the server must prove to be `host`.
    ///
    /// # Errors
    /// The handshake failed.
    pub async fn connect(&self, stream: Stream, host: &str) -> io::Result<Stream> {
        let name = ServerName::try_from(host.to_owned()).map_err(io::Error::other)?;
        match TlsConnector::from(Arc::clone(&self.config)).connect(name, stream).await {
            Ok(stream) => Ok(Stream::new(stream)),
            Err(error) => {
                let cause = handshake_cause(&error).unwrap_or_else(|| error.to_string());
                Err(io::Error::other(format!("the TLS handshake failed: {cause}")))
            }
        }
    }

    #[must_use]
    pub fn ureq_config(&self) -> ureq::tls::TlsConfig {
        crate::ureq_config(self.http_roots.iter())
    }
}
