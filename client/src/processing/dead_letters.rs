//! Retry topics and dead letters: copies of records that could not be processed, and their way
//! back.
//!
//! Retention goes by a record's timestamp. So a copy has the time at which it is made, or an
//! old record's copy would be deleted before anyone saw it. A header keeps the first
//! timestamp.

use super::ProcessingError;
use crate::processing::now_ms;
use crate::{
    Client, ClientError, ConsumedRecord, ConsumerError, PartitionReader, Producer, ProducerRecord,
    ReaderOptions, Record, RecordHeader, StartPosition, TopicPartition, TopicProducer,
};
use bytes::Bytes;
use ottla_proto::headers::failure::{
    CAUSE, GROUP, NOT_BEFORE, OFFSET, PARTITION, ROUNDS, TIMESTAMP, TOPIC,
};
use ottla_proto::headers::{REPLAYED_FOR, is_failure_history};
use ottla_proto::redrive::{Progress, check_filter, destination, progress_group, replay_timestamp};
use ottla_proto::v1::{self, ErrorReason};
use std::collections::BTreeMap;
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
fn text(record: &Record, name: &str) -> Option<String> {
    let header = record.headers.iter().rev().find(|header| header.name == name)?;
    String::from_utf8(header.value.as_ref()?.to_vec()).ok()
}

