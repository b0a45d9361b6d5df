//! `ottla bench routing`: one topic that feeds filtered queues.

mod workload;

use super::figures::cores;
use super::setting::Figures;
use super::target::{Bed, Target, memory_text};
use anyhow::ensure;
use futures::stream::{self, FuturesUnordered};
use futures::{StreamExt as _, TryStreamExt as _};
use ottla_client::{Job, Jobs, Producer, ProducerOptions, ProducerRecord, v1};
use serde_json::{Value, json};
use std::collections::VecDeque;
use std::process::ExitCode;
use std::sync::Arc;
use tokio::time::Instant;
use workload::{Tally, WORKERS_PER_CONNECTION, Workers, Workload};

/// Queues or workers that are set up concurrently.
const SETUP_CONCURRENCY: usize = 32;

/// Longer than a run, so that no lease expires.
const LEASE_MS: u32 = 600_000;

/// Removes the queues from a --bootstrap cluster afterwards.
const IDLE_TIMEOUT_MS: u64 = 600_000;

/// Measure how fast one topic feeds filtered queues.
///
/// The run lasts from the first write until all writes and deliveries are acknowledged. It fails if
/// a delivery is missing, duplicated or sent to the wrong queue.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench routing --queues 20 --fanout 2
  ottla bench routing --queues 1000 --records 10000
  ottla bench routing --queues 1 --filter header --backlog --workers 4 --prefetch 500")]
pub(crate) struct Args {
    #[command(flatten)]
    workload: Workload,

    /// How the queues select their records.
    #[arg(long, value_enum, default_value = "pattern")]
    filter: Filter,

    /// Write all records first, and measure only their delivery.
    #[arg(long)]
    backlog: bool,

    #[command(flatten)]
    target: Target,
}

#[derive(clap::ValueEnum, Clone, Copy, PartialEq, Eq)]
enum Filter {
    /// A pattern on the routing key.
    Pattern,
    /// A header policy that matches every record.
    Header,
    /// No filter. The records are the same as with `header`.
    None,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    ensure!(
        args.target.existing_topic().is_none(),
        "this benchmark needs a new topic: omit --topic"
    );
    ensure!(
        args.filter == Filter::Pattern || args.workload.fanout == args.workload.queues,
        "with this --filter every queue receives every record, so --fanout must equal --queues"
    );
    let tally = Arc::new(Tally::new(args.workload)?);
    let load = async |bed: &Bed| Box::pin(measure(&args, bed, &tally)).await;
    let report = args.target.on_topic(load).await?;
    args.target.setting.show(&report)
}

async fn measure(args: &Args, bed: &Bed, tally: &Arc<Tally>) -> anyhow::Result<Report> {
    let workload = &args.workload;
    for_each_queue(workload, |queue| create(bed, queue)).await?;
    if args.backlog {
        produce(args, bed).await?;
    }
    // With a backlog, binding is measured too, because a bound queue may start to filter.
    let mut start = (bed.processor()?, Instant::now());
    for_each_queue(workload, |queue| bind(args, bed, queue)).await?;
    let mut workers = start_workers(workload, bed, tally).await?;
    if args.backlog {
        tally.wait(&mut workers).await?;
    } else {
        start = (bed.processor()?, Instant::now());
        tokio::try_join!(produce(args, bed), tally.wait(&mut workers))?;
    }
    let (elapsed, cpu) = (start.1.elapsed(), bed.processor()?.since(&start.0));
    workload::finish(workers).await?;
    Ok(Report(json!({
        "version": env!("CARGO_PKG_VERSION"),
        "cores": cores(),
        "topic": bed.json(),
        "work": {
            "queues": workload.queues,
            "fanout": workload.fanout,
            "records": workload.records,
            "record_size": workload.record_size,
            "backlog": args.backlog,
        },
        "measured": workload.report(elapsed),
        "processor": cpu.json(u64::from(workload.records) * u64::from(workload.record_size)),
        "memory": bed.memory()?,
    })))
}

fn queue_name(bed: &Bed, queue: u32) -> String {
    format!("{}-{queue}", bed.topic)
}

async fn for_each_queue<F: Future<Output = anyhow::Result<()>>>(
    workload: &Workload,
    action: impl FnMut(u32) -> F,
) -> anyhow::Result<()> {
    stream::iter(0..workload.queues)
        .map(action)
        .buffer_unordered(SETUP_CONCURRENCY)
        .try_collect()
        .await
}

