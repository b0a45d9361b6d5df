//! Parses stored schemas on first use.

use super::error::{Error, Result};
use super::record::digest;
use super::state::State;
use crate::lru::Lru;
use crate::schema::Schema;
use crate::stack::isolated;
use std::sync::Arc;
use uuid::Uuid;

const MAX_PARSED_BYTES: usize = 32 * 1024 * 1024;

const MAX_DIGEST_BYTES: usize = 4 * 1024 * 1024;

/// Valid for the states of one history of the log.
#[derive(Default)]
pub struct SchemaCache {
    parsed: Lru<Result<Arc<Schema>>>,
    /// Of the canonical and the normalized text. A lookup compares them for all versions of a subject.
    digests: Lru<Option<[Uuid; 2]>>,
}

impl SchemaCache {
    pub(crate) fn parsed(&self, state: &State, id: u32) -> Result<Arc<Schema>> {
        let (_, definition) = state.schema(id)?;
        if let Some(cached) = self.parsed.get(id) {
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
        self.parsed.insert(id, parsed.clone(), bytes, MAX_PARSED_BYTES);
        parsed
    }

    /// Returns `None` if the schema cannot be parsed.
    pub(super) fn digest(&self, state: &State, id: u32, normalize: bool) -> Option<Uuid> {
        let cached = self.digests.get(id);
        let digests = cached.unwrap_or_else(|| {
            let schema = state.source(state.schema(id).ok()?.1).and_then(|it| Schema::parse(&it));
            let digests =
                schema.ok().map(|schema| [false, true].map(|it| digest(&schema.text(it))));
            self.digests.insert(id, digests, 0, MAX_DIGEST_BYTES);
            digests
        });
        Some(digests?[usize::from(normalize)])
    }
}
