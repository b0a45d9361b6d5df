//! `ottla bench failover`: how long writes wait when a leader is killed, when a node is
//! paused, when a node is restarted as planned, and when leaderships return to their preferred
//! replicas.
//!
//! A writer for each partition writes all the time, with the client that users have. In the
//! end everything acknowledged is read back. All nodes run on this machine, and share its
//! processors and disk with this program.

mod report;
mod writers;

use super::cluster::LocalCluster;
use super::setting::Setting;
use anyhow::Context as _;
use clap::value_parser;
use ottla_cli::progress::Progress;
use ottla_client::Election;
use report::{Planned, Report};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, sleep};
use writers::Writers;

const TOPIC: &str = "bench-failover";

/// How long the writers are watched without a fault, for comparison.
const CALM: Duration = Duration::from_secs(2);

/// Measure how long partitions are unavailable for writes during failover, on a local cluster.
///
/// Starts nodes as `ottla dev` does, in a temporary directory and on free ports. One writer per
/// partition sends acks=all records one at a time while the benchmark injects three kinds of fault.
///
/// Kills: a leader receives SIGKILL. Measures the time from the kill until the first record sent
/// after it is acknowledged, on each partition that the node led.
///
/// Freezes: a node receives SIGSTOP. Measures the same interval on every partition.
///
/// Restarts: a node shuts down gracefully, restarts and regains leadership. Measures the longest
/// gap between acknowledgements on any partition.
///
/// Finally, every acknowledged record is read back from its offset.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench failover
  ottla bench failover --kills 5 --restarts 1 --partitions 12 --format json")]
pub(crate) struct Args {
    /// Number of nodes.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u16).range(3..=5))]
    nodes: u16,

    /// Number of partitions, each with its own writer and three replicas.
    #[arg(long, value_name = "N", default_value_t = 3, value_parser = value_parser!(u32).range(1..=1000))]
    partitions: u32,

    /// Number of times to kill a leader.
    #[arg(long, value_name = "N", default_value_t = 30)]
    kills: u32,

    /// Number of times to freeze a node. Nodes are frozen in turn, each until all partitions accept
    /// writes again.
    #[arg(long, value_name = "N", default_value_t = 9)]
    freezes: u32,

    /// Number of graceful node restarts.
    #[arg(long, value_name = "N", default_value_t = 9)]
    restarts: u32,

    /// Minimum interval between a writer's records.
    #[arg(long, value_name = "DURATION", default_value = "2ms", value_parser = ottla_cli::flags::duration)]
    interval: Duration,

    #[command(flatten)]
    setting: Setting,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    let measure =
        async |cluster: &mut LocalCluster, _: &Path| Bench { args: &args, cluster }.measure().await;
    args.setting.show(&args.setting.on_nodes(args.nodes, measure).await?)
}

struct Bench<'a> {
    args: &'a Args,
    cluster: &'a mut LocalCluster,
}

