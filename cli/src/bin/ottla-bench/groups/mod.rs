//! `ottla bench groups`: how long the partitions of a dead member are not read, what the other
//! members notice of it, and whether a cluster keeps up with the commits of many groups.
//!
//! All nodes run on this machine, and share its processors and disk with this program, which
//! runs all members too.

mod commits;
mod ledger;
mod member;
mod members;
mod report;

use super::cluster::LocalCluster;
use super::setting::Setting;
use anyhow::{Context as _, bail, ensure};
use clap::value_parser;
use commits::Commits;
use members::Members;
use ottla_cli::progress::Progress;
use report::{Rebalance, Report, SlowRead};
use std::path::Path;
use std::process::ExitCode;
use std::time::Duration;
use tokio::time::{Instant, MissedTickBehavior, interval, timeout};

const TOPIC: &str = "bench-groups";
const GROUP: &str = "bench-groups";

/// The topic that the many groups read. It has one partition.
const ONE: &str = "bench-groups-one";

/// How long the members are watched without a fault: a session, which is also how long they
/// are watched after a crash.
const CALM: Duration = Duration::from_secs(10);

/// How often the coordinator is asked whether it has noticed a member's death.
const DETECTION_INTERVAL: Duration = Duration::from_millis(10);

/// Longest wait for any state. A cluster that needs longer is broken.
const PATIENCE: Duration = Duration::from_secs(120);

/// Measure group recovery after a member crashes, and offset commits from many groups.
///
/// Starts nodes as `ottla dev` does, in a temporary directory and on free ports. One group consumes
/// a topic whose partitions all receive continuous writes, and its members are killed one at a
/// time. From the moment the coordinator detects a crash, the benchmark measures the time until
/// each of that member's partitions is consumed again. For the other partitions, it measures the
/// longest gap between records and the longest delay from acknowledgement to consumption, compared
/// with the steady state.
///
/// Next, many groups each commit an offset once per second. Latency is measured from a commit's
/// scheduled time to its acknowledgement. This phase runs first with groups that have no members,
/// then with as many single-member groups, which send heartbeats at the interval set by the
/// coordinator.
#[derive(clap::Args)]
#[command(after_help = "\
Examples:
  ottla bench groups
  ottla bench groups --members 5 --partitions 20 --crashes 1 --groups 100")]
pub(crate) struct Args {
    /// Number of group members.
    #[arg(long, value_name = "N", default_value_t = 50, value_parser = value_parser!(u32).range(2..=1000))]
    members: u32,

    /// Number of partitions that the group consumes.
    #[arg(long, value_name = "N", default_value_t = 200, value_parser = value_parser!(u32).range(2..=10_000))]
    partitions: u32,

    /// Number of members to kill.
    #[arg(long, value_name = "N", default_value_t = 3)]
    crashes: u32,

    /// Interval between records in each partition.
    #[arg(long, value_name = "DURATION", default_value = "100ms", value_parser = ottla_cli::flags::duration)]
    interval: Duration,

    /// Number of groups in the commit phase; 0 skips the phase.
    #[arg(long, value_name = "N", default_value_t = 10_000)]
    groups: u32,

    /// How long the groups commit, after a five-second warm-up.
    #[arg(long, value_name = "DURATION", default_value = "30s", value_parser = ottla_cli::flags::duration)]
    duration: Duration,

    #[command(flatten)]
    setting: Setting,
}

pub(crate) async fn run(args: Args) -> anyhow::Result<ExitCode> {
    ensure!(args.crashes < args.members, "--crashes must be less than --members");
    let run = async |cluster: &mut LocalCluster, _: &Path| measure(&args, cluster).await;
    args.setting.show(&args.setting.on_nodes(3, run).await?)
}

