//! Processes many records at once, those of one key in order. The committed offset is the
//! lowest one that is not done, so a crash repeats at most the records that were being
//! processed, and those after them.

use super::dead_letters::{FailureTopics, is_for_others};
use super::progress::Progress;
use super::{ProcessingError, RetryPolicy};
use crate::{
    ConsumedRecord, Consumer, ConsumerError, ConsumerEvent, Next, Producer, TopicPartition,
};
use futures::FutureExt as _;
use futures::future::BoxFuture;
use futures::stream::{FuturesUnordered, StreamExt as _};
use std::collections::{BTreeMap, HashMap, VecDeque};
use std::fmt::Display;
use std::sync::Arc;
use std::time::Duration;
use tokio::time::{Instant, sleep_until};

/// How often offsets are committed.
const COMMIT_INTERVAL: Duration = Duration::from_secs(1);

/// Records that may wait behind an earlier one of their key, per running record. So a burst of
/// one key does not leave the others idle.
const WAITING_PER_LANE: usize = 64;

/// Records that are processed one after the other.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
enum Lane {
    Key(TopicPartition, bytes::Bytes),
    /// A record without a key, which needs no order.
    Alone(TopicPartition, u64),
}

type Done = (Lane, TopicPartition, u64, Result<(), ProcessingError>);

/// Processes records concurrently, preserving the order of each key within a partition.
///
/// Requires a consumer with [`manual_commit`](crate::ConsumerBuilder::manual_commit).
pub struct Parallel<'a> {
    consumer: &'a Consumer,
    at_once: usize,
    policy: RetryPolicy,
    /// Where records go that failed for good, and what sends them there.
    failures: Option<(&'a Producer, FailureTopics)>,
    running: FuturesUnordered<BoxFuture<'a, Done>>,
    /// The first record of each lane, until it starts.
    ready: VecDeque<(Lane, ConsumedRecord)>,
    /// The records behind the first one of each lane.
    lanes: HashMap<Lane, VecDeque<ConsumedRecord>>,
    /// Records that have not started.
    waiting: usize,
    progress: BTreeMap<TopicPartition, Progress>,
}

impl<'a> Parallel<'a> {
    /// Creates a processor that handles at most `at_once` records concurrently.
    #[must_use]
    pub fn new(consumer: &'a Consumer, at_once: usize) -> Self {
        Self {
            consumer,
            at_once: at_once.max(1),
            policy: RetryPolicy::never(),
            failures: None,
            running: FuturesUnordered::new(),
            ready: VecDeque::new(),
            lanes: HashMap::new(),
            waiting: 0,
            progress: BTreeMap::new(),
        }
    }

    /// Sets the retry policy. By default each record is tried once. Later records with the same key
    /// wait during retries.
    #[must_use]
    pub fn retry(mut self, policy: RetryPolicy) -> Self {
        self.policy = policy;
        self
    }

    /// Sets the dead-letter topic for records that have exhausted their retries. As with
    /// [`Processor`](super::Processor), the cause is stored in their headers and processing
    /// continues.
    #[must_use]
    pub fn dead_letters(mut self, producer: &'a Producer, topic: impl Into<String>) -> Self {
        let dead_letters = Some(topic.into());
        self.failures =
            Some((producer, FailureTopics { dead_letters, ..FailureTopics::default() }));
        self
    }

