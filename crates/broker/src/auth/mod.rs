//! Authentication and authorization, for all protocols.
//!
//! An adapter establishes the [`Principal`] of a request from the connection's certificate or from
//! a login. The [`Authorizer`] denies whatever no ACL allows.
//!
//! - **Nodes** are identified by their certificates and may do everything, so an operator on a
//!   node's host can always create a user.
//! - **A login ends** when its user is deleted, its password changes or its token expires.
//!   Requests that wait are authorized again afterwards, and streams end.
//! - **`observe`** mode logs denials without enforcing them, for clusters that have clients.

mod denials;
mod login;
mod permission;
mod principal;
mod session;
mod tokens;

pub use login::{Login, invalid_credentials};
pub use permission::Permission;
pub use principal::Principal;
pub use session::Session;
pub use tokens::TokenOptions;

use crate::audit::AuditLog;
use denials::Denials;
use ottla_access::{Ask, Operation, Resource, Rights};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::v1::ErrorReason;
use ottla_proto::{ApiError, reason_name};
use ottla_tls::Tls;
use regex::Regex;
use ring::hmac;
use serde::Deserialize;
use std::sync::Arc;
use tokens::Tokens;
use tokio::sync::Semaphore;

/// Concurrent password checks. Each takes milliseconds of CPU, so guessing must not get more.
const CONCURRENT_PASSWORDS: usize = 1;

/// Password checks that may wait. Further ones are rejected.
const MAX_WAITING_PASSWORDS: usize = 256;

/// Describes a failed login. It omits the user name, because people type passwords there.
const LOGIN: &str = "a login";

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
    pub tls: Option<Arc<Tls>>,
    /// Common names of nodes, in addition to the one in this node's certificate.
    pub node_names: Vec<String>,
    /// Extracts the user name from a certificate's subject.
    pub user_pattern: Option<Regex>,
    pub tokens: Option<TokenOptions>,
}

/// Authenticates callers and checks their permissions.
pub struct Authorizer {
    options: AuthOptions,
    pub(crate) metadata: Metadata,
    passwords: Semaphore,
    password_queue: Semaphore,
    /// Verified `authorization` headers are cached by their HMAC under this key.
    header_key: hmac::Key,
    tokens: Option<Arc<Tokens>>,
    denials: Denials,
    audit: AuditLog,
}

impl Authorizer {
    pub(crate) fn new(mut options: AuthOptions, metadata: Metadata, audit: AuditLog) -> Self {
        Self {
            metadata,
            passwords: Semaphore::new(CONCURRENT_PASSWORDS),
            password_queue: Semaphore::new(MAX_WAITING_PASSWORDS),
            header_key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            tokens: options.tokens.take().map(Tokens::new),
            options,
            denials: Denials::default(),
            audit,
        }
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
        if self.is_disabled() || principal.is_node() {
            return Ok(());
        }
        match *permission {
            Permission::OnClusterOr(operation, _)
                if self.allows(principal, operation, Resource::CLUSTER) =>
            {
                Ok(())
            }
            Permission::On(operation, on) | Permission::OnClusterOr(operation, on) => {
                if self.allows(principal, operation, on) {
                    Ok(())
                } else {
                    self.deny(principal, operation, on)
                }
            }
            Permission::OnAny(operation, kind) => {
                let access = &self.image().access;
                if principal.is_valid(access)
                    && access.allows_any(principal.name(), principal.host(), operation, kind)
                {
                    return Ok(());
                }
                self.deny(principal, operation, Resource { kind, name: "*" })
            }
            Permission::All(ref all) => {
                all.iter().try_for_each(|one| self.authorize(principal, one))
            }
            Permission::Node if self.is_enforced() => {
                self.authorize_node(principal, "an internal call")
            }
            Permission::Node | Permission::PerResource | Permission::Release => Ok(()),
        }
    }

    /// Checks that a call between nodes comes from a node.
    ///
    /// # Errors
    /// `ACCESS_DENIED`.
    pub fn authorize_node(&self, principal: &Principal, call: &str) -> Result<(), ApiError> {
        if principal.is_node() {
            return Ok(());
        }
        let message = "only nodes of this cluster may call this, by their certificates";
        let error =
            ApiError::new(ErrorReason::AccessDenied, message).with("user", principal.name());
        self.fail_if_enforced(principal, call, error)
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
        self.record_failed_login(principal);
        Err(invalid_credentials())
    }

    fn deny(
        &self,
        principal: &Principal,
        operation: Operation,
        on: Resource<'_>,
    ) -> Result<(), ApiError> {
        self.check_login(principal)?;
        let (action, name) = (format!("{operation} {on}"), principal.name());
        let message = match principal.is_anonymous() {
            true => format!("without a login nobody may {action}"),
            false => format!("user `{name}` may not {action}"),
        };
        let error = ApiError::new(ErrorReason::AccessDenied, message)
            .with("user", name)
            .with("operation", operation)
            .with("resource", on.kind);
        self.fail_if_enforced(principal, &action, error)
    }

    /// Records a denial. In `observe` mode the request passes.
    fn fail_if_enforced(
        &self,
        principal: &Principal,
        action: &str,
        error: ApiError,
    ) -> Result<(), ApiError> {
        self.record_denial(principal, action, self.is_enforced());
        if self.is_enforced() { Err(error) } else { Ok(()) }
    }

    pub fn record_failed_login(&self, principal: &Principal) {
        self.record_denial(principal, LOGIN, true);
    }

    fn record_denial(&self, principal: &Principal, action: &str, is_enforced: bool) {
        let Some(action) = self.denials.record(principal, action, is_enforced) else { return };
        let (user, host) = (principal.name(), principal.host());
        let (prefix, outcome) =
            if is_enforced { ("refused", "refused") } else { ("would be refused", "observed") };
        tracing::warn!(target: "ottla_audit", ?user, host, "{prefix}: {action}");
        self.audit.append(user, host, action, outcome);
    }

    /// Writes a change and its outcome to the audit log.
    pub(crate) fn audit(&self, principal: &Principal, change: &str, error: Option<&ApiError>) {
        let (user, host) = (principal.name(), principal.host());
        let outcome = error.map_or("done", |error| reason_name(error.reason));
        tracing::info!(target: "ottla_audit", ?user, host, outcome, "{change}");
        self.audit.append(user, host, change, outcome);
    }
}
