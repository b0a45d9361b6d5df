//! The rules of a redrive: where a dead letter goes, and how progress is stored.
//!
//! Nodes apply them in `RedriveDeadLetters`. The client applies them when it replays retry topics,
//! and when the coordinator's release predates that call.

use crate::headers::{REPLAYED_FOR, REPLAYED_IN, is_failure_history, restored_name};
use crate::v1;
use std::collections::{BTreeMap, BTreeSet};

/// The longest topic name that leaves space for the suffix of its dead-letter topic.
const MAX_STEM_BYTES: usize = 244;

/// A redriven job whose offset is unknown or in use gets one from here on. No log reaches these
/// offsets, and JSON numbers still represent them exactly.
pub const SPARE_OFFSETS: u64 = 1 << 52;

/// The first spare offset to try for the letter at `offset`.
#[must_use]
pub fn spare_offset(offset: u64) -> u64 {
    SPARE_OFFSETS + offset % SPARE_OFFSETS
}

/// Turns the headers of a dead letter into those of its job, with a mark that applies in `topic`.
pub fn restore_headers(headers: &mut Vec<v1::Header>, queue: &str, topic: &str) {
    headers.retain(|header| !is_failure_history(&header.name));
    for header in &mut *headers {
        if let Some(name) = restored_name(&header.name) {
            header.name = name.into();
        }
    }
    headers.extend([(REPLAYED_FOR, queue), (REPLAYED_IN, topic)].map(|(name, value)| v1::Header {
        name: name.into(),
        value: Some(value.to_owned().into()),
    }));
}

/// The default dead-letter topic of a topic.
#[must_use]
pub fn dead_letter_topic(topic: &str) -> String {
    format!("{}-dead", &topic[..topic.floor_char_boundary(MAX_STEM_BYTES)])
}

/// A producer id for dead letters or redriven jobs, far above those that the controller assigns.
#[must_use]
pub fn producer_id(random: u64) -> i64 {
    (random >> 2 | 1 << 62).cast_signed()
}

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

/// The topic that a letter in `letter_topic` returns to, given the `origin` in its headers. `None`
/// if that is not one of the queue's topics.
#[must_use]
pub fn destination<'a>(
    queue: &'a v1::DescribeShareGroupResponse,
    letter_topic: &str,
    origin: &str,
) -> Option<&'a str> {
    let own = || queue.partitions.iter().map(|one| &*one.topic);
    // Headers can be forged, so the name of a default dead-letter topic takes precedence.
    let is_default = queue.options.as_ref().is_none_or(|set| set.dead_letter_topic.is_none());
    let sources = own().filter(|own| is_default && dead_letter_topic(own) == letter_topic);
    sources.max_by_key(|source| *source == origin).or_else(|| own().find(|own| *own == origin))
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
    /// Letters that their topic rejected. They count as replayed, and are retried separately.
    pub skipped: BTreeSet<u64>,
    /// The letter that may or may not have been written.
    pub in_flight: Option<InFlight>,
}

/// How a letter returns to its queue, and what identifies a retry.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Method {
    /// The queue reopens the job.
    Reopen { sequence: u64 },
    /// Below feature level 7, the topic gets a copy.
    Copy { producer_id: i64, producer_epoch: i16 },
}

/// A letter's redrive. Repeating it creates no duplicate.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InFlight {
    pub method: Method,
    pub offset: u64,
    /// The partitions of the destination at the first attempt. Only the same partition deduplicates.
    pub partitions: u32,
    /// The cause filter that selected it.
    pub filter: String,
}

impl InFlight {
    fn parse(line: &str) -> Option<Self> {
        let mut fields = line.split(' ');
        let method = match fields.next()? {
            "reopening" => Method::Reopen { sequence: fields.next()?.parse().ok()? },
            "sending" => Method::Copy {
                producer_id: fields.next()?.parse().ok()?,
                producer_epoch: fields.next()?.parse().ok()?,
            },
            _ => return None,
        };
        Some(Self {
            method,
            offset: fields.next()?.parse().ok()?,
            partitions: fields.next()?.parse().ok()?,
            filter: Vec::from_iter(fields).join(" "),
        })
    }
}

impl Progress {
    /// Parses a committed offset and its metadata.
    #[must_use]
    pub fn parse(offset: u64, metadata: &str) -> Self {
        let line = |line: &str| {
            let (offset, filter) = line.split_once(' ')?;
            Some((filter.to_owned(), offset.parse().ok()?))
        };
        let lines = || metadata.split('\n');
        let skipped = |line: &str| line.strip_prefix("skipped ")?.parse().ok();
        Self {
            offset,
            by_filter: lines().filter_map(line).collect(),
            skipped: lines().filter_map(skipped).collect(),
            in_flight: lines().find_map(InFlight::parse),
        }
    }

    /// The offset to commit: every letter before it has been handled.
    #[must_use]
    pub fn offset(&self) -> u64 {
        self.offset
    }

    /// The metadata to commit: a line `OFFSET FILTER` for each filter. Earlier releases ignore the
    /// lines that start with a word.
    #[must_use]
    pub fn metadata(&self) -> String {
        let filters = self.by_filter.iter().map(|(filter, offset)| format!("{offset} {filter}\n"));
        let skipped = self.skipped.iter().map(|offset| format!("skipped {offset}\n"));
        let in_flight = self.in_flight.iter().map(|letter| {
            let InFlight { method, offset, partitions, filter } = letter;
            let method = match method {
                Method::Reopen { sequence } => format!("reopening {sequence}"),
                Method::Copy { producer_id, producer_epoch } => {
                    format!("sending {producer_id} {producer_epoch}")
                }
            };
            format!("{method} {offset} {partitions} {filter}\n")
        });
        filters.chain(skipped).chain(in_flight).collect()
    }

    /// Translates the offsets for a restored topic. Its producers are not restored, so the letter in
    /// flight is sent again.
    #[must_use]
    pub fn map_offsets(&self, mut map: impl FnMut(u64) -> u64) -> Self {
        Self {
            offset: map(self.offset),
            by_filter: self.by_filter.iter().map(|(text, at)| (text.clone(), map(*at))).collect(),
            skipped: self.skipped.iter().copied().map(map).collect(),
            in_flight: None,
        }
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
    fn skipped_and_in_flight_letters_are_stored() {
        let text = "9 disk full\nskipped 2\nsending 77 3 9 6 disk full\n";
        let progress = Progress::parse(3, text);
        assert_eq!(progress.in_flight.as_ref().map(|it| &*it.filter), Some("disk full"));
        assert_eq!(progress.metadata(), text);
        assert_eq!(progress.map_offsets(|at| at - 1).metadata(), "8 disk full\nskipped 1\n");
    }

    #[test]
    fn the_longest_topic_name_has_a_dead_letter_topic() {
        assert_eq!(dead_letter_topic(&"x".repeat(249)).len(), 249);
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
