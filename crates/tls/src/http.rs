//! TLS settings for outgoing HTTP requests.

use rustls::pki_types::CertificateDer;
use ureq::tls::{Certificate, TlsConfig, TlsProvider};

/// Returns settings for a ureq agent that trusts exactly `roots`.
pub fn ureq_config<'a>(roots: impl Iterator<Item = &'a CertificateDer<'a>>) -> TlsConfig {
    TlsConfig::builder()
        .provider(TlsProvider::Rustls)
        .unversioned_rustls_crypto_provider(crate::cryptography())
        .root_certs(roots.map(|root| Certificate::from_der(root).to_owned()).into())
        .build()
}
