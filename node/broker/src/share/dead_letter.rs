//! Writes dead letters. They have the format of the client's retry topics and dead letters, so the
//! same redrive works for both.

use super::JobRecords;
use super::job::header_text;
use crate::auth::{Permission, Principal};
use crate::internal_topics;
use ottla_access::Operation;
use ottla_coordinator::share::{
    DeadLetterOutcome as Outcome, DeadLetterWrite, DeadLetters, Letter,
};
use ottla_metadata::controller::{check_topic_name, inherit_redundancy};
use ottla_metadata::records::FeatureLevel;
use ottla_proto::headers::{disable_control, failure, is_failure_history};
use ottla_proto::v1::{self, ErrorReason as R};
use ottla_proto::{ApiError, MAX_BATCH_BYTES, STANDARD_BATCH_BYTES};
use prost::Message as _;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The size of a batch of several letters.
const BATCH_BYTES: usize = 256 * 1024;

const WRITE_TIMEOUT: Duration = Duration::from_secs(10);

/// Timeout for the write of a letter above [`STANDARD_BATCH_BYTES`].
const LARGE_LETTER_TIMEOUT: Duration = Duration::from_secs(30);

/// Backoff after each failed write. After the last, the coordinator decides again.
const BACKOFF_MS: [u64; 3] = [100, 400, 1_500];

/// Backoff before the permission is checked again.
const DENIED_BACKOFF: Duration = Duration::from_secs(2);

impl JobRecords {
    pub(super) async fn write_dead_letters(&self, write: &DeadLetterWrite) -> Outcome {
        // The jobs stay in the queue, and the audit log has the denial.
        if !self.is_authorized(write) {
            sleep(DENIED_BACKOFF).await;
            return Outcome::Failed("no worker of the queue may write to their topic".to_owned());
        }
        let mut message = String::new();
        for backoff in BACKOFF_MS.map(Duration::from_millis) {
            let error = match self.write(write).await {
                Ok(outcome) => return outcome,
                Err(error) => error,
            };
            let DeadLetterWrite { group, partition, .. } = write;
            tracing::warn!(%group, %partition, %error, "failed to write dead letters");
            message = error.message;
            sleep(backoff).await;
        }
        Outcome::Failed(message)
    }

    /// Whether one of the group's workers could write the letter itself. A topic that is set in the
    /// group's options was authorized when it was set.
    fn is_authorized(&self, letter: &DeadLetterWrite) -> bool {
        let (authorizer, workers) = (&self.authorizer, &letter.workers);
        let Ok(from) = self.topic(letter.partition) else { return true };
        let is_exempt = authorizer.is_disabled() || workers.contains_key(&None);
        let (false, DeadLetters::BesideTheirTopic, Some(to)) =
            (is_exempt, &letter.to, letter.to.topic(&from))
        else {
            return true;
        };
        let mut permission =
            Permission::topic(Operation::Read, &from).and(Permission::topic(Operation::Write, &to));
        if self.partitions.metadata.image().topic_by_name(&to).is_none() {
            permission = permission.and(Permission::create_topic(&to));
        }
        let users = workers.iter().filter_map(|(user, host)| Some((user.as_ref()?, host)));
        let users: Vec<_> = users.map(|(user, host)| Principal::delegated(user, host)).collect();
        let permitted = users.iter().find(|user| authorizer.missing(user, &permission).is_none());
        match permitted.or(users.first()) {
            Some(user) => authorizer.authorize(user, &permission).is_ok(),
            // No worker has joined since this node became the coordinator.
            None => !authorizer.is_enforced(),
        }
    }