async fn create(bed: &Bed, queue: u32) -> anyhow::Result<()> {
    let options = v1::ShareGroupOptions {
        lease_ms: Some(LEASE_MS),
        idle_timeout_ms: Some(IDLE_TIMEOUT_MS),
        ..Default::default()
    };
    bed.client.admin().alter_share_group(&queue_name(bed, queue), options, false).await?;
    Ok(())
}

async fn bind(args: &Args, bed: &Bed, queue: u32) -> anyhow::Result<()> {
    let (admin, group, topic) = (bed.client.admin(), queue_name(bed, queue), bed.topic.clone());
    let mut filter = v1::RecordFilter::default();
    match args.filter {
        Filter::Pattern => filter.pattern = Some(args.workload.pattern(queue)),
        Filter::Header => filter.headers = json!({ "tier": ["gold", "silver"] }).to_string(),
        Filter::None => return Ok(admin.subscribe_share_group(&group, [topic]).await?),
    }
    let change =
        v1::BindShareGroupRequest { group, topic, add: vec![filter], ..Default::default() };
    admin.bind_share_group(change).await?;
    Ok(())
}

async fn start_workers(
    workload: &Workload,
    bed: &Bed,
    tally: &Arc<Tally>,
) -> anyhow::Result<Workers> {
    let (mut workers, mut client) = (Workers::new(), bed.client.clone());
    let (count, mut connecting) = (workload.queues * workload.workers, Vec::new());
    for number in 0..count {
        if number.is_multiple_of(WORKERS_PER_CONNECTION) {
            client = bed.another_client().await?;
        }
        let queue = number % workload.queues;
        let jobs = client.queue(queue_name(bed, queue)).at_once(workload.prefetch.into()).open();
        connecting.push((jobs, queue));
        if connecting.len() == SETUP_CONCURRENCY || number + 1 == count {
            for (mut jobs, queue) in connecting.drain(..) {
                jobs.connected().await?;
                workers.spawn(work(jobs, queue, Arc::clone(tally)));
            }
        }
    }
    Ok(workers)
}

async fn work(mut jobs: Jobs, queue: u32, tally: Arc<Tally>) -> anyhow::Result<()> {
    let mut accepting = FuturesUnordered::new();
    loop {
        tokio::select! {
            job = jobs.next() => {
                let Some(job) = job? else { return Ok(()) };
                tally.receive(queue, job.value.as_deref().unwrap_or_default())?;
                accepting.push(accept(job));
            }
            Some(accepted) = accepting.next() => {
                accepted?;
                tally.acknowledge();
            }
        }
    }
}

async fn accept(job: Job) -> anyhow::Result<()> {
    Ok(job.accept().await?)
}

async fn produce(args: &Args, bed: &Bed) -> anyhow::Result<()> {
    let workload = &args.workload;
    let producer = Producer::new(&bed.client, ProducerOptions::default());
    let topic = producer.topic(&bed.topic).await?;
    let mut in_flight = VecDeque::new();
    for number in 0..workload.records {
        let record = ProducerRecord::value(workload.value(number));
        let mut record = record.routing_key(workload.routing_key(number));
        if args.filter != Filter::Pattern {
            record = record.with_header("tier", "silver");
        }
        in_flight.push_back(topic.send(record).await?);
        if in_flight.len() >= workload.in_flight as usize
            && let Some(oldest) = in_flight.pop_front()
        {
            oldest.await?;
        }
    }
    producer.shutdown().await;
    for delivery in in_flight {
        delivery.await?;
    }
    Ok(())
}

struct Report(Value);

impl Figures for Report {
    fn text(&self) -> String {
        let Self(report) = self;
        format!(
            "{} queues, fan-out {}, on {} nodes and {} CPUs\n\
             routed     {} records/s\n\
             accepted   {} jobs/s\n\
             CPU        {} s, of which the client used {} s\n\
             memory     {}",
            report["work"]["queues"],
            report["work"]["fanout"],
            report["topic"]["nodes"],
            report["cores"],
            report["measured"]["records_per_second"],
            report["measured"]["deliveries_per_second"],
            report["processor"]["seconds"],
            report["processor"]["client_seconds"],
            memory_text(&report["memory"]),
        )
    }

    fn json(&self) -> Value {
        self.0.clone()
    }
}
