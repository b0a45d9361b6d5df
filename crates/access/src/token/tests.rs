use super::*;
use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
use ring::rand::SystemRandom;
use ring::signature::{
    ECDSA_P256_SHA256_FIXED_SIGNING, EcdsaKeyPair, Ed25519KeyPair, KeyPair as _,
};
use serde_json::json;

const NOW_MS: u64 = 1_000_000_000_000;
const NOW_S: u64 = NOW_MS / 1000;

/// A provider with two keys.
struct Provider {
    curve: EcdsaKeyPair,
    edwards: Ed25519KeyPair,
}

impl Provider {
    fn new() -> Self {
        let random = SystemRandom::new();
        let how = &ECDSA_P256_SHA256_FIXED_SIGNING;
        let curve = EcdsaKeyPair::generate_pkcs8(how, &random).expect("a key");
        let edwards = Ed25519KeyPair::generate_pkcs8(&random).expect("a key");
        Self {
            curve: EcdsaKeyPair::from_pkcs8(how, curve.as_ref(), &random).expect("a key"),
            edwards: Ed25519KeyPair::from_pkcs8(edwards.as_ref()).expect("a key"),
        }
    }

    fn published(&self) -> String {
        let point = self.curve.public_key().as_ref();
        let (x, y) = (BASE64.encode(&point[1..33]), BASE64.encode(&point[33..]));
        let other = BASE64.encode(self.edwards.public_key());
        let keys = json!([
            {"kty": "EC", "crv": "P-256", "kid": "curve", "use": "sig", "x": x, "y": y},
            {"kty": "OKP", "crv": "Ed25519", "kid": "edwards", "alg": "EdDSA", "x": other},
            {"kty": "oct", "kid": "shared", "k": BASE64.encode("secret")},
            {"kty": "quantum", "kid": "later"},
            {"kty": "RSA", "kid": "broken"},
        ]);
        json!({ "keys": keys }).to_string()
    }

    fn keys(&self) -> Keys {
        Keys::read(&self.published()).expect("two keys")
    }

    fn token(&self, header: &Value, claims: &Value) -> String {
        let part = |value: &Value| BASE64.encode(value.to_string());
        let said = format!("{}.{}", part(header), part(claims));
        let signature = match header["alg"].as_str() {
            Some("ES256") => {
                let signed = self.curve.sign(&SystemRandom::new(), said.as_bytes());
                signed.expect("signed").as_ref().to_vec()
            }
            Some("EdDSA") => self.edwards.sign(said.as_bytes()).as_ref().to_vec(),
            Some("HS256") => {
                let key = ring::hmac::Key::new(ring::hmac::HMAC_SHA256, b"secret");
                ring::hmac::sign(&key, said.as_bytes()).as_ref().to_vec()
            }
            _ => Vec::new(),
        };
        format!("{said}.{}", BASE64.encode(signature))
    }
}

fn expected() -> Expected {
    let issuer = Some("https://id.example".to_owned());
    Expected { audience: "ottla".to_owned(), issuer, user_claim: "sub".to_owned() }
}

fn claims() -> Value {
    json!({"sub": "alice", "aud": "ottla", "iss": "https://id.example", "exp": NOW_S + 60})
}

#[test]
fn a_token_stands_for_its_user_until_it_ends() {
    let provider = Provider::new();
    for header in [
        json!({"alg": "ES256", "kid": "curve"}),
        json!({"alg": "ES256"}),
        json!({"alg": "EdDSA", "kid": "edwards", "typ": "at+jwt"}),
    ] {
        let token = provider.token(&header, &claims());
        let holder = provider.keys().check(&token, &expected(), NOW_MS);
        let Holder { user, lasts_ms, .. } = holder.expect("accepted");
        assert_eq!((&*user, lasts_ms), ("alice", 60_000), "{header}");
    }
}

