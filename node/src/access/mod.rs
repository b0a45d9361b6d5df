//! Access control: who makes a request, and whether it may.
//!
//! Every port says who a request comes from ([`Principal`]): by the certificate of its
//! connection, or by a login. The services ask before they do anything ([`Caller::may`]), and
//! so one function decides for all protocols (`ottla_access`). What nothing allows is refused.
//!
//! - **Nodes** are known by their certificates. They may do everything, and alone may call the
//!   services between nodes. So an operator on a node's host can always create a user.
//! - **A login is over** when its user is deleted or has another password, or its token ends.
//!   Calls that wait check again afterwards, and streams end ([`Caller::revoked`]).
//! - **`observe`** refuses nothing and logs what would be refused: the way to turn access
//!   control on for a cluster that has clients.
//!
//! Not its job: the ACLs themselves (`ottla_metadata`), and TLS (`ottla_tls`).

mod caller;
mod fetch;
mod layer;
mod login;
mod needs;
mod principal;
mod provider;
mod refusals;
mod session;
mod tokens;

pub(crate) use caller::Caller;
pub(crate) use layer::IdentifyLayer;
pub(crate) use login::Login;
pub(crate) use needs::Administrative;
pub(crate) use principal::Principal;
pub(crate) use session::Session;

use crate::audit::Audit;
use crate::config::{AccessMode, NodeConfig};
use ottla_access::scram::Credential;
use ottla_access::{Access, Ask, Operation, Resource};
use ottla_metadata::Metadata;
use ottla_metadata::image::Image;
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use ottla_tls::Tls;
use provider::Provider;
use refusals::Refusals;
use regex::Regex;
use ring::hmac;
use std::sync::Arc;
use tokens::Tokens;
use tokio::sync::Semaphore;

/// Passwords that are checked at the same time. Each takes some milliseconds of a processor;
/// others wait, so that guessing does not slow down the rest.
const PASSWORDS_AT_ONCE: usize = 1;

/// Passwords that wait for that. Further ones are refused.
const MAX_WAITING_PASSWORDS: usize = 256;

/// What is noted of a login that is refused, without its name: people type passwords there.
const LOGIN: &str = "a login";

/// Access control of this node.
pub(crate) struct Control {
    mode: AccessMode,
    metadata: Metadata,
    tls: Option<Arc<Tls>>,
    /// Names in the certificates of nodes, besides that in this node's own.
    node_names: Vec<String>,
    /// What of a certificate's subject is the name.
    user_pattern: Option<Regex>,
    passwords: Semaphore,
    password_queue: Semaphore,
    /// Headers with passwords are known by their hash under this key.
    header_key: hmac::Key,
    tokens: Option<Arc<Tokens>>,
    refusals: Refusals,
    audit: Audit,
}

/// Checks what the configuration says of logins. Blocks.
pub(crate) fn check(config: &NodeConfig) -> anyhow::Result<()> {
    // An address may answer later.
    let file = Provider::of(config).filter(|provider| matches!(provider, Provider::File(_)));
    file.map_or(Ok(()), |file| file.keys().map(drop))
}

impl Control {
    pub(crate) fn new(
        config: &NodeConfig,
        metadata: Metadata,
        tls: Option<Arc<Tls>>,
        audit: Audit,
    ) -> anyhow::Result<Arc<Self>> {
        let user_pattern = config.tls_user_pattern.as_deref().map(Regex::new).transpose()?;
        Ok(Arc::new(Self {
            mode: config.access_control,
            metadata,
            tls,
            node_names: config.tls_node_names.clone(),
            user_pattern,
            passwords: Semaphore::new(PASSWORDS_AT_ONCE),
            password_queue: Semaphore::new(MAX_WAITING_PASSWORDS),
            header_key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
            tokens: Tokens::new(config),
            refusals: Refusals::default(),
            audit,
        }))
    }

    pub(crate) fn is_off(&self) -> bool {
        self.mode == AccessMode::Off
    }

    /// Whether requests are refused, not only observed.
    pub(crate) fn is_on(&self) -> bool {
        self.mode == AccessMode::On
    }

    /// Requests that were refused, or would have been.
    pub(crate) fn refused(&self) -> u64 {
        self.refusals.count()
    }

    fn image(&self) -> Arc<Image> {
        self.metadata.image()
    }

    /// Whether an ACL allows this, and the login still holds.
    fn allows(&self, who: &Principal, operation: Operation, resource: Resource<'_>) -> bool {
        if self.is_off() || who.is_node() {
            return true;
        }
        let image = self.image();
        let ask = Ask { user: who.name(), host: who.host(), operation, resource };
        who.holds(&image.access) && image.access.allows(&ask)
    }

    /// Refuses what no ACL allows.
    pub(crate) fn check(
        &self,
        who: &Principal,
        operation: Operation,
        on: Resource<'_>,
    ) -> Result<(), ApiError> {
        if self.allows(who, operation, on) { Ok(()) } else { self.refuse(who, operation, on) }
    }

    /// Fails if the login has ended since the call began.
    fn check_login(&self, who: &Principal) -> Result<(), ApiError> {
        if !self.is_on() || !self.is_over(who) {
            return Ok(());
        }
        // Tokens expire routinely, so that is not audited.
        if who.lasts().is_some() {
            return Err(ApiError::token_expired());
        }
        self.refused_login(who);
        Err(wrong_login())
    }

    fn refuse(
        &self,
        who: &Principal,
        operation: Operation,
        on: Resource<'_>,
    ) -> Result<(), ApiError> {
        self.check_login(who)?;
        let (what, name) = (format!("{operation} {on}"), who.name());
        let message = match who.is_anonymous() {
            true => format!("without a login nobody may {what}"),
            false => format!("user `{name}` may not {what}"),
        };
        let error = ApiError::new(ErrorReason::AccessDenied, message)
            .with("user", name)
            .with("operation", operation)
            .with("resource", on.kind);
        self.unless_observed(who, &what, error)
    }

    /// Notes a refusal. While access control only observes, the request passes.
    fn unless_observed(
        &self,
        who: &Principal,
        what: &str,
        error: ApiError,
    ) -> Result<(), ApiError> {
        self.note(who, what, self.is_on());
        if self.is_on() { Err(error) } else { Ok(()) }
    }

    /// Notes a login that was refused.
    pub(crate) fn refused_login(&self, who: &Principal) {
        self.note(who, LOGIN, true);
    }

    fn note(&self, who: &Principal, what: &str, is_refused: bool) {
        let Some(what) = self.refusals.news(who, what, is_refused) else { return };
        let (user, host) = (who.name(), who.host());
        let (told, outcome) =
            if is_refused { ("refused", "refused") } else { ("would be refused", "observed") };
        tracing::warn!(target: "ottla_audit", ?user, host, "{told}: {what}");
        self.audit.note(user, host, what, outcome);
    }
}

/// The credential with which a login is compared; a decoy for a user that is not there.
fn credential_or_decoy(
    access: &Access,
    name: &str,
    find: impl FnOnce(&ottla_access::User) -> Option<Credential>,
) -> Credential {
    let found = access.user(name).and_then(|user| find(user));
    // Before the first user there is no key, and nobody to hide.
    let key = access.decoy_key().map_or(&[][..], |key| key);
    found.unwrap_or_else(|| ottla_access::scram::decoy(key, name))
}

/// The same text whatever was wrong: nobody learns which users there are.
pub(crate) fn wrong_login() -> ApiError {
    ApiError::new(ErrorReason::AuthenticationFailed, "the user or the password is wrong")
}
