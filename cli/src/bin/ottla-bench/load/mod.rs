//! Writers that put a load on a topic: at a fixed rate, whatever becomes of earlier records,
//! or as fast as possible. `produce`, `consume` and `end-to-end` share them.
//!
//! - Latency is counted from when a record was due, not from when there was room to send it:
//!   the time that a record waits behind others is latency too. Without a rate it is counted
//!   from when the record is handed to the client.
//! - How late records were handed over, and how many were due and never sent, is reported
//!   beside the figures. Where that is not small, this generator is what was measured.
//! - Records go to one partition for a batch's worth, then to the next, so that runs are alike
//!   whatever the client's partitioner does.
//! - Measuring begins after the warm-up: acknowledgements within the measured time count for
//!   the rate, records that are due within it for the latency.
//! - A new topic must hold at least what was acknowledged, or the command fails.

pub(super) mod ledger;
mod pace;
mod writer;

use super::chain::{Author, HEAD_BYTES};
use super::target::{Bed, Processor};
use anyhow::{Context as _, ensure};
use bytes::Bytes;
use clap::{ValueEnum, value_parser};
use ledger::{Counts, Ledgers, Point, Window};
use ottla_cli::flags::{AcksArg, CompressionArg, duration, span};
use ottla_cli::progress::{Progress, Unit};
use ottla_client::{Producer, ProducerOptions, TopicProducer};
use pace::{Clock, Pace};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};
use writer::{Transactions, Values, Writer};

/// Time limit for filling a topic before it is read.
const FILLING: Duration = Duration::from_secs(3600);

/// Flags shared by the benchmarks that produce records.
#[derive(clap::Args, Clone, Debug)]
pub(super) struct LoadArgs {
    /// Total records per second, evenly spaced; 0 for as fast as possible.
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(..=10_000_000))]
    pub(super) rate: Option<u64>,

    /// Size of each record value in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = value_parser!(u32).range(1..=8 << 20))]
    pub(super) record_size: u32,

    /// Number of producers, each with its own connections and buffer.
    #[arg(long, value_name = "N", default_value_t = 1, value_parser = value_parser!(u32).range(1..=10_000))]
    producers: u32,

    /// Required acknowledgements: 0 does not wait, 1 waits for the leader, and all waits for every
    /// in-sync replica.
    #[arg(long, value_enum, default_value_t)]
    acks: AcksArg,

    /// Write without producer IDs, to measure the cost of idempotence. Retries may create
    /// duplicates.
    #[arg(long)]
    no_idempotence: bool,

    /// Write in transactions, and commit each one after this long.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    transaction: Option<Duration>,

    /// Maximum batch size in bytes; 1 sends each record in its own batch.
    #[arg(long, value_name = "BYTES", default_value_t = 512 * 1024, value_parser = value_parser!(u32).range(1..=8 << 20))]
    batch_bytes: u32,

    /// How long a batch waits for more records; 0ms sends it immediately.
    #[arg(long, value_name = "DURATION", default_value = "5ms", value_parser = span)]
    linger: Duration,

    /// Compression codec for batches. Values are random hexadecimal digits, so they compress to
    /// half their size at best.
    #[arg(long, value_enum, default_value_t)]
    compression: CompressionArg,

    /// Buffer size per producer for unacknowledged records.
    #[arg(long, value_name = "BYTES", default_value_t = 32 << 20, value_parser = value_parser!(u32).range(1 << 10..))]
    buffer_bytes: u32,

    /// Maximum unacknowledged records per producer. Default: limited only by the buffer.
    #[arg(long, value_name = "N", value_parser = value_parser!(u32).range(1..=1 << 20))]
    in_flight: Option<u32>,

    /// Duration of the measurement.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = duration)]
    pub(super) duration: Duration,

    /// Warm-up time, excluded from the results.
    #[arg(long, value_name = "DURATION", default_value = "3s", value_parser = span)]
    pub(super) warm_up: Duration,
}

