//! Per-connection authentication state.

use super::certificate::default_name;
use super::principal::Proof;
use super::{AuthMethod, Authorizer, ListenerPolicy, NodeAuth, Principal};
use crate::clients::ClientSlot;
use ottla_access::{ANONYMOUS, check_user_name};
use ottla_host::Peer;
use ottla_tls::{Subject, Tls, is_valid_for};
use parking_lot::Mutex;
use std::net::IpAddr;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// The name of a node that has none in a certificate.
const NODE: &str = "ottla-node";

/// The peer of a connection and its cached logins.
#[derive(Debug)]
pub struct Session {
    peer: Peer,
    host: IpAddr,
    listener: Arc<ListenerPolicy>,
    /// Of the peer's certificate.
    subject: Option<Subject>,
    /// The generation of the TLS files against which that certificate was last verified.
    verified_with: AtomicU64,
    certificate_principal: OnceLock<Arc<Principal>>,
    /// The digest of the last verified `authorization` header, and its principal.
    pub(super) header: Mutex<Option<(Vec<u8>, Arc<Principal>)>>,
    /// Held while a header is verified, so that concurrent requests share the result.
    pub(super) login: tokio::sync::Mutex<()>,
    is_authenticated: AtomicBool,
    pub client: ClientSlot,
}

impl Session {
    pub fn new(peer: Peer, host: IpAddr, listener: Arc<ListenerPolicy>) -> Self {
        Self {
            subject: chain(&peer).first().map(|certificate| Subject::of(certificate)),
            peer,
            // A socket that listens on `::` reports IPv4 peers as `::ffff:a.b.c.d`.
            host: host.to_canonical(),
            listener,
            // The handshake may have used an earlier generation than the current one.
            verified_with: AtomicU64::new(0),
            certificate_principal: OnceLock::new(),
            header: Mutex::default(),
            login: tokio::sync::Mutex::default(),
            is_authenticated: AtomicBool::new(false),
            client: ClientSlot::new(host),
        }
    }

    pub(crate) fn host(&self) -> IpAddr {
        self.host
    }

    pub fn listener(&self) -> &ListenerPolicy {
        &self.listener
    }

    /// Whether the peer may authenticate in this way.
    pub fn allows(&self, method: AuthMethod) -> bool {
        self.listener.allows(method, self.peer != Peer::Open)
    }

    pub fn has_certificate(&self) -> bool {
        self.subject.is_some()
    }

    /// The principal that the connection itself identifies.
    pub fn principal(&self, authorizer: &Authorizer) -> Arc<Principal> {
        Arc::clone(self.certificate_principal.get_or_init(|| {
            let principal = self.identify(authorizer);
            if !principal.is_anonymous() {
                self.mark_authenticated();
            }
            Arc::new(principal)
        }))
    }

    fn identify(&self, authorizer: &Authorizer) -> Principal {
        let (rules, chain) = (&authorizer.options.certificates, chain(&self.peer));
        let is_node = |(subject, tls): (&Subject, &Tls)| {
            rules.is_node(subject, &tls.subject(), |host| is_valid_for(&chain[0], host))
                && tls.trusts_as_server(chain)
        };
        let is_node = match self.listener.nodes {
            NodeAuth::Never => false,
            NodeAuth::Network => true,
            NodeAuth::Certificate => {
                self.subject.as_ref().zip(self.listener.tls.as_deref()).is_some_and(is_node)
            }
        };
        let is_valid = |name: &String| check_user_name(name, false).is_ok();
        if is_node {
            let name = self.subject.as_ref().and_then(default_name).filter(is_valid);
            return Principal::new(name.as_deref().unwrap_or(NODE), self.host, Proof::Node);
        }
        let subject = self.subject.as_ref().filter(|_| self.allows(AuthMethod::Certificate));
        let name = subject.and_then(|subject| rules.user(subject)).filter(is_valid);
        Principal::new(name.as_deref().unwrap_or(ANONYMOUS), self.host, Proof::Connection)
    }

    /// Whether the peer's certificate has expired, was revoked or is no longer trusted. For a node
    /// only revocation counts: its connections outlive a renewal, and closing them causes a failover.
    pub(crate) fn has_lost_trust(&self, authorizer: &Authorizer) -> bool {
        let Some((subject, tls)) = self.subject.as_ref().zip(self.listener.tls.as_ref()) else {
            return false;
        };
        let generation = tls.generation();
        let has_changed = self.verified_with.swap(generation, Relaxed) != generation;
        if self.principal(authorizer).is_node() {
            return has_changed && tls.is_revoked(chain(&self.peer));
        }
        let has_expired = subject.expires_at < crate::now_ms() / 1000;
        (has_changed || has_expired) && !tls.trusts_as_client(chain(&self.peer))
    }

    /// The subject of the peer's certificate, for messages.
    pub(crate) fn describe_certificate(&self) -> String {
        let describe = |subject: &Subject| format!("certificate {:?}", subject.text);
        self.subject.as_ref().map_or_else(|| "no certificate".to_owned(), describe)
    }

    pub(super) fn mark_authenticated(&self) {
        self.is_authenticated.store(true, Relaxed);
    }

    /// Unauthenticated connections are evicted first.
    pub(crate) fn is_authenticated(&self) -> bool {
        self.is_authenticated.load(Relaxed)
    }
}

fn chain(peer: &Peer) -> &[Box<[u8]>] {
    match peer {
        Peer::Secure { chain } => chain,
        Peer::Open => &[],
    }
}
