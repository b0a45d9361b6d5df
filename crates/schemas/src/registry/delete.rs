//! Soft and permanent deletions.

use super::context::{Context, Outcome, Right};
use super::error::{Code, Result};
use super::record::{Change, Settings, StoredSchema, Version, VersionKey};
use serde_json::json;
use std::collections::{BTreeMap, BTreeSet};

impl Context<'_> {
    pub(super) fn delete_subject(&self, subject: &str) -> Result<Outcome> {
        self.require(Right::Delete(subject))?;
        self.state.version(subject, None, true)?;
        let is_permanent = self.request.flag("permanent");
        match (is_permanent, self.state.version(subject, None, false).is_ok()) {
            (true, true) => {
                return Err(Code::SubjectNotSoftDeleted.with(format_args!(
                    "Subject '{subject}' must be soft-deleted before it is deleted permanently"
                )));
            }
            (false, false) => return Err(Code::SubjectSoftDeleted.with(format_args!(
                "Subject '{subject}' was soft deleted. Set permanent=true to delete it permanently"
            ))),
            _ => {}
        }
        let versions = self.state.versions_of(subject, is_permanent).collect();
        let mut changes = self.delete(subject, &versions, is_permanent)?;
        if is_permanent && self.state.settings(subject) != Settings::default() {
            changes.push(Change::Settings {
                subject: subject.to_owned(),
                settings: Settings::default(),
            });
        }
        Ok(Outcome::new(&versions.into_keys().collect(), changes))
    }

    pub(super) fn delete_version(&self, subject: &str, number: Option<i32>) -> Result<Outcome> {
        self.require(Right::Delete(subject))?;
        let is_permanent = self.request.flag("permanent");
        let (number, version) =
            self.state.version(subject, number, is_permanent || number.is_some())?;
        match (is_permanent, version.deleted) {
            (true, false) => Err(Code::VersionNotSoftDeleted.with(format_args!("Subject '{subject}' version {number} must be soft-deleted before it is deleted permanently"))),
            (false, true) => Err(Code::VersionSoftDeleted.with(format_args!("Subject '{subject}' version {number} was soft deleted. Set permanent=true to delete it permanently"))),
            _ => Ok(Outcome::new(&json!(number), self.delete(subject, &[(number, version)].into(), is_permanent)?)),
        }
    }

    fn delete(
        &self,
        subject: &str,
        versions: &BTreeMap<i32, Version>,
        is_permanent: bool,
    ) -> Result<Vec<Change>> {
        self.state.check_writable(subject)?;
        let is_kept =
            |(name, number): &VersionKey| **name != *subject || !versions.contains_key(number);
        let remains = |id: &u32| self.state.usages(*id, is_permanent).any(is_kept);
        let mut changes = Vec::new();
        for (&number, &version) in versions {
            // A soft-deleted schema is still read by id, so it keeps its references from being replaced.
            if let Some(id) = self
                .state
                .referrers_of(subject, (number, version), is_permanent)
                .into_iter()
                .find(remains)
            {
                let visible = self
                    .state
                    .usages(id, is_permanent)
                    .find(|it| is_kept(it) && self.caller.has(Right::Read(&it.0)));
                let referrer = visible.map_or_else(
                    || "a version that you may not read".to_owned(),
                    |(name, number)| format!("version {number} of {name}"),
                );
                let how = if is_permanent { " permanently" } else { "" };
                return Err(Code::Referenced.with(format_args!("One or more references exist to version {number} of subject {subject}: first delete {referrer}{how}")));
            }
            let version = (!is_permanent).then_some(Version { deleted: true, ..version });
            changes.push(Change::Version { subject: subject.to_owned(), number, version });
        }
        let unused = BTreeSet::from_iter(
            versions.values().map(|it| it.id).filter(|id| is_permanent && !remains(id)),
        );
        let unused = unused.iter().filter_map(|id| self.state.schemas.get(id));
        changes.extend(unused.map(|it| Change::Schema(StoredSchema { definition: None, ..**it })));
        Ok(changes)
    }
}
