//! The latest offset of each key, in bounded memory.
//!
//! A key is represented by 128 bits of SipHash-2-4 with a random key. Two keys with the same
//! hash would cost a record, so producers must not be able to construct a collision. Kafka
//! uses MD5, for which that is possible. By chance, a map of 10^8 keys meets one in 10^22
//! compactions.

use ottla_proto::Offset;
use siphasher::sip128::SipHasher24;

/// Default memory for the key map of a node's compactions: Kafka's
/// `log.cleaner.dedupe.buffer.size`, enough for 5 million keys. More keys spill to disk
/// (`spill`).
pub const DEFAULT_KEY_MAP_BYTES: usize = 128 * 1024 * 1024;

/// Bytes of an entry: the hash and the offset.
const ENTRY_BYTES: usize = 24;

/// Minimum number of entries, so that one pass always makes progress.
const MIN_ENTRIES: usize = 16;

/// Most partitions of the keys on disk: each has an open file and a buffer. Enough for 10^9
/// records with the default memory.
const MAX_PARTS: u64 = 256;

/// The hash (two words), and the offset plus 1. An offset word of 0 is a free entry.
type Entry = [u64; 3];

/// Memory for compactions, used by one log after another. It is allocated only while a
/// compaction runs.
pub struct Cleaner {
    budget_bytes: usize,
    hasher: SipHasher24,
    entries: Vec<Entry>,
    used: usize,
    most_bytes: usize,
}

#[derive(Clone, Copy)]
pub(super) struct Hash(pub(super) u64, pub(super) u64);

impl Hash {
    /// Which of `of` parts the key belongs to. The other half of the hash chooses the entry in
    /// a map.
    pub(super) fn part(self, of: usize) -> usize {
        ((u128::from(self.1) * of as u128) >> 64) as usize
    }
}

impl Cleaner {
    /// Uses at most `budget_bytes` for the keys of one compaction, and at least 384.
    #[must_use]
    pub fn new(budget_bytes: usize) -> Self {
        let hasher = SipHasher24::new_with_keys(rand::random(), rand::random());
        Self { budget_bytes, hasher, entries: Vec::new(), used: 0, most_bytes: 0 }
    }

    /// Most bytes that the keys of one compaction have taken so far.
    #[must_use]
    pub fn most_bytes(&self) -> usize {
        self.most_bytes
    }

    /// How many parts the keys of `dirty` records must be divided into, so that each part fits
    /// into memory beside one bit for each of `offsets`. `None`: there is no such number.
    pub(super) fn parts(&self, dirty: u64, offsets: u64) -> Option<usize> {
        let bits = offsets.div_ceil(8) + 8;
        let budget = self.budget_bytes as u64;
        let keys = budget.checked_sub(bits).filter(|_| bits <= budget / 2)? / ENTRY_BYTES as u64;
        // Parts differ in size, and a map needs free entries.
        let parts = dirty.saturating_mul(3) / (keys * 2).max(1) + 1;
        usize::try_from(parts).ok().filter(|_| parts <= MAX_PARTS)
    }

    /// Allocates entries for `expected` keys, as far as the budget allows. `held_bytes` of it
    /// are used elsewhere.
    pub(super) fn begin(&mut self, expected: u64, held_bytes: usize) {
        // Free entries keep the search short. As in Kafka, at most nine tenths are used.
        let wanted = usize::try_from(expected.saturating_add(expected / 9)).unwrap_or(usize::MAX);
        let most = (self.budget_bytes.saturating_sub(held_bytes) / ENTRY_BYTES).max(MIN_ENTRIES);
        self.entries = vec![[0; 3]; wanted.saturating_add(1).clamp(MIN_ENTRIES, most)];
        self.used = 0;
        self.most_bytes = self.most_bytes.max(self.entries.len() * ENTRY_BYTES + held_bytes);
    }

    /// Frees the memory.
    pub(super) fn end(&mut self) {
        self.entries = Vec::new();
    }

