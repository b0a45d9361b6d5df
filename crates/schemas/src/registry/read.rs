//! Reads and listings.

use super::context::{Caller, Context, Right, can_read_any};
use super::error::{Code, Error, Result};
use super::record::{Definition, Version, VersionKey};
use super::request::Request;
use super::state::State;
use crate::frame::SchemaId;
use crate::schema::{Format, Schema};
use serde_json::{Value, json};
use std::collections::BTreeMap;
use uuid::Uuid;

const MAX_LISTING_BYTES: usize = 32 * 1024 * 1024;

pub(super) fn describe(id: u32, guid: Uuid, definition: &Definition) -> Value {
    let Definition { format, text, references, metadata, rules } = definition;
    let references =
        (!references.is_empty()).then(|| Vec::from_iter(references.iter().map(|it| &it.0)));
    let fields = [
        ("id", json!(id)),
        ("guid", json!(guid)),
        ("schemaType", json!(format)),
        ("schema", json!(text)),
        ("references", json!(references)),
        ("metadata", json!(metadata)),
        ("ruleSet", json!(rules)),
    ];
    fields.into_iter().filter(|(_, value)| !value.is_null()).collect()
}

pub(super) fn with_version(
    mut body: Value,
    subject: &str,
    (number, version): (i32, Version),
) -> Value {
    body["subject"] = subject.into();
    body["version"] = number.into();
    body["ts"] = version.timestamp_ms.into();
    body["deleted"] = version.deleted.into();
    body
}

fn known_ids(state: &State, id_or_guid: &str) -> Vec<u32> {
    let id = id_or_guid
        .parse()
        .map(SchemaId::Number)
        .or_else(|_| id_or_guid.parse().map(SchemaId::Guid));
    id.into_iter().flat_map(|id| state.ids_of(id)).filter(|id| state.schema(*id).is_ok()).collect()
}

impl Request {
    /// Whether a state suffices even if it is outdated. An id never changes its meaning.
    pub fn is_answered_by(&self, state: &State, caller: &dyn Caller) -> bool {
        match self.path()[..] {
            ["schemas", "ids" | "guids", id] | ["schemas", "ids", id, "schema"] => {
                !self.flag("fetchMaxId") && can_read_any(state, caller, known_ids(state, id))
            }
            ["schemas" | "subjects" | "compatibility" | "config" | "mode", ..] => false,
            _ => true,
        }
    }
}

