//! Parses stored schemas on first use.

use super::error::{Error, Result};
use super::record::digest;
use super::state::State;
use crate::schema::Schema;
use crate::stack::isolated;
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use uuid::Uuid;

const MAX_PARSED_BYTES: usize = 32 * 1024 * 1024;

const MAX_DIGEST_BYTES: usize = 4 * 1024 * 1024;

const ENTRY_BYTES: usize = 128;

/// Valid for the states of one history of the log.
#[derive(Default)]
pub struct SchemaCache {
    parsed: Mutex<Lru<Result<Arc<Schema>>>>,
    /// Of the canonical and the normalized text. A lookup compares them for all versions of a subject.
    digests: Mutex<Lru<Option<[Uuid; 2]>>>,
}

impl SchemaCache {
    pub(crate) fn parsed(&self, state: &State, id: u32) -> Result<Arc<Schema>> {
        let (_, definition) = state.schema(id)?;
        if let Some(cached) = self.parsed.lock().get(id) {
            return cached;
        }
        let invalid = |error| {
            Error::invalid_schema(format_args!(
                "the stored schema {id} cannot be parsed: {error:#}"
            ))
        };
        // A failure to start the thread is not cached.
        let parsed = isolated(|| Ok(Schema::parse(&state.source(definition)?))).map_err(invalid)?;
        let parsed = parsed.map(Arc::new).map_err(invalid);
        let bytes = parsed.as_ref().map_or_else(|error| error.message.len(), |it| it.memory());
        self.parsed.lock().insert(id, parsed.clone(), bytes, MAX_PARSED_BYTES);
        parsed
    }

    /// Returns `None` if the schema cannot be parsed.
    pub(super) fn digest(&self, state: &State, id: u32, normalize: bool) -> Option<Uuid> {
        let cached = self.digests.lock().get(id);
        let digests = cached.unwrap_or_else(|| {
            let schema = state.source(state.schema(id).ok()?.1).and_then(|it| Schema::parse(&it));
            let digests =
                schema.ok().map(|schema| [false, true].map(|it| digest(&schema.text(it))));
            self.digests.lock().insert(id, digests, 0, MAX_DIGEST_BYTES);
            digests
        });
        Some(digests?[usize::from(normalize)])
    }
}

struct Lru<T> {
    /// Each value with its size and its last use.
    entries: BTreeMap<u32, (T, usize, u64)>,
    by_use: BTreeMap<u64, u32>,
    uses: u64,
    bytes: usize,
}

impl<T> Default for Lru<T> {
    fn default() -> Self {
        Self { entries: BTreeMap::new(), by_use: BTreeMap::new(), uses: 0, bytes: 0 }
    }
}

impl<T: Clone> Lru<T> {
    fn get(&mut self, id: u32) -> Option<T> {
        let (value, _, used) = self.entries.get_mut(&id)?;
        self.uses += 1;
        self.by_use.remove(&std::mem::replace(used, self.uses));
        self.by_use.insert(self.uses, id);
        Some(value.clone())
    }

    /// Keeps the new entry even if it exceeds the limit.
    fn insert(&mut self, id: u32, value: T, bytes: usize, limit: usize) {
        if self.entries.contains_key(&id) {
            return;
        }
        self.bytes += bytes + ENTRY_BYTES;
        while self.bytes > limit
            && let Some((_, oldest)) = self.by_use.pop_first()
        {
            self.bytes -=
                self.entries.remove(&oldest).map_or(0, |(_, bytes, _)| bytes + ENTRY_BYTES);
        }
        self.uses += 1;
        self.by_use.insert(self.uses, id);
        self.entries.insert(id, (value, bytes, self.uses));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_least_recently_used_entry_is_evicted() {
        let mut cache = Lru::default();
        for id in 1..=3 {
            cache.get(1);
            cache.insert(id, id, 0, 2 * ENTRY_BYTES);
        }
        assert_eq!([1, 2, 3].map(|id| cache.get(id)), [Some(1), None, Some(3)]);
    }
}
