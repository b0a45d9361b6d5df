//! Decides whether a reader schema can read every record of a writer schema, by the rules of
//! schema resolution. As in Confluent's registry, logical types and namespaces are ignored.

use super::model::{Field, Fields, Kind, Model, Type, TypeId, split_name};
use super::path::{self, Segment};
use crate::problem::Incompatibility;
use indexmap::IndexSet;
use std::collections::HashMap;
use std::iter::once;

const MAX_REPORTED: usize = 20;
const MAX_LISTED_SYMBOLS: usize = 10;
/// Two recursive schemas can pair every type of one with every type of the other.
const MAX_STEPS: usize = 2_000_000;
const MAX_PATH_SEGMENTS: usize = 1024;

const MISSING_UNION_BRANCH: &str = "MISSING_UNION_BRANCH";

pub(super) fn compare(reader: &Model, writer: &Model) -> Vec<Incompatibility> {
    let mut comparison = Comparison {
        reader,
        writer,
        visited: HashMap::new(),
        path: Vec::new(),
        found: Vec::new(),
        failures: 0,
        steps: 0,
    };
    match comparison.types(reader.root, writer.root) {
        Ok(()) => comparison.found,
        Err(LimitExceeded) => vec![Incompatibility {
            kind: "SCHEMA_TOO_COMPLEX",
            path: String::new(),
            reason: "the schemas are too complex to compare".into(),
            remedy: "use smaller unions and fewer recursive types".into(),
        }],
    }
}

struct LimitExceeded;

type Result<T = ()> = std::result::Result<T, LimitExceeded>;

struct Comparison<'a> {
    reader: &'a Model,
    writer: &'a Model,
    /// Whether a pair of named types is compatible. A pair in progress is assumed to be.
    visited: HashMap<(TypeId, TypeId), bool>,
    path: Vec<Segment<'a>>,
    found: Vec<Incompatibility>,
    /// Also counts the incompatibilities that `found` omits.
    failures: usize,
    steps: usize,
}

impl<'a> Comparison<'a> {
    fn types(&mut self, reader_id: TypeId, writer_id: TypeId) -> Result {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        self.spend(writer.label())?;
        match (&reader.kind, &writer.kind) {
            (_, Kind::Union(branches)) => {
                branches.iter().try_for_each(|&id| self.types(reader_id, id))
            }
            (Kind::Union(branches), _) => self.union(branches, writer_id),
            (Kind::Array(reader), Kind::Array(writer)) | (Kind::Map(reader), Kind::Map(writer)) => {
                self.within(Segment::Items, |it| it.types(*reader, *writer))
            }
            _ if !kinds_match(&reader.kind, &writer.kind) => {
                let (reader, writer) = (describe(reader), describe(writer));
                self.report(
                    "TYPE_MISMATCH",
                    format!("the reader's type {reader} cannot read the writer's type {writer}"),
                    "keep the type, or add a field with a new name and a default",
                )
            }
            _ if reader.name.is_some() => self.named(reader_id, writer_id),
            _ => Ok(()),
        }
    }

    fn union(&mut self, branches: &[TypeId], writer_id: TypeId) -> Result {
        let writer = &self.writer[writer_id];
        let (reported, failures) = (self.found.len(), self.failures);
        for &id in branches {
            let reader = &self.reader[id];
            if self.names_match(reader, writer)? && kinds_match(&reader.kind, &writer.kind) {
                let before = self.failures;
                self.types(id, writer_id)?;
                if self.failures == before {
                    self.found.truncate(reported);
                    self.failures = failures;
                    return Ok(());
                }
            }
        }
        if self.failures == failures {
            return self.report(
                MISSING_UNION_BRANCH,
                format!("the reader's union lacks the writer's type {}", describe(writer)),
                "include the type in the reader's union",
            );
        }
        // Confluent reports only the union. The causes inside the branch are more useful.
        self.found[reported..].iter_mut().for_each(|it| it.kind = MISSING_UNION_BRANCH);
        Ok(())
    }

