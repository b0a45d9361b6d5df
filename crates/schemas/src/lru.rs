//! A shared cache of values by schema id, with a limit in bytes.

use parking_lot::Mutex;
use std::collections::BTreeMap;

const ENTRY_BYTES: usize = 128;

pub(crate) struct Lru<T>(Mutex<Entries<T>>);

struct Entries<T> {
    /// Each value with its size and its last use.
    by_id: BTreeMap<u32, (T, usize, u64)>,
    by_use: BTreeMap<u64, u32>,
    uses: u64,
    bytes: usize,
}

impl<T> Default for Lru<T> {
    fn default() -> Self {
        Self(Mutex::new(Entries {
            by_id: BTreeMap::new(),
            by_use: BTreeMap::new(),
            uses: 0,
            bytes: 0,
        }))
    }
}

impl<T: Clone> Lru<T> {
    pub(crate) fn get(&self, id: u32) -> Option<T> {
        let all = &mut *self.0.lock();
        let (value, _, used) = all.by_id.get_mut(&id)?;
        all.uses += 1;
        all.by_use.remove(&std::mem::replace(used, all.uses));
        all.by_use.insert(all.uses, id);
        Some(value.clone())
    }

    /// Keeps the new entry even if it exceeds the limit.
    pub(crate) fn insert(&self, id: u32, value: T, bytes: usize, limit: usize) {
        let all = &mut *self.0.lock();
        if all.by_id.contains_key(&id) {
            return;
        }
        all.bytes += bytes + ENTRY_BYTES;
        while all.bytes > limit
            && let Some((_, oldest)) = all.by_use.pop_first()
        {
            all.bytes -= all.by_id.remove(&oldest).map_or(0, |(_, bytes, _)| bytes + ENTRY_BYTES);
        }
        all.uses += 1;
        all.by_use.insert(all.uses, id);
        all.by_id.insert(id, (value, bytes, all.uses));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let cache = Lru::default();
        for id in 1..=3 {
            cache.get(1);
            cache.insert(id, id, 0, 2 * ENTRY_BYTES);
        }
        assert_eq!([1, 2, 3].map(|id| cache.get(id)), [Some(1), None, Some(3)]);
    }
}