async fn measure(args: &Args, cluster: &LocalCluster) -> anyhow::Result<Report> {
    cluster.create_topic(TOPIC, args.partitions).await?;
    cluster.create_topic(ONE, 1).await?;
    cluster.until_healthy().await?;
    let steps = Progress::of_steps(1 + args.crashes + if args.groups > 0 { 2 } else { 0 });
    let rebalance = rebalance(args, cluster, &steps).await?;
    let commits = match args.groups {
        0 => None,
        groups => Some(Commits::measure(cluster, ONE, groups, false, args.duration).await?),
    };
    steps.add(1);
    let with_members = match args.groups {
        0 => None,
        groups => Some(Commits::measure(cluster, ONE, groups, true, args.duration).await?),
    };
    let (members, partitions, interval) = (args.members, args.partitions, args.interval);
    Ok(Report { members, partitions, interval, rebalance, commits, with_members })
}

async fn rebalance(
    args: &Args,
    cluster: &LocalCluster,
    steps: &Progress,
) -> anyhow::Result<Rebalance> {
    let mut members = Members::start(cluster.bootstrap(), args.partitions, args.interval).await?;
    let joining = Instant::now();
    for member in 0..args.members {
        members.join(member, member < args.crashes)?;
    }
    settled(cluster, &members, args).await?;
    let settled_in = joining.elapsed();
    let calm = Instant::now();
    // With the same requests as after a death, so that the two times can be compared.
    if let Ok(lost) = timeout(CALM, gone(cluster, &Members::name(0))).await {
        lost?;
        bail!("a live member was removed from the group");
    }
    let mut measured = Rebalance {
        settled_in,
        calm: members.seen(calm, Instant::now(), &[]),
        ..Rebalance::default()
    };
    steps.add(1);
    for victim in 0..args.crashes {
        let given_back = members.given_back();
        let had = members.crash(victim)?;
        let crashed = Instant::now();
        let detected = gone(cluster, &Members::name(victim)).await?;
        let resumed = members.read_since(crashed, &had).await?;
        let now = Instant::now();
        measured.detections.push(detected - crashed);
        measured.resumed.extend(resumed.iter().map(|at| at.saturating_duration_since(detected)));
        measured.kept.extend(members.seen(crashed, now, &had));
        let slowest = members.slowest(crashed, now, &had);
        measured.slowest.extend(slowest.into_iter().map(|(slow, took_over)| SlowRead {
            slow,
            detected,
            took_over,
        }));
        settled(cluster, &members, args).await?;
        measured.moved_without_need += members.given_back() - given_back;
        steps.add(1);
    }
    measured.records = members.stop().await?;
    Ok(measured)
}

/// Waits until every member has its share, and a record of each partition was read.
async fn settled(cluster: &LocalCluster, members: &Members, args: &Args) -> anyhow::Result<()> {
    let all: Vec<u32> = (0..args.partitions).collect();
    let mut looks = interval(DETECTION_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let stable = async {
        loop {
            looks.tick().await;
            members.check()?;
            let group = cluster.admin().describe_group(GROUP).await;
            let is_stable = |group: &ottla_client::v1::DescribeGroupResponse| {
                group.state() == ottla_client::v1::GroupState::Stable
                    && group.members.len() == members.alive()
            };
            if group.is_ok_and(|group| is_stable(&group)) {
                return anyhow::Ok(());
            }
        }
    };
    timeout(PATIENCE, stable).await.context("the group did not stabilize in time")??;
    members.read_since(Instant::now(), &all).await.map(drop)
}

/// Waits until the coordinator has noticed that a member is gone, and returns when.
async fn gone(cluster: &LocalCluster, name: &str) -> anyhow::Result<Instant> {
    let mut looks = interval(DETECTION_INTERVAL);
    looks.set_missed_tick_behavior(MissedTickBehavior::Delay);
    let noticed = async {
        loop {
            looks.tick().await;
            let group = cluster.admin().describe_group(GROUP).await?;
            if !group.members.iter().any(|member| member.client_id == name) {
                return anyhow::Ok(Instant::now());
            }
        }
    };
    timeout(PATIENCE, noticed)
        .await
        .context("the coordinator did not detect the killed member in time")?
}
