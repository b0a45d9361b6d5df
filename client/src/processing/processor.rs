//! Processes one record after the other, with retries, retry topics and dead letters.
//!
//! A retry topic has one delay. So if a record is not due, none behind it is, and its
//! partition is paused: nothing sleeps, and other partitions go on. A member that dies leaves
//! the wait to the next one.

use super::dead_letters::{Failure, FailureTopics, is_for_others};
use super::open::Open;
use super::{ProcessingError, RetryPolicy};
use crate::backoff::later;
use crate::processing::now_ms;
use crate::{ConsumedRecord, Consumer, Producer, StartPosition, TopicPartition};
use futures::future::OptionFuture;
use std::collections::BTreeMap;
use std::fmt::Display;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// Processes records sequentially, with retries and dead-lettering.
///
/// A failed record is retried in place, then sent through the retry topics, and finally to the
/// dead-letter topic, with the cause in its headers. It counts as processed once the copy is
/// acknowledged. The copy is written with the producer's `acks` setting, so keep the default
/// `Acks::All` to avoid losing records.
///
/// The consumer must also subscribe to the retry topics. Retried records arrive out of order, with
/// their original timestamp. Do not use retry topics if per-key ordering matters.
///
/// Failure headers make a record larger. If records are close to their topic's size limit, set
/// `max.message.bytes` 1 KiB higher on the retry and dead-letter topics. A record that does not fit
/// stops processing with [`ProcessingError::TooLarge`].
pub struct Processor<'a> {
    consumer: &'a Consumer,
    producer: &'a Producer,
    policy: RetryPolicy,
    topics: FailureTopics,
    /// Paused partitions of retry topics, with the time to resume them.
    waiting: BTreeMap<TopicPartition, Instant>,
    /// How far the clocks of a partition's writers are ahead of ours, where that shows.
    ahead: BTreeMap<TopicPartition, Duration>,
}

impl<'a> Processor<'a> {
    /// Creates a processor that tries each record three times and stops if it still fails.
    #[must_use]
    pub fn new(consumer: &'a Consumer, producer: &'a Producer) -> Self {
        let (policy, topics) = (RetryPolicy::default(), FailureTopics::default());
        let (waiting, ahead) = (BTreeMap::new(), BTreeMap::new());
        Self { consumer, producer, policy, topics, waiting, ahead }
    }

    /// Sets the policy for in-place retries. No other record is processed while one is being
    /// retried.
    #[must_use]
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.policy = policy;
        self
    }

    /// Adds a retry topic. Records that still fail are sent there and retried after `delay`.
    ///
    /// The topic's `retention.ms` must be longer than `delay`. Multiple retry topics are used in
    /// the order they were added.
    #[must_use]
    pub fn retry_topic(mut self, topic: impl Into<String>, delay: Duration) -> Self {
        self.topics.retries.push((topic.into(), delay));
        self
    }

    /// Sets the dead-letter topic for records that have exhausted all retries.
    #[must_use]
    pub fn dead_letters(mut self, topic: impl Into<String>) -> Self {
        self.topics.dead_letters = Some(topic.into());
        self
    }

    /// Runs `handle` on each record until the consumer is closed.
    ///
    /// # Errors
    ///
    /// See [`ProcessingError`]. The next run starts with the record that failed. To skip it,
    /// [seek](Consumer::seek) past it.
    pub async fn run<E, F>(
        &mut self,
        mut handle: impl FnMut(ConsumedRecord) -> F,
    ) -> Result<(), ProcessingError>
    where
        E: Display,
        F: Future<Output = Result<(), E>>,
    {
        loop {
            let next = self.waiting.values().min().copied();
            let record = tokio::select! {
                record = self.consumer.next_record() => record?,
                Some(()) = OptionFuture::from(next.map(sleep_until)) => {
                    self.resume_due();
                    continue;
                }
            };
            let Some(mut record) = record else { return Ok(()) };
            if is_for_others(&record, self.consumer.group()) || self.is_early(&record).await? {
                continue;
            }
            if let Some(failure) = Failure::of(&record) {
                // The handler gets the first timestamp, for windows and counts by time.
                record.record.timestamp_ms = failure.timestamp_ms;
            }
            let open = Open::new(self.consumer, record.partition.clone(), record.offset);
            let tried = self.policy.run(|| handle(record.clone())).await;
            if let Err(error) = tried {
                let cause = error.to_string();
                self.topics.take(self.producer, &record, &cause, self.consumer.group()).await?;
            }
            open.done();
        }
    }

    fn resume_due(&mut self) {
        let now = Instant::now();
        let due: Vec<_> =
            self.waiting.iter().filter(|(_, at)| **at <= now).map(|(p, _)| p.clone()).collect();
        for partition in due {
            self.waiting.remove(&partition);
            // Fails if another member has the partition now.
            let _ = self.consumer.resume([&partition]);
        }
    }

    /// Whether a record of a retry topic is not due yet. Then its partition is paused until it
    /// is.
    async fn is_early(&mut self, record: &ConsumedRecord) -> Result<bool, ProcessingError> {
        let not_before = Failure::of(record).map_or(0, |failure| failure.not_before_ms);
        let mut wait = Duration::from_millis(not_before.saturating_sub(now_ms()));
        let partition = &record.partition;
        let topic = self.topics.retries.iter().find(|(topic, _)| **topic == *partition.topic);
        if let Some((_, delay)) = topic {
            let ahead = self.ahead.entry(partition.clone()).or_default();
            wait = by_this_clock(wait, *delay, ahead);
        }
        if wait.is_zero() {
            return Ok(false);
        }
        // Fails if another member has just been given the partition; then that one waits.
        if self.consumer.pause([partition]).is_ok() {
            let at = StartPosition::Offset(record.offset);
            if self.consumer.seek(partition, at).await.is_ok() {
                self.waiting.insert(partition.clone(), later(Instant::now(), wait));
            }
        }
        Ok(true)
    }
}

/// How long a record is to wait by this node's clock. No record of the topic waits for more
/// than `delay`, so anything beyond that is how far its writer's clock is `ahead`, at least.
/// That holds for the records behind it until one shows otherwise.
fn by_this_clock(wait: Duration, delay: Duration, ahead: &mut Duration) -> Duration {
    if wait <= delay {
        *ahead = Duration::ZERO;
        return wait;
    }
    let rest = wait.saturating_sub(*ahead);
    if rest <= delay {
        return rest;
    }
    *ahead = wait - delay;
    delay
}

#[cfg(test)]
mod tests;
