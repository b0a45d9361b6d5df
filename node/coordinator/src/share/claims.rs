//! The records that each recent idempotency key was first used for. Pure.
//!
//! Nothing is stored: job ids depend on the records, so a reuse that goes unnoticed loses no job.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;
use std::time::Duration;
use tokio::time::Instant;

/// The longest repeat window.
const LIFETIME: Duration = Duration::from_secs(3_600);

const MAX_BYTES: usize = 16 * 1024 * 1024;

/// The memory of a key, besides its digests.
const KEY_BYTES: usize = 160;

#[derive(Default)]
pub(super) struct Claims {
    /// Sorted.
    digests: BTreeMap<Arc<str>, Box<[u64]>>,
    by_age: VecDeque<(Instant, Arc<str>)>,
    bytes: usize,
}

impl Claims {
    /// Returns whether the key is new, or was first used for at least these records.
    pub(super) fn claim(&mut self, key: &Arc<str>, mut digests: Vec<u64>, now: Instant) -> bool {
        while let Some((_, oldest)) =
            self.by_age.pop_front_if(|(at, _)| self.bytes > MAX_BYTES || *at + LIFETIME <= now)
        {
            self.bytes -=
                self.digests.remove(&oldest).map_or(0, |it| KEY_BYTES + size_of_val(&*it));
        }
        if let Some(known) = self.digests.get(key) {
            return digests.iter().all(|digest| known.binary_search(digest).is_ok());
        }
        digests.sort_unstable();
        self.bytes += KEY_BYTES + size_of_val(&*digests);
        self.digests.insert(Arc::clone(key), digests.into());
        self.by_age.push_back((now, Arc::clone(key)));
        true
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_admits_its_own_records_until_it_is_old_or_evicted() {
        let (mut claims, key, now) = (Claims::default(), "key".into(), Instant::now());
        assert!(claims.claim(&key, vec![2, 1], now) && claims.claim(&key, vec![2], now));
        assert!(!claims.claim(&key, vec![1, 3], now));
        assert!(claims.claim(&key, vec![3], now + LIFETIME));
        assert!(claims.claim(&"large".into(), vec![0; MAX_BYTES / 8], now + LIFETIME));
        assert!(claims.claim(&key, vec![4], now + LIFETIME));
    }
}
