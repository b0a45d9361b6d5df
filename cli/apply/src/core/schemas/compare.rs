//! Plans the changes of all subjects.

use super::file::{Subject, public_text, shown_settings};
use super::rehearsal::{Registration, Rehearsal, Request, send, set_config};
use crate::core::plan::{Change, Declared, Phase, Plan, Step, differences};
use crate::core::state::State;
use anyhow::Result;
use ottla_access::{Operation, ResourceKind};
use ottla_proto::SCHEMAS_TOPIC;
use ottla_schemas::registry::Sandbox;
use ottla_schemas::{subject_path, subject_topic};
use serde_json::Value;
use std::collections::BTreeMap;

fn require(change: &mut Change, operation: Operation) {
    let subject = change.name.clone();
    change.require(operation, ResourceKind::Topic, subject_topic(&subject).unwrap_or(&subject));
}

/// Whether a topic checks its records against the subject. Schemas are changed before topics.
fn is_validating(state: &State, subject: &str) -> bool {
    let topic = subject_topic(subject).and_then(|it| state.topics.get(it));
    let config =
        topic.and_then(|it| state.in_force(&it.configs.clone().into_iter().collect()).ok());
    config.is_some_and(|it| it.validates_subject(subject))
}

fn add_request(change: &mut Change, operation: Operation, (method, path, body): Request) {
    require(change, operation);
    change.steps.push((Phase::Schemas, Step::CallRegistry(method, path, body)));
}

/// Returns the result of each declaration.
pub(in crate::core) fn plan(
    plan: &mut Plan,
    state: &State,
    declared: &Declared<Subject>,
) -> Result<Vec<Result<()>>> {
    if let Some((at, _)) = declared.values().next().filter(|_| state.is_mirrored(SCHEMAS_TOPIC)) {
        plan.warn(&at.error("schemas are skipped, because a mirror copies the registry"));
        return Ok(Vec::new());
    }
    let mut sandbox = Sandbox::new(state.versions.values())?;
    let configs = state.subjects.iter().map(|(name, it)| set_config(name, &it.config));
    let modes = state.subjects.iter().map(|(name, it)| {
        ("PUT", format!("{}?force=true", subject_path("mode", name)), it.mode.clone())
    });
    configs.chain(modes).try_for_each(|it| send(&mut sandbox, &it).map(drop))?;

    let subjects = BTreeMap::from_iter(
        declared.iter().filter_map(|(name, it)| Some((&**name, it.1.as_ref()?))),
    );
    let new_change = |name: &str| {
        Change::new(
            "subject",
            name,
            &declared[name].0,
            state.live_versions(name).next().is_some(),
            subjects.contains_key(name),
        )
    };
    let mut results = Vec::new();
    for (&name, subject) in &subjects {
        let (mut change, old) =
            (new_change(name), state.subjects.get(name).map_or(&Value::Null, |it| &it.config));
        change.fields.extend(differences(&shown_settings(old), &shown_settings(&subject.config)));
        // Sensitive values can differ without a visible field.
        if *old != subject.config {
            let request = set_config(name, &subject.config);
            results.push(send(&mut sandbox, &request).map(drop).map_err(|it| change.error(it)));
            add_request(&mut change, Operation::AlterConfigs, request);
            plan.add(change);
        }
    }

    let mut added = BTreeMap::new();
    for (name, position, result) in
        (Rehearsal { sandbox: &mut sandbox, state, subjects: subjects.clone() }).run()
    {
        let (mut change, versions, latest) =
            (new_change(name), &subjects[name].versions, state.live_versions(name).next_back());
        change.at = versions[position].at.clone().unwrap_or(change.at);
        match result {
            Err(error) => results.push(Err(change.error(error))),
            Ok(it) if it.request.is_some() => {
                let previous = added.insert(name, it.stored.clone());
                add_version(&mut change, previous.as_ref().or(latest), it);
                if is_validating(state, name) {
                    require(&mut change, Operation::AlterConfigs);
                }
            }
            Ok(it)
                if added.contains_key(name)
                    && state
                        .live_versions(name)
                        .any(|old| old["version"] == it.stored["version"]) =>
            {
                results.push(Err(change.error("the cluster has this version, but lacks an earlier one, which would become the latest: remove that from `versions`")));
            }
            Ok(it)
                if position + 1 == versions.len()
                    && latest.is_some_and(|latest| {
                        latest["version"].as_i64() > it.stored["version"].as_i64()
                    }) =>
            {
                plan.warn_of_drift(&change.error(format_args!("the file has version {}, but the cluster has a later one: declare that, or remove it with `ottla schema delete --version`",
                    it.stored["version"]
                )));
            }
            Ok(_) => {}
        }
        plan.add(change);
    }

    // A subject can be deleted only after those that reference it.
    let mut pending = Vec::from_iter(declared.keys().filter(|it| {
        !subjects.contains_key(it.as_str()) && state.live_versions(it).next().is_some()
    }));
    loop {
        let (count, mut errors) = (pending.len(), Vec::new());
        pending.retain(|name| {
            delete(plan, &mut sandbox, new_change(name)).map_err(|it| errors.push(Err(it))).is_err()
        });
        if pending.len() == count {
            return Ok(results.into_iter().chain(errors).collect());
        }
    }
}

fn add_version(change: &mut Change, previous: Option<&Value>, registration: Registration) {
    let shown = |version: &Value, key| {
        Some(Vec::from_iter(public_text(version.get(key)?).split_whitespace()).join(" "))
    };
    for key in ["version", "schema", "references", "metadata", "ruleSet"] {
        change.field(key, previous.and_then(|it| shown(it, key)), shown(&registration.stored, key));
    }
    if registration.is_unchecked {
        change.field("breaking", None, Some(true.to_string()));
        require(change, Operation::AlterConfigs);
    }
    registration.request.into_iter().for_each(|it| add_request(change, Operation::Write, it));
}

fn delete(plan: &mut Plan, sandbox: &mut Sandbox, mut change: Change) -> Result<()> {
    let request = ("DELETE", subject_path("subjects", &change.name), Value::Null);
    let (versions, _) = send(sandbox, &request).map_err(|it| change.error(it))?;
    change.impacts.push(format!("deletes the versions {versions}"));
    add_request(&mut change, Operation::Delete, request);
    plan.add(change);
    Ok(())
}
