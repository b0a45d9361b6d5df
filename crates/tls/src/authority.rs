//! An authority of one's own, which makes the certificates of a small cluster and its clients.

use rcgen::{
    BasicConstraints, CertificateParams, DistinguishedName, DnType, ExtendedKeyUsagePurpose, IsCa,
    Issuer, KeyPair, KeyUsagePurpose,
};
use rustls::pki_types::ServerName;
use std::time::Duration;
use time::OffsetDateTime;

/// Certificates hold from a while ago: clocks of two hosts differ.
const EARLIER: Duration = Duration::from_secs(60 * 60);

/// A certificate and its private key, both in PEM.
pub struct Issued {
    /// The certificate, to be shown to everybody.
    pub certificate: String,
    /// Its key, for the owner's eyes only.
    pub key: String,
}

/// Makes certificates.
pub struct Authority(Issuer<'static, KeyPair>);

impl Authority {
    /// A new authority.
    ///
    /// # Errors
    /// The name cannot be written in a certificate.
    pub fn create(name: &str, holds: Duration) -> Result<Issued, String> {
        let key = KeyPair::generate().map_err(|error| error.to_string())?;
        let mut certificate = named(name, &[], OffsetDateTime::now_utc() + holds)?;
        certificate.is_ca = IsCa::Ca(BasicConstraints::Constrained(0));
        certificate.key_usages = vec![KeyUsagePurpose::KeyCertSign, KeyUsagePurpose::CrlSign];
        let signed = certificate.self_signed(&key).map_err(|error| error.to_string())?;
        Ok(Issued { certificate: signed.pem(), key: key.serialize_pem() })
    }

    /// One that [`create`](Self::create) or another program has made.
    ///
    /// # Errors
    /// What is wrong with the certificate or the key.
    pub fn open(issued: &Issued) -> Result<Self, String> {
        let key = KeyPair::from_pem(&issued.key).map_err(|error| format!("its key: {error}"))?;
        let issuer = Issuer::from_ca_cert_pem(&issued.certificate, key);
        let issuer = issuer.map_err(|error| error.to_string())?;
        let (_, pem) = x509_parser::pem::parse_x509_pem(issued.certificate.as_bytes())
            .map_err(|error| error.to_string())?;
        let end = pem.parse_x509().map_err(|error| error.to_string())?.validity().not_after;
        if end.to_datetime() <= OffsetDateTime::now_utc() {
            return Err(format!("it expired on {end}: create a new CA in another directory"));
        }
        Ok(Self(issuer))
    }

    /// A certificate for a node that is reached at `hosts`, names or addresses, and that shows
    /// it to other nodes too. Without hosts it is one of a client.
    ///
    /// # Errors
    /// A name cannot be written in a certificate.
    pub fn issue(&self, name: &str, hosts: &[String], holds: Duration) -> Result<Issued, String> {
        self.issue_until(name, hosts, OffsetDateTime::now_utc() + holds)
    }

    pub(crate) fn issue_until(
        &self,
        name: &str,
        hosts: &[String],
        end: OffsetDateTime,
    ) -> Result<Issued, String> {
        let key = KeyPair::generate().map_err(|error| error.to_string())?;
        let mut certificate = named(name, hosts, end)?;
        certificate.use_authority_key_identifier_extension = true;
        certificate.key_usages = vec![KeyUsagePurpose::DigitalSignature];
        certificate.extended_key_usages = vec![ExtendedKeyUsagePurpose::ClientAuth];
        if !hosts.is_empty() {
            certificate.extended_key_usages.push(ExtendedKeyUsagePurpose::ServerAuth);
        }
        let signed = certificate.signed_by(&key, &self.0).map_err(|error| error.to_string())?;
        Ok(Issued { certificate: signed.pem(), key: key.serialize_pem() })
    }
}

fn named(name: &str, hosts: &[String], end: OffsetDateTime) -> Result<CertificateParams, String> {
    hosts.iter().try_for_each(|host| check_host(host))?;
    let mut certificate = CertificateParams::new(hosts).map_err(|error| error.to_string())?;
    certificate.distinguished_name = DistinguishedName::new();
    certificate.distinguished_name.push(DnType::CommonName, name);
    certificate.not_before = OffsetDateTime::now_utc() - EARLIER;
    certificate.not_after = end;
    Ok(certificate)
}

/// Refuses what no client could connect to.
fn check_host(host: &str) -> Result<(), String> {
    let name = host.strip_prefix("*.").unwrap_or(host);
    let wrong = |_| format!("{host:?}: expected a host name or IP address, without a port");
    ServerName::try_from(name).map(drop).map_err(wrong)
}
