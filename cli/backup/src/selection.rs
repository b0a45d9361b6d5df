//! Selects topics, groups and queues by name.

use crate::error::BackupError;
use ottla_proto::redrive::progress_group;
use regex::Regex;
use std::collections::BTreeSet;

/// A log does not record which other partitions a transaction wrote to, so any subset may split one.
pub(crate) const PARTIAL_WARNING: &str = "some topics or groups are left out: a transaction that also wrote \
    to them is incomplete, and a group offset may lack its output";

/// Lists of [`pattern`]s. An empty list selects everything.
#[derive(Clone, Default)]
pub struct Selection {
    pub topics: Vec<Regex>,
    /// Also selects queues.
    pub groups: Vec<Regex>,
}

/// As in a subscription, the pattern has to match the whole name.
pub fn pattern(text: &str) -> Result<Regex, String> {
    Regex::new(&format!("^(?:{text})$")).map_err(|error| error.to_string())
}

/// The text that [`pattern`] was given.
pub(crate) fn as_given(pattern: &Regex) -> &str {
    pattern.as_str().trim_start_matches("^(?:").trim_end_matches(")$")
}

impl Selection {
    pub(crate) fn topics<'a>(
        &self,
        all: impl Iterator<Item = &'a str>,
    ) -> Result<Vec<&'a str>, BackupError> {
        select(&self.topics, "topic", all)
    }

    /// Selects among consumer groups and queues. A queue brings the progress of its redrives along.
    pub(crate) fn groups<'a>(
        &self,
        groups: impl Iterator<Item = &'a str> + Clone,
        queues: impl Iterator<Item = &'a str> + Clone,
    ) -> Result<(Vec<String>, Vec<String>), BackupError> {
        let selected = select(&self.groups, "group", groups.clone().chain(queues.clone()))?;
        let mut selected: BTreeSet<String> = selected.into_iter().map(str::to_owned).collect();
        let queues: Vec<_> =
            queues.filter(|name| selected.contains(*name)).map(str::to_owned).collect();
        selected.extend(queues.iter().map(|queue| progress_group(queue)));
        Ok((groups.filter(|name| selected.contains(*name)).map(str::to_owned).collect(), queues))
    }
}

/// Refuses a pattern that matches nothing: it is a mistake, and the backup would lack
/// something.
fn select<'a>(
    patterns: &[Regex],
    what: &'static str,
    all: impl Iterator<Item = &'a str>,
) -> Result<Vec<&'a str>, BackupError> {
    let all: Vec<&str> = all.collect();
    let useless = patterns.iter().find(|pattern| !all.iter().any(|name| pattern.is_match(name)));
    if let Some(pattern) = useless {
        let pattern = as_given(pattern).to_owned();
        return Err(BackupError::NoMatch { what, pattern });
    }
    let is_chosen =
        |name: &str| patterns.is_empty() || patterns.iter().any(|pattern| pattern.is_match(name));
    Ok(all.into_iter().filter(|name| is_chosen(name)).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn chosen(patterns: &[&str]) -> Result<Vec<&'static str>, String> {
        let patterns: Vec<Regex> =
            patterns.iter().map(|text| pattern(text).expect("a pattern")).collect();
        let all = ["orders", "orders-eu", "refunds"];
        select(&patterns, "topic", all.into_iter()).map_err(|error| error.to_string())
    }

    #[test]
    fn patterns_match_whole_names_and_must_match_something() {
        assert_eq!(chosen(&[]), Ok(vec!["orders", "orders-eu", "refunds"]));
        assert_eq!(chosen(&["orders"]), Ok(vec!["orders"]));
        assert_eq!(chosen(&["refunds|x", "orders.+"]), Ok(vec!["orders-eu", "refunds"]));
        assert_eq!(chosen(&["orders", "order"]), Err("no topic matches order".to_owned()));
        assert!(pattern("(").is_err());
    }
}
