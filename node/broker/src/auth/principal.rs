//! The identity of a caller.

use ottla_access::{ANONYMOUS, Access, User};
use ottla_metadata::records::ClientQuotas;
use ottla_proto::internal::v1::ShareUser;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};
use std::collections::HashMap;
use std::sync::{Arc, LazyLock, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Commits to a group that are less than this apart count as one series.
const COMMIT_SERIES_GAP: Duration = Duration::from_secs(60);

/// The series are forgotten at this number.
const MAX_COMMIT_SERIES: usize = 100;

/// A user, a node or an anonymous client, as logged in on one connection.
#[derive(Debug)]
pub struct Principal {
    name: String,
    /// The quota key. `None` if anonymous.
    quota_name: Option<Arc<str>>,
    host: String,
    proof: Proof,
    /// The time of the last offset commit to each group of which it is not a member.
    last_commits: Mutex<HashMap<String, Instant>>,
}

/// How the principal authenticated.
#[derive(Debug)]
pub(super) enum Proof {
    /// As a node, by its connection.
    Node,
    /// By its connection, which is closed when the certificate is no longer valid.
    Connection,
    /// By password. Holds the user's entry at login time.
    Password(Arc<User>),
    /// By a token. `key` is dropped when the provider withdraws the signing key.
    Token { expires_at: Instant, key: Option<Weak<()>> },
}

/// A principal that one node has authenticated and passes on to another.
#[derive(Serialize, Deserialize)]
pub(super) struct Forwarded {
    name: String,
    host: String,
    proof: ForwardedProof,
}

#[derive(Serialize, Deserialize)]
enum ForwardedProof {
    Node,
    Connection,
    Password,
    Token(Duration),
}

static UNAUTHENTICATED: LazyLock<Arc<Principal>> =
    LazyLock::new(|| Arc::new(Principal::new(ANONYMOUS, "", Proof::Connection)));

impl Principal {
    /// Replaces the IP address of a stored caller that was a node, and so has no ACLs.
    pub(crate) const NODE_HOST: &str = "node";

    pub(super) fn new(name: &str, host: impl ToString, proof: Proof) -> Self {
        let quota_name =
            (name != ANONYMOUS).then(|| format!("{}{name}", ClientQuotas::USER).into());
        let (name, host) = (name.to_owned(), host.to_string());
        Self { name, quota_name, host, proof, last_commits: Mutex::default() }
    }

    /// The principal of all requests while access control is off.
    pub fn anonymous() -> Arc<Self> {
        Arc::clone(&UNAUTHENTICATED)
    }

    /// A user on whose behalf this node works after the user's request has ended.
    pub(crate) fn delegated(name: &str, host: &str) -> Self {
        Self::new(name, host, if host == Self::NODE_HOST { Proof::Node } else { Proof::Connection })
    }

    /// Like [`Self::delegated`], for a user with a password. Returns `None` if it was deleted.
    pub(crate) fn delegated_login(stored: &ShareUser, access: &Access) -> Option<Self> {
        let user = access.user(&stored.name).filter(|user| user.created_at == stored.created_at)?;
        Some(Self::new(&stored.name, &stored.host, Proof::Password(Arc::clone(user))))
    }

    /// The user's entry, if it logged in with a password.
    pub(crate) fn password_user(&self) -> Option<&User> {
        if let Proof::Password(user) = &self.proof { Some(user) } else { None }
    }

    pub(super) fn forwarded(&self) -> Forwarded {
        let proof = match self.proof {
            Proof::Node => ForwardedProof::Node,
            Proof::Connection => ForwardedProof::Connection,
            Proof::Password(_) => ForwardedProof::Password,
            Proof::Token { .. } => ForwardedProof::Token(self.expires_in().unwrap_or_default()),
        };
        Forwarded { name: self.name.clone(), host: self.host.clone(), proof }
    }

    /// Returns `None` if the login has already ended.
    pub(super) fn of_forwarded(forwarded: Forwarded, access: &Access) -> Option<Self> {
        let Forwarded { name, host, proof } = forwarded;
        let proof = match proof {
            ForwardedProof::Node => Proof::Node,
            ForwardedProof::Connection => Proof::Connection,
            ForwardedProof::Password => Proof::Password(Arc::clone(access.user(&name)?)),
            ForwardedProof::Token(left) => {
                Proof::Token { expires_at: Instant::now().checked_add(left)?, key: None }
            }
        };
        Some(Self::new(&name, host, proof))
    }

    /// The remaining lifetime of a token login.
    pub fn expires_in(&self) -> Option<Duration> {
        let Proof::Token { expires_at, .. } = self.proof else { return None };
        Some(expires_at.saturating_duration_since(Instant::now()))
    }

    pub fn name(&self) -> &str {
        &self.name
    }

    pub(crate) fn quota_name(&self) -> Option<Arc<str>> {
        self.quota_name.clone()
    }

    pub(crate) fn host(&self) -> &str {
        &self.host
    }

    pub(crate) fn is_node(&self) -> bool {
        matches!(self.proof, Proof::Node)
    }

    pub fn is_anonymous(&self) -> bool {
        self.name == ANONYMOUS
    }

    /// Whether it authenticated with a password or a token.
    pub fn has_logged_in(&self) -> bool {
        !matches!(self.proof, Proof::Node | Proof::Connection)
    }

    /// Whether the credentials used to log in are still valid.
    pub(super) fn is_valid(&self, access: &Access) -> bool {
        match &self.proof {
            Proof::Node | Proof::Connection => true,
            Proof::Token { expires_at, key } => {
                Instant::now() < *expires_at
                    && key.as_ref().is_none_or(|key| key.strong_count() > 0)
            }
            Proof::Password(login) => access.user(&self.name).is_some_and(|user| {
                Arc::ptr_eq(user, login) || user.credentials == login.credentials
            }),
        }
    }

    /// Makes the next commit to a group start a series again.
    pub(crate) fn end_commit_series(&self, group: &str) {
        self.last_commits.lock().remove(group);
    }

    /// Records a commit to a group without membership, and returns whether it starts a series.
    pub(crate) fn starts_commit_series(&self, group: &str) -> bool {
        let mut commits = self.last_commits.lock();
        if commits.len() >= MAX_COMMIT_SERIES && !commits.contains_key(group) {
            commits.clear();
        }
        let last = commits.insert(group.to_owned(), Instant::now());
        last.is_none_or(|at| at.elapsed() >= COMMIT_SERIES_GAP)
    }
}