fn header(name: &'static str, value: String) -> RecordHeader {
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
pub(super) fn is_for_others(record: &Record, group: Option<&str>) -> bool {
    replayed_for(record).is_some_and(|meant| group != Some(&meant))
}

/// The record without our headers, with no timestamp.
fn without_failure(record: &Record) -> ProducerRecord {
    let is_kept = |header: &&RecordHeader| !is_failure_history(&header.name);
    ProducerRecord {
        key: record.key.clone(),
        value: record.value.clone(),
        headers: record.headers.iter().filter(is_kept).cloned().collect(),
        timestamp_ms: None,
        partition: None,
    }
}

/// A topic that dead letters return to.
struct Origin {
    topic: TopicProducer,
    /// Its `retention.ms`; `None` if it never deletes by age.
    kept_ms: Option<u64>,
}

impl Origin {
    async fn open(client: &Client, producer: &Producer, name: &str) -> Result<Self, ClientError> {
        let topic = producer.topic(name).await?;
        let options = client.admin().describe_topic(name).await?.options;
        let value = |name: &str| {
            options.iter().find(|option| option.name == name).map(|option| &*option.value)
        };
        let deletes = value("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        // -1 means for ever, and is not parsed.
        let kept_ms = value("retention.ms").and_then(|ms| ms.parse().ok()).filter(|_| deletes);
        Ok(Self { topic, kept_ms })
    }

    /// The record as it was before it failed.
    fn replayed(&self, record: &Record, failure: &Failure) -> ProducerRecord {
        let timestamp_ms = replay_timestamp(failure.timestamp_ms, self.kept_ms, now_ms());
        let mut replayed = ProducerRecord { timestamp_ms, ..without_failure(record) };
        let group = text(record, GROUP).map(|group| header(REPLAYED_FOR, group));
        replayed.headers.extend(group);
        replayed
    }
}

/// Sends dead letters back to their original topics, and returns the number sent.
///
/// Reads `topic` up to its current end and sends the records for which `wanted` returns `true`. The
/// others are skipped and stay in the topic. Progress is committed under `group`, which must have
/// no members. To choose a different destination, use [`replay_dead_letters_to`].
///
/// A replayed record is intended only for the group that failed to process it. Other groups skip it
/// if they use `Processor` or `Parallel`, or check [`replayed_for`].
///
/// The original topic is read from headers, which the record's producer can forge. If that producer
/// has fewer permissions than the caller, validate [`Failure::partition`] in `wanted`.
///
/// A record keeps its original timestamp unless the destination's `retention.ms` would soon delete
/// it. In that case it gets the current time.
///
/// # Errors
///
/// If a record cannot be sent, its offset is not committed and the next call starts with it. If its
/// topic no longer exists, every call fails until `wanted` excludes the record.
pub async fn replay_dead_letters(
    client: &Client,
    producer: &Producer,
    group: &str,
    topic: &str,
    wanted: impl FnMut(&Record, &Failure) -> bool,
) -> Result<u64, ProcessingError> {
    replay_dead_letters_to(None, client, producer, group, topic, wanted).await
}

/// Replays dead letters like [`replay_dead_letters`], but sends them all to the topic `to`, if
/// given.
///
/// Use this when other applications read the original topic without checking [`replayed_for`].
/// Choose a topic that only the failed group reads, such as its retry topic.
///
/// # Errors
///
/// Fails like [`replay_dead_letters`].
pub async fn replay_dead_letters_to(
    to: Option<&str>,
    client: &Client,
    producer: &Producer,
    group: &str,
    topic: &str,
    mut wanted: impl FnMut(&Record, &Failure) -> bool,
) -> Result<u64, ProcessingError> {
    let route = |record: &Record, failure: &Failure| {
        wanted(record, failure).then(|| to.unwrap_or(&failure.partition.topic).to_owned())
    };
    replay(client, producer, group, topic, "", route).await
}

/// Sends a [work queue](crate::WorkQueue)'s dead letters in `topic` back to the queue, and returns
/// the number sent.
///
/// Only dead letters whose cause contains `cause` are sent; an empty string matches all. The others
/// can be redriven by a later call. Each is sent once, even by concurrent or interrupted calls.
///
/// Dead letters are sent only to the queue's own topics. Any that originate from another topic are
/// skipped with a warning.
///
/// A node performs the redrive (`RedriveDeadLetters`) with the permissions of `client`. `producer`
/// is used only if that node's release predates the RPC.
///
/// # Errors
///
/// Fails if `cause` has more than one line or the queue cannot be described, or with any error of
/// [`replay_dead_letters`].
pub async fn redrive(
    client: &Client,
    producer: &Producer,
    queue: &str,
    topic: &str,
    cause: &str,
) -> Result<u64, ProcessingError> {
    let report = redrive_with_report(client, producer, queue, topic, cause).await?;
    for error in &report.skipped {
        tracing::warn!(topic, error, "skipped a dead letter");
    }
    Ok(report.sent)
}

/// The result of [`redrive_with_report`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct RedriveReport {
    /// The number of dead letters sent.
    pub sent: u64,
    /// An error message for each dead letter that its topic rejected. The next redrive retries them.
    pub skipped: Vec<String>,
}

/// Like [`redrive`], but returns the errors of skipped dead letters instead of logging them.
///
/// # Errors
///
/// Fails like [`redrive`].
pub async fn redrive_with_report(
    client: &Client,
    producer: &Producer,
    queue: &str,
    topic: &str,
    cause: &str,
) -> Result<RedriveReport, ProcessingError> {
    check_filter(cause).map_err(|why| ClientError::InvalidArgument(why.to_owned()))?;
    let mut request = v1::RedriveDeadLettersRequest {
        group: queue.to_owned(),
        topic: topic.to_owned(),
        cause: cause.to_owned(),
        cursor: None,
    };
    let mut report = RedriveReport::default();
    loop {
        let response = match client.admin().redrive_dead_letters(&request).await {
            Err(error) if error.is(ErrorReason::FeatureLevelTooLow) => break,
            response => response?,
        };
        report.sent += response.sent;
        report.skipped.extend(response.skipped);
        request.cursor = response.cursor;
        if request.cursor.is_none() {
            return Ok(report);
        }
    }
    let described = client.admin().describe_share_group(queue).await?;
    let route = |record: &Record, failure: &Failure| {
        text(record, GROUP).filter(|group| group == queue)?;
        let to = destination(&described, topic, &failure.partition.topic);
        if to.is_none() {
            tracing::warn!(topic, record.offset, "skipped a dead letter of another topic");
        }
        to.map(str::to_owned)
    };
    report.sent += replay(client, producer, &progress_group(queue), topic, cause, route).await?;
    Ok(report)
}

/// `route` returns a letter's destination. Letters without one are skipped permanently, those of
/// another `cause` only this time.
async fn replay(
    client: &Client,
    producer: &Producer,
    group: &str,
    topic: &str,
    cause: &str,
    mut route: impl FnMut(&Record, &Failure) -> Option<String>,
) -> Result<u64, ProcessingError> {
    let mut committed = committed_progress(client, group, topic).await?;
    let mut origins: BTreeMap<String, Origin> = BTreeMap::new();
    let mut replayed = 0;
    for partition in 0..client.partitions(topic).await? {
        let start = client.offset_of(topic, partition, StartPosition::Start).await?;
        let end = client.offset_of(topic, partition, StartPosition::End).await?;
        let mut progress = committed.remove(&partition).unwrap_or_default();
        progress.advance("", start);
        let from = progress.next(cause);
        if from >= end {
            continue;
        }
        let place = TopicPartition::new(topic, partition);
        let (from, options) = (StartPosition::Offset(from), ReaderOptions::default());
        let reader = PartitionReader::open(client, topic, partition, from, options).await;
        let mut reader = reader.map_err(ConsumerError::from)?.read_until(end);
        while let Some(batch) = reader.next_batch().await.map_err(ConsumerError::from)? {
            for record in &batch.records {
                let is_due = |it: &Failure| progress.is_pending(cause, record.offset, &it.cause);
                let Some(failure) = Failure::of(record).filter(is_due) else { continue };
                let Some(name) = &route(record, &failure) else { continue };
                if !origins.contains_key(name) {
                    let origin = Origin::open(client, producer, name).await?;
                    origins.insert(name.to_owned(), origin);
                }
                let origin = &origins[name];
                origin.topic.send_and_wait(origin.replayed(record, &failure)).await?;
                replayed += 1;
                progress.advance(cause, record.offset + 1);
                commit(client, group, &reader, &place, &progress).await?;
            }
        }
        // The last offsets may have no record, after compaction for example.
        progress.advance(cause, end);
        commit(client, group, &reader, &place, &progress).await?;
    }
    Ok(replayed)
}

/// The progress of earlier replays, by partition.
async fn committed_progress(
    client: &Client,
    group: &str,
    topic: &str,
) -> Result<BTreeMap<u32, Progress>, ConsumerError> {
    match client.admin().describe_group(group).await {
        Ok(found) => {
            let of_it = found.offsets.into_iter().filter(|one| one.topic == topic);
            Ok(of_it
                .map(|one| (one.partition, Progress::parse(one.offset, &one.metadata)))
                .collect())
        }
        Err(error) if error.is(ErrorReason::UnknownGroup) => Ok(BTreeMap::new()),
        Err(error) => Err(error.into()),
    }
}

async fn commit(
    client: &Client,
    group: &str,
    reader: &PartitionReader,
    place: &TopicPartition,
    progress: &Progress,
) -> Result<(), ConsumerError> {
    let commit = v1::OffsetCommit {
        topic: place.topic.to_string(),
        topic_id: reader.topic_id().map(|id| id.to_wire().into()).unwrap_or_default(),
        partition: place.partition,
        offset: progress.offset(),
        metadata: progress.metadata(),
        ..Default::default()
    };
    client.admin().commit_offsets(group, vec![commit]).await.map_err(ConsumerError::Commit)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ProducerOptions;
    use crate::testing::{Cluster, TOPIC};
    use ottla_commitlog::format::NewRecord;

    /// Far longer than anything here takes when it works.
    const PATIENCE: Duration = Duration::from_secs(30);

    /// The last offsets have no records, as after compaction or a transaction. The replay
    /// still ends.
    #[tokio::test]
    async fn a_replay_ends_where_the_last_offsets_hold_no_record() {
        let cluster = Cluster::start(1, 2).await;
        for partition in 0..2 {
            cluster.write(partition, (0..5).map(|n| n.to_string()));
        }
        cluster.state.lock().empty_from = Some(3);
        let client = cluster.client().await;
        let producer = Producer::new(&client, ProducerOptions::default());
        for _ in 0..2 {
            let replay = replay_dead_letters(&client, &producer, "replay", TOPIC, |_, _| true);
            let replayed = tokio::time::timeout(PATIENCE, replay).await.expect("it ends");
            assert_eq!(replayed.expect("replayed"), 0, "none of them has failed");
        }
        let state = cluster.state.lock();
        let committed = |partition| state.coordinator.committed("replay", partition);
        assert_eq!([0, 1].map(committed), [Some(5); 2]);
        assert_eq!(state.coordinator.commits, 2, "nothing is read a second time");
    }

    /// A record of 1970 fails in a topic that keeps records for a week. Neither its copy nor
    /// the replayed record is of 1970, or retention would delete them, unless the topic keeps
    /// everything.
    #[tokio::test]
    async fn retention_does_not_take_what_nobody_has_seen() {
        const WEEK_MS: u64 = 7 * 24 * 60 * 60 * 1000;
        let cluster = Cluster::start(1, 1).await;
        let client = cluster.client().await;
        let producer = Producer::new(&client, ProducerOptions::default());
        let topic = producer.topic(TOPIC).await.expect("known");
        let mut first = record(Vec::new());
        first.partition = TopicPartition::new(TOPIC, 0);
        let dead = Failure::next(&first, "too old", 0).on(&first, None);
        topic.send(dead).await.expect("queued").await.expect("written");
        let option = |value: &str| v1::TopicOption {
            name: "retention.ms".to_owned(),
            value: value.to_owned(),
            ..Default::default()
        };
        for (group, kept) in [("a", WEEK_MS.to_string()), ("b", "-1".to_owned())] {
            cluster.state.lock().options = vec![option(&kept)];
            let only_it = |record: &Record, _: &Failure| record.offset == 0;
            let replay = replay_dead_letters(&client, &producer, group, TOPIC, only_it);
            assert_eq!(replay.await.expect("replayed"), 1);
        }
        let state = cluster.state.lock();
        let young =
            |record: &NewRecord| now_ms() - record.timestamp_ms.unsigned_abs() < WEEK_MS / 2;
        let written: Vec<bool> = state.logs[0].iter().map(young).collect();
        assert_eq!(written, [true, true, false]);
        assert_eq!(state.logs[0][2].timestamp_ms, first.timestamp_ms);
        assert!(state.logs[0][2].headers.is_empty());
    }

    fn record(headers: Vec<RecordHeader>) -> ConsumedRecord {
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
}
