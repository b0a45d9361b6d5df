//! An ordered map for millions of small entries. A `BTreeMap` leaves half of its memory unused when
//! keys arrive in ascending order, as offsets and times do.

use std::collections::BTreeMap;
use std::ops::Range;

/// A chunk splits in half at this many entries.
const MAX_CHUNK: usize = 128;

/// A chunk grows by this many entries, and has at most twice as many free.
const GROWTH: usize = 8;

#[derive(Clone, Debug)]
pub(super) struct DenseMap<K, V> {
    /// Sorted and not empty, by a lower bound of their keys.
    chunks: BTreeMap<K, Vec<(K, V)>>,
    len: usize,
}

pub(super) type DenseSet<K> = DenseMap<K, ()>;

impl<K, V> Default for DenseMap<K, V> {
    fn default() -> Self {
        Self { chunks: BTreeMap::new(), len: 0 }
    }
}

impl<K: Copy + Ord, V: Copy + PartialEq> PartialEq for DenseMap<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.iter().eq(other.iter())
    }
}

impl<K: Copy + Ord, V: Copy> DenseMap<K, V> {
    pub(super) fn len(&self) -> usize {
        self.len
    }

    pub(super) fn iter(&self) -> impl DoubleEndedIterator<Item = (K, V)> {
        self.chunks.values().flatten().copied()
    }

    pub(super) fn keys(&self) -> impl DoubleEndedIterator<Item = K> {
        self.iter().map(|(key, _)| key)
    }

    pub(super) fn first(&self) -> Option<K> {
        self.keys().next()
    }

    pub(super) fn range(&self, Range { start, end }: Range<K>) -> impl Iterator<Item = (K, V)> {
        let bound = self.chunks.range(..=start).next_back().map_or(start, |(bound, _)| *bound);
        let chunks = self.chunks.range(bound..).map(|(_, chunk)| chunk);
        let entries =
            chunks.flat_map(move |chunk| &chunk[chunk.partition_point(|it| it.0 < start)..]);
        entries.copied().take_while(move |(key, _)| *key < end)
    }

    pub(super) fn get(&self, key: K) -> Option<V> {
        let (_, chunk) = self.chunks.range(..=key).next_back()?;
        Some(chunk[chunk.binary_search_by_key(&key, |it| it.0).ok()?].1)
    }

    pub(super) fn insert(&mut self, key: K, value: V) {
        let chunk = match self.chunks.range_mut(..=key).next_back() {
            Some((_, chunk)) => chunk,
            None => {
                let first = self.chunks.pop_first().map(|(_, chunk)| chunk);
                self.chunks.entry(key).or_insert(first.unwrap_or_default())
            }
        };
        let index = match chunk.binary_search_by_key(&key, |it| it.0) {
            Ok(index) => return chunk[index].1 = value,
            Err(index) => index,
        };
        if chunk.len() == chunk.capacity() {
            chunk.reserve_exact(GROWTH);
        }
        chunk.insert(index, (key, value));
        self.len += 1;
        if chunk.len() >= MAX_CHUNK {
            let upper = chunk.split_off(MAX_CHUNK / 2);
            // An allocator may keep the memory that `shrink_to_fit` releases.
            *chunk = chunk.clone();
            self.chunks.insert(upper[0].0, upper);
        }
    }

    pub(super) fn remove(&mut self, key: K) -> Option<V> {
        let mut chunks = self.chunks.range_mut(..=key);
        let (&bound, chunk) = chunks.next_back()?;
        let (_, value) = chunk.remove(chunk.binary_search_by_key(&key, |it| it.0).ok()?);
        self.len -= 1;
        if let Some((_, previous)) = chunks.next_back()
            && previous.len() + chunk.len() <= MAX_CHUNK / 2
        {
            previous.reserve_exact(chunk.len());
            previous.append(chunk);
        }
        if chunk.is_empty() {
            self.chunks.remove(&bound);
        } else if chunk.capacity() > chunk.len() + 2 * GROWTH {
            *chunk = chunk.clone();
        }
        Some(value)
    }
}

impl<K: Copy + Ord> DenseSet<K> {
    /// Inserts or removes a key.
    pub(super) fn set(&mut self, key: K, is_present: bool) {
        match is_present {
            true => self.insert(key, ()),
            false => _ = self.remove(key),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn it_behaves_like_a_btree_map(runs in prop::collection::vec((0..600_u32, 0..200_u32, 1..4_usize, any::<bool>()), 0..20)) {
            let (mut dense, mut model) = (DenseMap::default(), BTreeMap::new());
            for (start, len, step, inserts) in runs {
                for key in (start..start + len).step_by(step) {
                    prop_assert_eq!(dense.get(key), model.get(&key).copied());
                    if inserts {
                        dense.insert(key, start);
                        model.insert(key, start);
                    } else {
                        prop_assert_eq!(dense.remove(key), model.remove(&key));
                    }
                }
                prop_assert!(dense.len() == model.len() && dense.iter().eq(model.clone()));
                let range = start / 2..start + len;
                prop_assert!(dense.range(range.clone()).eq(model.range(range).map(|(key, value)| (*key, *value))));
            }
        }
    }
}