    fn named(&mut self, reader_id: TypeId, writer_id: TypeId) -> Result {
        let (reader, writer) = (&self.reader[reader_id], &self.writer[writer_id]);
        let (pair, failures) = ((reader_id, writer_id), self.failures);
        let (reader_name, writer_name) = (reader.label(), writer.label());
        match self.visited.get(&pair) {
            Some(true) => return Ok(()),
            Some(false) if failures > 0 => {
                self.failures += 1;
                return Ok(());
            }
            // A failed pair is compared again if a union has discarded its incompatibilities.
            Some(false) | None => self.visited.insert(pair, true),
        };
        if !self.names_match(reader, writer)? {
            self.report(
                "NAME_MISMATCH",
                format!("the reader names the type {reader_name}, and the writer {writer_name}"),
                "keep the name, or add the writer's full name to the reader's aliases",
            )?;
        }
        match (&reader.kind, &writer.kind) {
            (Kind::Record { fields, .. }, Kind::Record { fields: written, .. }) => {
                for (name, field) in fields {
                    self.within(Segment::Field(name), |it| it.field(name, field, written))?;
                }
            }
            (Kind::Enum { symbols, default: None }, Kind::Enum { symbols: written, .. }) => {
                self.symbols(symbols, written)?;
            }
            (Kind::Fixed(size), Kind::Fixed(written)) if size != written => self.report(
                "FIXED_SIZE_MISMATCH",
                format!("the reader's fixed type has {size} bytes, and the writer's {written}"),
                "keep the size, or add a field with a new name and a default",
            )?,
            _ => {}
        }
        self.visited.insert(pair, self.failures == failures);
        Ok(())
    }

    fn field(&mut self, name: &String, field: &Field, written: &Fields) -> Result {
        let names = || once(name).chain(&field.aliases);
        names().try_for_each(|name| self.spend(name))?;
        let mut sources = names().filter_map(|name| written.get(name));
        match (sources.next(), sources.next()) {
            (Some(source), None) => self.types(field.type_id, source.type_id),
            (Some(_), Some(_)) => self.report(
                "NAME_MISMATCH",
                "the writer matches more than one name or alias of the reader's field".into(),
                "remove the ambiguous alias",
            ),
            (None, _) if field.default.is_some() => Ok(()),
            (None, _) => self.report(
                "READER_FIELD_MISSING_DEFAULT_VALUE",
                format!("the reader's field {name} has no default, and the writer lacks the field"),
                "give the field a default in the reader schema, or keep it in both schemas",
            ),
        }
    }

    fn symbols(&mut self, symbols: &IndexSet<String>, written: &IndexSet<String>) -> Result {
        written.iter().try_for_each(|symbol| self.spend(symbol))?;
        let mut missing: Vec<_> = written.difference(symbols).map(String::as_str).collect();
        if missing.is_empty() {
            return Ok(());
        }
        if missing.len() > MAX_LISTED_SYMBOLS {
            missing.splice(MAX_LISTED_SYMBOLS.., ["..."]);
        }
        self.report(
            "MISSING_ENUM_SYMBOLS",
            format!("the reader's enum lacks the writer's symbols {}", missing.join(", ")),
            "include the symbols in the reader's enum, or give that enum a default",
        )
    }

    fn names_match(&mut self, reader: &Type, writer: &Type) -> Result<bool> {
        self.spend(reader.label())?;
        let (Some(reader), Some(writer)) = (&reader.name, &writer.name) else { return Ok(true) };
        once(&writer.full).chain(&reader.aliases).try_for_each(|name| self.spend(name))?;
        Ok(split_name(&reader.full).1 == split_name(&writer.full).1
            || reader.aliases.contains(&writer.full))
    }

    fn within(
        &mut self,
        segment: Segment<'a>,
        compare: impl FnOnce(&mut Self) -> Result,
    ) -> Result {
        self.path.push(segment);
        compare(self)?;
        self.path.pop();
        Ok(())
    }

    fn report(&mut self, kind: &'static str, reason: String, remedy: &str) -> Result {
        self.failures += 1;
        self.spend(&reason)?;
        if self.found.len() < MAX_REPORTED {
            let path = path::format(self.path.iter().copied());
            self.spend(&path)?;
            self.found.push(Incompatibility { kind, path, reason, remedy: remedy.into() });
        }
        Ok(())
    }

    /// Accounts for a step that hashes, compares or formats `text`.
    fn spend(&mut self, text: &str) -> Result {
        self.steps += 1 + text.len() / 64;
        let is_exceeded = self.steps > MAX_STEPS || self.path.len() > MAX_PATH_SEGMENTS;
        if is_exceeded { Err(LimitExceeded) } else { Ok(()) }
    }
}

/// Whether the kinds are the same, or the writer's can be promoted to the reader's.
fn kinds_match(reader: &Kind, writer: &Kind) -> bool {
    match (reader, writer) {
        (Kind::Long, Kind::Int)
        | (Kind::Float, Kind::Int | Kind::Long)
        | (Kind::Double, Kind::Int | Kind::Long | Kind::Float)
        | (Kind::String, Kind::Bytes)
        | (Kind::Bytes, Kind::String) => true,
        _ => reader.keyword() == writer.keyword(),
    }
}

fn describe(schema: &Type) -> String {
    match &schema.name {
        Some(name) => format!("{} ({})", name.full, schema.kind.keyword()),
        None => schema.kind.keyword().into(),
    }
}
