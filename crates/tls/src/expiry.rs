//! When certificates expire.

use crate::files::{Parts, TlsError, TlsFiles};
use rustls::pki_types::CertificateDer;
use x509_parser::parse_x509_certificate;

/// Expiry times of certificates, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// The earliest in this process's own certificate chain.
    pub own: Option<i64>,
    /// The latest among the authorities: there are two during a rotation.
    pub ca: i64,
}

pub(crate) fn expiry(files: &TlsFiles, parts: &Parts) -> Result<Expiry, TlsError> {
    let ends = |certificates: &[CertificateDer<'_>]| {
        let ends = certificates.iter().map(|one| {
            parse_x509_certificate(one).map(|(_, one)| one.validity().not_after.timestamp())
        });
        ends.collect::<Result<Vec<i64>, _>>()
    };
    let own = match parts.own.as_ref().zip(files.own.as_ref()) {
        Some(((chain, _), own)) => {
            let ends = ends(chain).map_err(|error| TlsError::new(&own.certificate, error))?;
            ends.into_iter().min()
        }
        None => None,
    };
    let ca = ends(&parts.ca).map_err(|error| TlsError::new(&files.ca, error))?;
    Ok(Expiry { own, ca: ca.into_iter().max().unwrap_or_default() })
}
