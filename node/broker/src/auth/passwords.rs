//! Verifies passwords with a bounded share of the CPU.
//!
//! A check takes milliseconds. Logins wait for their turn instead of failing, because all clients
//! log in at once after a restart. Each connection has at most one in the queue.

use ottla_access::scram::{Credential, Mechanism};
use parking_lot::Mutex;
use ring::hmac;
use std::collections::HashSet;
use std::sync::Arc;
use tokio::sync::Semaphore;

/// The cache is cleared at this size: the most users that a cluster has.
const MAX_CACHED: usize = ottla_metadata::controller::MAX_USERS;

pub(super) struct Passwords {
    hashing: Arc<Semaphore>,
    /// Digests of the passwords that were correct, each with its credential.
    verified: Mutex<HashSet<Vec<u8>>>,
    key: hmac::Key,
}

impl Passwords {
    pub(super) fn new() -> Self {
        let cpus = std::thread::available_parallelism().map_or(1, usize::from);
        Self {
            hashing: Arc::new(Semaphore::new((cpus / 2).max(1))),
            verified: Mutex::default(),
            key: hmac::Key::new(hmac::HMAC_SHA256, &rand::random::<[u8; 32]>()),
        }
    }

    /// A keyed digest, by which a secret can be recognized without being kept.
    pub(super) fn digest(&self, secret: &[u8]) -> Vec<u8> {
        hmac::sign(&self.key, secret).as_ref().to_vec()
    }

    pub(super) async fn verify(
        &self,
        mechanism: Mechanism,
        credential: Credential,
        password: &[u8],
    ) -> bool {
        let digest = [self.digest(&credential.stored_key), self.digest(password)].concat();
        let is_cached = || self.verified.lock().contains(&digest);
        if is_cached() {
            return true;
        }
        let Ok(permit) = Arc::clone(&self.hashing).acquire_owned().await else { return false };
        if is_cached() {
            return true;
        }
        let password = password.to_vec();
        // The permit moves, so that a client that gives up does not start a second check early.
        let check = move || (credential.is_password(mechanism, &password), permit);
        let Ok((true, _permit)) = ottla_host::blocking(check).await else { return false };
        let mut verified = self.verified.lock();
        if verified.len() >= MAX_CACHED {
            verified.clear();
        }
        verified.insert(digest);
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn credential(password: &[u8]) -> Credential {
        let salted = Mechanism::Sha256.salted(password, b"salt", 4096);
        Credential::of_salted(Mechanism::Sha256, &salted, b"salt", 4096).expect("valid")
    }

    #[tokio::test]
    async fn the_cache_accepts_only_the_current_password() {
        let passwords = Passwords::new();
        let verify = |stored, given| passwords.verify(Mechanism::Sha256, credential(stored), given);
        assert!(verify(b"old", b"old").await && verify(b"old", b"old").await);
        assert!(!verify(b"old", b"new").await && !verify(b"new", b"old").await);
    }
}
