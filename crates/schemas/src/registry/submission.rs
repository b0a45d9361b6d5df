//! The schema in a request's body, and the search for a version that equals it.

use super::config::Contract;
use super::context::{Context, Right};
use super::error::{Code, Error, Result};
use super::record::{Definition, Version, digest};
use super::request::check_subject;
use crate::schema::{Format, MAX_REFERENCES, MAX_SCHEMA_BYTES, Reference, Schema};
use serde::Deserialize;
use serde::de::IgnoredAny;
use serde_json::Value;
use serde_json::value::RawValue;
use std::collections::BTreeSet;
use uuid::Uuid;

#[derive(Deserialize)]
#[serde(rename_all = "camelCase")]
struct Body {
    schema: Option<String>,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    metadata: Option<Box<RawValue>>,
    rule_set: Option<Box<RawValue>>,
    id: Option<i32>,
    version: Option<i32>,
    guid: Option<String>,
    schema_tags_to_add: Option<Vec<IgnoredAny>>,
    schema_tags_to_remove: Option<Vec<IgnoredAny>>,
}

pub(super) struct Submission {
    pub(super) definition: Definition,
    pub(super) id: Option<u32>,
    pub(super) number: Option<i32>,
    pub(super) guid: Option<Uuid>,
}

pub(super) fn check_size(definition: &Definition) -> Result<()> {
    match definition.bytes() <= MAX_SCHEMA_BYTES {
        true => Ok(()),
        false => Err(Error::invalid_schema(format_args!("it exceeds {MAX_SCHEMA_BYTES} bytes"))),
    }
}

impl Context<'_> {
    /// Resolves the references, which may be soft-deleted.
    pub(super) fn submission(&self) -> Result<Submission> {
        let malformed = |error: &dyn std::fmt::Display| {
            Code::BadRequest.with(format_args!("Invalid body: {error}"))
        };
        let body: Body = serde_json::from_str(&self.request.body).map_err(|it| malformed(&it))?;
        if body
            .schema_tags_to_add
            .iter()
            .chain(&body.schema_tags_to_remove)
            .any(|it| !it.is_empty())
        {
            return Err(Error::unsupported("tags"));
        }
        let references = body.references.unwrap_or_default();
        if references.len() > MAX_REFERENCES {
            return Err(Error::invalid_schema(format_args!(
                "it has more than {MAX_REFERENCES} references"
            )));
        }
        let contract =
            |raw: Option<Box<RawValue>>| raw.map(|it| Contract::parse(it.get())).transpose();
        let definition = Definition {
            format: Format::parse(body.schema_type.as_deref()).map_err(Error::invalid_schema)?,
            text: body.schema.unwrap_or_default(),
            references: references.into_iter().map(|it| self.resolve(it)).collect::<Result<_>>()?,
            metadata: contract(body.metadata)?,
            rules: contract(body.rule_set)?,
        };
        check_size(&definition)?;
        Ok(Submission {
            definition,
            id: body.id.filter(|it| *it > 0).map(i32::unsigned_abs),
            number: body.version.filter(|it| *it > 0),
            guid: body
                .guid
                .filter(|it| !it.is_empty())
                .map(|it| it.parse())
                .transpose()
                .map_err(|it| malformed(&it))?,
        })
    }

    fn resolve(&self, Reference { name, subject, version }: Reference) -> Result<(Reference, u32)> {
        let (subject, number) =
            (check_subject(&subject)?.to_owned(), (version != -1).then_some(version));
        self.require_version(&subject, number)?;
        let missing = |_| {
            Error::invalid_schema(format_args!(
                "no schema reference found for subject \"{subject}\" and version {version}"
            ))
        };
        let (version, found) =
            self.state.version(&subject, number, number.is_some()).map_err(missing)?;
        Ok((Reference { name, subject, version }, found.id))
    }

    pub(super) fn parse(&self, definition: &Definition) -> Result<Schema> {
        if definition.text.trim().is_empty() {
            return Err(Error::invalid_schema("it is empty"));
        }
        self.state
            .source(definition)
            .and_then(|it| Schema::parse(&it))
            .map_err(Error::invalid_schema)
    }

    pub(super) fn normalizes(&self, subject: &str) -> bool {
        self.request.flag("normalize") || self.state.config(subject).normalize == Some(true)
    }

    /// Applies the stricter rules for new schemas, unless they are turned off.
    pub(super) fn check_strictly(&self, subject: &str, schema: &Schema) -> Result<()> {
        if self.state.config(subject).validate_new_schemas == Some(false) {
            return Ok(());
        }
        schema.check(self.normalizes(subject)).map_err(Error::invalid_schema)
    }

    /// The latest version that equals a schema. It compares parsed forms, because an imported text was
    /// formatted by another registry. Metadata and rules count only if the request has them.
    pub(super) fn find(
        &self,
        subject: &str,
        (definition, schema): (&Definition, &Schema),
        normalize: bool,
        deleted: bool,
    ) -> Option<(i32, Version)> {
        let (text, config) = (schema.text(normalize), self.state.config(subject));
        let expected = digest(&text);
        let matches_contract = |layers: [&Option<Contract>; 3], stored: &Option<Contract>| {
            layers[1].is_none()
                || layers[1] == stored
                || Contract::merged(layers.map(Option::as_ref)) == *stored
        };
        self.state.versions_of(subject, deleted).rfind(|(_, version)| {
            self.state.schema(version.id).is_ok_and(|(_, stored)| {
                let [given, known] =
                    [definition, stored].map(|it| BTreeSet::from_iter(&it.references));
                let is_equal = || stored.text == text || self.cache.digest(self.state, version.id, normalize) == Some(expected);
// Java's generated classes have their references inlined.
let is_inlined = || {
    stored.format == Format::Avro && matches!((schema, self.cache.parsed(self.state, version.id).as_deref()), (Schema::Avro(a), Ok(Schema::Avro(b))) if a.resolved() == b.resolved())
};
stored.format == definition.format && (if given == known { is_equal() } else { given.is_empty() && is_inlined() }) && matches_contract(
                        [&config.default_metadata, &definition.metadata, &config.override_metadata],
                        &stored.metadata,
                    )
                    && matches_contract(
                        [&config.default_rule_set, &definition.rules, &config.override_rule_set],
                        &stored.rules,
                    )
            })
        })
    }

    /// Finds an imported schema that cannot be parsed.
    pub(super) fn find_exact(
        &self,
        subject: &str,
        definition: &Definition,
        deleted: bool,
    ) -> Option<(i32, Version)> {
        self.state
            .versions_of(subject, deleted)
            .rfind(|(_, it)| self.state.schema(it.id).is_ok_and(|(_, it)| it == definition))
    }

    pub(super) fn look_up(&self, subject: &str) -> Result<Value> {
        self.require(Right::Read(subject))?;
        let deleted = self.request.flag("deleted");
        self.state.version(subject, None, deleted)?;
        let Submission { definition, .. } = self.submission()?;
        let found = match self.parse(&definition) {
            Ok(schema) => [self.normalizes(subject), true].into_iter().find_map(|normalize| {
                self.find(subject, (&definition, &schema), normalize, deleted)
            }),
            Err(_) => self.find_exact(subject, &definition, deleted),
        };
        self.describe_version(
            subject,
            found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?,
        )
    }
}
