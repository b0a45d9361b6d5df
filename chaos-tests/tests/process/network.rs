//! Partial failures of the network: nodes on hosts of their own, whose lines are cut in one
//! direction or lose packets.

use crate::workload::{Load, TOPIC, WINDOW};
use ottla_chaos::process::world::{World, address};
use ottla_chaos::process::{Cluster, binary, wait_until};
use std::io::Write as _;
use std::sync::Arc;
use std::time::Duration;

/// Values acknowledged between two steps, so that there is load at each step.
const BETWEEN: u64 = 4 * WINDOW as u64;

/// Set where no test may be left out: by `.ci/run` and `.ci/long`.
const ALL: &str = "OTTLA_ALL_TESTS";

/// Ends a test that needs something of the system which is missing.
pub(crate) fn not_tried(missing: &anyhow::Error) -> anyhow::Result<()> {
    anyhow::ensure!(std::env::var_os(ALL).is_none(), "{ALL} is set, but: {missing:#}");
    let thread = std::thread::current();
    let test = thread.name().unwrap_or("a test");
    // Unlike `eprintln!`, this is shown for a test that passes.
    Ok(writeln!(std::io::stderr(), "{test} is not tried: {missing:#}")?)
}

/// Runs a test in a world of its own, if this process can make one. Otherwise the other tests
/// cover what loopback allows.
pub(crate) fn in_a_world<F>(test: impl FnOnce(Arc<World>) -> F + Send) -> anyhow::Result<()>
where
    F: Future<Output = anyhow::Result<()>>,
{
    binary()?;
    if let Err(missing) = World::check() {
        return not_tried(&missing);
    }
    let world = World::new(1)?;
    world.run(|| test(Arc::clone(&world)))
}

/// Waits until another node than this one leads a partition.
async fn replaced(cluster: &Cluster, partition: u32, old: u64) -> anyhow::Result<()> {
    wait_until("another node leads", async || {
        let leader = cluster.leader(TOPIC, partition).await?;
        anyhow::ensure!(leader != old, "node {old} leads still");
        Ok(())
    })
    .await
}

/// Other nodes receive nothing from the leader, which receives everything, and so cannot tell
/// that it was replaced. The others go on.
#[test]
fn a_leader_that_nobody_hears_is_replaced() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let cluster = Cluster::start_in(&world, 3, "").await?;
        let load = Load::start(&cluster).await?;
        load.acknowledged(BETWEEN).await?;
        let leader = cluster.leader(TOPIC, 0).await?;
        for other in (1..=3).filter(|id| *id != leader) {
            world.line(address(leader), address(other), |line| line.cut = true);
        }
        replaced(&cluster, 0, leader).await?;
        load.acknowledged(BETWEEN).await?;
        world.heal();
        cluster.wait_healthy().await?;
        load.acknowledged(BETWEEN).await?;
        load.finish(cluster).await?;
        Ok(())
    })
}

/// Two nodes cannot reach each other, and a third reaches both. Records get to two replicas,
/// and there are never two leaders.
#[test]
#[ignore = "minutes: .ci/long faults"]
fn a_bridge_between_two_that_are_parted_is_enough() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let cluster = Cluster::start_in(&world, 3, "").await?;
        let load = Load::start(&cluster).await?;
        for (one, other) in [(1, 2), (2, 3), (3, 1)] {
            for (from, to) in [(one, other), (other, one)] {
                world.line(address(from), address(to), |line| line.cut = true);
            }
            load.acknowledged(BETWEEN).await?;
            world.heal();
            cluster.wait_healthy().await?;
        }
        load.finish(cluster).await?;
        Ok(())
    })
}

/// One packet of twenty is lost between all nodes, and each takes ten milliseconds: that is
/// slower, but nothing goes wrong.
#[test]
#[ignore = "minutes: .ci/long faults"]
fn five_of_a_hundred_packets_are_lost() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let cluster = Cluster::start_in(&world, 3, "").await?;
        let load = Load::start(&cluster).await?;
        for from in 1..=3 {
            for to in 1..=3 {
                world.line(address(from), address(to), |line| {
                    line.loss_per_mille = 50;
                    line.latency = Duration::from_millis(10);
                });
            }
        }
        // Many times the unanswered values, so that hundreds of packets get lost.
        load.acknowledged(20 * BETWEEN).await?;
        world.heal();
        load.finish(cluster).await?;
        Ok(())
    })
}