impl Context<'_> {
    fn describe_id(&self, id: u32) -> Result<Value> {
        let (schema, definition) = self.state.schema(id)?;
        let mut body = describe(id, schema.guid, definition);
        if let (Format::Protobuf, Some("serialized")) | (Format::Avro, Some("resolved")) =
            (definition.format, self.request.parameter("format"))
        {
            match &*self.cache.parsed(self.state, id)? {
                Schema::Protobuf(parsed) => body["schema"] = parsed.serialized().into(),
                Schema::Avro(parsed) => body["schema"] = parsed.resolved().into(),
                Schema::Json(_) => {}
            }
        }
        Ok(body)
    }

    pub(super) fn describe_version(&self, subject: &str, version: (i32, Version)) -> Result<Value> {
        Ok(with_version(self.describe_id(version.1.id)?, subject, version))
    }

    /// Resolves an id or a GUID that the caller may read.
    fn readable_id(&self, text: &str) -> Result<u32> {
        let ids = known_ids(self.state, text);
        let first = *ids.first().ok_or_else(|| Error::unknown_schema(text))?;
        if let Some(id) =
            ids.into_iter().find(|id| can_read_any(self.state, self.caller, vec![*id]))
        {
            return Ok(id);
        }
        let right = self
            .state
            .usages(first, true)
            .next()
            .map_or(Right::Administer, |it| Right::Read(&it.0));
        // The denial's own message would reveal the subject.
        let denied = |_| {
            Code::Denied.with(format_args!(
                "Reading schema {text} requires Read or Write on one of its subjects"
            ))
        };
        self.require(right).map(|()| first).map_err(denied)
    }

    pub(super) fn get_schema(&self, id: &str) -> Result<Value> {
        let mut body = self.describe_id(self.readable_id(id)?)?;
        if self.request.flag("fetchMaxId") {
            body["maxId"] = json!(self.state.schemas.get_max().map(|it| it.0));
        }
        Ok(body)
    }

    pub(super) fn ids_of_guid(&self, guid: &str) -> Result<Value> {
        Ok(json!([{ "context": ".", "id": self.readable_id(guid)? }]))
    }

    fn visible_usages(&self, id: &str) -> Result<BTreeMap<&str, i32>> {
        let usages = self.state.usages(self.readable_id(id)?, self.request.flag("deleted"));
        Ok(usages
            .filter(|it| self.caller.has(Right::Read(&it.0)))
            .map(|it| (&*it.0, it.1))
            .collect())
    }

    pub(super) fn subjects_of_id(&self, id: &str) -> Result<Value> {
        Ok(self.request.page(self.visible_usages(id)?.into_keys()).into())
    }

    pub(super) fn versions_of_id(&self, id: &str) -> Result<Value> {
        let page = self.request.page(self.visible_usages(id)?).into_iter();
        Ok(page
            .map(|(subject, version)| json!({ "subject": subject, "version": version }))
            .collect())
    }

    /// The versions under `subjectPrefix` that the caller may read.
    fn visible_versions(&self) -> impl Iterator<Item = (&VersionKey, &Version)> {
        let prefix = self.request.parameter("subjectPrefix").unwrap_or_default();
        let prefix = prefix.strip_prefix(":*:").or(prefix.strip_prefix(":.:")).unwrap_or(prefix);
        let first: VersionKey = (prefix.into(), 0);
        let all = self
            .state
            .versions
            .range(first..)
            .take_while(move |(key, _)| key.0.starts_with(prefix));
        all.filter(|(key, _)| self.caller.has(Right::Read(&key.0)))
    }

    fn is_listed(&self, is_deleted: bool) -> bool {
        if self.request.flag("deletedOnly") {
            is_deleted
        } else {
            !is_deleted || self.request.flag("deleted")
        }
    }

    pub(super) fn list_subjects(&self) -> Value {
        if self.request.flag("configured") {
            let names = self.state.settings.keys().map(String::as_str);
            return self
                .request
                .page(names.filter(|it| !it.is_empty() && self.caller.has(Right::Read(it))))
                .into();
        }
        let mut subjects = BTreeMap::new();
        for (key, version) in self.visible_versions() {
            *subjects.entry(&*key.0).or_insert(true) &= version.deleted;
        }
        subjects.retain(|_, is_deleted| self.is_listed(*is_deleted));
        self.request.page(subjects.into_keys()).into()
    }

    /// Returns the body as text, which takes much less memory.
    pub(super) fn list_schemas(&self) -> Result<String> {
        let mut all =
            Vec::from_iter(self.visible_versions().filter(|(_, it)| self.is_listed(it.deleted)));
        if self.request.flag("latestOnly") {
            all = all.chunk_by(|a, b| a.0.0 == b.0.0).filter_map(|it| it.last().copied()).collect();
        }
        let mut body = "[".to_owned();
        for ((subject, number), version) in self.request.page(all) {
            body.extend((body.len() > 1).then_some(','));
            body += &self.describe_version(subject, (*number, *version))?.to_string();
            if body.len() > MAX_LISTING_BYTES {
                return Err(Code::TooLarge.with(format_args!(
                    "The listing exceeds {MAX_LISTING_BYTES} bytes: use offset and limit"
                )));
            }
        }
        Ok(body + "]")
    }

    pub(super) fn list_versions(&self, subject: &str) -> Result<Value> {
        self.require(Right::Read(subject))?;
        self.state.version(subject, None, self.is_listed(true))?;
        let listed =
            self.state.versions_of(subject, true).filter(|(_, it)| self.is_listed(it.deleted));
        let negates = self.request.flag("deletedAsNegative");
        Ok(self
            .request
            .page(listed.map(|(number, it)| if it.deleted && negates { -number } else { number }))
            .into())
    }

    pub(super) fn get_version(&self, subject: &str, number: Option<i32>) -> Result<Value> {
        self.require_version(subject, number)?;
        // As in Confluent's registry, the latest version is never a deleted one.
        let deleted = self.request.flag("deleted") && number.is_some();
        self.describe_version(subject, self.state.version(subject, number, deleted)?)
    }

    pub(super) fn referenced_by(&self, subject: &str, number: Option<i32>) -> Result<Value> {
        self.require(Right::Read(subject))?;
        let version = self.state.version(subject, number, number.is_some())?;
        let mut ids = self.state.referrers_of(subject, version, false);
        ids.retain(|id| can_read_any(self.state, self.caller, vec![*id]));
        Ok(self.request.page(ids).into())
    }

    /// The latest version whose metadata has the query's properties.
    pub(super) fn find_by_metadata(&self, subject: &str) -> Result<Value> {
        self.require(Right::Read(subject))?;
        let matches = |(_, version): &(i32, Version)| {
            let metadata = json!(self.state.schema(version.id).ok().map(|(_, it)| &it.metadata));
            let mut pairs = self.request.parameters("key").zip(self.request.parameters("value"));
            pairs.all(|(key, value)| metadata["properties"][key] == value)
        };
        let deleted = self.request.flag("deleted");
        self.state.version(subject, None, deleted)?;
        let found = self.state.versions_of(subject, deleted).rfind(matches);
        self.describe_version(
            subject,
            found.ok_or_else(|| Code::SchemaNotFound.with("Schema not found"))?,
        )
    }
}
