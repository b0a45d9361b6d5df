//! What a client says of itself with every call.

use crate::ClientError;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use ottla_proto::CLIENT_ID_HEADER;
use std::fmt;
use std::sync::Arc;
use tonic::metadata::AsciiMetadataValue;
use tonic::service::Interceptor;
use tonic::{Request, Status};

/// A password or token login, for [`Client::connect_as`](crate::Client::connect_as).
#[derive(Clone)]
pub struct Login(Kind);

#[derive(Clone)]
enum Kind {
    Password { user: String, password: String },
    Token(TokenSource),
}

type TokenSource = Arc<dyn Fn() -> String + Send + Sync>;

impl Login {
    /// Creates a login from a username and password. The username must not be empty or contain `:`.
    pub fn new(user: impl Into<String>, password: impl Into<String>) -> Self {
        Self(Kind::Password { user: user.into(), password: password.into() })
    }

    /// Creates a login that authenticates with tokens from an identity provider.
    ///
    /// Because tokens expire, `source` is called before every request. It must return the current
    /// token without blocking.
    pub fn token(source: impl Fn() -> String + Send + Sync + 'static) -> Self {
        Self(Kind::Token(Arc::new(source)))
    }

    /// Returns the current value of the HTTP `Authorization` header, for example to read a node's
    /// metrics. It contains the password or token, so send it only over TLS.
    #[must_use]
    pub fn authorization(&self) -> String {
        match &self.0 {
            Kind::Password { user, password } => {
                format!("Basic {}", STANDARD.encode(format!("{user}:{password}")))
            }
            Kind::Token(source) => format!("Bearer {}", source().trim()),
        }
    }

    fn headers(&self) -> Result<Headers, ClientError> {
        let Kind::Password { user, .. } = &self.0 else {
            return Ok(Headers::Changing(self.clone()));
        };
        if user.is_empty() || user.contains(':') {
            let what = format!("{user:?} is not a valid user name: it is empty or contains `:`");
            return Err(ClientError::InvalidArgument(what));
        }
        let header = secret(self.authorization());
        Ok(Headers::Same(header.ok_or_else(|| {
            ClientError::InvalidArgument("the password is too long for a header".to_owned())
        })?))
    }
}

fn secret(text: String) -> Option<AsciiMetadataValue> {
    let mut header = AsciiMetadataValue::try_from(text).ok()?;
    header.set_sensitive(true);
    Some(header)
}

impl fmt::Debug for Login {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            Kind::Password { user, .. } => {
                f.debug_struct("Login").field("user", user).finish_non_exhaustive()
            }
            Kind::Token(_) => f.write_str("Login(token)"),
        }
    }
}

/// What a login adds to calls.
#[derive(Clone)]
enum Headers {
    Same(AsciiMetadataValue),
    Changing(Login),
}

/// Adds the client id, and the login if there is one.
#[derive(Clone)]
pub(crate) struct Identity {
    client_id: AsciiMetadataValue,
    login: Option<Headers>,
}

impl Identity {
    pub(crate) fn new(
        client_id: AsciiMetadataValue,
        login: Option<&Login>,
    ) -> Result<Self, ClientError> {
        Ok(Self { client_id, login: login.map(Login::headers).transpose()? })
    }
}

impl fmt::Debug for Identity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Identity").field("client_id", &self.client_id).finish_non_exhaustive()
    }
}

impl Interceptor for Identity {
    fn call(&mut self, mut request: Request<()>) -> Result<Request<()>, Status> {
        let headers = request.metadata_mut();
        headers.insert(CLIENT_ID_HEADER, self.client_id.clone());
        let login = match &self.login {
            None => return Ok(request),
            Some(Headers::Same(header)) => header.clone(),
            Some(Headers::Changing(login)) => secret(login.authorization())
                .ok_or_else(|| Status::unauthenticated("the token is not a valid header value"))?,
        };
        headers.insert("authorization", login);
        Ok(request)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::sync::atomic::Ordering::Relaxed;

    #[test]
    fn a_password_is_sent_and_never_shown() {
        let login = Login::new("alice", "secret");
        let identity =
            Identity::new("ottla".parse().expect("ASCII"), Some(&login)).expect("a login");
        assert!(!format!("{login:?}").contains("secret"));
        let sent = identity.clone().call(Request::new(())).expect("passes");
        let header = sent.metadata().get("authorization").expect("sent");
        assert_eq!(header, "Basic YWxpY2U6c2VjcmV0");
        assert!(
            Identity::new("ottla".parse().expect("ASCII"), Some(&Login::new("a:b", ""))).is_err()
        );
    }
    #[test]
    fn every_call_has_the_latest_token() {
        let count = std::sync::atomic::AtomicU32::new(0);
        let next = move || format!("token-{}\n", count.fetch_add(1, Relaxed));
        let login = Login::token(next);
        assert_eq!(format!("{login:?}"), "Login(token)");
        let mut identity =
            Identity::new("ottla".parse().expect("ASCII"), Some(&login)).expect("a login");
        for header in ["Bearer token-0", "Bearer token-1"] {
            let sent = identity.call(Request::new(())).expect("passes");
            let found = sent.metadata().get("authorization").expect("sent");
            assert!(found == header && found.is_sensitive());
        }
    }
}
