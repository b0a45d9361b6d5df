//! TLS settings for outgoing HTTP requests.

use crate::{TlsError, TlsFiles, TlsOptions, authorities};
use rustls::pki_types::CertificateDer;
use std::path::Path;
use ureq::tls::{Certificate, ClientCert, PrivateKey, TlsConfig, TlsProvider};

/// Returns settings for a ureq agent that trusts exactly `roots`.
pub fn ureq_config<'a>(roots: impl Iterator<Item = &'a CertificateDer<'a>>) -> TlsConfig {
    config(roots.map(certificate).collect(), None)
}

/// Returns settings that trust the system's CAs, and those in the file `ca`. Blocks.
///
/// # Errors
/// The file cannot be used.
pub fn ureq_system_config(ca: Option<&Path>) -> Result<TlsConfig, TlsError> {
    let own = ca.map(authorities).transpose()?;
    let system = rustls_native_certs::load_native_certs().certs;
    Ok(ureq_config(system.iter().chain(own.iter().flatten())))
}

/// Returns settings with the CAs and the client certificate in `files`. Blocks.
///
/// # Errors
/// A file cannot be used.
pub fn ureq_config_of(files: TlsFiles) -> Result<TlsConfig, TlsError> {
    let options = TlsOptions::from(files);
    let texts = options.read()?;
    let parts = options.parse(&texts)?;
    // ureq panics on a key that does not match its certificate.
    crate::settings::Settings::new(&options, &parts)?;
    let own = options.own.as_ref().zip(parts.own).map(|(own, (chain, _))| {
        let key = PrivateKey::from_pem(texts.of(&own.key).as_bytes());
        let key = key.map_err(|error| TlsError::new(&own.key, error))?;
        Ok(ClientCert::new_with_certs(&Vec::from_iter(chain.iter().map(certificate)), key))
    });
    Ok(config(parts.ca.iter().map(certificate).collect(), own.transpose()?))
}

fn certificate(der: &CertificateDer<'_>) -> Certificate<'static> {
    Certificate::from_der(der).to_owned()
}

fn config(roots: Vec<Certificate<'static>>, own: Option<ClientCert>) -> TlsConfig {
    TlsConfig::builder()
        .provider(TlsProvider::Rustls)
        .unversioned_rustls_crypto_provider(crate::cryptography())
        .root_certs(roots.into())
        .client_cert(own)
        .build()
}
