//! Registers and imports schemas.

use super::config::{Contract, Mode};
use super::context::{Context, Outcome, Right};
use super::error::{Code, Error, Result};
use super::read::{describe, with_version};
use super::record::{Change, Definition, StoredSchema, Version};
use super::submission::{Submission, check_size};
use crate::frame::SchemaId;
use crate::schema::{Reference, Schema};
use serde_json::json;
use uuid::Uuid;

/// Bounds the work of a transitive check, and the batch that deletes a subject.
const MAX_VERSIONS: usize = 10_000;

impl Context<'_> {
    pub(super) fn register(&self, subject: &str) -> Result<Outcome> {
        self.require(Right::Register(subject))?;
        let mut submission = self.submission()?;
        if let Some(id) = submission.id {
            return self.import(subject, id, submission);
        }
        let latest =
            self.state.version(subject, None, false).and_then(|(_, it)| self.state.schema(it.id));
        let (latest, definition) = (latest.ok().map(|(_, it)| it), &mut submission.definition);
        // Such a request changes only the metadata or the rules.
        if definition.text.is_empty()
            && (definition.metadata.is_some() || definition.rules.is_some())
            && let Some(latest) = latest
        {
            *definition = Definition {
                metadata: definition.metadata.take(),
                rules: definition.rules.take(),
                ..latest.clone()
            };
        }
        let (schema, normalize) = (self.parse(definition), self.normalizes(subject));
        let existing = match &schema {
            Ok(schema) => self.find(subject, (definition, schema), normalize, false),
            Err(_) => self.find_exact(subject, definition, false),
        };
        // Producers register at every start, so this succeeds in every mode.
        if let Some(version) =
            existing.filter(|it| submission.number.is_none_or(|number| number == it.0))
        {
            return Ok(Outcome::new(&self.describe_version(subject, version)?, []));
        }
        self.require(Right::AddVersion(subject))?;
        self.state.check_writable(subject)?;
        if self.state.mode(subject) == Mode::Import {
            return Err(Code::NotPermitted
                .with(format_args!("Subject {subject} is in import mode, which requires an id. If `ottla schema copy` was interrupted, repeat it")));
        }
        let (schema, number) = (schema?, self.next_number(subject)?);
        if submission.number.is_some_and(|it| it != number) {
            return Err(Error::invalid_schema(format_args!("the next version is {number}")));
        }
        self.check_new(subject, definition, &schema)?;

        let config = self.state.config(subject);
        let metadata = definition.metadata.as_ref().or(latest.and_then(|it| it.metadata.as_ref()));
        definition.metadata = Contract::merged([
            config.default_metadata.as_ref(),
            metadata,
            config.override_metadata.as_ref(),
        ]);
        let rules = definition.rules.as_ref().or(latest.and_then(|it| it.rules.as_ref()));
        definition.rules = Contract::merged([
            config.default_rule_set.as_ref(),
            rules,
            config.override_rule_set.as_ref(),
        ]);
        if normalize {
            definition.references.sort();
            definition.references.dedup();
        }
        let submitted = std::mem::replace(&mut definition.text, schema.text(normalize));
        check_size(definition)?;
        // Formatting can make a schema exceed a limit.
        if submitted != definition.text {
            self.parse(definition)?;
        }
        if let Some(id) = self.state.id_with(definition.fingerprint()) {
            return self.add(subject, number, (id, None), submission.definition, None);
        }
        let (id, follows_gap) = self.origin.next_id(self.state);
        let cursor = Change::Ids(self.origin.cursor(id + 1));
        let outcome = self.add(subject, number, (id, None), submission.definition, Some(cursor))?;
        Ok(Outcome { skipped_to: follows_gap.then_some(id), ..outcome })
    }

    fn check_new(&self, subject: &str, definition: &Definition, schema: &Schema) -> Result<()> {
        for (Reference { subject, version, .. }, _) in &definition.references {
            let deleted = |_| {
                Error::invalid_schema(format_args!(
                    "version {version} of the referenced subject \"{subject}\" is deleted"
                ))
            };
            self.state.version(subject, Some(*version), false).map_err(deleted)?;
        }
        // Such a caller could turn the checks off anyway, but not for only one request.
        if self.request.flag("unchecked") {
            return self.require(Right::Configure(subject));
        }
        self.check_strictly(subject, schema)?;
        let conflicts = self.conflicts(subject, schema, self.state.versions_of(subject, false))?;
        if conflicts.is_empty() {
            return Ok(());
        }
        Err(Code::Incompatible.with(format_args!(
            "Schema being registered is incompatible with an earlier schema for subject \"{subject}\" at level {}, details: {}",
            json!(self.state.config(subject).compatibility),
            conflicts.join(" ")
        )))
    }

    /// Stores the text unchanged and unparsed, because the source has accepted it.
    fn import(
        &self,
        subject: &str,
        id: u32,
        Submission { definition, number, guid, .. }: Submission,
    ) -> Result<Outcome> {
        self.require(Right::Administer)?;
        if self.state.mode(subject) != Mode::Import {
            return Err(
                Code::NotPermitted.with(format_args!("Subject {subject} is not in import mode"))
            );
        }
        if definition.text.is_empty() {
            return Err(Error::invalid_schema("it is empty"));
        }
        if self.state.schemas.get(&id).is_some_and(|it| it.fingerprint != definition.fingerprint())
        {
            return Err(Code::NotPermitted.with(format_args!("Overwrite new schema with id {id} is not permitted: an id never changes its meaning")));
        }
        let existing = match number {
            Some(_) => self.state.version(subject, number, true).ok(),
            None => self.state.versions_of(subject, false).rfind(|(_, it)| it.id == id),
        };
        let number = match existing {
            Some((number, version)) if version.id != id => {
                return Err(Code::NotPermitted.with(format_args!(
                    "Version {number} of subject {subject} already has id {}",
                    version.id
                )));
            }
            Some((number, _)) => number,
            None => number.map_or_else(|| self.next_number(subject), Ok)?,
        };
        let cursor = Change::Ids(self.origin.cursor_after_import(self.state, id));
        self.add(subject, number, (id, guid), definition, Some(cursor))
    }

    fn next_number(&self, subject: &str) -> Result<i32> {
        let last = self.state.version(subject, None, true).map_or(0, |(number, _)| number);
        last.checked_add(1).ok_or_else(|| {
            Code::InvalidVersion.with("The subject has the highest possible version")
        })
    }

    fn add(
        &self,
        subject: &str,
        number: i32,
        (id, guid): (u32, Option<Uuid>),
        definition: Definition,
        cursor: Option<Change>,
    ) -> Result<Outcome> {
        self.state.check_space()?;
        if self.state.versions_of(subject, true).count() >= MAX_VERSIONS {
            return Err(Code::NotPermitted.with(format_args!(
                "A subject is limited to {MAX_VERSIONS} versions: delete unused ones permanently"
            )));
        }
        let fingerprint = definition.fingerprint();
        // The GUID covers neither the format nor the content of references, and MD5 has collisions.
        let is_free = |guid: &Uuid| {
            let mut owners = self
                .state
                .ids_of(SchemaId::Guid(*guid))
                .filter_map(|it| self.state.schemas.get(&it));
            owners.all(|it| it.fingerprint == fingerprint)
        };
        let guid = match (self.state.schemas.get(&id), guid) {
            (Some(stored), _) => stored.guid,
            (None, Some(guid)) if is_free(&guid) => guid,
            (None, Some(guid)) => {
                return Err(Code::NotPermitted
                    .with(format_args!("The GUID {guid} belongs to another schema")));
            }
            (None, None) => Some(definition.guid()).filter(is_free).unwrap_or(fingerprint),
        };
        let version = Version { id, deleted: false, timestamp_ms: self.now_ms };
        let body = with_version(describe(id, guid, &definition), subject, (number, version));
        let schema =
            Change::Schema(StoredSchema { id, guid, fingerprint, definition: Some(definition) });
        let version =
            Change::Version { subject: subject.to_owned(), number, version: Some(version) };
        Ok(Outcome::new(
            &body,
            [cursor, self.state.schema(id).is_err().then_some(schema), Some(version)]
                .into_iter()
                .flatten(),
        ))
    }
}
