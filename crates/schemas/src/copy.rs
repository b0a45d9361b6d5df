//! Copies one registry into another with its ids, through Confluent's `IMPORT` mode.

use crate::client::{RegistryClient, subject_path};
use crate::registry::{Config, check_subject};
use crate::schema::{Format, MAX_SCHEMA_BYTES, Reference};
use anyhow::{Context as _, bail, ensure};
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};

/// Some registries truncate a listing that has no limit.
const PAGE: usize = 1_000;

type VersionKey = (String, i32);

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
struct Version {
    id: Option<u32>,
    version: Option<i32>,
    schema: String,
    schema_type: Option<String>,
    references: Option<Vec<Reference>>,
    guid: Option<String>,
    metadata: Option<Value>,
    rule_set: Option<Value>,
}

impl Version {
    fn references(&self) -> impl Iterator<Item = VersionKey> {
        self.references.iter().flatten().map(|it| (it.subject.clone(), it.version))
    }

    fn has_same_schema(&self, other: &Self) -> bool {
        self.schema == other.schema
            && self.references().eq(other.references())
            && (&self.metadata, &self.rule_set) == (&other.metadata, &other.rule_set)
    }
}

/// The differences between two registries.
#[derive(Default)]
pub struct CopyPlan {
    pub subjects: usize,
    /// Each follows those that it references.
    imports: Vec<(String, Version)>,
    /// Soft deletions. Each precedes those that it references.
    deletions: Vec<VersionKey>,
    /// Paths and bodies.
    configs: Vec<(String, Value)>,
    /// The mode of each subject at the source, and at the destination.
    modes: Vec<(String, [Option<Value>; 2])>,
}

impl CopyPlan {
    /// Reads both registries, and changes nothing. Blocks.
    ///
    /// # Errors
    /// An id or a version conflicts, or the source uses a feature that Ottla lacks.
    pub fn new(from: &RegistryClient, to: &RegistryClient) -> anyhow::Result<Self> {
        let contexts: Vec<String> = from.find("/contexts")?.unwrap_or_default();
        ensure!(
            contexts.iter().all(|it| it == "."),
            "the source has contexts, which are not supported"
        );
        let subjects = subjects(from)?;
        let (mut plan, mut versions) =
            (Self { subjects: subjects.len(), ..Self::default() }, BTreeMap::new());
        plan.add_config(from, "/config".to_owned())?;
        for subject in subjects {
            plan.add_subject([from, to], &subject, &mut versions)
                .with_context(|| format!("subject {subject:?}"))?;
        }
        let known = BTreeSet::from_iter(versions.keys().cloned());
        for (key, (version, ..)) in &versions {
            if let Some(missing) = version.references().find(|it| !known.contains(it)) {
                bail!("{key:?} references {missing:?}, which the source does not list");
            }
        }
        while !versions.is_empty() {
            let pending = BTreeSet::from_iter(versions.keys().cloned());
            let ready = versions
                .extract_if(.., |_, (it, ..)| it.references().all(|it| !pending.contains(&it)));
            for (key, (version, must_import, must_delete)) in ready {
                plan.deletions.extend(must_delete.then(|| key.clone()));
                plan.imports.extend(must_import.then_some((key.0, version)));
            }
            ensure!(versions.len() < pending.len(), "the source has cyclic references");
        }
        plan.deletions.reverse();
        Ok(plan)
    }

    fn add_config(&mut self, from: &RegistryClient, path: String) -> anyhow::Result<()> {
        if let Some(config) = from.find::<Value>(&path)? {
            self.configs.push((path, json!(Config::parse(&config.to_string())?)));
        }
        Ok(())
    }

