//! Decodes keys and values, and caches their schemas.

use crate::client::{Entry, NotFound, RegistryClient, Unreachable, subject_topic};
use crate::frame::{Frame, SchemaId};
use crate::json;
use crate::problem::shorten;
use crate::schema::Schema;
use crate::stack::isolated;
use anyhow::ensure;
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A decoded Protobuf message can take fifty times as much memory.
const MAX_DATA_BYTES: usize = 1024 * 1024;

/// The cache is cleared at this size.
const MAX_CACHE_BYTES: usize = 64 * 1024 * 1024;

/// What each cache entry counts in addition.
const ENTRY_BYTES: usize = 1024;

/// How long a failure is returned without a new request.
const BACKOFF: Duration = Duration::from_secs(10);

/// Consecutive unknown ids before a backoff. Binary data without a schema must not cost a request
/// for each record.
const MAX_MISSES: u32 = 200;

#[derive(Clone)]
struct Failure {
    /// `None` if the data is assumed to have no schema.
    message: Option<String>,
    at: Instant,
}

impl Failure {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < BACKOFF
    }
}

struct CachedSchema {
    /// `None` is JSON, which is readable without its schema.
    schema: Option<Schema>,
    /// The topics whose subjects have the id. Empty if any topic may use it.
    topics: Vec<String>,
}

impl CachedSchema {
    /// Mirrored or restored records, and those of producers with another registry, have ids that mean
    /// something else here. A topic such as `T-dead` or `east.T` counts as a copy of `T`.
    fn check_topic(&self, topic: &str) -> anyhow::Result<()> {
        let words = |name: &str| format!("-{}-", name.replace(['.', '_'], "-"));
        ensure!(
            self.topics.is_empty()
                || self.topics.iter().any(|it| it == topic || words(topic).contains(&words(it))),
            "it is registered for topic `{}`, so the id may be from another registry. Use that registry, or register the schema for this topic too",
            self.topics[0]
        );
        Ok(())
    }
}

/// Converts records in Confluent's wire format to JSON.
pub struct Decoder {
    registry: RegistryClient,
    cache: HashMap<SchemaId, Result<CachedSchema, Failure>>,
    cache_bytes: usize,
    /// Applies to all ids, so that they do not time out one after another.
    outage: Option<Failure>,
    misses: u32,
}

impl Decoder {
    #[must_use]
    pub fn new(registry: RegistryClient) -> Self {
        Self { registry, cache: HashMap::new(), cache_bytes: 0, outage: None, misses: 0 }
    }

    /// Returns a key or value as one line of JSON, or the reason why it cannot be decoded. Returns
    /// `None` if it has no schema id, or one that the built-in registry does not know. Blocks.
    pub fn decode(
        &mut self,
        topic: &str,
        data: &[u8],
        header: Option<&[u8]>,
    ) -> Option<Result<String, String>> {
        let frame = Frame::parse(data, header).or_else(|| Frame::parse(data, None))?;
        let json = match self.schema(frame.id) {
            Ok(cached) => cached
                .check_topic(topic)
                .and_then(|()| isolated(|| decode(cached.schema.as_ref(), &frame)))
                .map_err(|error| format!("{error:#}")),
            Err(failure) => Err(failure.message?),
        };
        if json.is_ok() {
            self.misses = 0;
        }
        Some(json.map_err(|error| format!("schema {}: {error}", frame.id)))
    }

    fn schema(&mut self, id: SchemaId) -> Result<&CachedSchema, Failure> {
        let is_usable = |it: &Result<_, Failure>| it.as_ref().err().is_none_or(Failure::is_recent);
        if !self.cache.get(&id).is_some_and(is_usable) {
            if let Some(outage) = self.outage.clone().filter(Failure::is_recent) {
                return Err(outage);
            }
            self.load(id);
        }
        self.cache[&id].as_ref().map_err(Failure::clone)
    }

    fn load(&mut self, id: SchemaId) {
        let schema = self.fetch(id).map_err(|error| {
            let is_miss = self.registry.is_built_in && error.is::<NotFound>();
            self.misses = self.misses.saturating_add(is_miss.into());
            let message = (!is_miss).then(|| shorten(format!("{error:#}"), ENTRY_BYTES / 2));
            let failure = Failure { message, at: Instant::now() };
            let backs_off = error.is::<Unreachable>() || is_miss && self.misses >= MAX_MISSES;
            self.outage = backs_off.then(|| failure.clone());
            failure
        });
        let bytes = ENTRY_BYTES
            + schema
                .iter()
                .flat_map(|it| {
                    it.schema.iter().map(Schema::memory).chain(it.topics.iter().map(String::len))
                })
                .sum::<usize>();
        self.cache_bytes += bytes;
        if self.cache_bytes > MAX_CACHE_BYTES {
            self.cache.clear();
            self.cache_bytes = bytes;
        }
        self.cache.insert(id, schema);
    }

    fn fetch(&self, id: SchemaId) -> anyhow::Result<CachedSchema> {
        let entry: Entry = self.registry.get(&match id {
            SchemaId::Number(id) => format!("/schemas/ids/{id}"),
            SchemaId::Guid(id) => format!("/schemas/guids/{id}"),
        })?;
        if entry.format.as_deref() == Some("JSON") {
            return Ok(CachedSchema { schema: None, topics: Vec::new() });
        }
        let subjects: Vec<String> = match id {
            SchemaId::Number(id) if self.registry.is_built_in => {
                self.registry.get(&format!("/schemas/ids/{id}/subjects?deleted=true"))?
            }
            _ => Vec::new(),
        };
        let topics = subjects
            .iter()
            .map(|it| subject_topic(it).map(str::to_owned))
            .collect::<Option<_>>()
            .unwrap_or_default();
        let source = self.registry.resolve(entry)?;
        Ok(CachedSchema { schema: Some(isolated(|| Schema::parse(&source))?), topics })
    }
}

fn decode(schema: Option<&Schema>, frame: &Frame<'_>) -> anyhow::Result<String> {
    let data = frame.payload.unwrap_or(frame.rest);
    ensure!(
        data.len() <= MAX_DATA_BYTES,
        "{} bytes exceed the limit of {MAX_DATA_BYTES}",
        data.len()
    );
    match schema {
        Some(Schema::Avro(schema)) => schema.decode(data),
        Some(Schema::Protobuf(schema)) => schema.decode(frame.rest, frame.payload),
        Some(Schema::Json(_)) | None => json::single_line(data),
    }
}
