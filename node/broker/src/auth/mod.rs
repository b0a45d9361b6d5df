//! Authentication and authorization, for all protocols.
//!
//! An adapter establishes the [`Principal`] of a request from the connection's certificate or from
//! a login. The [`Authorizer`] denies whatever no ACL allows.
//!
//! - **Nodes** use the default listener and may do everything, so an operator on a node's host can
//!   always create a user.
//! - **A login ends** when its user is deleted, its password changes or its token expires.
//!   Requests that wait are authorized again afterwards, and streams end.
//! - **`observe`** mode logs denials without enforcing them, for clusters that have clients.

mod certificate;
mod denials;
mod listener;
mod login;
mod passwords;
mod permission;
mod principal;
mod session;
mod tokens;

pub use certificate::CertificateRules;
pub use listener::{AuthMethod, ListenerPolicy, NodeAuth};
pub use login::{Login, invalid_credentials};
pub use permission::Permission;
pub use principal::Principal;
pub use session::Session;
pub use tokens::TokenOptions;

use crate::audit::{AuditLog, EventKind};
use denials::{Denials, Unverified};
use ottla_access::{ANONYMOUS, Ask, Operation, Resource, ResourceKind, Rights};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use passwords::Passwords;
use serde::Deserialize;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use tokens::Tokens;

/// How a node treats requests that no ACL allows.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum AccessMode {
    #[default]
    Off,
    /// They are only logged.
    Observe,
    On,
}

pub struct AuthOptions {
    pub mode: AccessMode,
    pub certificates: CertificateRules,
    pub tokens: Option<TokenOptions>,
}

/// Authenticates callers and checks their permissions.
pub struct Authorizer {
    options: AuthOptions,
    pub(crate) metadata: Metadata,
    passwords: Passwords,
    tokens: Option<Arc<Tokens>>,
    denials: Denials,
    audit: AuditLog,
    /// Whether this node has caught up with the metadata since it started.
    has_joined: AtomicBool,
}

impl Authorizer {
    pub(crate) fn new(mut options: AuthOptions, metadata: Metadata, audit: AuditLog) -> Self {
        Self {
            metadata,
            passwords: Passwords::new(),
            tokens: options.tokens.take().map(Tokens::new),
            options,
            denials: Denials::default(),
            audit,
            has_joined: AtomicBool::new(false),
        }
    }

    /// An image with this process's registration is newer than the process.
    fn has_joined(&self) -> bool {
        if !self.has_joined.load(Relaxed) {
            let epoch = self.metadata.broker().borrow().epoch;
            self.has_joined
                .fetch_or(epoch.is_some_and(|it| it.0 <= self.image().offset.0), Relaxed);
        }
        self.has_joined.load(Relaxed)
    }

    /// Clients do not retry a denial, so a node that may lack users or ACLs must not issue one.
    fn check_joined(&self) -> Result<(), ApiError> {
        if !self.is_enforced() || self.has_joined() {
            return Ok(());
        }
        let message = "access cannot be verified: this node has not caught up with the metadata";
        Err(ApiError::new(ErrorReason::ControllerNotAvailable, message))
    }

    /// A node that replays the metadata log passes through users and ACLs that were deleted later.
    fn check_not_replaying(&self, principal: &Principal) -> Result<(), ApiError> {
        self.check_joined().or_else(|error| {
            // An empty image grants nothing, and an intact node without a quorum must stay observable.
            let is_safe = principal.is_node()
                || self.image().offset.0 == 0
                || self.metadata.quorum().is_intact_without_leader();
            if is_safe { Ok(()) } else { Err(error) }
        })
    }

    /// Keeps the identity provider's keys current.
    pub(crate) async fn follow_keys(&self) {
        if let Some(tokens) = &self.tokens {
            Arc::clone(tokens).follow().await;
        }
    }

