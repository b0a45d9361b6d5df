//! rustls's settings, made of the certificates that were read.

use crate::files::{Parts, TlsError, TlsFiles};
use rustls::crypto::{CryptoProvider, ring};
use rustls::server::WebPkiClientVerifier;
use rustls::server::danger::ClientCertVerifier;
use rustls::{CipherSuite, ClientConfig, RootCertStore, ServerConfig};
use std::sync::Arc;

/// What is spoken at a port, as TLS announces it (ALPN). Some clients insist on it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Protocol {
    /// HTTP/2 only.
    Grpc,
    /// Kafka's clients announce nothing.
    Kafka,
    /// HTTP/1.1 only.
    Http,
}

/// Whether clients show a certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked.
    None,
    /// They may; one that does not hold is refused.
    Requested,
    /// Without one they are refused.
    Required,
}

/// The settings of both directions.
pub(crate) struct Settings {
    pub(crate) client: Arc<ClientConfig>,
    grpc: Option<Arc<ServerConfig>>,
    kafka: Option<Arc<ServerConfig>>,
    http: Option<Arc<ServerConfig>>,
}

impl Settings {
    pub(crate) fn new(
        files: &TlsFiles,
        parts: &Parts,
        client_auth: ClientAuth,
    ) -> Result<Self, TlsError> {
        let mut roots = RootCertStore::empty();
        for certificate in &parts.ca {
            let added = roots.add(certificate.clone());
            added.map_err(|error| TlsError::new(&files.ca, error))?;
        }
        let maker = Maker { files, parts, roots: Arc::new(roots) };
        // A probe or a scrape has no certificate to show.
        let http = maker.server(Protocol::Http, ClientAuth::None)?;
        Ok(Self {
            client: Arc::new(maker.client()?),
            grpc: maker.server(Protocol::Grpc, client_auth)?,
            kafka: maker.server(Protocol::Kafka, client_auth)?,
            http,
        })
    }

    /// None where there is no certificate to show.
    pub(crate) fn server(&self, protocol: Protocol) -> Option<&Arc<ServerConfig>> {
        match protocol {
            Protocol::Grpc => self.grpc.as_ref(),
            Protocol::Kafka => self.kafka.as_ref(),
            Protocol::Http => self.http.as_ref(),
        }
    }
}

/// Gives each port settings of its own: they also remember sessions, and one of a port that
/// does not ask for certificates must not be continued at a port that does.
struct Maker<'a> {
    files: &'a TlsFiles,
    parts: &'a Parts,
    roots: Arc<RootCertStore>,
}

impl Maker<'_> {
    fn server(
        &self,
        protocol: Protocol,
        client_auth: ClientAuth,
    ) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let Some((chain, key)) = &self.parts.own else { return Ok(None) };
        let wrong = |error| self.wrong_own(&error);
        let mut server = ServerConfig::builder_with_provider(cryptography())
            .with_safe_default_protocol_versions()
            .map_err(wrong)?
            .with_client_cert_verifier(self.asks(client_auth)?)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(wrong)?;
        server.alpn_protocols = announced(protocol);
        server.ignore_client_order = true;
        Ok(Some(Arc::new(server)))
    }

    fn client(&self) -> Result<ClientConfig, TlsError> {
        let wrong = |error| self.wrong_own(&error);
        let client = ClientConfig::builder_with_provider(cryptography())
            .with_safe_default_protocol_versions()
            .map_err(wrong)?
            .with_root_certificates(Arc::clone(&self.roots));
        let mut client = match &self.parts.own {
            Some((chain, key)) => {
                client.with_client_auth_cert(chain.clone(), key.clone_key()).map_err(wrong)?
            }
            None => client.with_no_client_auth(),
        };
        client.alpn_protocols = announced(Protocol::Grpc);
        Ok(client)
    }

    fn asks(&self, client_auth: ClientAuth) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let roots = Arc::clone(&self.roots);
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, cryptography());
        let verifier = match client_auth {
            ClientAuth::None => return Ok(WebPkiClientVerifier::no_client_auth()),
            ClientAuth::Requested => verifier.allow_unauthenticated(),
            ClientAuth::Required => verifier,
        };
        verifier.build().map_err(|error| TlsError::new(&self.files.ca, error))
    }

    fn wrong_own(&self, error: &rustls::Error) -> TlsError {
        let Some(own) = &self.files.own else { return TlsError::new(&self.files.ca, error) };
        match error {
            rustls::Error::InconsistentKeys(_) => {
                let certificate = own.certificate.display();
                TlsError::new(&own.key, format!("it is not the key of {certificate}"))
            }
            _ => TlsError::new(&own.certificate, error),
        }
    }
}

/// Who computes for TLS.
#[must_use]
#[expect(deprecated, reason = "the other one, aws-lc, takes minutes to build")]
pub fn cryptography() -> Arc<CryptoProvider> {
    let mut provider = ring::default_provider();
    // As strong for all that is known, and a fifth quicker than the one with 256 bits.
    let first = CipherSuite::TLS13_AES_128_GCM_SHA256;
    provider.cipher_suites.sort_by_key(|one| one.suite() != first);
    Arc::new(provider)
}

fn announced(protocol: Protocol) -> Vec<Vec<u8>> {
    match protocol {
        Protocol::Grpc => vec![b"h2".to_vec()],
        Protocol::Kafka => Vec::new(),
        Protocol::Http => vec![b"http/1.1".to_vec()],
    }
}
