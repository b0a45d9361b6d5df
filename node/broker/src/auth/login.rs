//! Password and token authentication.
//!
//! Every gRPC and HTTP request carries an `authorization` header. The result is cached per
//! connection, because hashing a password takes milliseconds.

use super::principal::{Forwarded, Proof};
use super::{AuthMethod, Authorizer, Principal, Session};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_access::Access;
use ottla_access::scram::{Credential, Exchange, First, Mechanism, decoy};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The authorization scheme by which a node passes on a caller. Earlier releases reject it.
const FORWARDED: &str = "Ottla-Forwarded";

/// A token login expires after a month, even if the token is valid for longer.
const MAX_LOGIN_MS: u64 = 30 * 24 * 3600 * 1000;

/// Size of the server's SCRAM nonce.
const NONCE_BYTES: usize = 18;

impl Authorizer {
    /// Authenticates a request by its header, or else by its connection.
    pub async fn identify(
        &self,
        session: &Session,
        authorization: Option<&[u8]>,
    ) -> Result<Arc<Principal>, ApiError> {
        let Some(header) = authorization else {
            let principal = session.principal(self);
            return self.admit(session, &principal).map(|()| principal);
        };
        match self.authenticate_header(session, header).await {
            Err(_) if !self.is_enforced() => Ok(session.principal(self)),
            result => result.and_then(|it| self.check_not_replaying(&it).map(|()| it)),
        }
    }

    /// Rejects an anonymous client on a listener that requires authentication, and every client while
    /// the node replays the metadata.
    pub fn admit(&self, session: &Session, principal: &Principal) -> Result<(), ApiError> {
        self.check_not_replaying(principal)?;
        if !principal.is_anonymous() || session.allows(AuthMethod::Anonymous) {
            return Ok(());
        }
        let action = format!("anonymous access to listener `{}`", session.listener().name);
        let error = failed(format!("{action} is not allowed by its option `authentication`"));
        self.fail_if_enforced(principal, &action, None, error)
    }

    /// The `authorization` header with which this node makes a call for a principal.
    pub fn forwarding_header(principal: &Principal) -> String {
        let json = serde_json::to_vec(&principal.forwarded()).unwrap_or_default();
        format!("{FORWARDED} {}", STANDARD.encode(json))
    }

    async fn authenticate_header(
        &self,
        session: &Session,
        header: &[u8],
    ) -> Result<Arc<Principal>, ApiError> {
        let digest = self.passwords.digest(header);
        let cached = || {
            let (known, principal) = session.header.lock().clone()?;
            (known == digest && principal.is_valid(&self.image().access)).then_some(principal)
        };
        if let Some(principal) = cached() {
            return Ok(principal);
        }
        let _exclusive = session.login.lock().await;
        if let Some(principal) = cached() {
            return Ok(principal);
        }
        let credentials = credentials(header).map_err(|error| self.reject(session, None, error))?;
        let principal = Arc::new(match credentials {
            Credentials::Password(name, password) => {
                self.authenticate_password(&name, &password, session).await?
            }
            Credentials::Token(token) => self.authenticate_token(token, session).await?,
            Credentials::Forwarded(json) => return self.accept_forwarded(&json, session),
        });
        *session.header.lock() = Some((digest, Arc::clone(&principal)));
        Ok(principal)
    }

    fn accept_forwarded(&self, json: &[u8], session: &Session) -> Result<Arc<Principal>, ApiError> {
        let forwarded = serde_json::from_slice::<Forwarded>(json).ok();
        let forwarded = forwarded.filter(|_| session.principal(self).is_node());
        let principal = forwarded.and_then(|it| Principal::of_forwarded(it, &self.image().access));
        principal.map(Arc::new).ok_or_else(|| self.reject(session, None, invalid_credentials()))
    }

    /// Verifies a user name and password.
    pub async fn authenticate_password(
        &self,
        name: &str,
        password: &[u8],
        session: &Session,
    ) -> Result<Principal, ApiError> {
        self.check_method(session, AuthMethod::Plain, "a password")?;
        let user = self.image().access.user(name).cloned();
        let (mechanism, credential) = match user.as_ref().and_then(|user| user.password()) {
            Some((mechanism, credential)) => (mechanism, credential.clone()),
            None => (Mechanism::Sha256, decoy_of(&self.image().access, Mechanism::Sha256, name)),
        };
        let is_correct = self.passwords.verify(mechanism, credential, password).await;
        let Some(user) = user.filter(|_| is_correct) else {
            return Err(self.reject_password(session, name));
        };
        session.mark_authenticated();
        Ok(Principal::new(name, session.host(), Proof::Password(user)))
    }

    /// Whether an identity provider is configured.
    pub fn accepts_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    /// Verifies a token of the identity provider.
    pub async fn authenticate_token(
        &self,
        token: &str,
        session: &Session,
    ) -> Result<Principal, ApiError> {
        let reject = |error| self.reject(session, None, error);
        let unconfigured = || reject(failed("tokens are not accepted: `oauth_jwks` is not set"));
        let tokens = self.tokens.as_ref().ok_or_else(unconfigured)?;
        self.check_method(session, AuthMethod::Oauth, "a token")?;
        let (holder, key) = tokens.check(token).await.map_err(reject)?;
        session.mark_authenticated();
        let expires_at = Instant::now() + Duration::from_millis(holder.lasts_ms.min(MAX_LOGIN_MS));
        Ok(Principal::new(
            &holder.user,
            session.host(),
            Proof::Token { expires_at, key: Some(key) },
        ))
    }

