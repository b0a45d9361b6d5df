//! Converts JSON to Confluent's wire format.

use crate::client::{Entry, RegistryClient, subject_path};
use crate::schema::Schema;
use crate::stack::isolated;
use anyhow::{Context as _, ensure};

pub struct Encoder {
    id: u32,
    schema: Schema,
    message: Option<String>,
}

impl Encoder {
    /// Uses the subject's latest version by default, and the first message of a Protobuf schema. Blocks.
    ///
    /// # Errors
    /// The schema cannot be fetched or parsed.
    pub fn new(
        registry: &RegistryClient,
        subject: &str,
        version: Option<u32>,
        message: Option<String>,
    ) -> anyhow::Result<Self> {
        let version = version.map_or_else(|| "latest".to_owned(), |it| it.to_string());
        let entry: Entry =
            registry.get(&format!("{}/versions/{version}", subject_path("subjects", subject)))?;
        let id = entry.id.context("the registry returned no id")?;
        let source = registry.resolve(entry)?;
        let schema = isolated(|| Schema::parse(&source))?;
        ensure!(
            message.is_none() || matches!(schema, Schema::Protobuf(_)),
            "only Protobuf schemas have messages"
        );
        Ok(Self { id, schema, message })
    }

    /// # Errors
    /// The JSON does not conform to the schema.
    pub fn encode(&self, json: &[u8]) -> anyhow::Result<Vec<u8>> {
        let json = std::str::from_utf8(json)?;
        let payload = isolated(|| match &self.schema {
            Schema::Avro(schema) => schema.encode(json),
            Schema::Json(schema) => schema.encode(json),
            Schema::Protobuf(schema) => schema.encode(json, self.message.as_deref()),
        })?;
        Ok([&[0][..], &self.id.to_be_bytes(), &payload].concat())
    }
}
