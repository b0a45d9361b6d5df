//! Password and token authentication.
//!
//! Every gRPC and HTTP request carries an `authorization` header. The result is cached per
//! connection, because hashing a password takes milliseconds.

use super::{Authorizer, LOGIN, MAX_WAITING_PASSWORDS, Principal, Session};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_access::scram::{Credential, Exchange, First, Mechanism, Refused, decoy};
use ottla_access::{Access, User};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use ring::hmac;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// Maximum size of an `authorization` header.
const MAX_HEADER_BYTES: usize = 8 * 1024;

/// The backoff for clients when the password queue is full.
const LOGIN_BACKOFF: Duration = Duration::from_secs(1);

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
        let by_connection = || session.principal(self);
        let Some(header) = authorization else { return Ok(by_connection()) };
        match self.authenticate_header(session, header).await {
            Err(error) => {
                let principal = by_connection();
                self.fail_if_enforced(&principal, LOGIN, error).map(|()| principal)
            }
            known => known,
        }
    }

    async fn authenticate_header(
        &self,
        session: &Session,
        header: &[u8],
    ) -> Result<Arc<Principal>, ApiError> {
        let tag = hmac::sign(&self.header_key, header);
        if let Some((known, principal)) = &*session.header.lock()
            && known.as_ref() == tag.as_ref()
            && principal.is_valid(&self.image().access)
        {
            return Ok(Arc::clone(principal));
        }
        let principal = Arc::new(match credentials(header)? {
            Credentials::Password(name, password) => {
                self.authenticate_password(&name, &password, session).await?
            }
            Credentials::Token(token) => self.authenticate_token(token, session).await?,
        });
        *session.header.lock() = Some((tag, Arc::clone(&principal)));
        Ok(principal)
    }

    /// Verifies a user name and password. Requires TLS.
    pub async fn authenticate_password(
        &self,
        name: &str,
        password: &[u8],
        session: &Session,
    ) -> Result<Principal, ApiError> {
        if !session.is_secure() {
            let message = "a password is taken only over TLS";
            return Err(ApiError::new(ErrorReason::AuthenticationFailed, message));
        }
        let access = &self.image().access;
        let mut mechanism = Mechanism::Sha256;
        let credential = credential_or_decoy(access, name, |user| {
            let (found, credential) = user.credentials.first_key_value()?;
            mechanism = *found;
            Some(credential.clone())
        });
        let _queue_permit = self.password_queue.try_acquire().map_err(|_| {
            let message = format!("{MAX_WAITING_PASSWORDS} logins wait already");
            ApiError::new(ErrorReason::Overloaded, message).with_retry_after(LOGIN_BACKOFF)
        })?;
        let _permit = self.passwords.acquire().await.map_err(|_| invalid_credentials())?;
        let password = password.to_vec();
        let check = move || credential.is_password(mechanism, &password);
        let is_valid = ottla_host::blocking(check).await.unwrap_or(false);
        let user = access.user(name).filter(|_| is_valid).ok_or_else(invalid_credentials)?;
        session.mark_authenticated();
        Ok(Principal::with_password(name.to_owned(), session.host, Arc::clone(user)))
    }

    /// Whether an identity provider is configured.
    pub fn accepts_tokens(&self) -> bool {
        self.tokens.is_some()
    }

    /// Verifies a token of the identity provider. Requires TLS.
    pub async fn authenticate_token(
        &self,
        token: &str,
        session: &Session,
    ) -> Result<Principal, ApiError> {
        let reject = |message| Err(ApiError::new(ErrorReason::AuthenticationFailed, message));
        let Some(tokens) = &self.tokens else {
            return reject("tokens are not taken here: `oauth_jwks` is not set");
        };
        if !session.is_secure() {
            return reject("a token is taken only over TLS");
        }
        let holder = tokens.check(token).await?;
        session.mark_authenticated();
        let expires_at = Instant::now() + Duration::from_millis(holder.lasts_ms.min(MAX_LOGIN_MS));
        Ok(Principal::with_token(holder.user, session.host, expires_at))
    }

    /// Starts a SCRAM exchange.
    pub fn scram(&self, mechanism: Mechanism, message: &[u8]) -> Result<Login, Refused> {
        let first = First::read(message)?;
        let access = &self.image().access;
        let name = first.user.clone();
        let credential =
            credential_or_decoy(access, &name, |user| user.credentials.get(&mechanism).cloned());
        let nonce = STANDARD.encode(rand::random::<[u8; NONCE_BYTES]>());
        Ok(Login { name, exchange: Exchange::begin(mechanism, first, credential, &nonce) })
    }

    /// Completes a SCRAM exchange. Returns the server's final message and the principal.
    pub fn finish_scram(
        &self,
        login: Login,
        message: &[u8],
        session: &Session,
    ) -> Result<(String, Principal), Refused> {
        let Login { name, exchange } = login;
        let proof = exchange.finish(message)?;
        let image = self.image();
        // The user may have been deleted during the exchange.
        let user = image.access.user(&name).ok_or(Refused::Wrong)?;
        session.mark_authenticated();
        Ok((proof, Principal::with_password(name, session.host, Arc::clone(user))))
    }
}

/// The credential to compare with. An unknown user gets a decoy.
fn credential_or_decoy(
    access: &Access,
    name: &str,
    find: impl FnOnce(&User) -> Option<Credential>,
) -> Credential {
    // Before the first user exists there is no key, and no name to hide.
    let key = access.decoy_key().map_or(&[][..], |key| key);
    access.user(name).and_then(|user| find(user)).unwrap_or_else(|| decoy(key, name))
}

/// The same error for every cause, so that it does not reveal which users exist.
#[must_use]
pub fn invalid_credentials() -> ApiError {
    ApiError::new(ErrorReason::AuthenticationFailed, "the user or the password is wrong")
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
}

fn credentials(header: &[u8]) -> Result<Credentials<'_>, ApiError> {
    let unknown = || {
        let message = "expected the header `authorization: Basic` with user and password, or \
                       `authorization: Bearer` with a token";
        ApiError::new(ErrorReason::AuthenticationFailed, message)
    };
    let text = std::str::from_utf8(header).ok().filter(|text| text.len() <= MAX_HEADER_BYTES);
    let (scheme, rest) = text.and_then(|text| text.split_once(' ')).ok_or_else(unknown)?;
    if scheme.eq_ignore_ascii_case("bearer") {
        return Ok(Credentials::Token(rest.trim()));
    }
    let decoded = STANDARD.decode(rest.trim()).ok();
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
