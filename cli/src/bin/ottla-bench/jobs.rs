//! `ottla bench jobs`: workers that take records one by one, and accept each.
//!
//! Sender and workers are one process, so that they have one clock.

use super::figures::{cores, percentiles, percentiles_text, rounded, seconds};
use super::setting::Figures;
use super::target::{Bed, Processor, Target, memory_text};
use anyhow::Context as _;
use clap::value_parser;
use hdrhistogram::Histogram;
use ottla_client::{Client, Producer, ProducerOptions, ProducerRecord, TopicProducer, v1};
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::process::ExitCode;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::{Instant, MissedTickBehavior, interval};

/// Workers that share a connection.
const WORKERS_PER_CLIENT: u32 = 10;

/// How often jobs are sent at a fixed rate.
const TICK: Duration = Duration::from_millis(1);

/// Measure how fast workers acquire and accept jobs, one at a time.
///
/// Without --rate, all jobs are enqueued before the workers start, and each worker takes its next
/// job as soon as it finishes one. With --rate, jobs are sent at even intervals to waiting workers,
/// and latency is measured from each job's scheduled time until a worker receives it.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench jobs
  ottla bench jobs --rate 2000 --workers 10
  ottla bench jobs --delay 2m --rate 8000 --jobs 1000000 --record-size 100
  ottla bench jobs --behind 10000000 --record-size 100")]
pub(crate) struct Args {
    /// Number of workers, each handling one job at a time.
    #[arg(long, value_name = "N", default_value_t = 100, value_parser = value_parser!(u32).range(1..=10_000))]
    workers: u32,

    /// Number of jobs.
    #[arg(long, value_name = "N", default_value_t = 100_000, value_parser = value_parser!(u64).range(1..))]
    jobs: u64,

    /// Jobs to send per second.
    #[arg(long, value_name = "N", value_parser = value_parser!(u64).range(1..))]
    rate: Option<u64>,

    /// Schedule each job this long after it is sent. Latency is measured from the scheduled time.
    #[arg(long, value_name = "DURATION", value_parser = ottla_cli::flags::duration)]
    delay: Option<Duration>,

    /// Number of additional jobs queued behind the measured ones.
    #[arg(long, value_name = "N", default_value_t = 0, conflicts_with_all = ["rate", "delay"])]
    behind: u64,

    /// How long the producer waits to batch a job with others.
    #[arg(long, value_name = "DURATION", default_value = "5ms", value_parser = ottla_cli::flags::span)]
    linger: Duration,

    /// Job size in bytes.
    #[arg(long, value_name = "BYTES", default_value_t = 1024, value_parser = value_parser!(u32).range(8..))]
    record_size: u32,

    #[command(flatten)]
    target: Target,
}

impl Args {
    /// A job that is sent now, and says when it is due.
    fn job(&self, now: u64) -> anyhow::Result<ProducerRecord> {
        let mut value = vec![b'x'; self.record_size as usize];
        let due = now + u64::try_from(self.delay.unwrap_or_default().as_micros())?;
        value[..8].copy_from_slice(&due.to_be_bytes());
        let job = ProducerRecord::value(value);
        Ok(match self.delay {
            Some(delay) => job.deliver_after(delay),
            None => job,
        })
    }
}

/// What all workers have seen.
struct Seen {
    begun: Instant,
    done: AtomicU64,
    /// In microseconds.
    latencies: Mutex<Histogram<u64>>,
}

impl Seen {
    fn now(&self) -> u64 {
        u64::try_from(self.begun.elapsed().as_micros()).unwrap_or(u64::MAX)
    }

    fn note(&self, due: u64) -> anyhow::Result<()> {
        self.latencies.lock().record(self.now().saturating_sub(due))?;
        self.done.fetch_add(1, Relaxed);
        Ok(())
    }
}

async fn work(client: Client, topic: String, seen: Arc<Seen>) -> anyhow::Result<()> {
    let mut jobs = client.work_queue(topic).at_once(1).open();
    while let Some(job) = jobs.next().await? {
        let due = job.value.as_deref().and_then(|value| value.first_chunk());
        seen.note(u64::from_be_bytes(
            *due.context("received a job that this benchmark did not send")?,
        ))?;
        job.accept().await?;
    }
    Ok(())
}

async fn send_all(args: &Args, topic: &TopicProducer, seen: &Seen) -> anyhow::Result<()> {
    for _ in 0..args.jobs + args.behind {
        drop(topic.send(args.job(seen.now())?).await?);
    }
    Ok(())
}