    /// Notes that the key of this hash is at `offset`, which must be above its earlier ones.
    /// False if the map is full and does not have the key.
    pub(super) fn note(&mut self, hash: Hash, offset: Offset) -> bool {
        let slot = self.slot_of(hash);
        if self.entries[slot][2] == 0 {
            if self.used >= self.entries.len() * 9 / 10 {
                return false;
            }
            self.used += 1;
        }
        self.entries[slot] = [hash.0, hash.1, offset + 1];
        true
    }

    /// The latest offset of the key with this hash.
    pub(super) fn latest(&self, hash: Hash) -> Option<Offset> {
        let slot = self.slot_of(hash);
        self.entries[slot][2].checked_sub(1)
    }

    pub(super) fn hash(&self, key: &[u8]) -> Hash {
        let hash = self.hasher.hash(key);
        Hash(hash.h1, hash.h2)
    }

    /// The entry of `hash`, or the free one where it belongs. There always is a free one.
    fn slot_of(&self, hash: Hash) -> usize {
        let len = self.entries.len();
        let mut slot = ((u128::from(hash.0) * len as u128) >> 64) as usize;
        loop {
            let [first, second, offset] = self.entries[slot];
            if offset == 0 || (first, second) == (hash.0, hash.1) {
                return slot;
            }
            slot = if slot + 1 == len { 0 } else { slot + 1 };
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;
    use std::collections::HashMap;

    #[test]
    fn memory_is_bounded_and_given_back() {
        let mut cleaner = Cleaner::new(24 * 1000);
        cleaner.begin(u64::MAX, 0);
        let hash = |cleaner: &Cleaner, n: u64| cleaner.hash(&n.to_be_bytes());
        let noted = (0..2000u64).take_while(|n| cleaner.note(hash(&cleaner, *n), *n)).count();
        assert_eq!((noted, cleaner.most_bytes()), (900, 24_000));
        // A known key can still be updated.
        assert!(cleaner.note(hash(&cleaner, 7), 5000));
        assert_eq!(cleaner.latest(hash(&cleaner, 7)), Some(5000));
        assert_eq!(cleaner.latest(hash(&cleaner, 900)), None);
        cleaner.end();
        assert_eq!(cleaner.entries.capacity(), 0);
        // No more memory than needed.
        cleaner.begin(90, 0);
        assert_eq!(cleaner.entries.len(), 101);
    }

    #[test]
    fn keys_are_divided_as_the_memory_asks() {
        let cleaner = Cleaner::new(DEFAULT_KEY_MAP_BYTES);
        assert_eq!(cleaner.parts(5_000_000, 5_000_000), Some(2));
        assert_eq!(cleaner.parts(500_000_000, 500_000_000), Some(251));
        assert_eq!(cleaner.parts(1, 600_000_000), None, "no room for the bits");
        assert_eq!(Cleaner::new(0).parts(10, 10), None);
        let hashes = (0..1000_u64).map(|n| cleaner.hash(&n.to_be_bytes()).part(7));
        let mut parts = [0; 7];
        hashes.for_each(|part| parts[part] += 1);
        assert!(parts.iter().all(|count| (80..220).contains(count)), "{parts:?}");
    }

    #[test]
    fn hashes_cannot_be_known_before() {
        let (one, other) = (Cleaner::new(0), Cleaner::new(0));
        assert_ne!(one.hash(b"key").0, other.hash(b"key").0);
    }

    proptest! {
        #[test]
        fn it_is_a_map(keys in prop::collection::vec((0..50u8, 0..3usize), 1..200)) {
            let (mut cleaner, mut model) = (Cleaner::new(1 << 20), HashMap::new());
            cleaner.begin(200, 0);
            for (offset, (byte, len)) in (0..).zip(&keys) {
                let key = vec![*byte; *len];
                prop_assert!(cleaner.note(cleaner.hash(&key), offset));
                model.insert(key, offset);
            }
            for byte in 0..60u8 {
                let key = vec![byte; 2];
                prop_assert_eq!(cleaner.latest(cleaner.hash(&key)), model.get(&key).copied());
            }
        }
    }
}
