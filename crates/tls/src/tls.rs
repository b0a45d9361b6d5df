//! The certificates in use, which follow their files.

use crate::files::{Texts, TlsError, TlsFiles};
use crate::settings::{ClientAuth, Settings};
#[cfg(feature = "server")]
use crate::{Expiry, Subject};
use parking_lot::Mutex;
use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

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
    #[cfg(feature = "server")]
    expiry: Expiry,
    /// Of the certificate that this end shows.
    #[cfg(feature = "server")]
    subject: Subject,
    /// Why the files cannot be used now.
    wrong: Option<String>,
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
        let read = Read::parse(&files, files.read()?, client_auth)?;
        Ok(Self { files, client_auth, read: Mutex::new(read), failed: AtomicU64::new(0) })
    }

    /// Whether the files can be used. Blocks.
    ///
    /// # Errors
    /// Those of [`open`](Self::open).
    pub fn check(files: &TlsFiles, client_auth: ClientAuth) -> Result<(), TlsError> {
        Read::parse(files, files.read()?, client_auth).map(drop)
    }

    /// When the certificates end that are in use.
    #[cfg(feature = "server")]
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        self.read.lock().expiry
    }

    /// Who this end is, by its certificate.
    #[cfg(feature = "server")]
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
        match Read::parse(&self.files, texts, self.client_auth) {
            Ok(read) => {
                tracing::info!("certificates were read again");
                *self.read.lock() = read;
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

impl Read {
    fn parse(files: &TlsFiles, texts: Texts, client_auth: ClientAuth) -> Result<Self, TlsError> {
        let parts = files.parse(&texts)?;
        Ok(Self {
            at: Instant::now(),
            texts,
            settings: Arc::new(Settings::new(files, &parts, client_auth)?),
            #[cfg(feature = "server")]
            expiry: crate::expiry::expiry(files, &parts)?,
            #[cfg(feature = "server")]
            subject: (parts.own.as_ref().and_then(|(chain, _)| chain.first()))
                .map(|certificate| Subject::of(certificate))
                .unwrap_or_default(),
            wrong: None,
        })
    }
}
