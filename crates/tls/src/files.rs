//! Certificates and keys as people save them: files of PEM.

use crate::TlsError;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, CertificateRevocationListDer, PrivateKeyDer};
use std::collections::BTreeMap;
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

/// Whether clients show a certificate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum ClientAuth {
    /// They are not asked.
    #[default]
    None,
    /// They may; one that does not hold is refused.
    Requested,
    /// Without one they are refused.
    Required,
}

/// The TLS configuration of a client or of a listener.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TlsOptions {
    /// The CAs of the nodes that this process connects to. They are trusted for clients too.
    pub ca: Option<PathBuf>,
    /// This end's certificate and key.
    pub own: Option<OwnFiles>,
    /// Whether clients present a certificate.
    pub client_auth: ClientAuth,
    /// CAs that are trusted only for clients.
    pub client_ca: Option<PathBuf>,
    /// Certificate revocation lists.
    pub crl: Option<PathBuf>,
    /// The hosts at which this end is reached. Empty for a client.
    pub hosts: Vec<String>,
    /// Whether peers recognize this end by its subject, which a reload must then keep.
    pub fixed_subject: bool,
}

impl From<TlsFiles> for TlsOptions {
    fn from(TlsFiles { ca, own }: TlsFiles) -> Self {
        Self { ca: Some(ca), own, ..Self::default() }
    }
}

/// The content of the files. No `Debug`: one of them is a secret.
#[derive(Clone, PartialEq, Eq)]
pub(crate) struct Texts(BTreeMap<PathBuf, String>);

impl Texts {
    /// A copy with one file read again. Blocks.
    pub(crate) fn with_current(&self, path: &Path) -> Result<Self, TlsError> {
        let mut texts = self.clone();
        texts.0.insert(path.to_owned(), read(path)?);
        Ok(texts)
    }

    pub(crate) fn of(&self, path: &Path) -> &str {
        self.0.get(path).map_or("", String::as_str)
    }
}

/// The parsed files.
pub(crate) struct Parts {
    pub(crate) ca: Vec<CertificateDer<'static>>,
    pub(crate) client_ca: Vec<CertificateDer<'static>>,
    pub(crate) crls: Vec<CertificateRevocationListDer<'static>>,
    pub(crate) own: Option<(Vec<CertificateDer<'static>>, PrivateKeyDer<'static>)>,
}

impl TlsOptions {
    /// Blocks.
    pub(crate) fn read(&self) -> Result<Texts, TlsError> {
        let own = self.own.iter().flat_map(|own| [&own.certificate, &own.key]);
        let paths = own.chain(&self.ca).chain(&self.client_ca).chain(&self.crl);
        paths.map(|path| Ok((path.clone(), read(path)?))).collect::<Result<_, _>>().map(Texts)
    }

    pub(crate) fn parse(&self, texts: &Texts) -> Result<Parts, TlsError> {
        let text = |path: &Path| texts.of(path);
        let own = self.own.as_ref().map(|OwnFiles { certificate, key: path }| {
            Ok((certificates(certificate, text(certificate))?, key(path, text(path))?))
        });
        let authorities = |path: &Option<PathBuf>| {
            path.as_ref().map_or(Ok(Vec::new()), |path| certificates(path, text(path)))
        };
        let crls = self.crl.as_ref().map(|path| {
            sections(path, text(path), "a revocation list, which begins with -----BEGIN X509 CRL")
        });
        Ok(Parts {
            own: own.transpose()?,
            ca: authorities(&self.ca)?,
            client_ca: authorities(&self.client_ca)?,
            crls: crls.transpose()?.unwrap_or_default(),
        })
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

pub(crate) fn certificates(
    path: &Path,
    text: &str,
) -> Result<Vec<CertificateDer<'static>>, TlsError> {
    sections(path, text, "a certificate, which begins with -----BEGIN CERTIFICATE")
}

fn sections<T: PemObject>(path: &Path, text: &str, expected: &str) -> Result<Vec<T>, TlsError> {
    let found: Result<Vec<_>, _> = T::pem_slice_iter(text.as_bytes()).collect();
    let found = found.map_err(|error| TlsError::new(path, error))?;
    if found.is_empty() {
        return Err(TlsError::new(path, format!("expected {expected}-----")));
    }
    Ok(found)
}

pub(crate) fn key(path: &Path, text: &str) -> Result<PrivateKeyDer<'static>, TlsError> {
    PrivateKeyDer::from_pem_slice(text.as_bytes()).map_err(|_| {
        let message = if text.contains("ENCRYPTED") {
            "the key is encrypted, which is not supported: `openssl pkey -in FILE` writes it \
             unencrypted"
        } else {
            "expected a private key, which begins with -----BEGIN PRIVATE KEY-----"
        };
        TlsError::new(path, message)
    })
}