    /// Runs `handle` on each record until the consumer is closed, or until a record fails and no
    /// [dead-letter topic](Self::dead_letters) is set. Before returning, waits for running handlers
    /// and commits their progress.
    ///
    /// The consumer then resumes from the first unfinished record, so some finished records may be
    /// redelivered.
    ///
    /// # Errors
    ///
    /// See [`ProcessingError`].
    pub async fn run<E, F>(
        mut self,
        handle: impl Fn(ConsumedRecord) -> F + Send + Sync + 'a,
    ) -> Result<(), ProcessingError>
    where
        E: Display,
        F: Future<Output = Result<(), E>> + Send + 'a,
    {
        if self.consumer.commits_by_itself() {
            let what = "parallel processing commits offsets itself: use manual_commit";
            return Err(ConsumerError::Invalid(what.to_owned()).into());
        }
        let (policy, group) = (self.policy, self.consumer.group());
        let shared = Arc::new((handle, self.failures.take()));
        let begin = |lane: Lane, record: ConsumedRecord| -> BoxFuture<'a, Done> {
            let shared = Arc::clone(&shared);
            async move {
                let (handle, failures) = &*shared;
                let attempt = || {
                    let attempt = handle(record.clone());
                    async { attempt.await.map_err(|error| error.to_string()) }
                };
                let outcome = match (policy.run(attempt).await, failures) {
                    (Ok(()), _) => Ok(()),
                    (Err(cause), Some((producer, topics))) => {
                        topics.take(producer, &record, &cause, group).await
                    }
                    (Err(cause), None) => {
                        let (partition, offset) = (record.partition.clone(), record.offset);
                        Err(ProcessingError::Handler { partition, offset, cause })
                    }
                };
                (lane, record.partition, record.record.offset, outcome)
            }
            .boxed()
        };
        let ended = self.work(&begin).await;
        // Running records finish, waiting ones do not start.
        self.ready.clear();
        while let Some((_, partition, offset, outcome)) = self.running.next().await {
            if outcome.is_ok() {
                self.done(&partition, offset);
            }
        }
        self.commit().await.and(ended)
    }

    async fn work(
        &mut self,
        begin: &(impl Fn(Lane, ConsumedRecord) -> BoxFuture<'a, Done> + Sync),
    ) -> Result<(), ProcessingError> {
        let mut due = Instant::now() + COMMIT_INTERVAL;
        loop {
            let has_room =
                self.running.len() < self.at_once && self.waiting < self.at_once * WAITING_PER_LANE;
            tokio::select! {
                Some(done) = self.running.next() => self.ended(done, begin)?,
                next = self.consumer.next(), if has_room => match next? {
                    None => return Ok(()),
                    Some(Next::Event(event)) => self.event(event, begin).await?,
                    Some(Next::Batch(batch)) => {
                        for record in batch.records {
                            let partition = batch.partition.clone();
                            self.admit(ConsumedRecord { partition, record });
                        }
                        self.begin_some(begin);
                    }
                },
                () = sleep_until(due) => {
                    self.commit().await?;
                    due = Instant::now() + COMMIT_INTERVAL;
                }
            }
        }
    }

    fn admit(&mut self, record: ConsumedRecord) {
        let progress = self.progress.entry(record.partition.clone()).or_default();
        progress.begin(record.record.offset);
        if is_for_others(&record, self.consumer.group()) {
            progress.done(record.record.offset);
            return;
        }
        let lane = match &record.record.key {
            Some(key) => Lane::Key(record.partition.clone(), key.clone()),
            None => Lane::Alone(record.partition.clone(), record.record.offset),
        };
        self.waiting += 1;
        match self.lanes.get_mut(&lane) {
            Some(behind) => behind.push_back(record),
            None => {
                self.lanes.insert(lane.clone(), VecDeque::new());
                self.ready.push_back((lane, record));
            }
        }
    }

    /// Starts as many records as may run at the same time.
    fn begin_some(&mut self, begin: &impl Fn(Lane, ConsumedRecord) -> BoxFuture<'a, Done>) {
        while self.running.len() < self.at_once
            && let Some((lane, record)) = self.ready.pop_front()
        {
            self.waiting -= 1;
            self.running.push(begin(lane, record));
        }
    }

    fn ended(
        &mut self,
        (lane, partition, offset, outcome): Done,
        begin: &impl Fn(Lane, ConsumedRecord) -> BoxFuture<'a, Done>,
    ) -> Result<(), ProcessingError> {
        outcome?;
        self.done(&partition, offset);
        match self.lanes.get_mut(&lane).and_then(VecDeque::pop_front) {
            Some(record) => self.ready.push_back((lane, record)),
            None => drop(self.lanes.remove(&lane)),
        }
        self.begin_some(begin);
        Ok(())
    }

    fn done(&mut self, partition: &TopicPartition, offset: u64) {
        if let Some(progress) = self.progress.get_mut(partition) {
            progress.done(offset);
        }
    }

    /// Finishes and commits partitions that are to be given back, and drops those that are
    /// lost.
    async fn event(
        &mut self,
        event: ConsumerEvent,
        begin: &(impl Fn(Lane, ConsumedRecord) -> BoxFuture<'a, Done> + Sync),
    ) -> Result<(), ProcessingError> {
        match event {
            ConsumerEvent::Revoking(partitions) => {
                let idle = |all: &BTreeMap<TopicPartition, Progress>| {
                    let mut of = partitions.iter().filter_map(|one| all.get(one));
                    of.all(Progress::is_idle)
                };
                while !idle(&self.progress) {
                    let Some(done) = self.running.next().await else { break };
                    self.ended(done, begin)?;
                }
                self.commit().await?;
                self.progress.retain(|one, _| !partitions.contains(one));
            }
            ConsumerEvent::Lost(partitions) => {
                self.progress.retain(|one, _| !partitions.contains(one));
                let is_lost = |lane: &Lane| {
                    let (Lane::Key(of, _) | Lane::Alone(of, _)) = lane;
                    partitions.contains(of)
                };
                for (_, behind) in self.lanes.iter_mut().filter(|(lane, _)| is_lost(lane)) {
                    self.waiting -= behind.len();
                    behind.clear();
                }
                let (lost, ready) = std::mem::take(&mut self.ready)
                    .into_iter()
                    .partition::<VecDeque<_>, _>(|(lane, _)| is_lost(lane));
                self.ready = ready;
                self.waiting -= lost.len();
                for (lane, _) in lost {
                    self.lanes.remove(&lane);
                }
            }
            _ => {}
        }
        Ok(())
    }

    async fn commit(&mut self) -> Result<(), ProcessingError> {
        loop {
            let news = |(partition, progress): (&TopicPartition, &mut Progress)| {
                Some((partition.clone(), progress.take()?))
            };
            let offsets: Vec<_> = self.progress.iter_mut().filter_map(news).collect();
            let lost = match self.consumer.commit_offsets(offsets).await {
                Err(ConsumerError::NotAssigned(lost)) => lost,
                outcome => return Ok(outcome?),
            };
            // Their records are delivered again, to their new reader. Nothing was committed
            // for the others.
            let before = self.progress.len();
            self.progress.retain(|one, _| !lost.contains(one));
            self.progress.values_mut().for_each(Progress::forget);
            if self.progress.len() == before {
                return Ok(());
            }
        }
    }
}

impl Drop for Parallel<'_> {
    /// Rewinds the consumer so that unfinished records are redelivered.
    fn drop(&mut self) {
        for (partition, progress) in &self.progress {
            if let Some(offset) = progress.first_open() {
                self.consumer.go_back(partition, offset);
            }
        }
    }
}
