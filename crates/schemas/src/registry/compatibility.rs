//! Applies a compatibility level.

use super::config::{Level, Policy};
use super::context::{Context, Right};
use super::error::{Code, Result};
use super::record::Version;
use crate::problem::{Incompatibility, shorten};
use crate::schema::Schema;
use serde_json::{Value, json};

const MAX_MESSAGE_BYTES: usize = 1024;

impl Context<'_> {
    /// Describes the conflicts with the latest of the versions that has any.
    pub(super) fn conflicts(
        &self,
        subject: &str,
        new: &Schema,
        versions: impl DoubleEndedIterator<Item = (i32, Version)>,
    ) -> Result<Vec<String>> {
        let config = self.state.config(subject);
        let is_lenient = config.compatibility_policy == Some(Policy::Lenient);
        let (backward, forward, count) = match config.compatibility.unwrap_or_default() {
            Level::None => (false, false, 0),
            Level::Backward => (true, false, 1),
            Level::Forward => (false, true, 1),
            Level::Full => (true, true, 1),
            Level::BackwardTransitive => (true, false, usize::MAX),
            Level::ForwardTransitive => (false, true, usize::MAX),
            Level::FullTransitive => (true, true, usize::MAX),
        };
        let mut messages = Vec::new();
        for (number, version) in versions.rev().take(count) {
            let (schema, name) =
                (self.cache.parsed(self.state, version.id)?, format!("version {number}"));
            let (old, new) = ((&*schema, &*name), (new, "the new schema"));
            for (reader, writer) in [backward.then_some((new, old)), forward.then_some((old, new))]
                .into_iter()
                .flatten()
            {
                for Incompatibility { kind, path, reason, remedy } in
                    reader.0.incompatibilities(writer.0, is_lenient)
                {
                    let field = if path.is_empty() { path } else { format!("`{path}`: ") };
                    let message = format!(
                        "{field}{reason} (reader: {}, writer: {}; {kind}). Remedy: {remedy}.",
                        reader.1, writer.1
                    );
                    messages.push(shorten(message, MAX_MESSAGE_BYTES));
                }
            }
            if !messages.is_empty() {
                break;
            }
        }
        Ok(messages)
    }

    /// Checks against one version, or as a registration would.
    pub(super) fn test_compatibility(
        &self,
        subject: &str,
        against: Option<Option<i32>>,
    ) -> Result<Value> {
        self.require(Right::Read(subject))?;
        let versions = match against
            .map(|number| (number, self.state.version(subject, number, false)))
        {
            None => self.state.versions_of(subject, false).collect(),
            Some((Some(number), Err(_))) => {
                return Err(Code::VersionNotFound.with(format_args!("Version {number} not found.")));
            }
            Some((_, version)) => Vec::from_iter(version),
        };
        let schema = self.parse(&self.submission()?.definition)?;
        self.check_strictly(subject, &schema)?;
        let messages = self.conflicts(subject, &schema, versions.into_iter())?;
        let mut body = json!({ "is_compatible": messages.is_empty() });
        if self.request.flag("verbose") {
            body["messages"] = messages.into();
        }
        Ok(body)
    }
}
