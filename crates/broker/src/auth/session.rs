//! Per-connection authentication state.

use super::{Authorizer, Principal};
use ottla_host::Peer;
use parking_lot::Mutex;
use ring::hmac;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The peer of a connection and its cached logins.
#[derive(Debug)]
pub struct Session {
    pub(super) peer: Peer,
    pub(super) host: IpAddr,
    certificate_principal: OnceLock<Arc<Principal>>,
    /// The HMAC of the last verified `authorization` header, and its principal.
    pub(super) header: Mutex<Option<(hmac::Tag, Arc<Principal>)>>,
    is_authenticated: AtomicBool,
}

impl Session {
    pub fn new(peer: Peer, host: IpAddr) -> Self {
        let (certificate_principal, header) = (OnceLock::new(), Mutex::default());
        Self { peer, host, certificate_principal, header, is_authenticated: AtomicBool::new(false) }
    }

    pub(crate) fn host(&self) -> IpAddr {
        self.host
    }

    /// The principal that the peer's certificate identifies.
    pub fn principal(&self, authorizer: &Authorizer) -> Arc<Principal> {
        Arc::clone(self.certificate_principal.get_or_init(|| {
            let principal = authorizer.authenticate_certificate(&self.peer, self.host);
            if !principal.is_anonymous() {
                self.is_authenticated.store(true, Relaxed);
            }
            principal
        }))
    }

    /// Whether the connection is protected from eavesdropping.
    pub fn is_secure(&self) -> bool {
        self.peer != Peer::Open
    }

    pub(super) fn mark_authenticated(&self) {
        self.is_authenticated.store(true, Relaxed);
    }

    /// Unauthenticated connections are evicted first.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Relaxed)
    }
}