#[test]
fn what_a_token_says_is_checked() {
    let provider = Provider::new();
    let with = |name: &str, value: Value| {
        let mut claims = claims();
        claims[name] = value;
        let token = provider.token(&json!({"alg": "ES256", "kid": "curve"}), &claims);
        provider.keys().check(&token, &expected(), NOW_MS).map(|holder| holder.user)
    };
    let good = Ok("alice".to_owned());
    assert_eq!(with("aud", json!(["other", "ottla"])), good);
    assert_eq!(with("exp", json!(NOW_S as f64 + 0.5)), good);
    assert_eq!(with("nbf", json!(NOW_S + 20)), good, "the provider's clock is ahead");
    for subject in [
        "system:serviceaccount:shop:billing",
        "spiffe://example.org/ns/shop/sa/billing",
        "repo:octo/app:ref:refs/heads/main",
    ] {
        assert_eq!(with("sub", json!(subject)).as_deref(), Ok(subject));
    }
    for (name, value, why) in [
        ("aud", json!("other"), "aud"),
        ("aud", json!([]), "aud"),
        ("aud", json!(null), "aud"),
        ("iss", json!("https://elsewhere.example"), "iss"),
        ("iss", json!(null), "iss"),
        ("exp", json!(NOW_S), "expired"),
        ("exp", json!("tomorrow"), "exp"),
        ("exp", json!(null), "exp"),
        ("nbf", json!(NOW_S + 40), "not valid yet"),
        ("nbf", json!("yesterday"), "nbf"),
        ("sub", json!(7), "sub"),
        ("sub", json!(""), "user name"),
        ("sub", json!("ANONYMOUS"), "user name"),
    ] {
        let refused = with(name, value.clone()).expect_err("wrong").to_string();
        assert!(refused.contains(why), "{name} {value}: {refused}");
    }
}

#[test]
fn only_signatures_of_the_provider_count() {
    let (provider, stranger) = (Provider::new(), Provider::new());
    let check = |token: &str| provider.keys().check(token, &expected(), NOW_MS);
    let header = json!({"alg": "ES256", "kid": "curve"});
    let wrong = Refused::Wrong("its signature is invalid".to_owned());
    assert_eq!(check(&stranger.token(&header, &claims())), Err(wrong.clone()));
    let good = provider.token(&header, &claims());
    let (_, signature) = good.rsplit_once('.').expect("three parts");
    let mut other = claims();
    other["sub"] = json!("root");
    let forged = provider.token(&header, &other);
    let (said, _) = forged.rsplit_once('.').expect("three parts");
    assert_eq!(check(&format!("{said}.{signature}")), Err(wrong));
    for header in [
        json!({"alg": "none"}),
        json!({"alg": "none", "kid": "curve"}),
        json!({"alg": "HS256", "kid": "shared"}),
        json!({"alg": "HS256", "kid": "curve"}),
        json!({"alg": "ES256", "kid": "edwards"}),
        json!({"alg": "ES256", "kid": "later"}),
    ] {
        let refused = check(&provider.token(&header, &claims()));
        assert!(refused.is_err(), "{header}: {refused:?}");
    }
    for text in ["", ".", "..", "a.b.c", &good[..good.len() - 1], &format!("{good}.")] {
        assert!(check(text).is_err(), "{text}");
    }
    let later = provider.token(&json!({"alg": "ES256", "kid": "new"}), &claims());
    assert_eq!(check(&later), Err(Refused::UnknownKey), "worth another look at the keys");
    let unnamed = stranger.token(&json!({"alg": "ES256"}), &claims());
    assert_eq!(check(&unnamed), Err(Refused::UnknownKey), "perhaps a new one");
}

