//! Protobuf schemas, which arrive as text or as file descriptors in base64.

mod built_in;
mod compatibility;
mod compiler;
mod decompiler;
mod indexes;
mod lexer;
mod linker;
mod normalization;
mod parser;
mod printer;
#[cfg(test)]
mod record_tests;
mod records;
#[cfg(test)]
mod schema_tests;
mod syntax;
mod types;
mod validation;

use crate::problem::{Incompatibility, Violation};
use anyhow::{Context as _, anyhow, bail};
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use compiler::Target;
use indexes::MessageIndexes;
use linker::FileSet;
use prost_reflect::{DescriptorPool, MessageDescriptor};
use std::sync::OnceLock;
use types::Types;

pub(crate) struct ProtobufSchema {
    canonical: String,
    files: FileSet,
    types: Types,
    indexes: MessageIndexes,
    /// Only JSON needs the pool, which rejects some schemas that Confluent stores.
    pool: OnceLock<anyhow::Result<DescriptorPool>>,
    reference_bytes: usize,
}

impl ProtobufSchema {
    /// `references` are the paths and schemas of the imports, including indirect ones.
    pub(crate) fn parse(text: &str, references: &[(String, String)]) -> anyhow::Result<Self> {
        let mut file = linker::read(text)?;
        let mut files = linker::link(file.clone(), references)?;
        // A descriptor's custom options can be read only after their definitions are compiled.
        if let Some(bytes) = linker::descriptor_bytes(text)
            && let Some(file_type) = compiler::extended_file_type(&files)?
        {
            file = decompiler::decompile(&bytes, file_type)?;
            files = linker::link(file.clone(), references)?;
        }
        let types = Types::new(&files);
        Ok(Self {
            canonical: printer::print(&file),
            indexes: MessageIndexes::new(&types),
            pool: OnceLock::new(),
            reference_bytes: references.iter().map(|(path, text)| path.len() + text.len()).sum(),
            files,
            types,
        })
    }

    /// Applies the additional rules for new schemas.
    pub(crate) fn check(&self, normalize: bool) -> anyhow::Result<()> {
        if let Some(name) = &self.files.root.undefined_type {
            bail!("the type {name} is not defined; declare it, or add a reference to its file");
        }
        // Confluent's Java client can use a package with hyphens, although no compiler accepts it.
        if !self.types.package.contains('-') {
            compiler::compile(&self.files.root, Target::Client)?;
        }
        if normalize {
            parser::parse(&self.normalized()).context("the schema cannot be normalized")?;
        }
        Ok(())
    }

    /// Returns text without comments, in which message indexes keep their meaning.
    pub(crate) fn canonical(&self) -> String {
        self.canonical.clone()
    }

    /// Returns the same text for a descriptor and its source. The text has no explicit map
    /// entries, so the indexes of the nested messages that followed them change.
    pub(crate) fn normalized(&self) -> String {
        printer::print(&normalization::normalize(self.files.root.file.clone(), &self.types))
    }

    /// Returns the file descriptor in base64, or the text if it does not compile.
    pub(crate) fn serialized(&self) -> String {
        compiler::serialize(&self.files, &self.types)
            .map_or_else(|_| self.canonical(), |it| STANDARD.encode(it))
    }

    pub(crate) fn incompatibilities(&self, writer: &Self) -> Vec<Incompatibility> {
        compatibility::incompatibilities(&self.types, &writer.types)
    }

    /// Without `payload`, the payload follows the message indexes.
    pub(crate) fn validate(
        &self,
        mut indexes: &[u8],
        payload: Option<&[u8]>,
    ) -> Result<(), Violation> {
        let (message, mut others) = self
            .indexes
            .read(&self.types, &mut indexes)
            .map_err(|it| *validation::violation(it))?;
        let validate = |it| validation::validate(&self.types, it, payload.unwrap_or(indexes));
        match validate(message) {
            Err(violation) if others.all(|it| validate(it).is_err()) => Err(*violation),
            _ => Ok(()),
        }
    }

    /// Returns one line of JSON. Without `payload`, the payload follows the message indexes.
    pub(crate) fn decode(
        &self,
        mut indexes: &[u8],
        payload: Option<&[u8]>,
    ) -> anyhow::Result<String> {
        let (message, mut others) =
            self.indexes.read(&self.types, &mut indexes).map_err(anyhow::Error::msg)?;
        let decode = |it| records::decode(self.message(it)?, payload.unwrap_or(indexes));
        decode(message).or_else(|error| others.find_map(|it| decode(it).ok()).ok_or(error))
    }

    /// Returns the message indexes and the payload. `message` may omit the package, and defaults
    /// to the first message.
    pub(crate) fn encode(&self, json: &str, message: Option<&str>) -> anyhow::Result<Vec<u8>> {
        let (message, indexes) = self.indexes.write(&self.types, message)?;
        let payload = records::encode(self.message(message)?, json)?;
        // `prost-reflect` does not check required fields.
        validation::validate(&self.types, message, &payload)
            .map_err(|it| anyhow!("{}: {}", it.path, it.reason))?;
        Ok([indexes, payload].concat())
    }

    /// Estimates the heap bytes, including the pool that may be built later.
    pub(crate) fn memory(&self) -> usize {
        let text_bytes = self.canonical.len() + self.reference_bytes + self.files.name_bytes;
        16 * 1024 + 2560 * self.files.elements + 10 * text_bytes
    }

    fn message(&self, index: usize) -> anyhow::Result<MessageDescriptor> {
        let compile = || records::add_unknown_type(compiler::pool(&self.files, Target::Records)?);
        let pool = self.pool.get_or_init(compile).as_ref().map_err(|it| anyhow!("{it:#}"))?;
        let name = self.types.messages[index].full_name();
        pool.get_message_by_name(name).with_context(|| format!("{name} was not compiled"))
    }
}
