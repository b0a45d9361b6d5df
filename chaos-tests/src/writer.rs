//! A producer that records the outcome of every write in a history. The simulation, the nemesis
//! and the process tests all use it, so they classify outcomes the same way.

use crate::history::{Call, Outcome, Recorder, Send};
use anyhow::{Context as _, ensure};
use ottla_client::{Acks, ClientError, Delivery, Producer, ProducerRecord, TopicProducer};
use std::collections::VecDeque;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The default of [`Environment::pause`].
pub(crate) const PAUSE: Duration = Duration::from_millis(10);

/// The name of a partition in a history.
#[must_use]
pub fn key(topic: &str, partition: u32) -> String {
    format!("{topic}-{partition}")
}

/// The process name of a partition's only writer in a history.
pub(crate) fn writer_of(key: &str) -> String {
    format!("writer of {key}")
}

/// The test run that a writer is part of.
pub trait Environment {
    /// The history to record in.
    fn recorder(&self) -> &Recorder;

    /// Time since the start of the run.
    fn elapsed(&self) -> Duration;

    /// The pause between two records of a writer that runs until the faults have ended.
    fn pause(&self) -> Duration {
        PAUSE
    }

    /// Called for every completed write, before it is recorded.
    fn completed(&self, _send: &Send, _outcome: Outcome, _error: Option<&ClientError>) {}
}

/// Writes to one topic. Writes complete in the order in which they were sent.
pub struct RecordingWriter<E> {
    environment: E,
    process: String,
    topic_name: String,
    topic: TopicProducer,
    acks: Acks,
    in_flight: VecDeque<InFlight>,
}

struct InFlight {
    send: Send,
    started: Duration,
    delivery: Delivery,
}

impl<E: Environment> RecordingWriter<E> {
    /// Creates a writer that the history calls `process`. `acks` is that of `producer`.
    pub async fn new(
        environment: E,
        process: String,
        producer: &Producer,
        topic: &str,
        acks: Acks,
    ) -> Result<Self, ClientError> {
        let (topic_name, topic) = (topic.to_owned(), producer.topic(topic).await?);
        Ok(Self { environment, process, topic_name, topic, acks, in_flight: VecDeque::new() })
    }

    /// The topic's current number of partitions.
    pub fn partitions(&self) -> u32 {
        self.topic.partitions()
    }

    /// The number of writes that are not recorded yet.
    pub fn in_flight(&self) -> usize {
        self.in_flight.len()
    }

    /// Sends a record. Its value must be unique in the partition.
    ///
    /// # Errors
    /// The producer rejects the record, which no injected fault explains.
    pub async fn send(&mut self, partition: u32, record: ProducerRecord) -> anyhow::Result<()> {
        let value = String::from_utf8(record.value.as_deref().context("a tombstone")?.to_vec())?;
        let send = Send { key: key(&self.topic_name, partition), value, offset: None };
        let started = self.environment.elapsed();
        let record = ProducerRecord { partition: Some(partition), ..record };
        let delivery = self.topic.send(record).await.context("the producer rejected a record")?;
        self.in_flight.push_back(InFlight { send, started, delivery });
        Ok(())
    }

    /// Waits for the oldest write, and records and returns its result. `None` if there is none.
    pub async fn complete_oldest(&mut self) -> Option<Result<(), ClientError>> {
        let InFlight { mut send, started, delivery } = self.in_flight.pop_front()?;
        let result = delivery.await;
        let outcome = match &result {
            // Only acks=all guarantees that the record stays.
            Ok(delivered) if self.acks == Acks::All => {
                send.offset = delivered.offset;
                Outcome::Ok
            }
            Err(error) if !error.is_indefinite() => Outcome::Fail,
            _ => Outcome::Info,
        };
        let error = result.as_ref().err();
        self.environment.completed(&send, outcome, error);
        let (times, call) = ((started, self.environment.elapsed()), Call::Send(send));
        let error = error.map(ToString::to_string);
        self.environment.recorder().operation(&self.process, times, call, outcome, error);
        Some(result.map(drop))
    }

    /// Waits for all writes, and records their results.
    pub async fn complete_all(&mut self) {
        while self.complete_oldest().await.is_some() {}
    }

    /// Writes `record(0)`, `record(1)` and so on, with at most `window` in flight, until a write
    /// succeeds that was sent after `is_healed` became true.
    ///
    /// # Errors
    /// Such writes keep failing for `timeout`.
    pub(crate) async fn write_until_healed(
        mut self,
        partition: u32,
        window: usize,
        timeout: Duration,
        is_healed: impl Fn() -> bool,
        record: impl Fn(u64) -> ProducerRecord,
    ) -> anyhow::Result<()> {
        let mut deadline = None;
        for number in 0.. {
            let sent_after_healing = is_healed();
            self.send(partition, record(number)).await?;
            let limit = if is_healed() { 0 } else { window - 1 };
            let mut last = None;
            while self.in_flight() > limit {
                last = self.complete_oldest().await;
            }
            match last {
                Some(Ok(())) if sent_after_healing => break,
                Some(Err(error)) if sent_after_healing => {
                    let deadline = *deadline.get_or_insert(Instant::now() + timeout);
                    let key = key(&self.topic_name, partition);
                    ensure!(Instant::now() < deadline, "{key} takes no writes: {error}");
                }
                _ => {}
            }
            sleep(self.environment.pause()).await;
        }
        Ok(())
    }
}
