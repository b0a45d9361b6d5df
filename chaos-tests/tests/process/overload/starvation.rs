//! Nodes that lack CPU are not fenced again and again, and real failures are still detected.
//!
//! Each test starves its nodes for `OTTLA_STARVATION_SECONDS` (default: 30). All contention stays
//! within small cgroup quotas, so the rest of the machine is not affected.

use crate::network::not_tried;
use crate::workload::{Load, TOPIC};
use anyhow::Context as _;
use ottla_chaos::process::{Cluster, wait_until};
use std::fs;
use std::path::{Path, PathBuf};
use std::process::{Child, Command};
use std::time::Duration;
use tokio::time::Instant;

const MAX_FALSE_FENCINGS: usize = 2;

/// A CPU quota, and who shares it.
struct Limit {
    nodes: &'static [u64],
    busy_loops: usize,
    quota_ms: u32,
    period_ms: u32,
}

/// A cgroup of version 1 or 2. Dropping it ends its busy loops and releases its nodes.
struct Cgroup {
    dir: PathBuf,
    busy_loops: Vec<Child>,
}

impl Cgroup {
    fn create(limit: &Limit) -> anyhow::Result<Self> {
        let v1 = Path::new("/sys/fs/cgroup/cpu");
        let root = if v1.exists() { v1 } else { Path::new("/sys/fs/cgroup") };
        let dir = tempfile::Builder::new().prefix("ottla-test-").tempdir_in(root)?.keep();
        let cgroup = Self { dir, busy_loops: Vec::new() };
        let (quota, period) = (limit.quota_ms * 1_000, limit.period_ms * 1_000);
        if root == v1 {
            fs::write(cgroup.dir.join("cpu.cfs_period_us"), period.to_string())?;
            fs::write(cgroup.dir.join("cpu.cfs_quota_us"), quota.to_string())?;
        } else {
            fs::write(cgroup.dir.join("cpu.max"), format!("{quota} {period}"))?;
        }
        Ok(cgroup)
    }

    fn add(&self, pid: u32) -> anyhow::Result<()> {
        Ok(fs::write(self.dir.join("cgroup.procs"), pid.to_string())?)
    }

    /// The loop also ends if the test's process is killed.
    fn add_busy_loop(&mut self) -> anyhow::Result<()> {
        let child = Command::new("sh").args(["-c", "while kill -0 $PPID; do :; done"]).spawn()?;
        let pid = child.id();
        self.busy_loops.push(child);
        self.add(pid)
    }

    fn throttled_periods(&self) -> anyhow::Result<u64> {
        let stat = fs::read_to_string(self.dir.join("cpu.stat"))?;
        let count = stat.lines().find_map(|line| line.strip_prefix("nr_throttled "));
        Ok(count.context("nr_throttled in cpu.stat")?.parse()?)
    }
}

impl Drop for Cgroup {
    fn drop(&mut self) {
        for child in &mut self.busy_loops {
            let _ = child.kill();
        }
        for pid in fs::read_to_string(self.dir.join("cgroup.procs")).unwrap_or_default().lines() {
            let _ = fs::write(self.dir.with_file_name("cgroup.procs"), pid);
        }
        for child in &mut self.busy_loops {
            let _ = child.wait();
        }
        let _ = fs::remove_dir(&self.dir);
    }
}

/// Counts the records in the longest metadata log. Polling the nodes would miss short fencings.
fn fencings(cluster: &Cluster) -> anyhow::Result<usize> {
    const RECORD: &[u8] = b"BrokerFenced";
    let mut most = 0;
    for node in cluster.nodes() {
        let log = fs::read(node.data_dir().join("metadata/log/00000000000000000000.log"))?;
        most = most.max(log.windows(RECORD.len()).filter(|bytes| *bytes == RECORD).count());
    }
    Ok(most)
}

async fn starve(name: &str, limits: &[Limit]) -> anyhow::Result<()> {
    let seconds = std::env::var("OTTLA_STARVATION_SECONDS").map_or(Ok(30), |text| text.parse())?;
    let mut cgroups: Vec<Cgroup> = match limits.iter().map(Cgroup::create).collect() {
        Ok(cgroups) => cgroups,
        Err(error) => return not_tried(&error.context("creating a cgroup with a CPU quota")),
    };
    let mut cluster = Cluster::start(3).await?;
    let load = Load::start_retrying(&cluster).await?;
    load.acknowledged(1).await?;
    let before = fencings(&cluster)?;
    for (limit, cgroup) in limits.iter().zip(&mut cgroups) {
        (0..limit.busy_loops).try_for_each(|_| cgroup.add_busy_loop())?;
        limit.nodes.iter().try_for_each(|&node| cgroup.add(cluster.node(node).pid()?))?;
    }
    let (started, mut longest_wait) = (Instant::now(), Duration::ZERO);
    while started.elapsed().as_secs() < seconds {
        let waiting = Instant::now();
        load.acknowledged(1).await?;
        longest_wait = longest_wait.max(waiting.elapsed());
    }
    let during = fencings(&cluster)? - before;
    println!("{name}: {during} fencings in {seconds} s; writes waited up to {longest_wait:.1?}");
    assert!(during <= MAX_FALSE_FENCINGS);
    for cgroup in &cgroups {
        assert!(cgroup.throttled_periods()? >= seconds / 2, "the quota starved nobody");
    }

    let victim = limits[0].nodes[0];
    cluster.node(victim).pause()?;
    let frozen = Instant::now();
    wait_until("the frozen node is fenced", async || {
        anyhow::ensure!(fencings(&cluster)? > before + during, "nobody was fenced");
        let partitions = cluster.describe(TOPIC).await?.partitions;
        anyhow::ensure!(partitions.iter().all(|one| !one.isr.contains(&victim)), "{partitions:?}");
        Ok(())
    })
    .await?;
    println!("{name}: a frozen node was then fenced after {:.1?}", frozen.elapsed());
    cluster.node(victim).resume()?;
    drop(cgroups);
    load.finish(cluster).await.map(drop)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long starvation"]
async fn all_nodes_compete_with_busy_loops() -> anyhow::Result<()> {
    let shared = Limit { nodes: &[1, 2, 3], busy_loops: 16, quota_ms: 20, period_ms: 100 };
    starve("contention", &[shared]).await
}

/// The periods differ, so that the nodes seldom run at the same time.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long starvation"]
async fn each_node_is_throttled() -> anyhow::Result<()> {
    let limit = |nodes, period_ms| Limit { nodes, busy_loops: 1, quota_ms: 50, period_ms };
    starve("all throttled", &[limit(&[1], 600), limit(&[2], 700), limit(&[3], 800)]).await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "minutes: .ci/long starvation"]
async fn one_node_is_throttled() -> anyhow::Result<()> {
    let limit = Limit { nodes: &[2], busy_loops: 1, quota_ms: 50, period_ms: 1_000 };
    starve("one throttled", &[limit]).await
}
