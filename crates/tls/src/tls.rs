//! The certificates in use, which are reloaded when their files change.

use crate::errors::TlsError;
use crate::files::{Texts, TlsOptions};
use crate::settings::Settings;
#[cfg(feature = "server")]
use crate::{Expiry, Subject, files::Parts, inspect};
use ottla_host::LogLimiter;
use parking_lot::Mutex;
#[cfg(feature = "server")]
use rustls::pki_types::{CertificateDer, UnixTime};
use std::fmt;
use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::time::Instant;

/// How long changed files may go unnoticed.
pub const RELOAD_INTERVAL: Duration = Duration::from_secs(10);

/// The certificate that a process presents, and the CAs that it trusts.
///
/// Changed files replace those in use, unless they cannot be parsed or have a defect that those
/// in use do not have. A defect that both have must not block a renewal.
pub struct Tls {
    options: TlsOptions,
    state: Mutex<State>,
    /// The number of failed handshakes with this end.
    pub(crate) failed: AtomicU64,
    pub(crate) failures: LogLimiter,
}

struct State {
    loaded: Arc<Loaded>,
    checked_at: Instant,
    problems: Vec<String>,
}

/// One version of the files.
struct Loaded {
    generation: u64,
    texts: Texts,
    settings: Arc<Settings>,
    #[cfg(feature = "server")]
    parts: Parts,
}

impl fmt::Debug for Tls {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Tls").field("options", &self.options).finish_non_exhaustive()
    }
}

impl Tls {
    /// Reads the files. Defects are only logged: corrected files are picked up without a restart.
    ///
    /// # Errors
    /// A file cannot be read or parsed.
    pub async fn open(options: impl Into<TlsOptions>) -> Result<Arc<Self>, TlsError> {
        let options = options.into();
        let loaded = Arc::new(Loaded::new(&options, read(&options).await?, 0)?);
        let defects = loaded.defects(&options);
        let state = Mutex::new(State { loaded, checked_at: Instant::now(), problems: Vec::new() });
        let tls = Self { options, state, failed: AtomicU64::new(0), failures: Default::default() };
        tls.report(defects.iter().map(TlsError::to_string).collect());
        Ok(Arc::new(tls))
    }

    /// Returns every reason for which the files cannot work. Blocks.
    #[must_use]
    pub fn check(options: &TlsOptions) -> Vec<TlsError> {
        let loaded = options.read().and_then(|texts| Loaded::new(options, texts, 0));
        loaded.map_or_else(|error| vec![error], |loaded| loaded.defects(options))
    }

    /// The defects of the files in use, and why changed files were rejected.
    #[must_use]
    pub fn problems(&self) -> Vec<String> {
        self.state.lock().problems.clone()
    }

    /// Increases whenever changed files are accepted.
    #[must_use]
    pub fn generation(&self) -> u64 {
        self.loaded().generation
    }

    /// The number of failed handshakes with this end.
    #[must_use]
    pub fn failed_handshakes(&self) -> u64 {
        self.failed.load(Relaxed)
    }

    fn loaded(&self) -> Arc<Loaded> {
        Arc::clone(&self.state.lock().loaded)
    }

    pub(crate) async fn settings(&self) -> Arc<Settings> {
        let is_due = self.state.lock().checked_at.elapsed() > RELOAD_INTERVAL;
        if is_due {
            self.reload().await;
        }
        Arc::clone(&self.loaded().settings)
    }

    /// Reads the files again.
    pub async fn reload(&self) {
        // First, so that connections that start in the meantime do not read too.
        self.state.lock().checked_at = Instant::now();
        // On its own, so that no other file can keep a revocation from taking effect.
        if let Some(path) = self.options.crl.clone() {
            let old = self.loaded();
            let current = ottla_host::blocking(move || old.texts.with_current(&path)).await;
            // An error recurs below.
            if let Ok(Ok(texts)) = current {
                drop(self.replace(texts, false));
            }
        }
        let texts = read(&self.options).await;
        let rejected = texts.and_then(|texts| self.replace(texts, true)).err();
        let rejected = rejected.map(|why| format!("the previous certificates stay in use: {why}"));
        let defects = self.loaded().defects(&self.options);
        self.report(defects.iter().map(TlsError::to_string).chain(rejected).collect());
    }