    /// Whether a client that has not logged in may produce or join a group, with large requests.
    pub fn trusts_anonymous(&self, session: &Session, principal: &Principal) -> bool {
        let (access, user, host) = (&self.image().access, principal.name(), principal.host());
        let uses =
            [(Operation::Write, ResourceKind::Topic), (Operation::Read, ResourceKind::Group)];
        self.admit(session, principal).is_ok()
            && uses
                .into_iter()
                .any(|(operation, kind)| access.allows_any(user, host, operation, kind))
    }

    pub fn is_disabled(&self) -> bool {
        self.options.mode == AccessMode::Off
    }

    /// Whether requests are rejected rather than only logged.
    pub fn is_enforced(&self) -> bool {
        self.options.mode == AccessMode::On
    }

    /// The number of denials, including those that were only logged.
    pub fn denied(&self) -> u64 {
        self.denials.count()
    }

    fn image(&self) -> Arc<Image> {
        self.metadata.image()
    }

    /// Checks a permission, and records a denial.
    ///
    /// # Errors
    /// `ACCESS_DENIED`, or `AUTHENTICATION_FAILED` if the login has ended.
    pub fn authorize(
        &self,
        principal: &Principal,
        permission: &Permission<'_>,
    ) -> Result<(), ApiError> {
        self.authorize_request(principal, permission, None)
    }

    /// The same, and names the administrative request in the record of a denial.
    pub(crate) fn authorize_request(
        &self,
        principal: &Principal,
        permission: &Permission<'_>,
        request: Option<&str>,
    ) -> Result<(), ApiError> {
        if self.is_disabled() || principal.is_node() {
            return Ok(());
        }
        match permission {
            // One by one, so that `observe` mode logs every missing ACL.
            Permission::All(all) => {
                all.iter().try_for_each(|one| self.authorize_request(principal, one, request))
            }
            Permission::Node if self.is_enforced() => Err(only_for_nodes(principal)),
            _ => match self.missing(principal, permission) {
                Some((operation, on)) => self.deny(principal, operation, on, request),
                None => Ok(()),
            },
        }
    }

