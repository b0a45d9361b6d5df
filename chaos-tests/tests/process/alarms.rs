//! Causes the trouble behind alerts on real nodes: metrics must show it, the runbook's advice
//! must help, and then the metrics must be good again.

use crate::figures::sum;
use crate::network::{in_a_world, not_tried};
use crate::plain::{produce, record};
use crate::raw::Raw;
use anyhow::Context as _;
use futures::future::join_all;
use ottla_chaos::process::world::{World, address};
use ottla_chaos::process::{Cluster, binary, ottla, wait_until};
use ottla_proto::v1;
use std::io::Write as _;
use std::path::PathBuf;
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};
use tokio::net::TcpStream;

/// A quarter of a second: longer syncs count as slow.
const SLOW: Duration = Duration::from_millis(250);

/// What a slow disk adds to a sync.
const DELAY: Duration = Duration::from_millis(300);

fn values(bytes: usize) -> v1::produce_request::Payload {
    record(v1::Record { value: Some(vec![7; bytes].into()), ..Default::default() })
}

/// A node lives and answers, but the others do not receive its messages, and report that. Each
/// time leaderships move.
#[test]
fn a_node_is_cut_off_again_and_again() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let cluster = Cluster::start_in(&world, 3, "").await?;
        cluster.create_topic("t", 30, &[]).await?;
        let mut terms = vec![sum(&cluster, "ottla_raft_term").await?];
        let mut elections = vec![sum(&cluster, "ottla_partition_elections_total").await?];
        for _ in 0..2 {
            let controller = cluster.operate(&["info"])?["controller"].as_u64();
            let cut = controller.context("there is one")?;
            lines(&world, cut, true);
            wait_until("the others tell that it is fenced", async || {
                cluster.nodes()[cut as usize - 1].get("/livez").await?;
                let fenced = sum(&cluster, "ottla_brokers_fenced").await?;
                let active = sum(&cluster, "ottla_controller_active").await?;
                anyhow::ensure!((fenced, active) == (1.0, 1.0), "{fenced}, {active}");
                Ok(())
            })
            .await?;
            lines(&world, cut, false);
            cluster.wait_healthy().await?;
            wait_until("nobody is fenced", async || {
                anyhow::ensure!(sum(&cluster, "ottla_brokers_fenced").await? == 0.0);
                Ok(())
            })
            .await?;
            terms.push(sum(&cluster, "ottla_raft_term").await?);
            elections.push(sum(&cluster, "ottla_partition_elections_total").await?);
        }
        assert!(terms.is_sorted_by(|a, b| a < b), "{terms:?}");
        assert!(elections.is_sorted_by(|a, b| a + 5.0 < *b), "{elections:?}");
        Ok(())
    })
}

/// Cuts a node off from the other two, or connects it again. Clients always reach it.
fn lines(world: &World, node: u64, cut: bool) {
    for other in (1..=3).filter(|id| *id != node) {
        for (from, to) in [(node, other), (other, node)] {
            world.line(address(from), address(to), |line| line.cut = cut);
        }
    }
}

/// Every call to a disk fails: its node cannot be part of the cluster, reports that and ends.
/// It returns with a disk that works.
#[test]
fn a_disk_fails_under_a_node() -> anyhow::Result<()> {
    in_a_world(async |world| {
        let mut cluster = Cluster::start_in(&world, 3, "").await?;
        cluster.create_topic("t", 1, &[]).await?;
        let failed = cluster.leader("t", 0).await?;
        produce(&cluster, failed, "t", values(100)).await?;
        cluster.node(failed).disk()?.lose_power()?;
        wait_until("another leads, and takes writes", async || {
            let leader = cluster.leader("t", 0).await?;
            produce(&cluster, leader, "t", values(100)).await.map(drop)
        })
        .await?;
        // A change of the metadata must reach its disk too.
        ottla(&cluster.bootstrap(), &["topic", "create", "after", "--replication-factor", "2"])?;
        let node = cluster.node(failed);
        let status = node.ended().await?;
        assert!(!status.success(), "{status}");
        let log = node.log()?;
        assert!(log.contains("METADATA_FAILED"), "{log}");
        node.regain_power()?;
        cluster.wait_healthy().await?;
        let directory = cluster.node(failed).data_dir();
        let online = format!("ottla_disk_online{{directory=\"{}\"}}", directory.display());
        let told = cluster.nodes()[failed as usize - 1].get("/metrics").await?;
        assert!(told.contains(&format!("{online} 1\n")), "{told}");
        Ok(())
    })
}