    /// Adds each version, and whether it must be imported and deleted.
    fn add_subject(
        &mut self,
        both @ [from, to]: [&RegistryClient; 2],
        subject: &str,
        versions: &mut BTreeMap<VersionKey, (Version, bool, bool)>,
    ) -> anyhow::Result<()> {
        check_subject(subject)?;
        self.add_config(from, subject_path("config", subject))?;
        let mode = subject_path("mode", subject);
        let [source, destination] = both.map(|it| it.find(&mode));
        self.modes.push((mode, [source?, destination?]));

        let path = format!("{}/versions", subject_path("subjects", subject));
        let list = |registry: &RegistryClient, deleted: bool| {
            registry
                .find::<BTreeSet<i32>>(&format!("{path}?deleted={deleted}"))
                .map(Option::unwrap_or_default)
        };
        // In this order, a version that is registered meanwhile does not look deleted.
        let (all, live, live_there) = (list(from, true)?, list(from, false)?, list(to, false)?);
        for number in all {
            let path = format!("{path}/{number}?deleted=true");
            let (version, existing) = (from.get::<Version>(&path)?, to.find::<Version>(&path)?);
            let id = version.id.context("the source returned no id")?;
            Format::parse(version.schema_type.as_deref())?;
            ensure!(
                version.schema.len() <= MAX_SCHEMA_BYTES,
                "version {number} exceeds {MAX_SCHEMA_BYTES} bytes"
            );
            let is_new = existing.is_none();
            ensure!(
                existing.as_ref().is_none_or(|it| it.id == version.id),
                "version {number} has another id at the destination"
            );
            let same_id = if is_new { to.find(&format!("/schemas/ids/{id}"))? } else { existing };
            ensure!(
                same_id.is_none_or(|it| it.has_same_schema(&version)),
                "id {id} is another schema at the destination"
            );
            let must_delete = !live.contains(&number) && (is_new || live_there.contains(&number));
            versions.insert((subject.to_owned(), number), (version, is_new, must_delete));
        }
        Ok(())
    }

    /// The numbers of versions to import, and to soft-delete.
    #[must_use]
    pub fn changes(&self) -> (usize, usize) {
        (self.imports.len(), self.deletions.len())
    }

    /// Blocks. The destination accepts no new schemas meanwhile, and ends in mode `READWRITE`.
    ///
    /// # Errors
    /// A request fails. A new plan continues the copy.
    pub fn apply(&self, to: &RegistryClient) -> anyhow::Result<()> {
        let send =
            |method, path: &str, body: &Value| to.call::<Value>(method, path, body).map(drop);
        send("PUT", "/mode?force=true", &json!({ "mode": "IMPORT" }))?;
        for (path, _) in self.modes.iter().filter(|(_, [_, mode])| mode.is_some()) {
            send("DELETE", path, &Value::Null)?;
        }
        for (subject, version) in &self.imports {
            let mut body = json!(version);
            body.as_object_mut().into_iter().for_each(|it| it.retain(|_, value| !value.is_null()));
            send("POST", &format!("{}/versions", subject_path("subjects", subject)), &body)
                .with_context(|| format!("subject {subject:?}"))?;
        }
        for (subject, number) in &self.deletions {
            send(
                "DELETE",
                &format!("{}/versions/{number}", subject_path("subjects", subject)),
                &Value::Null,
            )?;
        }
        self.configs.iter().try_for_each(|(path, config)| send("PUT", path, config))?;
        for (path, [mode, _]) in &self.modes {
            mode.iter().try_for_each(|mode| send("PUT", &format!("{path}?force=true"), mode))?;
        }
        send("PUT", "/mode", &json!({ "mode": "READWRITE" }))
    }
}

fn subjects(registry: &RegistryClient) -> anyhow::Result<BTreeSet<String>> {
    let mut all = BTreeSet::new();
    loop {
        let offset = all.len();
        all.extend(
            registry.get::<Vec<String>>(&format!(
                "/subjects?deleted=true&offset={offset}&limit={PAGE}"
            ))?,
        );
        // Also ends if the registry ignores the offset.
        if all.len() == offset {
            return Ok(all);
        }
    }
}
