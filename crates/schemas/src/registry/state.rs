//! The registry's content and its indexes. A clone takes constant time.

use super::config::{Config, Mode};
use super::error::{Code, Error, Result};
use super::record::{
    Change, Definition, IdCursor, Record, Settings, StoredSchema, Version, VersionKey,
};
use crate::frame::SchemaId;
use crate::schema::{MAX_REFERENCES, Source};
use anyhow::ensure;
use imbl::{OrdMap, OrdSet};
use std::collections::BTreeSet;
use std::sync::Arc;
use uuid::Uuid;

/// Every node keeps the whole state in memory.
const MAX_BYTES: usize = 256 * 1024 * 1024;

/// What each schema, version and setting counts beyond its text.
const ENTRY_BYTES: usize = 384;

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct State {
    pub(super) schemas: OrdMap<u32, Arc<StoredSchema>>,
    pub(super) versions: OrdMap<VersionKey, Version>,
    pub(super) cursor: Option<IdCursor>,
    pub(super) settings: OrdMap<String, Arc<Settings>>,
    /// Whether each version of an id is soft-deleted.
    usages: OrdMap<(u32, VersionKey), bool>,
    /// Pairs of an id and of one that references it.
    referrers: OrdSet<(u32, u32)>,
    /// An import can give several ids to one schema.
    guids: OrdSet<(Uuid, u32)>,
    fingerprints: OrdSet<(Uuid, u32)>,
    bytes: usize,
}

fn lookup<K: Ord + Copy>(index: &OrdSet<(K, u32)>, key: K) -> impl Iterator<Item = u32> {
    index.range((key, 0)..=(key, u32::MAX)).map(|(_, id)| *id)
}

impl State {
    /// Records with different keys commute, so a compacted log gives the same state.
    pub fn apply(&mut self, Record(change): Record) {
        match change {
            Change::Schema(schema) => self.apply_schema(schema),
            Change::Version { subject, number, version } => {
                let (bytes, key) = (ENTRY_BYTES + subject.len(), (Arc::from(subject), number));
                if let Some(old) = self.versions.remove(&key) {
                    self.usages.remove(&(old.id, key.clone()));
                    self.bytes -= bytes;
                }
                if let Some(version) = version {
                    self.usages.insert((version.id, key.clone()), version.deleted);
                    self.versions.insert(key, version);
                    self.bytes += bytes;
                }
            }
            Change::Settings { subject, settings } => {
                let bytes = |it: &Settings| {
                    ENTRY_BYTES + subject.len() + serde_json::json!(it).to_string().len()
                };
                self.bytes -= self.settings.remove(&subject).map_or(0, |old| bytes(&old));
                if settings != Settings::default() {
                    self.bytes += bytes(&settings);
                    self.settings.insert(subject, settings.into());
                }
            }
            Change::Ids(cursor) => self.cursor = Some(cursor),
        }
    }

    fn apply_schema(&mut self, schema: StoredSchema) {
        let id = schema.id;
        let bytes =
            |it: &StoredSchema| ENTRY_BYTES + it.definition.as_ref().map_or(0, Definition::bytes);
        if let Some(old) = self.schemas.remove(&id) {
            self.bytes -= bytes(&old);
            for (_, used) in old.definition.iter().flat_map(|it| &it.references) {
                self.referrers.remove(&(*used, id));
            }
        }
        self.bytes += bytes(&schema);
        self.referrers.extend(
            schema.definition.iter().flat_map(|it| &it.references).map(|(_, used)| (*used, id)),
        );
        self.guids.insert((schema.guid, id));
        self.fingerprints.insert((schema.fingerprint, id));
        self.schemas.insert(id, schema.into());
    }

    pub(super) fn check_space(&self) -> Result<()> {
        match self.bytes < MAX_BYTES {
            true => Ok(()),
            false => Err(Code::NotPermitted.with(format_args!("The registry has reached its limit of {MAX_BYTES} bytes: delete unused subjects permanently"))),
        }
    }

    pub(super) fn schema(&self, id: u32) -> Result<(&StoredSchema, &Definition)> {
        let found = self.schemas.get(&id).and_then(|it| Some((&**it, it.definition.as_ref()?)));
        found.ok_or_else(|| Error::unknown_schema(id))
    }

    pub(crate) fn ids_of(&self, id: SchemaId) -> impl Iterator<Item = u32> {
        let (number, by_guid) = match id {
            SchemaId::Number(id) => (Some(id), None),
            SchemaId::Guid(guid) => (None, Some(lookup(&self.guids, guid))),
        };
        by_guid.into_iter().flatten().chain(number)
    }

    pub(super) fn id_with(&self, fingerprint: Uuid) -> Option<u32> {
        lookup(&self.fingerprints, fingerprint).next()
    }

