//! A private registry, in which a client tries a series of changes before it makes the first.

use super::cache::SchemaCache;
use super::config::Contract;
use super::context::{Caller, Context, Right};
use super::error::{Error, Result};
use super::ids::Origin;
use super::record::{Change, Definition, Record, StoredSchema, Version};
use super::request::Request;
use super::state::State;
use crate::schema::{Format, Reference};
use serde::Deserialize;
use serde_json::Value;

#[derive(Default)]
pub struct Sandbox {
    state: State,
    cache: SchemaCache,
}

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct ListedVersion {
    subject: String,
    version: i32,
    id: u32,
    deleted: bool,
    schema_type: Format,
    schema: String,
    #[serde(default)]
    references: Vec<Reference>,
    metadata: Option<Contract>,
    rule_set: Option<Contract>,
}

impl Caller for Sandbox {
    fn has(&self, _: Right<'_>) -> bool {
        true
    }

    fn require(&self, _: Right<'_>) -> std::result::Result<(), String> {
        Ok(())
    }
}

impl Sandbox {
    /// Takes versions as `GET /schemas` returns them.
    ///
    /// # Errors
    /// One is malformed, or references a version that is missing.
    pub fn new<'a>(versions: impl Iterator<Item = &'a Value>) -> anyhow::Result<Self> {
        let versions =
            versions.map(ListedVersion::deserialize).collect::<serde_json::Result<Vec<_>>>()?;
        let mut state = State::default();
        for it in &versions {
            let version = Some(Version { id: it.id, deleted: it.deleted, timestamp_ms: 0 });
            state.apply(Record(Change::Version {
                subject: it.subject.clone(),
                number: it.version,
                version,
            }));
        }
        for it in versions {
            let resolve = |it: Reference| {
                state.version(&it.subject, Some(it.version), true).map(|(_, found)| (it, found.id))
            };
            let references = it.references.into_iter().map(resolve).collect::<Result<_>>()?;
            let definition = Definition {
                format: it.schema_type,
                text: it.schema,
                references,
                metadata: it.metadata,
                rules: it.rule_set,
            };
            let (guid, fingerprint) = (definition.guid(), definition.fingerprint());
            state.apply(Record(Change::Schema(StoredSchema {
                id: it.id,
                guid,
                fingerprint,
                definition: Some(definition),
            })));
        }
        Ok(Self { state, cache: SchemaCache::default() })
    }

    /// Returns the response, and whether the request changed anything.
    ///
    /// # Errors
    /// The request is rejected.
    pub fn call(&mut self, method: &str, path: &str, body: &Value) -> Result<(Value, bool)> {
        let (request, origin) =
            (&Request::parse(method, path, &body.to_string())?, &Origin::default());
        let outcome = Context {
            request,
            state: &self.state,
            cache: &self.cache,
            caller: self,
            origin,
            cluster_id: "",
            now_ms: 0,
        }
        .decide()?;
        let has_changed = !outcome.records.is_empty();
        outcome.records.into_iter().for_each(|it| self.state.apply(it));
        Ok((outcome.body.parse().map_err(Error::invalid_schema)?, has_changed))
    }
}
