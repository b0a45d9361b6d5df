//! A consumer group in a run. Its members share what is written with acks=all, commit what
//! they read, leave or die, and come back.
//!
//! Whatever happens to the nodes, the group as a whole must skip nothing. A member that takes
//! a partition over must begin at or after the last acknowledged commit. And after the last
//! fault everything must be read and committed. Records may be read twice, but not by the same
//! member while it keeps the partition.
//!
//! Not its job: whether what was read is what was written (`checker`, which gets it from the
//! history), and the faults (`sim`, `nemesis`). Those also kill members, as a member cannot
//! end itself without leaving the group.

mod ledger;

use crate::history::{Call, Outcome, Recorder, Records};
use crate::progress;
use anyhow::Context as _;
use ledger::{Figures, Ledger};
use ottla_client::{
    Client, ClientError, ConsumedBatch, Consumer, ConsumerEvent, Next, StartPosition,
    TopicPartition,
};
use parking_lot::Mutex;
use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until, timeout_at};
use tracing::debug;

pub(crate) const GROUP: &str = "readers";

/// Pause before a member that got no answer tries again.
const AGAIN: Duration = Duration::from_secs(1);

/// The stay of a member that does not leave: longer than any run.
const FOR_GOOD: Duration = Duration::from_secs(7 * 24 * 3_600);

/// What members read, and how long they stay.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Habits {
    /// Topics that are written with acks=all.
    pub(crate) topics: &'static [&'static str],
    /// Partitions of each.
    pub(crate) partitions: u32,
    /// The shortest stay of a member.
    pub(crate) stays: Duration,
    /// How long a member is away. Each also stays by so much longer than the one before it, so
    /// that they do not all leave at the same time.
    pub(crate) away: Duration,
}

/// Where members report to.
#[derive(Clone)]
pub(crate) struct Witness {
    /// What they read, for the checker.
    pub(crate) recorder: Recorder,
    /// Time since the start of the run.
    pub(crate) now: Arc<dyn Fn() -> Duration + Send + Sync>,
    /// Prints what went wrong, for people who look into a run.
    pub(crate) tell: Arc<dyn Fn(&str) + Send + Sync>,
}

/// The group and its running members.
pub(crate) struct Members {
    client: Client,
    habits: Habits,
    witness: Witness,
    ledger: Arc<Mutex<Ledger>>,
    stop: watch::Sender<bool>,
    is_draining: Arc<AtomicBool>,
    tasks: JoinSet<anyhow::Result<()>>,
}

impl Members {
    /// A group without members. `client` is used to check how far they are.
    pub(crate) fn new(client: Client, habits: Habits, witness: Witness) -> Self {
        let (ledger, tasks) = Default::default();
        Self {
            client,
            habits,
            witness,
            ledger,
            stop: watch::Sender::new(false),
            is_draining: Arc::default(),
            tasks,
        }
    }

    /// Another member, for the caller to run.
    pub(crate) fn member(&self) -> Member {
        Member {
            habits: self.habits,
            witness: self.witness.clone(),
            ledger: Arc::clone(&self.ledger),
            stopped: self.stop.subscribe(),
            is_draining: Arc::clone(&self.is_draining),
        }
    }

    /// Starts a member that leaves and comes back. It has a client of its own, since
    /// connections fail one by one.
    pub(crate) fn join(&mut self, client: Client) {
        let number = u32::try_from(self.tasks.len()).unwrap_or(u32::MAX);
        let stays = self.habits.stays + self.habits.away * number;
        let member = self.member();
        self.spawn(member.come_and_go(client, stays));
    }

    /// Runs a task that must end without an error when the run is over.
    pub(crate) fn spawn(
        &mut self,
        work: impl Future<Output = anyhow::Result<()>> + Send + 'static,
    ) {
        self.tasks.spawn(work);
    }

