//! The certificates in use, which follow their files.

use crate::files::{Parts, Texts, TlsError, TlsFiles};
use crate::settings::{ClientAuth, Settings};
use crate::subject::Subject;
use parking_lot::Mutex;
use rustls::pki_types::CertificateDer;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;
use x509_parser::parse_x509_certificate;

/// How old what was read may be when a connection begins. Certificates hold for days at least,
/// and are replaced long before their end.
const READ_AGAIN_AFTER: Duration = Duration::from_secs(10);

/// What a process shows at connections and whom it trusts. Files that have changed are read at
/// the next connection; while they are wrong, what was read before stays in use.
pub struct Tls {
    files: TlsFiles,
    client_auth: ClientAuth,
    read: Mutex<Read>,
    /// Handshakes with this end that failed.
    pub(crate) failed: AtomicU64,
}

struct Read {
    at: Instant,
    texts: Texts,
    settings: Arc<Settings>,
    expiry: Expiry,
    /// Of the certificate that this end shows.
    subject: Subject,
    /// Why the files cannot be used now.
    wrong: Option<String>,
}

/// Ends of certificates, in seconds since 1970.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Expiry {
    /// Of the certificate that this end shows, or of one between it and the authority.
    pub own: Option<i64>,
    /// Of the authority that holds longest: while authorities change there are two.
    pub ca: i64,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("files", &self.files).finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files.
    ///
    /// # Errors
    /// Names the file that cannot be used, and what was expected.
    pub async fn open(files: TlsFiles, client_auth: ClientAuth) -> Result<Arc<Self>, TlsError> {
        let ca = files.ca.clone();
        let open = move || Self::open_now(files, client_auth).map(Arc::new);
        ottla_host::blocking(open).await.unwrap_or_else(|error| Err(TlsError::new(&ca, error)))
    }

    /// Blocks.
    fn open_now(files: TlsFiles, client_auth: ClientAuth) -> Result<Self, TlsError> {
        let (texts, at) = (files.read()?, Instant::now());
        let (settings, expiry, subject) = understand(&files, &texts, client_auth)?;
        let read = Read { at, texts, settings, expiry, subject, wrong: None };
        Ok(Self { files, client_auth, read: Mutex::new(read), failed: AtomicU64::new(0) })
    }

    /// Whether the files can be used. Blocks.
    ///
    /// # Errors
    /// Those of [`open`](Self::open).
    pub fn check(files: &TlsFiles, client_auth: ClientAuth) -> Result<(), TlsError> {
        understand(files, &files.read()?, client_auth).map(drop)
    }

    /// When the certificates end that are in use.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.read.lock().expiry
    }

    /// Who this end is, by its certificate.
    #[must_use]
    pub fn subject(&self) -> Subject {
        self.read.lock().subject.clone()
    }

    /// Handshakes with this end that failed.
    #[must_use]
    pub fn failed_handshakes(&self) -> u64 {
        self.failed.load(Relaxed)
    }

    pub(crate) async fn settings(&self) -> Arc<Settings> {
        let due = {
            let mut read = self.read.lock();
            let due = read.at.elapsed() >= READ_AGAIN_AFTER;
            if due {
                // Connections that begin meanwhile do not read too.
                read.at = Instant::now();
            }
            due
        };
        if due {
            self.read_again().await;
        }
        Arc::clone(&self.read.lock().settings)
    }

    pub(crate) async fn read_again(&self) {
        let files = self.files.clone();
        let read = ottla_host::blocking(move || files.read()).await;
        let texts = match read.unwrap_or_else(|error| Err(TlsError::new(&self.files.ca, error))) {
            Ok(texts) => texts,
            Err(error) => return self.stays(&error),
        };
        if texts == self.read.lock().texts {
            return;
        }
        match understand(&self.files, &texts, self.client_auth) {
            Ok((settings, expiry, subject)) => {
                tracing::info!("certificates were read again");
                let at = Instant::now();
                *self.read.lock() = Read { at, texts, settings, expiry, subject, wrong: None };
            }
            Err(error) => self.stays(&error),
        }
    }

    /// Says once why new files are not used.
    fn stays(&self, error: &TlsError) {
        let why = error.to_string();
        let mut read = self.read.lock();
        if read.wrong.as_ref() != Some(&why) {
            tracing::warn!("certificates that were read before stay in use: {why}");
            read.wrong = Some(why);
        }
    }
}

fn understand(
    files: &TlsFiles,
    texts: &Texts,
    client_auth: ClientAuth,
) -> Result<(Arc<Settings>, Expiry, Subject), TlsError> {
    let parts = files.parse(texts)?;
    let settings = Arc::new(Settings::new(files, &parts, client_auth)?);
    let own = parts.own.as_ref().and_then(|(chain, _)| chain.first());
    let subject = own.map(|certificate| Subject::of(certificate)).unwrap_or_default();
    Ok((settings, expiry(files, &parts)?, subject))
}

fn expiry(files: &TlsFiles, parts: &Parts) -> Result<Expiry, TlsError> {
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
