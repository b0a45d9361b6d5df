//! JSON Schema, drafts 4, 6, 7 (the default), 2019-09 and 2020-12.
//!
//! Validation follows the specification, and compatibility follows Confluent's registry. The two
//! interpret a schema differently, so each has its own model: a `Program` and a `Shape`.

mod canonical;
mod compatibility;
mod compiler;
mod decimal;
mod document;
mod parser;
mod pattern;
mod program;
mod resolver;
mod shape;
mod shape_loader;
mod syntax;
#[cfg(test)]
mod tests;
mod validator;

use crate::problem::{Incompatibility, Violation};
use anyhow::{Context as _, bail};
use canonical::KeyOrder;
use document::Tokens;
use program::Program;
use resolver::Resolver;
use shape::{Form, Shapes};

const MAX_SCHEMA_DEPTH: usize = 256;

pub(crate) struct JsonSchema {
    canonical: String,
    /// The name and canonical text of each reference.
    references: Vec<(String, String)>,
    program: Program,
}

impl JsonSchema {
    /// Accepts invalid keywords and unresolved references, which an imported schema may contain.
    /// `check` reports them, as does `validate` for a record that depends on them.
    pub(crate) fn parse(text: &str, references: &[(String, String)]) -> anyhow::Result<Self> {
        let canonical = reformat(text, KeyOrder::Original)?;
        let references = references.iter().map(|(name, text)| {
            let text = reformat(text, KeyOrder::Original);
            Ok((name.clone(), text.with_context(|| format!("reference {name}"))?))
        });
        let references = references.collect::<anyhow::Result<Vec<_>>>()?;
        let program = with_resolver(&canonical, &references, compiler::compile)?;
        Ok(Self { canonical, references, program })
    }

    /// Rejects a schema that cannot be registered.
    pub(crate) fn check(&self, normalize: bool) -> anyhow::Result<()> {
        if let Form::Typed(_, root) = self.shapes()?.root.form
            && normalize
            && let Some(name) = root.properties.keys().find(|name| name.starts_with("$$"))
        {
            bail!("the property name {name} must not start with $$");
        }
        Ok(())
    }

    pub(crate) fn canonical(&self) -> String {
        self.canonical.clone()
    }

    pub(crate) fn normalized(&self) -> String {
        reformat(&self.canonical, KeyOrder::Sorted).unwrap_or_else(|_| self.canonical())
    }

    /// Returns the reasons why this schema cannot read the records of `writer`. The `lenient`
    /// policy assumes that writers send only declared properties and that readers ignore others.
    pub(crate) fn incompatibilities(&self, writer: &Self, lenient: bool) -> Vec<Incompatibility> {
        let (side, error) = match (self.shapes(), writer.shapes()) {
            (Ok(reader), Ok(writer)) => return compatibility::compare(&reader, &writer, lenient),
            (Err(error), _) => ("reader", error),
            (_, Err(error)) => ("writer", error),
        };
        vec![Incompatibility {
            kind: "INVALID_SCHEMA",
            path: String::new(),
            reason: format!("the {side} schema is invalid: {error:#}"),
            remedy: "correct or delete that version, or set the compatibility level to NONE".into(),
        }]
    }

    pub(crate) fn validate(&self, payload: &[u8]) -> Result<(), Violation> {
        validator::validate(&self.program, payload)
    }

    pub(crate) fn encode(&self, json: &str) -> anyhow::Result<Vec<u8>> {
        match self.validate(json.as_bytes()) {
            Ok(()) => Ok(json.into()),
            Err(Violation { path, reason }) if path.is_empty() => bail!(reason),
            Err(Violation { path, reason }) => bail!("field {path}: {reason}"),
        }
    }

    /// Estimates the heap bytes.
    pub(crate) fn memory(&self) -> usize {
        let references = self.references.iter().map(|(name, text)| name.len() + text.len());
        // The program holds copies of names and constants.
        4 * (self.canonical.len() + references.sum::<usize>()) + self.program.memory()
    }

    /// Only registration needs shapes, so they are not cached.
    fn shapes(&self) -> anyhow::Result<Shapes> {
        with_resolver(&self.canonical, &self.references, shape_loader::load)?
    }
}

fn reformat(text: &str, order: KeyOrder) -> anyhow::Result<String> {
    let mut tokens = Tokens::default();
    Ok(canonical::print(parser::parse(text, MAX_SCHEMA_DEPTH, &mut tokens)?.root(), order))
}

/// Parses a schema and its references as one array, so that a position identifies any subschema.
fn with_resolver<T>(
    schema: &str,
    references: &[(String, String)],
    work: impl FnOnce(&Resolver) -> T,
) -> anyhow::Result<T> {
    let rest: String = references.iter().flat_map(|(_, text)| [",", text]).collect();
    let text = format!("[{schema}{rest}]");
    let mut tokens = Tokens::default();
    let document = parser::parse(&text, MAX_SCHEMA_DEPTH + 1, &mut tokens)?;
    let names = references.iter().map(|(name, _)| name.as_str());
    Ok(work(&Resolver::new(document.root(), names)?))
}
