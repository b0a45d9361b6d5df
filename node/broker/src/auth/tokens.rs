//! Verifies tokens against the cached keys of an identity provider.

use crate::now_ms;
use ottla_access::token::{Expected, Holder, KeyFingerprint, Keys, Refused};
use ottla_proto::ApiError;
use ottla_proto::v1::ErrorReason;
use parking_lot::Mutex;
use std::collections::HashMap;
use std::sync::{Arc, Weak};
use std::time::Duration;
use tokio::time::Instant;

/// Maximum age of cached keys. A key that the provider has withdrawn is accepted for this long.
const REFRESH_INTERVAL: Duration = Duration::from_secs(300);

/// Minimum interval between refreshes caused by an unknown key.
const MIN_REFRESH_INTERVAL: Duration = Duration::from_secs(5);

/// The identity provider whose tokens are accepted.
pub struct TokenOptions {
    pub expected: Expected,
    /// Loads the provider's keys. May block.
    pub load_keys: Arc<dyn Fn() -> anyhow::Result<Keys> + Send + Sync>,
}

pub(super) struct Tokens {
    options: TokenOptions,
    cache: Mutex<KeyCache>,
    /// Serializes refreshes, so that concurrent callers share one.
    refresh_lock: tokio::sync::Mutex<()>,
}

#[derive(Default)]
struct KeyCache {
    keys: Option<Arc<Keys>>,
    /// Logins hold weak references, and so end when their key is withdrawn.
    published: HashMap<KeyFingerprint, Arc<()>>,
    loaded_at: Option<Instant>,
}

impl Tokens {
    pub(super) fn new(options: TokenOptions) -> Arc<Self> {
        let (cache, refresh_lock) = Default::default();
        Arc::new(Self { options, cache, refresh_lock })
    }

    /// Refreshes the keys periodically, whether or not anybody logs in.
    pub(super) async fn follow(self: Arc<Self>) {
        loop {
            self.refresh(MIN_REFRESH_INTERVAL).await;
            tokio::time::sleep(REFRESH_INTERVAL).await;
        }
    }

    /// Verifies a token. Returns its holder, and a reference that lives as long as its key.
    pub(super) async fn check(&self, token: &str) -> Result<(Holder, Weak<()>), ApiError> {
        let mut checked = self.check_cached(token);
        if checked == Err(Refused::UnknownKey) {
            self.refresh(MIN_REFRESH_INTERVAL).await;
            checked = self.check_cached(token);
        }
        let with_key = |holder: Holder| {
            let key = self.cache.lock().published.get(&holder.key).map(Arc::downgrade);
            (holder, key.unwrap_or_default())
        };
        checked.map(with_key).map_err(|error| {
            if error == Refused::Expired {
                return ApiError::token_expired();
            }
            if self.cache.lock().keys.is_some() {
                return ApiError::new(ErrorReason::AuthenticationFailed, error.to_string());
            }
            let message = "cannot verify tokens: the identity provider's keys are not loaded yet";
            ApiError::new(ErrorReason::RequestTimedOut, message)
                .with_retry_after(MIN_REFRESH_INTERVAL)
        })
    }

    fn check_cached(&self, token: &str) -> Result<Holder, Refused> {
        let keys = self.cache.lock().keys.clone().ok_or(Refused::UnknownKey)?;
        keys.check(token, &self.options.expected, now_ms().unsigned_abs())
    }

    fn is_older_than(&self, age: Duration) -> bool {
        self.cache.lock().loaded_at.is_none_or(|loaded_at| loaded_at.elapsed() >= age)
    }

    async fn refresh(&self, age: Duration) {
        let _guard = self.refresh_lock.lock().await;
        if !self.is_older_than(age) {
            return;
        }
        let load_keys = Arc::clone(&self.options.load_keys);
        let keys = ottla_host::blocking(move || load_keys()).await;
        let mut cache = self.cache.lock();
        cache.loaded_at = Some(Instant::now());
        match keys.unwrap_or_else(|error| Err(error.into())) {
            Ok(keys) => {
                let kept = |key: &KeyFingerprint| {
                    (key.clone(), cache.published.get(key).cloned().unwrap_or_default())
                };
                cache.published = keys.fingerprints().map(kept).collect();
                cache.keys = Some(Arc::new(keys));
            }
            Err(error) => tracing::warn!("failed to load the identity provider's keys: {error:#}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use base64::Engine as _;
    use base64::engine::general_purpose::URL_SAFE_NO_PAD as BASE64;
    use ring::signature::{Ed25519KeyPair, KeyPair as _};

    /// Publishes a new key, and returns a token signed with it.
    fn publish(published: &Mutex<String>, user: &str) -> String {
        let key = Ed25519KeyPair::from_seed_unchecked(&rand::random::<[u8; 32]>()).expect("a key");
        let public = BASE64.encode(key.public_key());
        let keys = format!(r#"{{"keys": [{{"kty": "OKP", "crv": "Ed25519", "x": "{public}"}}]}}"#);
        *published.lock() = keys;
        let claims = format!(r#"{{"sub": "{user}", "aud": "ottla", "exp": 99999999999}}"#);
        let said = [r#"{"alg": "EdDSA"}"#, &claims].map(|part| BASE64.encode(part)).join(".");
        let signature = BASE64.encode(key.sign(said.as_bytes()));
        format!("{said}.{signature}")
    }

    fn tokens() -> (Arc<Mutex<String>>, Arc<Tokens>) {
        let published = Arc::new(Mutex::new(String::new()));
        let source = Arc::clone(&published);
        let tokens = Tokens::new(TokenOptions {
            expected: Expected { audience: "ottla".into(), issuer: None, user_claim: "sub".into() },
            load_keys: Arc::new(move || Keys::read(&source.lock()).map_err(anyhow::Error::msg)),
        });
        (published, tokens)
    }

    #[tokio::test(start_paused = true)]
    async fn a_withdrawn_key_ends_its_logins_on_an_idle_node() {
        let (published, tokens) = tokens();
        let token = publish(&published, "alice");
        let (_, key) = tokens.check(&token).await.expect("published");
        let follow = || tokio::time::timeout(2 * REFRESH_INTERVAL, Arc::clone(&tokens).follow());
        follow().await.expect_err("it never ends");
        assert_eq!(key.strong_count(), 1);
        publish(&published, "bob");
        follow().await.expect_err("it never ends");
        assert_eq!(key.strong_count(), 0);
        assert!(tokens.check(&token).await.is_err());
    }

    #[tokio::test(start_paused = true)]
    async fn new_keys_are_found() {
        let (published, tokens) = tokens();
        let user = async |token: &str| tokens.check(token).await.map(|(holder, _)| holder.user);
        let early = user("a.b.c").await.expect_err("there are no keys");
        assert!(early.is_retriable(), "{early:?}");
        let alice = publish(&published, "alice");
        tokio::time::advance(MIN_REFRESH_INTERVAL).await;
        assert_eq!(user(&alice).await.as_deref(), Ok("alice"));
        let bob = publish(&published, "bob");
        assert!(user(&bob).await.is_err(), "strangers cannot have the provider asked all the time");
        assert_eq!(user(&alice).await.as_deref(), Ok("alice"));
        tokio::time::advance(MIN_REFRESH_INTERVAL).await;
        assert_eq!(user(&bob).await.as_deref(), Ok("bob"));
        assert!(user(&alice).await.is_err(), "its key is not published any more");
        *published.lock() = "{".to_owned();
        tokens.refresh(Duration::ZERO).await;
        assert_eq!(user(&bob).await.as_deref(), Ok("bob"), "broken keys are not used");
    }
}
