//! Retry topics and dead letters: copies of records that could not be processed.
//!
//! Retention goes by a record's timestamp. So a copy has the time at which it is made, or an
//! old record's copy would be deleted before anyone saw it. A header keeps the first
//! timestamp.

use super::ProcessingError;
use crate::processing::now_ms;
use crate::{ConsumedRecord, Producer, ProducerRecord, Record, RecordHeader, TopicPartition};
use bytes::Bytes;
use ottla_proto::headers::failure::{
    CAUSE, GROUP, NOT_BEFORE, OFFSET, PARTITION, ROUNDS, TIMESTAMP, TOPIC,
};
use ottla_proto::headers::{self, REPLAYED_FOR, is_failure_history};
use ottla_proto::v1::ErrorReason;
use std::str::FromStr;
use std::time::Duration;

/// Longest cause in a header, in bytes. It has to fit into one batch with the record.
const MAX_CAUSE_BYTES: usize = 4 * 1024;

/// Most bytes that the headers add to a record, without the cause: a topic name of 249
/// characters, numbers, and the headers' own names.
pub(super) const HEADERS_BYTES: usize = 1024;

/// The retry and dead-letter topics for failed records. The topics must already exist.
#[derive(Clone, Debug, Default)]
pub struct FailureTopics {
    /// The retry topics and their delays, in the order they are used.
    pub retries: Vec<(String, Duration)>,
    /// The topic for records that have exhausted their retries. If `None`, the first such record
    /// stops processing.
    pub dead_letters: Option<String>,
}

impl FailureTopics {
    /// Sends a record that `group` could not process to the next of these topics, and waits for
    /// the acknowledgement.
    pub(super) async fn take(
        &self,
        producer: &Producer,
        record: &ConsumedRecord,
        cause: &str,
        group: Option<&str>,
    ) -> Result<(), ProcessingError> {
        let rounds = Failure::of(record).map_or(0, |failure| failure.rounds as usize);
        let (topic, delay) = match (self.retries.get(rounds), &self.dead_letters) {
            (Some((topic, delay)), _) => (topic, *delay),
            (None, Some(topic)) => (topic, Duration::ZERO),
            (None, None) => {
                return Err(ProcessingError::Handler {
                    partition: record.partition.clone(),
                    offset: record.offset,
                    cause: cause.to_owned(),
                });
            }
        };
        tracing::debug!(partition = %record.partition, record.offset, cause, topic, "failed");
        let delay = u64::try_from(delay.as_millis()).unwrap_or(u64::MAX);
        let not_before = if delay == 0 { 0 } else { now_ms().saturating_add(delay) };
        let failure = Failure::next(record, cause, not_before);
        let outcome = async {
            let topic = producer.topic(topic).await?;
            let excess = topic.excess(&failure.on(record, group));
            topic.send_and_wait(failure.shorter(record, group, excess)).await
        };
        match outcome.await {
            Err(error) if error.is(ErrorReason::RecordTooLarge) => {
                let (partition, topic) = (record.partition.clone(), topic.clone());
                Err(ProcessingError::TooLarge { partition, offset: record.offset, topic, error })
            }
            outcome => Ok(outcome.map(drop)?),
        }
    }
}

/// The failure history stored in the headers of a retried or dead-lettered record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The record's original partition.
    pub partition: TopicPartition,
    /// The record's original offset.
    pub offset: u64,
    /// The record's original timestamp, in milliseconds since the Unix epoch.
    pub timestamp_ms: i64,
    /// The handler's last error.
    pub cause: String,
    /// Number of times the record has been sent to a retry or dead-letter topic.
    pub rounds: u32,
    /// Earliest time of the next attempt, in milliseconds since the Unix epoch.
    pub not_before_ms: u64,
}

impl Failure {
    /// Parses a record's failure headers. Returns `None` if they are missing or malformed, as for a
    /// record that has never failed.
    #[must_use]
    pub fn of(record: &Record) -> Option<Self> {
        let text = |name| text(record, name);
        fn number<T: FromStr>(text: Option<String>) -> Option<T> {
            text?.parse().ok()
        }
        Some(Self {
            partition: TopicPartition::new(text(TOPIC)?, number(text(PARTITION))?),
            offset: number(text(OFFSET))?,
            timestamp_ms: number(text(TIMESTAMP))
                .filter(|ms| *ms >= 0)
                .unwrap_or(record.timestamp_ms),
            cause: text(CAUSE)?,
            rounds: number(text(ROUNDS))?,
            not_before_ms: number(text(NOT_BEFORE))?,
        })
    }

    /// The failure after one more failed attempt.
    pub(super) fn next(record: &ConsumedRecord, cause: &str, not_before_ms: u64) -> Self {
        let before = Self::of(record);
        let mut cause = cause.to_owned();
        cause.truncate(cause.floor_char_boundary(MAX_CAUSE_BYTES));
        let rounds = before.as_ref().map_or(0, |failure| failure.rounds) + 1;
        let (partition, offset, timestamp_ms) = match before {
            Some(before) => (before.partition, before.offset, before.timestamp_ms),
            None => (record.partition.clone(), record.offset, record.timestamp_ms),
        };
        Self { partition, offset, timestamp_ms, cause, rounds, not_before_ms }
    }

