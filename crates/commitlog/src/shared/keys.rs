//! What the key indexes of a node share: their memory, and the hashes of keys in flight.

use super::Shared;
use crate::KeySpace;
use crate::format::{KeyHash, ValidBatch, for_each_key};
use siphasher::sip128::SipHasher24;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::sync::{Arc, OnceLock};

/// Limits the memory of a batch's hashes. Conditions wait until a batch with more keys is indexed.
const MAX_HASHED_KEYS: usize = 64 * 1024;

#[derive(Default)]
pub(crate) struct SharedKeys {
    /// Bytes of index entries that are not in a file yet.
    pub(crate) unflushed: Arc<AtomicUsize>,
    /// Bytes of the leaders' tables of recently written keys.
    pub(crate) recent: Arc<AtomicUsize>,
    hasher: OnceLock<SipHasher24>,
}

/// One log's part of a node's total.
pub(crate) struct Usage {
    total: Arc<AtomicUsize>,
    own: usize,
}

impl Usage {
    pub(crate) fn of(total: &Arc<AtomicUsize>) -> Self {
        Self { total: Arc::clone(total), own: 0 }
    }

    pub(crate) fn set(&mut self, bytes: usize) {
        self.total.fetch_add(bytes.wrapping_sub(self.own), Relaxed);
        self.own = bytes;
    }

    /// Whether this log should free its memory. As the total nears `limit`, the largest go first.
    pub(crate) fn exceeds_share(&self, limit: usize) -> bool {
        2 * self.own > limit.saturating_sub(self.total())
    }

    pub(crate) fn total(&self) -> usize {
        self.total.load(Relaxed)
    }
}

impl Drop for Usage {
    fn drop(&mut self) {
        self.set(0);
    }
}

impl Shared {
    /// The hash by which this process compares the keys of appends.
    #[must_use]
    pub fn hash_key(&self, key: &[u8]) -> KeyHash {
        self.keys
            .hasher
            .get_or_init(|| SipHasher24::new_with_key(&rand::random()))
            .hash(key)
            .as_u64()
    }

    /// Prepares a producer's batch for a log with a key index. Returns false if a key belongs in
    /// another partition.
    #[must_use]
    pub fn check_keys(&self, batch: &mut ValidBatch, space: KeySpace) -> bool {
        let (mut hashes, mut is_placed) = (Some(Vec::new()), true);
        let parsed = for_each_key(batch.header(), batch.as_bytes(), |delta, key| {
            is_placed &= space.contains(key);
            hashes.take_if(|it| it.len() == MAX_HASHED_KEYS);
            if let Some(hashes) = &mut hashes {
                hashes.push((delta, self.hash_key(key)));
            }
        });
        let checks = batch.keys.get_or_insert_default();
        (checks.partitions, checks.hashes) =
            ((is_placed && parsed.is_ok()).then_some(space.partitions), hashes);
        checks.partitions.is_some()
    }

    /// The memory that the key indexes hold between operations.
    #[must_use]
    pub fn key_index_bytes(&self) -> usize {
        self.keys.unflushed.load(Relaxed) + self.keys.recent.load(Relaxed)
    }
}