    fn replace(&self, texts: Texts, rejects_defects: bool) -> Result<(), TlsError> {
        let old = self.loaded();
        if texts == old.texts {
            return Ok(());
        }
        let new = Loaded::new(&self.options, texts, old.generation + 1)?;
        let known = old.defects(&self.options);
        if let Some(defect) =
            new.defects(&self.options).iter().find(|one| rejects_defects && !known.contains(one))
        {
            return Err(defect.clone());
        }
        #[cfg(feature = "server")]
        inspect::check_subject(&self.options, &old.parts, &new.parts)?;
        tracing::info!("certificates were reloaded");
        self.state.lock().loaded = Arc::new(new);
        Ok(())
    }

    /// Logs each problem once.
    fn report(&self, problems: Vec<String>) {
        let mut state = self.state.lock();
        for problem in problems.iter().filter(|problem| !state.problems.contains(problem)) {
            tracing::error!("{problem}");
        }
        state.problems = problems;
    }
}

#[cfg(feature = "server")]
impl Tls {
    /// When the certificates in use expire.
    #[must_use]
    pub fn expiry(&self) -> Expiry {
        inspect::expiry(&self.loaded().parts)
    }

    /// The subject of this end's certificate.
    #[must_use]
    pub fn subject(&self) -> Subject {
        inspect::subject(&self.loaded().parts)
    }

    /// Whether the nodes' CA issued a peer's chain for a server, and not through a CA for clients.
    #[must_use]
    pub fn trusts_as_server(&self, chain: &[Box<[u8]>]) -> bool {
        let loaded = self.loaded();
        let chain = inspect::without_client_cas(&der(chain), &loaded.parts);
        inspect::verify_server(&chain, &loaded.settings.roots, UnixTime::now()).is_ok()
    }

    /// Whether a handshake with a client's chain would succeed now.
    #[must_use]
    pub fn trusts_as_client(&self, chain: &[Box<[u8]>]) -> bool {
        inspect::verify_client(&der(chain), &self.loaded().settings, UnixTime::now()).is_ok()
    }

    /// Whether a peer's chain is revoked, even if it has also expired.
    #[must_use]
    pub fn is_revoked(&self, chain: &[Box<[u8]>]) -> bool {
        inspect::is_revoked(&der(chain), &self.loaded().settings)
    }
}

#[cfg(feature = "server")]
fn der(chain: &[Box<[u8]>]) -> Vec<CertificateDer<'_>> {
    chain.iter().map(|certificate| CertificateDer::from(&**certificate)).collect()
}

async fn read(options: &TlsOptions) -> Result<Texts, TlsError> {
    let options = options.clone();
    let texts = ottla_host::blocking(move || options.read()).await;
    texts.unwrap_or_else(|error| Err(TlsError::new(Path::new("TLS"), error)))
}

impl Loaded {
    fn new(options: &TlsOptions, texts: Texts, generation: u64) -> Result<Self, TlsError> {
        let parts = options.parse(&texts)?;
        Ok(Self {
            generation,
            texts,
            settings: Arc::new(Settings::new(options, &parts)?),
            #[cfg(feature = "server")]
            parts,
        })
    }

    #[cfg(feature = "server")]
    fn defects(&self, options: &TlsOptions) -> Vec<TlsError> {
        inspect::defects(options, &self.parts, &self.settings, ottla_host::wall_clock_ms() / 1000)
    }

    /// Only a server's certificate is inspected.
    #[cfg(not(feature = "server"))]
    fn defects(&self, _: &TlsOptions) -> Vec<TlsError> {
        Vec::new()
    }
}
