//! Avro schemas and records. Confluent's registry uses Avro's Java library, so parsing, printing
//! and compatibility follow that library where the specification leaves a choice.

mod binary;
mod compatibility;
mod decimal;
mod decode;
mod defaults;
mod document;
mod encode;
mod logical;
mod model;
mod parse;
mod path;
mod print;
#[cfg(test)]
mod tests;
mod validate;

use crate::problem::{Incompatibility, Violation};
use anyhow::{Context as _, bail};
use document::Json;
use model::Model;
use print::Form;

pub(crate) struct AvroSchema(Model);

impl AvroSchema {
    /// Each reference must follow those that it uses.
    pub(crate) fn parse(text: &str, references: &[(String, String)]) -> anyhow::Result<Self> {
        parse::parse(text, references).map(Self)
    }

    /// Applies the rules for new schemas, such as valid names and defaults.
    pub(crate) fn check(&self, normalize: bool) -> anyhow::Result<()> {
        if let Some(defect) = &self.0.defect {
            bail!("{defect}");
        }
        defaults::check(&self.0)?;
        // Printing moves each definition to its first use, which can increase the nesting.
        let stored = if normalize { self.normalized() } else { self.canonical() };
        Json::parse(&stored).map(drop).context("the canonical form of the schema is invalid")
    }

    pub(crate) fn canonical(&self) -> String {
        print::print(&self.0, Form::Canonical)
    }

    pub(crate) fn normalized(&self) -> String {
        print::print(&self.0, Form::Normalized)
    }

    /// The canonical text with its references inlined, which is what Java serializers look up.
    pub(crate) fn resolved(&self) -> String {
        print::print(&self.0, Form::Resolved)
    }

    /// Lists the reasons why this schema cannot read records of `writer`.
    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::compare(&self.0, &writer.0)
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        validate::validate(&self.0, payload)
    }

    pub(crate) fn encode(&self, json: &str) -> anyhow::Result<Vec<u8>> {
        encode::encode(&self.0, &Json::parse(json)?)
    }

    pub(crate) fn decode(&self, payload: &[u8]) -> anyhow::Result<String> {
        decode::decode(&self.0, payload)
    }

    /// Estimates the heap bytes.
    pub(crate) fn memory(&self) -> usize {
        self.0.memory()
    }
}
