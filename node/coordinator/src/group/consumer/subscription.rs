//! Subscriptions by pattern.

use super::error::GroupError;
use super::topics::Topics;
use ottla_proto::TopicId;
use regex::{Regex, RegexBuilder};
use std::collections::{BTreeMap, BTreeSet};

/// Largest compiled pattern, in bytes. Usual ones are hundreds of times smaller, and a shard
/// may hold one for each member.
const MAX_COMPILED_BYTES: usize = 256 * 1024;

/// Compiled patterns, by their text. Matches are not cached, as topics come and go.
#[derive(Clone, Debug, Default)]
pub(super) struct Patterns(BTreeMap<String, Regex>);

impl Patterns {
    /// Compiles a pattern once. True if it is new.
    pub(super) fn learn(&mut self, pattern: &str) -> Result<bool, GroupError> {
        let is_new = !self.0.contains_key(pattern);
        if is_new {
            self.0.insert(pattern.to_owned(), compile(pattern)?);
        }
        Ok(is_new)
    }

    pub(super) fn forget(&mut self, pattern: &str) {
        self.0.remove(pattern);
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn keep(&mut self, is_used: impl Fn(&str) -> bool) {
        self.0.retain(|pattern, _| is_used(pattern));
    }

    /// Existing topics with one of these names, or visible ones that match one of these patterns.
    pub(super) fn matching<'a>(
        &self,
        names: &BTreeSet<String>,
        patterns: impl IntoIterator<Item = &'a String>,
        topics: &dyn Topics,
        is_visible: impl Fn(&str) -> bool,
    ) -> Vec<TopicId> {
        let mut all: Vec<_> = names.iter().filter_map(|name| topics.by_name(name)).collect();
        // A pattern that was never compiled matches nothing.
        for regex in patterns.into_iter().filter_map(|pattern| self.0.get(pattern)) {
            let matching = topics.public().into_iter().filter(|(name, _)| regex.is_match(name));
            all.extend(matching.filter(|(name, _)| is_visible(name)).map(|(_, id)| id));
        }
        all
    }
}

fn compile(pattern: &str) -> Result<Regex, GroupError> {
    RegexBuilder::new(&format!("^(?:{pattern})$"))
        .size_limit(MAX_COMPILED_BYTES)
        .build()
        .map_err(|error| GroupError::InvalidPattern { why: error.to_string() })
}