/// Writes wait for the slowest disk of the ISR. Its node reports how slow it is, and without
/// that node writes are fast.
#[tokio::test]
async fn a_slow_disk_is_told_and_done_without() -> anyhow::Result<()> {
    if let Err(missing) = try_strace() {
        return not_tried(&missing);
    }
    let mut cluster = Cluster::start_patient(3).await?;
    cluster.create_topic("t", 1, &[]).await?;
    let leader = cluster.leader("t", 0).await?;
    let slow = leader % 3 + 1;
    delay_syscall(&mut cluster, slow, "fdatasync", DELAY).await?;
    for _ in 0..5 {
        let took = write(&cluster, leader).await?;
        assert!(took >= DELAY, "{took:?}: it does not wait for node {slow}");
    }
    let told = cluster.nodes()[slow as usize - 1].get("/metrics").await?;
    let value = |name: &str| {
        let mut lines = told.lines().filter_map(|line| line.strip_prefix(name)?.strip_prefix(' '));
        lines.next().and_then(|value| value.parse::<f64>().ok()).context("a figure")
    };
    let quick = value("ottla_log_sync_seconds_bucket{le=\"0.262144\"}")?;
    let all = value("ottla_log_sync_seconds_count")?;
    assert!(all >= 5.0 && quick == 0.0, "{quick} of {all} were quicker than {SLOW:?}");

    cluster.node(slow).stop()?;
    wait_until("nobody waits for it any more", async || {
        let took = write(&cluster, cluster.leader("t", 0).await?).await?;
        anyhow::ensure!(took < SLOW, "{took:?}");
        Ok(())
    })
    .await
}

/// Restarts a node, with a delay before each use of a system call.
pub(crate) async fn delay_syscall(
    cluster: &mut Cluster,
    node: u64,
    call: &str,
    delay: Duration,
) -> anyhow::Result<()> {
    // With -D the node itself stays our child.
    let strace = "exec strace -D -f -qq --seccomp-bpf -o /dev/null";
    let delay = format!("-e trace={call} --inject={call}:delay_enter={}", delay.as_micros());
    let through = wrapper(cluster, &format!("{strace} {delay}"))?;
    let node = cluster.node(node);
    node.stop()?;
    node.runs(&through);
    node.start()?;
    cluster.wait_healthy().await
}

/// Checks whether processes can be traced here.
pub(crate) fn try_strace() -> anyhow::Result<()> {
    let tried =
        Command::new("strace").args(["-D", "-f", "-qq", "-o", "/dev/null", "true"]).output();
    let tried = tried.context("strace does not start (Debian: strace)")?;
    let said = String::from_utf8_lossy(&tried.stderr);
    anyhow::ensure!(tried.status.success(), "strace may not trace: {}", said.trim());
    Ok(())
}

/// How long a write with acks=all takes.
async fn write(cluster: &Cluster, leader: u64) -> anyhow::Result<Duration> {
    let begun = Instant::now();
    produce(cluster, leader, "t", values(100)).await?;
    Ok(begun.elapsed())
}