    /// A member can be killed between a commit and its response. Its successor then has nothing to
    /// read or commit, so only the coordinator knows the offset.
    async fn committed(&self, partition: &TopicPartition) -> u64 {
        if self.ledger.lock().is_in_doubt(partition)
            && let Ok(group) = self.client.admin().describe_group(GROUP).await
        {
            for stored in group.offsets {
                let partition = TopicPartition::new(stored.topic, stored.partition);
                self.ledger.lock().observe_commit(&partition, stored.offset);
            }
        }
        self.ledger.lock().stored(partition)
    }

    /// To be called after the last fault and write. Waits until all partitions are read and
    /// committed to their ends, for as long as the backlog shrinks.
    ///
    /// # Errors
    /// A partition makes no progress for `max_stall`, or a member broke a rule.
    pub(crate) async fn finish(mut self, max_stall: Duration) -> anyhow::Result<Figures> {
        self.is_draining.store(true, Relaxed);
        for partition in self.habits.all() {
            let TopicPartition { topic, partition: index } = &partition;
            let end = self.client.offset_of(topic, *index, StartPosition::End).await?;
            progress::wait_for(|| self.committed(&partition), end, max_stall)
                .await
                .with_context(|| partition.to_string())?;
        }
        self.stop.send_replace(true);
        while let Some(ended) = self.tasks.join_next().await {
            ended.context("a member panicked")??;
        }
        let Ledger { figures, wrong, .. } = std::mem::take(&mut *self.ledger.lock());
        anyhow::ensure!(wrong.is_empty(), "{}", wrong.join("; "));
        Ok(figures)
    }
}

impl Habits {
    fn all(&self) -> impl Iterator<Item = TopicPartition> + use<> {
        let Self { topics, partitions, .. } = *self;
        let of =
            move |topic: &'static str| (0..partitions).map(move |p| TopicPartition::new(topic, p));
        topics.iter().copied().flat_map(of)
    }
}

/// A member of the group.
#[derive(Clone)]
pub(crate) struct Member {
    habits: Habits,
    witness: Witness,
    ledger: Arc<Mutex<Ledger>>,
    stopped: watch::Receiver<bool>,
    is_draining: Arc<AtomicBool>,
}

/// What a member has from its join until it goes.
struct Stay {
    /// Its name in the history: a member that comes back is a new process.
    name: String,
    /// Its partitions. Each has the commit that it was taken over with, until something was
    /// read.
    reads: BTreeMap<TopicPartition, Option<u64>>,
}

impl Member {
    async fn come_and_go(mut self, client: Client, mut stays: Duration) -> anyhow::Result<()> {
        for stay in 0_u32.. {
            let consumer = self.consumer(&client).await?;
            self.stay(&consumer, stays).await;
            if self.is_draining.load(Relaxed) {
                // On a slow link, one response can take longer than a stay.
                stays *= 2;
            }
            // Every other time it does not wait until it has left.
            if stay % 2 == 0
                && let Err(error) = consumer.close().await
            {
                (self.witness.tell)(&format!("a member could not leave: {error}"));
            }
            if !self.pause(self.habits.away).await {
                break;
            }
        }
        Ok(())
    }

    /// Reads until the run is over, unless it is dropped before.
    ///
    /// # Errors
    /// One that no fault explains.
    pub(crate) async fn live<F>(mut self, connect: impl Fn() -> F) -> anyhow::Result<()>
    where
        F: Future<Output = Result<Client, ClientError>>,
    {
        let client = loop {
            match connect().await {
                Ok(client) => break client,
                Err(_) if self.pause(AGAIN).await => {}
                Err(_) => return Ok(()),
            }
        };
        let consumer = self.consumer(&client).await?;
        self.stay(&consumer, FOR_GOOD).await;
        Ok(())
    }

    async fn consumer(&self, client: &Client) -> anyhow::Result<Consumer> {
        let builder = Consumer::builder(client).group(GROUP).manual_commit();
        Ok(builder.subscribe(self.habits.topics.iter().copied()).build().await?)
    }

