//! Registers declared versions in a sandbox, each after those that it references.

use super::file::{Reference, Subject, Version};
use crate::core::node::suggestion;
use crate::core::state::State;
use anyhow::{Context as _, Result, anyhow};
use ottla_schemas::registry::Sandbox;
use ottla_schemas::subject_path;
use serde_json::{Value, json};
use std::collections::BTreeMap;

/// A method, a path and a body.
pub(super) type Request = (&'static str, String, Value);

pub(super) struct Registration {
    pub(super) stored: Value,
    /// `None` if the subject already had the version.
    pub(super) request: Option<Request>,
    pub(super) is_unchecked: bool,
}

pub(super) fn set_config(subject: &str, config: &Value) -> Request {
    ("PUT", format!("{}?own=true", subject_path("config", subject)), config.clone())
}

pub(super) fn send(sandbox: &mut Sandbox, (method, path, body): &Request) -> Result<(Value, bool)> {
    Ok(sandbox.call(method, path, body)?)
}

pub(super) struct Rehearsal<'a> {
    pub(super) sandbox: &'a mut Sandbox,
    pub(super) state: &'a State,
    pub(super) subjects: BTreeMap<&'a str, &'a Subject>,
}

/// The numbers of the declared versions so far, or null after an error.
type Numbers<'a> = BTreeMap<&'a str, Vec<Value>>;

impl<'a> Rehearsal<'a> {
    /// Returns the subject, the position and the result of each version, in the order of registration.
    pub(super) fn run(mut self) -> Vec<(&'a str, usize, Result<Registration>)> {
        let mut numbers = Numbers::from_iter(self.subjects.keys().map(|it| (*it, Vec::new())));
        let (mut results, mut pending) = (Vec::new(), self.subjects.clone());
        while !pending.is_empty() {
            let known = results.len();
            pending.retain(|name, subject| {
                for (position, version) in
                    subject.versions.iter().enumerate().skip(numbers[name].len())
                {
                    let references = version.references.iter().map(|it| self.resolve(&numbers, it));
                    let Some(references) = references.collect::<Option<Result<Vec<_>>>>() else {
                        return true;
                    };
                    let result = references.and_then(|it| self.register(name, version, it));
                    numbers.entry(name).or_default().push(
                        result.as_ref().map_or(Value::Null, |it| it.stored["version"].clone()),
                    );
                    results.push((*name, position, result));
                }
                false
            });
            if results.len() == known {
                results.extend(
                    pending.into_keys().map(|it| {
                        (it, numbers[it].len(), Err(anyhow!("its references are cyclic")))
                    }),
                );
                break;
            }
        }
        results
    }

    /// Returns `None` until the referenced version has been registered.
    fn resolve(
        &self,
        numbers: &Numbers<'_>,
        Reference { name, subject, index, number }: &Reference,
    ) -> Option<Result<Value>> {
        let declared = self.subjects.get(&**subject).map_or(0, |it| it.versions.len());
        let done = numbers.get(&**subject).map_or(&[][..], Vec::as_slice);
        let version = match (*index, *number) {
            (_, Some(number)) => {
                let exists = done.contains(&number.into())
                    || self.state.versions.contains_key(&(subject.clone(), number));
                Ok((exists || done.len() == declared).then_some(number.into())?)
            }
            (Some(index), _) if index > declared => {
                Err(anyhow!("the files declare {declared} versions of `{subject}`, not {index}"))
            }
            _ if declared > 0 => Some(done.get(index.unwrap_or(declared) - 1)?.clone())
                .filter(Value::is_number)
                .with_context(|| format!("its reference `{subject}` has an error")),
            _ => self
                .state
                .live_versions(subject)
                .next_back()
                .map(|it| it["version"].clone())
                .with_context(|| {
                    let known = self
                        .subjects
                        .keys()
                        .copied()
                        .chain(self.state.versions.keys().map(|it| &*it.0));
                    format!(
                        "subject `{subject}` is neither declared nor visible in the cluster{}",
                        suggestion(subject, known.filter(|it| it != subject)).unwrap_or_default()
                    )
                }),
        };
        Some(version.map(|version| json!({ "name": name, "subject": subject, "version": version })))
    }

    fn register(
        &mut self,
        name: &str,
        version: &Version,
        references: Vec<Value>,
    ) -> Result<Registration> {
        let mut body = version.body.clone();
        body["references"] = (!references.is_empty()).then_some(references).into();
        // The registry would return the latest of several versions that differ only in their metadata.
        let is_identical = |stored: &&Value| {
            body.as_object().into_iter().flatten().all(|(key, it)| stored[key] == *it)
        };
        if let Some(stored) = self.state.live_versions(name).find(is_identical) {
            return Ok(Registration { stored: stored.clone(), request: None, is_unchecked: false });
        }
        let mut request = ("POST", format!("{}/versions", subject_path("subjects", name)), body);
        let mut result = send(self.sandbox, &request);
        let is_unchecked = result.is_err() && version.is_breaking;
        if is_unchecked {
            request.1 += "?unchecked=true";
            result = send(self.sandbox, &request);
        }
        let (stored, is_new) = result?;
        // Later references use this number, so a concurrent registration must fail the request.
        request.2["version"] = stored["version"].clone();
        Ok(Registration { stored, request: is_new.then_some(request), is_unchecked })
    }
}