/// What to write, and until when.
#[derive(Clone, Copy, Debug)]
pub(super) struct Job {
    /// Records a second; `None`: as fast as possible.
    pub(super) rate: Option<u64>,
    /// Records in all; `None`: as many as the time allows.
    pub(super) records: Option<u64>,
    /// Whether records form chains, so that readers can verify them.
    pub(super) chained: bool,
    /// The id of the run, in each record of a chain.
    pub(super) run: u64,
    /// When the first record is due.
    pub(super) start: Instant,
    pub(super) window: Window,
}

pub(super) struct Written {
    pub(super) counts: Counts,
    pub(super) sums: Sums,
    /// Records sent again after an attempt that may have succeeded.
    pub(super) in_doubt: u64,
    pub(super) points: Vec<Point>,
    /// Of all processes in the measured time.
    pub(super) processor: Processor,
}

/// What a writer counts.
#[derive(Debug, Default)]
pub(super) struct Sums {
    /// Records handed to the client.
    pub(super) sent: u64,
    /// Records that were due and not sent before the time was over.
    pub(super) not_sent: u64,
    /// Author, partition and length of every chain.
    pub(super) chains: Vec<(Author, u32, u64)>,
}

/// What a job needs: connected producers, and filler.
pub(super) struct Prepared {
    producers: Vec<(Producer, TopicProducer)>,
    /// Values are slices of it.
    filler: Bytes,
}

impl Job {
    fn paces(&self, writers: u32) -> Vec<Pace> {
        let (start, until) = (self.start, self.window.to);
        match self.rate {
            Some(rate) => Clock { start, until, rate }.paces(writers.into()),
            None => (0..writers).map(|_| Pace::Unbounded { until }).collect(),
        }
    }

    /// Processor time of all processes in the measured time, for which this waits. A job that
    /// ends when everything is written does not need it.
    async fn processor(&self, bed: &Bed) -> anyhow::Result<Processor> {
        if self.records.is_none() {
            sleep_until(self.window.from).await;
        }
        let before = bed.processor()?;
        if self.records.is_none() {
            sleep_until(self.window.to).await;
        }
        Ok(bed.processor()?.since(&before))
    }

    /// Awaits `work`, and shows its progress.
    async fn shown<T>(&self, ledgers: &Ledgers, work: impl Future<Output = T>) -> T {
        match self.records {
            Some(_) => {
                let progress = Progress::new(Unit::Things("records"), self.records, true);
                progress.beside(|| ledgers.records(), work).await
            }
            None => Progress::of_time(self.window.to - self.start, work).await,
        }
    }
}

async fn join_all(mut writers: JoinSet<anyhow::Result<Sums>>) -> anyhow::Result<Sums> {
    let mut all = Sums::default();
    while let Some(ended) = writers.join_next().await {
        let sums = ended.context("a writer failed")??;
        all.sent += sums.sent;
        all.not_sent += sums.not_sent;
        all.chains.extend(sums.chains);
    }
    Ok(all)
}

/// The name of a flag's value.
fn name(value: &impl ValueEnum) -> String {
    value.to_possible_value().map_or_else(String::new, |value| value.get_name().to_owned())
}

impl LoadArgs {
    /// Checks flags that depend on each other.
    pub(super) fn check(&self, chained: bool) -> anyhow::Result<()> {
        let least = if chained { HEAD_BYTES } else { 1 };
        ensure!(
            self.record_size as usize >= least,
            "--record-size must be at least {least} bytes to verify records"
        );
        Ok(())
    }

    /// A job with the times of these flags, which begins now.
    pub(super) fn job(&self, rate: Option<u64>, chained: bool) -> Job {
        let start = Instant::now();
        let from = start + self.warm_up;
        let window = Window { from, to: from + self.duration };
        // The middle of a random id is as good as a random number.
        let run = uuid::Uuid::new_v4().as_u64_pair().1;
        Job { rate: rate.filter(|rate| *rate > 0), records: None, chained, run, start, window }
    }

