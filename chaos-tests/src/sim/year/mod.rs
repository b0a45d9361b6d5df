//! One cluster lives through a year. Applications work for a moment, and the quiet days until their
//! next round are skipped, so that the default retention periods pass.
//!
//! The year consists of episodes: `operations` from the manual, and `incidents`. Each ends with a
//! `checkpoint`, which compares the nodes' disks with the `model`. The seed decides what `rand` returns.

mod autopilot;
mod backups;
mod checkpoint;
mod disk;
mod incidents;
mod machines;
mod model;
mod operations;
mod workload;

use super::application::{self, retry};
use super::bucket::Bucket;
use super::cluster::Cluster;
use super::network::Links;
use super::plan::{DEFAULT_LAG_MS, Timeouts};
use super::{Options, Run, trace};
use anyhow::{Context as _, ensure};
use futures::FutureExt as _;
use futures::future::LocalBoxFuture;
use machines::Machines;
use ottla_client::{Admin, v1};
use rand::seq::SliceRandom as _;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;
use tempfile::TempDir;
use tokio::time::sleep;
use workload::Workload;

const DAYS: u64 = 365;

/// The time for nodes to reconnect after a skip, and to run their retention and compaction.
const WAKE_TIME: Duration = Duration::from_secs(2);

type Episode = fn(&mut Year) -> LocalBoxFuture<'_, anyhow::Result<()>>;

macro_rules! episodes {
    ($($name:ident),*) => { [$((stringify!($name), (|year| year.$name().boxed_local()) as Episode)),*] };
}

struct Year {
    machines: Machines,
    workload: Workload,
    admin: Admin,
    day: u64,
}

pub(super) fn simulate(seed: u64, options: Options, dir: TempDir) -> anyhow::Result<Run> {
    let voters = options.nodes.unwrap_or(if seed % 5 == 4 { 5 } else { 3 });
    let (timeouts, bucket) = (Timeouts::new(DEFAULT_LAG_MS, &[]), Some(Bucket::new(seed)));
    let mut cluster =
        Cluster::new(seed, voters, timeouts, Links::PLAIN, bucket, options.level, dir)?;
    cluster.client_timeout *= options.windows as u32 + 1;
    // Other modes cover busy disks, which would multiply the length of this one.
    cluster.busy_us.store(super::cluster::BUSY_DISK_US.0, Relaxed);
    let machines = Machines::new(cluster.control.clone(), voters);
    application::simulate(seed, cluster, Vec::new(), async move |shared| {
        let client = application::prepare(1..=voters, 3).await?;
        let workload = Workload::create(&client).boxed_local().await?;
        shared.begun.store(true, Relaxed);
        Year { machines, workload, admin: client.admin(), day: 0 }
            .run(seed, options.windows)
            .boxed_local()
            .await
    })
}

impl Year {
    async fn run(mut self, seed: u64, count: usize) -> anyhow::Result<String> {
        let mut episodes = episodes![
            drain_dead_node,
            resize,
            replace_disk,
            reconfigure,
            delete_and_restore,
            return_from_snapshot,
            lose_power,
            flip_bits,
            lose_last_replica,
            restore_during_outage,
            destroy_batch,
            destroy_marker,
            half_connect,
            suspend_all,
            restore_without_leader,
            heal_on_small_disks,
            restore_backup
        ];
        // Consecutive seeds start with each episode in turn.
        let first = seed as usize % episodes.len();
        episodes.swap(0, first);
        episodes[1..].shuffle(&mut rand::rng());
        self.rounds(3).await?;
        self.checkpoint().await?;
        let baseline = self.footprint().await?;
        let mut names = Vec::new();
        for (name, episode) in episodes.into_iter().cycle().take(count) {
            trace::told(&format!("year: {name} on day {}", self.day));
            names.push(name);
            episode(&mut self).await.with_context(|| names.join(", "))?;
            self.checkpoint().await.with_context(|| format!("after {}", names.join(", ")))?;
            self.pass_days(rand::random_range(1..30)).await;
        }
        self.pass_days(DAYS.saturating_sub(self.day).max(model::TIERED_DAYS)).await;
        self.rounds(3).await?;
        self.checkpoint().await.context("at the end of the year")?;
        self.check_growth(baseline).await?;
        // With four voters, two majorities share more than the one node that is rolled back.
        if self.machines.voters != 4 && rand::random_ratio(1, 3) {
            self.fork_metadata().boxed_local().await.context("fork_metadata")?;
        }
        Ok(format!("{} days with {}", self.day, names.join(", ")))
    }

    /// Alternates work with pauses that exceed the default retention and segment age.
    async fn rounds(&mut self, count: usize) -> anyhow::Result<()> {
        for _ in 0..count {
            self.workload.round().await?;
            self.pass_days(rand::random_range(8..15)).await;
        }
        Ok(())
    }

    async fn pass_days(&mut self, days: u64) {
        self.day += days;
        self.machines.skip(Duration::from_hours(24 * days)).await;
        sleep(WAKE_TIME).await;
    }

    async fn partition(&self, topic: &str) -> anyhow::Result<v1::PartitionMetadata> {
        retry("describing a topic", async || {
            Ok(self.admin.describe_topic(topic).await?.topic.partitions.swap_remove(0))
        })
        .await
    }

    async fn purge(&self, topic: &str) -> anyhow::Result<()> {
        Ok(self
            .admin
            .purge_topic(v1::PurgeTopicRequest { name: topic.to_owned(), ..Default::default() })
            .await?)
    }

    async fn until_healthy(&self) -> anyhow::Result<()> {
        retry("waiting for health", async || {
            let health = self.admin.cluster_health().await?;
            ensure!(
                health.healthy,
                "{:?}",
                Vec::from_iter(health.conditions.iter().map(|it| (it.node_id, &it.message)))
            );
            ensure!(self.admin.reassignments(None).await?.is_empty(), "partitions are moving");
            Ok(())
        })
        .await
    }

    /// Fails unless health reports the condition for the topic.
    async fn expect_condition(&self, name: &str, topic: &str) -> anyhow::Result<()> {
        retry("waiting for a condition", async || {
            let all = self.admin.cluster_health().await?.conditions;
            ensure!(
                all.iter().any(|it| it.name == name && it.message.contains(topic)),
                "health does not report {name} for {topic}"
            );
            Ok(())
        })
        .await
    }
}