    fn headers(&self) -> Vec<RecordHeader> {
        let all = [
            (TOPIC, self.partition.topic.to_string()),
            (PARTITION, self.partition.partition.to_string()),
            (OFFSET, self.offset.to_string()),
            (TIMESTAMP, self.timestamp_ms.to_string()),
            (CAUSE, self.cause.clone()),
            (ROUNDS, self.rounds.to_string()),
            (NOT_BEFORE, self.not_before_ms.to_string()),
        ];
        all.into_iter().map(|(name, value)| header(name, value)).collect()
    }

    /// The record with headers for this failure and its group.
    pub(super) fn on(&self, record: &Record, group: Option<&str>) -> ProducerRecord {
        let mut copy = without_failure(record);
        headers::disable_control(&mut copy.headers, |header| &mut header.name);
        copy.headers.extend(self.headers());
        copy.headers.extend(group.map(|group| header(GROUP, group.to_owned())));
        copy
    }

    /// The same, `excess` bytes shorter: cuts the cause as far as necessary.
    pub(super) fn shorter(
        mut self,
        record: &Record,
        group: Option<&str>,
        excess: usize,
    ) -> ProducerRecord {
        let room = self.cause.len().saturating_sub(excess);
        self.cause.truncate(self.cause.floor_char_boundary(room));
        self.on(record, group)
    }
}

/// The last header of this name, as text.
pub(super) fn text(record: &Record, name: &str) -> Option<String> {
    let header = record.headers.iter().rev().find(|header| header.name == name)?;
    String::from_utf8(header.value.as_ref()?.to_vec()).ok()
}

pub(super) fn header(name: &'static str, value: String) -> RecordHeader {
    RecordHeader { name: Bytes::from_static(name.as_bytes()), value: Some(value.into()) }
}

/// Returns the group that a dead letter was replayed for, if any.
///
/// [`Processor`](super::Processor) and [`Parallel`](super::Parallel) skip records replayed for
/// another group. Applications that use a consumer directly should do the same if they must not
/// process a record twice.
#[must_use]
pub fn replayed_for(record: &Record) -> Option<String> {
    text(record, REPLAYED_FOR)
}

/// Whether the record was replayed for another group than this one.
pub(super) fn is_for_others(record: &ConsumedRecord, group: Option<&str>) -> bool {
    let header = |name: &str| record.headers.iter().rfind(|it| it.name == name)?.value.as_deref();
    headers::replayed_for(&record.partition.topic, header)
        .is_some_and(|meant| group.map(str::as_bytes) != Some(meant))
}

/// The record without our headers, with no timestamp.
pub(super) fn without_failure(record: &Record) -> ProducerRecord {
    let is_kept = |header: &&RecordHeader| !is_failure_history(&header.name);
    ProducerRecord {
        key: record.key.clone(),
        value: record.value.clone(),
        headers: record.headers.iter().filter(is_kept).cloned().collect(),
        timestamp_ms: None,
        partition: None,
    }
}

#[cfg(test)]
pub(super) mod tests {
    use super::*;

    pub(crate) fn record(headers: Vec<RecordHeader>) -> ConsumedRecord {
        let value = Some(Bytes::from_static(b"v"));
        let record = Record { offset: 7, timestamp_ms: 5, key: None, value, headers };
        ConsumedRecord { partition: TopicPartition::new("orders", 3), record }
    }

    /// The first place and the last cause are kept, rounds are counted, and the application's
    /// headers stay.
    #[test]
    fn a_failure_is_told_in_headers_and_taken_off_again() {
        let own = RecordHeader { name: Bytes::from_static(b"trace"), value: None };
        let first = record(vec![own.clone()]);
        assert_eq!(Failure::of(&first), None);
        let sent = Failure::next(&first, "too early", 100).on(&first, Some("billing"));
        let mut again = record(sent.headers);
        again.partition = TopicPartition::new("orders-retry", 0);
        (again.record.offset, again.record.timestamp_ms) = (99, 1_000);
        let sent = Failure::next(&again, &"too late ".repeat(1_000), 0).on(&again, None);
        let dead = record(sent.headers);
        let failure = Failure::of(&dead).expect("it has failed");
        assert_eq!((failure.partition.to_string().as_str(), failure.offset), ("orders-3", 7));
        assert_eq!((failure.rounds, failure.not_before_ms, failure.timestamp_ms), (2, 0, 5));
        assert!(failure.cause.starts_with("too late") && failure.cause.len() <= MAX_CAUSE_BYTES);
        assert_eq!(without_failure(&dead).headers, [own]);
    }

    #[test]
    fn a_copy_has_no_control_headers() {
        let failed = record(vec![header(headers::EXPIRES_AT, "1".into())]);
        let copy = record(Failure::next(&failed, "", 0).on(&failed, None).headers);
        assert_eq!(
            without_failure(&copy).headers,
            [header("ottla-original-expires-at", "1".into())]
        );
    }
}
