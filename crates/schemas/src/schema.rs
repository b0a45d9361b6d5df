//! A parsed schema of any format. Except for validation, its methods need an isolated stack.

use crate::avro::AvroSchema;
use crate::json_schema::JsonSchema;
use crate::problem::{Incompatibility, Violation};
use crate::protobuf::ProtobufSchema;
use anyhow::{bail, ensure};
use serde::{Deserialize, Serialize};

/// For a schema together with its references.
pub(crate) const MAX_SCHEMA_BYTES: usize = 1024 * 1024;

/// Includes indirect references.
pub(crate) const MAX_REFERENCES: usize = 256;

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "UPPERCASE")]
pub(crate) enum Format {
    Avro,
    Json,
    Protobuf,
}

impl Format {
    pub(crate) fn parse(name: Option<&str>) -> anyhow::Result<Self> {
        Ok(match name {
            None | Some("" | "AVRO") => Self::Avro,
            Some("JSON") => Self::Json,
            Some("PROTOBUF") => Self::Protobuf,
            Some(name) => {
                bail!("the schema type {name:?} is not supported: expected AVRO, JSON or PROTOBUF")
            }
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Reference {
    pub(crate) name: String,
    pub(crate) subject: String,
    /// In a request, -1 is the latest version.
    pub(crate) version: i32,
}

/// A schema with everything that it needs.
pub(crate) struct Source {
    pub(crate) format: Format,
    pub(crate) text: String,
    /// Names and texts. Each follows those that it uses.
    pub(crate) references: Vec<(String, String)>,
}

impl Source {
    pub(crate) fn bytes(&self) -> usize {
        let references = self.references.iter().map(|(name, text)| name.len() + text.len());
        self.text.len() + references.sum::<usize>()
    }

    pub(crate) fn check_size(&self) -> anyhow::Result<()> {
        ensure!(
            self.bytes() <= MAX_SCHEMA_BYTES,
            "with its references, it exceeds {MAX_SCHEMA_BYTES} bytes"
        );
        Ok(())
    }
}

pub(crate) enum Schema {
    Avro(Box<AvroSchema>),
    Json(Box<JsonSchema>),
    Protobuf(Box<ProtobufSchema>),
}

macro_rules! any_format {
    ($schema:expr, $($call:tt)*) => {
        match $schema {
            Schema::Avro(it) => it.$($call)*,
            Schema::Json(it) => it.$($call)*,
            Schema::Protobuf(it) => it.$($call)*,
        }
    };
}

impl Schema {
    pub(crate) fn parse(source: &Source) -> anyhow::Result<Self> {
        source.check_size()?;
        let Source { format, text, references } = source;
        Ok(match format {
            Format::Avro => Self::Avro(AvroSchema::parse(text, references)?.into()),
            Format::Json => Self::Json(JsonSchema::parse(text, references)?.into()),
            Format::Protobuf => Self::Protobuf(ProtobufSchema::parse(text, references)?.into()),
        })
    }

    /// Applies the stricter rules for new schemas.
    pub(crate) fn check(&self, normalize: bool) -> anyhow::Result<()> {
        any_format!(self, check(normalize))
    }

    pub(crate) fn text(&self, normalize: bool) -> String {
        if normalize { any_format!(self, normalized()) } else { any_format!(self, canonical()) }
    }

    pub(crate) fn memory(&self) -> usize {
        any_format!(self, memory())
    }

    pub(crate) fn incompatibilities(
        &self,
        writer: &Self,
        is_lenient: bool,
    ) -> Vec<Incompatibility> {
        match (self, writer) {
            (Self::Avro(reader), Self::Avro(writer)) => reader.incompatibilities(writer),
            (Self::Json(reader), Self::Json(writer)) => {
                reader.incompatibilities(writer, is_lenient)
            }
            (Self::Protobuf(reader), Self::Protobuf(writer)) => reader.incompatibilities(writer),
            _ => vec![Incompatibility {
                kind: "SCHEMA_TYPE_CHANGED",
                path: String::new(),
                reason: "the schemas have different types".to_owned(),
                remedy: "use another subject".to_owned(),
            }],
        }
    }

    /// `rest` follows the id. It includes the payload, unless the id was in a header.
    pub(crate) fn validate(&self, rest: &[u8], payload: Option<&[u8]>) -> Result<(), Violation> {
        match self {
            Self::Avro(schema) => schema.validate(payload.unwrap_or(rest)),
            Self::Json(schema) => schema.validate(payload.unwrap_or(rest)),
            Self::Protobuf(schema) => schema.validate(rest, payload),
        }
    }
}
