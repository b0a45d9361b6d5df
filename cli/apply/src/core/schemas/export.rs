//! Writes subjects so that an empty registry accepts their whole history.

use super::file::{Reference, Subject, Version, is_sensitive, shown_settings, text};
use super::rehearsal::{Rehearsal, send, set_config};
use crate::core::state::State;
use crate::core::writer::{Writer, insert_rows, scalar};
use anyhow::Result;
use ottla_schemas::registry::Sandbox;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use toml_edit::{ArrayOfTables, InlineTable, Table};

fn references(stored: &Value) -> impl Iterator<Item = &Value> {
    stored["references"].as_array().into_iter().flatten()
}

fn has_secrets(state: &State, name: &str) -> bool {
    let settings = state
        .subjects
        .get(name)
        .and_then(|it| it.config.as_object())
        .into_iter()
        .flat_map(|it| it.values());
    settings.chain(state.live_versions(name).map(|it| &it["metadata"])).any(is_sensitive)
}

fn declare(state: &State, name: &str) -> Subject {
    let reference = |it: &Value| {
        let subject = text(&it["subject"]);
        let index = state
            .live_versions(&subject)
            .position(|live| live["version"] == it["version"])
            .map(|it| it + 1);
        Reference {
            name: text(&it["name"]),
            subject,
            index,
            number: it["version"].as_i64().filter(|_| index.is_none()),
        }
    };
    let versions = state.live_versions(name).map(|it| Version {
        at: None,
        body: ["schema", "schemaType", "metadata", "ruleSet"]
            .into_iter()
            .map(|key| (key, it[key].clone()))
            .collect(),
        references: references(it).map(reference).collect(),
        is_breaking: true,
    });
    Subject {
        config: state.subjects.get(name).map_or(json!({}), |it| it.config.clone()),
        versions: versions.collect(),
    }
}

pub(in crate::core) fn export(writer: &mut Writer<'_>, state: &State) -> Result<()> {
    if let Some(global) = state.subjects.get("").filter(|it| it.config != json!({})) {
        writer.warnings.push(format!(
            "the registry's default settings are not exported: {:?}",
            shown_settings(&global.config)
        ));
    }
    let names = BTreeSet::from_iter(
        state
            .versions
            .keys()
            .map(|it| &*it.0)
            .chain(state.subjects.keys().map(String::as_str).filter(|it| !it.is_empty())),
    );
    let (all, mut sandbox, empty) = (
        BTreeMap::from_iter(names.into_iter().map(|it| (it, declare(state, it)))),
        Sandbox::default(),
        State::default(),
    );
    all.iter()
        .try_for_each(|(name, it)| send(&mut sandbox, &set_config(name, &it.config)).map(drop))?;
    let rehearsal = Rehearsal {
        sandbox: &mut sandbox,
        state: &empty,
        subjects: all.iter().map(|it| (*it.0, it.1)).collect(),
    };
    let results = BTreeMap::from_iter(
        rehearsal.run().into_iter().map(|(name, position, it)| ((name, position), it)),
    );

    for (&name, subject) in &all {
        let Some(settings) = state
            .subjects
            .get(name)
            .filter(|it| !subject.versions.is_empty() || it.config != json!({}))
        else {
            continue;
        };
        if has_secrets(state, name) {
            writer
                .warnings
                .push(format!("subject {name} is not exported, because it has sensitive metadata"));
            continue;
        }
        if settings.mode["mode"] != "READWRITE" {
            writer.warnings.push(format!(
                "the mode {} of subject {name} is not exported",
                settings.mode["mode"]
            ));
        }
        let mut versions = ArrayOfTables::new();
        for (position, (version, stored)) in
            subject.versions.iter().zip(state.live_versions(name)).enumerate()
        {
            let result = results.get(&(name, position));
            if let Some(Err(error)) = result {
                writer.warnings.push(format!(
                    "another cluster will reject version {} of subject {name}: {error}",
                    stored["version"]
                ));
            }
            let replayed = result.and_then(|it| it.as_ref().ok());
            let mut table = Table::from_iter([
                ("type", text(&stored["schemaType"]).to_lowercase()),
                ("text", text(&replayed.map_or(stored, |it| &it.stored)["schema"])),
            ]);
            let rows = version.references.iter().zip(references(stored)).map(|(it, stored)| {
                let index = it.index.filter(|_| {
                    state.subjects.contains_key(&it.subject) && !has_secrets(state, &it.subject)
                });
                let (key, number) = index
                    .map_or(("version", text(&stored["version"])), |it| ("index", it.to_string()));
                InlineTable::from_iter([
                    ("name", (&it.name).into()),
                    ("subject", (&it.subject).into()),
                    (key, scalar(&number)),
                ])
            });
            insert_rows(&mut table, "references", rows);
            table.extend(
                [("metadata", "metadata"), ("rule_set", "ruleSet")]
                    .into_iter()
                    .filter_map(|(key, name)| Some((key, stored.get(name)?.to_string()))),
            );
            table.extend(replayed.filter(|it| it.is_unchecked).map(|_| ("breaking", true)));
            versions.push(table);
            writer.warnings.extend(renumbered_pin(state, name, &stored["version"], position + 1));
        }
        let mut table = Table::from_iter(
            shown_settings(&subject.config).iter().map(|(key, it)| (key, scalar(it))),
        );
        table.set_implicit(true);
        table.insert("versions", versions.into());
        writer.add("schemas", name, table);
    }
    Ok(())
}

/// Deleted versions leave no gaps in another cluster, but a topic option can name a number.
fn renumbered_pin(
    state: &State,
    subject: &str,
    number: &Value,
    new_number: usize,
) -> Option<String> {
    let (topic, part) = subject.rsplit_once('-')?;
    let option = format!("schema.{part}.version");
    let is_affected =
        *number != new_number && *state.topics.get(topic)?.configs.get(&option)? == text(number);
    is_affected.then(|| format!("on an empty cluster, {option} of topic {topic} must be {new_number} instead of {number}"))
}