    /// Connects the producers, before a job begins, so that this does not take its time.
    pub(super) async fn prepare(&self, bed: &Bed) -> anyhow::Result<Prepared> {
        let mut producers = Vec::new();
        for _ in 0..self.producers {
            let id = self.transaction.map(|_| uuid::Uuid::new_v4().to_string());
            let options = ProducerOptions { transactional_id: id, ..self.options() };
            let producer = Producer::new(&bed.another_client().await?, options);
            let topic = producer.topic(&bed.topic).await?;
            producers.push((producer, topic));
        }
        Ok(Prepared { producers, filler: writer::filler(self.record_size as usize) })
    }

    /// Writes until the time is over or everything is written, and until the fate of every
    /// record is known.
    pub(super) async fn run(
        &self,
        bed: &Bed,
        prepared: Prepared,
        job: Job,
    ) -> anyhow::Result<Written> {
        let ledgers = Ledgers::new(job.window, self.producers);
        let (mut writers, mut producers) = (JoinSet::new(), Vec::new());
        let paces = job.paces(self.producers).into_iter();
        for ((index, pace), (producer, topic)) in (0..).zip(paces).zip(prepared.producers) {
            let filler = prepared.filler.clone();
            let writer = Writer {
                topic,
                index,
                ledgers: ledgers.clone(),
                values: Values::new(filler, self.record_size as usize, job, index),
                pace,
                transactions: self.transaction.map(|lasts| Transactions::new(&producer, lasts)),
                turn: self.turn(),
                in_flight: self.in_flight,
                records: job.records.map(|all| all.div_ceil(u64::from(self.producers))),
            };
            writers.spawn(writer.run());
            producers.push(producer);
        }
        let points = Mutex::default();
        let work = async { tokio::join!(join_all(writers), job.processor(bed)) };
        let (sums, processor) = tokio::select! {
            done = job.shown(&ledgers, work) => done,
            () = ledgers.watch(job.start, &points) => unreachable!("it goes on for ever"),
        };
        for producer in &producers {
            producer.shutdown().await;
        }
        let in_doubt = producers.iter().map(|producer| producer.stats().in_doubt).sum();
        let (points, processor) = (points.into_inner(), processor?);
        Ok(Written { counts: ledgers.counts(), sums: sums?, in_doubt, points, processor })
    }

    /// Writes so many records as fast as possible.
    pub(super) async fn fill(&self, bed: &Bed, records: u64) -> anyhow::Result<Written> {
        let prepared = self.prepare(bed).await?;
        let mut job = self.job(None, true);
        job.records = Some(records);
        job.window = Window { from: job.start, to: job.start + FILLING };
        let written = self.run(bed, prepared, job).await?;
        let (counts, sent) = (&written.counts, written.sums.sent);
        ensure!(
            counts.records == sent && sent >= records,
            "{} of {records} records were written: {:?}",
            counts.records,
            counts.failed
        );
        Ok(written)
    }

    /// Whether there are no acknowledgements (acks=0).
    pub(super) fn acks_nothing(&self) -> bool {
        matches!(self.acks, AcksArg::None)
    }

    fn options(&self) -> ProducerOptions {
        ProducerOptions {
            acks: self.acks.into(),
            idempotent: !self.no_idempotence,
            compression: self.compression.into(),
            linger: self.linger,
            batch_bytes: self.batch_bytes as usize,
            buffer_bytes: self.buffer_bytes as usize,
            ..ProducerOptions::default()
        }
    }

    /// Records that go to one partition before the next has its turn: a batch's worth.
    fn turn(&self) -> u64 {
        u64::from(self.batch_bytes / self.record_size).max(1)
    }

    pub(super) fn json(&self, rate: Option<u64>) -> Value {
        json!({
            "rate": rate.filter(|rate| *rate > 0),
            "record_size": self.record_size,
            "producers": self.producers,
            "acks": name(&self.acks),
            "idempotent": !self.no_idempotence,
            "batch_bytes": self.batch_bytes,
            "linger_ms": super::figures::millis(self.linger),
            "transaction_ms": self.transaction.map(super::figures::millis),
            "compression": name(&self.compression),
            "buffer_bytes": self.buffer_bytes,
            "in_flight": self.in_flight,
            "warm_up_seconds": super::figures::seconds(self.warm_up),
        })
    }
}