/// A script that starts a node in a special way.
pub(crate) fn wrapper(cluster: &Cluster, how: &str) -> anyhow::Result<PathBuf> {
    let path = cluster.dir().join("wrapper");
    let script = format!("#!/bin/sh\n{how} {} \"$@\"\n", binary()?.display());
    // Not written by this process: processes that other threads start meanwhile would have the
    // file open for writing, and it could not be run.
    let mut install = Command::new("install");
    install.args(["-m", "755", "/dev/stdin"]).arg(&path).stdin(Stdio::piped());
    let mut install = install.spawn()?;
    install.stdin.take().context("a pipe")?.write_all(script.as_bytes())?;
    anyhow::ensure!(install.wait()?.success(), "{} was not written", path.display());
    Ok(path)
}

/// A node with a low limit of open files reports that they run out, and recovers; with a
/// higher limit there is nothing to report.
#[tokio::test]
async fn few_descriptors_are_left() -> anyhow::Result<()> {
    const LIMIT: usize = 256;
    let mut cluster = Cluster::start_patient(1).await?;
    let few = wrapper(&cluster, &format!("ulimit -n {LIMIT}; exec"))?;
    let node = cluster.node(1);
    node.stop()?;
    node.runs(&few);
    node.start()?;
    cluster.wait_healthy().await?;
    let left = async |cluster: &Cluster| {
        let open = sum(cluster, "ottla_process_open_files").await?;
        anyhow::Ok(open / sum(cluster, "ottla_process_open_files_limit").await?)
    };
    assert!(left(&cluster).await? < 0.8);
    let open = sum(&cluster, "ottla_process_open_files").await? as usize;
    let connections = (LIMIT - open) * 9 / 10;
    let silent = idle(&cluster, connections).await?;
    wait_until("the node tells that few are left", async || {
        let used = left(&cluster).await?;
        anyhow::ensure!(used > 0.8, "{used}");
        Ok(())
    })
    .await?;
    drop(silent);

    let node = cluster.node(1);
    node.stop()?;
    node.runs(binary()?);
    node.start()?;
    cluster.wait_healthy().await?;
    let _silent = idle(&cluster, connections).await?;
    assert!(left(&cluster).await? < 0.8);
    Ok(())
}

/// Connections that the node has accepted.
async fn idle(cluster: &Cluster, count: usize) -> anyhow::Result<Vec<Raw>> {
    let address = cluster.nodes()[0].address();
    let connect =
        (0..count).map(|_| async { Raw::shake_hands(TcpStream::connect(&address).await?).await });
    join_all(connect).await.into_iter().collect()
}

/// A follower is paused, and unanswered writes fill the memory that they may use. Further
/// writes wait until it resumes.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn writes_wait_for_memory() -> anyhow::Result<()> {
    const WRITE: usize = 900 * 1024;
    let options = "max_in_flight_produce_bytes = 8388608\n";
    let (mut cluster, leader, follower) = crate::plain::start_with_paused_follower(options).await?;
    let writes: Vec<_> = (0..12)
        .map(|_| {
            let client = cluster.log_client(leader);
            tokio::spawn(async move {
                let (topic, payload) = ("t".to_owned(), Some(values(WRITE)));
                let request = v1::ProduceRequest { topic, payload, ..Default::default() };
                anyhow::Ok(client?.produce(request).await?)
            })
        })
        .collect();
    let used = async |cluster: &Cluster| {
        let held = sum(cluster, "ottla_produce_memory_bytes").await?;
        let running = cluster.nodes().iter().filter(|it| it.is_running()).count() as f64;
        anyhow::Ok(held / (sum(cluster, "ottla_produce_memory_limit_bytes").await? / running))
    };
    wait_until("writes hold all that they may", async || {
        let used = used(&cluster).await?;
        anyhow::ensure!(used > 0.9, "{used}");
        Ok(())
    })
    .await?;
    cluster.node(follower).resume()?;
    for write in writes {
        write.await??;
    }
    wait_until("nothing is held", async || {
        anyhow::ensure!(used(&cluster).await? == 0.0);
        Ok(())
    })
    .await
}