impl Bench<'_> {
    async fn measure(&mut self) -> anyhow::Result<Report> {
        let partitions = self.args.partitions;
        self.cluster.create_topic(TOPIC, partitions).await?;
        self.whole_again().await?;
        let writers =
            Writers::start(&self.cluster.client, TOPIC, partitions, self.args.interval).await?;
        let everywhere: Vec<u32> = (0..partitions).collect();

        writers.acknowledged_since(Instant::now(), &everywhere).await?;
        let calm_began = Instant::now();
        sleep(CALM).await;
        let calm = writers.longest_gap(calm_began, Instant::now());

        let steps = Progress::of_steps(self.args.kills + self.args.freezes + self.args.restarts);
        let mut kills = Vec::new();
        for round in 0..self.args.kills {
            kills.extend(self.kill(&writers, round).await?);
            steps.add(1);
        }
        let mut freezes = Vec::new();
        for round in 0..self.args.freezes {
            freezes.push(self.freeze(&writers, round).await?);
            steps.add(1);
        }
        let mut planned = Planned::default();
        for round in 0..self.args.restarts {
            self.restart_as_planned(&writers, round, &mut planned).await?;
            steps.add(1);
        }
        let written = writers.finish(&self.cluster.client).await?;
        let (nodes, interval) = (self.args.nodes, self.args.interval);
        Ok(Report { nodes, partitions, interval, calm, kills, freezes, planned, written })
    }

    /// The partitions that a node leads.
    async fn led_by(&self, node: u64) -> anyhow::Result<Vec<u32>> {
        let topic = self.cluster.admin().describe_topic(TOPIC).await?.topic;
        let led = topic.partitions.iter().filter(|p| p.leader_id == Some(node));
        Ok(led.map(|p| p.partition).collect())
    }

    /// Kills the leader of one partition after the other. Returns for each partition that it
    /// led how long no write was acknowledged.
    async fn kill(&mut self, writers: &Writers, round: u32) -> anyhow::Result<Vec<Duration>> {
        let topic = self.cluster.admin().describe_topic(TOPIC).await?.topic;
        let chosen = round % self.args.partitions;
        let partition = topic.partitions.iter().find(|p| p.partition == chosen);
        let node = partition.and_then(|p| p.leader_id).context("a partition has no leader")?;
        let led = self.led_by(node).await?;
        let killed = self.cluster.kill(node).await?;
        let times = writers.acknowledged_since(killed, &led).await?;
        self.cluster.restart(node)?;
        self.whole_again().await?;
        self.leaders_go_home().await?;
        Ok(times.into_iter().map(|at| at - killed).collect())
    }

    /// Pauses one node after the other, the active controller included. Returns how long some
    /// partition accepted no write.
    async fn freeze(&self, writers: &Writers, round: u32) -> anyhow::Result<Duration> {
        let node = u64::from(round % u32::from(self.args.nodes)) + 1;
        let everywhere: Vec<u32> = (0..self.args.partitions).collect();
        self.cluster.freeze(node, true)?;
        let frozen = Instant::now();
        let times = writers.acknowledged_since(frozen, &everywhere).await;
        self.cluster.freeze(node, false)?;
        self.whole_again().await?;
        self.leaders_go_home().await?;
        Ok(times?.into_iter().max().map_or(Duration::ZERO, |last| last - frozen))
    }

    /// Stops one node after the other gracefully, starts it, and gives its leaderships back to
    /// it.
    async fn restart_as_planned(
        &mut self,
        writers: &Writers,
        round: u32,
        planned: &mut Planned,
    ) -> anyhow::Result<()> {
        let node = u64::from(round % u32::from(self.args.nodes)) + 1;
        let everywhere: Vec<u32> = (0..self.args.partitions).collect();
        let failed = writers.failed();
        let doubts = writers.in_doubt();

        let stopping = Instant::now();
        self.cluster.stop_node(node).await?;
        self.cluster.restart(node)?;
        self.whole_again().await?;
        writers.acknowledged_since(Instant::now(), &everywhere).await?;
        planned.restarts.push(writers.longest_gap(stopping, Instant::now()));

        let moving = Instant::now();
        planned.moved += self.leaders_go_home().await?;
        writers.acknowledged_since(Instant::now(), &everywhere).await?;
        planned.moves.push(writers.longest_gap(moving, Instant::now()));

        planned.failed += writers.failed() - failed;
        planned.in_doubt += writers.in_doubt() - doubts;
        Ok(())
    }

    /// Lets the preferred replica of every partition lead it. Returns how many leaderships
    /// moved.
    async fn leaders_go_home(&self) -> anyhow::Result<u32> {
        let mut moved = 0;
        for partition in 0..self.args.partitions {
            let admin = self.cluster.admin();
            let elected = admin.elect_leader(TOPIC, partition, Election::Preferred).await?;
            moved += u32::from(elected.changed);
        }
        Ok(moved)
    }

    /// Waits until every replica is in its ISR, and connected.
    async fn whole_again(&self) -> anyhow::Result<()> {
        let (partitions, replicas) = (self.args.partitions, self.args.partitions * 3);
        self.cluster
            .until("all replicas to be in sync", |seen| {
                seen.silent == 0 && seen.accepting == partitions && seen.in_touch == replicas
            })
            .await?;
        self.cluster.until_healthy().await
    }
}