    /// The ids that reference this one directly.
    pub(super) fn referrers(&self, id: u32) -> impl Iterator<Item = u32> {
        lookup(&self.referrers, id)
    }

    /// The ids that reference a version by its subject and number.
    pub(super) fn referrers_of(
        &self,
        subject: &str,
        (number, version): (i32, Version),
        deleted: bool,
    ) -> Vec<u32> {
        let names_version = |id: &u32| {
            let mut references = self.schema(*id).into_iter().flat_map(|(_, it)| &it.references);
            references.any(|(it, _)| it.subject == subject && it.version == number)
        };
        self.referrers(version.id)
            .filter(names_version)
            .filter(|id| self.usages(*id, deleted).next().is_some())
            .collect()
    }

    /// The versions that have an id. Here and below, `deleted` includes soft-deleted ones.
    pub(super) fn usages(&self, id: u32, deleted: bool) -> impl Iterator<Item = &VersionKey> {
        let all =
            self.usages.range((id, (Arc::default(), 0))..).take_while(move |(key, _)| key.0 == id);
        all.filter(move |(_, is_deleted)| deleted || !**is_deleted).map(|(key, _)| &key.1)
    }

    pub(crate) fn is_live_in(&self, id: u32, subject: &Arc<str>) -> bool {
        let key = |number| (id, (Arc::clone(subject), number));
        self.usages.range(key(0)..=key(i32::MAX)).any(|(_, is_deleted)| !is_deleted)
    }

    pub(super) fn versions_of(
        &self,
        subject: &str,
        deleted: bool,
    ) -> impl DoubleEndedIterator<Item = (i32, Version)> {
        let all = self.versions.range((Arc::from(subject), 0)..=(Arc::from(subject), i32::MAX));
        all.filter(move |(_, it)| deleted || !it.deleted).map(|(key, it)| (key.1, *it))
    }

    /// Without a number, returns the latest version.
    pub(crate) fn version(
        &self,
        subject: &str,
        number: Option<i32>,
        deleted: bool,
    ) -> Result<(i32, Version)> {
        let latest = self
            .versions_of(subject, deleted)
            .next_back()
            .ok_or_else(|| Error::unknown_subject(subject))?;
        let Some(number) = number else { return Ok(latest) };
        let found =
            self.versions.get(&(Arc::from(subject), number)).filter(|it| deleted || !it.deleted);
        let unknown = || Code::VersionNotFound.with(format_args!("Version {number} not found."));
        Ok((number, *found.ok_or_else(unknown)?))
    }

    pub(super) fn settings(&self, subject: &str) -> Settings {
        self.settings.get(subject).map(|it| Settings::clone(it)).unwrap_or_default()
    }

    /// The settings in force.
    pub(super) fn config(&self, subject: &str) -> Config {
        let [own, global] = [subject, ""].map(|it| self.settings(it).config.unwrap_or_default());
        let mut config = own.or(&global);
        config.compatibility.get_or_insert_default();
        config
    }

    /// The mode in force.
    pub(super) fn mode(&self, subject: &str) -> Mode {
        match self.settings("").mode.unwrap_or_default() {
            Mode::ReadonlyOverride => Mode::ReadonlyOverride,
            global => self.settings(subject).mode.unwrap_or(global),
        }
    }

    pub(super) fn check_writable(&self, subject: &str) -> Result<()> {
        match (self.mode(subject), subject) {
            (Mode::Readwrite | Mode::Import, _) => Ok(()),
            (_, "") => Err(Code::NotPermitted.with("The registry is in read-only mode")),
            _ => {
                Err(Code::NotPermitted.with(format_args!("Subject {subject} is in read-only mode")))
            }
        }
    }

    pub(super) fn source(&self, definition: &Definition) -> anyhow::Result<Source> {
        let mut source = Source {
            format: definition.format,
            text: definition.text.clone(),
            references: Vec::new(),
        };
        self.add_references(definition, &mut BTreeSet::new(), &mut source)?;
        Ok(source)
    }

    fn add_references<'a>(
        &'a self,
        definition: &'a Definition,
        seen: &mut BTreeSet<&'a str>,
        source: &mut Source,
    ) -> anyhow::Result<()> {
        for (reference, id) in &definition.references {
            if seen.insert(&reference.name) {
                ensure!(
                    seen.len() <= MAX_REFERENCES,
                    "it has more than {MAX_REFERENCES} references"
                );
                let (_, used) = self.schema(*id)?;
                self.add_references(used, seen, source)?;
                source.references.push((reference.name.clone(), used.text.clone()));
                source.check_size()?;
            }
        }
        Ok(())
    }
}
