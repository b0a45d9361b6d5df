//! The rules of a redrive: where a dead letter goes, and how progress is stored.
//!
//! Nodes apply them in `RedriveDeadLetters`. The client applies them when it replays retry topics,
//! and when the coordinator's release predates that call.

use crate::v1;
use std::collections::BTreeMap;

/// The consumer group that stores a queue's [`Progress`].
#[must_use]
pub fn progress_group(queue: &str) -> String {
    format!("{queue}-redrive")
}

/// Checks a cause filter. [`Progress`] stores one filter per line.
///
/// # Errors
/// The filter contains a line break.
pub fn check_filter(filter: &str) -> Result<(), &'static str> {
    if filter.contains('\n') {
        return Err("the text of a cause has several lines, expected one");
    }
    Ok(())
}

/// The topic that a letter in `dead_letter_topic` returns to, given the `origin` in its headers.
/// `None` if that is not one of the queue's topics.
#[must_use]
pub fn destination<'a>(
    queue: &'a v1::DescribeShareGroupResponse,
    dead_letter_topic: &str,
    origin: &str,
) -> Option<&'a str> {
    let own = |name: &str| queue.partitions.iter().map(|one| &*one.topic).find(|own| *own == name);
    // Headers can be forged, so the name of a default dead-letter topic takes precedence.
    let is_default = queue.options.as_ref().is_none_or(|set| set.dead_letter_topic.is_none());
    let source = dead_letter_topic.strip_suffix("-dead").filter(|_| is_default);
    source.and_then(own).or_else(|| own(origin))
}

/// The original timestamp of a replayed record, if at least half of its topic's retention time
/// remains. Otherwise the record needs the current time, or retention could delete it unread.
#[must_use]
pub fn replay_timestamp(original_ms: i64, retention_ms: Option<u64>, now_ms: u64) -> Option<i64> {
    let age = now_ms.saturating_sub(u64::try_from(original_ms).ok()?);
    retention_ms.is_none_or(|retention| age < retention / 2).then_some(original_ms)
}

/// Which letters of a partition have been replayed. It is stored as a committed offset and its
/// metadata, in a format that all releases share.
#[derive(Debug, Default, PartialEq, Eq)]
pub struct Progress {
    offset: u64,
    /// Beyond `offset`: for each cause filter, the offset before which its matches were replayed.
    by_filter: BTreeMap<String, u64>,
}

impl Progress {
    /// Parses a committed offset and its metadata.
    #[must_use]
    pub fn parse(offset: u64, metadata: &str) -> Self {
        let line = |line: &str| {
            let (offset, filter) = line.split_once(' ')?;
            Some((filter.to_owned(), offset.parse().ok()?))
        };
        Self { offset, by_filter: metadata.split('\n').filter_map(line).collect() }
    }

    /// The offset to commit: every letter before it has been handled.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The metadata to commit: a line `OFFSET FILTER` for each filter.
    #[must_use]
    pub fn metadata(&self) -> String {
        self.by_filter.iter().map(|(filter, offset)| format!("{offset} {filter}\n")).collect()
    }

    /// The offset at which a replay with this filter resumes.
    #[must_use]
    pub fn next(&self, filter: &str) -> u64 {
        self.by_filter.get(filter).map_or(self.offset, |offset| self.offset.max(*offset))
    }

    /// Whether a letter matches `filter` and was not already replayed under any filter.
    #[must_use]
    pub fn is_pending(&self, filter: &str, offset: u64, cause: &str) -> bool {
        let replayed = |(other, next): (&String, &u64)| offset < *next && cause.contains(other);
        cause.contains(filter) && !self.by_filter.iter().any(replayed)
    }

    /// Records that the letters before `next` that match `filter` have been replayed.
    pub fn advance(&mut self, filter: &str, next: u64) {
        match filter {
            "" => self.offset = self.offset.max(next),
            filter => _ = self.by_filter.insert(filter.to_owned(), next),
        }
        self.by_filter.retain(|_, next| *next > self.offset);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn progress_keeps_the_format_of_earlier_releases() {
        let mut progress = Progress::parse(3, "9 disk full\n5 spam\n");
        assert_eq!([progress.next(""), progress.next("spam"), progress.next("disk")], [3, 5, 3]);
        assert!(!progress.is_pending("disk", 8, "the disk full again"));
        assert!(progress.is_pending("disk", 9, "the disk full again"));
        assert!(!progress.is_pending("disk", 9, "spam"));
        progress.advance("", 5);
        assert_eq!((progress.offset(), &*progress.metadata()), (5, "9 disk full\n"));
    }

    #[test]
    fn letters_return_only_to_the_topics_of_their_queue() {
        let partition =
            |name: &str| v1::SharePartition { topic: name.into(), ..Default::default() };
        let partitions = vec![partition("a"), partition("b")];
        let mut queue = v1::DescribeShareGroupResponse { partitions, ..Default::default() };
        assert_eq!(destination(&queue, "a-dead", "b"), Some("a"));
        assert_eq!(destination(&queue, "c-dead", "c"), None);
        queue.options.get_or_insert_default().dead_letter_topic = Some("a-dead".into());
        assert_eq!(destination(&queue, "a-dead", "b"), Some("b"));
        assert_eq!(destination(&queue, "a-dead", "c"), None);
    }
}