    /// Waits; false if the run is over.
    pub(crate) async fn pause(&mut self, pause: Duration) -> bool {
        let until = Instant::now() + pause;
        tokio::select! {
            // The sender outlives the members.
            _ = self.stopped.wait_for(|stop| *stop) => false,
            () = sleep_until(until) => true,
        }
    }

    async fn stay(&mut self, consumer: &Consumer, stays: Duration) {
        let until = Instant::now() + stays;
        let name = {
            let figures = &mut self.ledger.lock().figures;
            figures.members += 1;
            format!("member {}", figures.members)
        };
        let mut stay = Stay { name, reads: BTreeMap::new() };
        while Instant::now() < until && !*self.stopped.borrow() {
            let begun = (self.witness.now)();
            let next = tokio::select! {
                _ = self.stopped.wait_for(|stop| *stop) => return,
                next = timeout_at(until, consumer.next()) => next,
            };
            match next {
                Ok(Ok(Some(Next::Batch(batch)))) => {
                    self.read(consumer, batch, &mut stay, begun).await
                }
                Ok(Ok(Some(Next::Event(event)))) => self.event(event, &mut stay),
                Ok(Ok(None)) | Err(_) => return,
                Ok(Err(error)) => {
                    (self.witness.tell)(&format!("{}: {error}", stay.name));
                    if !self.pause(AGAIN).await {
                        return;
                    }
                }
            }
        }
    }

    async fn read(
        &self,
        consumer: &Consumer,
        batch: ConsumedBatch,
        stay: &mut Stay,
        begun: Duration,
    ) {
        let ConsumedBatch { partition, records, next_offset: next, .. } = batch;
        let first = records.first().map_or(next, |record| record.offset);
        let floor = stay.reads.get_mut(&partition).and_then(Option::take);
        self.ledger.lock().read(&partition, first, next, floor);
        let value = |record: ottla_client::Record| {
            let value = record.value.unwrap_or_default();
            (record.offset, String::from_utf8_lossy(&value).into_owned())
        };
        let records: Records = records.into_iter().map(value).collect();
        self.tell(stay, begun, Call::Poll([(partition.to_string(), records)].into()));
        let told = consumer.commit_offsets([(partition.clone(), next)]).await;
        debug!(member = stay.name, %partition, first, next, ?told, "read and committed");
        let mut ledger = self.ledger.lock();
        match told {
            Ok(_) => ledger.has_committed(&partition, next),
            // Another member has the partition now and commits, or no node answers.
            Err(_) => ledger.figures.uncommitted += 1,
        }
    }

    fn tell(&self, stay: &Stay, begun: Duration, call: Call) {
        let Witness { recorder, now, .. } = &self.witness;
        recorder.operation(&stay.name, (begun, now()), call, Outcome::Ok, None);
    }

    fn event(&self, event: ConsumerEvent, stay: &mut Stay) {
        debug!(member = stay.name, ?event, "told");
        match event {
            ConsumerEvent::Assigned(partitions) => {
                let mut ledger = self.ledger.lock();
                ledger.figures.assigned += partitions.len() as u64;
                stay.reads.extend(partitions.into_iter().map(|partition| {
                    let committed = ledger.committed(&partition);
                    (partition, Some(committed))
                }));
            }
            ConsumerEvent::Revoking(partitions) | ConsumerEvent::Lost(partitions) => {
                stay.reads.retain(|partition, _| !partitions.contains(partition));
            }
            ConsumerEvent::Reset { .. } | ConsumerEvent::Gone(_) => {
                let what = format!("{}: {event:?}", stay.name);
                self.ledger.lock().wrong.push(what);
            }
            ConsumerEvent::Delayed { .. } => return,
        }
        // The checker sees an assignment like one that the member chose: while it has a
        // partition it reads each record once, in order.
        let reads = stay.reads.keys().map(ToString::to_string).collect();
        self.tell(stay, (self.witness.now)(), Call::Assign(reads));
    }
}
