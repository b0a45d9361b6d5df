//! The identity of a caller.

use super::Authorizer;
use ottla_access::{ANONYMOUS, Access, User};
use ottla_host::Peer;
use ottla_metadata::records::ClientQuotas;
use ottla_tls::Subject;
use std::net::IpAddr;
use std::sync::{Arc, LazyLock};
use std::time::Duration;
use tokio::time::Instant;

/// A user, a node or an anonymous client.
#[derive(Debug)]
pub struct Principal {
    name: String,
    /// The quota key. `None` if anonymous.
    quota_name: Option<Arc<str>>,
    host: String,
    is_node: bool,
    method: AuthMethod,
}

/// How the principal authenticated.
#[derive(Debug)]
enum AuthMethod {
    /// By its connection. Never expires.
    Connection,
    /// By password. Holds the user's entry at login time.
    Password(Arc<User>),
    /// By a token that expires at this time.
    Token(Instant),
}

static UNAUTHENTICATED: LazyLock<Arc<Principal>> = LazyLock::new(|| {
    Arc::new(Principal::new(ANONYMOUS.to_owned(), String::new(), false, AuthMethod::Connection))
});

impl Principal {
    fn new(name: String, host: String, is_node: bool, method: AuthMethod) -> Self {
        let quota_name = format!("{}{name}", ClientQuotas::USER);
        let quota_name = (name != ANONYMOUS).then(|| quota_name.into());
        Self { name, quota_name, host, is_node, method }
    }

    /// The principal of all requests while access control is off.
    pub fn anonymous() -> Arc<Self> {
        Arc::clone(&UNAUTHENTICATED)
    }

    pub(super) fn with_password(name: String, host: IpAddr, user: Arc<User>) -> Self {
        Self::new(name, host.to_string(), false, AuthMethod::Password(user))
    }

    pub(super) fn with_token(name: String, host: IpAddr, expires_at: Instant) -> Self {
        Self::new(name, host.to_string(), false, AuthMethod::Token(expires_at))
    }

    /// The remaining lifetime of a token login.
    pub fn expires_in(&self) -> Option<Duration> {
        let AuthMethod::Token(expires_at) = self.method else { return None };
        Some(expires_at.saturating_duration_since(Instant::now()))
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn quota_name(&self) -> Option<Arc<str>> {
        self.quota_name.clone()
    }

    pub(super) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn is_node(&self) -> bool {
        self.is_node
    }

    pub fn is_anonymous(&self) -> bool {
        self.name == ANONYMOUS
    }

    /// Whether the credentials used to log in are still valid.
    pub(super) fn is_valid(&self, access: &Access) -> bool {
        let login = match &self.method {
            AuthMethod::Connection => return true,
            AuthMethod::Token(expires_at) => return Instant::now() < *expires_at,
            AuthMethod::Password(login) => login,
        };
        let current = access.user(&self.name);
        current
            .is_some_and(|user| Arc::ptr_eq(user, login) || user.credentials == login.credentials)
    }
}

impl Authorizer {
    /// Identifies a peer by its certificate alone.
    pub(crate) fn authenticate_certificate(&self, peer: &Peer, host: IpAddr) -> Arc<Principal> {
        let subject = match peer {
            Peer::Secure { certificate: Some(certificate) } => Subject::of(certificate),
            _ => Subject::default(),
        };
        let common_name = subject.common_name.as_deref();
        let own = self.options.tls.as_ref().and_then(|tls| tls.subject().common_name);
        let is_node = common_name.is_some_and(|name| {
            own.as_deref() == Some(name) || self.options.node_names.iter().any(|node| node == name)
        });
        let name = match &self.options.user_pattern {
            None => common_name,
            Some(pattern) => {
                let found = pattern.captures(&subject.text);
                found.and_then(|found| found.get(1)).map(|name| name.as_str())
            }
        };
        let name = name.filter(|name| !name.is_empty()).unwrap_or(ANONYMOUS).to_owned();
        Arc::new(Principal::new(name, host.to_string(), is_node, AuthMethod::Connection))
    }

    /// Whether the user was deleted, the password changed or the token expired.
    pub fn has_expired(&self, principal: &Principal) -> bool {
        !matches!(principal.method, AuthMethod::Connection)
            && !principal.is_valid(&self.image().access)
    }
}
