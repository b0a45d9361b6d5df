//! rustls's settings, made of the certificates that were read.

use crate::errors::{SUPPORTED_KEYS, TlsError, explain};
use crate::files::{ClientAuth, Parts, TlsOptions};
use rustls::client::WebPkiServerVerifier;
use rustls::crypto::{CryptoProvider, ring};
use rustls::pki_types::CertificateDer;
use rustls::server::danger::ClientCertVerifier;
use rustls::server::{VerifierBuilderError, WebPkiClientVerifier};
use rustls::{CipherSuite, ClientConfig, RootCertStore, ServerConfig};
use std::path::{Path, PathBuf};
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

/// The settings of both directions.
pub(crate) struct Settings {
    /// `None` without a CA for servers.
    pub(crate) client: Option<Arc<ClientConfig>>,
    grpc: Option<Arc<ServerConfig>>,
    kafka: Option<Arc<ServerConfig>>,
    http: Option<Arc<ServerConfig>>,
    /// The CAs for servers.
    #[cfg(feature = "server")]
    pub(crate) roots: RootCertStore,
    #[cfg(feature = "server")]
    pub(crate) client_verifier: Arc<dyn ClientCertVerifier>,
}

impl Settings {
    pub(crate) fn new(options: &TlsOptions, parts: &Parts) -> Result<Self, TlsError> {
        let roots = with_roots(RootCertStore::empty(), options.ca.as_ref(), &parts.ca)?;
        let client_roots = with_roots(roots.clone(), options.client_ca.as_ref(), &parts.client_ca)?;
        let builder = Builder { options, parts, client_roots: Arc::new(client_roots) };
        // Probes have no certificate.
        let http_auth = match options.client_auth {
            ClientAuth::Required => ClientAuth::Requested,
            optional => optional,
        };
        Ok(Self {
            client: builder.client(roots.clone())?,
            grpc: builder.server(Protocol::Grpc, options.client_auth)?,
            kafka: builder.server(Protocol::Kafka, options.client_auth)?,
            http: builder.server(Protocol::Http, http_auth)?,
            #[cfg(feature = "server")]
            roots,
            #[cfg(feature = "server")]
            client_verifier: builder.client_verifier(options.client_auth)?,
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

fn with_roots(
    mut roots: RootCertStore,
    path: Option<&PathBuf>,
    certificates: &[CertificateDer<'static>],
) -> Result<RootCertStore, TlsError> {
    for (certificate, path) in certificates.iter().zip(path.into_iter().cycle()) {
        roots.add(certificate.clone()).map_err(|error| TlsError::new(path, explain(&error)))?;
    }
    Ok(roots)
}

/// Gives each port settings of its own: they also remember sessions, and one of a port that
/// does not require certificates must not be resumed at a port that does.
struct Builder<'a> {
    options: &'a TlsOptions,
    parts: &'a Parts,
    client_roots: Arc<RootCertStore>,
}

impl Builder<'_> {
    fn server(
        &self,
        protocol: Protocol,
        client_auth: ClientAuth,
    ) -> Result<Option<Arc<ServerConfig>>, TlsError> {
        let Some((chain, key)) = &self.parts.own else { return Ok(None) };
        let wrong = |error| self.own_error(&error);
        let mut server = ServerConfig::builder_with_provider(cryptography())
            .with_safe_default_protocol_versions()
            .map_err(wrong)?
            .with_client_cert_verifier(self.client_verifier(client_auth)?)
            .with_single_cert(chain.clone(), key.clone_key())
            .map_err(wrong)?;
        server.alpn_protocols = announced(protocol);
        server.ignore_client_order = true;
        Ok(Some(Arc::new(server)))
    }

    fn client(&self, roots: RootCertStore) -> Result<Option<Arc<ClientConfig>>, TlsError> {
        if roots.is_empty() {
            return Ok(None);
        }
        let verifier = WebPkiServerVerifier::builder_with_provider(roots.into(), cryptography())
            .with_crls(self.parts.crls.clone())
            .allow_unknown_revocation_status()
            .build()
            .map_err(|error| self.verifier_error(&error))?;
        let wrong = |error| self.own_error(&error);
        let client = ClientConfig::builder_with_provider(cryptography())
            .with_safe_default_protocol_versions()
            .map_err(wrong)?
            .with_webpki_verifier(verifier);
        let mut client = match &self.parts.own {
            Some((chain, key)) => {
                client.with_client_auth_cert(chain.clone(), key.clone_key()).map_err(wrong)?
            }
            None => client.with_no_client_auth(),
        };
        client.alpn_protocols = announced(Protocol::Grpc);
        Ok(Some(Arc::new(client)))
    }

    fn client_verifier(&self, auth: ClientAuth) -> Result<Arc<dyn ClientCertVerifier>, TlsError> {
        let roots = Arc::clone(&self.client_roots);
        // A CA without a list has revoked nothing.
        let verifier = WebPkiClientVerifier::builder_with_provider(roots, cryptography())
            .with_crls(self.parts.crls.clone())
            .allow_unknown_revocation_status();
        let verifier = match auth {
            ClientAuth::None => return Ok(WebPkiClientVerifier::no_client_auth()),
            ClientAuth::Requested => verifier.allow_unauthenticated(),
            ClientAuth::Required => verifier,
        };
        verifier.build().map_err(|error| self.verifier_error(&error))
    }

    fn verifier_error(&self, error: &VerifierBuilderError) -> TlsError {
        let path = self.options.crl.as_deref().unwrap_or(Path::new("TLS"));
        let advice = "only version 2 lists are supported; set `crlnumber` for `openssl ca -gencrl`";
        TlsError::new(path, format!("{error} ({advice})"))
    }

    fn own_error(&self, error: &rustls::Error) -> TlsError {
        let Some(own) = &self.options.own else { return TlsError::new(Path::new("TLS"), error) };
        match error {
            rustls::Error::InconsistentKeys(_) => {
                let certificate = own.certificate.display();
                TlsError::new(&own.key, format!("it is not the key of {certificate}"))
            }
            rustls::Error::General(text) if text.contains("private key") => {
                TlsError::new(&own.key, format!("unsupported key; supported are {SUPPORTED_KEYS}"))
            }
            _ => TlsError::new(&own.certificate, explain(error)),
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