    /// The first operation that the ACLs do not allow, if any. Nothing is recorded.
    pub(crate) fn missing<'a>(
        &self,
        principal: &Principal,
        permission: &Permission<'a>,
    ) -> Option<(Operation, Resource<'a>)> {
        match *permission {
            Permission::OnClusterOr(operation, _)
                if self.allows(principal, operation, Resource::CLUSTER) =>
            {
                None
            }
            Permission::On(operation, on) | Permission::OnClusterOr(operation, on) => {
                (!self.allows(principal, operation, on)).then_some((operation, on))
            }
            Permission::Idempotence => {
                let (access, user, host) =
                    (&self.image().access, principal.name(), principal.host());
                let writes = principal.is_valid(access)
                    && access.allows_any(user, host, Operation::Write, ResourceKind::Topic);
                self.missing(principal, &Permission::cluster(Operation::IdempotentWrite))
                    .filter(|_| !writes)
            }
            Permission::All(ref all) => all.iter().find_map(|one| self.missing(principal, one)),
            Permission::Node | Permission::PerResource | Permission::Release => None,
        }
    }

    /// Checks that a call between nodes comes from a node.
    ///
    /// # Errors
    /// `ACCESS_DENIED`.
    pub fn authorize_node(
        &self,
        session: &Session,
        principal: &Principal,
        call: &str,
    ) -> Result<(), ApiError> {
        if principal.is_node() {
            return Ok(());
        }
        let action =
            format!("{call} with {}, which is not a node's", session.describe_certificate());
        self.fail_if_enforced(principal, &action, None, only_for_nodes(principal))
    }

    /// Whether an ACL allows the operation, and the login is still valid.
    pub(crate) fn allows(
        &self,
        principal: &Principal,
        operation: Operation,
        resource: Resource<'_>,
    ) -> bool {
        if principal.is_node() {
            return true;
        }
        let image = self.image();
        let ask = Ask { user: principal.name(), host: principal.host(), operation, resource };
        principal.is_valid(&image.access) && image.access.allows(&ask)
    }

    pub(crate) fn rights(&self, principal: &Principal, resource: Resource<'_>) -> Rights {
        if !self.is_enforced() || principal.is_node() {
            return Rights::ALL;
        }
        self.image().access.rights(principal.name(), principal.host(), resource)
    }

    pub(crate) fn check_login(&self, principal: &Principal) -> Result<(), ApiError> {
        if !self.is_enforced() || !self.has_expired(principal) {
            return Ok(());
        }
        // Tokens expire routinely, so that is not audited.
        if principal.expires_in().is_some() {
            return Err(ApiError::token_expired());
        }
        self.record_failed_login(Some(principal.name()), principal.host(), "it was revoked");
        Err(invalid_credentials())
    }

    fn deny(
        &self,
        principal: &Principal,
        operation: Operation,
        on: Resource<'_>,
        request: Option<&str>,
    ) -> Result<(), ApiError> {
        self.check_login(principal)?;
        self.check_joined()?;
        let (action, name) = (format!("{operation} {on}"), principal.name());
        let remedy = if operation == Operation::IdempotentWrite {
            ": grant Write on the topic, which implies it"
        } else {
            ""
        };
        let message = match principal.is_anonymous() {
            true => format!("anonymous clients may not {action}{remedy}"),
            false => format!("user `{name}` may not {action}{remedy}"),
        };
        let error = ApiError::new(ErrorReason::AccessDenied, message)
            .with("user", name)
            .with("operation", operation)
            .with("resource", on.kind);
        self.fail_if_enforced(principal, &action, request, error)
    }

    /// Records a denial. In `observe` mode the request passes.
    fn fail_if_enforced(
        &self,
        principal: &Principal,
        action: &str,
        request: Option<&str>,
        error: ApiError,
    ) -> Result<(), ApiError> {
        // In `observe` mode all clients may be anonymous, and every missing ACL must show.
        let is_limited = self.is_enforced() && principal.is_anonymous();
        let (user, host) = (principal.name(), principal.host());
        let unverified = is_limited.then_some(Unverified::Anonymous);
        // Different requests that lack the same permission are not repetitions.
        let key = [request.unwrap_or_default(), action].concat();
        if let Some(recorded) = self.denials.record(user, host, &key, unverified) {
            let (action, request) =
                if recorded == key { (action, request) } else { (recorded, None) };
            self.log_denial(user, host, action, request, self.is_enforced());
        }
        if self.is_enforced() { Err(error) } else { Ok(()) }
    }

    fn record_failed_login(&self, user: Option<&str>, host: &str, cause: &str) {
        let kind = user.map_or(Unverified::Anonymous, |_| Unverified::WrongPassword);
        let (user, action) = (user.unwrap_or(ANONYMOUS), format!("a login: {cause}"));
        if let Some(action) = self.denials.record(user, host, &action, Some(kind)) {
            self.log_denial(user, host, action, None, true);
        }
    }

    fn log_denial(
        &self,
        user: &str,
        host: &str,
        action: &str,
        request: Option<&str>,
        is_enforced: bool,
    ) {
        let (prefix, outcome) =
            if is_enforced { ("refused", "refused") } else { ("would be refused", "observed") };
        tracing::warn!(target: "ottla_audit", ?user, host, request, "{prefix}: {action}");
        self.audit.append(EventKind::Denial(request), user, host, action, outcome);
    }

    /// Writes a change and its outcome to the audit log.
    pub(crate) fn audit(&self, principal: &Principal, change: &str, outcome: &str) {
        let (user, host) = (principal.name(), principal.host());
        tracing::info!(target: "ottla_audit", ?user, host, outcome, "{change}");
        self.audit.append(EventKind::Change, user, host, change, outcome);
    }
}

fn only_for_nodes(principal: &Principal) -> ApiError {
    let message = "only nodes of this cluster may call this; a node's certificate has the same \
                   subject as this node's, or a name in `tls_node_names`";
    ApiError::new(ErrorReason::AccessDenied, message).with("user", principal.name())
}
