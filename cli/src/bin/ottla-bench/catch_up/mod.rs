//! `ottla bench catch-up`: how fast a node that was away copies what it missed, and what live
//! writers notice of it.
//!
//! For comparison a floor is measured in the same run and under the same load: a program that
//! only sends the same bytes over loopback, checksums them and writes them to a file. All
//! nodes run on this machine, and share its processors and disk with this program.

mod load;
mod report;

use super::cluster::{LocalCluster, Seen};
use super::floor::{Sync, Work, work};
use super::setting::Setting;
use anyhow::ensure;
use clap::value_parser;
use load::{Load, Window, write_all};
use ottla_cli::progress::{Progress, Unit};
use report::Report;
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};

/// The topic that the node misses.
const BULK: &str = "bench-bulk";

/// The topic that is written to all the time.
const LIVE: &str = "bench-live";

/// How often the ISRs of the missed topic are read: much more often than the measured time.
const LOOK_INTERVAL: Duration = Duration::from_millis(20);

/// Longest wait for any state. A cluster that needs longer is broken.
const PATIENCE: Duration = Duration::from_secs(300);

/// Pause after a change before a measurement, so that its consequences are over.
const SETTLE: Duration = Duration::from_secs(2);

const MEGABYTE: u64 = 1_000_000;

/// Bytes in a batch of a busy producer, and so in one write of the floor.
const BATCH_BYTES: u32 = 512 * 1024;

/// Measure how fast a restarted node catches up, on a local cluster.
///
/// Starts three nodes as `ottla dev` does, in a temporary directory and on free ports. Throughout
/// the run, writers send 1 KiB records with acks=all to one topic at a fixed rate, without waiting
/// for earlier acknowledgements. Latency is measured from each record's scheduled send time.
///
/// The benchmark stops a node, writes to a second topic, and restarts the node. It measures the
/// time until the node is in sync on every partition of that topic, and the writers' latency before
/// and during catch-up. As a baseline (the floor), it then sends the same bytes over loopback TCP
/// to a thread that checksums them and writes them to a file with one final fdatasync, and measures
/// the effect of that on the writers' latency.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench catch-up
  ottla bench catch-up --megabytes 200 --rate 100 --watch 3s --format json")]
pub(crate) struct Args {
    /// Data written while the node is down, in millions of bytes.
    #[arg(long, value_name = "N", default_value_t = 1000, value_parser = value_parser!(u64).range(1..=100_000))]
    megabytes: u64,

    /// Size in bytes of the batches written while the node is down.
    #[arg(long, value_name = "BYTES", default_value_t = BATCH_BYTES, value_parser = value_parser!(u32).range(1..=8 << 20))]
    batch_bytes: u32,

    /// Number of partitions in each of the two topics.
    #[arg(long, value_name = "N", default_value_t = 6, value_parser = value_parser!(u32).range(1..=1000))]
    partitions: u32,

    /// Total records per second across all writers.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = value_parser!(u32).range(1..=100_000))]
    rate: u32,

    /// How long to measure the writers' baseline latency.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = ottla_cli::flags::duration)]
    watch: Duration,

    #[command(flatten)]
    setting: Setting,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let measure = async |cluster: &mut LocalCluster, dir: &Path| {
        Bench { args: &args, cluster, dir }.measure().await
    };
    args.setting.show(&args.setting.on_nodes(3, measure).await?)
}

struct Bench<'a> {
    args: &'a Args,
    cluster: &'a mut LocalCluster,
    dir: &'a Path,
}

impl Bench<'_> {
    async fn measure(&mut self) -> anyhow::Result<Report> {
        let (partitions, bytes) = (self.args.partitions, self.args.megabytes * MEGABYTE);
        for name in [BULK, LIVE] {
            self.cluster.create_topic(name, partitions).await?;
        }
        self.cluster
            .until("a leader for every partition", |seen| seen.accepting == 2 * partitions)
            .await?;
        // The controller keeps running, as it decides about ISRs.
        let controller = self.cluster.controller().await?;
        let away = if controller == 3 { 2 } else { 3 };
        // Watch, write, catch up, floor.
        let steps = Progress::of_steps(4);
        let load = Load::start(&self.cluster.client, LIVE, self.args.rate).await?;
        sleep(SETTLE).await;
        let before = self.watch().await;
        steps.add(1);

        self.cluster.stop_node(away).await?;
        write_all(&self.cluster.client, BULK, bytes, self.args.batch_bytes as usize).await?;
        steps.add(1);
        sleep(SETTLE).await;
        let started = Instant::now();
        self.cluster.restart(away)?;
        let begun = self.follows(away).await?;
        let in_sync = self.in_sync(away).await?;
        let catching_up = Window { from: begun, to: in_sync };
        steps.add(1);

        sleep(SETTLE).await;
        let dir = self.dir.to_owned();
        let (chunk_bytes, window_bytes) = (BATCH_BYTES as usize, bytes);
        let floor = Work { bytes, chunk_bytes, copies: 1, sync: Sync::AtEnd, window_bytes };
        let from = Instant::now();
        let unseen = Progress::new(Unit::Bytes, None, false);
        let floor = tokio::task::spawn_blocking(move || work(&dir, floor, &unseen)).await??.time;
        let beside_floor = Window { from, to: Instant::now() };
        let history = load.finish().await?;
        Ok(Report {
            bytes,
            batch_bytes: self.args.batch_bytes,
            partitions,
            rate: self.args.rate,
            started_to_begun: begun - started,
            caught_up: in_sync - begun,
            floor,
            failed: history.failed,
            before: history.latencies(before)?,
            during: history.latencies(catching_up)?,
            beside_floor: history.latencies(beside_floor)?,
        })
    }

    async fn watch(&self) -> Window {
        let from = Instant::now();
        sleep(self.args.watch).await;
        Window { from, to: Instant::now() }
    }

    /// Waits until the node's replicas follow: its process is up, its logs are open, and it
    /// has found the leaders.
    async fn follows(&self, node: u64) -> anyhow::Result<Instant> {
        let replicas = 3 * 2 * self.args.partitions;
        let what = format!("the replicas on node {node} to start fetching");
        let all = |seen: &Seen| seen.silent == 0 && seen.in_touch == replicas;
        self.cluster.until(&what, all).await
    }

    /// Waits until the node is in sync on every partition that it missed.
    async fn in_sync(&self, node: u64) -> anyhow::Result<Instant> {
        let deadline = Instant::now() + PATIENCE;
        loop {
            let topic = self.cluster.admin().describe_topic(BULK).await?.topic;
            let now = Instant::now();
            ensure!(!topic.partitions.is_empty(), "{BULK} has no partitions");
            if topic.partitions.iter().all(|partition| partition.isr.contains(&node)) {
                return Ok(now);
            }
            ensure!(now < deadline, "node {node} is not in sync after {PATIENCE:?}");
            sleep(LOOK_INTERVAL).await;
        }
    }
}