async fn send_at(rate: u64, args: &Args, topic: &TopicProducer, seen: &Seen) -> anyhow::Result<()> {
    let (begun, mut sent) = (seen.now(), 0);
    let mut ticks = interval(TICK);
    ticks.set_missed_tick_behavior(MissedTickBehavior::Burst);
    while sent < args.jobs {
        ticks.tick().await;
        loop {
            let due = begun + sent * 1_000_000 / rate;
            if due > seen.now() || sent == args.jobs {
                break;
            }
            drop(topic.send(args.job(due)?).await?);
            sent += 1;
        }
    }
    Ok(())
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let report = args.target.on_topic(async |bed: &Bed| measure(&args, bed).await).await?;
    args.target.setting.show(&report)
}

async fn measure(args: &Args, bed: &Bed) -> anyhow::Result<Report> {
    let (begun, latencies) = (Instant::now(), Mutex::new(Histogram::new(3)?));
    let seen = Arc::new(Seen { begun, done: AtomicU64::new(0), latencies });
    let options = ProducerOptions { linger: args.linger, ..ProducerOptions::default() };
    let producer = Producer::new(&bed.client, options);
    let topic = producer.topic(&bed.topic).await?;
    // Workers that dawdle are not what is measured.
    let options = v1::ShareGroupOptions { lease_ms: Some(600_000), ..Default::default() };
    bed.client.admin().alter_share_group(&bed.topic, options, false).await?;
    if args.rate.is_none() && args.delay.is_none() {
        send_all(args, &topic, &seen).await?;
        producer.flush().await;
    }
    let (before, start) = (bed.processor()?, Instant::now());
    let mut workers = JoinSet::new();
    let mut client = bed.another_client().await?;
    for number in 0..args.workers {
        if number % WORKERS_PER_CLIENT == 0 {
            client = bed.another_client().await?;
        }
        workers.spawn(work(client.clone(), bed.topic.clone(), Arc::clone(&seen)));
    }
    match args.rate {
        Some(rate) => send_at(rate, args, &topic, &seen).await?,
        None if args.delay.is_some() => send_all(args, &topic, &seen).await?,
        None => {}
    }
    let mut look = interval(TICK);
    while seen.done.load(Relaxed) < args.jobs {
        tokio::select! {
            _ = look.tick() => {}
            Some(ended) = workers.join_next() => ended??,
        }
    }
    let took = start.elapsed();
    let (processor, memory) = (bed.processor()?.since(&before), bed.memory()?);
    workers.shutdown().await;
    producer.shutdown().await;
    let latencies = seen.latencies.lock().clone();
    let work = json!({
        "workers": args.workers,
        "jobs": args.jobs,
        "record_size": args.record_size,
        "rate": args.rate,
        "delay_seconds": args.delay.map(seconds),
    });
    let bytes = args.jobs * u64::from(args.record_size);
    Ok(Report {
        topic: bed.json(),
        work,
        jobs: args.jobs,
        took,
        bytes,
        processor,
        memory,
        latencies,
    })
}

struct Report {
    topic: Value,
    work: Value,
    jobs: u64,
    took: Duration,
    bytes: u64,
    processor: Processor,
    memory: Value,
    latencies: Histogram<u64>,
}

impl Report {
    fn per_second(&self) -> f64 {
        rounded(self.jobs as f64 / self.took.as_secs_f64())
    }
}

impl Figures for Report {
    fn text(&self) -> String {
        format!(
            "{} workers, {} partitions, {} replicas each, on {} nodes and {} CPUs\n\
             accepted   {} jobs/s over {} s\n\
             received   {}, from the scheduled time\n\
             memory     {}",
            self.work["workers"],
            self.topic["partitions"],
            self.topic["replication_factor"],
            self.topic["nodes"],
            cores(),
            self.per_second(),
            seconds(self.took),
            percentiles_text(&self.latencies),
            memory_text(&self.memory),
        )
    }

    fn json(&self) -> Value {
        json!({
            "version": env!("CARGO_PKG_VERSION"),
            "cores": cores(),
            "topic": self.topic,
            "work": self.work,
            "measured": {
                "seconds": seconds(self.took),
                "jobs_per_second": self.per_second(),
                "due_to_received_ms": percentiles(&self.latencies),
            },
            "processor": self.processor.json(self.bytes),
            "memory": self.memory,
        })
    }
}