    /// Starts a SCRAM exchange.
    pub fn scram(&self, mechanism: Mechanism, message: &[u8]) -> Result<Login, ApiError> {
        let first = First::read(message).map_err(|_| invalid_credentials())?;
        let (access, name) = (&self.image().access, first.user.clone());
        let credential = access.user(&name).and_then(|user| user.credentials.get(&mechanism));
        let credential = credential.cloned().unwrap_or_else(|| decoy_of(access, mechanism, &name));
        let nonce = STANDARD.encode(rand::random::<[u8; NONCE_BYTES]>());
        Ok(Login { name, exchange: Exchange::begin(mechanism, first, credential, &nonce) })
    }

    /// Completes a SCRAM exchange. Returns the server's final message and the principal.
    pub fn finish_scram(
        &self,
        Login { name, exchange }: Login,
        message: &[u8],
        session: &Session,
    ) -> Result<(String, Principal), ApiError> {
        // The user may have been deleted or given a new password during the exchange.
        let user = self.image().access.user(&name).cloned();
        let user = user.filter(|user| user.credentials.values().any(|one| exchange.uses(one)));
        let Some((proof, user)) = exchange.finish(message).ok().zip(user) else {
            return Err(self.reject_password(session, &name));
        };
        session.mark_authenticated();
        Ok((proof, Principal::new(&name, session.host(), Proof::Password(user))))
    }

    /// Whether the user was deleted, the password changed, or the token is no longer valid.
    pub fn has_expired(&self, principal: &Principal) -> bool {
        principal.has_logged_in() && !principal.is_valid(&self.image().access)
    }

    fn check_method(
        &self,
        session: &Session,
        method: AuthMethod,
        what: &str,
    ) -> Result<(), ApiError> {
        if session.allows(method) {
            return Ok(());
        }
        let listener = session.listener();
        let message = match listener.allows(method, true) {
            true => format!("{what} is accepted only over TLS"),
            false => format!("listener `{}` does not accept {what}", listener.name),
        };
        Err(self.reject(session, None, failed(message)))
    }

    fn reject_password(&self, session: &Session, name: &str) -> ApiError {
        // People type passwords into the name field, so only an existing user is recorded.
        let user = self.image().access.user(name).map(|_| name);
        let error = self.check_joined().err().unwrap_or_else(|| {
            let mut error = invalid_credentials();
            if self.image().access.decoy_key().is_none() {
                error.message.push_str(": the cluster has no users yet");
            }
            error
        });
        self.reject(session, user, error)
    }

    /// Records a failed login.
    fn reject(&self, session: &Session, user: Option<&str>, error: ApiError) -> ApiError {
        self.record_failed_login(user, &session.host().to_string(), &error.message);
        error
    }
}

/// The credential that stands in for that of an unknown user.
fn decoy_of(access: &Access, mechanism: Mechanism, name: &str) -> Credential {
    // Before the first user exists there is no key, and no name to hide.
    decoy(access.decoy_key().map_or(&[][..], |key| key), mechanism, name)
}

fn failed(message: impl Into<String>) -> ApiError {
    ApiError::new(ErrorReason::AuthenticationFailed, message)
}

/// The same error for every cause, so that it does not reveal which users exist.
#[must_use]
pub fn invalid_credentials() -> ApiError {
    failed("invalid username or password")
}

/// A SCRAM login in progress.
pub struct Login {
    name: String,
    pub exchange: Exchange,
}

/// A parsed `authorization` header.
#[derive(Debug, PartialEq, Eq)]
enum Credentials<'a> {
    /// A name and a password (RFC 7617).
    Password(String, Vec<u8>),
    /// RFC 6750.
    Token(&'a str),
    Forwarded(Vec<u8>),
}

fn credentials(header: &[u8]) -> Result<Credentials<'_>, ApiError> {
    let unknown = || {
        let message = "expected the header `authorization: Basic` with user and password, or \
                       `authorization: Bearer` with a token";
        failed(message)
    };
    let text = std::str::from_utf8(header).ok();
    let (scheme, rest) = text.and_then(|text| text.split_once(' ')).ok_or_else(unknown)?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Ok(Credentials::Token(rest.trim()));
    }
    let decoded = STANDARD.decode(rest.trim()).ok();
    if scheme == FORWARDED {
        return decoded.map(Credentials::Forwarded).ok_or_else(unknown);
    }
    let decoded = decoded.filter(|_| scheme.eq_ignore_ascii_case("basic")).ok_or_else(unknown)?;
    let colon = decoded.iter().position(|byte| *byte == b':').ok_or_else(unknown)?;
    let name = String::from_utf8(decoded[..colon].to_vec()).map_err(|_| unknown())?;
    Ok(Credentials::Password(name, decoded[colon + 1..].to_vec()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_basic_and_bearer_headers() {
        let of = |text: &'static str| credentials(text.as_bytes()).ok();
        let password = |name: &str, password: &str| {
            Some(Credentials::Password(name.to_owned(), password.into()))
        };
        assert_eq!(of("Basic YWxpY2U6c2VjcmV0"), password("alice", "secret"));
        assert_eq!(
            of("basic YWxpY2U6YTpi"),
            password("alice", "a:b"),
            "colons belong to passwords"
        );
        assert_eq!(of("Bearer a.b.c"), Some(Credentials::Token("a.b.c")));
        for wrong in ["", "Basic", "Basic !", "Basic YWxpY2U=", "Digest YWxpY2U6c2VjcmV0"] {
            assert_eq!(of(wrong), None, "{wrong}");
        }
    }
}
