//! `ottla bench transactions`: what a commit takes beside a single write, whether a cluster keeps
//! up with the commits of many producers, and how soon they commit again when their coordinator
//! has died.
//!
//! All nodes run on this machine, and share its processors and disk with this program.

mod report;
mod writer;

use super::cluster::LocalCluster;
use super::due::{Outcome, Window};
use super::setting::Setting;
use anyhow::ensure;
use clap::value_parser;
use futures::stream::{self, StreamExt as _, TryStreamExt as _};
use ottla_cli::progress::Progress;
use report::Report;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::task::JoinSet;
use tokio::time::Instant;
use writer::{Plain, Writer};

const TOPIC: &str = "bench-transactions";

/// Its partitions: some for each node to lead.
const PARTITIONS: u32 = 12;

/// How often each producer commits.
const EVERY: Duration = Duration::from_secs(1);

/// Not measured: producers begin.
const WARM_UP: Duration = Duration::from_secs(3);

/// Producers that begin at the same time, before the measurement.
const AT_ONCE: usize = 64;

/// Measure the cost of transactions.
///
/// Starts nodes as `ottla dev` does, in a temporary directory and on free ports, and registers many
/// transactional IDs with the coordinators. First, one producer alternates between single-record
/// writes and single-record transactions, to compare write latency with the latency of the commit
/// alone. Next, many producers each commit one such transaction per second, with latency measured
/// from the scheduled time. Finally, the node that coordinates the most producers is killed, and
/// the benchmark measures the time until each of them commits again.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench transactions
  ottla bench transactions --known 100 --producers 100 --duration 5s")]
pub(crate) struct Args {
    /// Number of transactional IDs to register in addition to those of the producers.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    known: u32,

    /// Number of producers that commit transactions.
    #[arg(long, value_name = "N", default_value_t = 1_000, value_parser = value_parser!(u32).range(1..=10_000))]
    producers: u32,

    /// Duration of each of the first two phases.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = ottla_cli::flags::duration)]
    duration: Duration,

    #[command(flatten)]
    setting: Setting,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let run = async |cluster: &mut LocalCluster, _: &Path| measure(&args, cluster).await;
    args.setting.show(&args.setting.on_nodes(3, run).await?)
}

async fn measure(args: &Args, cluster: &mut LocalCluster) -> anyhow::Result<Report> {
    cluster.create_topic(TOPIC, PARTITIONS).await?;
    cluster.until_healthy().await?;
    let steps = Progress::of_steps(4);
    begun(cluster, "known", args.known).await?;
    steps.add(1);
    let (writes, commits) = in_turns(cluster, args.duration).await?;
    steps.add(1);
    let writers = begun(cluster, "producer", args.producers).await?;
    let together = together(&writers, args.duration).await?;
    steps.add(1);
    let takeover = takeover(cluster, writers).await?;
    steps.add(1);
    let (known, producers, duration) = (args.known, args.producers, args.duration);
    Ok(Report { known, producers, duration, writes, commits, together, takeover })
}

/// Producers that have committed once.
async fn begun(cluster: &LocalCluster, name: &str, count: u32) -> anyhow::Result<Vec<Writer>> {
    let begun = stream::iter(0..count).map(|number| async move {
        let writer = Writer::new(&cluster.client, format!("{name}-{number}"), number).await?;
        writer.transact().await?;
        anyhow::Ok(writer)
    });
    begun.buffer_unordered(AT_ONCE).try_collect().await
}

/// How long single writes and commits take.
async fn in_turns(
    cluster: &LocalCluster,
    duration: Duration,
) -> anyhow::Result<(Vec<Duration>, Vec<Duration>)> {
    let plain = Plain::new(&cluster.client).await?;
    let writer = Writer::new(&cluster.client, "in-turns".to_owned(), 0).await?;
    let (mut writes, mut commits) = (Vec::new(), Vec::new());
    let begun = Instant::now();
    while begun.elapsed() < duration {
        writes.push(plain.write().await?);
        commits.push(writer.transact().await?);
    }
    Ok((writes, commits))
}

/// All commit as often as they should.
async fn together(writers: &[Writer], duration: Duration) -> anyhow::Result<Outcome> {
    let begun = Instant::now();
    let from = begun + WARM_UP;
    let window = Window { from, until: from + duration };
    let mut tasks = JoinSet::new();
    for (writer, number) in writers.iter().zip(0_u32..) {
        // Spread over the interval.
        let first = begun + EVERY * number / u32::try_from(writers.len())?;
        let (writer, mut rounds) = (writer.clone(), window.every(EVERY, first));
        tasks.spawn(async move {
            while rounds.wait().await {
                rounds.ask(async { writer.transact().await.map(drop) }).await;
            }
            rounds.outcome
        });
    }
    Outcome::of_all(tasks).await
}

/// Kills the node that coordinates most of them. Returns how long each of those took from then until
/// its next commit.
async fn takeover(
    cluster: &mut LocalCluster,
    writers: Vec<Writer>,
) -> anyhow::Result<Vec<Duration>> {
    let admin = &cluster.admin();
    let placed = stream::iter(writers).map(|writer| async move {
        let coordinator = admin.describe_transaction(&writer.id).await?.coordinator_id;
        anyhow::Ok((coordinator, writer))
    });
    let placed: Vec<(u64, Writer)> = placed.buffer_unordered(AT_ONCE).try_collect().await?;
    let of = |node| placed.iter().filter(|(coordinator, _)| *coordinator == node).count();
    let nodes = cluster.pids().into_iter().map(|(node, _)| node);
    let victim = nodes.max_by_key(|node| of(*node)).expect("it has nodes");
    ensure!(of(victim) > 0, "no coordinator was found for the producers");
    let killed = cluster.kill(victim).await?;
    let mut waiting = JoinSet::new();
    for (coordinator, writer) in placed {
        if coordinator == victim {
            waiting.spawn(async move { writer.until_committed().await });
        }
    }
    let mut again = Vec::new();
    while let Some(committed) = waiting.join_next().await {
        again.push(committed?? - killed);
    }
    Ok(again)
}
