//! Decodes keys and values, and caches their schemas.

use crate::avro::AvroSchema;
use crate::frame::{SchemaId, split_id};
use crate::json;
use crate::protobuf::{self, ProtobufSchema};
use crate::registry::{Registry, Source, Unreachable};
use crate::stack::isolated;
use anyhow::{anyhow, bail, ensure};
use std::collections::HashMap;
use std::time::{Duration, Instant};

/// A decoded Protobuf message can take fifty times as much memory.
const MAX_DATA_BYTES: usize = 1024 * 1024;
/// The cache is cleared when its schemas' texts reach this size.
const MAX_CACHE_BYTES: usize = 4 * 1024 * 1024;
/// What each cache entry counts in addition.
const ENTRY_BYTES: usize = 1024;
/// How long a failure is returned without a new request.
const BACKOFF: Duration = Duration::from_secs(10);

enum Schema {
    Avro(AvroSchema),
    Protobuf(ProtobufSchema),
    Json,
}

#[derive(Clone)]
struct Failure {
    message: String,
    at: Instant,
}

impl Failure {
    fn is_recent(&self) -> bool {
        self.at.elapsed() < BACKOFF
    }
}

/// Converts records in Confluent's wire format to JSON.
pub struct Decoder {
    registry: Registry,
    cache: HashMap<SchemaId, Result<Schema, Failure>>,
    cache_bytes: usize,
    /// Applies to all ids, so that they do not time out one after another.
    outage: Option<Failure>,
}

impl Decoder {
    #[must_use]
    pub fn new(registry: Registry) -> Self {
        Self { registry, cache: HashMap::new(), cache_bytes: 0, outage: None }
    }

    /// Returns a key or value as one line of JSON, or the reason why it cannot be decoded. Returns
    /// `None` if neither the data nor its schema header has a schema id. Blocks.
    pub fn decode(&mut self, data: &[u8], header: Option<&[u8]>) -> Option<Result<String, String>> {
        let (id, rest, payload) = match header.and_then(split_id) {
            Some((id, rest)) => (id, rest, Some(data)),
            None => split_id(data).map(|(id, rest)| (id, rest, None))?,
        };
        let json = self.schema(id).and_then(|schema| isolated(|| schema.decode(rest, payload)));
        Some(json.map_err(|error| format!("schema {id}: {error:#}")))
    }

    fn schema(&mut self, id: SchemaId) -> anyhow::Result<&Schema> {
        let is_usable = |it: &Result<_, Failure>| it.as_ref().err().is_none_or(Failure::is_recent);
        if !self.cache.get(&id).is_some_and(is_usable) {
            if let Some(outage) = self.outage.as_ref().filter(|outage| outage.is_recent()) {
                bail!("{}", outage.message);
            }
            self.load(id);
        }
        self.cache[&id].as_ref().map_err(|failure| anyhow!("{}", failure.message))
    }

    fn load(&mut self, id: SchemaId) {
        let source = self.registry.fetch(id);
        let bytes = ENTRY_BYTES + source.as_ref().map_or(0, Source::bytes);
        let schema = source.and_then(|it| isolated(|| Schema::parse(it))).map_err(|error| {
            // A parser's message may quote the whole schema.
            let message = format!("{error:#}").chars().take(ENTRY_BYTES / 2).collect();
            let failure = Failure { message, at: Instant::now() };
            self.outage = error.is::<Unreachable>().then(|| failure.clone());
            failure
        });
        self.cache_bytes += bytes;
        if self.cache_bytes > MAX_CACHE_BYTES {
            self.cache.clear();
            self.cache_bytes = bytes;
        }
        self.cache.insert(id, schema);
    }
}

impl Schema {
    fn parse(Source { kind, text, references }: Source) -> anyhow::Result<Self> {
        match kind.as_str() {
            "AVRO" => AvroSchema::parse(&text, &references).map(Self::Avro),
            "PROTOBUF" => ProtobufSchema::parse(text, references).map(Self::Protobuf),
            "JSON" => Ok(Self::Json),
            _ => bail!("the schema type {kind:?} is not supported"),
        }
    }

    /// `rest` follows the id. It includes the payload, unless the id was in a header.
    fn decode(&self, mut rest: &[u8], payload: Option<&[u8]>) -> anyhow::Result<String> {
        let bytes = payload.unwrap_or(rest).len();
        ensure!(bytes <= MAX_DATA_BYTES, "{bytes} bytes exceed the limit of {MAX_DATA_BYTES}");
        match self {
            Self::Avro(schema) => schema.decode(payload.unwrap_or(rest)),
            Self::Json => json::single_line(payload.unwrap_or(rest)),
            Self::Protobuf(schema) => {
                let message = schema.message(&mut rest)?;
                protobuf::decode(message, payload.unwrap_or(rest))
            }
        }
    }
}