/// The example of RFC 7515, A.2: its signature is right, and nobody says for whom it was made.
#[test]
fn rsa_is_checked_as_others_sign() {
    let modulus = "ofgWCuLjybRlzo0tZWJjNiuSfb4p4fAkd_wWJcyQoTbji9k0l8W26mPddxHmfHQp-Vaw-4qPCJrcS2mJPM\
        EzP1Pt0Bm4d4QlL-yRT-SFd2lZS-pCgNMsD1W_YpRPEwOWvG6b32690r2jZ47soMZo9wGzjb_7OMg0LOL-bSf63kpaSH\
        SXndS5z5rexMdbBYUsLA9e-KXBdQOS-UTo7WTBEMa2R2CapHg665xsmtdVMTBQY4uDZlxvb3qCo5ZwKh9kG4LT6_I5Ih\
        lJH7aGhyxXFvUK-DWNmoudF8NAco9_h9iaGNj8q2ethFkMLs91kzk2PAcDTW9gb54h4FRWyuXpoQ";
    let token = "eyJhbGciOiJSUzI1NiJ9.eyJpc3MiOiJqb2UiLA0KICJleHAiOjEzMDA4MTkzODAsDQogImh0dHA6Ly9leG\
        FtcGxlLmNvbS9pc19yb290Ijp0cnVlfQ.cC4hiUPoj9Eetdgtv3hF80EGrhuB__dzERat0XF9g2VtQgr9PJbu3XOiZj5\
        RZmh7AAuHIm4Bh-0Qc_lF5YKt_O8W2Fp5jujGbds9uJdbF9CUAr7t1dnZcAcQjbKBYNX4BAynRFdiuB--f_nZLgrnbyT\
        yWzO75vRK5h6xBArLIARNPvkSjtQBMHlb1L07Qe7K0GarZRmB_eSN9383LcOLn6_dO--xi12jzDwusC-eOkHWEsqtFZE\
        Sc6BfI7noOPqvhJ1phCnvWh6IeYI2w9QOYEUipUTI8np6LbgGY9Fs98rqVt5AXLIhWkWywlVmtVrBp0igcN_IoypGlUP\
        QGe77Rw";
    let key = json!({"keys": [{"kty": "RSA", "n": modulus, "e": "AQAB"}]}).to_string();
    let keys = Keys::read(&key).expect("a key");
    let why = |token: &str| keys.check(token, &expected(), 0).expect_err("refused").to_string();
    assert!(why(token).ends_with("the claim `aud` is missing"), "{}", why(token));
    assert!(why(&token.replace("cC4h", "cC4i")).starts_with("no key"));
}

#[test]
fn a_set_without_a_usable_key_is_refused() {
    for text in ["", "{}", "[]", r#"{"keys": []}"#, r#"{"keys": [{"kty": "oct", "k": "AAAA"}]}"#] {
        assert!(Keys::read(text).is_err(), "{text}");
    }
}

#[test]
fn a_key_is_valid_only_for_its_own_issuer() {
    let provider = Provider::new();
    let mut set: Value = serde_json::from_str(&provider.published()).expect("JSON");
    set["keys"][0]["issuer"] = json!("https://id.example");
    set["keys"][0]["use"] = json!("jwt-svid");
    let (keys, any) = (Keys::read(&set.to_string()), Expected { issuer: None, ..expected() });
    let keys = keys.expect("keys");
    for (issuer, is_accepted) in [("https://id.example", true), ("https://other.example", false)] {
        let mut claims = claims();
        claims["iss"] = json!(issuer);
        let token = provider.token(&json!({"alg": "ES256", "kid": "curve"}), &claims);
        assert_eq!(keys.check(&token, &any, NOW_MS).is_ok(), is_accepted, "{issuer}");
    }
}

#[test]
fn an_unsupported_algorithm_is_named() {
    let provider = Provider::new();
    for algorithm in ["ES512", "HS256", "none"] {
        let token = provider.token(&json!({"alg": algorithm}), &claims());
        let refused = provider.keys().check(&token, &expected(), NOW_MS);
        assert_eq!(refused, Err(unsupported_algorithm()), "{algorithm}");
    }
}
