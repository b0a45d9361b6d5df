//! Logins by a token of an identity provider: a JWT (RFC 7519), signed with one of the keys that
//! the provider publishes (RFC 7517).

mod signatures;
#[cfg(test)]
mod tests;

use crate::check_user_name;
use jsonwebtoken::errors::ErrorKind;
use jsonwebtoken::jwk::{AlgorithmParameters, EllipticCurve, Jwk};
use jsonwebtoken::{Algorithm, AlgorithmFamily, DecodingKey, Validation, decode, decode_header};
use serde::Deserialize;
use serde_json::{Map, Value};
use thiserror::Error;

/// How far the provider's clock may be ahead, as in Kafka. A token ends when it says so.
const CLOCK_SKEW_S: f64 = 30.0;

/// The keys that a provider publishes, as far as tokens can be signed with them.
#[derive(Clone)]
pub struct Keys(Vec<Key>);

#[derive(Clone)]
struct Key {
    id: Option<String>,
    algorithms: Vec<Algorithm>,
    key: DecodingKey,
    fingerprint: KeyFingerprint,
    /// The issuer that may use it. Microsoft Entra states it, because its tenants share keys.
    issuer: Option<String>,
}

/// Identifies a key across versions of a key set.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct KeyFingerprint(AlgorithmParameters);

/// What a token must say.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Expected {
    /// For whom it was made.
    pub audience: String,
    /// Who made it, if that matters.
    pub issuer: Option<String>,
    /// Where it says who the user is.
    pub user_claim: String,
}

/// Whom a token stands for.
#[derive(Debug, PartialEq, Eq)]
pub struct Holder {
    pub user: String,
    /// Milliseconds until it ends.
    pub lasts_ms: u64,
    /// The key that signed it.
    pub key: KeyFingerprint,
}

/// Why a token is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refused {
    /// The provider may have a key by now that it did not have when its keys were read.
    #[error("no key of the identity provider matches the token")]
    UnknownKey,
    #[error("the token has expired")]
    Expired,
    #[error("the token was rejected: {0}")]
    Wrong(String),
}

impl Keys {
    /// Reads a JWK set. Keys of other kinds and for other uses are left out.
    ///
    /// # Errors
    /// What was expected.
    pub fn read(text: &str) -> Result<Self, String> {
        #[derive(Deserialize)]
        struct Set {
            keys: Vec<Value>,
        }
        let set: Set = serde_json::from_str(text)
            .map_err(|error| format!("expected a JWK set, {{\"keys\": […]}}: {error}"))?;
        let keys: Vec<Key> = set.keys.into_iter().filter_map(Key::read).collect();
        if keys.is_empty() {
            return Err("expected a public key for signatures: RSA, P-256, P-384 or Ed25519".into());
        }
        Ok(Self(keys))
    }

    /// The fingerprints of all keys.
    pub fn fingerprints(&self) -> impl Iterator<Item = &KeyFingerprint> {
        self.0.iter().map(|key| &key.fingerprint)
    }

    /// Finds out who has sent a token.
    ///
    /// # Errors
    /// It does not hold, or a key is missing.
    pub fn check(&self, token: &str, expected: &Expected, now_ms: u64) -> Result<Holder, Refused> {
        signatures::use_ring();
        let header = decode_header(token).map_err(wrong)?;
        if header.alg.family() == AlgorithmFamily::Hmac {
            return Err(unsupported_algorithm());
        }
        let fits = |key: &&Key| {
            key.algorithms.contains(&header.alg) && (header.kid.is_none() || header.kid == key.id)
        };
        let mut refused = Refused::UnknownKey;
        for key in self.0.iter().filter(fits) {
            // A configured issuer wins: Entra's version 1 tokens name another than their keys do.
            let issuer = expected.issuer.as_ref().or(key.issuer.as_ref());
            let rules = rules(header.alg, &expected.audience, issuer);
            match decode::<Map<String, Value>>(token, &key.key, &rules) {
                Ok(token) => return holder(&token.claims, key, expected, now_ms),
                // It does not say which key it is, so it may be one that is not known yet.
                Err(error)
                    if header.kid.is_none() && *error.kind() == ErrorKind::InvalidSignature => {}
                Err(error) => refused = wrong(error),
            }
        }
        Err(refused)
    }
}

