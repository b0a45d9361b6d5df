//! Kafka-protocol clients that run in the simulation and against real processes alike.
//!
//! ```text
//! idempotent producers ─▶ INPUT ─┬─▶ classic group, transactions ─▶ OUTPUT ─▶ read_committed
//!                                └─▶ classic group, plain commits
//! ```
//!
//! A run fails if a record is lost, duplicated or reordered, a transaction is torn, an aborted
//! offset counts, a member is evicted within its session, a partition has two owners, a response
//! carries a code that is fatal for a real client, or a response hangs after the last fault.
//!
//! Not its job: the faults. [`Progress`] lets them aim at a phase of a transaction.

mod client;
mod consumer;
mod context;
mod fetcher;
mod held;
mod ledger;
mod member;
mod offsets;
mod probe;
mod processor;
mod producer;
mod responses;
mod transaction;

pub use context::Phase;
pub(crate) use context::{Environment, Progress};
pub(crate) use probe::KafkaProbe;

use crate::checker::check;
use crate::history::{Call, Outcome, Records};
use anyhow::Context as _;
use client::Client;
use consumer::Consumer;
use context::Context;
use fetcher::Fetcher;
use futures::future::try_join_all;
use member::{Member, Membership};
use processor::Processor;
use std::sync::Arc;
use std::time::Duration;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};
use transaction::Protocol;

const INPUT: &str = "kafka-input";
const INPUT_PARTITIONS: i32 = 4;

/// Each input record has one result in every partition of this topic.
const OUTPUT: &str = "kafka-output";
const OUTPUT_PARTITIONS: i32 = 2;

/// The topics and their partition counts, for the caller to create.
pub(crate) const TOPICS: [(&str, u32); 2] =
    [(INPUT, INPUT_PARTITIONS as u32), (OUTPUT, OUTPUT_PARTITIONS as u32)];

/// Number of transactional processors.
pub(crate) const PROCESSORS: usize = 4;

/// The timeouts are the real clients' default, and one that many faults outlast.
const PROCESSOR_CONFIGS: [(Protocol, Membership, Duration); PROCESSORS] = [
    (Protocol::V1, Membership::Static, Duration::from_secs(60)),
    (Protocol::V1, Membership::Dynamic, Duration::from_secs(4)),
    (Protocol::V2, Membership::Static, Duration::from_secs(4)),
    (Protocol::V2, Membership::Dynamic, Duration::from_secs(60)),
];

/// How often the groups' offsets are compared with the end of the input.
const POLL_INTERVAL: Duration = Duration::from_millis(200);

/// The running clients.
pub(crate) struct KafkaWorkload {
    context: Arc<Context>,
    /// Each returns its partition and that partition's end offset.
    producers: JoinSet<anyhow::Result<(i32, u64)>>,
    consumers: JoinSet<anyhow::Result<()>>,
}

impl KafkaWorkload {
    /// Starts all clients. [`TOPICS`] must exist.
    pub(crate) fn start(environment: Environment) -> Self {
        let context = Arc::new(Context::new(environment));
        let (mut producers, mut consumers) = (JoinSet::new(), JoinSet::new());
        for partition in 0..INPUT_PARTITIONS {
            let client = Client::new(&context, format!("producer-{partition}"));
            producers
                .spawn(async move { Ok((partition, producer::run(client, partition).await?)) });
        }
        for (index, (protocol, membership, timeout)) in PROCESSOR_CONFIGS.into_iter().enumerate() {
            let client = || Client::new(&context, format!("processor-{index}"));
            let processor = Processor::new(client(), index, protocol, timeout);
            consumers.spawn(Member::new(client(), processor::GROUP, membership).run(processor));
        }
        for (index, membership) in [Membership::Static, Membership::Dynamic].into_iter().enumerate()
        {
            let client = || Client::new(&context, format!("consumer-{index}"));
            consumers
                .spawn(Member::new(client(), consumer::GROUP, membership).run(Consumer(client())));
        }
        for partition in 0..OUTPUT_PARTITIONS {
            consumers
                .spawn(follow(Client::new(&context, format!("reader-{partition}")), partition));
        }
        Self { context, producers, consumers }
    }

    /// The progress of each processor.
    pub(crate) fn progress(&self) -> watch::Receiver<[Progress; PROCESSORS]> {
        self.context.progress.subscribe()
    }

    /// To be called after the last fault: waits until all input is processed, then checks the
    /// run. Returns a summary.
    ///
    /// # Errors
    /// The first violation, or what did not finish by the deadline.
    pub(crate) async fn finish(self, deadline: Instant) -> anyhow::Result<String> {
        let Self { context, producers, mut consumers } = self;
        context.healed.cancel();
        let stopped = async {
            while let Some(result) = consumers.join_next().await {
                result.context("a consumer panicked")??;
            }
            anyhow::Ok(())
        };
        let drained = async { tokio::try_join!(biased; stopped, drain(&context, producers)) };
        timeout_at(deadline, drained).await.context("the input was not processed in time")??;

        context.recorder.begin_final(context.now());
        let read = |topic, partitions| {
            let context = &context;
            try_join_all((0..partitions).map(move |partition| read_all(context, topic, partition)))
        };
        let both = async {
            tokio::try_join!(read(INPUT, INPUT_PARTITIONS), read(OUTPUT, OUTPUT_PARTITIONS))
        };
        let (inputs, outputs) =
            timeout_at(deadline, both).await.context("the final read did not reach the end")??;
        let verdict = check(&context.recorder.entries())?;
        anyhow::ensure!(verdict.good, "{verdict}");
        let ledger = context.ledger.lock();
        ledger.check_results(&inputs, &outputs)?;
        Ok(format!("{} records, {ledger}", inputs.iter().map(Vec::len).sum::<usize>()))
    }
}

/// Waits until both groups have committed the whole input, then stops their members.
async fn drain(
    context: &Arc<Context>,
    mut producers: JoinSet<anyhow::Result<(i32, u64)>>,
) -> anyhow::Result<()> {
    let mut client = Client::new(context, "observer".to_owned());
    let mut ends = ledger::Offsets::new();
    while let Some(result) = producers.join_next().await {
        ends.extend([result.context("a producer panicked")??]);
    }
    let partitions: Vec<i32> = ends.keys().copied().collect();
    for group in [processor::GROUP, consumer::GROUP] {
        while offsets::fetch(&mut client, group, &partitions).await? != ends {
            sleep(POLL_INTERVAL).await;
        }
    }
    context.stop.cancel();
    Ok(())
}

/// Reads committed output while the faults last.
async fn follow(mut client: Client, partition: i32) -> anyhow::Result<()> {
    let mut fetcher = Fetcher::new(OUTPUT, partition, 0);
    while !client.context.stop.is_cancelled() {
        fetcher.poll(&mut client).await?;
    }
    Ok(())
}

/// Reads a partition up to its high watermark, which a transaction that hangs prevents.
async fn read_all(
    context: &Arc<Context>,
    topic: &'static str,
    partition: i32,
) -> anyhow::Result<Records> {
    let key = key(topic, partition);
    let mut client = Client::new(context, format!("final reader of {key}"));
    client.record(context.now(), Call::Assign(vec![key]), Outcome::Ok);
    let (mut fetcher, mut records) = (Fetcher::new(topic, partition, 0), Records::new());
    while !fetcher.is_at_end() {
        records.extend(fetcher.poll(&mut client).await?);
    }
    Ok(records)
}

/// A partition's name in the history.
fn key(topic: &str, partition: i32) -> String {
    format!("{topic}-{partition}")
}
