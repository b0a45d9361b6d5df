//! SASL authentication (KIP-43, KIP-152, KIP-255).

use ottla_access::scram::Mechanism as Scram;
use ottla_broker::auth::{AuthMethod, Authorizer, Login, Principal, Session, invalid_credentials};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use std::sync::Arc;

const PLAIN: &str = "PLAIN";
const OAUTHBEARER: &str = "OAUTHBEARER";

/// The challenge for a rejected token. The login fails only after the client replies (RFC 7628).
const INVALID_TOKEN: &str = r#"{"status":"invalid_token"}"#;

/// Lists the mechanisms of a connection.
pub(super) fn mechanisms(authorizer: &Authorizer, session: &Session) -> Vec<String> {
    let scram = Scram::ALL.into_iter().rev().map(|scram| (AuthMethod::Scram, scram.name()));
    let token = authorizer.accepts_tokens().then_some((AuthMethod::Oauth, OAUTHBEARER));
    let all = scram.chain([(AuthMethod::Plain, PLAIN)]).chain(token);
    all.filter(|(method, _)| session.allows(*method)).map(|(_, name)| name.to_owned()).collect()
}

#[derive(Clone, Copy)]
enum Mechanism {
    Plain,
    Token,
    Scram(Scram),
}

/// A SASL exchange in progress.
#[derive(Default)]
pub(super) struct Sasl {
    chosen: Option<Mechanism>,
    scram_login: Option<Login>,
    /// The error for a rejected token, kept until the client replies to the challenge.
    token_error: Option<ApiError>,
    /// Whether messages have no Kafka headers, as after a version 0 handshake.
    is_raw: bool,
}

/// The response and, after the last message, the principal.
pub(super) type Step = (Vec<u8>, Option<Arc<Principal>>);

impl Sasl {
    /// Selects a mechanism. Returns false if it is not offered.
    pub(super) fn choose(&mut self, name: &str, version: i16, offered: &[String]) -> bool {
        let chosen = offered.iter().any(|one| one == name).then(|| match Scram::named(name) {
            Some(scram) => Mechanism::Scram(scram),
            None if name == PLAIN => Mechanism::Plain,
            None => Mechanism::Token,
        });
        *self = Self { chosen, is_raw: version == 0 && chosen.is_some(), ..Self::default() };
        chosen.is_some()
    }

    pub(super) fn is_raw(&self) -> bool {
        self.is_raw
    }

    /// Processes the client's next message.
    pub(super) async fn next(
        &mut self,
        authorizer: &Authorizer,
        session: &Session,
        message: &[u8],
    ) -> Result<Step, ApiError> {
        match (self.chosen, self.scram_login.take()) {
            (None, _) => {
                let message = "authentication must start with a SASL handshake";
                Err(ApiError::invalid(message))
            }
            (Some(Mechanism::Plain), _) => {
                let (name, password) = plain(message).ok_or_else(invalid_credentials)?;
                let principal = authorizer.authenticate_password(name, password, session).await?;
                self.is_raw = false;
                Ok((Vec::new(), Some(Arc::new(principal))))
            }
            (Some(Mechanism::Token), _) => {
                if let Some(token_error) = self.token_error.take() {
                    return Err(token_error);
                }
                let (authzid, token) = bearer(message).ok_or_else(invalid_credentials)?;
                let checked =
                    authorizer.authenticate_token(token, session).await.and_then(|principal| {
                        let is_itself = authzid.is_empty() || authzid == principal.name();
                        if is_itself { Ok(principal) } else { Err(invalid_credentials()) }
                    });
                match checked {
                    Err(error) if error.reason == ErrorReason::AuthenticationFailed => {
                        self.token_error = Some(error);
                        Ok((INVALID_TOKEN.into(), None))
                    }
                    checked => {
                        let principal = checked?;
                        self.is_raw = false;
                        Ok((Vec::new(), Some(Arc::new(principal))))
                    }
                }
            }
            (Some(Mechanism::Scram(mechanism)), None) => {
                let login = authorizer.scram(mechanism, message)?;
                let challenge = login.exchange.challenge().into();
                self.scram_login = Some(login);
                Ok((challenge, None))
            }
            (Some(Mechanism::Scram(_)), Some(login)) => {
                let (proof, principal) = authorizer.finish_scram(login, message, session)?;
                self.is_raw = false;
                Ok((proof.into(), Some(Arc::new(principal))))
            }
        }
    }
}

/// Parses the user name and password of RFC 4616. Impersonation is not supported.
fn plain(message: &[u8]) -> Option<(&str, &[u8])> {
    let mut parts = message.split(|byte| *byte == 0);
    let (identity, name, password) = (parts.next()?, parts.next()?, parts.next()?);
    let is_valid = parts.next().is_none() && (identity.is_empty() || identity == name);
    Some((std::str::from_utf8(name).ok().filter(|_| is_valid)?, password))
}

/// Parses the authorization id and the token from the first message of RFC 7628.
fn bearer(message: &[u8]) -> Option<(&str, &str)> {
    let message = std::str::from_utf8(message).ok()?;
    let (start, pairs) = message.strip_prefix("n,")?.split_once(",\u{1}")?;
    let authzid = if start.is_empty() { start } else { start.strip_prefix("a=")? };
    let mut pairs = pairs.strip_suffix("\u{1}\u{1}")?.split('\u{1}');
    let (scheme, token) = pairs.find_map(|pair| pair.strip_prefix("auth="))?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then_some((authzid, token.trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parses_oauthbearer_messages() {
        let of = |message: &'static str| bearer(message.as_bytes());
        assert_eq!(of("n,,\u{1}auth=Bearer a.b.c\u{1}\u{1}"), Some(("", "a.b.c")));
        let whole = "n,a=alice,\u{1}host=h\u{1}auth=bearer a.b.c\u{1}x=y\u{1}\u{1}";
        assert_eq!(of(whole), Some(("alice", "a.b.c")));
        for wrong in [
            "",
            "n,,",
            "\u{1}",
            "y,,\u{1}auth=Bearer a\u{1}\u{1}",
            "n,b=alice,\u{1}auth=Bearer a\u{1}\u{1}",
            "n,,\u{1}auth=Basic a\u{1}\u{1}",
            "n,,\u{1}auth=Bearer a\u{1}",
            "n,,\u{1}host=h\u{1}\u{1}",
        ] {
            assert_eq!(of(wrong), None, "{wrong:?}");
        }
    }

    #[test]
    fn plain_has_three_parts() {
        assert_eq!(plain(b"\0alice\0secret"), Some(("alice", &b"secret"[..])));
        assert_eq!(plain(b"alice\0alice\0secret"), Some(("alice", &b"secret"[..])));
        for wrong in [&b""[..], b"alice\0secret", b"root\0alice\0secret", b"\0a\0b\0c"] {
            assert_eq!(plain(wrong), None);
        }
    }
}