impl Key {
    fn read(value: Value) -> Option<Self> {
        // SPIFFE trust bundles have a `use` of their own.
        if value.get("use").is_some_and(|usage| usage != "sig" && usage != "jwt-svid") {
            return None;
        }
        let issuer = value.get("issuer").and_then(Value::as_str).map(str::to_owned);
        let jwk: Jwk = serde_json::from_value(value).ok()?;
        // A secret that is published is none, so HMAC is not among them.
        let possible = match &jwk.algorithm {
            AlgorithmParameters::RSA(_) => AlgorithmFamily::Rsa.algorithms(),
            AlgorithmParameters::EllipticCurve(key) => match key.curve {
                EllipticCurve::P256 => &[Algorithm::ES256],
                EllipticCurve::P384 => &[Algorithm::ES384],
                _ => return None,
            },
            AlgorithmParameters::OctetKeyPair(key) if key.curve == EllipticCurve::Ed25519 => {
                &[Algorithm::EdDSA]
            }
            _ => return None,
        };
        let own = jwk.common.key_algorithm;
        let is_own = |one: &&Algorithm| own.is_none_or(|own| Algorithm::try_from(own) == Ok(**one));
        let algorithms = possible.iter().filter(is_own).copied().collect();
        let key = DecodingKey::from_jwk(&jwk).ok()?;
        let fingerprint = KeyFingerprint(jwk.algorithm);
        Some(Self { id: jwk.common.key_id, algorithms, key, fingerprint, issuer })
    }
}

fn rules(algorithm: Algorithm, audience: &str, issuer: Option<&String>) -> Validation {
    let mut rules = Validation::new(algorithm);
    // Its time is checked with the caller's clock.
    rules.validate_exp = false;
    rules.set_audience(&[audience]);
    rules.set_required_spec_claims(&["exp", "aud"]);
    if let Some(issuer) = issuer {
        rules.set_issuer(&[issuer]);
        rules.required_spec_claims.insert("iss".to_owned());
    }
    rules
}

/// Of a token whose signature is right.
fn holder(
    claims: &Map<String, Value>,
    key: &Key,
    expected: &Expected,
    now_ms: u64,
) -> Result<Holder, Refused> {
    let refuse = |why: String| Err(Refused::Wrong(why));
    let now = now_ms as f64 / 1000.0;
    let time = |claim: &str| claims.get(claim).map(|time| time.as_f64().ok_or(()));
    let ends = match time("exp") {
        Some(Ok(ends)) if ends > now => ends,
        Some(Ok(_)) => return Err(Refused::Expired),
        _ => return refuse("`exp` is not a timestamp".to_owned()),
    };
    match time("nbf") {
        None => {}
        Some(Ok(begins)) if begins <= now + CLOCK_SKEW_S => {}
        Some(Ok(_)) => return refuse("it is not valid yet".to_owned()),
        Some(Err(_)) => return refuse("`nbf` is not a timestamp".to_owned()),
    }
    let claim = &expected.user_claim;
    let Some(Value::String(user)) = claims.get(claim) else {
        return refuse(format!("the claim `{claim}`, which names the user, is missing"));
    };
    check_user_name(user, false).map_err(Refused::Wrong)?;
    let lasts_ms = ((ends - now) * 1000.0) as u64;
    Ok(Holder { user: user.clone(), lasts_ms, key: key.fingerprint.clone() })
}

fn unsupported_algorithm() -> Refused {
    let supported = "RS256, RS384, RS512, PS256, PS384, PS512, ES256, ES384 and EdDSA";
    Refused::Wrong(format!("its algorithm (`alg`) is not supported; supported are {supported}"))
}

fn wrong(error: jsonwebtoken::errors::Error) -> Refused {
    Refused::Wrong(match error.kind() {
        ErrorKind::InvalidSignature => "its signature is invalid".to_owned(),
        ErrorKind::InvalidAudience => "its audience (`aud`) does not match".to_owned(),
        ErrorKind::InvalidIssuer => "its issuer (`iss`) is not `oauth_issuer` or, without that option, the issuer of its key".to_owned(),
        ErrorKind::Json(error) if error.to_string().contains("unknown variant") => {
            return unsupported_algorithm();
        }
        ErrorKind::MissingRequiredClaim(claim) => format!("the claim `{claim}` is missing"),
        ErrorKind::InvalidClaimFormat(claim) => format!("the claim `{claim}` is malformed"),
        _ => "expected a signed token (JWT)".to_owned(),
    })
}