    /// Writes as many letters as fit a batch. Every attempt chooses the same ones.
    async fn write(&self, write: &DeadLetterWrite) -> Result<Outcome, ApiError> {
        let from = self.topic(write.partition)?;
        let Some(to) = write.to.topic(&from) else { return Ok(Outcome::Written(Vec::new())) };
        // Options stored by an earlier release may name an internal topic.
        check_topic_name(&to)?;
        let metadata = &self.partitions.metadata;
        // A dead letter is larger than its job.
        let allows_large = metadata.image().feature_level >= FeatureLevel::LARGE_BATCHES;
        let limit = if allows_large { MAX_BATCH_BYTES } else { STANDARD_BATCH_BYTES };
        let template = || {
            let configs = [("max.message.bytes".to_owned(), limit.to_string())].into();
            let mut request = v1::CreateTopicRequest { configs, ..Default::default() };
            let image = metadata.image();
            if let Some(source) = image.topics.get(&write.partition.topic) {
                inherit_redundancy(&image, source, &mut request);
                let retention_ms = DeadLetters::retention_ms(&source.config, write.keep_ms);
                let retention_ms = i64::try_from(retention_ms).unwrap_or(-1);
                request.configs.insert("retention.ms".to_owned(), retention_ms.to_string());
            }
            request
        };
        let deadline = Instant::now() + WRITE_TIMEOUT;
        let image = internal_topics::ensure_with(metadata, &to, template, deadline).await?;
        let deleted = || ApiError::new(R::UnknownTopic, "the topic was deleted");
        let topic = image.topic_by_name(&to).ok_or_else(deleted)?;
        let limit = topic.config.max_message_bytes as usize;
        // A compacted topic rejects a letter without a key, which must not fail the others. An indexed
        // topic needs each letter in the partition of its key.
        let is_indexed = topic.config.key_index.is_enabled();
        let budget = if is_indexed || topic.config.cleanup_policy.compacts() {
            0
        } else {
            BATCH_BYTES.min(limit / 2)
        };

        let (mut offsets, mut records, mut lost) = (Vec::new(), Vec::new(), Vec::new());
        let (mut bytes, mut turn) = (0, None);
        for letter in &write.batch.letters {
            let read = || self.job(&write.group, (write.partition, letter.offset), letter.source);
            let mut record = read().await?;
            if offsets.is_empty()
                && record.as_ref().is_some_and(|it| it.encoded_len() > STANDARD_BATCH_BYTES)
            {
                // Many queues may write letters, so a large one waits without its record.
                drop(record);
                turn = Some(self.large_letter.lock().await);
                record = read().await?;
            }
            let Some(record) = record else {
                lost.push(letter.offset);
                continue;
            };
            let record = dead_letter(record, letter, write, &from);
            bytes += record.encoded_len();
            if bytes > budget && !records.is_empty() {
                break;
            }
            offsets.push(letter.offset);
            records.push(record);
            if bytes > budget {
                break;
            }
        }
        // An earlier attempt may have had them, and then was another batch.
        if !lost.is_empty() {
            return Ok(Outcome::Lost(lost));
        }
        let deadline =
            Instant::now() + if turn.is_some() { LARGE_LETTER_TIMEOUT } else { WRITE_TIMEOUT };
        let written = async {
            let producer = (write.batch.producer_id, write.batch.producer_epoch);
            let index = match records.first().and_then(|it| it.key.as_ref()) {
                Some(key) if is_indexed => topic.partition_for_key(key),
                _ => write.partition.index % topic.partitions.max(1),
            };
            let payload = self.partitions.encode(records, producer, limit).await?;
            self.partitions.write(&image, (&to, index), payload, None, deadline).await
        };
        match (written.await, offsets.first()) {
            (Ok(()), _) => Ok(Outcome::Written(offsets)),
            // An earlier attempt wrote other letters. A duplicate is better than a loss.
            (Err(ApiError { reason: R::OutOfOrderSequence | R::InvalidProducerEpoch, .. }), _) => {
                Ok(Outcome::Written(Vec::new()))
            }
            (Err(error), Some(&offset)) if rejects_record(&error) => {
                let DeadLetterWrite { group, partition, .. } = write;
                tracing::warn!(%group, %partition, offset, %error, "a dead letter was rejected");
                Ok(Outcome::Rejected(offset, error.message))
            }
            (Err(error), _) => Err(error),
        }
    }
}

/// Whether a topic rejects this record, while it may accept others.
pub(super) fn rejects_record(error: &ApiError) -> bool {
    matches!(error.reason, R::RecordTooLarge | R::InvalidRecord | R::InvalidTimestamp)
}

/// Copies a record of `topic`, and adds headers that describe the failure.
fn dead_letter(
    record: v1::ConsumedRecord,
    letter: &Letter,
    write: &DeadLetterWrite,
    topic: &str,
) -> v1::Record {
    let incremented = |name| {
        header_text(&record, name)
            .and_then(|text| text.parse().ok())
            .unwrap_or(0_u32)
            .saturating_add(1)
            .to_string()
    };
    let undelivered =
        (letter.deliveries == 0).then(|| (failure::UNDELIVERED, incremented(failure::UNDELIVERED)));
    // The origin never comes from the record's headers: its producer could name any topic there.
    let failure_headers = [
        (failure::TOPIC, topic.to_owned()),
        (failure::PARTITION, write.partition.index.to_string()),
        (failure::OFFSET, record.offset.to_string()),
        (failure::TIMESTAMP, record.timestamp_ms.to_string()),
        (failure::CAUSE, letter.cause.clone()),
        (failure::ROUNDS, incremented(failure::ROUNDS)),
        (failure::NOT_BEFORE, "0".to_owned()),
        (failure::GROUP, write.group.to_string()),
        (failure::DELIVERIES, letter.deliveries.to_string()),
    ];
    let failure_headers = failure_headers.into_iter().chain(undelivered).map(|(name, value)| {
        v1::Header { name: name.as_bytes().into(), value: Some(value.into()) }
    });
    let mut headers = record.headers;
    headers.retain(|header| !is_failure_history(&header.name));
    disable_control(&mut headers, |header| &mut header.name);
    headers.extend(failure_headers);
    // Retention uses the timestamp, so the dead letter gets the current time.
    v1::Record { key: record.key, value: record.value, headers, timestamp_ms: None }
}
