//! The inputs and the result of a decision, and who may read what.

use super::cache::SchemaCache;
use super::error::{Code, Result};
use super::ids::Origin;
use super::record::{Change, Record};
use super::request::Request;
use super::state::State;
use serde_json::Value;
use std::collections::BTreeSet;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Right<'a> {
    Read(&'a str),
    /// Registering a schema, which may be a version already.
    Register(&'a str),
    /// Needed in addition if the schema is new to the subject.
    AddVersion(&'a str),
    Delete(&'a str),
    Configure(&'a str),
    /// Global settings, and imports.
    Administer,
}

pub trait Caller: Sync {
    /// Records nothing.
    fn has(&self, right: Right<'_>) -> bool;

    /// # Errors
    /// The message of a denial, which is also recorded.
    fn require(&self, right: Right<'_>) -> std::result::Result<(), String>;
}

pub struct Context<'a> {
    pub request: &'a Request,
    pub state: &'a State,
    pub cache: &'a SchemaCache,
    pub caller: &'a dyn Caller,
    pub origin: &'a Origin,
    pub cluster_id: &'a str,
    pub now_ms: i64,
}

#[derive(Debug, Default)]
pub struct Outcome {
    pub body: String,
    /// The response is valid only if these are appended directly after the state's last record.
    pub records: Vec<Record>,
    /// The first id after a gap.
    pub skipped_to: Option<u32>,
}

impl Outcome {
    pub(super) fn new(body: &Value, changes: impl IntoIterator<Item = Change>) -> Self {
        Self {
            body: body.to_string(),
            records: changes.into_iter().map(Record).collect(),
            skipped_to: None,
        }
    }
}

/// Whether the caller may read a subject that has one of the ids, or that references one.
pub(super) fn can_read_any(state: &State, caller: &dyn Caller, mut ids: Vec<u32>) -> bool {
    let mut seen = BTreeSet::new();
    while let Some(id) = ids.pop() {
        if state.usages(id, true).any(|(subject, _)| caller.has(Right::Read(subject))) {
            return true;
        }
        ids.extend(state.referrers(id).filter(|it| seen.insert(*it)));
    }
    false
}

impl Context<'_> {
    pub(super) fn require(&self, right: Right<'_>) -> Result<()> {
        self.caller.require(right).map_err(|message| Code::Denied.with(message))
    }

    /// Deserializers fetch a schema's references by subject and version.
    pub(super) fn require_version(&self, subject: &str, number: Option<i32>) -> Result<()> {
        let is_referenced = |version| {
            can_read_any(self.state, self.caller, self.state.referrers_of(subject, version, true))
        };
        if !self.caller.has(Right::Read(subject))
            && number.is_some()
            && self.state.version(subject, number, true).is_ok_and(is_referenced)
        {
            return Ok(());
        }
        self.require(Right::Read(subject))
    }
}
