//! Sends dead letters back to their topics.

use super::dead_letters::{Failure, header, text, without_failure};
use super::{ProcessingError, now_ms};
use crate::{
    Client, ClientError, ConsumerError, PartitionReader, Producer, ProducerRecord, ReaderOptions,
    Record, StartPosition, TopicPartition, TopicProducer,
};
use ottla_proto::headers::failure::GROUP;
use ottla_proto::headers::{REPLAYED_FOR, REPLAYED_IN, restored_name};
use ottla_proto::redrive::{Progress, check_filter, destination, progress_group, replay_timestamp};
use ottla_proto::v1::{self, ErrorReason};
use std::collections::BTreeMap;

/// A topic that dead letters return to.
struct Origin {
    name: String,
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
        if value("key.index").is_some_and(|it| it != "false") {
            return Err(ClientError::InvalidArgument(format!(
                "`{name}` has a key index, and a copy would change the history of its key: replay to another topic"
            )));
        }
        let deletes = value("cleanup.policy").is_none_or(|policy| policy.contains("delete"));
        // -1 means for ever, and is not parsed.
        let kept_ms = value("retention.ms").and_then(|ms| ms.parse().ok()).filter(|_| deletes);
        Ok(Self { name: name.to_owned(), topic, kept_ms })
    }

    /// The record as it was before it failed.
    fn replayed(&self, record: &Record, failure: &Failure) -> ProducerRecord {
        let timestamp_ms = replay_timestamp(failure.timestamp_ms, self.kept_ms, now_ms());
        let mut replayed = ProducerRecord { timestamp_ms, ..without_failure(record) };
        for header in &mut replayed.headers {
            if let Some(name) = restored_name(&header.name) {
                header.name = name.into();
            }
        }
        if let Some(group) = text(record, GROUP) {
            replayed
                .headers
                .extend([header(REPLAYED_FOR, group), header(REPLAYED_IN, self.name.clone())]);
        }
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
/// if they use `Processor` or `Parallel`, or check [`replayed_for`](super::replayed_for).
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
/// Use this when other applications read the original topic without checking [`replayed_for`](super::replayed_for).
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
    use crate::processing::dead_letters::tests::record;
    use crate::testing::{Cluster, TOPIC};
    use ottla_commitlog::format::NewRecord;
    use std::time::Duration;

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
}
