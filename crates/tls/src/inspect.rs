//! Verifies a server's own certificate as its peers will, and finds when it expires.

use crate::Subject;
use crate::errors::{TlsError, explain};
use crate::files::{ClientAuth, Parts, TlsOptions};
use crate::settings::{Settings, cryptography};
use rustls::client::{verify_server_cert_signed_by_trust_anchor, verify_server_name};
use rustls::pki_types::{CertificateDer, ServerName, UnixTime};
use rustls::server::ParsedCertificate;
use rustls::{CertificateError, RootCertStore};
use std::time::Duration;
use x509_parser::certificate::X509Certificate;
use x509_parser::parse_x509_certificate;

/// Expiry times of certificates, in seconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Expiry {
    /// The earliest in this process's own certificate chain.
    pub own: Option<i64>,
    /// Of the CA that issued that chain.
    pub ca: Option<i64>,
    /// The earliest among the CAs for clients.
    pub client_ca: Option<i64>,
}

fn parsed<'a>(all: &'a [CertificateDer<'_>]) -> impl Iterator<Item = X509Certificate<'a>> {
    all.iter().filter_map(|der| Some(parse_x509_certificate(der).ok()?.1))
}

fn earliest_expiry(all: &[CertificateDer<'_>]) -> Option<i64> {
    parsed(all).map(|one| one.validity().not_after.timestamp()).min()
}

fn unix_time(seconds: i64) -> UnixTime {
    UnixTime::since_unix_epoch(Duration::from_secs(seconds.try_into().unwrap_or(0)))
}

/// A time at which a chain can be verified, even if it has expired since.
fn valid_from(chain: &[CertificateDer<'_>]) -> UnixTime {
    unix_time(parsed(chain).map(|one| one.validity().not_before.timestamp()).max().unwrap_or(0))
}

pub(crate) fn is_revoked(chain: &[CertificateDer<'_>], settings: &Settings) -> bool {
    verify_client(chain, settings, valid_from(chain)) == Err(CertificateError::Revoked.into())
}

pub(crate) fn expiry(parts: &Parts) -> Expiry {
    let chain = parts.own.as_ref().map_or(&[][..], |(chain, _)| chain);
    let issuers = parts.ca.chunks(1).filter(|ca| {
        let mut roots = RootCertStore::empty();
        roots.add_parsable_certificates(ca.iter().cloned());
        verify_server(chain, &roots, valid_from(chain)).is_ok()
    });
    Expiry {
        own: earliest_expiry(chain),
        ca: issuers.filter_map(earliest_expiry).max(),
        client_ca: earliest_expiry(&parts.client_ca),
    }
}

pub(crate) fn subject(parts: &Parts) -> Subject {
    let own = parts.own.as_ref().and_then(|(chain, _)| chain.first());
    own.map(|certificate| Subject::of(certificate)).unwrap_or_default()
}

/// Rejects a new subject that other nodes would not recognize when they next connect.
pub(crate) fn check_subject(
    options: &TlsOptions,
    old: &Parts,
    new: &Parts,
) -> Result<(), TlsError> {
    let Some(own) = options.own.as_ref().filter(|_| options.fixed_subject) else { return Ok(()) };
    let (old, new) = (subject(old), subject(new));
    if old.text == new.text || old.common_name.or(new.common_name).is_none() {
        return Ok(());
    }
    let (old, new) = (old.text, new.text);
    let message = format!(
        "the subject changed from {old:?} to {new:?}, so other nodes would not recognize this \
         node; first set `tls_node_names` on every node"
    );
    Err(TlsError::new(&own.certificate, message))
}

/// Removes the intermediates that are CAs for clients, which may be below the nodes' CA. Keys are
/// compared, because a CA can have several certificates.
pub(crate) fn without_client_cas<'a>(
    chain: &[CertificateDer<'a>],
    parts: &Parts,
) -> Vec<CertificateDer<'a>> {
    let keys: Vec<_> =
        parsed(&parts.client_ca).map(|ca| ca.tbs_certificate.subject_pki.raw).collect();
    let is_kept = |der: &&CertificateDer<'_>| {
        parse_x509_certificate(der).is_ok_and(|(_, ca)| !keys.contains(&ca.public_key().raw))
    };
    chain.iter().take(1).chain(chain.iter().skip(1).filter(is_kept)).cloned().collect()
}

/// Verifies that one of `roots` issued a chain for a server, whatever its host.
pub(crate) fn verify_server(
    chain: &[CertificateDer<'_>],
    roots: &RootCertStore,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let (leaf, rest) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    let (leaf, algorithms) =
        (ParsedCertificate::try_from(leaf)?, cryptography().signature_verification_algorithms);
    verify_server_cert_signed_by_trust_anchor(&leaf, roots, rest, now, algorithms.all)
}

pub(crate) fn verify_client(
    chain: &[CertificateDer<'_>],
    settings: &Settings,
    now: UnixTime,
) -> Result<(), rustls::Error> {
    let (leaf, rest) = chain.split_first().ok_or(rustls::Error::NoCertificatesPresented)?;
    settings.client_verifier.verify_client_cert(leaf, rest, now).map(drop)
}

/// Whether a certificate in DER names a host, possibly by a wildcard.
#[must_use]
pub fn is_valid_for(certificate: &[u8], host: &str) -> bool {
    let der = CertificateDer::from(certificate);
    let both = ParsedCertificate::try_from(&der).ok().zip(ServerName::try_from(host).ok());
    both.is_some_and(|(certificate, host)| verify_server_name(&certificate, &host).is_ok())
}

/// The reasons for which clients or other nodes would reject a server's certificate.
pub(crate) fn defects(
    options: &TlsOptions,
    parts: &Parts,
    settings: &Settings,
    now: i64,
) -> Vec<TlsError> {
    let own = options.own.as_ref().zip(parts.own.as_ref()).filter(|_| !options.hosts.is_empty());
    let Some((files, (chain, _))) = own else { return Vec::new() };
    let Some(leaf) = parsed(chain).next() else { return Vec::new() };
    let mut defects = Vec::new();
    let validity = leaf.validity();
    if now > validity.not_after.timestamp() {
        defects.push(format!("the certificate expired on {}", validity.not_after));
    } else if now < validity.not_before.timestamp() {
        defects.push(format!("the certificate is not valid before {}", validity.not_before));
    }
    // Without the extension a certificate is valid for any purpose.
    let usage = leaf.extended_key_usage().ok().flatten().map(|usage| usage.value);
    if usage.is_some_and(|usage| !usage.server_auth) {
        defects.push("the certificate lacks the extended key usage serverAuth".to_owned());
    }
    let is_presented_to_nodes = options.ca.is_some() && options.client_auth != ClientAuth::None;
    if is_presented_to_nodes && usage.is_some_and(|usage| !usage.client_auth) {
        defects.push(
            "the certificate lacks the extended key usage clientAuth, so other nodes reject this \
             node; use such a certificate only on a named listener"
                .to_owned(),
        );
    }
    // The verifiers stop at the first error, and would only repeat the defects above.
    if let Some(ca) = options.ca.as_ref().filter(|_| defects.is_empty()) {
        let as_client = |()| match is_presented_to_nodes {
            true => verify_client(chain, settings, unix_time(now)),
            false => Ok(()),
        };
        let ca = ca.display();
        match verify_server(chain, &settings.roots, unix_time(now)).and_then(as_client) {
            Err(error) => defects.push(format!("not accepted by {ca}: {}", explain(&error))),
            Ok(()) if expiry(parts).ca.is_some_and(|end| now > end) => {
                defects.push(format!("the certificate's CA in {ca} has expired"));
            }
            Ok(()) => {
                let chain = without_client_cas(chain, parts);
                if verify_server(&chain, &settings.roots, unix_time(now)).is_err() {
                    defects.push("a CA in `tls_client_ca` issued the certificate".to_owned());
                }
            }
        }
    }
    let uncovered = options.hosts.iter().filter(|host| !is_valid_for(&chain[0], host));
    defects.extend(uncovered.map(|host| {
        format!("the certificate has no subject alternative name for the advertised host {host}")
    }));
    defects.iter().map(|message| TlsError::new(&files.certificate, message)).collect()
}
